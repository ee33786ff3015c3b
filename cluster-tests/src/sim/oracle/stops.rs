//! Checks that neither capture nor a direction stops for an operator without a real cause. It reads the same
//! status that an operator would see.

use std::collections::BTreeMap;

use weft_actors::direction_report::status::DirectionStatus;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};

use super::{Failure, Violation};
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::instance::Instance;

/// Returns why capture is stopped until an operator intervenes, or `None` if it is not.
pub fn halted(worker: &InstanceWorker) -> Option<Reason> {
    let health = worker.captured.as_ref()?.args.status_cell.get();
    health.stop_reason.filter(|why| health.lacks_history || why.is_gap())
}

/// Whether the direction wants history that neither the event buffer nor the source has any more.
pub fn lacks_history(status: &DirectionStatus) -> bool {
    status.reason.as_ref().is_some_and(|why| why.code == StopCode::BufferOverrun)
}

/// Whether the direction waits for what only the source's server can give: a refill, or where the channel begins.
pub fn waits_for_server(status: &DirectionStatus, is_target_halted: bool) -> bool {
    status.reason.as_ref().is_some_and(|why| match why.code {
        StopCode::BufferOverrun | StopCode::HistoryUnavailable => true,
        // It has not begun to pull. A gap is then the source's answer about the start, unless it is the target's own.
        code => !status.is_refused && !is_target_halted && (code.is_gap() || code == StopCode::NodeNotReady),
    })
}

/// Looks at whoever serves one instance.
#[derive(Default)]
pub struct StopOracle {
    /// By node and source: the change that the direction stood at, and why it stood. Two nodes may serve for a while, and one that
    /// is shut out still names the change of its last stop.
    seen: BTreeMap<(usize, String), (Option<Scn>, Option<Reason>)>,
    was_halted: bool,
    was_set_back: bool,
}

impl StopOracle {
    /// For where another node may have gone on at a promoted server.
    ///
    /// # Errors
    /// The run is at the limit of the guarantees.
    pub fn overtaken(&mut self, worker: &InstanceWorker) -> Result<(), Failure> {
        let why = worker.captured.as_ref().and_then(|captured| captured.args.status_cell.get().reason);
        if let Some(why) = why.as_ref().filter(|why| why.code == StopCode::VersionsDropped) {
            saw(Situation::VersionsDropped);
            return Err(Failure::new(Violation::AtLimit, why.to_string()));
        }
        let is_set_back = why.is_some_and(|why| why.code == StopCode::HistoryReread);
        saw_if(is_set_back && !self.was_set_back, Situation::SetBack);
        self.was_set_back = is_set_back;
        Ok(())
    }

    /// Gives what is new.
    ///
    /// # Errors
    /// Capture is halted though nothing was lost, or a change is refused.
    pub fn look(
        &mut self,
        instance: &Instance,
        node: usize,
        worker: &InstanceWorker,
    ) -> Result<Vec<String>, Failure> {
        let mut news = Vec::new();
        if let Some(why) = halted(worker).filter(|_| !self.was_halted) {
            let what = format!("{} is not captured: {why}", instance.name);
            if !instance.server().may_have_gap() {
                return Err(Failure::new(Violation::StoppedForNothing, what));
            }
            self.was_halted = true;
            saw(Situation::CaptureStopped);
            news.push(what);
        }
        for direction in &worker.directions {
            let status = direction.status_cell.get();
            let seen = self.seen.entry((node, direction.from.clone())).or_default();
            // A refusal of the source hides the change for a while.
            let now = (status.stopped_at.or(seen.0.filter(|_| status.is_refused)), status.reason.clone());
            let before = std::mem::replace(seen, now);
            let Some(why) = status.reason.as_ref().filter(|_| status.reason != before.1) else { continue };
            let what = format!("{}>{}: {why}", direction.from, direction.to);
            let is_restarted = why.code == StopCode::TransactionRestarted;
            // Every change of the model fits: only one that goes in parts may have to come again.
            if status.stopped_at.is_some() && status.stopped_at != before.0 && !is_restarted {
                return Err(Failure::new(Violation::StoppedForNothing, what));
            }
            // One that the target interrupts has its SCN, and one that the source takes back is a refusal.
            saw_if(is_restarted && status.stopped_at.is_none() && !status.is_refused, Situation::LargeCut);
            saw_if(lacks_history(&status), Situation::RefillRefused);
            news.push(what);
        }
        Ok(news)
    }
}
