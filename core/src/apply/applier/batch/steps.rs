//! The transitions of the [`Apply`] state machine: for each outcome, which step comes next.

use std::collections::BTreeSet;

use super::comparable::require_comparable;
use super::ledger_views::{NoLedger, WithUncommitted};
use super::{
    AfterRollback, Apply, AwaitedStep, LOCK_WAITS_MAX, LockRequests, PlanMode, compensating_writes,
    copy_plan, is_chunk, keyless, plan, stale_rows, unique_plan, unversioned_rows,
};
use crate::apply::applier::step::{Found, Isolation, LockRow, Outcome, RetryCause, RowSeen, Step};
use crate::capture::ledger::LedgerView;
use crate::capture::mark::{Mark, NotedKeys};
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::stop::{Stop, StopCode, StopKind};
use crate::transport::delivery::{ChunkTask, Unit};
use crate::transport::filter::decide::ConflictRule;
use crate::transport::filter::verdict::Verdict;

/// After this many races in a row, the cause is assumed to be permanent.
const RACED_MAX: u32 = 10;

impl Apply {
    pub(super) fn begin(&mut self) -> Step {
        self.awaits = AwaitedStep::Begin;
        (self.marked, self.goes_on) = (false, false);
        self.fence = None;
        self.rewind_stages();
        self.uncommitted.clear();
        self.came_again.clear();
        self.merge.facts.taken.clear();
        self.merge.written.clear();
        self.postponed.clear();
        Step::Begin(self.isolation)
    }

    pub(super) fn roll_back(&mut self, then: AfterRollback) -> Step {
        self.awaits = AwaitedStep::RollBack(then);
        Step::RollBack
    }

    /// Returns the first step inside the transaction, which usually locks the rows.
    pub(super) fn look(&mut self) -> Step {
        self.look_knowing(None)
    }

    fn look_knowing(&mut self, ledger: Option<&dyn LedgerView>) -> Step {
        self.unmerge();
        let by_version = self.config.rule != ConflictRule::None;
        let sound = plan::require_transformed(&self.units)
            .and_then(|()| plan::require_keys(&self.changes))
            .and_then(|()| if by_version { require_comparable(&self.changes) } else { Ok(()) });
        if by_version && let Err(cause) = keyless::require_inserts(&self.changes.keyless) {
            return self.refused(cause.stop());
        }
        if let Err(cause) = sound {
            return self.roll_back(AfterRollback::Stop(cause.stop()));
        }
        if self.config.rule == ConflictRule::None
            && self.plan_mode == PlanMode::Usual
            && !is_chunk(&self.units)
        {
            if !self.changes.may_delete_another_row() {
                self.there = KeyMap::default();
                return self.decide(&NoLedger);
            }
            // The prepared plan assumes that every row is as at the source.
            self.ahead = None;
        }
        let (mut rows, keys) = match ledger {
            Some(ledger) if by_version && self.plan_mode == PlanMode::Usual && is_chunk(&self.units) => {
                copy_plan::likely_present_rows(&self.changes, ledger)
            }
            _ => self.changes.lock_rows(),
        };
        self.read_what_may_be_contested(&mut rows, &keys, ledger);
        self.lock(rows, keys)
    }

    /// Locks the rows of these keys. Depending on the mode, it also locks the holders of unique values.
    pub(super) fn lock(&mut self, mut rows: Vec<LockRow>, keys: Vec<KeyHash>) -> Step {
        let (holder_rows, holders_of) = match self.plan_mode {
            PlanMode::Usual | PlanMode::Corrected => Default::default(),
            PlanMode::Evicting => self.stale.lock_holders(&self.changes),
            PlanMode::UniqueAware => unique_plan::lock_holders(&self.changes),
        };
        rows.extend(holder_rows);
        self.asked = LockRequests { keys, holders_of };
        self.awaits = AwaitedStep::Lock;
        Step::Lock(rows)
    }

    pub(super) fn go_on(&mut self, awaited: AwaitedStep, outcome: Outcome, ledger: &dyn LedgerView) -> Step {
        match (awaited, outcome) {
            (AwaitedStep::Begin, Outcome::Ok) => self.look_knowing(Some(ledger)),
            (AwaitedStep::Lock, Outcome::Locked(found)) => self.locked(found),
            (AwaitedStep::HeldRows, Outcome::Locked(found)) => self.rows_held(found, ledger),
            (AwaitedStep::Rehearsal, Outcome::Locked(found)) => self.rehearsed(&found),
            (AwaitedStep::Credits, Outcome::Credits(credits)) => {
                self.merge
                    .facts
                    .credits
                    .extend(std::mem::take(&mut self.asked).keys.into_iter().zip(credits));
                self.decide(ledger)
            }
            (AwaitedStep::Position, Outcome::Position(position)) => {
                self.awaits = AwaitedStep::Ledger;
                self.fence = Some(position);
                Step::AwaitLedger(position)
            }
            (AwaitedStep::Ledger, Outcome::Ok) => self.decide(ledger),
            (AwaitedStep::PositionAfter, Outcome::Position(position)) if self.fence == Some(position) => {
                self.written()
            }
            (AwaitedStep::PositionAfter, Outcome::Position(position)) => {
                self.awaits = AwaitedStep::LedgerAfter;
                Step::AwaitLedger(position)
            }
            (AwaitedStep::LedgerAfter, Outcome::Ok) => {
                if self.plan.inserted.iter().any(|(key, version)| ledger.newest(key) != *version) {
                    return self.roll_back(AfterRollback::Retry(RetryCause::Raced));
                }
                self.written()
            }
            (AwaitedStep::Rows, Outcome::RowsRead(rows)) => {
                let seen = |at: u32| rows.get(at as usize).copied().unwrap_or(RowSeen::Gone);
                self.plan.conflicts.retain(|conflict| conflict.local.map(seen) != Some(RowSeen::AsBefore));
                for conflict in &mut self.plan.conflicts {
                    conflict.local = conflict.local.filter(|at| seen(*at) != RowSeen::Gone);
                }
                self.write_mark()
            }
            (AwaitedStep::Mark, Outcome::Ok) => {
                self.marked = true;
                // A part with stages has one savepoint, which undoes all of them.
                let may_fail = self.stage().map_or(!self.plan.writes.is_empty(), |stage| stage == 0);
                if !may_fail || !self.is_in_parts() {
                    return self.write();
                }
                self.awaits = AwaitedStep::Savepoint;
                Step::Savepoint
            }
            (AwaitedStep::Savepoint, Outcome::Ok) => self.write(),
            (AwaitedStep::SavepointRolledBack, Outcome::Ok) => {
                self.rewind_stages();
                self.look()
            }
            (AwaitedStep::Write, Outcome::Ok) if self.may_have_missed_a_row() => {
                self.awaits = AwaitedStep::PositionAfter;
                Step::ReadPosition
            }
            (AwaitedStep::Write, Outcome::Ok) => self.written(),
            (AwaitedStep::Write, Outcome::Deleted(rows)) => {
                self.plan.applied = rows;
                self.written()
            }
            (AwaitedStep::CarriedRows, Outcome::Locked(found)) => self.carry_as_found(found),
            (AwaitedStep::Carried | AwaitedStep::CreditsWritten, Outcome::Ok) => self.written(),
            (AwaitedStep::Conflicts, Outcome::Ok) => self.recorded(),
            (AwaitedStep::OwnUpdates, Outcome::RowsRead(rows)) => self.own_updates_read(rows, ledger),
            (AwaitedStep::Children, Outcome::Children(rows)) if self.is_correcting() => {
                self.fence_children(rows, ledger)
            }
            (AwaitedStep::ChildrenPosition, Outcome::Position(position)) => {
                self.awaits = AwaitedStep::ChildrenLedger;
                Step::AwaitLedger(position)
            }
            (AwaitedStep::ChildrenLedger, Outcome::Ok) => self.correct_children(ledger),
            (AwaitedStep::Children, Outcome::Children(rows)) => self.children_locked(&rows),
            (AwaitedStep::Cascade, Outcome::Ok) => self.cascade(),
            (AwaitedStep::Commit, Outcome::Ok) => self.done(),
            (AwaitedStep::RollBack(then), Outcome::Ok) => match then {
                AfterRollback::BeginAgain => self.begin(),
                AfterRollback::Retry(cause) => Step::Retry(cause),
                AfterRollback::Stop(stop) => Step::Stop(stop),
                AfterRollback::Done => self.done(),
            },
            (awaited, outcome) => panic!("a session returned {outcome:?}, but {awaited:?} was expected"),
        }
    }

    fn locked(&mut self, mut found: Vec<Found>) -> Step {
        let asked = std::mem::take(&mut self.asked);
        assert_eq!(found.len(), asked.keys.len() + asked.holders_of.len(), "one answer for each row");
        let holders = found.split_off(asked.keys.len());
        self.there = asked.keys.iter().copied().zip(found.iter().map(|found| *found != Found::No)).collect();
        self.carrier.is_renamed = found.contains(&Found::Renamed);
        self.carrier.converts = self.carrier.is_renamed || found.contains(&Found::Converted);
        self.hold(&asked.keys, found);
        self.holders = unique_plan::holders(&self.changes, &asked.holders_of, &holders);
        if self.config.rule == ConflictRule::None {
            return self.decide(&NoLedger);
        }
        if self.isolation == Isolation::ReadCommitted && self.changes.deletes_missing(&self.there) {
            self.isolation = Isolation::RepeatableRead;
            return self.roll_back(AfterRollback::BeginAgain);
        }
        self.awaits = AwaitedStep::Position;
        Step::ReadPosition
    }

    /// Plans the batch once everything is known, and returns the first step of writing it.
    pub(super) fn decide(&mut self, ledger: &dyn LedgerView) -> Step {
        if is_chunk(&self.units) && !copy_plan::has_seen_enough(&self.changes, &self.there, ledger) {
            return self.look();
        }
        if let Some(step) = self.screen_stage(ledger).or_else(|| self.merge_first(ledger)) {
            return step;
        }
        let binlog = ledger;
        let ledger =
            &WithUncommitted { ledger, uncommitted: &self.uncommitted, came_again: &self.came_again };
        let there = std::mem::take(&mut self.there);
        let to_review = self.is_correcting().then(|| there.clone());
        let overwrites = match is_chunk(&self.units) {
            true => Vec::new(),
            false => unversioned_rows::overwrites(&self.config, &self.changes, &there, ledger),
        };
        let planned = match (self.ahead.take(), self.plan_mode) {
            _ if is_chunk(&self.units) => {
                Ok(copy_plan::plan(&self.config, &self.changes, &there, &self.holders, ledger))
            }
            (Some(planned), PlanMode::Usual) => planned,
            (_, PlanMode::UniqueAware) => {
                let given = unique_plan::UniquePlanInput {
                    there,
                    holders: &self.holders,
                    written: &self.merge.written,
                    carrier: self.carrier,
                    // A contested row is never postponed, because a later part reads it from the table in
                    // order to merge into it.
                    more_comes: self.is_partial()
                        && !self.depends_on_order()
                        && self.may_postpone()
                        && !self.merge.has_contested(),
                };
                unique_plan::plan(&self.changes, given, ledger)
            }
            (_, PlanMode::Evicting) => stale_rows::plan(
                &self.config,
                &mut self.changes,
                (there, self.carrier),
                &self.holders,
                ledger,
            ),
            (_, PlanMode::Usual | PlanMode::Corrected) => {
                self.config.plan(&self.changes, there, ledger, self.carrier)
            }
        };
        self.plan = match planned {
            Ok(plan) => plan,
            Err(cause) => return self.roll_back(AfterRollback::Stop(cause.stop())),
        };
        self.came_again.extend(self.plan.came_again.drain());
        self.complete_plan(binlog);
        if let Err(cause) =
            compensating_writes::resolve_compensations(&mut self.plan, &self.changes, &self.config, binlog)
        {
            return self.roll_back(AfterRollback::Stop(cause.stop()));
        }
        unversioned_rows::record(&mut self.plan, &overwrites);
        if let Some(Err(cause)) = to_review.map(|there| self.review(&there, binlog)) {
            return self.roll_back(AfterRollback::Stop(cause.stop()));
        }
        if self.asks_for_more && !self.plan.evictions.is_empty() && !self.is_in_parts() {
            return self.roll_back(AfterRollback::Retry(RetryCause::Contested));
        }
        self.postponed.append(&mut self.plan.postponed);
        // The check after the write compares with the versions from the binlog, which lack this batch's
        // evictions.
        for (key, version) in &mut self.plan.inserted {
            *version = binlog.newest(key);
        }
        keyless::add(&mut self.plan, &self.changes.keyless, &self.units, &self.config);
        let needs_no_mark = match self.stage() {
            // The mark before the savepoint names the same keys.
            None | Some(0) => self.marked && self.plan_mode == PlanMode::Corrected,
            Some(_) => !self.config.names() && self.plan.to_read.is_empty(),
        };
        if needs_no_mark {
            return self.write();
        }
        if !self.plan.to_read.is_empty() {
            self.awaits = AwaitedStep::Rows;
            return Step::ReadRows(std::mem::take(&mut self.plan.to_read));
        }
        self.write_mark()
    }

    fn write_mark(&mut self) -> Step {
        // A batch in which everything is skipped writes nothing, or two directions would exchange marks for
        // ever. But a transaction that already has a mark ends with one that reports it as applied.
        let claims = self.marked;
        let is_idle = self.plan.is_empty() && self.task().is_none() && self.stage() != Some(0);
        if is_idle && (!claims || self.is_partial()) {
            return self.recorded();
        }
        let (named, evictions) =
            (std::mem::take(&mut self.plan.named), std::mem::take(&mut self.plan.evictions));
        for eviction in &evictions {
            self.remember(eviction.key, eviction.version);
        }
        if self.is_correcting() {
            self.remember_named(&named);
        }
        let notes =
            NotedKeys::of(self.plan.notes.iter().map(|((key, version), note)| (*key, *version, *note)));
        self.awaits = AwaitedStep::Mark;
        Step::WriteMark(Box::new(Mark { named, evictions, notes, ..self.bare_mark() }))
    }

    pub(super) fn bare_mark(&self) -> Mark {
        let (runs, gtids) = (self.base.runs.to_vec(), self.base.runs.gtids().clone());
        Mark { runs, gtids, ..Mark::at(self.config.source, self.base.watermark, self.base.watermark_time) }
    }

    fn task(&self) -> Option<&ChunkTask> {
        self.units.first().and_then(Unit::task)
    }

    fn write(&mut self) -> Step {
        if let Some(ChunkTask::DeleteSome(table)) = self.task().cloned() {
            self.awaits = AwaitedStep::Write;
            return Step::DeleteSome(table);
        }
        if self.plan.writes.is_empty() {
            return self.written();
        }
        self.awaits = AwaitedStep::Write;
        Step::Write(std::mem::take(&mut self.plan.writes))
    }

    /// Handles a write that met a duplicate key or a missing row.
    pub(super) fn write_failed(&mut self, duplicate: bool) -> Step {
        match (self.config.rule, self.plan_mode) {
            (_, PlanMode::Usual) if is_chunk(&self.units) => {
                self.plan_mode = PlanMode::UniqueAware;
                self.look_again()
            }
            (ConflictRule::None, PlanMode::Usual) => {
                self.plan_mode = PlanMode::Corrected;
                self.look_again()
            }
            (ConflictRule::None, PlanMode::Corrected)
                if duplicate
                    && (self.cascades_into_stale_table()
                        || self.changes.all.iter().any(|change| self.stale.may_block(change))) =>
            {
                self.plan_mode = PlanMode::Evicting;
                self.look_again()
            }
            (ConflictRule::LastWriteWins, PlanMode::Usual) if duplicate => {
                self.plan_mode = PlanMode::UniqueAware;
                self.isolation = Isolation::RepeatableRead;
                self.look_again()
            }
            // This stop names no transaction, so the shard applies them one at a time.
            (ConflictRule::LastWriteWins, PlanMode::UniqueAware)
                if duplicate && self.units.len() > 1 && self.changes.inexact_key.contains(&true) =>
            {
                self.roll_back(AfterRollback::Stop(self.never_fits()))
            }
            _ if self.raced >= RACED_MAX => self.roll_back(AfterRollback::Stop(self.never_fits())),
            _ => self.roll_back(AfterRollback::Retry(RetryCause::Raced)),
        }
    }

    /// Rolls back the writes and starts again. Earlier parts of a large transaction are no longer in memory,
    /// so they are not rolled back.
    pub(super) fn look_again(&mut self) -> Step {
        if !self.is_in_parts() {
            return self.roll_back(AfterRollback::BeginAgain);
        }
        self.awaits = AwaitedStep::SavepointRolledBack;
        Step::RollBackToSavepoint
    }

    /// Whether to request the same locks again in the same transaction, after a timeout. A plan for unique
    /// keys is not written twice, because its first mark remains and names evictions.
    pub(super) fn may_wait_for_locks(&self, awaited: &AwaitedStep) -> bool {
        let can = match awaited {
            AwaitedStep::Lock => true,
            AwaitedStep::Children | AwaitedStep::Cascade => !self.restates_early(),
            AwaitedStep::Write => self.plan_mode != PlanMode::UniqueAware,
            _ => false,
        };
        can && self.goes_on && self.lock_waits < LOCK_WAITS_MAX
    }

    pub(super) fn wait_for_locks(&mut self, awaited: &AwaitedStep) -> Step {
        self.lock_waits += 1;
        match awaited {
            AwaitedStep::Write | AwaitedStep::Children | AwaitedStep::Cascade => self.look_again(),
            _ => self.look(),
        }
    }

    fn never_fits(&self) -> Stop {
        let single = (self.units.len() == 1).then(|| self.units[0].scn);
        let first = self.units.first().filter(|unit| unit.chunk().is_none());
        let at = first.map(|unit| format!(" at SCN {}", unit.scn)).unwrap_or_default();
        let reason = StopCode::RowRejected.because(format!(
            "{}{at} has a unique value that another row at the target already has. If that key was dropped \
             or changed at the source, do the same at the target. Otherwise, delete the other row at the \
             target or give it another value. Weft then continues automatically",
            self.changes.named()
        ));
        let written = self.changes.all.iter().filter(|change| change.present);
        let reason = reason.about(written.map(|change| &change.table().name).collect::<BTreeSet<_>>());
        Stop { scn: single, reason, kind: StopKind::DoesNotFit }
    }

    /// Whether the ledger must be checked again, because the batch has inserted rows.
    ///
    /// A missing row could not be locked. Another session may have inserted *and deleted* it since the first
    /// check, so that the insert met no duplicate. Only the ledger shows that. Gap locks do not help, because
    /// another channel may have locked the same gap to delete or evict the same missing row, and committed
    /// only its mark. The inserted rows are locked now, so one more check is enough.
    fn may_have_missed_a_row(&self) -> bool {
        self.config.rule == ConflictRule::LastWriteWins && !self.plan.inserted.is_empty()
    }

    pub(super) fn written(&mut self) -> Step {
        if !self.plan.carried.is_empty() || !self.plan.to_carry.is_empty() {
            return self.carry();
        }
        if !self.plan.credits.is_empty() {
            self.awaits = AwaitedStep::CreditsWritten;
            return Step::WriteCredits(std::mem::take(&mut self.plan.credits), self.merge.horizon);
        }
        if self.plan.conflicts.is_empty() {
            return self.recorded();
        }
        for conflict in &self.plan.conflicts {
            count(&mut self.report.conflicts, conflict.verdict);
        }
        self.awaits = AwaitedStep::Conflicts;
        Step::RecordConflicts(std::mem::take(&mut self.plan.conflicts))
    }

    /// Counts the finished plan in the report, and continues with its cascades.
    fn recorded(&mut self) -> Step {
        let plan = std::mem::take(&mut self.plan);
        self.part_is_merged();
        self.report.rows_applied += plan.applied;
        self.report.rows_skipped += plan.skipped;
        self.report.rows_adjusted += plan.adjusted;
        self.report.rows_in_doubt += plan.in_doubt;
        self.cascade()
    }

    /// Returns the step after the whole batch, or this part of it, is written.
    pub(super) fn all_written(&mut self) -> Step {
        if self.is_partial() {
            self.awaits = AwaitedStep::Part;
            return Step::NeedPart;
        }
        if !self.marked {
            return self.roll_back(AfterRollback::Done);
        }
        self.awaits = AwaitedStep::Commit;
        Step::Commit
    }

    fn done(&mut self) -> Step {
        let mut report = std::mem::take(&mut self.report);
        report.committed = self.marked;
        report.runs = self.base.runs.to_vec();
        Step::Done(report)
    }
}

fn count(counts: &mut Vec<(Verdict, u64)>, verdict: Verdict) {
    match counts.iter_mut().find(|(counted, _)| *counted == verdict) {
        Some((_, count)) => *count += 1,
        None => counts.push((verdict, 1)),
    }
}

pub(super) fn fenced() -> Stop {
    Stop {
        scn: None,
        reason: StopCode::TakenOver
            .because("another node has taken over this direction. No action is needed"),
        kind: StopKind::Fenced,
    }
}
