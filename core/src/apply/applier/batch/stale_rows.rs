//! Evicts outdated rows that block a change in a one-way channel.
//!
//! A table that a copy has yet to compare may have rows that the source has since deleted or changed. If such
//! a row has a unique value that a change needs, it is deleted and recorded in the conflict log. Stopping the
//! direction instead would block the very comparison that repairs the table. That comparison brings the row
//! back if the source still has it.
//!
//! In any table whose rows Weft identifies by the raw bytes of their primary key, a row with another spelling
//! of an incoming key is evicted in the same way. The source cannot have both.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::ApplyConfig;
use super::cannot_plan::CannotPlan;
use super::carried_events::EventCarrier;
use super::change::{Change, Changes};
use super::plan::Plan;
use super::unique_plan::{Holders, holder_by, holders_of};
use crate::apply::applier::step::{LockRow, Overwritten, RowWrite, WriteOp};
use crate::capture::key::exact::is_known_by_bytes;
use crate::capture::key::rivals::contested_keys;
use crate::capture::ledger::LedgerView;
use crate::common::key_hash::KeyMap;
use crate::common::tables::TableName;
use crate::transport::filter::verdict::Verdict;

/// The tables that may have outdated rows, by their names at the target.
#[derive(Debug, Clone, Default)]
pub struct StaleTables(Arc<BTreeSet<TableName>>);

impl FromIterator<TableName> for StaleTables {
    fn from_iter<I: IntoIterator<Item = TableName>>(tables: I) -> StaleTables {
        StaleTables(Arc::new(tables.into_iter().collect()))
    }
}

impl StaleTables {
    /// Removes the table, and returns whether it was listed.
    pub fn remove(&mut self, table: &TableName) -> bool {
        Arc::make_mut(&mut self.0).remove(table)
    }

    pub(super) fn contains(&self, table: &TableName) -> bool {
        self.0.contains(table)
    }

    pub(super) fn may_block(&self, change: &Change) -> bool {
        change.present && (self.0.contains(&change.table().name) || is_known_by_bytes(change.table()))
    }

    /// Like [`lock_holders`](super::unique_plan::lock_holders), but for every state of a row, because all of them
    /// are written.
    pub(super) fn lock_holders(&self, changes: &Changes) -> (Vec<LockRow>, Vec<(usize, u16)>) {
        let keys = |change: &Change| {
            let table = change.table();
            let first = if self.0.contains(&table.name) { 0 } else { table.unique_keys.len() as u16 };
            first..contested_keys(table)
        };
        holders_of(changes, |_, change| self.may_block(change), keys)
    }
}

/// Deletes the stale rows, then writes the changes.
pub(super) fn plan(
    config: &ApplyConfig,
    changes: &mut Changes,
    (mut there, carrier): (KeyMap<bool>, EventCarrier),
    holders: &Holders,
    ledger: &dyn LedgerView,
) -> Result<Plan, CannotPlan> {
    // An update that left a unique value unchanged at the source may release one at the target, so its order
    // matters.
    changes.foldable.fill(false);
    let (mut settled, mut evictions) = (KeyMap::default(), Vec::new());
    for (change, holders) in changes.all.iter().zip(holders) {
        settled.insert(change.key, ());
        for holder in holders.iter().filter(|holder| settled.insert(holder.key, ()).is_none()) {
            there.insert(holder.key, false);
            evictions.push((change, holder.unique));
        }
    }
    let mut plan = config.plan(changes, there, ledger, carrier)?;
    let writes = std::mem::take(&mut plan.writes);
    for (change, unique) in evictions {
        plan.record(change, Verdict::LocalEvicted, None, holder_by(change, unique));
        let op = WriteOp::DeleteHolder { image: change.image, unique };
        plan.writes.push(RowWrite {
            delivery: change.delivery.clone(),
            row: change.row,
            table: change.table,
            op,
            key: change.key,
            version: change.version(),
            replaces: Overwritten::Seen,
        });
    }
    plan.writes.extend(writes);
    Ok(plan)
}
