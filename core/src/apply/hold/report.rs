//! What each held-table queue reports to its main queue: the hold at which it waits, and whether it is ready
//! to be joined.

use std::collections::BTreeMap;

use super::limit::{QueuePositions, QueueProgress};
use super::queue::{HeldQueue, HeldQueues, QueueId, QueueOrder};
use super::release::{Hold, HoldKind};
use super::ties::QueueTies;
use crate::common::scn::Scn;
use crate::common::stop::{Reason, StopCode};
use crate::transport::channel::recovery::StoredWatermark;

#[derive(Debug, Clone, Default)]
pub struct HeldQueueReport {
    pub hold: Option<Hold>,
    /// Where the queue stopped at a statement that also affects another queue.
    pub at_shared_statement: Option<StoredWatermark>,
    /// While the queue runs and may end: its position, and the newest transaction of which it has started
    /// anything.
    pub place: Option<(StoredWatermark, Scn)>,
    /// `None` until the queue has run.
    pub progress: Option<QueueProgress>,
    /// The queue's position while it runs, is tied to another queue and has nothing in progress.
    pub at_limit: Option<StoredWatermark>,
}

/// The state of a held-table queue that is running.
#[derive(Debug, Clone)]
pub struct HeldQueueState {
    pub progress: QueueProgress,
    pub stored: StoredWatermark,
    /// None of its changes is being applied.
    pub is_drained: bool,
    /// Its intake waits for a decision.
    pub is_at_gate: bool,
    /// Another queue limits how far it may go.
    pub is_tied: bool,
    /// See [`HeldQueue::lasts_to`].
    pub lasts_to: Option<Scn>,
    /// The code with which the source has refused to send changes, if it has.
    pub refusal: Option<StopCode>,
}

impl HeldQueueReport {
    /// Reports a running queue. Its hold ends once it has moved past it. `source` is the name of the source
    /// instance.
    pub fn running(&mut self, state: HeldQueueState, source: &str) {
        let HeldQueueState { progress, stored, .. } = &state;
        let watermark = progress.watermark;
        self.hold.take_if(|hold| hold.scn.transaction() <= watermark);
        if let Some(code) = state.refusal.filter(|code| code.is_gap()) {
            let why = code.because(format!("{source} no longer has the changes that were held"));
            self.hold = Some(Hold::new(watermark, HoldKind::Gap, why));
        }
        let may_end = self.hold.is_none() && !state.is_at_gate && Some(watermark) >= state.lasts_to;
        let may_meet = state.is_tied && progress.reached == watermark && state.is_drained;
        self.place = may_end.then(|| (stored.clone(), progress.reached));
        self.at_limit = may_meet.then(|| stored.clone());
        self.progress = Some(*progress);
    }

    /// Reports a queue that is not running, and therefore cannot be joined.
    pub fn resting(&mut self) {
        (self.place, self.at_limit) = (None, None);
    }

    /// Reports that an operator's order for this hold has been stored. A passed statement stays in the status until it
    /// has run, because the target may still refuse it.
    pub fn released(&mut self, hold: &Hold, order: &QueueOrder, target: &str) {
        if self.hold.as_ref().is_some_and(|reported| reported.scn == hold.scn) {
            self.hold = matches!(order, QueueOrder::PassStatement(_)).then(|| Hold {
                kind: HoldKind::Running,
                why: StopCode::DdlInProgress.because(format!(
                    "the statement was passed, and is running at {target} or about to start"
                )),
                ..hold.clone()
            });
        }
    }

    /// The reason to show instead of that of the hold. `reason` is from the status of the queue's own actor,
    /// and `awaiting` says which other queue it waits for.
    pub fn trouble(
        &self,
        (line, watermark): (&HeldQueue, Scn),
        (is_stopped, reason): (bool, Option<Reason>),
        awaiting: Option<Reason>,
    ) -> Option<Reason> {
        match &self.hold {
            Some(hold) => reason.filter(|_| is_stopped && hold.kind != HoldKind::Gap),
            // Until the queue reaches the change for which it was created, only the reason stored with it is
            // known.
            None => reason.or(awaiting).or_else(|| (watermark < line.held_at).then(|| line.why.clone())),
        }
    }
}

/// All held-table queues of a direction, with the latest reports of those that have an actor.
#[derive(Debug)]
pub struct HeldQueueReports<'a> {
    pub lines: &'a HeldQueues,
    pub ties: &'a QueueTies,
    pub reports: BTreeMap<QueueId, HeldQueueReport>,
}

impl<'a> HeldQueueReports<'a> {
    pub fn positions(&self) -> QueuePositions<'a> {
        let progress = self.reports.iter().filter_map(|(id, report)| Some((*id, report.progress?))).collect();
        QueuePositions { lines: self.lines, ties: self.ties, progress }
    }
}
