//! Stops a direction that adds up sums before a change that it may already have merged, for example after a
//! failover. The operator then decides whether the change is applied or skipped.
//!
//! Decisions are kept only in memory. A node that takes over asks again about the changes that are left,
//! which is safe.

use std::time::Duration;

use ractor::ActorRef;
use weft_core::apply::hold::release::{Hold, HoldKind};
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::transport::channel::repeat_doubt::{RepeatDecision, RepeatDoubt};

use super::{DirectionState, RunState};
use crate::direction::holding::GateOutcome;
use crate::direction::message::DirectionMessage;

#[derive(Default)]
pub(super) struct RepeatQuestions {
    /// The change at which the queue has stopped, and those that are in doubt with it.
    open: Option<(Scn, RepeatDoubt)>,
    pub decided: Vec<(RepeatDoubt, RepeatDecision)>,
}

impl RepeatQuestions {
    pub fn is_open_at(&self, scn: Scn) -> bool {
        self.open.is_some_and(|(at, _)| at == scn.transaction())
    }
}

impl DirectionState {
    /// Stops the main queue, or holds the tables of a held-table queue, if the next change is in doubt.
    pub(super) fn look_at_repeat(&mut self, myself: &ActorRef<DirectionMessage>) {
        let RunState::Running(run) = &self.run_state else { return };
        let Some((first, doubt)) = run.undecided_repeat().cloned() else { return };
        let (args, scn) = (self.args.clone(), first.scn.transaction());
        let (channel, target) = (&args.channel, &args.target_name);
        let why = StopCode::MergeInDoubt.because(doubt.explain(&first, &args.source, target));
        self.repeats.open = Some((scn, doubt));
        if args.held_queue().is_some() {
            let hold = Hold { scn, kind: HoldKind::InDoubt, why, statement: None, rows: None };
            return self.found(myself, GateOutcome::Waits(hold, Vec::new()), Duration::ZERO);
        }
        let reason = why.and(format!(
            "If {target} already has these changes, which is the usual case, run `weft channel skip {channel} --to \
             {target}`. If it does not, run `weft channel resume {channel} --to {target} --scn {scn}`. Either command \
             applies to all of them"
        ));
        self.stop(myself, Stop { scn: Some(scn), reason, kind: StopKind::InDoubt });
    }

    pub(super) fn decide(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        scn: Scn,
        decision: RepeatDecision,
    ) -> Result<(), String> {
        let Some((_, doubt)) = self.repeats.open.take_if(|(at, _)| *at == scn.transaction()) else {
            return Err(format!("no change at SCN {scn} is waiting for a decision. Check weft status"));
        };
        let direction = self.args.direction();
        tracing::warn!(direction, %scn, ?decision, "an operator has decided about changes that may be repeats");
        self.repeats.decided.push((doubt, decision));
        self.restart(myself);
        Ok(())
    }
}
