//! The instance worker, which runs this node's actors for one instance. Depending on its role, it serves the
//! instance or follows the node that does.
//!
//! To serve an instance means to capture it and to apply all directions into it. One node does both, because
//! the shards read the ledger that capture writes. A follower copies everything that capture produces, so it
//! can take over at once.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorRef};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use weft_core::cluster::site::Reach;
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

use super::captured::CapturedInstance;
use super::direction::RunningDirection;
use super::supervisor::{Child, Supervisor, SupervisorMessage};
use crate::job::{self, Job};
use crate::link::BACKLOG_BYTES;
use crate::shared_cell::SharedCell;

/// How long actors may take to stop.
const STOP_MAX: Duration = Duration::from_secs(2);
/// The pause before actors that failed to start are started again.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
const SHOW_EVERY: Duration = Duration::from_secs(1);
/// A newly started node has this long to get a role, before it sends readers to other nodes.
const PLACE_WITHIN: Duration = Duration::from_secs(3);
/// A channel that has not advanced for this long is not limited by the CPU.
const MOVES_WITHIN_US: u64 = 1_000_000;

/// What this node should do for an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Role {
    /// Nothing for the moment.
    Rest,
    /// Serve the instance. `epoch` identifies the assignment, so that all actors restart if another node has
    /// served in between.
    Serve { epoch: u64 },
    /// Copy from the serving node.
    Follow,
    /// Stop everything, because the node is shutting down.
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

/// The node's actors and state for one instance.
pub struct InstanceWorker {
    /// Full name of the instance.
    pub instance: String,
    /// It is `None` if the instance is not captured.
    pub captured: Option<Arc<CapturedInstance>>,
    /// The directions into the instance.
    pub directions: Vec<Arc<RunningDirection>>,
    /// The conflict resolver, if this instance decides conflicts by a rule.
    pub resolver: Option<Child>,
    /// The role that the node's [`SiteMembership`](super::membership::SiteMembership) has assigned.
    pub role: watch::Sender<Role>,
    /// The result of the node's last check of the instance, or `None` before the first.
    pub reach_check: SharedCell<Option<ReachCheck>>,
}

/// How well a node serves an instance, or could serve it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReachCheck {
    pub reach: Reach,
    /// Whether the node served the instance at the time. A serving node is judged by other criteria.
    pub serves: bool,
}

/// What runs while the node serves or follows.
struct RunningActors {
    supervisor: ActorRef<SupervisorMessage>,
    supervising: JoinHandle<()>,
}

impl InstanceWorker {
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

    /// Whether the instance is captured, but this node has none of its history.
    pub fn holds_nothing(&self) -> bool {
        self.captured.as_ref().is_some_and(|captured| captured.args.buffer.catalog().is_empty())
    }

    /// Whether a channel out of the instance or into it works off a backlog at this node.
    pub fn has_channel_catching_up(&self, now: Micros) -> bool {
        let is_lately = |then: Micros| then <= now && now.since(then) < MOVES_WITHIN_US;
        let applies = |direction: &Arc<RunningDirection>| {
            let status = direction.status_cell.get();
            status.lag_bytes >= BACKLOG_BYTES && is_lately(status.watermark_moved)
        };
        self.captured.as_ref().is_some_and(|captured| is_lately(captured.backlog_sent.get()))
            || self.directions.iter().any(applies)
    }

    /// How well the node serves the instance or could serve it. It is `None` if there was no check since its
    /// role changed.
    pub fn reach(&self) -> Option<Reach> {
        self.reach_check
            .get()
            .filter(|reach_check| reach_check.serves == self.is_served())
            .map(|reach_check| reach_check.reach)
    }

    /// Runs the actors for the current role, until the role is `Leave`.
    pub async fn keep(self: Arc<InstanceWorker>) {
        let mut role = self.role.subscribe();
        let mut worked = false;
        loop {
            let now = role.borrow_and_update().clone();
            if now == Role::Rest && worked {
                self.send_readers_away();
            } else if matches!(now, Role::Serve { .. }) && !worked {
                // A follower accepts readers again only once it has a copy.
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
                () = supervisor_ended(working.as_mut()) => {
                    tracing::error!(instance = self.instance, "the instance's workers have ended and will be restarted");
                }
                () = self.keep_showing(), if now == Role::Rest => {}
            }
            if let Some(working) = working {
                self.stop(working).await;
            }
        }
    }

    /// Updates the gauges while the node has no role, because no actor does so then.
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

    /// Refuses readers, which would otherwise wait forever at a node that receives no changes.
    fn send_readers_away(&self) {
        if let Some(captured) = &self.captured {
            let reason = StopCode::NodeNotReady.because(format!(
                "this node neither captures nor copies {}, because it is cut off from the other nodes of \
                 its site, was removed, or has not joined yet",
                self.instance
            ));
            captured.args.status_cell.update(|status| status.stop_reason = Some(reason));
        }
    }

    /// Accepts readers again as soon as the node begins to serve, even before the database has replied.
    fn take_readers_back(&self) {
        self.captured
            .iter()
            .for_each(|captured| captured.args.status_cell.update(|status| status.stop_reason = None));
    }

    /// Waits until the changes in flight to the instance are committed.
    pub async fn drain(&self) {
        futures::future::join_all(self.directions.iter().map(|direction| direction.drain())).await;
    }

    fn serving(&self) -> Vec<Child> {
        let capture = self.captured.iter().map(|captured| captured.child());
        let children = capture.chain(self.directions.iter().map(|direction| direction.child()));
        children.chain(self.resolver.clone()).collect()
    }

    async fn start(&self, children: Vec<Child>) -> Option<RunningActors> {
        match Actor::spawn(None, Supervisor, children).await {
            Ok((supervisor, supervising)) => Some(RunningActors { supervisor, supervising }),
            Err(error) => {
                tracing::error!(instance = self.instance, %error, "the instance's workers failed to start");
                None
            }
        }
    }

    /// Stops the replicator first, so that it writes its last checkpoint, then everything else.
    async fn stop(&self, RunningActors { supervisor, supervising }: RunningActors) {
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

/// Waits until the supervisor and its children are gone, and then pauses before they are restarted.
async fn supervisor_ended(working: Option<&mut RunningActors>) {
    if let Some(working) = working {
        // It does not matter how the supervisor ended.
        let _ = (&mut working.supervising).await;
    }
    tokio::time::sleep(AGAIN_AFTER).await;
}
