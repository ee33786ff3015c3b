//! The node's handle for a direction that it applies while it serves the target. The handle starts the
//! direction's actor under the supervisor, and forwards the requests of operators and copies to it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use ractor::{Actor, ActorRef, RpcReplyPort};
use tokio::sync::watch;
use weft_core::apply::hold::queue::QueueId;
use weft_core::cluster::site::SiteState;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::tables::TableName;

use super::supervisor::{Child, ChildKind};
use crate::direction::actor::Direction;
use crate::direction::args::DirectionArgs;
use crate::direction::chunks::CopySignals;
use crate::direction::message::{Command, DirectionMessage};
use crate::direction::objects::{self, CopiedObjects};
use crate::direction_report::status::DirectionStatus;
use crate::direction_report::status::Phase;
use crate::ports::{Target, TargetError};
use crate::shared_cell::SharedCell;

/// A direction that this node applies.
pub struct RunningDirection {
    pub channel: String,
    /// Full names of the instances.
    pub from: String,
    pub to: String,
    pub status_cell: SharedCell<DirectionStatus>,
    pub copy: Arc<CopySignals>,
    args: Arc<DirectionArgs>,
    paused: watch::Sender<bool>,
    running: Arc<Mutex<Option<ActorRef<DirectionMessage>>>>,
}

impl RunningDirection {
    /// The node uses `paused` to tell the actor about pauses in the site's shared state.
    pub fn new(args: DirectionArgs, paused: watch::Sender<bool>) -> RunningDirection {
        RunningDirection {
            channel: args.channel.clone(),
            from: args.source.clone(),
            to: args.target_name.clone(),
            status_cell: args.status_cell.clone(),
            copy: args.copy.clone(),
            args: Arc::new(args),
            paused,
            running: Arc::default(),
        }
    }

    /// The direction's name in the site's shared state.
    pub fn name(&self) -> DirectionName {
        DirectionName { channel: self.channel.clone(), from: self.from.clone(), to: self.to.clone() }
    }

    /// The target of the main queue.
    pub fn target(&self) -> &dyn Target {
        &*self.args.target
    }

    /// See [`objects::copy`].
    ///
    /// # Errors
    /// Those of that function.
    pub async fn copy_objects(
        &self,
        queue: &TableName,
        unfinished: &BTreeSet<TableName>,
    ) -> Result<CopiedObjects, TargetError> {
        objects::copy(&self.args, queue, unfinished).await
    }

    /// The direction's actor as the supervisor starts it.
    pub fn child(&self) -> Child {
        let (args, running) = (self.args.clone(), self.running.clone());
        let (dead, left) = (self.args.clone(), self.running.clone());
        Child {
            kind: ChildKind::Channel,
            name: self.args.direction(),
            report_crash: Arc::new(move |why, after| {
                *left.lock().unwrap_or_else(PoisonError::into_inner) = None;
                report_crash(&dead, why, after);
            }),
            start: Arc::new(move |supervisor| {
                let (args, running) = (args.clone(), running.clone());
                async move {
                    let (actor, _) = Actor::spawn_linked(None, Direction, args, supervisor).await?;
                    let cell = actor.get_cell();
                    *running.lock().unwrap_or_else(PoisonError::into_inner) = Some(actor);
                    Ok(cell)
                }
                .boxed()
            }),
        }
    }

    /// Tells the actor whether the site's shared state has the direction paused.
    pub fn heed(&self, agreed: &SiteState) {
        let paused = agreed.paused.contains(&self.name());
        self.paused.send_if_modified(|known| std::mem::replace(known, paused) != paused);
    }

    /// Carries out an operator's command.
    ///
    /// # Errors
    /// Why it is refused.
    pub async fn command(&self, command: Command) -> Result<(), String> {
        self.call(|reply| DirectionMessage::Command(command, reply)).await
    }

    /// Passes statements that wait in this held-table queue.
    ///
    /// # Errors
    /// Why not all of them were passed.
    pub async fn pass_statements(&self, line: QueueId, statements: Vec<Scn>) -> Result<(), String> {
        self.call(|reply| DirectionMessage::PassStatements(line, statements, reply)).await
    }

    async fn call(
        &self,
        message: impl FnOnce(RpcReplyPort<Result<(), String>>) -> DirectionMessage,
    ) -> Result<(), String> {
        let restarting = || "the direction is starting; try again in a second".to_owned();
        let actor = self.actor().ok_or_else(restarting)?;
        let answer = actor.call(message, None).await;
        match answer {
            Ok(ractor::rpc::CallResult::Success(result)) => result,
            _ => Err(restarting()),
        }
    }

    /// Whether the direction is stopped because changes were lost.
    pub fn is_at_gap(&self) -> bool {
        self.status_cell.get().is_at_gap()
    }

    /// Whether the direction is running and has reached `tip`. If it is stopped at a gap, it skips to `tip`.
    ///
    /// # Errors
    /// Why the skip failed.
    pub async fn reach(&self, tip: Scn) -> Result<bool, String> {
        let status = self.status_cell.get();
        // Only a refusal by the source justifies a skip. The reason may be left over from a gap in the
        // target's capture.
        if status.is_at_gap() && status.is_refused && status.watermark < Some(tip) {
            self.command(Command::SkipTo(tip)).await?;
        }
        Ok(status.phase.runs() && status.watermark >= Some(tip))
    }

    /// Makes the actor check its [`CopySignals`] now.
    pub fn wake(&self) {
        if let Some(actor) = self.actor() {
            let _ = actor.cast(DirectionMessage::Wake);
        }
    }

    /// Waits until the changes in flight are committed.
    pub async fn drain(&self) {
        if let Some(actor) = self.actor() {
            // An actor that is gone has nothing in flight.
            let _ = actor.call(DirectionMessage::Drain, None).await;
        }
    }

    /// Resets the status and the metrics after the actor has stopped.
    pub fn stopped(&self) {
        *self.running.lock().unwrap_or_else(PoisonError::into_inner) = None;
        self.status_cell.update(|status| *status = DirectionStatus::default());
        self.args.metrics.rest();
    }

    pub(super) fn actor(&self) -> Option<ActorRef<DirectionMessage>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Shows the direction as stopped after its actor has crashed, with a lag that grows with the clock.
fn report_crash(args: &DirectionArgs, why: &Reason, after: Duration) {
    args.status_cell.update(|status| {
        (status.phase, status.reason, status.note) = (Phase::Stopped, Some(why.clone()), None);
        status.lag_us += after.as_micros() as u64;
    });
    args.metrics.show(&args.status_cell.get(), args.clock.now());
}
