//! Detects conflicts with rows that the ledger has no version for.
//!
//! Such a row is read before a change replaces it. It is recorded in the conflict log unless it is as the
//! change's origin had it.
//!
//! | The target's row | Why the ledger does not know it |
//! |---|---|
//! | It existed when the channel started, and the change is an insert. | The other site used the key before the copy had brought it the row. |
//! | It was written during a gap in capture. | That binlog was lost before it was read. |

use super::ApplyConfig;
use super::change::{Change, Changes};
use super::plan::Plan;
use crate::apply::applier::merge::Merging;
use crate::capture::ledger::LedgerView;
use crate::common::key_hash::KeyMap;
use crate::common::time::JUMP_MAX_US;
use crate::transport::filter::decide::{Action, decide};
use crate::transport::filter::verdict::Verdict;

/// The changes that may replace such a row. Only the first winning change of each key counts.
pub(super) fn overwrites(
    config: &ApplyConfig,
    changes: &Changes,
    there: &KeyMap<bool>,
    ledger: &dyn LedgerView,
) -> Vec<Change> {
    // If the target merges, two inserts of one key are merged instead.
    let began_with_different_rows = config.began_with_different_rows && matches!(config.merging, Merging::No);
    let gap_end = ledger.gap_end();
    if !began_with_different_rows && gap_end.is_none() {
        return Vec::new();
    }
    let may_replace = |change: &&Change| {
        let (version, local) = (change.version(), ledger.newest(&change.key));
        let meets_a_row = !change.expected && there.get(&change.key) == Some(&true);
        let is_before_copy =
            began_with_different_rows && meets_a_row && change.base().is_none() && local.is_none();
        // Allow for differences between clocks. A change that is clearly later than the gap wins anyway, so
        // its row is not read.
        let is_over_gap = gap_end.is_some_and(|end| {
            version.time < end.plus(JUMP_MAX_US) && local.is_none_or(|local| local.time < end)
        });
        is_before_copy || is_over_gap && !change.evicts() && (change.expected || meets_a_row)
    };
    let mut seen: KeyMap<()> = KeyMap::default();
    let winners = changes.all.iter().filter(|change| {
        let local = ledger.newest(&change.key);
        decide(config.rule, change.version(), change.base(), local, ledger.horizon()).action == Action::Apply
    });
    winners.filter(|change| seen.insert(change.key, ()).is_none()).filter(may_replace).cloned().collect()
}

/// Adds conflict records for these changes, except for keys that have one already or are postponed.
pub(super) fn record(plan: &mut Plan, overwrites: &[Change]) {
    if overwrites.is_empty() {
        return;
    }
    // The record of an eviction has the rival's row, and not the row that the target had under this key.
    let has_row = |verdict| !matches!(verdict, Verdict::IncomingEvicted | Verdict::LocalEvicted);
    let recorded =
        plan.conflicts.iter().filter(|conflict| has_row(conflict.verdict)).map(|conflict| conflict.key);
    let seen_to: KeyMap<()> =
        recorded.chain(plan.postponed.iter().map(|change| change.key)).map(|key| (key, ())).collect();
    for change in overwrites.iter().filter(|change| !seen_to.contains_key(&change.key)) {
        plan.record(change, Verdict::IncomingWon, None, change.row_by_primary_key());
        plan.to_read.last_mut().expect("just recorded").before = Some(change.find_by());
    }
}
