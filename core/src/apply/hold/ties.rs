//! How foreign keys tie held tables to other tables.
//!
//! A hold takes a table and its descendants, so that no child row arrives before its parent. The parents of
//! held tables stay in the main queue. Their inserts and updates may overtake the held changes, but a
//! *removal* may not: a delete of a row, or a change of the columns that a child refers to. At its first
//! removal, a parent gets a held-table queue too.
//!
//! Two held-table queues with a foreign key between them are *tied*. They [advance to one
//! position](super::limit), and are joined there. None of this is stored. It is derived from the target's
//! foreign keys whenever the main queue recovers.

use std::collections::BTreeSet;

use super::queue::{HeldQueues, QueueId};
use crate::common::catalog::{TableVersion, is_same_column};
use crate::common::tables::TableName;
use crate::common::transaction::{RowKind, RowStamp};
use crate::transport::delivery::Delivery;

/// One foreign key at the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignKeyLink {
    pub child: TableName,
    pub parent: TableName,
    pub parent_columns: Vec<String>,
    /// A removal in the parent may change rows of the child. It is also true if the server does not show the rules.
    pub cascades: bool,
}

impl ForeignKeyLink {
    /// Whether this change of the parent may take away a value that rows of the child refer to.
    fn is_removal(&self, row: &RowStamp, parent: &TableVersion) -> bool {
        // A stamp shows only whether the primary key changed, and text keeps its key when just its case changes.
        let shows_in_stamp = |name: &String| {
            let mut key = parent.primary_key.iter().filter_map(|at| parent.columns.get(usize::from(*at)));
            key.find(|column| is_same_column(&column.name, name))
                .is_some_and(|column| !self.cascades || column.text_collation().is_none())
        };
        match row.kind {
            RowKind::Insert => false,
            RowKind::Delete | RowKind::Evict => true,
            RowKind::Update => row.moved.is_some() || !self.parent_columns.iter().all(shows_in_stamp),
        }
    }
}

/// Foreign keys of the target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ForeignKeyGraph(pub Vec<ForeignKeyLink>);

impl ForeignKeyGraph {
    /// These tables, and all tables that refer to them, directly or through others.
    pub fn with_descendants(&self, tables: impl IntoIterator<Item = TableName>) -> BTreeSet<TableName> {
        let (mut found, mut next) = (BTreeSet::new(), Vec::from_iter(tables));
        while let Some(table) = next.pop() {
            if found.insert(table.clone()) {
                next.extend(self.0.iter().filter(|link| link.parent == table).map(|link| link.child.clone()));
            }
        }
        found
    }

    /// The tables of the main queue in which a removal can reach a held table.
    pub fn held_parents(&self, lines: &HeldQueues) -> HeldParents {
        let of_main = self.0.iter().filter(|link| lines.owner(&link.parent).is_none());
        let (mut found, mut others): (Vec<&ForeignKeyLink>, Vec<&ForeignKeyLink>) =
            of_main.partition(|link| lines.owner(&link.child).is_some());
        // A cascade is not in the binlog, so it has to be stopped where it starts.
        while let Some(at) =
            others.iter().position(|link| link.cascades && found.iter().any(|one| one.parent == link.child))
        {
            found.push(others.swap_remove(at));
        }
        HeldParents(found.into_iter().cloned().collect())
    }

    /// The pairs of held-table queues that have a foreign key between them.
    pub fn ties(&self, lines: &HeldQueues) -> QueueTies {
        let pair = |link: &ForeignKeyLink| {
            let (child, parent) = (lines.owner(&link.child)?, lines.owner(&link.parent)?);
            (child != parent).then_some((child.min(parent), child.max(parent)))
        };
        QueueTies(self.0.iter().filter_map(pair).collect())
    }
}

/// The foreign keys whose parents are in the main queue, and may not lose a row while their descendants are
/// held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeldParents(Vec<ForeignKeyLink>);

impl HeldParents {
    pub fn contains(&self, table: &TableName) -> bool {
        self.0.iter().any(|link| link.parent == *table)
    }

    /// Those of the tables in which the delivery has a removal.
    pub fn with_removals(&self, delivery: &Delivery) -> Vec<TableName> {
        let Some(rows) = delivery.transaction.rows() else { return Vec::new() };
        let has_removal = |at: usize, name: &TableName| {
            self.0.iter().filter(|link| link.parent == *name).any(|link| {
                let mut own = rows.rows.iter().filter(|row| usize::from(row.table) == at);
                own.any(|row| link.is_removal(row, &delivery.tables[at]))
            })
        };
        let names = rows.tables.iter().map(|table| &table.name).enumerate();
        names.filter(|(at, name)| has_removal(*at, name)).map(|(_, name)| name.clone()).collect()
    }
}

/// Pairs of tied held-table queues, each with the older queue first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueTies(pub BTreeSet<(QueueId, QueueId)>);

impl QueueTies {
    pub fn has(&self, line: QueueId) -> bool {
        self.of(line).next().is_some()
    }

    /// The queues that this one is tied to.
    pub fn of(&self, line: QueueId) -> impl Iterator<Item = QueueId> {
        self.0.iter().filter_map(move |&(older, newer)| {
            (older == line).then_some(newer).or((newer == line).then_some(older))
        })
    }
}
