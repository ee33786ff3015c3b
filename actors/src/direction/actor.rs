//! The direction actor: its life and its state.

mod commands;
mod standing;
mod statement;

use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent};
use tokio::task::JoinSet;
use weft_core::scn::Scn;
use weft_core::stop::Stop;
use weft_core::stop::StopKind;

use super::args::DirectionArgs;
use super::message::{DirectionMessage, Incarnation};
use super::recovery::{self, Ready, RecoveryContext, RecoveryError};
use super::run::{Applied, Run};
use crate::caught::caught;
use crate::pace::Backoff;
use crate::ports::{Target, TargetError};
use crate::pulled::Pulled;
use crate::report::status::DirectionStatus;
use crate::report::status::Phase;
use crate::sink::progress::Broken;
use crate::task;
use standing::standing;

/// How often the cause of a stop is tried again.
const RETRY: Duration = Duration::from_secs(3);
/// The first try after a lost connection: most are back at once.
const RETRY_SOON: Duration = Duration::from_millis(300);
const TICK: Duration = Duration::from_millis(500);

pub struct Direction;

pub struct DirectionState {
    pub(super) args: Arc<DirectionArgs>,
    pub(super) incarnation: Incarnation,
    pub(super) life: Life,
    /// The change that the direction last stopped at, until the watermark has passed it.
    pub(super) stopped_at: Option<Stop>,
    /// An operator skips statements up to here.
    pub(super) skips_through: Scn,
    /// What a direction that never ran waits for, and how long until its next try.
    waiting: Option<(String, Backoff)>,
    /// This actor took the direction over once: from then on it takes it from nobody who lives.
    owned_once: bool,
    pub(super) paused: bool,
    /// The node gives the direction up: nothing begins any more.
    pub(super) leaving: bool,
    pub(super) draining: Option<RpcReplyPort<()>>,
}

pub(super) enum Life {
    /// Nothing runs: paused, stopped, or not begun.
    Resting,
    /// Ends with this life: an old owner that still took over would shut the new one out.
    Recovering {
        _taking_over: JoinSet<()>,
    },
    Running(Box<Run>),
}

impl Actor for Direction {
    type Msg = DirectionMessage;
    type State = DirectionState;
    type Arguments = Arc<DirectionArgs>;

    async fn pre_start(
        &self,
        myself: ActorRef<DirectionMessage>,
        args: Arc<DirectionArgs>,
    ) -> Result<DirectionState, ActorProcessingErr> {
        myself.cast(DirectionMessage::Begin)?;
        myself.send_interval(TICK, || DirectionMessage::Tick);
        let now = args.clock.now();
        args.board.update(|status| status.watermark_moved = now);
        let paused = *args.paused.borrow();
        // What an actor before this one died for is there until this one gets on.
        let DirectionStatus { phase, reason, stopped_at: scn, .. } = args.board.get();
        let reason = reason.filter(|_| phase == Phase::Stopped);
        let stopped_at = reason.map(|reason| Stop { scn, reason, kind: StopKind::Broken });
        Ok(DirectionState {
            args,
            incarnation: Incarnation(0),
            life: Life::Resting,
            stopped_at,
            skips_through: Scn::ZERO,
            waiting: None,
            owned_once: false,
            paused,
            leaving: false,
            draining: None,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<DirectionMessage>,
        message: DirectionMessage,
        state: &mut DirectionState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            DirectionMessage::Begin => state.begin(&myself),
            DirectionMessage::Again(of) if of == state.incarnation => state.begin(&myself),
            DirectionMessage::Recovered(of, result) if of == state.incarnation => {
                state.recovered(&myself, result).await?;
            }
            DirectionMessage::Pulled(of, pulled) if of == state.incarnation => state.pulled(&myself, pulled),
            DirectionMessage::Shard(of, report) if of == state.incarnation => state.shard(&myself, report),
            DirectionMessage::PullEnded(of) if of == state.incarnation => state.pull_ended(&myself),
            DirectionMessage::Judged(of, stop) if of == state.incarnation => state.judged(&myself, stop),
            DirectionMessage::OpenChunk(table, reply) => {
                if let Life::Running(run) = &mut state.life {
                    let (id, outcome) = run.chunks.open(table);
                    let _ = reply.send((state.incarnation, id, outcome));
                }
            }
            DirectionMessage::Chunk(of, id, chunk) if of == state.incarnation => {
                if let Life::Running(run) = &mut state.life {
                    run.chunks.windows.arrived(id, *chunk);
                }
                state.drive(&myself);
            }
            DirectionMessage::Again(..)
            | DirectionMessage::Chunk(..)
            | DirectionMessage::Recovered(..)
            | DirectionMessage::Judged(..)
            | DirectionMessage::Pulled(..)
            | DirectionMessage::PullEnded(..)
            | DirectionMessage::Shard(..) => {}
            DirectionMessage::Wake => state.drive(&myself),
            DirectionMessage::Tick => state.tick(&myself),
            DirectionMessage::Command(command, reply) => state.command(&myself, command, reply),
            DirectionMessage::Rewind(to, reply) => state.move_marks(&myself, (to, Target::rewind), reply),
            DirectionMessage::Drain(reply) => state.drain(reply),
        }
        state.rest_if_drained();
        Ok(())
    }

    /// A shard that died without a word broke an invariant: end this life and recover.
    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<DirectionMessage>,
        event: SupervisionEvent,
        state: &mut DirectionState,
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorFailed(who, error) = event {
            state.shard_died(&myself, who.get_id(), &error.to_string());
        }
        Ok(())
    }
}

impl DirectionState {
    fn begin(&mut self, myself: &ActorRef<DirectionMessage>) {
        if self.paused || self.leaving || !matches!(self.life, Life::Resting) {
            return;
        }
        self.incarnation.0 += 1;
        let direction = self.args.direction();
        let context = RecoveryContext {
            target: self.args.target.clone(),
            target_name: self.args.target_name.clone(),
            channel: self.args.channel.clone(),
            source_name: self.args.source.clone(),
            shards: self.args.schedule.shards,
            ledger: self.args.ledger.clone(),
            watermarks: self.args.watermarks.clone(),
            direction,
        };
        let owned_once = self.owned_once;
        let (pulls, incarnation, myself) = (self.args.pulls.clone(), self.incarnation, myself.clone());
        let mut recovering = JoinSet::new();
        task::spawn_in(&mut recovering, async move {
            let taken_over = caught(recovery::take_over(&context, owned_once, pulls)).await;
            let result = taken_over.unwrap_or_else(|panicked| Err(panicked.into()));
            let _ = myself.cast(DirectionMessage::Recovered(incarnation, result));
        });
        self.life = Life::Recovering { _taking_over: recovering };
    }

    async fn recovered(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        result: Result<Ready, RecoveryError>,
    ) -> Result<(), ActorProcessingErr> {
        let direction = self.args.direction();
        self.owned_once |= matches!(
            result,
            Ok(_) | Err(RecoveryError::ProbeLost { .. } | RecoveryError::NotCaptured { .. })
        );
        if self.owned_once {
            self.args.copy.recovered.notify_one();
        }
        match result {
            Ok(ready) => {
                self.waiting = None;
                let watermark = ready.start.watermark.scn;
                match self.stopped_at.as_ref().filter(|stop| shows_later(stop)) {
                    // Tried again every few seconds: whether it goes on is told when it does.
                    Some(_) => tracing::debug!(direction, %watermark, "recovered; trying the change again"),
                    None => {
                        tracing::info!(direction, epoch = ready.epoch.0, %watermark, "recovered; pulling")
                    }
                }
                self.args.metrics.recovered();
                let broke = |stop: &Stop| stop.kind == StopKind::Broken && stop.scn.is_none();
                let finds_broken = self.stopped_at.as_ref().is_some_and(broke);
                let run = Run::start(myself, &self.args, self.incarnation, ready, finds_broken).await?;
                self.life = Life::Running(Box::new(run));
                self.show();
            }
            Err(error) => {
                let kind = match error {
                    RecoveryError::NoStart(reason) => {
                        self.wait_for_start(myself, reason);
                        return Ok(());
                    }
                    RecoveryError::Target(TargetError::Fenced(_)) => StopKind::Fenced,
                    RecoveryError::Target(TargetError::Unreachable(_)) => StopKind::ConnectionLost,
                    RecoveryError::Broken(_) => StopKind::Broken,
                    _ => StopKind::Refused,
                };
                let scn = self.stopped_at.as_ref().and_then(|stop| stop.scn);
                self.stop(myself, Stop { scn, reason: error.to_string(), kind });
            }
        }
        Ok(())
    }

    fn pulled(&mut self, myself: &ActorRef<DirectionMessage>, pulled: Vec<Pulled>) {
        let Life::Running(run) = &mut self.life else { return };
        if let Some(stop) = run.pulled(pulled) {
            return self.stop(myself, stop);
        }
        if run.has_distinct_ids()
            && self.stopped_at.as_ref().is_some_and(|stop| stop.kind == StopKind::SameServer)
        {
            tracing::info!(direction = self.args.direction(), "the servers have two ids now; going on");
            self.stopped_at = None;
            self.show();
        }
        self.drive(myself);
    }

    fn shard(&mut self, myself: &ActorRef<DirectionMessage>, report: crate::sink::shard::FromShard) {
        let Life::Running(run) = &mut self.life else { return };
        match run.shard(report) {
            Ok(applied) => {
                self.count(applied);
                self.forget_stop();
                self.drive(myself);
            }
            Err(stop) => self.stop(myself, stop),
        }
    }

    fn shard_died(&mut self, myself: &ActorRef<DirectionMessage>, who: ActorId, error: &str) {
        let Life::Running(run) = &self.life else { return };
        // One of an earlier life says nothing of this one.
        let Some(broken) = run.died(who) else { return };
        let error = error.replace(['\n', '\r'], " ");
        tracing::error!(direction = self.args.direction(), error, "a shard died");
        let (scn, whole) = match broken {
            Some(Broken { first, units: 1 }) => (Some(first), format!("applying the change at SCN {first}")),
            Some(Broken { first, units }) => (None, format!("applying {units} changes from SCN {first} on")),
            None => (None, "the work of a shard".to_owned()),
        };
        let reason = format!("{whole} broke on this node: {error}; it is tried again by itself; report this");
        self.stop(myself, Stop { scn, reason, kind: StopKind::Broken });
    }

    fn pull_ended(&mut self, myself: &ActorRef<DirectionMessage>) {
        let reason =
            "fetching changes broke on this node; it is begun again by itself; report this".to_owned();
        self.stop(myself, Stop { scn: None, reason, kind: StopKind::Broken });
    }

    /// Forgets why the life before ended, once this one shows that it is gone.
    fn forget_stop(&mut self) {
        let Life::Running(run) = &self.life else { return };
        if run.is_proven() && self.stopped_at.as_ref().is_some_and(|stop| !shows_later(stop)) {
            self.stopped_at = None;
            self.show();
        }
    }

    pub(super) fn drive(&mut self, myself: &ActorRef<DirectionMessage>) {
        let Life::Running(run) = &mut self.life else { return };
        let now = self.args.clock.now();
        run.drive(now);
        let watermark = run.watermark();
        let has_renewed = run.take_renewed();
        let passed = self.stopped_at.as_ref().and_then(|stop| stop.scn);
        let passed = passed.filter(|scn| watermark >= scn.transaction());
        if let Some(scn) = passed {
            let trace_id = self.args.trace.id(scn).map(tracing::field::display);
            tracing::info!(
                direction = self.args.direction(),
                %scn,
                trace_id,
                "past the change that it stopped at"
            );
            self.stopped_at = None;
        }
        if has_renewed || passed.is_some() {
            self.show();
        }
        // Last: whoever sees the watermark there finds no reason any more that held before it.
        self.args.board.update(|status| status.passed(watermark, now));
        self.look_at_statement(myself);
    }

    /// The source's node is not there yet, or has not reached its instance: no trouble, but a start.
    fn wait_for_start(&mut self, myself: &ActorRef<DirectionMessage>, reason: String) {
        let (told, mut backoff) = self.waiting.take().unwrap_or_default();
        if told != reason {
            tracing::info!(direction = self.args.direction(), reason, "waiting for the channel's start");
        }
        // Where all begins at once, the source's node is ready a moment later.
        let wait = backoff.next(rand::random()).min(RETRY_SOON);
        self.rest();
        self.waiting = Some((reason, backoff));
        self.show();
        let incarnation = self.incarnation;
        myself.send_after(wait, move || DirectionMessage::Again(incarnation));
    }

    /// Ends this life, says why, and tries again later.
    pub(super) fn stop(&mut self, myself: &ActorRef<DirectionMessage>, stop: Stop) {
        let direction = self.args.direction();
        let soon = stop.kind == StopKind::ConnectionLost && self.stopped_at.is_none();
        let told = self.stopped_at.as_ref().is_some_and(|before| *before == stop);
        let trace_id = stop.scn.and_then(|scn| self.args.trace.id(scn)).map(tracing::field::display);
        let scn = stop.scn.map(tracing::field::display);
        // A cause that stays is met again every few seconds, and was told.
        if told {
            tracing::debug!(direction, scn, trace_id, reason = stop.reason, "still stopped");
        } else {
            tracing::warn!(direction, scn, trace_id, reason = stop.reason, "stopped");
            self.args.trace.stopped(&stop);
        }
        self.args.metrics.stopped(stop.kind);
        self.rest();
        self.stopped_at = Some(stop);
        self.show();
        let incarnation = self.incarnation;
        myself
            .send_after(if soon { RETRY_SOON } else { RETRY }, move || DirectionMessage::Again(incarnation));
    }

    /// Ends what runs, and makes everything that it still says stale.
    pub(super) fn rest(&mut self) {
        self.incarnation.0 += 1;
        if let Life::Running(run) = std::mem::replace(&mut self.life, Life::Resting) {
            self.args.watermarks.save(&self.args.direction(), run.stored_watermark());
            run.end();
        }
    }

    fn rest_if_drained(&mut self) {
        let holding = self.paused || self.leaving;
        let drained = match &self.life {
            Life::Resting => true,
            Life::Recovering { .. } => true,
            Life::Running(run) => run.is_drained(),
        };
        if !holding || !drained {
            return;
        }
        if !matches!(self.life, Life::Resting) {
            self.rest();
        }
        self.show();
        if let Some(reply) = self.draining.take() {
            let _ = reply.send(());
        }
    }

    fn tick(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.heed_site(myself);
        let now = self.args.clock.now();
        if let Life::Running(run) = &mut self.life {
            let (lag_us, lag_bytes) = (run.lag_us(now), run.lag_bytes());
            let behind_bytes = run.behind_bytes();
            let (watermark, stored) = (run.watermark(), run.stored_watermark());
            let passed_time = (!self.args.copy.is_filling.get()).then(|| run.passed_time());
            self.args.board.update(|status| {
                (status.lag_us, status.lag_bytes) = (lag_us, lag_bytes);
                status.behind_bytes = behind_bytes;
                status.passed(watermark, now);
                status.passed_time = passed_time.unwrap_or(status.passed_time);
            });
            self.args.watermarks.save(&self.args.direction(), stored);
        } else {
            let ticked_us = TICK.as_micros() as u64;
            self.args.board.update(|status| status.lag_us += ticked_us);
        }
        self.forget_stop();
        self.show();
        self.args.metrics.show(&self.args.board.get(), now);
    }

    fn count(&self, applied: Applied) {
        self.args.board.update(|status| {
            status.transactions_applied += applied.transactions;
            status.rows_applied += applied.rows;
            status.rows_skipped += applied.skipped;
            status.conflicts += applied.conflicts;
        });
    }

    /// Brings phase and reason up to date.
    fn show(&self) {
        let (phase, reason) = match (&self.life, &self.stopped_at) {
            (Life::Resting, _) if self.paused || self.leaving => (Phase::Paused, None),
            (_, Some(stop)) => (Phase::Stopped, Some(stop.reason.clone())),
            (Life::Running(run), None) => standing(run, self.args.copy.standing.get()),
            (_, None) => (Phase::Starting, self.waiting.as_ref().map(|(reason, _)| reason.clone())),
        };
        let stopped_at = self.stopped_at.as_ref().and_then(|stop| stop.scn);
        self.args.board.update(|status| {
            status.is_refused =
                matches!(&self.life, Life::Running(run) if run.trouble().is_some_and(|one| one.refused));
            (status.phase, status.reason, status.stopped_at) = (phase, reason, stopped_at);
        });
    }
}

/// Whether a recovery alone does not show that the cause is gone: that shows at the change itself, or
/// when the source's node has said which server answers there.
fn shows_later(stop: &Stop) -> bool {
    stop.scn.is_some() || stop.kind == StopKind::SameServer
}
