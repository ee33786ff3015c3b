//! Cuts a batch into stages, so that each foreign key cascade sees the rows as they were when its parent was
//! removed.
//!
//! Each cascade costs several round trips. The cascades of many removals are therefore carried out together,
//! after all later changes that cannot affect them or be affected by them.
//!
//! In a two-way channel, the effect of a removal or a correction depends on the row that it finds. Its stage
//! therefore has no other change of that row. The results of another site's cascades have stages of their
//! own.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use crate::common::catalog::TableVersion;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::transaction::note::{RemovalId, RowNote};
use crate::common::transaction::{RowKind, RowStamp, Rows};
use crate::transport::cascade::{CascadeGraph, LinkedTable, ReferentialAction};
use crate::transport::delivery::{Delivery, Unit};

/// Changes that are written together, and the removals among them, which cascade afterwards.
#[derive(Debug, Default)]
pub(super) struct BatchStage {
    pub units: Vec<Unit>,
    pub removals: Vec<RemovedRow>,
    /// The rows whose descendants another site asks for.
    pub requests: Vec<RemovedRow>,
}

#[derive(Debug)]
pub(super) struct RemovedRow {
    pub delivery: Arc<Delivery>,
    /// Index into the transaction's rows.
    row: u32,
    /// The index of the insert with which a relay has written the new key of this deleted row.
    successor: Option<u32>,
}

impl RemovedRow {
    pub fn stamp(&self) -> &RowStamp {
        &self.rows().rows[self.row as usize]
    }

    fn rows(&self) -> &Rows {
        self.delivery.transaction.rows().expect("a removal is a change of rows")
    }

    /// The change that gives the row its new values, or `None` if the row is deleted.
    pub fn update(&self) -> Option<&RowStamp> {
        let own = Some(self.stamp()).filter(|stamp| stamp.kind == RowKind::Update);
        own.or_else(|| Some(&self.rows().rows[self.successor? as usize]))
    }

    pub fn id(&self) -> RemovalId {
        let stamp = self.stamp();
        let version = match self.rows().note(stamp) {
            Some(RowNote::Cascaded { vacated: Some(version), .. }) => version,
            _ => stamp.version,
        };
        RemovalId { key: stamp.old_key().unwrap_or(stamp.key), version }
    }

    /// The application's removal that caused this one, or `None` if an application made this one.
    pub fn cause(&self) -> Option<RemovalId> {
        match self.rows().note(self.stamp()) {
            Some(RowNote::Cascaded { cause, .. }) => Some(cause),
            _ => None,
        }
    }

    pub fn table(&self) -> &Arc<TableVersion> {
        &self.delivery.tables[usize::from(self.stamp().table)]
    }

    /// The row before the change, and after it unless it was deleted.
    pub fn images(&self) -> (&[u8], Option<&[u8]>) {
        let (stamp, transaction) = (self.stamp(), &self.delivery.transaction);
        (transaction.bytes(stamp.before), self.update().map(|update| transaction.bytes(update.after)))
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
    /// `None` until the stage has a removal.
    group: Option<RemovalGroup>,
    /// The tables of its removals.
    parents: Vec<&'a LinkedTable>,
    /// In a two-way channel: the keys of its rows in linked tables, and whether each must stay the only
    /// change of its key.
    keys: KeyMap<bool>,
    /// In a two-way channel: whether those rows are the results of cascades. `None` until there is such a
    /// row.
    has_results: Option<bool>,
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

    /// Whether the row may join the stage in a two-way channel. If `stands_alone`, the stage must have no
    /// other change of it.
    fn has_room_for(&self, table: &LinkedTable, row: &RowStamp, stands_alone: bool, is_result: bool) -> bool {
        let is_free = |key: KeyHash| self.keys.get(&key).is_none_or(|other| !other && !stands_alone);
        // A site that merges compares the row with the one that was deleted, in which a key may have been set to NULL.
        let may_be_nulled = table.own.iter().any(|key| key.on_delete == Some(ReferentialAction::SetNull));
        let is_early = may_be_nulled
            && !is_result
            && self.parents.iter().any(|parent| parent.descendants.contains(&table.name));
        !is_early && self.has_results.is_none_or(|own| own == is_result) && row.keys().all(is_free)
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

/// Returns the stages of these units, in order. There are none if the units have no removal or, in a two-way
/// channel, no row of a linked table. With `singly`, no two updates cascade together.
pub(super) fn cut(units: &[Unit], graph: &CascadeGraph, singly: bool) -> Vec<BatchStage> {
    let is_two_way = graph.is_two_way();
    if !units.iter().any(|unit| linked_rows(unit, graph).any(|(.., is_removal)| is_removal || is_two_way)) {
        return Vec::new();
    }
    let (mut stages, mut open) = (Vec::new(), OpenStage::default());
    for unit in units {
        let Some(rows) = unit.delivery.transaction.rows() else { continue };
        let (mut from, mut written) = (unit.rows.start, None);
        for (row, stamp, table, is_removal) in linked_rows(unit, graph) {
            let note = rows.note(stamp);
            let successor = match note {
                Some(RowNote::Rekeyed { to }) => {
                    written.get_or_insert_with(|| written_rows(rows)).get(&to).copied()
                }
                _ => None,
            };
            // Without its new key, a key change must not be taken for a delete.
            let is_known = successor.is_some() || !matches!(note, Some(RowNote::Rekeyed { .. }));
            let mut removal = (is_removal && is_known).then(|| RemovedRow {
                delivery: Arc::clone(&unit.delivery),
                row,
                successor,
            });
            let request = removal.take_if(|_| note == Some(RowNote::Request));
            let group = removal.as_ref().map(|removal| match removal.group(table) {
                RemovalGroup::Updates(_) if singly => RemovalGroup::Single,
                group => group,
            });
            let is_result = matches!(note, Some(RowNote::Cascaded { .. }));
            let stands_alone = removal.is_some() || note.is_some_and(RowNote::is_correction);
            if !open.admits(table, stamp, group.as_ref())
                || is_two_way && !open.has_room_for(table, stamp, stands_alone, is_result)
            {
                open.add_rows(unit, from..row);
                from = row;
                stages.push(std::mem::take(&mut open).stage);
            }
            if is_two_way {
                open.keys.extend(stamp.keys().map(|key| (key, stands_alone)));
                open.has_results = Some(is_result);
            }
            open.stage.requests.extend(request);
            if let Some((removal, group)) = removal.zip(group) {
                open.add_removal(removal, table, group);
            }
        }
        open.add_rows(unit, from..unit.rows.end);
    }
    stages.push(open.stage);
    stages
}

/// Maps each key to the index of the first insert or update of it.
fn written_rows(rows: &Rows) -> KeyMap<u32> {
    let written = rows
        .rows
        .iter()
        .enumerate()
        .rev()
        .filter(|(_, row)| matches!(row.kind, RowKind::Insert | RowKind::Update));
    written.map(|(index, row)| (row.key, index as u32)).collect()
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
