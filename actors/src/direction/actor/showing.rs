//! The direction's periodic tick, and the updates of its published status: phase, reason, lag and counters.

use std::sync::Arc;

use ractor::ActorRef;
use weft_core::feed::failover::report::reports_in;
use weft_core::stop::{Stop, StopKind};

use super::standing::standing;
use super::{DirectionState, Life, TICK};
use crate::direction::message::DirectionMessage;
use crate::direction::run::Applied;
use crate::pulled::Pulled;
use crate::report::status::Phase;

impl DirectionState {
    pub(super) fn tick(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.heed_site(myself);
        self.drive(myself);
        let (now, delay_us) = (self.args.clock.now(), self.delay_us());
        if let Life::Running(run) = &mut self.life {
            let (lag_us, lag_bytes) = (run.lag_us(now).saturating_sub(delay_us), run.lag_bytes());
            let is_delayed = run.intake.waits_for_delay(now);
            let behind_bytes = run.behind_bytes();
            let (watermark, stored) = (run.watermark(), run.stored_watermark());
            let passed_time = (!self.args.copy.is_filling.get()).then(|| run.passed_time());
            self.args.board.update(|status| {
                (status.lag_us, status.lag_bytes) = (lag_us, lag_bytes);
                status.behind_bytes = behind_bytes;
                status.passed(watermark, now);
                status.watermark_moved = if is_delayed { now } else { status.watermark_moved };
                let of_sides = status.held.iter().map(|held| held.passed_time);
                status.passed_time = of_sides.fold(passed_time.unwrap_or(status.passed_time), Ord::min);
            });
            self.args.watermarks.save(&self.args.direction(), stored);
        } else {
            let ticked_us = TICK.as_micros() as u64;
            self.args.board.update(|status| status.lag_us += ticked_us);
        }
        self.show_copy();
        self.forget_stop();
        self.show();
        match (self.args.side(), &self.life) {
            (None, _) => {
                self.args.metrics.show(&self.args.board.get(), now);
                self.look_at_sides(myself);
            }
            (Some(_), Life::Running(run))
                if run.is_short_of(self.args.schedule.shards) && run.may_regroup() =>
            {
                self.shards = self.args.schedule.shards;
                self.begin_anew(myself);
            }
            (Some(_), _) => {}
        }
    }

    pub(super) fn show_recovery(&self, server_id: u32) {
        let parted = self.lines.0.iter().map(|line| (line.id, line.begins)).collect();
        self.args.board.update(|status| {
            let extent = &mut status.extent;
            (extent.server_id, extent.bounds, extent.parted) = (server_id, None, parted);
        });
        self.show_copy();
    }

    fn show_copy(&self) {
        let copy = &self.args.copy;
        let is_copying = copy.is_unplanned.get() || copy.is_filling.get() || copy.standing.get().is_some();
        self.args.board.update(|status| status.extent.is_copying = is_copying);
    }

    /// Keeps the progress reports of the newest heartbeat that was pulled.
    pub(super) fn hear_reports(&self, pulled: &[Pulled]) {
        let reports = pulled.iter().rev().find_map(|one| match one {
            Pulled::Delivery(delivery, _) => reports_in(&delivery.transaction, &delivery.format),
            _ => None,
        });
        if let Some(reports) = reports {
            self.args.board.update(|status| status.extent.heard = Arc::new(reports));
        }
    }

    pub(super) fn count(&self, applied: Applied) {
        self.args.side().map_or(&self.args.board, |side| &side.main).update(|status| {
            status.transactions_applied += applied.transactions;
            status.rows_applied += applied.rows;
            status.rows_skipped += applied.skipped;
            status.conflicts += applied.conflicts;
        });
    }

    /// Updates the phase and the reason in the status.
    pub(super) fn show(&self) {
        let trouble = match &self.life {
            Life::Running(run) => run.trouble(),
            _ => None,
        };
        // A stop is cleared when its change is applied, which cannot happen while the source refuses the
        // pull.
        let refusal = trouble.filter(|trouble| trouble.refused).map(|trouble| &trouble.reason);
        let stop = self
            .stopped_at
            .as_ref()
            .filter(|stop| refusal.is_none() || stop.kind != StopKind::ConnectionLost);
        let (phase, reason, note) = match (&self.life, stop) {
            (Life::Resting, _) if self.is_to_rest() => (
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
            (Life::Running(run), None) => {
                standing(run, self.args.copy.standing.get().or_else(|| self.args.copy.incomplete.get()))
            }
            (_, None) => (Phase::Starting, self.waiting.as_ref().map(|(reason, _)| reason.clone()), None),
        };
        let (stopped_at, refused) = (stop.and_then(|stop| stop.scn), trouble.map(|trouble| trouble.refused));
        self.args.board.update(|status| {
            (status.is_refused, status.is_cut_off) = (refused == Some(true), refused == Some(false));
            (status.phase, status.reason, status.stopped_at) = (phase, reason, stopped_at);
            (status.stop_kind, status.note) = (stop.map(|stop| stop.kind), note);
        });
    }
}
