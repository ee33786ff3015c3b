//! The follower actor. It copies the event buffer and the ledger from the node that serves the instance, and
//! reconnects whenever the connection ends or another node takes over.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use weft_core::common::stop::{Reason, StopCode};

use super::args::FollowerArgs;
use super::history::FollowerStore;
use super::session::{self, CopyProgress};
use crate::binlog::checkpoint::Checkpoints;
use crate::binlog::metrics::SourceGauges;
use crate::binlog::stamp_cleanup::delete_old_stamps;
use crate::task;
use crate::timing::Backoff;

/// A follower that has been disconnected for this long sends its readers to other nodes. If its disk fails,
/// it does so at once.
const STALE_AFTER: Duration = Duration::from_secs(5);

/// The messages that a follower sends to itself.
pub enum FollowerMessage {
    /// Sent every second, to update the gauges.
    Tick,
    /// The copying task has panicked. The actor ends, and its successor resumes from what is on disk.
    Broken,
}

pub struct Follower;

pub struct FollowerState {
    args: Arc<FollowerArgs>,
    /// The tasks that copy, write checkpoints and delete old stamps. They are aborted when the state is
    /// dropped.
    tasks: JoinSet<()>,
    gauges: SourceGauges,
}

impl Actor for Follower {
    type Msg = FollowerMessage;
    type State = FollowerState;
    type Arguments = Arc<FollowerArgs>;

    async fn pre_start(
        &self,
        myself: ActorRef<FollowerMessage>,
        args: Arc<FollowerArgs>,
    ) -> Result<FollowerState, ActorProcessingErr> {
        let capture = &args.capture;
        capture.status_cell.update(|status| (status.captures, status.running) = (false, false));
        let gauges = SourceGauges::new(&capture.instance);
        let mut tasks = JoinSet::new();
        task::spawn_in(&mut tasks, Checkpoints::of(capture).keep_writing(capture.checkpoint_interval));
        task::spawn_in(&mut tasks, delete_old_stamps(capture.clone()));
        let (copying, actor) = (args.clone(), myself.clone());
        task::spawn_in(&mut tasks, async move {
            let Err(_) = AssertUnwindSafe(copy_for_ever(&copying)).catch_unwind().await;
            let _ = actor.cast(FollowerMessage::Broken);
        });
        myself.send_interval(Duration::from_secs(1), || FollowerMessage::Tick);
        Ok(FollowerState { args, tasks, gauges })
    }

    async fn handle(
        &self,
        _myself: ActorRef<FollowerMessage>,
        message: FollowerMessage,
        state: &mut FollowerState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            FollowerMessage::Tick => {
                state.gauges.show(&state.args.capture);
                // These tasks end only by panicking. The actor then fails too, or checkpoints and cleanup
                // would silently stop.
                state.tasks.try_join_next().transpose()?;
            }
            FollowerMessage::Broken => return Err("copying from the serving node crashed".into()),
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _myself: ActorRef<FollowerMessage>,
        state: &mut FollowerState,
    ) -> Result<(), ActorProcessingErr> {
        // A replicator may take over the buffer and the ledger at once. It also writes the next checkpoint.
        state.tasks.shutdown().await;
        state.args.capture.ledger.idle().await;
        state.args.capture.status_cell.update(|status| status.running = false);
        Ok(())
    }
}

async fn copy_for_ever(args: &Arc<FollowerArgs>) -> Infallible {
    let mut master = args.master.clone();
    let mut backoff = Backoff::default();
    let mut good_at = Instant::now();
    // The leader needs this node's position to choose the next serving node, even while no node serves.
    if let Err(error) = FollowerStore::open(&args.capture).await {
        tell(args, error.reason(), good_at);
    }
    let mut progress = CopyProgress::default();
    loop {
        let Some(address) = master.borrow_and_update().clone() else {
            let reason = format!("no node serves {} at the moment", args.capture.instance);
            tell(args, StopCode::NodeNotReady.because(reason), good_at);
            changed(&mut master).await;
            continue;
        };
        let ended = tokio::select! {
            ended = session::follow(args, &address, &mut progress) => Some(ended),
            () = changed(&mut master) => None,
        };
        // A working connection does not count as progress if this node cannot store what it receives.
        let fails_here = matches!(&ended, Some(Err(error)) if error.is_of_this_node());
        if std::mem::take(&mut progress.proven) && !fails_here {
            (backoff, good_at) = (Backoff::default(), Instant::now());
        }
        let Some(Err(error)) = ended else {
            backoff.reset();
            continue;
        };
        let (instance, code) = (&args.capture.instance, error.reason().code.as_str());
        tracing::warn!(instance, address, code, %error, "copying from the serving node will be retried");
        args.capture.status_cell.update(|status| status.fails_here = fails_here);
        tell(args, error.reason(), good_at);
        progress.is_unusable |= error.needs_new_copy();
        tokio::select! {
            () = tokio::time::sleep(backoff.next(rand::random())) => {}
            () = changed(&mut master) => backoff.reset(),
        }
    }
}

/// Waits until the serving node's address changes. It never returns if the sender is gone.
async fn changed(master: &mut watch::Receiver<Option<String>>) {
    if master.changed().await.is_err() {
        std::future::pending().await
    }
}

fn tell(args: &FollowerArgs, reason: Reason, good_at: Instant) {
    args.capture.status_cell.update(|status| {
        (status.running, status.reason) = (false, Some(reason.clone()));
        if status.fails_here || good_at.elapsed() >= STALE_AFTER {
            status.stop_reason = Some(reason.context("this node cannot copy changes from the serving node"));
        }
    });
}
