//! Plans a chunk of a [copy](crate::apply::copy). A chunk only inserts missing rows, and never overwrites, deletes
//! or evicts one.
//!
//! | The target has the row | Its key has a version | Another row has its unique value | The row is |
//! |---|---|---|---|
//! | yes | any | any | skipped |
//! | no | no | no | inserted |
//! | no | yes | any | in doubt |
//! | no | any | yes | in doubt |

use super::ApplyConfig;
use super::change::{Change, Changes};
use super::plan::Plan;
use super::unique_plan::Holders;
use crate::apply::applier::step::{LockRow, Overwritten, RowWrite, WriteOp};
use crate::capture::ledger::LedgerView;
use crate::capture::mark::NamedKeys;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::version::Version;

/// The rows that are worth looking up first: those that the ledger knows, and the first one, which shows
/// whether the table already had rows. If any other row exists, its insert fails with a duplicate key.
pub(super) fn likely_present_rows(
    changes: &Changes,
    ledger: &dyn LedgerView,
) -> (Vec<LockRow>, Vec<KeyHash>) {
    let likely = changes
        .all
        .iter()
        .enumerate()
        .filter(|(at, change)| *at == 0 || ledger.newest(&change.key).is_some());
    likely.map(|(_, change)| (change.row_by_primary_key(), change.key)).unzip()
}

/// Whether all rows were looked up, or nothing suggests that any of the others exists.
pub(super) fn has_seen_enough(changes: &Changes, there: &KeyMap<bool>, ledger: &dyn LedgerView) -> bool {
    let is_as_thought = |change: &Change| match ledger.newest(&change.key) {
        Some(_) => there.contains_key(&change.key),
        None => there.get(&change.key) != Some(&true),
    };
    changes.all.iter().all(|change| there.contains_key(&change.key)) || changes.all.iter().all(is_as_thought)
}

/// Plans the inserts. `holders` are looked up only after a write has failed with a duplicate key.
pub(super) fn plan(
    config: &ApplyConfig,
    changes: &Changes,
    there: &KeyMap<bool>,
    holders: &Holders,
    ledger: &dyn LedgerView,
) -> Plan {
    let mut plan = Plan::default();
    for (change, holders) in changes.all.iter().zip(holders) {
        if there.get(&change.key) == Some(&true) {
            continue;
        }
        if ledger.newest(&change.key).is_some() || !holders.is_empty() {
            plan.in_doubt += 1;
            continue;
        }
        let op = WriteOp::Insert { after: change.image };
        plan.writes.push(RowWrite {
            delivery: change.delivery.clone(),
            row: change.row,
            table: change.table,
            op,
            key: change.key,
            version: change.version(),
            replaces: Overwritten::Seen,
        });
        plan.inserted.push((change.key, None));
    }
    plan.applied = plan.writes.len() as u64;
    if config.names() && !plan.inserted.is_empty() {
        let keys = plan.inserted.iter().map(|(key, _)| *key).collect();
        plan.named.push(NamedKeys { version: Version::copied(config.source), keys });
    }
    plan
}
