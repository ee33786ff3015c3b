//! Sets how far a queue may advance at the moment. The limits come from the channel's delay, an operator's
//! end position, and the positions of the direction's other queues.

use std::time::Duration;

use super::{DirectionState, RunState};

impl DirectionState {
    /// How far behind its source the direction stays, in microseconds. The delay is off during a copy, and while the
    /// direction runs up to a point that an operator has named.
    pub(super) fn delay_us(&self) -> u64 {
        let delay = self.args.holding.as_ref().map_or(Duration::ZERO, |holding| holding.delay);
        let is_off =
            delay.is_zero() || self.before.is_some() || self.args.copy.current_status.get().is_some();
        if is_off { 0 } else { delay.as_micros() as u64 }
    }

    pub(super) fn limit_intake(&mut self) {
        let delay_us = self.delay_us();
        let RunState::Running(run) = &mut self.run_state else { return };
        (run.intake.before, run.intake.delay_us) = (self.before.map(|(scn, _)| scn), delay_us);
        let Some(held_queue) = self.args.held_queue() else {
            run.intake.until = self.held_actors.joins_at();
            return;
        };
        // The bound is read first, because the main queue lowers the limit before it raises the bound.
        let bound = held_queue.bound.get();
        let limit = held_queue.limit.get();
        // A transaction that has started is always finished.
        let until = limit.until.map_or(bound, |until| until.max(run.intake.admitted()).min(bound));
        (run.intake.until, run.intake.migration_tables_until) = (Some(until), limit.migration_tables_until);
    }
}
