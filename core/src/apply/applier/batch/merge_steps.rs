//! The additional steps of a batch under the conflict rule `merge`. They run after the wait for the ledger
//! and before planning.
//!
//! They read the rows that have concurrent changes, [merge](super::merging) them, and retry if a merged row
//! breaks a `CHECK` constraint.

use super::change::{Change, Changes};
use super::ledger_views::WithUncommitted;
use super::merging::{MergeFacts, Merged, as_computed, has_computed_key, may_be_contested};
use super::{AfterRollback, Apply, AwaitedStep, PlanMode, is_chunk};
use crate::apply::applier::merge::{CheckFallback, Merging};
use crate::apply::applier::step::{Found, Isolation, LockBy, LockRow, RetryCause, Step};
use crate::capture::ledger::LedgerView;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::stop::Stop;
use crate::common::time::Micros;
use crate::common::version::Version;

/// The progress of merging for the batch, or for its current part.
#[derive(Debug, Default)]
pub(super) struct MergeStage {
    pub facts: MergeFacts,
    /// `None` until the rows are merged.
    merged: Option<Merged>,
    /// The original changes, while merged ones replace them.
    pub came: Option<Changes>,
    /// The horizon of the ledger that the plan was based on.
    pub horizon: Micros,
    /// Rows with unique values that earlier parts wrote. No row from the same site needs these values, but a
    /// merged row may.
    pub written: KeyMap<Version>,
}

impl MergeStage {
    pub fn has_contested(&self) -> bool {
        self.merged.as_ref().is_some_and(Merged::has_contested)
    }
}

impl Apply {
    fn merges(&self) -> bool {
        matches!(self.config.merging, Merging::Here(..)) && !is_chunk(&self.units)
    }

    /// Forgets what was read and merged, because the rows are about to be locked again.
    pub(super) fn unmerge(&mut self) {
        if let Some(came) = self.merge.came.take() {
            self.changes = came;
        }
        self.merge.merged = None;
        self.merge.facts.held.clear();
        self.merge.facts.credits.clear();
    }

    /// Makes the lock requests also read the rows that probably need merging, which saves a second lookup.
    /// `rows` and `keys` are parallel.
    pub(super) fn read_what_may_be_contested(
        &self,
        rows: &mut [LockRow],
        keys: &[KeyHash],
        ledger: Option<&dyn LedgerView>,
    ) {
        if !self.merges() {
            return;
        }
        let mut suspects: KeyMap<()> = KeyMap::default();
        suspects.reserve(keys.len());
        let changes = self.changes.all.iter();
        suspects
            .extend(changes.filter(|change| may_be_contested(change, ledger)).map(|change| (change.key, ())));
        for (row, _) in rows.iter_mut().zip(keys).filter(|(_, key)| suspects.contains_key(key)) {
            row.by = LockBy::Reading;
        }
    }

    /// Keeps the rows that were read.
    pub(super) fn hold(&mut self, keys: &[KeyHash], found: Vec<Found>) {
        self.merge.facts.held.reserve(found.iter().filter(|found| matches!(found, Found::Row(_))).count());
        for (key, found) in keys.iter().zip(found) {
            if let Found::Row(held) = found {
                self.carrier.converts |= held.table.converts;
                self.merge.facts.held.insert(*key, held);
            }
        }
    }

    pub(super) fn rows_held(&mut self, found: Vec<Found>, ledger: &dyn LedgerView) -> Step {
        if !found.iter().all(|found| matches!(found, Found::Row(_))) {
            return self.roll_back(AfterRollback::Retry(RetryCause::Raced));
        }
        let asked = std::mem::take(&mut self.asked);
        self.hold(&asked.keys, found);
        self.decide(ledger)
    }

    /// Returns the next step that merging needs, or `None` if the batch can be planned.
    pub(super) fn merge_first(&mut self, ledger: &dyn LedgerView) -> Option<Step> {
        let Merging::Here(origin, sums) = &self.config.merging else { return None };
        if self.merge.merged.is_some() || is_chunk(&self.units) {
            return None;
        }
        let (facts, changes) = (&self.merge.facts, &self.changes);
        let ledger =
            &WithUncommitted { ledger, uncommitted: &self.uncommitted, came_again: &self.came_again };
        let contested = facts.contested(changes, &self.there, ledger);
        let is_there = |key: &KeyHash| self.there.get(key) == Some(&true);
        // A row that was inserted since the lookup would be mistaken for a deleted one.
        if self.isolation == Isolation::ReadCommitted && !contested.keys().all(is_there) {
            self.isolation = Isolation::RepeatableRead;
            return Some(self.roll_back(AfterRollback::BeginAgain));
        }
        let unread = contested.iter().filter(|(key, _)| is_there(key) && !facts.held.contains_key(key));
        let reading =
            |of_key: &[usize]| LockRow { by: LockBy::Reading, ..changes.all[of_key[0]].row_by_primary_key() };
        let (keys, rows): (Vec<KeyHash>, Vec<LockRow>) =
            unread.map(|(key, of_key)| (*key, reading(of_key))).unzip();
        if !keys.is_empty() {
            (self.asked.keys, self.awaits) = (keys, AwaitedStep::HeldRows);
            return Some(Step::Lock(rows));
        }
        let inserted =
            contested.iter().filter(|(_, of_key)| of_key.iter().any(|at| !changes.all[*at].expected));
        let keys: Vec<KeyHash> = inserted
            .map(|(key, _)| *key)
            .filter(|key| is_there(key) && !facts.credits.contains_key(key))
            .collect();
        if !keys.is_empty() {
            (self.asked.keys, self.awaits) = (keys.clone(), AwaitedStep::Credits);
            return Some(Step::ReadCredits(keys));
        }
        // The plan for unique keys may delete and reinsert rows, and the first mark of a part remains if the
        // part is planned again.
        let is_singly =
            self.there.len() == changes.all.len() && self.plan_mode == PlanMode::Usual && !self.is_in_parts();
        let (instead, merged) = match facts.merge(changes, &contested, (*origin, sums), ledger, is_singly) {
            Ok(done) => done,
            Err(cause) => return Some(self.roll_back(AfterRollback::Stop(cause.stop()))),
        };
        self.merge.merged = Some(merged);
        self.merge.came = Some(std::mem::replace(&mut self.changes, instead?));
        (self.plan_mode == PlanMode::UniqueAware).then(|| self.rehearse())
    }

    /// Tries the merged rows on the server before any row is evicted, to learn their generated values and
    /// check their constraints.
    fn rehearse(&mut self) -> Step {
        let request = |change| rehearsal_of(change, self.is_in_parts());
        let rows: Vec<LockRow> = self.changes.all.iter().filter_map(request).collect();
        if rows.is_empty() {
            return self.rehearsed(&[]);
        }
        self.awaits = AwaitedStep::Rehearsal;
        Step::Rehearse(rows)
    }

    pub(super) fn rehearsed(&mut self, found: &[Found]) -> Step {
        let is_in_parts = self.is_in_parts();
        let asked = self.changes.all.iter_mut().filter(|change| rehearsal_of(change, is_in_parts).is_some());
        for (change, found) in asked.zip(found) {
            let Found::Row(stored) = found else { continue };
            match as_computed(change, stored) {
                Ok(computed) => *change = computed,
                Err(cause) => return self.roll_back(AfterRollback::Stop(cause.stop())),
            }
        }
        // Merged rows may need other unique values than the incoming ones.
        let (rows, keys) = self.changes.lock_rows();
        self.lock(rows, keys)
    }

    pub(super) fn complete_plan(&mut self, ledger: &dyn LedgerView) {
        if !matches!(self.config.merging, Merging::No) {
            self.plan.keep_evictions_only();
        }
        if let Some(merged) = &mut self.merge.merged {
            merged.complete(&mut self.plan);
            self.merge.horizon = ledger.horizon();
        }
    }

    /// Updates the state after the batch, or this part or stage of it, is written.
    pub(super) fn part_is_merged(&mut self) {
        self.merge.came = None;
        self.merge.facts.restraints.clear();
        if let Some(merged) = self.merge.merged.take().filter(|_| self.is_partial() || self.stage().is_some())
        {
            self.merge.facts.taken.extend(merged.taken);
            let postponed: KeyMap<()> = self.postponed.iter().map(|change| (change.key, ())).collect();
            let holds = |change: &&Change| change.has_unique_value() && !postponed.contains_key(&change.key);
            self.merge
                .written
                .extend(self.changes.all.iter().filter(holds).map(|change| (change.key, change.version())));
            for (key, version) in merged.versions {
                self.remember(key, version);
            }
        }
    }

    /// Handles merged rows that break a `CHECK` constraint, by leaving out more of their changes and trying
    /// again.
    pub(super) fn restrain(&mut self, awaited: &AwaitedStep, keys: &[KeyHash], stop: Stop) -> Step {
        let has_written = *awaited != AwaitedStep::Rehearsal;
        // The rehearsal did not show the error, because a trigger is involved. The mark cannot be rolled
        // back.
        if has_written && self.plan_mode == PlanMode::UniqueAware && self.is_in_parts() {
            return self.refused(stop);
        }
        let of_several = self.merge.merged.as_ref().map_or(&[][..], |merged| &merged.of_several);
        // Only the transaction that breaks the constraint should lose anything, so the shard applies them one
        // at a time.
        if keys.is_empty() || self.units.len() > 1 && keys.iter().any(|key| of_several.contains(key)) {
            return self.refused(stop);
        }
        for key in keys {
            let restraints = &mut self.merge.facts.restraints;
            let Some(more) = CheckFallback::after(restraints.get(key).copied()) else {
                return self.refused(stop);
            };
            restraints.insert(*key, more);
        }
        if has_written { self.look_again() } else { self.look() }
    }
}

/// The request for rehearsing a merged row, if it needs one. Clashes in unique keys are found by the values
/// that the server computes. Also, a part must not break a `CHECK` once its mark names evictions, because the
/// mark remains when the rows are rolled back.
fn rehearsal_of(change: &Change, is_in_parts: bool) -> Option<LockRow> {
    if !(change.delivery.merged && change.present) {
        return None;
    }
    match has_computed_key(change.table()) {
        true => Some(LockRow { by: LockBy::Reading, ..change.row_by_primary_key() }),
        false => is_in_parts.then(|| change.row_by_primary_key()),
    }
}
