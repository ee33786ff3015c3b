//! The steps that a batch makes for [`merging`](super::merging), between the ledger's fence and the plan.

use super::change::{Change, Changes};
use super::merging::{MergeFacts, Merged, as_computed, has_computed_key, may_be_contested};
use super::views::WithUncommitted;
use super::{Apply, Awaits, Care, Then, is_chunk};
use crate::key_hash::{KeyHash, KeyMap};
use crate::ledger::LedgerView;
use crate::sink::merge::{Merging, Restraint};
use crate::sink::step::{Found, Isolation, LockBy, LockRow, RetryCause, Step};
use crate::stop::Stop;
use crate::time::Micros;
use crate::version::Version;

/// How far the batch, or its present part, is with merging.
#[derive(Debug, Default)]
pub(super) struct MergeStage {
    pub facts: MergeFacts,
    /// None: it is yet to be done.
    merged: Option<Merged>,
    /// The changes as they came, while merged ones stand in their place.
    pub came: Option<Changes>,
    /// Of the ledger that it was planned by.
    pub horizon: Micros,
    /// Rows with unique values that earlier parts wrote. No row of their own site wants these values, but a merged one may.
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

    /// Forgets what was read and merged: it is about to be looked at anew.
    pub(super) fn unmerge(&mut self) {
        if let Some(came) = self.merge.came.take() {
            self.changes = came;
        }
        self.merge.merged = None;
        self.merge.facts.held.clear();
        self.merge.facts.credits.clear();
    }

    /// Has rows read as they are locked, which spares looking for them twice. `rows` and `keys` are parallel.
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
            return self.roll_back(Then::Retry(RetryCause::Raced));
        }
        let asked = std::mem::take(&mut self.asked);
        self.hold(&asked.keys, found);
        self.decide(ledger)
    }

    /// The next step towards merged changes; None: the batch can be planned.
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
        // One that came since it was looked for would be taken for deleted.
        if self.isolation == Isolation::ReadCommitted && !contested.keys().all(is_there) {
            self.isolation = Isolation::RepeatableRead;
            return Some(self.roll_back(Then::BeginAgain));
        }
        let unread = contested.iter().filter(|(key, _)| is_there(key) && !facts.held.contains_key(key));
        let reading =
            |of_key: &[usize]| LockRow { by: LockBy::Reading, ..changes.all[of_key[0]].row_by_primary_key() };
        let (keys, rows): (Vec<KeyHash>, Vec<LockRow>) =
            unread.map(|(key, of_key)| (*key, reading(of_key))).unzip();
        if !keys.is_empty() {
            (self.asked.keys, self.awaits) = (keys, Awaits::HeldRows);
            return Some(Step::Lock(rows));
        }
        let inserted =
            contested.iter().filter(|(_, of_key)| of_key.iter().any(|at| !changes.all[*at].expected));
        let keys: Vec<KeyHash> = inserted
            .map(|(key, _)| *key)
            .filter(|key| is_there(key) && !facts.credits.contains_key(key))
            .collect();
        if !keys.is_empty() {
            (self.asked.keys, self.awaits) = (keys.clone(), Awaits::Credits);
            return Some(Step::ReadCredits(keys));
        }
        // With care rows go and come again, and the first mark of a part stays if that is planned anew.
        let is_singly =
            self.there.len() == changes.all.len() && self.care == Care::Usual && !self.is_in_parts();
        let (instead, merged) = match facts.merge(changes, &contested, (*origin, sums), ledger, is_singly) {
            Ok(done) => done,
            Err(cause) => return Some(self.roll_back(Then::Stop(cause.stop()))),
        };
        self.merge.merged = Some(merged);
        self.merge.came = Some(std::mem::replace(&mut self.changes, instead?));
        (self.care == Care::Careful).then(|| self.rehearse())
    }

    /// Before anybody is evicted, asks what only the server knows of merged rows.
    fn rehearse(&mut self) -> Step {
        let request = |change| rehearsal_of(change, self.is_in_parts());
        let rows: Vec<LockRow> = self.changes.all.iter().filter_map(request).collect();
        if rows.is_empty() {
            return self.rehearsed(&[]);
        }
        self.awaits = Awaits::Rehearsal;
        Step::Rehearse(rows)
    }

    pub(super) fn rehearsed(&mut self, found: &[Found]) -> Step {
        let is_in_parts = self.is_in_parts();
        let asked = self.changes.all.iter_mut().filter(|change| rehearsal_of(change, is_in_parts).is_some());
        for (change, found) in asked.zip(found) {
            let Found::Row(stored) = found else { continue };
            match as_computed(change, stored) {
                Ok(computed) => *change = computed,
                Err(cause) => return self.roll_back(Then::Stop(cause.stop())),
            }
        }
        // Merged rows may want other unique values than those that came.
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

    /// The batch, or this part or stage of it, is written.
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

    /// The merged rows of these keys break a CHECK: leaves more of their changes out, and tries again.
    pub(super) fn restrain(&mut self, awaited: &Awaits, keys: &[KeyHash], stop: Stop) -> Step {
        let has_written = *awaited != Awaits::Rehearsal;
        // The rehearsal did not show it, as a trigger has a hand in it. The mark cannot be taken back.
        if has_written && self.care == Care::Careful && self.is_in_parts() {
            return self.refused(stop);
        }
        let of_several = self.merge.merged.as_ref().map_or(&[][..], |merged| &merged.of_several);
        // Only the transaction that breaks it is to lose something: the shard takes them one at a time.
        if keys.is_empty() || self.units.len() > 1 && keys.iter().any(|key| of_several.contains(key)) {
            return self.refused(stop);
        }
        for key in keys {
            let restraints = &mut self.merge.facts.restraints;
            let Some(more) = Restraint::after(restraints.get(key).copied()) else {
                return self.refused(stop);
            };
            restraints.insert(*key, more);
        }
        if has_written { self.look_again() } else { self.look() }
    }
}

/// Rivals are found by the values that the server computes. And a part must break no CHECK once its mark names evictions:
/// that stays when the rows are taken back.
fn rehearsal_of(change: &Change, is_in_parts: bool) -> Option<LockRow> {
    if !(change.delivery.merged && change.present) {
        return None;
    }
    match has_computed_key(change.table()) {
        true => Some(LockRow { by: LockBy::Reading, ..change.row_by_primary_key() }),
        false => is_in_parts.then(|| change.row_by_primary_key()),
    }
}
