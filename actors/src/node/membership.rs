//! A node's membership in its site. It watches the site's shared state and the node's lease, and gives each
//! instance worker its role. When the node shuts down, it hands its instances over to other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout, timeout_at};
use weft_core::cluster::site::claim::{AssignmentClaim, ClaimContext};
use weft_core::cluster::site::{SiteCommand, SiteState};

use super::instance_worker::{InstanceWorker, Role};
use crate::site::Group;
use crate::task;

/// An expired lease is noticed within this time, even after the process was suspended.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long a node that leaves waits for others to take over what it serves.
const HAND_OVER_MAX: Duration = Duration::from_secs(4);
/// How long a node that shuts down without a successor keeps reading its binlogs.
const LAST_READ_MAX: Duration = Duration::from_secs(3);
/// A node that offers an instance to another node repeats the proposal after this time.
const YIELD_MAX: Duration = Duration::from_millis(500);

/// Returns the peer address of the node with this id, if it is known.
pub type PeerAddressOf = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// Runs the instance workers of one node.
pub struct SiteMembership {
    group: Group,
    node: String,
    tasks: Vec<(Arc<InstanceWorker>, JoinHandle<()>)>,
    assigner: JoinHandle<()>,
    leaving: watch::Sender<bool>,
}

impl SiteMembership {
    /// Starts to follow the group's assignments for `node`, which is the name of this node.
    pub fn take(
        group: Group,
        node: &str,
        peer_address_of: PeerAddressOf,
        workers: &[Arc<InstanceWorker>],
    ) -> SiteMembership {
        let keep = |worker: &Arc<InstanceWorker>| {
            (
                worker.clone(),
                task::spawn(task::vital("managing the workers for an instance", worker.clone().keep())),
            )
        };
        let tasks = workers.iter().map(keep).collect();
        let (leaving, is_leaving) = watch::channel(false);
        let node = node.to_owned();
        let empty = workers.iter().filter(|worker| worker.holds_nothing());
        let claims = empty.map(|worker| (worker.instance.clone(), AssignmentClaim::OPEN)).collect();
        let assigner = RoleAssigner {
            group: group.clone(),
            node: node.clone(),
            peer_address_of,
            workers: workers.to_vec(),
            claims,
        };
        let assigner = task::spawn(task::vital(
            "following the site's assignment of instances",
            assigner.assign_roles(is_leaving),
        ));
        SiteMembership { group, node, tasks, assigner, leaving }
    }

    /// Hands the instances over to other nodes, if any can take them. For the rest, it commits and captures
    /// the changes in flight, and then stops.
    pub async fn leave(self, drain_max: Duration) {
        self.leaving.send_replace(true);
        let deadline = Instant::now() + drain_max;
        if self.group.view().borrow().members.len() > 1 {
            self.hand_over().await;
        }
        self.drain(deadline).await;
        let captured = self.tasks.iter().filter_map(|(worker, _)| worker.captured.as_ref());
        // A backlog stays in the binlog.
        let read_by = deadline.min(Instant::now() + LAST_READ_MAX);
        let _ = timeout_at(read_by, join_all(captured.map(|captured| captured.read_to_end()))).await;
        self.end().await;
    }

    /// Commits the changes in flight, and stops all instance workers.
    pub async fn rest(self, drain_max: Duration) {
        self.drain(Instant::now() + drain_max).await;
        self.end().await;
    }

    async fn drain(&self, deadline: Instant) {
        if timeout_at(deadline, join_all(self.tasks.iter().map(|(worker, _)| worker.drain()))).await.is_err()
        {
            tracing::warn!(
                "changes in flight were not committed in time; they will be applied after the next start"
            );
        }
    }

    async fn end(self) {
        self.assigner.abort();
        let _ = self.assigner.await;
        for (worker, _) in &self.tasks {
            worker.role.send_replace(Role::Leave);
        }
        join_all(self.tasks.into_iter().map(|(_, tasks)| tasks)).await;
    }

    /// Keeps serving until other nodes take over, so that the instances are interrupted only during the
    /// takeover itself.
    async fn hand_over(&self) {
        let serves = || self.tasks.iter().any(|(worker, _)| worker.is_served());
        if !serves() {
            return;
        }
        let handed_over = async {
            if let Err(error) = self.group.propose(SiteCommand::Drain { node: self.node.clone() }).await {
                tracing::warn!(%error, "cannot ask the other nodes of the site to take over");
                return;
            }
            while serves() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        if timeout(HAND_OVER_MAX, handed_over).await.is_err() {
            tracing::warn!("no other node took over in time");
        }
    }
}

/// Sets the role of each instance worker.
struct RoleAssigner {
    group: Group,
    node: String,
    peer_address_of: PeerAddressOf,
    workers: Vec<Arc<InstanceWorker>>,
    /// The instances of which this node has no history, until it is settled whether it may serve them.
    claims: BTreeMap<String, AssignmentClaim>,
}

impl RoleAssigner {
    async fn assign_roles(mut self, leaving: watch::Receiver<bool>) {
        let (group, node, began) = (&self.group.clone(), &self.node.clone(), Instant::now());
        let (mut state, mut lease) = (group.state(), group.lease());
        let mut proposing = JoinSet::new();
        loop {
            lease.borrow_and_update();
            // The lease is checked first, because it only covers the state that is read after it.
            let may_serve = group.has_lease();
            let agreed = state.borrow_and_update().clone();
            let is_removed = group.view().borrow().is_removed || agreed.removed.contains(node);
            if may_serve && !self.claims.is_empty() {
                self.settle_claims(&agreed, began.elapsed());
            }
            self.tell(&agreed, may_serve, is_removed);
            while proposing.try_join_next().is_some() {}
            if may_serve && proposing.is_empty() {
                let is_back = !*leaving.borrow() && agreed.draining.contains(node);
                self.propose(is_back, &mut proposing);
            }
            tokio::select! {
                () = tokio::time::sleep(LOOK_EVERY) => {}
                Ok(()) = state.changed() => {}
                Ok(()) = lease.changed() => {}
            }
        }
    }

    fn settle_claims(&mut self, state: &SiteState, runs_for: Duration) {
        let (node, facts) = (&self.node, &self.group.hearsay());
        self.claims.retain(|instance, claim| {
            let holds_nothing =
                self.workers.iter().any(|worker| worker.instance == *instance && worker.holds_nothing());
            *claim = claim.next(instance, ClaimContext { node, state, facts, runs_for, holds_nothing });
            *claim != AssignmentClaim::Settled
        });
    }

    /// Proposals run in tasks. A node that is cut off gets no reply, and must still notice that its lease
    /// expires.
    fn propose(&self, is_back: bool, proposing: &mut JoinSet<()>) {
        for (instance, claim) in &self.claims {
            if let AssignmentClaim::Yielded { command, .. } = claim {
                task::spawn_in(
                    proposing,
                    yield_instance(self.group.clone(), instance.clone(), command.clone()),
                );
            }
        }
        if is_back {
            task::spawn_in(proposing, undrain(self.group.clone(), self.node.clone()));
        }
    }

    fn tell(&self, agreed: &SiteState, may_serve: bool, is_removed: bool) {
        for worker in &self.workers {
            worker.directions.iter().for_each(|direction| direction.heed(agreed));
            let may_serve = may_serve && !self.claims.contains_key(&worker.instance);
            let wanted = match role_of(agreed, &worker.instance, &self.node, may_serve) {
                // A removed node must not be ready to take over.
                Role::Follow if is_removed => Role::Rest,
                wanted => wanted,
            };
            if let (Some(captured), Some(assigned)) =
                (&worker.captured, agreed.instances.get(&worker.instance))
            {
                let other = Some(&assigned.node).filter(|node| **node != self.node);
                captured.is_served_at(other.and_then(|node| (self.peer_address_of)(node)));
            }
            worker.role.send_if_modified(|role| std::mem::replace(role, wanted.clone()) != wanted);
        }
    }
}

async fn yield_instance(group: Group, instance: String, command: SiteCommand) {
    let is_agreed = matches!(timeout(YIELD_MAX, group.propose(command)).await, Ok(Ok(_)));
    tracing::info!(
        instance,
        is_agreed,
        "this node has no history of the instance, and is handing it over to a node that has a copy"
    );
}

/// Tells the site that a node which has shut down is back.
async fn undrain(group: Group, node: String) {
    if let Err(error) = group.propose(SiteCommand::Undrain { node }).await {
        tracing::debug!(%error, "cannot tell the site that this node is back, so it is still drained");
    }
}

/// What this node does for an instance.
fn role_of(agreed: &SiteState, instance: &str, node: &str, may_serve: bool) -> Role {
    match agreed.instances.get(instance) {
        Some(assigned) if assigned.node != node => Role::Follow,
        Some(assigned) if may_serve => Role::Serve { epoch: assigned.epoch },
        _ => Role::Rest,
    }
}
