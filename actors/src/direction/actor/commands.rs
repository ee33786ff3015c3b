//! Handles the commands that an operator sends to a direction, such as pause, resume, skip and rewind. It
//! also drains the direction when its node gives it up.

use futures::future::BoxFuture;
use ractor::{ActorRef, RpcReplyPort};
use weft_core::apply::hold::release::skipped_with;
use weft_core::capture::ddl::settlement::Settlement;
use weft_core::capture::ddl::statement::SchemaChange;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopKind;
use weft_core::transport::channel::repeat_doubt::RepeatDecision;

use super::gate::follow_up;
use super::{DirectionState, RunState};
use crate::direction::message::{Command, DirectionMessage};
use crate::panics::catch_panic;
use crate::ports::{Target, TargetError};
use crate::task;

/// Moves the marks at the target backward or forward.
type MoveMarks = for<'a> fn(&'a (dyn Target + 'static), Scn) -> BoxFuture<'a, Result<(), TargetError>>;

impl DirectionState {
    pub(super) fn command(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        command: Command,
        reply: RpcReplyPort<Result<(), String>>,
    ) {
        match command {
            Command::MayRewind(_) | Command::Rewind(_) if !self.lines.0.is_empty() => {
                let _ =
                    reply
                        .send(Err("the direction has held tables. Resolve them first (see weft held list)"
                            .to_owned()));
            }
            Command::WayOut(number, way) => self.release_hold((number, way), reply),
            Command::RunUntil(scn) => drop(reply.send(self.run_until(myself, scn))),
            Command::Pause => {
                self.pause();
                let _ = reply.send(Ok(()));
            }
            // At a statement that stops the direction, resuming means that the operator has dealt with it at
            // the target.
            Command::Resume(Some(scn)) if self.is_stopped_by_ddl() => {
                self.paused = false;
                self.skip(myself, scn, Settlement::Ran, reply);
            }
            Command::Resume(None) if self.is_stopped_by_ddl() => {
                let seen = "check weft status, and then repeat the command";
                let _ = reply.send(Err(format!("the direction has just stopped at a statement: {seen}")));
            }
            Command::Resume(_) => {
                self.resume(myself);
                let _ = reply.send(Ok(()));
            }
            Command::Decide(scn, decision) => drop(reply.send(self.decide(myself, scn, decision))),
            Command::Skip(scn) if self.repeats.is_open_at(scn) => {
                let _ = reply.send(self.decide(myself, scn, RepeatDecision::Skip));
            }
            Command::Skip(scn) => self.skip(myself, scn, Settlement::Skipped, reply),
            Command::SkipStatements(through) => self.skip_statements(myself, through, reply),
            Command::MayRewind(scn) => {
                let target = self.args.target.clone();
                task::spawn(async move {
                    let _ = reply.send(target.may_rewind(scn).await.map_err(|error| error.to_string()));
                });
            }
            Command::Rewind(scn) => self.rewind_if_it_may(myself, scn, reply),
            Command::SkipTo(scn) => self.move_marks(myself, (scn, Target::skip_to), reply),
        }
    }

    fn is_stopped_by_ddl(&self) -> bool {
        self.stopped_at.as_ref().is_some_and(|stop| stop.kind == StopKind::Ddl)
    }

    /// Runs up to just before this SCN. The site records the direction as paused, so it goes no further on
    /// any other node.
    fn run_until(&mut self, myself: &ActorRef<DirectionMessage>, before: Scn) -> Result<(), String> {
        self.pause();
        if let Some(watermark) =
            self.args.status_cell.get().watermark.filter(|watermark| *watermark >= before)
        {
            return Err(format!(
                "the direction is paused, but has already applied everything up to SCN {watermark}"
            ));
        }
        self.before = Some((before, false));
        self.restart(myself);
        Ok(())
    }

    fn pause(&mut self) {
        (self.paused, self.before) = (true, None);
        if let RunState::Running(run) = &mut self.run_state {
            run.hold();
        }
    }

    /// A paused incarnation that has not drained yet would stay paused, so it is ended and a new one starts.
    fn resume(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.before = None;
        if std::mem::take(&mut self.paused) {
            self.rest();
        }
        let _ = myself.cast(DirectionMessage::Begin);
    }

    /// Applies a pause or resume from the site's shared state that this actor was not notified of.
    pub(super) fn follow_site_pause(&mut self, myself: &ActorRef<DirectionMessage>) {
        let paused = *self.args.paused.borrow();
        if paused && !self.paused {
            self.pause();
        } else if self.paused && !paused {
            self.resume(myself);
        }
    }

    /// Records in the conflict log that the change is skipped, and then recovers past it. `how` says whether
    /// the operator has run it by hand instead.
    fn skip(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        wanted: Scn,
        how: Settlement,
        reply: RpcReplyPort<Result<(), String>>,
    ) {
        let verb = if how == Settlement::Skipped { "skipped" } else { "resumed after" };
        let stopped_at = self.stopped_at.as_ref().and_then(|stop| stop.scn.map(|scn| (scn, &stop.reason)));
        let (scn, what) = match stopped_at {
            None => {
                let past = "the change was already skipped or applied";
                let _ =
                    reply.send(Err(format!("the direction is no longer stopped at SCN {wanted}: {past}")));
                return;
            }
            Some((scn, _)) if wanted.transaction() != scn.transaction() => {
                let _ =
                    reply.send(Err(format!("the direction is stopped at SCN {scn}, not at SCN {wanted}")));
                return;
            }
            Some((scn, reason)) => {
                (skipped_with(scn, self.args.schedule.consistency), format!("{verb}: {reason}"))
            }
        };
        self.rest();
        let (args, myself) = (self.args.clone(), myself.clone());
        let statement = self.last_statement.clone().filter(|(at, _)| *at == scn);
        task::spawn(async move {
            let skipping = async {
                if let Some((scn, ddl)) = statement {
                    follow_up::store(&args, (scn, &SchemaChange::read(ddl)), how).await?;
                }
                args.target.record_skip(scn, &what).await
            };
            let _ = reply.send(answer(skipping).await);
            let _ = myself.cast(DirectionMessage::Begin);
        });
    }

    /// The direction keeps running while the target is asked, so that a refusal interrupts nothing.
    fn rewind_if_it_may(
        &self,
        myself: &ActorRef<DirectionMessage>,
        to: Scn,
        reply: RpcReplyPort<Result<(), String>>,
    ) {
        let (target, myself) = (self.args.target.clone(), myself.clone());
        task::spawn(async move {
            match target.may_rewind(to).await {
                // If the actor is gone, the reply port is dropped and the caller is asked to try again.
                Ok(()) => drop(myself.cast(DirectionMessage::Rewind(to, reply))),
                Err(error) => drop(reply.send(Err(error.to_string()))),
            }
        });
    }

    /// Sets the marks at the target to `to`, and recovers from them.
    pub(super) fn move_marks(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        (to, by): (Scn, MoveMarks),
        reply: RpcReplyPort<Result<(), String>>,
    ) {
        if self.leaving {
            // Moving the marks would fence off the direction's next owner.
            let line = "the direction has just moved to another node. Repeat the command";
            let _ = reply.send(Err(line.to_owned()));
            return;
        }
        tracing::info!(direction = self.args.direction(), %to, "moving the position, as an operator requested");
        self.rest();
        let (target, myself) = (self.args.target.clone(), myself.clone());
        task::spawn(async move {
            let _ = reply.send(answer(by(&*target, to)).await);
            let _ = myself.cast(DirectionMessage::Begin);
        });
    }

    pub(super) fn drain(&mut self, reply: RpcReplyPort<()>) {
        if let RunState::Running(run) = &mut self.run_state {
            run.hold();
        }
        self.leaving = true;
        self.draining = Some(reply);
    }
}

/// Runs a command and returns the reply for the operator. A panic is caught, so that the direction always
/// restarts.
async fn answer(done: impl Future<Output = Result<(), TargetError>>) -> Result<(), String> {
    match catch_panic(done).await {
        Ok(done) => done.map_err(|error| error.to_string()),
        Err(panicked) => {
            Err(format!("the command failed on the direction's node: {panicked}. Please report this bug"))
        }
    }
}
