//! Answers `sync` and `skip`, and reports what the log waits for.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use weft_core::capture::pipeline::member::BarrierRound;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::time::Micros;
use weft_core::outputs::global::order::{MemberEntry, MergeWait};
use weft_core::outputs::global::release::LogMark;
use weft_core::outputs::global::status::{LogWait, MergedMember, MergerStatus};

use super::writing::{Omission, RefusedWrite};
use super::{Merger, TICK};
use crate::global::term::MergerRequest;

/// Shorter waits are normal, and are not reported.
const REPORTED_AFTER: Duration = Duration::from_secs(1);

pub(super) struct PendingSync {
    reply: oneshot::Sender<LogMark>,
    /// The first round that starts after the request.
    round: Option<BarrierRound>,
    /// The end of the log when it had passed that round.
    mark: Option<LogMark>,
}

/// What `skip` does about a wait.
enum SkipAction {
    Nothing,
    /// Continue without what this member has lost.
    AbandonLoss(usize),
    /// Leave out the first of the refused writes.
    LeaveOut,
    /// Write the XA commit at this member's cursor without the branches that it waits for.
    Separate(usize),
}

impl Merger<'_> {
    /// Call it after a flush. `is_idle` says whether the order's waits are current. Returns whether a wait was abandoned.
    pub(super) fn attend(&mut self, is_idle: bool) -> Result<bool, Reason> {
        if is_idle {
            let at = self.order.main_wait().map(|(member, _)| (member, self.order.cursor(member)));
            let known = self.waiting.filter(|(before, _)| Some(*before) == at);
            self.waiting = known.or_else(|| at.map(|at| (at, Instant::now())));
        }
        let mut has_skipped = false;
        for request in self.running.desk.take() {
            match request {
                MergerRequest::Sync(reply) => self.syncs.push(PendingSync { reply, round: None, mark: None }),
                MergerRequest::Skip(reply) => {
                    let skipped = self.skip();
                    has_skipped |= skipped.is_ok();
                    self.flush()?;
                    // The operator may have stopped waiting.
                    let _ = reply.send(skipped);
                }
            }
        }
        if !self.syncs.is_empty() {
            self.advance_syncs();
        }
        if has_skipped || Instant::now() >= self.next_tick {
            self.next_tick = Instant::now() + TICK;
            self.show();
        }
        Ok(has_skipped)
    }

    fn advance_syncs(&mut self) {
        let running = self.running;
        let started = running.barriers.borrow().started;
        let released = running.released.borrow().as_ref().map(|mark| mark.end);
        for mut sync in std::mem::take(&mut self.syncs) {
            sync.round = sync.round.or(started.map(BarrierRound::next));
            if let Some(round) = sync.round.filter(|_| sync.mark.is_none()) {
                running.want_round(round);
                if self.order.has_passed(round) {
                    sync.mark = LogMark::at_end_of(&running.copy.store.listing());
                    // A dump asks next whether a schema change is unfinished at that position.
                    self.show();
                }
            }
            match sync.mark.take_if(|mark| Some(mark.end) <= released) {
                Some(mark) => drop(sync.reply.send(mark)),
                None if sync.reply.is_closed() => {}
                None => self.syncs.push(sync),
            }
        }
    }

    /// The most important thing that the log waits for.
    fn obstacle(&self) -> Option<(LogWait, SkipAction)> {
        let lasting = |wait: LogWait, since: Instant, action: SkipAction| {
            let can_skip = !matches!(action, SkipAction::Nothing);
            Some((LogWait { since_s: since.elapsed().as_secs(), can_skip, ..wait }, action))
        };
        let is_old = |since: Instant| since.elapsed() >= REPORTED_AFTER;
        let mut troubles = self
            .members
            .iter()
            .enumerate()
            .filter_map(|(index, member)| Some((index, member.trouble.as_ref()?)));
        let of_member = |reason: &Reason, member: usize| {
            LogWait::of(reason, Some(self.members[member % self.members.len()].name()))
        };
        if self.running.tracker.update(|tracker| tracker.unreleased()) > 0
            && is_old(self.release_awaited_since)
        {
            return lasting(
                LogWait::of(&self.lacks_majority(), None),
                self.release_awaited_since,
                SkipAction::Nothing,
            );
        } else if let Some((member, trouble)) = troubles.clone().find(|(_, trouble)| trouble.is_loss) {
            return lasting(
                of_member(&trouble.reason, member),
                trouble.since,
                SkipAction::AbandonLoss(member),
            );
        } else if let Some(refused) = self.refused.first() {
            return lasting(of_member(&refused.reason, refused.member), refused.since, SkipAction::LeaveOut);
        }
        if let Some(((member, cursor), since)) = self.waiting
            && let Some((_, wait)) = self.order.waits().find(|(waiting, _)| *waiting == member)
            && self.order.cursor(member) == cursor
            && is_old(since)
        {
            let circle: Vec<String> =
                self.order.waits().filter_map(|(_, wait)| wait.xid().map(ToString::to_string)).collect();
            let (cause, trouble) = self.cause_of(wait);
            let awaited = self.members[cause].name();
            let described =
                LogWait::of_order(self.running.instance, wait, awaited, trouble.as_ref(), &circle);
            let action = if described.can_skip { SkipAction::Separate(member) } else { SkipAction::Nothing };
            return lasting(described, since, action);
        } else if let Some((member, trouble)) = troubles.find(|(_, trouble)| is_old(trouble.since)) {
            return lasting(of_member(&trouble.reason, member), trouble.since, SkipAction::Nothing);
        }
        let barriers = self.running.barriers.borrow();
        let (member, (reason, since)) = barriers.troubles.iter().find(|(_, (_, since))| is_old(*since))?;
        lasting(of_member(reason, *member), *since, SkipAction::Nothing)
    }

    /// The member that causes the wait, and its problem. No round starts while any member cannot be written, so that
    /// need not be the member whose barrier is awaited.
    fn cause_of(&self, wait: &MergeWait) -> (usize, Option<Reason>) {
        let (member, count) = (wait.member(), self.members.len());
        let frames = &self.members[member];
        let unread = frames.trouble.as_ref().map(|trouble| trouble.reason.clone());
        let unread = unread.or_else(|| frames.capture.status_cell.get().reason);
        let barriers = self.running.barriers.borrow();
        match barriers.troubles.range(..count).next() {
            Some((other, (reason, _))) if unread.is_none() && matches!(wait, MergeWait::Barrier { .. }) => {
                (*other, Some(reason.clone()))
            }
            _ => (member, unread),
        }
    }

    fn lacks_majority(&self) -> Reason {
        let troubles = self.running.node_troubles.get();
        let causes: Vec<String> =
            troubles.iter().map(|(node, why)| format!("; node {node}: {why}")).collect();
        StopCode::NodeUnreachable.because(format!(
            "the log waits until a majority of the site's nodes has it on disk{}",
            causes.concat()
        ))
    }

    fn skip(&mut self) -> Result<String, Reason> {
        let (wait, action) = self.obstacle().unzip();
        let what = match action.unwrap_or(SkipAction::Nothing) {
            SkipAction::AbandonLoss(member) => {
                self.order.forget_lost(member);
                let scn = self.members[member].abandon_loss();
                if scn > self.order.read_to(member) {
                    self.order.push(
                        member,
                        MemberEntry { scn, time: Micros::ZERO, event: None, frame: None, bytes: 0 },
                    );
                }
                self.checkpoint(Vec::new());
                format!(
                    "the changes that {} has lost; the log continues after SCN {scn}",
                    self.members[member].name()
                )
            }
            SkipAction::LeaveOut => self.leave_out(),
            SkipAction::Separate(member) => {
                self.order.separate(member);
                self.waiting = None;
                let xid = wait.and_then(|wait| wait.xid).unwrap_or_default();
                format!(
                    "the wait for the other branches of XA transaction {xid}, which are logged separately"
                )
            }
            SkipAction::Nothing => self.skip_schema_changes(wait)?,
        };
        self.counters.skips += 1;
        tracing::warn!(instance = self.running.instance, "an operator has abandoned {what}");
        Ok(what)
    }

    fn leave_out(&mut self) -> String {
        let RefusedWrite { member, scn, omission, .. } = self.refused.remove(0);
        let name = self.members[member].name();
        let (statements, what) = match omission {
            Omission::Table(table) => {
                (self.schema.skip(&table), format!("the rows of {table}, until its shards agree"))
            }
            Omission::Commit => {
                self.skipped.push((member, scn));
                (Vec::new(), format!("the transaction with SCN {scn} of {name}"))
            }
            Omission::Cascades => {
                self.cascades[member].accept();
                (Vec::new(), format!("the rows that the foreign keys of {name} change"))
            }
        };
        self.log_statements(statements, None);
        what
    }

    fn skip_schema_changes(&mut self, wait: Option<LogWait>) -> Result<String, Reason> {
        let (tables, instance) = (self.schema.skippable(), self.running.instance);
        match wait {
            Some(wait) => {
                return Err(wait
                    .code
                    .because(format!("skip cannot end this wait of {instance}: {}", wait.reason)));
            }
            None if tables.is_empty() => {
                return Err(
                    StopCode::Other.because(format!("the log of {instance} does not wait for anything"))
                );
            }
            None => {}
        }
        let statements = tables.iter().flat_map(|table| self.schema.skip(table)).collect();
        self.log_statements(statements, None);
        let names: Vec<String> = tables.iter().map(ToString::to_string).collect();
        Ok(format!("the unfinished schema changes of {}", names.join(", ")))
    }

    fn show(&self) {
        let wait = self.obstacle().map(|(wait, _)| wait);
        let (running, barriers) = (self.running, self.running.barriers.borrow());
        let members = self.members.iter().enumerate().map(|(index, member)| {
            let times = &barriers.start_times;
            let oldest = times.get(times.partition_point(|(round, _)| *round <= self.order.passed(index)));
            MergedMember {
                name: member.name().to_owned(),
                is_joined: self.order.is_joined(index),
                scn: self.order.cursor(index).to_string(),
                lag_seconds: oldest.map_or(0.0, |(_, started)| started.elapsed().as_secs_f64()),
            }
        });
        let status = MergerStatus {
            term: running.term.0,
            round: barriers.started.unwrap_or_default().0,
            wait: wait.clone(),
            members: members.collect(),
            unfinished: self.schema.unfinished(),
            counters: self.counters,
            ..MergerStatus::default()
        };
        let before = running.desk.status.update(|shown| std::mem::replace(shown, status)).wait;
        if let Some(wait) = wait.filter(|wait| before.is_none_or(|before| before.reason != wait.reason)) {
            tracing::warn!(
                instance = running.instance,
                code = wait.code.as_str(),
                "the global binlog waits: {}",
                wait.reason
            );
        }
    }
}
