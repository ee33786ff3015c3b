//! Decides when two rows compete for the same unique value, even if the source and the target have different
//! keys. Such rows are called rivals.
//!
//! The loser is deleted at all sites, so two rows are rivals only if neither table could hold both.

use super::exact::is_known_by_bytes;
use super::prefix::truncate;
use super::{KeyHasher, PRIMARY, collation};
use crate::capture::binlog::value::Value;
use crate::common::catalog::index::{IndexPart, IndexParts};
use crate::common::catalog::{TableVersion, UniqueKey};

/// How many keys two different rows of the table can clash in. They are numbered as in its `unique_keys`. The whole primary
/// key comes after those, if it identifies rows by their bytes.
pub fn contested_keys(table: &TableVersion) -> u16 {
    table.unique_keys.len() as u16 + u16::from(is_known_by_bytes(table))
}

/// The parts of the [contested key](contested_keys) with this number.
pub fn contested_parts(table: &TableVersion, unique: u16) -> IndexParts {
    table
        .unique_keys
        .get(usize::from(unique))
        .map_or_else(|| IndexPart::whole(&table.primary_key), UniqueKey::parts)
}

/// The parts of the source's columns in which a rival for this [contested key](contested_keys) must be equal.
/// They combine that key with the most similar key of the target. Returns `None` if the target has no such
/// key.
pub fn rival_parts(source: &TableVersion, unique: u16, target: &TableVersion) -> Option<IndexParts> {
    let own = contested_parts(source, unique);
    let is_there = |part: &IndexPart| target.column(&source.columns[usize::from(part.column)].name).is_some();
    if own.is_empty() || !own.iter().all(is_there) {
        return None;
    }
    let joined = |theirs: IndexParts| {
        // A key on an expression names no columns, and may be on these.
        let (mut meets, mut parts) = (theirs.is_empty(), own.clone());
        for part in theirs {
            let there = &target.columns[usize::from(part.column)];
            if there.is_system() {
                continue;
            }
            let part = IndexPart { column: source.column(&there.name)? as u16, ..part };
            match parts.iter().position(|other| other.column == part.column) {
                Some(at) => {
                    meets = true;
                    parts[at] = std::cmp::max_by_key(parts[at], part, |one| one.length());
                }
                None => parts.push(part),
            }
        }
        meets.then_some(parts)
    };
    let is_primary =
        source.unique_keys.get(usize::from(unique)).is_none_or(|key| key.server_name() == PRIMARY);
    let primary =
        (is_primary && !target.primary_key.is_empty()).then(|| IndexPart::whole(&target.primary_key));
    let size =
        |parts: &IndexParts| (parts.len(), parts.iter().map(|part| u64::from(part.length())).sum::<u64>());
    target.unique_keys.iter().map(UniqueKey::parts).chain(primary).filter_map(joined).min_by_key(size)
}

/// Whether the source distinguishes two rows by a column, or a prefix of it, that the target considers equal.
/// Each row comes with its version of the source's table, and the collation of the first is used.
pub fn source_distinguishes(
    rows: [(&TableVersion, &[Value<'_>]); 2],
    target: &TableVersion,
    name: &str,
    prefix: Option<u32>,
) -> bool {
    let collation_in = |table: &TableVersion| table.column(name).map_or(0, |at| table.columns[at].collation);
    let hash = |(table, row): (&TableVersion, &[Value<'_>])| {
        let (at, mut hasher) = (table.column(name)?, KeyHasher::new(&table.name, PRIMARY));
        hasher.push(&table.columns[at], &truncate(&table.columns[at], row[at], prefix));
        hasher.finish()
    };
    let (own, there) = (collation_in(rows[0].0), collation_in(target));
    let compares_otherwise = own != 0 && there != 0 && !collation::alike(own, there);
    compares_otherwise && matches!(rows.map(hash), [Some(one), Some(other)] if one != other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::keyed_table as table;

    #[test]
    fn rivals_are_equal_in_a_key_of_each_table() {
        let source = table("id a b c", &[&[1, 2]]);
        for (target, expected) in [
            (table("id b a c", &[&[1, 2, 3], &[1, 2]]), Some(vec![1, 2])),
            (table("id a b c", &[&[1]]), Some(vec![1, 2])),
            (table("id a b c", &[&[3, 1]]), Some(vec![1, 2, 3])),
            (table("id a b c", &[&[]]), Some(vec![1, 2])),
            (table("id a b c", &[&[3]]), None),
            (table("id a b new", &[&[1, 2, 3]]), None),
            (table("id a", &[&[1]]), None),
        ] {
            let columns = rival_parts(&source, 0, &target)
                .map(|parts| Vec::from_iter(parts.iter().map(|part| part.column)));
            assert_eq!(columns, expected, "{target:?}");
        }
    }

    /// While a prefix is being lengthened, the site that has the longer one can hold both rows.
    #[test]
    fn rivals_are_equal_in_the_longer_of_two_prefixes() {
        let with = |name: &str, column: u16, prefix: Option<u32>| TableVersion {
            unique_keys: vec![UniqueKey::of_parts(name, &[IndexPart { column, prefix }])],
            ..table("id a", &[])
        };
        let prefix = |source: &TableVersion, target: &TableVersion| {
            rival_parts(source, 0, target).map(|parts| parts[0].prefix)
        };
        for (own, theirs, longer) in [
            (Some(3), Some(9), Some(9)),
            (Some(9), Some(3), Some(9)),
            (Some(3), None, None),
            (None, Some(3), None),
        ] {
            assert_eq!(prefix(&with("k", 1, own), &with("other", 1, theirs)), Some(longer));
        }
        let primary = with(PRIMARY, 0, Some(3));
        assert_eq!(prefix(&primary, &primary), Some(Some(3)));
        assert_eq!(prefix(&primary, &table("id a", &[])), Some(None));
    }
}
