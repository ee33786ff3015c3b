//! What this node does for one instance of its site: it serves it, or follows who does.
//!
//! To serve an instance is to capture it and to apply all that comes into it. Both go together: the shards
//! ask the ledger that the capture writes. A node that follows copies all that a capture makes, and can serve
//! at once.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorRef};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use weft_core::site::Reach;
use weft_core::stop::StopCode;
use weft_core::time::Micros;

use super::captured::Captured;
use super::direction::RunningDirection;
use super::supervisor::{Child, Supervisor, SupervisorMessage};
use crate::board::Board;
use crate::job::{self, Job};
use crate::link::BACKLOG_BYTES;

/// How long actors may take to stop.
const STOP_MAX: Duration = Duration::from_secs(2);
/// Actors that did not start are started again after this.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
const SHOW_EVERY: Duration = Duration::from_secs(1);
/// A node that began has so long to find its place in the site before it sends readers away.
const PLACE_WITHIN: Duration = Duration::from_secs(3);
/// A channel that has not moved for so long waits for something else than a processor.
const MOVES_WITHIN_US: u64 = 1_000_000;

/// What is wanted of this node for an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Role {
    /// Nothing, for now.
    Rest,
    /// The epoch of the assignment: after another node served in between, everything begins anew.
    Serve { epoch: u64 },
    /// Copy from who serves it.
    Follow,
    /// Nothing any more: the node ends.
    Leave,
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Role::Rest => "none",
            Role::Serve { .. } => "serves",
            Role::Follow => "follows",
            Role::Leave => "leaves",
        })
    }
}

/// All that the node has for one instance.
pub struct Post {
    /// Full name of the instance.
    pub instance: String,
    /// None where no channel reads from it.
    pub captured: Option<Arc<Captured>>,
    /// The directions into it.
    pub directions: Vec<Arc<RunningDirection>>,
    /// Where it decides conflicts by a rule.
    pub referee: Option<Child>,
    /// What the node is to do; its [`Seat`](super::seat::Seat) says it.
    pub role: watch::Sender<Role>,
    /// What the node saw when it looked last; None: it did not look.
    pub looked: Board<Option<Looked>>,
}

/// How well a node could serve an instance, or does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Looked {
    pub reach: Reach,
    /// Whether it served then: who does is held to another measure.
    pub serves: bool,
}

/// What runs while the node serves or follows.
struct Working {
    supervisor: ActorRef<SupervisorMessage>,
    supervising: JoinHandle<()>,
}

impl Post {
    /// Whether the node serves the instance now.
    pub fn is_served(&self) -> bool {
        matches!(*self.role.borrow(), Role::Serve { .. })
    }

    /// Runs a job whenever this node serves the instance, and restarts it for each new assignment. It never returns.
    pub async fn while_serving<'a>(&self, start: impl Fn() -> Job<'a>) {
        let start_if_serving = |role: Role| match role {
            Role::Serve { .. } => start(),
            Role::Rest | Role::Follow | Role::Leave => Job::idle(),
        };
        job::run(&self.role, Role::eq, start_if_serving).await;
    }

    /// Whether the instance is captured, and nothing of that is here.
    pub fn holds_nothing(&self) -> bool {
        self.captured.as_ref().is_some_and(|captured| captured.args.buffer.catalog().is_empty())
    }

    /// Whether a channel out of the instance or into it works off a backlog at this node.
    pub fn has_channel_catching_up(&self, now: Micros) -> bool {
        let is_lately = |then: Micros| then <= now && now.since(then) < MOVES_WITHIN_US;
        let applies = |direction: &Arc<RunningDirection>| {
            let status = direction.board.get();
            status.lag_bytes >= BACKLOG_BYTES && is_lately(status.watermark_moved)
        };
        self.captured.as_ref().is_some_and(|captured| is_lately(captured.backlog_sent.get()))
            || self.directions.iter().any(applies)
    }

    /// How well the node could serve it, or does; None: it did not look since that changed.
    pub fn reach(&self) -> Option<Reach> {
        self.looked.get().filter(|looked| looked.serves == self.is_served()).map(|looked| looked.reach)
    }

    /// Does what the role says, until that is to leave.
    pub async fn keep(self: Arc<Post>) {
        let mut role = self.role.subscribe();
        let mut worked = false;
        loop {
            let now = role.borrow_and_update().clone();
            if now == Role::Rest && worked {
                self.send_readers_away();
            } else if matches!(now, Role::Serve { .. }) && !worked {
                // A follower takes them back once it has a copy.
                self.take_readers_back();
            }
            worked = now != Role::Rest;
            let children = match now {
                Role::Rest => Vec::new(),
                Role::Serve { .. } => self.serving(),
                Role::Follow => self.captured.iter().map(|captured| captured.follower()).collect(),
                Role::Leave => return self.captured.iter().for_each(|captured| captured.rest()),
            };
            tracing::info!(instance = self.instance, role = %now, "this node's role for the instance changed");
            let mut working = self.start(children).await;
            tokio::select! {
                _ = role.wait_for(|role| *role != now) => {}
                () = must_begin_anew(working.as_mut()) => {
                    tracing::error!(instance = self.instance, "the instance's workers have ended and will be restarted");
                }
                () = self.keep_showing(), if now == Role::Rest => {}
            }
            if let Some(working) = working {
                self.stop(working).await;
            }
        }
    }

    /// Nobody else does while the node rests.
    async fn keep_showing(&self) {
        let began = Instant::now();
        loop {
            tokio::time::sleep(SHOW_EVERY).await;
            if began.elapsed() >= PLACE_WITHIN {
                self.send_readers_away();
            }
            self.captured.iter().for_each(|captured| captured.show());
        }
    }

    /// Nothing comes here any more, while other nodes go on: readers would wait for ever.
    fn send_readers_away(&self) {
        if let Some(captured) = &self.captured {
            let reason = StopCode::NodeNotReady.because(format!(
                "this node neither captures nor copies {}, because it is cut off from the other nodes of \
                 its site, was removed, or has not joined yet",
                self.instance
            ));
            captured.args.board.update(|status| status.standstill = Some(reason));
        }
    }

    /// Whoever begins to serve has a part, also before the database has answered.
    fn take_readers_back(&self) {
        self.captured
            .iter()
            .for_each(|captured| captured.args.board.update(|status| status.standstill = None));
    }

    /// Has what is in flight at the instance finished and committed.
    pub async fn drain(&self) {
        futures::future::join_all(self.directions.iter().map(|direction| direction.drain())).await;
    }

    fn serving(&self) -> Vec<Child> {
        let capture = self.captured.iter().map(|captured| captured.child());
        let children = capture.chain(self.directions.iter().map(|direction| direction.child()));
        children.chain(self.referee.clone()).collect()
    }

    async fn start(&self, children: Vec<Child>) -> Option<Working> {
        match Actor::spawn(None, Supervisor, children).await {
            Ok((supervisor, supervising)) => Some(Working { supervisor, supervising }),
            Err(error) => {
                tracing::error!(instance = self.instance, %error, "the instance's workers failed to start");
                None
            }
        }
    }

    /// Stops the replicator first, so that it writes its last checkpoint, then everything else.
    async fn stop(&self, Working { supervisor, supervising }: Working) {
        if let Some(captured) = &self.captured {
            captured.stop(STOP_MAX).await;
        }
        supervisor.get_cell().stop_children_and_wait(None, Some(STOP_MAX)).await;
        supervisor.stop(None);
        if !supervising.is_finished() && tokio::time::timeout(STOP_MAX, supervising).await.is_err() {
            tracing::warn!(instance = self.instance, "the instance's workers did not stop in time");
        }
        self.directions.iter().for_each(|direction| direction.stopped());
    }
}

/// Waits until there is no supervisor, and with it none of its children, and then a little longer.
async fn must_begin_anew(working: Option<&mut Working>) {
    if let Some(working) = working {
        // However it ended.
        let _ = (&mut working.supervising).await;
    }
    tokio::time::sleep(AGAIN_AFTER).await;
}
