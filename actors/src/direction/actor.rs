//! The direction actor: recovers from the marks at the target, runs, stops on errors and retries.

mod commands;
mod copies;
mod gate;
mod held_queues;
mod limits;
mod repeats;
mod running_phase;
mod status_updates;
mod stopping_ddl;

use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent};
use tokio::task::JoinSet;
use tokio::time::Instant;
use weft_core::apply::hold::delete_guard::Fuse;
use weft_core::apply::hold::queue::HeldQueues;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, Stop, StopKind};
use weft_core::common::transaction::Ddl;

use super::args::DirectionArgs;
use super::message::{DirectionMessage, Incarnation};
use super::recovery::{self, RecoveredStart, RecoveryContext, RecoveryError};
use super::run::Run;
use crate::applier::progress::Broken;
use crate::direction_report::status::DirectionStatus;
use crate::direction_report::status::Phase;
use crate::panics::catch_panic;
use crate::ports::{Target, TargetError};
use crate::pulled::Pulled;
use crate::task;
use crate::timing::Backoff;
use held_queues::HeldActors;

/// The pause before a stopped direction retries.
const RETRY: Duration = Duration::from_secs(3);
/// The pause before the first retry after a lost connection, which is usually back at once.
const RETRY_SOON: Duration = Duration::from_millis(300);
const TICK: Duration = Duration::from_millis(500);

pub struct Direction;

pub struct DirectionState {
    pub(super) args: Arc<DirectionArgs>,
    pub(super) incarnation: Incarnation,
    pub(super) run_state: RunState,
    /// The change that the direction last stopped at, until the watermark has passed it.
    pub(super) stopped_at: Option<Stop>,
    /// The last statement that could have stopped the direction, and its SCN.
    last_statement: Option<(Scn, Ddl)>,
    /// An operator has skipped all statements up to this SCN.
    pub(super) skips_through: Scn,
    repeats: repeats::RepeatQuestions,
    /// What a direction that has never run is waiting for, and the backoff until its next attempt.
    waiting: Option<(Reason, Backoff)>,
    /// This actor has owned the direction before, so it never takes it back from a live owner.
    owned_once: bool,
    pub(super) paused: bool,
    /// The node is giving up the direction, so no new incarnation starts.
    pub(super) leaving: bool,
    pub(super) draining: Option<RpcReplyPort<()>>,
    /// A paused direction still runs to just before this SCN. The flag says whether it has arrived.
    before: Option<(Scn, bool)>,
    /// The mass-delete guard, which is kept here between two incarnations.
    fuse: Option<Fuse>,
    /// The held-table queues, as the last recovery found them.
    lines: HeldQueues,
    /// The actors of the held-table queues. Only the main queue has any.
    held_actors: HeldActors,
    /// A queue is being split off or joined, and the recovery after that has not finished.
    is_regrouping: bool,
    /// For a held-table queue: the change at which it last waited, and since when.
    waits_since: Option<(Scn, Instant)>,
    /// The number of shards in the next incarnation.
    shards: u16,
}

pub(super) enum RunState {
    /// Nothing runs, because the direction is paused, stopped or not started.
    Resting,
    /// The task ends with the incarnation, or a former owner could fence off the new one.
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
        args.status_cell.update(|status| status.watermark_moved = now);
        let paused = *args.paused.borrow();
        // The reason why the previous actor crashed is shown until this one makes progress.
        let DirectionStatus { phase, reason, stopped_at: scn, .. } = args.status_cell.get();
        let reason = reason.filter(|_| phase == Phase::Stopped);
        let stopped_at = reason.map(|reason| Stop { scn, reason, kind: StopKind::Broken });
        Ok(DirectionState {
            before: None,
            fuse: args.holding.as_ref().and_then(|holding| holding.fuse).map(Fuse::new),
            lines: HeldQueues::default(),
            held_actors: HeldActors::default(),
            is_regrouping: false,
            waits_since: None,
            shards: if args.held_queue().is_some() { 1 } else { args.schedule.shards },
            args,
            incarnation: Incarnation(0),
            run_state: RunState::Resting,
            stopped_at,
            last_statement: None,
            skips_through: Scn::ZERO,
            repeats: Default::default(),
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
                state.sync_queues(&myself).await?;
            }
            DirectionMessage::Pulled(of, pulled) if of == state.incarnation => state.pulled(&myself, pulled),
            DirectionMessage::Shard(of, report) if of == state.incarnation => state.shard(&myself, report),
            DirectionMessage::PullEnded(of) if of == state.incarnation => state.pull_ended(&myself),
            DirectionMessage::Judged(of, stop) if of == state.incarnation => state.judged(&myself, stop),
            DirectionMessage::Found(of, finding, took) if of == state.incarnation => {
                state.found(&myself, finding, took)
            }
            DirectionMessage::TakesLong(of, scn, runs) if of == state.incarnation => {
                state.takes_long(&myself, scn, runs)
            }
            DirectionMessage::Regrouped(of, result) if of == state.incarnation => {
                state.regrouped(&myself, result)
            }
            DirectionMessage::Joining(of) if of == state.incarnation => state.look_at_join(&myself),
            DirectionMessage::Retry(of) if of.is_none_or(|of| of == state.incarnation) => {
                state.restart(&myself)
            }
            DirectionMessage::OpenChunk(table, reply) => state.open_chunk(table, reply),
            DirectionMessage::OpenReload(table, size, reply) => state.open_reload(table, size, reply),
            DirectionMessage::Chunk(of, id, chunk) if of == state.incarnation => {
                if let RunState::Running(run) = &mut state.run_state {
                    run.chunks.windows.arrived(id, *chunk);
                }
                state.drive(&myself);
            }
            DirectionMessage::Again(..)
            | DirectionMessage::Chunk(..)
            | DirectionMessage::Recovered(..)
            | DirectionMessage::Judged(..)
            | DirectionMessage::Found(..)
            | DirectionMessage::TakesLong(..)
            | DirectionMessage::Regrouped(..)
            | DirectionMessage::Joining(..)
            | DirectionMessage::Retry(..)
            | DirectionMessage::Pulled(..)
            | DirectionMessage::PullEnded(..)
            | DirectionMessage::Shard(..) => {}
            DirectionMessage::Wake => state.drive(&myself),
            DirectionMessage::Tick => {
                state.sync_queues(&myself).await?;
                state.tick(&myself);
            }
            DirectionMessage::Command(command, reply) => state.command(&myself, command, reply),
            DirectionMessage::PassStatements(line, scns, reply) => state.pass_statements(line, scns, reply),
            DirectionMessage::Rewind(to, reply) => state.move_marks(&myself, (to, Target::rewind), reply),
            DirectionMessage::Drain(reply) => state.drain(reply),
        }
        state.rest_if_drained();
        state.report();
        Ok(())
    }

    /// Ends the pull, which would otherwise keep running until its next message.
    async fn post_stop(
        &self,
        _: ActorRef<DirectionMessage>,
        state: &mut DirectionState,
    ) -> Result<(), ActorProcessingErr> {
        if let RunState::Running(run) = std::mem::replace(&mut state.run_state, RunState::Resting) {
            run.end();
        }
        Ok(())
    }

    /// A shard crashes only because of a bug. The incarnation then ends, and the direction recovers.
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
    fn is_to_rest(&self) -> bool {
        self.leaving || self.paused && self.before.is_none_or(|(_, is_there)| is_there)
    }

    fn begin(&mut self, myself: &ActorRef<DirectionMessage>) {
        if self.is_to_rest() || !matches!(self.run_state, RunState::Resting) {
            return;
        }
        self.incarnation.0 += 1;
        let direction = self.args.direction();
        let context = RecoveryContext {
            target: self.args.target.clone(),
            target_name: self.args.target_name.clone(),
            channel: self
                .args
                .held_queue()
                .map_or_else(|| self.args.channel.clone(), |held_queue| held_queue.id.to_string()),
            is_held_queue: self.args.held_queue().is_some(),
            source_name: self.args.source.clone(),
            shards: self.shards,
            ledger: self.args.ledger.clone(),
            watermarks: self.args.watermarks.clone(),
            direction,
            check_start: self.args.check_start.clone(),
        };
        let owned_once = self.owned_once;
        let (args, incarnation, myself) = (self.args.clone(), self.incarnation, myself.clone());
        let mut recovering = JoinSet::new();
        task::spawn_in(&mut recovering, async move {
            let taking_over = async {
                let ready = recovery::take_over(&context, owned_once, args.pulls.clone()).await?;
                held_queues::with_foreign_keys(&args, ready).await
            };
            let taken_over = catch_panic(taking_over).await;
            let result = taken_over.unwrap_or_else(|panicked| Err(panicked.into()));
            let _ = myself.cast(DirectionMessage::Recovered(incarnation, result));
        });
        self.run_state = RunState::Recovering { _taking_over: recovering };
    }

    async fn recovered(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        result: Result<RecoveredStart, RecoveryError>,
    ) -> Result<(), ActorProcessingErr> {
        let direction = self.args.direction();
        self.owned_once |=
            matches!(result, Ok(_) | Err(RecoveryError::ProbeLost { .. } | RecoveryError::NotCaptured(_)));
        if self.owned_once {
            self.args.copy.recovered.notify_one();
        }
        match result {
            Ok(ready) => {
                (self.waiting, self.is_regrouping, self.lines) = (None, false, ready.lines.clone());
                self.held_actors.ties = ready.foreign_keys.ties(&ready.lines);
                self.show_recovery(ready.server_id);
                let watermark = ready.start.watermark.scn;
                match self.stopped_at.as_ref().filter(|stop| shows_later(stop)) {
                    _ if self.args.held_queue().is_some() => {}
                    // The change is retried every few seconds, so only its success is logged as info.
                    Some(_) => {
                        tracing::debug!(direction, %watermark, "retrying the change")
                    }
                    None => {
                        tracing::info!(direction, epoch = ready.epoch.0, %watermark, "fetching changes")
                    }
                }
                if self.args.held_queue().is_none() {
                    self.args.metrics.recovered();
                }
                let broke = |stop: &Stop| stop.kind == StopKind::Broken && stop.scn.is_none();
                let finds_broken = self.stopped_at.as_ref().is_some_and(broke);
                let (known, decided) = ((finds_broken, self.fuse.take()), self.repeats.decided.clone());
                let run = Run::start(myself, &self.args, self.incarnation, ready, known, decided).await?;
                self.run_state = RunState::Running(Box::new(run));
                self.limit_intake();
                self.show();
            }
            Err(error) => {
                let kind = match error {
                    RecoveryError::NoStart(reason) => {
                        self.wait_for_start(myself, reason);
                        return Ok(());
                    }
                    RecoveryError::Target(TargetError::Fenced(_)) => StopKind::Fenced,
                    RecoveryError::Target(TargetError::Unreachable(_) | TargetError::Busy(_)) => {
                        StopKind::ConnectionLost
                    }
                    RecoveryError::Broken(_) => StopKind::Broken,
                    _ => StopKind::Refused,
                };
                let scn = self.stopped_at.as_ref().and_then(|stop| stop.scn);
                self.stop(myself, Stop { scn, reason: error.reason(), kind });
            }
        }
        Ok(())
    }

    fn pulled(&mut self, myself: &ActorRef<DirectionMessage>, pulled: Vec<Pulled>) {
        self.limit_intake();
        self.hear_reports(&pulled);
        let RunState::Running(run) = &mut self.run_state else { return };
        if let Some(stop) = run.pulled(pulled, self.args.clock.now()) {
            return self.stop(myself, stop);
        }
        if run.has_distinct_ids()
            && self.stopped_at.as_ref().is_some_and(|stop| stop.kind == StopKind::SameServer)
        {
            tracing::info!(direction = self.args.direction(), "the server ids differ now; resuming");
            self.stopped_at = None;
            self.show();
        }
        self.drive(myself);
    }

    fn shard(&mut self, myself: &ActorRef<DirectionMessage>, report: crate::applier::shard::FromShard) {
        let RunState::Running(run) = &mut self.run_state else { return };
        match run.shard(report) {
            Ok(applied) => {
                self.count(applied);
                self.forget_stop();
                self.drive(myself);
            }
            Err((stop, tables)) => self.handle_rejection(myself, stop, tables),
        }
    }

    fn shard_died(&mut self, myself: &ActorRef<DirectionMessage>, who: ActorId, error: &str) {
        let RunState::Running(run) = &self.run_state else { return };
        let Some(broken) = run.died(who) else { return };
        tracing::error!(direction = self.args.direction(), error, "a shard crashed");
        let (scn, whole) = match broken {
            Some(Broken { first, units: 1 }) => (Some(first), format!("applying the change at SCN {first}")),
            Some(Broken { first, units }) => (None, format!("applying {units} changes from SCN {first} on")),
            None => (None, "a shard".to_owned()),
        };
        let reason = Reason::internal(whole, error);
        self.stop(myself, Stop { scn, reason, kind: StopKind::Broken });
    }

    fn pull_ended(&mut self, myself: &ActorRef<DirectionMessage>) {
        let RunState::Running(run) = &self.run_state else { return };
        let ended = || Reason::internal("fetching changes from the source", "the task ended unexpectedly");
        let reason = run.trouble().map_or_else(ended, |last| last.reason.clone());
        self.stop(myself, Stop { scn: None, reason, kind: StopKind::Broken });
    }

    /// Clears the reason of the last stop, once this incarnation shows that its cause is gone.
    fn forget_stop(&mut self) {
        let RunState::Running(run) = &self.run_state else { return };
        if self.stopped_at.as_ref().is_some_and(|stop| !shows_later(stop) && run.is_past(stop.kind)) {
            self.stopped_at = None;
            self.show();
        }
    }

    pub(super) fn drive(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.limit_intake();
        let RunState::Running(run) = &mut self.run_state else { return };
        let now = self.args.clock.now();
        if let Some(stop) = run.admit(now) {
            return self.stop(myself, stop);
        }
        // This comes first, so that no progress report claims less than the target has.
        let bounds = Some((run.watermark(), run.reached()));
        self.args.status_cell.update(|status| status.extent.bounds = bounds);
        run.drive(now);
        let watermark = run.watermark();
        self.held_actors.let_up_to(watermark);
        if let Some((_, is_there)) = &mut self.before {
            *is_there |= run.is_at_its_end();
        }
        let has_renewed = run.take_renewed();
        let passed = self.stopped_at.as_ref().and_then(|stop| stop.scn);
        let passed = passed.filter(|scn| watermark >= scn.transaction());
        if let Some(scn) = passed {
            let trace_id = self.args.trace.id(scn).map(tracing::field::display);
            tracing::info!(
                direction = self.args.direction(),
                %scn,
                trace_id,
                "the direction has moved past the change at which it stopped"
            );
            self.stopped_at = None;
        }
        if has_renewed || passed.is_some() {
            self.show();
        }
        // This comes last, so that no reader sees the new watermark with an outdated reason.
        self.args.status_cell.update(|status| status.passed(watermark, now));
        self.look_at_statement(myself);
        self.look_at_gate(myself);
        self.look_at_repeat(myself);
    }

    /// Retries a first start. The source's node is not ready yet, which is not an error.
    fn wait_for_start(&mut self, myself: &ActorRef<DirectionMessage>, reason: Reason) {
        let (told, backoff) = self.waiting.take().unzip();
        let mut backoff = backoff.unwrap_or_default();
        if told.as_ref() != Some(&reason) {
            let (direction, code) = (self.args.direction(), reason.code.as_str());
            tracing::info!(direction, code, %reason, "the direction cannot start yet");
        }
        // If all nodes start together, the source's node is ready a moment later.
        let wait = backoff.next(rand::random()).min(RETRY_SOON);
        self.rest();
        self.waiting = Some((reason, backoff));
        self.show();
        let incarnation = self.incarnation;
        myself.send_after(wait, move || DirectionMessage::Again(incarnation));
    }

    /// Ends this incarnation, reports why, and schedules a retry.
    pub(super) fn stop(&mut self, myself: &ActorRef<DirectionMessage>, stop: Stop) {
        let direction = self.args.direction();
        let soon = stop.kind == StopKind::ConnectionLost && self.stopped_at.is_none();
        let told = self.stopped_at.as_ref().is_some_and(|before| *before == stop);
        let trace_id = stop.scn.and_then(|scn| self.args.trace.id(scn)).map(tracing::field::display);
        let scn = stop.scn.map(tracing::field::display);
        let (code, reason) = (stop.reason.code.as_str(), stop.reason.to_string());
        if told {
            tracing::debug!(direction, scn, trace_id, code, reason, "still stopped");
        } else {
            tracing::warn!(direction, scn, trace_id, code, reason, "stopped");
            self.args.trace.stopped(&stop);
        }
        self.args.metrics.stopped(stop.kind);
        self.rest();
        // The held-table queues now belong to the new owner too.
        if stop.kind == StopKind::Fenced {
            self.lines = HeldQueues::default();
        }
        self.stopped_at = Some(stop);
        self.show();
        let incarnation = self.incarnation;
        myself
            .send_after(if soon { RETRY_SOON } else { RETRY }, move || DirectionMessage::Again(incarnation));
    }

    /// Ends the incarnation, so that all its later messages are dropped.
    pub(super) fn rest(&mut self) {
        self.incarnation.0 += 1;
        self.is_regrouping = false;
        self.held_actors.call_off_join();
        if let RunState::Running(run) = std::mem::replace(&mut self.run_state, RunState::Resting) {
            self.args.watermarks.save(&self.args.direction(), run.stored_watermark());
            self.fuse = run.end();
        }
    }

    fn rest_if_drained(&mut self) {
        let holding = self.is_to_rest();
        let drained = match &self.run_state {
            RunState::Resting | RunState::Recovering { .. } => true,
            RunState::Running(run) => run.is_drained(),
        };
        if !holding || !drained {
            return;
        }
        if !matches!(self.run_state, RunState::Resting) {
            self.rest();
        }
        self.show();
        if let Some(reply) = self.draining.take() {
            let _ = reply.send(());
        }
    }
}

/// Whether only applying the change, or a reply of the source's node, can show that the cause is gone.
fn shows_later(stop: &Stop) -> bool {
    stop.scn.is_some() || stop.kind == StopKind::SameServer
}
