//! Forces the source's order on the changes of tables that have a unique key only at the target.
//!
//! The binlog does not name unique keys, so a lagging capture may miss one that was dropped after the rows
//! were written. The target may also get a new key first. Changes that are folded or reordered could then
//! violate that key on every retry, although no state of the source did. A change that has overtaken another
//! cannot be undone, so nothing is written to such a table until the direction has restarted with the table
//! in order.
//!
//! The same applies to a table that is system-versioned only at the target, whose history needs every state.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::capture::key::KeyHasher;
use crate::capture::key::exact::inexact_key;
use crate::common::catalog::index::IndexPart;
use crate::common::catalog::{TableVersion, UniqueKey, is_same_column};
use crate::common::key_hash::KeyHash;
use crate::common::stop::{Stop, StopCode, StopKind};
use crate::common::tables::TableName;
use crate::common::transaction::{Body, UniqueStamp};
use crate::transport::delivery::Delivery;

/// Names the value that all rows of such a table change. No key has this name.
const IN_ORDER: &str = "\0in order";

/// The ordered tables of one direction, by their names at the target.
#[derive(Debug, Clone, Default)]
pub struct OrderedTables {
    /// The tables whose changes have all been kept in order since the direction last started.
    kept: BTreeSet<TableName>,
    /// The tables that will be kept in order from the next start on.
    found: BTreeSet<TableName>,
}

impl OrderedTables {
    /// Call this when the direction starts, before anything is scheduled.
    pub fn begin(&mut self) {
        self.kept.append(&mut self.found);
    }

    /// Makes each change of an ordered table use one shared value, so that none overtakes another and none is
    /// folded.
    pub fn stamp(&self, delivery: &mut Arc<Delivery>) {
        if !delivery.tables.iter().any(|table| self.kept.contains(&table.name)) {
            return;
        }
        let Delivery { transaction, tables, .. } = Arc::make_mut(delivery);
        let Body::Rows(rows) = &mut transaction.header.body else { return };
        let value_of = |name| KeyHasher::new(name, IN_ORDER).finish().filter(|_| self.kept.contains(name));
        let values: Vec<Option<KeyHash>> = tables.iter().map(|table| value_of(&table.name)).collect();
        // `after` is false, because no row really holds the value, and rows must not be evicted for it.
        rows.unique.extend(rows.rows.iter().zip(0..).filter_map(|(stamp, row)| {
            Some(UniqueStamp { row, hash: values[usize::from(stamp.table)]?, after: false, changed: true })
        }));
        rows.unique.sort_by_key(|unique| unique.row);
    }

    /// Checks that rows may be written, for pairs of a source's table and the target's. A table that no
    /// longer needs the order is released.
    ///
    /// # Errors
    /// A stop of the kind `Unordered`, if rows were scheduled without the order that they need.
    pub fn admit<'a>(
        &mut self,
        tables: impl IntoIterator<Item = (&'a TableVersion, &'a TableVersion)>,
    ) -> Result<(), Stop> {
        let (mut need, mut need_not) = (BTreeSet::new(), BTreeSet::new());
        for (source, target) in tables {
            if !stamps_cover(source, target) || target.is_versioned() && !source.is_versioned() {
                need.insert(&source.name);
            } else if self.kept.contains(&source.name) {
                need_not.insert(&source.name);
            }
        }
        need_not.difference(&need).for_each(|name| _ = self.kept.remove(name));
        need.retain(|name| !self.kept.contains(name));
        if need.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(need.iter().map(ToString::to_string)).join(", ");
        self.found.extend(need.into_iter().cloned());
        let reason = StopCode::TableDiffers.because(format!(
            "the target has a unique key or system versioning in {names} that the source does not have"
        ));
        Err(Stop { scn: None, reason, kind: StopKind::Unordered })
    }
}

/// Whether rows that clash in any unique key of the target also clash in a key of the source.
fn stamps_cover(source: &TableVersion, target: &TableVersion) -> bool {
    // Values that are equal in a prefix are equal in every shorter one.
    let follows_from = |own: &IndexPart, theirs: &IndexPart| {
        let both =
            source.columns.get(usize::from(own.column)).zip(target.columns.get(usize::from(theirs.column)));
        own.length() <= theirs.length()
            && both.is_some_and(|(own, theirs)| is_same_column(&own.name, &theirs.name))
    };
    let is_covered = |key: &UniqueKey| {
        let theirs = key.parts();
        let mut keys =
            source.unique_keys.iter().map(UniqueKey::parts).chain([IndexPart::whole(&source.primary_key)]);
        keys.any(|own| {
            !own.is_empty() && own.iter().all(|own| theirs.iter().any(|theirs| follows_from(own, theirs)))
        })
    };
    // If Weft cannot compute a key's collation keys, all changes of the table are kept in order anyway.
    target.unique_keys.iter().all(is_covered) || inexact_key(source).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::keyed_table as table;

    #[test]
    fn a_key_of_the_target_is_covered_by_one_of_the_source_over_some_of_its_columns() {
        let source = table("id a b c", &[&[1, 2]]);
        for (target, is_covered) in [
            (table("id a b c", &[]), true),
            (table("id B A c", &[&[1, 2]]), true),
            (table("id a b c", &[&[1, 2, 3], &[3, 0]]), true),
            (table("id a b c", &[&[1]]), false),
            (table("id a b c", &[&[1, 2], &[3]]), false),
            (table("id a new c", &[&[1, 2]]), false),
            (table("id a b c", &[&[]]), false),
        ] {
            assert_eq!(stamps_cover(&source, &target), is_covered, "{target:?}");
        }
        assert!(stamps_cover(&table("id a", &[&[]]), &table("id a", &[&[]])));
        let with = |prefix: Option<u32>| TableVersion {
            unique_keys: vec![UniqueKey::of_parts("k", &[IndexPart { column: 1, prefix }])],
            ..table("id a", &[])
        };
        assert!(stamps_cover(&with(Some(3)), &with(Some(3))) && stamps_cover(&with(Some(3)), &with(None)));
        assert!(!stamps_cover(&with(Some(9)), &with(Some(3))) && !stamps_cover(&with(None), &with(Some(3))));
    }

    #[test]
    fn a_table_is_written_from_the_next_life_on_and_let_go_once_the_keys_are_alike() {
        let (without, with) = (table("id a", &[]), table("id a", &[&[1]]));
        let mut ordered = OrderedTables::default();
        for _ in 0..2 {
            let stop = ordered.admit([(&without, &with)]).expect_err("what is scheduled has no order");
            assert!(stop.kind == StopKind::Unordered && stop.reason.text.contains("shop.t"), "{stop:?}");
        }
        ordered.begin();
        // The source's key was added while these rows were being written.
        for _ in 0..2 {
            assert_eq!(ordered.admit([(&with, &with), (&without, &with)]), Ok(()));
        }
        assert_eq!(ordered.admit([(&with, &with)]), Ok(()));
        assert!(ordered.admit([(&without, &with)]).is_err(), "changes may pass each other again");
    }
}
