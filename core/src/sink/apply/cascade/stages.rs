//! Cuts a batch into stages.
//!
//! A cascade must see the rows as they were at its removal. Each cascade costs several round trips, however, so that those of
//! many removals are carried out together, after every later change that cannot affect them or be affected by them.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use crate::cascade::{CascadeGraph, LinkedTable};
use crate::catalog::TableVersion;
use crate::delivery::{Delivery, Unit};
use crate::key_hash::KeyHash;
use crate::transaction::{RowKind, RowStamp};

/// Changes that are written together, and the removals among them, which cascade afterwards.
#[derive(Debug, Default)]
pub(super) struct BatchStage {
    pub units: Vec<Unit>,
    pub removals: Vec<RemovedRow>,
}

#[derive(Debug)]
pub(super) struct RemovedRow {
    pub delivery: Arc<Delivery>,
    /// Index into the transaction's rows.
    row: u32,
}

impl RemovedRow {
    pub fn stamp(&self) -> &RowStamp {
        &self.delivery.transaction.rows().expect("a removal is a change of rows").rows[self.row as usize]
    }

    pub fn table(&self) -> &Arc<TableVersion> {
        &self.delivery.tables[usize::from(self.stamp().table)]
    }

    /// The row before the change, and after it unless it was deleted.
    pub fn images(&self) -> (&[u8], Option<&[u8]>) {
        let (stamp, transaction) = (self.stamp(), &self.delivery.transaction);
        (
            transaction.bytes(stamp.before),
            (stamp.kind == RowKind::Update).then(|| transaction.bytes(stamp.after)),
        )
    }

    fn group(&self, table: &LinkedTable) -> RemovalGroup {
        if self.stamp().key == KeyHash::NONE {
            return RemovalGroup::Single;
        }
        let (before, Some(after)) = self.images() else {
            return if table.deletes_commute { RemovalGroup::Deletes } else { RemovalGroup::Single };
        };
        let mut values = HashSet::new();
        for (key, image) in table.referring.iter().flat_map(|key| [(key, before), (key, after)]) {
            let Some(hashes) = key.hashes(self.table(), image) else { return RemovalGroup::Single };
            values.extend(hashes);
        }
        RemovalGroup::Updates(values)
    }
}

/// Removals whose cascades can be carried out together.
#[derive(Debug)]
enum RemovalGroup {
    Deletes,
    /// Updates of one table, with the old and new values of their referenced columns. No two have a value in common.
    Updates(HashSet<KeyHash>),
    Single,
}

/// The stage that is being filled.
#[derive(Default)]
struct OpenStage<'a> {
    stage: BatchStage,
    /// None: it has no removals yet.
    group: Option<RemovalGroup>,
    /// The tables of its removals.
    parents: Vec<&'a LinkedTable>,
}

impl<'a> OpenStage<'a> {
    /// Whether a row of this table may be written before the stage's cascades. `removal` is its group if it is a removal.
    fn admits(&self, table: &LinkedTable, row: &RowStamp, removal: Option<&RemovalGroup>) -> bool {
        let Some(group) = &self.group else { return true };
        let is_reached = self.parents.iter().any(|parent| parent.descendants.contains(&table.name));
        match (group, removal) {
            (RemovalGroup::Deletes, Some(RemovalGroup::Deletes)) => true,
            // The cascades had not deleted a row that the source could still delete, and did not change its primary key.
            (RemovalGroup::Deletes, None) => {
                !is_reached || row.kind == RowKind::Delete && row.key != KeyHash::NONE
            }
            (RemovalGroup::Updates(values), Some(RemovalGroup::Updates(more))) => {
                !is_reached && self.parents[0].name == table.name && values.is_disjoint(more)
            }
            (_, Some(_)) => false,
            (_, None) => !is_reached,
        }
    }

    fn add_removal(&mut self, removal: RemovedRow, table: &'a LinkedTable, group: RemovalGroup) {
        self.stage.removals.push(removal);
        if !self.parents.iter().any(|parent| std::ptr::eq(*parent, table)) {
            self.parents.push(table);
        }
        match (&mut self.group, group) {
            (Some(RemovalGroup::Updates(values)), RemovalGroup::Updates(more)) => values.extend(more),
            (own, group) => *own = Some(group),
        }
    }

    fn add_rows(&mut self, unit: &Unit, rows: Range<u32>) {
        if !rows.is_empty() {
            self.stage.units.push(Unit::new(Arc::clone(&unit.delivery), rows, unit.scn, unit.sequence));
        }
    }
}

/// The stages of these units, in order. There are none if the units have no removal.
pub(super) fn cut(units: &[Unit], graph: &CascadeGraph) -> Vec<BatchStage> {
    if !units.iter().any(|unit| linked_rows(unit, graph).any(|(.., is_removal)| is_removal)) {
        return Vec::new();
    }
    let (mut stages, mut open) = (Vec::new(), OpenStage::default());
    for unit in units {
        let mut from = unit.rows.start;
        for (row, stamp, table, is_removal) in linked_rows(unit, graph) {
            let removal = is_removal.then(|| RemovedRow { delivery: Arc::clone(&unit.delivery), row });
            let group = removal.as_ref().map(|removal| removal.group(table));
            if !open.admits(table, stamp, group.as_ref()) {
                open.add_rows(unit, from..row);
                from = row;
                stages.push(std::mem::take(&mut open).stage);
            }
            if let Some((removal, group)) = removal.zip(group) {
                open.add_removal(removal, table, group);
            }
        }
        open.add_rows(unit, from..unit.rows.end);
    }
    stages.push(open.stage);
    stages
}

/// The unit's rows in tables with cascading keys: the index, stamp and table of each, and whether it is a removal.
fn linked_rows<'a>(
    unit: &'a Unit,
    graph: &'a CascadeGraph,
) -> impl Iterator<Item = (u32, &'a RowStamp, &'a LinkedTable, bool)> {
    unit.stamps().filter_map(move |(index, row)| {
        let table = graph.table(&unit.delivery.tables[usize::from(row.table)].name)?;
        Some((index, row, table, table.is_removal(unit.delivery.transaction.rows()?, index)))
    })
}
