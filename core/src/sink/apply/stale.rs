//! One way, a table that a copy has still to compare may hold rows that the source has deleted or changed since. Where
//! such a row has a unique value that a change takes, it is evicted, on record: a direction that stopped at it would keep
//! the comparison waiting that mends it. That brings the row again, if the source has it.
//!
//! In any table whose rows are known by the bytes of their primary key, a row that has another spelling of an incoming key
//! goes the same way. The source cannot have both.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::ApplyConfig;
use super::cannot_plan::CannotPlan;
use super::careful::{Holders, holder_by, holders_of};
use super::carry::Carrier;
use super::change::{Change, Changes};
use super::plan::Plan;
use crate::filter::verdict::Verdict;
use crate::key::exact::is_known_by_bytes;
use crate::key::rivals::contested_keys;
use crate::key_hash::KeyMap;
use crate::ledger::LedgerView;
use crate::sink::step::{LockRow, Overwritten, RowWrite, WriteOp};
use crate::tables::TableName;

/// The tables that may hold such rows, by their names at the target.
#[derive(Debug, Clone, Default)]
pub struct StaleTables(Arc<BTreeSet<TableName>>);

impl FromIterator<TableName> for StaleTables {
    fn from_iter<I: IntoIterator<Item = TableName>>(tables: I) -> StaleTables {
        StaleTables(Arc::new(tables.into_iter().collect()))
    }
}

impl StaleTables {
    /// Whether it was among them.
    pub fn remove(&mut self, table: &TableName) -> bool {
        Arc::make_mut(&mut self.0).remove(table)
    }

    pub(super) fn contains(&self, table: &TableName) -> bool {
        self.0.contains(table)
    }

    pub(super) fn may_block(&self, change: &Change) -> bool {
        change.present && (self.0.contains(&change.table().name) || is_known_by_bytes(change.table()))
    }

    /// As [`lock_holders`](super::careful::lock_holders), for each state that a row has: all of them are written.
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
    (mut there, carrier): (KeyMap<bool>, Carrier),
    holders: &Holders,
    ledger: &dyn LedgerView,
) -> Result<Plan, CannotPlan> {
    // An update that left a unique value alone at the source may free one here, so that its place in the order counts.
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
