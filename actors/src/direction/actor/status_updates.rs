//! The direction's periodic tick, and the updates of its published status: phase, reason, lag and counters.

use std::sync::Arc;

use ractor::ActorRef;
use weft_core::common::stop::{Stop, StopKind};
use weft_core::outputs::feed::failover::report::reports_in;

use super::running_phase::current_status;
use super::{DirectionState, RunState, TICK};
use crate::direction::message::DirectionMessage;
use crate::direction::run::Applied;
use crate::direction_report::status::Phase;
use crate::pulled::Pulled;

impl DirectionState {
    pub(super) fn tick(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.follow_site_pause(myself);
        self.drive(myself);
        let (now, delay_us) = (self.args.clock.now(), self.delay_us());
        if let RunState::Running(run) = &mut self.run_state {
            let (lag_us, lag_bytes) = (run.lag_us(now).saturating_sub(delay_us), run.lag_bytes());
            let is_delayed = run.intake.waits_for_delay(now);
            let behind_bytes = run.behind_bytes();
            let (watermark, stored) = (run.watermark(), run.stored_watermark());
            let passed_time = (!self.args.copy.is_filling.get()).then(|| run.passed_time());
            self.args.status_cell.update(|status| {
                (status.lag_us, status.lag_bytes) = (lag_us, lag_bytes);
                status.behind_bytes = behind_bytes;
                status.passed(watermark, now);
                status.watermark_moved = if is_delayed { now } else { status.watermark_moved };
                let of_queues = status.held.iter().map(|held| held.passed_time);
                status.passed_time = of_queues.fold(passed_time.unwrap_or(status.passed_time), Ord::min);
            });
            self.args.watermarks.save(&self.args.direction(), stored);
        } else {
            let ticked_us = TICK.as_micros() as u64;
            self.args.status_cell.update(|status| status.lag_us += ticked_us);
        }
        self.show_copy();
        self.forget_stop();
        self.show();
        match (self.args.held_queue(), &self.run_state) {
            (None, _) => {
                self.args.metrics.show(&self.args.status_cell.get(), now);
                self.look_at_queues(myself);
            }
            (Some(_), RunState::Running(run))
                if run.is_short_of(self.args.schedule.shards) && run.may_regroup() =>
            {
                self.shards = self.args.schedule.shards;
                self.restart(myself);
            }
            (Some(_), _) => {}
        }
    }

    pub(super) fn show_recovery(&self, server_id: u32) {
        let parted = self.lines.0.iter().map(|line| (line.id, line.begins)).collect();
        self.args.status_cell.update(|status| {
            let extent = &mut status.extent;
            (extent.server_id, extent.bounds, extent.parted) = (server_id, None, parted);
        });
        self.show_copy();
    }

    fn show_copy(&self) {
        let copy = &self.args.copy;
        let is_copying =
            copy.is_unplanned.get() || copy.is_filling.get() || copy.current_status.get().is_some();
        self.args.status_cell.update(|status| status.extent.is_copying = is_copying);
    }

    /// Keeps the progress reports of the newest heartbeat that was pulled.
    pub(super) fn hear_reports(&self, pulled: &[Pulled]) {
        let reports = pulled.iter().rev().find_map(|one| match one {
            Pulled::Delivery(delivery, _) => reports_in(&delivery.transaction, &delivery.format),
            _ => None,
        });
        if let Some(reports) = reports {
            self.args.status_cell.update(|status| status.extent.heard = Arc::new(reports));
        }
    }

    pub(super) fn count(&self, applied: Applied) {
        self.args.held_queue().map_or(&self.args.status_cell, |held_queue| &held_queue.main).update(
            |status| {
                status.transactions_applied += applied.transactions;
                status.rows_applied += applied.rows;
                status.rows_skipped += applied.skipped;
                status.conflicts += applied.conflicts;
            },
        );
    }

    /// Updates the phase and the reason in the status.
    pub(super) fn show(&self) {
        let trouble = match &self.run_state {
            RunState::Running(run) => run.trouble(),
            _ => None,
        };
        // A stop is cleared when its change is applied, which cannot happen while the source refuses the
        // pull.
        let refusal = trouble.filter(|trouble| trouble.refused).map(|trouble| &trouble.reason);
        let stop = self
            .stopped_at
            .as_ref()
            .filter(|stop| refusal.is_none() || stop.kind != StopKind::ConnectionLost);
        let (phase, reason, note) = match (&self.run_state, stop) {
            (RunState::Resting, _) if self.is_to_rest() => (
                Phase::Paused,
                None,
                self.before.map(|(scn, _)| format!("everything before SCN {scn} is applied")),
            ),
            (_, None) if self.is_regrouping => return,
            (_, Some(Stop { reason, .. })) => {
                // The refusal must be fixed first, so its stop code is the one shown.
                let both =
                    refusal.map(|refusal| refusal.clone().context(format!("{}. In addition", reason.text)));
                (Phase::Stopped, both.or_else(|| Some(reason.clone())), None)
            }
            (RunState::Running(run), None) => current_status(
                run,
                self.args.copy.current_status.get().or_else(|| self.args.copy.incomplete.get()),
            ),
            (_, None) => (Phase::Starting, self.waiting.as_ref().map(|(reason, _)| reason.clone()), None),
        };
        let (stopped_at, refused) = (stop.and_then(|stop| stop.scn), trouble.map(|trouble| trouble.refused));
        self.args.status_cell.update(|status| {
            (status.is_refused, status.is_cut_off) = (refused == Some(true), refused == Some(false));
            (status.phase, status.reason, status.stopped_at) = (phase, reason, stopped_at);
            (status.stop_kind, status.note) = (stop.map(|stop| stop.kind), note);
        });
    }
}
