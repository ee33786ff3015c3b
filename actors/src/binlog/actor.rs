//! The replicator actor, which captures one instance on the node that serves it. It runs capture in a task
//! and restarts it with a backoff. It also runs the background tasks that write heartbeats and ledger
//! checkpoints.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use tokio::sync::Mutex;
use tokio::task::{JoinError, JoinSet};
use weft_core::common::stop::StopCode;

use super::args::ReplicatorArgs;
use super::capture;
use super::checkpoint::Checkpoints;
use super::error::CaptureError;
use super::metrics::SourceGauges;
use super::{heartbeat, resume, stamp_cleanup};
use crate::metrics;
use crate::task;
use crate::timing::Backoff;

/// The pause before capture is tried again.
const RETRY: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
/// When the node shuts down, it stops waiting for a capture that has read nothing for this long.
const LAST_READ_IDLE_MAX: Duration = Duration::from_secs(2);

/// Messages to a replicator.
pub enum ReplicatorMessage {
    /// Sent by the replicator's own timer: find the resume position and start capture.
    Begin,
    /// Sent by the replicator's own timer every second, to update the gauges.
    Tick,
    /// The capture task of this incarnation has ended with an error. The flag says whether it captured
    /// anything.
    Ended { incarnation: u64, error: CaptureError, made_progress: bool },
    /// The capture task has panicked. The actor ends, and its successor resumes from what is on disk.
    Broken,
    /// The node is shutting down and no other node can take over. The replicator stops writing heartbeats,
    /// and replies once it has read the binlog to its current end or cannot do so. Anything that is purged
    /// unread causes a gap, even a heartbeat.
    ReadToEnd(RpcReplyPort<()>),
}

pub struct Replicator;

pub struct ReplicatorState {
    args: Arc<ReplicatorArgs>,
    incarnation: u64,
    /// The capture task of this incarnation. It is aborted when the state is dropped, as the helpers are.
    capture: JoinSet<()>,
    helpers: JoinSet<()>,
    /// A task must hold this lock to write a heartbeat.
    turn: Arc<Mutex<()>>,
    gauges: SourceGauges,
    /// How many captures in a row have ended without progress.
    failures: u32,
    /// The last capture ended with an error that needs an operator. That capture may have belonged to an
    /// earlier actor.
    was_stopped: bool,
}

impl Actor for Replicator {
    type Msg = ReplicatorMessage;
    type State = ReplicatorState;
    type Arguments = Arc<ReplicatorArgs>;

    async fn pre_start(
        &self,
        myself: ActorRef<ReplicatorMessage>,
        args: Arc<ReplicatorArgs>,
    ) -> Result<ReplicatorState, ActorProcessingErr> {
        myself.cast(ReplicatorMessage::Begin)?;
        myself.send_interval(Duration::from_secs(1), || ReplicatorMessage::Tick);
        // An orderly stop clears `captures`, so the flag is still set only if the previous actor crashed.
        let died = args.status_cell.get();
        let was_stopped = died.captures && died.stop_reason.is_some();
        // An earlier request to resynchronize concerned a gap that another node may have passed since.
        args.status_cell.update(|status| {
            (status.captures, status.is_superseded, status.is_resync_requested) = (true, false, false)
        });
        let gauges = SourceGauges::new(&args.instance);
        Ok(ReplicatorState {
            args,
            incarnation: 0,
            capture: JoinSet::new(),
            helpers: JoinSet::new(),
            turn: Arc::default(),
            gauges,
            failures: 0,
            was_stopped,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<ReplicatorMessage>,
        message: ReplicatorMessage,
        state: &mut ReplicatorState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ReplicatorMessage::Begin => state.begin(&myself),
            ReplicatorMessage::Tick => {
                state.gauges.show(&state.args);
                state.check_helpers()?;
            }
            ReplicatorMessage::Ended { incarnation, error, made_progress }
                if incarnation == state.incarnation =>
            {
                state.ended(&myself, &error, made_progress);
            }
            ReplicatorMessage::Ended { .. } => {}
            ReplicatorMessage::Broken => return Err(state.broke().into()),
            ReplicatorMessage::ReadToEnd(reply) => state.read_to_end(reply),
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _myself: ActorRef<ReplicatorMessage>,
        state: &mut ReplicatorState,
    ) -> Result<(), ActorProcessingErr> {
        // Another actor may use the buffer and the ledger once this one has stopped, so none of its tasks may
        // keep running. The status is updated first, so that a caller need not wait for the checkpoint.
        state.capture.shutdown().await;
        state.args.status_cell.update(|status| (status.captures, status.running) = (false, false));
        state.helpers.shutdown().await;
        state.args.ledger.idle().await;
        Checkpoints::of(&state.args).write_or_log().await;
        Ok(())
    }
}

impl ReplicatorState {
    fn begin(&mut self, myself: &ActorRef<ReplicatorMessage>) {
        self.incarnation += 1;
        let (args, myself, incarnation) = (self.args.clone(), myself.clone(), self.incarnation);
        let (newest_before, was_stopped) = (args.buffer.newest(), self.was_stopped);
        self.capture = JoinSet::new();
        task::spawn_in(&mut self.capture, async move {
            let ended = AssertUnwindSafe(capture_once(&args, was_stopped)).catch_unwind().await;
            let made_progress = args.buffer.newest() != newest_before;
            let _ = myself.cast(match ended {
                Ok(error) => ReplicatorMessage::Ended { incarnation, error, made_progress },
                Err(_) => ReplicatorMessage::Broken,
            });
        });
        if self.helpers.is_empty() {
            let args = self.args.clone();
            task::spawn_in(&mut self.helpers, Checkpoints::of(&args).keep_writing(args.checkpoint_interval));
            task::spawn_in(&mut self.helpers, stamp_cleanup::delete_old_stamps(args.clone()));
            if args.leaves_room {
                let (args, turn) = (args.clone(), self.turn.clone());
                task::spawn_in(
                    &mut self.helpers,
                    async move { heartbeat::keep_leaving_room(&args, &turn).await },
                );
            }
            if let Some(interval) = args.heartbeat {
                let turn = self.turn.clone();
                task::spawn_in(&mut self.helpers, async move {
                    heartbeat::keep_writing(&args, interval, &turn).await
                });
            }
        }
    }

    fn read_to_end(&mut self, reply: RpcReplyPort<()>) {
        let (args, turn) = (self.args.clone(), self.turn.clone());
        task::spawn_in(&mut self.helpers, async move {
            let _kept_for_good = turn.lock().await;
            if args.status_cell.get().running
                && let Ok(files) = args.source.reader.files().await
                && let Some(end) = files.ends.last()
            {
                args.ledger.passed_while_it_reads(files.server_id, *end, LAST_READ_IDLE_MAX).await;
            }
            let _ = reply.send(());
            std::future::pending().await
        });
    }

    fn ended(&mut self, myself: &ActorRef<ReplicatorMessage>, error: &CaptureError, made_progress: bool) {
        self.failures = if made_progress { 0 } else { self.failures.saturating_add(1) };
        let reason = error.reason();
        let (instance, code) = (&self.args.instance, reason.code.as_str());
        tracing::warn!(instance, code, %error, "capture was interrupted and will be retried");
        self.was_stopped = error.needs_operator();
        metrics::BINLOG_RECONNECTS.counter(&[("database", &self.args.instance)]).increment(1);
        let stop_reason = self.was_stopped.then(|| reason.clone());
        self.args.ledger.set_stop_reason(stop_reason.clone());
        self.args.status_cell.update(|status| {
            status.running = false;
            (status.reason, status.stop_reason) = (Some(reason), stop_reason);
            (status.fails_here, status.lacks_history) = (error.is_of_this_node(), error.lacks_history());
        });
        myself.send_after(RETRY.after(self.failures), || ReplicatorMessage::Begin);
    }

    /// Checks that the helper tasks still run. Without them, lag would not be measured and old stamps would
    /// not be deleted.
    ///
    /// # Errors
    /// One of them panicked.
    fn check_helpers(&mut self) -> Result<(), JoinError> {
        self.helpers.try_join_next().map_or(Ok(()), |ended| ended)
    }

    /// Reports that capture has crashed, and returns the message. Other nodes are preferred until a later
    /// capture makes progress.
    fn broke(&self) -> &'static str {
        const WHY: &str = "capture crashed on this node. Restart the node if it does not resume, and \
                           please report this bug";
        self.args.status_cell.update(|status| {
            (status.running, status.fails_here) = (false, true);
            let reason = Some(StopCode::InternalError.because(WHY));
            (status.reason, status.stop_reason) = (reason.clone(), reason);
        });
        WHY
    }
}

/// Runs one incarnation of capture, from finding its resume position to the error that ends it.
async fn capture_once(args: &Arc<ReplicatorArgs>, was_stopped: bool) -> CaptureError {
    let Err(error) = async { capture::run(args, resume::find_place(args).await?, was_stopped).await }.await;
    // Only the checkpoint records the GTIDs of transactions that produced no frame. A server that lacks them
    // must be refused even after this process is killed, because the archive has them and resumes when
    // capture does.
    if !was_stopped && error.needs_operator() && !error.is_of_this_node() {
        Checkpoints::of(args).write_or_log().await;
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::buffer::ModelBuffer;
    use crate::testing::site::SiteNode;
    use crate::testing::store::ModelStore;

    /// A leftover request once restarted capture although there was no gap, and thereby created one.
    #[tokio::test(start_paused = true)]
    async fn a_node_that_captures_again_has_forgotten_that_it_was_to_begin_anew() {
        let node = SiteNode::start("a", Arc::new(ModelBuffer::default()), ModelStore::default());
        node.args.status_cell.update(|status| status.is_resync_requested = true);
        Actor::spawn(None, Replicator, node.args.clone()).await.expect("it starts");
        assert!(!node.args.status_cell.get().is_resync_requested);
    }

    /// Otherwise capture would appear to be running, and no other node would take over.
    #[tokio::test(start_paused = true)]
    async fn a_capture_that_panics_ends_its_actor_and_says_that_other_nodes_do_better() {
        let (buffer, store) = (Arc::new(ModelBuffer::default()), ModelStore::default());
        let node = SiteNode::asking("a", buffer, store, || panic!("an invariant is broken"));
        let (_, ends) = Actor::spawn(None, Replicator, node.args.clone()).await.expect("it starts");
        tokio::time::timeout(Duration::from_secs(60), ends)
            .await
            .expect("it ends")
            .expect("no panic of its own");
        let status = node.args.status_cell.get();
        assert!(status.fails_here && !status.running && status.stop_reason.is_some(), "{status:?}");
    }
}
