//! Which rows want one unique value, where the sites' tables have different keys.
//!
//! The loser is deleted everywhere, so two rows are rivals only if neither table could hold both.

use super::{KeyHasher, PRIMARY, collation};
use crate::binlog::value::Value;
use crate::catalog::{TableVersion, UniqueKey};

/// The source's columns in which a rival for the unique key at this index is equal: those of that key, and of the target's that
/// is most like it. None: the target has no such key.
pub fn rival_columns(source: &TableVersion, unique: u16, target: &TableVersion) -> Option<Vec<u16>> {
    let own = &source.unique_keys[usize::from(unique)].columns;
    let is_there = |at: &u16| target.column(&source.columns[usize::from(*at)].name).is_some();
    if own.is_empty() || !own.iter().all(is_there) {
        return None;
    }
    let joined = |key: &UniqueKey| {
        let columns =
            key.columns.iter().map(|at| &target.columns[usize::from(*at)]).filter(|one| !one.is_system());
        let places: Vec<u16> =
            columns.map(|one| Some(source.column(&one.name)? as u16)).collect::<Option<_>>()?;
        // One over a prefix or an expression names no columns, and may be over these.
        let meets = places.is_empty() || places.iter().any(|at| own.contains(at));
        meets.then(|| own.iter().chain(places.iter().filter(|at| !own.contains(at))).copied().collect())
    };
    target.unique_keys.iter().filter_map(joined).min_by_key(Vec::len)
}

/// Whether the source tells two rows apart by a column whose values the target has found equal. Each comes with the version of
/// the source's table that it is laid out by; the collation of the first counts.
pub fn tells_apart(rows: [(&TableVersion, &[Value<'_>]); 2], target: &TableVersion, name: &str) -> bool {
    let collation_in = |table: &TableVersion| table.column(name).map_or(0, |at| table.columns[at].collation);
    let hash = |(table, row): (&TableVersion, &[Value<'_>])| {
        let (at, mut hasher) = (table.column(name)?, KeyHasher::new(&table.name, PRIMARY));
        hasher.push(&table.columns[at], &row[at]);
        hasher.finish()
    };
    let (own, there) = (collation_in(rows[0].0), collation_in(target));
    let compares_otherwise = own != 0 && there != 0 && !collation::alike(own, there);
    compares_otherwise && matches!(rows.map(hash), [Some(one), Some(other)] if one != other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binlog::testing::keyed_table as table;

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
            assert_eq!(rival_columns(&source, 0, &target), expected, "{target:?}");
        }
    }
}
