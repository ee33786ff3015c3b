//! Decides when a held-table queue is joined to another queue.
//!
//! | Queues | When they are joined |
//! |---|---|
//! | Two [tied](super::ties) held-table queues | Both are at the same position. |
//! | Two held-table queues that share a statement | Both have stopped at that statement. |
//! | A held-table queue and the main queue | The held-table queue has nearly caught up. The main queue then stops briefly for it. |
//!
//! Times are from any monotonic clock.

use std::collections::BTreeMap;
use std::time::Duration;

use super::queue::QueueId;
use super::regroup::QueueAt;
use super::release::HoldKind;
use super::report::HeldQueueReports;
use crate::common::scn::Scn;
use crate::transport::channel::recovery::StoredWatermark;

/// The main queue waits at most this long for a held-table queue to reach it.
const JOIN_WITHIN: Duration = Duration::from_secs(1);
/// The pause after an attempt that has failed.
const JOIN_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// The state of a main queue that is running.
#[derive(Debug, Clone)]
pub struct MainQueueState {
    pub stored: StoredWatermark,
    /// The newest transaction of which it has started anything.
    pub reached: Scn,
    /// It is not being stopped, and its intake does not wait for a decision.
    pub may_regroup: bool,
    /// None of its changes is being applied.
    pub is_drained: bool,
}

/// `from` gives its tables to `into`, and ends.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueJoin {
    pub from: (QueueId, StoredWatermark),
    pub into: QueueAt,
}

/// What the main queue does next.
#[derive(Debug, Clone, PartialEq)]
pub enum RejoinStep {
    Nothing,
    Join(Box<QueueJoin>),
    /// Call [`Rejoiner::check`] again shortly.
    CheckAgain,
    /// The attempt has failed, and the main queue continues.
    Resume,
}

impl RejoinStep {
    fn join(from: (QueueId, &StoredWatermark), into: (Option<QueueId>, &StoredWatermark)) -> RejoinStep {
        let into = QueueAt { line: into.0, stored: into.1.clone() };
        RejoinStep::Join(Box::new(QueueJoin { from: (from.0, from.1.clone()), into }))
    }
}

/// The main queue's attempts to join its held-table queues.
#[derive(Debug, Default)]
pub struct Rejoiner {
    /// The main queue's watermark at the previous tick. A queue that has reached it is close enough to be
    /// joined.
    watermark_before: Scn,
    attempt: Option<JoinAttempt>,
    /// No attempt starts before this time.
    pauses_until: Duration,
}

#[derive(Debug)]
struct JoinAttempt {
    line: QueueId,
    at: Scn,
    /// When the main queue reached `at`.
    waits_since: Option<Duration>,
}

impl Rejoiner {
    /// The main queue must not go beyond this SCN (inclusive).
    pub fn joins_at(&self) -> Option<Scn> {
        self.attempt.as_ref().map(|attempt| attempt.at)
    }

    pub fn cancel(&mut self) {
        self.attempt = None;
    }

    /// Looks for queues to join. The main queue calls this at regular intervals.
    pub fn tick(&mut self, main: &MainQueueState, sides: &HeldQueueReports<'_>, now: Duration) -> RejoinStep {
        let close = std::mem::replace(&mut self.watermark_before, main.stored.watermark);
        if self.attempt.is_some() || !main.may_regroup || now < self.pauses_until {
            return RejoinStep::Nothing;
        }
        if let Some(join) = join_of_tied(sides) {
            return join;
        }
        let mut at_statements = BTreeMap::new();
        for (&line, report) in &sides.reports {
            let shared = report.hold.as_ref().filter(|hold| hold.kind == HoldKind::Shared);
            if let Some((hold, stored)) = shared.zip(report.at_shared_statement.as_ref()) {
                if let Some(into) = at_statements.insert(hold.scn, (Some(line), stored)) {
                    return RejoinStep::join((line, stored), into);
                }
            } else if let Some((stored, reached)) = &report.place
                && stored.watermark >= close
                && sides.lines.may_join(line)
                && !sides.ties.has(line)
            {
                self.attempt = Some(JoinAttempt { line, at: main.reached.max(*reached), waits_since: None });
                return self.check(main, sides, now);
            }
        }
        RejoinStep::Nothing
    }

    /// Continues an attempt. The held-table queue is joined once it is at the same position as the main
    /// queue.
    pub fn check(
        &mut self,
        main: &MainQueueState,
        sides: &HeldQueueReports<'_>,
        now: Duration,
    ) -> RejoinStep {
        let Some(attempt) = &mut self.attempt else { return RejoinStep::Nothing };
        let (line, at) = (attempt.line, attempt.at);
        let is_there = main.stored.watermark == at && main.is_drained;
        let waited = is_there.then(|| now.saturating_sub(*attempt.waits_since.get_or_insert(now)));
        let place = sides.reports.get(&line).and_then(|report| report.place.as_ref());
        // After a failover, a change that only the main queue has applied may arrive again. It must do so
        // before the join.
        let is_early = |side: &StoredWatermark| main.stored.gtids.is_ahead_of(&side.gtids, at.epoch);
        match place.filter(|(side, _)| main.may_regroup && !is_early(side)) {
            Some((side, _)) if is_there && side.watermark == at => {
                RejoinStep::join((line, side), (None, &main.stored))
            }
            Some(_) if waited.is_none_or(|waited| waited < JOIN_WITHIN) => RejoinStep::CheckAgain,
            _ => {
                (self.attempt, self.pauses_until) = (None, now + JOIN_AGAIN_AFTER);
                RejoinStep::Resume
            }
        }
    }
}

fn join_of_tied(sides: &HeldQueueReports<'_>) -> Option<RejoinStep> {
    let (older, newer) = sides.positions().meeting()?;
    let into = sides.reports.get(&older)?.at_limit.as_ref()?;
    let from = sides.reports.get(&newer)?.at_limit.as_ref()?;
    (into.watermark == from.watermark).then(|| RejoinStep::join((newer, from), (Some(older), into)))
}
