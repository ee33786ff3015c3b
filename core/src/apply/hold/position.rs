//! The positions of a direction's main queue and held-table queues. They show whether the direction has
//! applied a schema migration.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::migration_tables::MigrationTables;
use super::queue::is_within;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePosition {
    /// The number in its [`QueueId`](super::queue::QueueId).
    pub id: u64,
    pub tables: Vec<TableName>,
    pub watermark: Scn,
}

impl QueuePosition {
    /// Whether this queue may have to run a statement on these tables.
    pub fn has_any<'a>(&self, tables: impl IntoIterator<Item = &'a TableName>) -> bool {
        // The schema history has names as they were typed.
        let fold = |name: &TableName| NameCase::Ignored.name(name.clone());
        let own: Vec<TableName> = self.tables.iter().map(fold).collect();
        tables
            .into_iter()
            .map(fold)
            .any(|name| own.iter().any(|own| is_within(&name, own) || is_within(own, &name)))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectionPosition {
    /// The main queue's watermark. It is `None` while the direction's held tables are not known.
    pub watermark: Option<Scn>,
    pub lines: Vec<QueuePosition>,
}

/// What keeps a direction from having applied a migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outstanding {
    /// The held-table queue with this id.
    Held(u64),
    /// The direction as a whole has not come far enough.
    Behind,
}

impl DirectionPosition {
    /// Returns `None` if the direction has applied a migration that changed these tables and ended at `end`
    /// (inclusive).
    ///
    /// A hold counts only if it has one of the tables or a migration table. Others have nothing to do with
    /// the migration.
    pub fn outstanding(
        &self,
        end: Scn,
        changed: &BTreeSet<TableName>,
        migration_tables: &MigrationTables,
    ) -> Option<Outstanding> {
        let counts = |line: &QueuePosition| {
            line.has_any(changed)
                || line.tables.iter().any(|name| name.is_schema() || migration_tables.contains(name))
        };
        let held = self.lines.iter().filter(|line| line.watermark < end && counts(line));
        let held = held.min_by_key(|line| line.watermark).map(|line| Outstanding::Held(line.id));
        held.or((self.watermark < Some(end)).then_some(Outstanding::Behind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_is_outstanding_only_in_lines_that_have_its_tables_or_its_record() {
        let scn = |at| Scn::of_transaction(1, 1, at);
        let changed = BTreeSet::from([TableName::new("shop", "Orders")]);
        for (main, held, expected) in [
            (None, None, Some(Outstanding::Behind)),
            (Some(19), None, Some(Outstanding::Behind)),
            (Some(20), None, None),
            (Some(30), Some(("unrelated", 5)), None),
            (Some(30), Some(("orders", 19)), Some(Outstanding::Held(7))),
            (Some(30), Some(("orders", 20)), None),
            (Some(30), Some(("django_migrations", 5)), Some(Outstanding::Held(7))),
            (Some(30), Some(("*", 5)), Some(Outstanding::Held(7))),
        ] {
            let line = |(name, at): (&str, u64)| QueuePosition {
                id: 7,
                tables: vec![TableName::new("shop", name)],
                watermark: scn(at),
            };
            let place = DirectionPosition { watermark: main.map(scn), lines: Vec::from_iter(held.map(line)) };
            assert_eq!(
                place.outstanding(scn(20), &changed, &MigrationTables::default()),
                expected,
                "{place:?}"
            );
        }
    }
}
