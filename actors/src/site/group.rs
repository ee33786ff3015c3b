//! [`Group`], a node's handle to the Raft group of its site. This file starts and stops Raft, and exposes the
//! agreed state and the node's lease. The submodules handle joining, commands, membership changes, elections
//! and planning.

pub(super) mod coordinator;
mod join;
pub(super) mod leader_requests;
mod lease_and_election;
mod members;
mod serve;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::storage::RaftLogStorage;
use openraft::{Config, ServerState, SnapshotPolicy};
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use weft_core::cluster::site::{GroupId, Member, NodeId, SiteState};

use super::log::{Log, value};
use super::network::Network;
use super::ports::{RESET_LOG_ADVICE, RaftDisk};
use super::shared::GroupContext;
use super::state_machine::SiteStateMachine;
use super::timing::Timing;
use super::{LogId, Raft, RaftMetrics};
use crate::ports::{CallHandler, Calls, StoreError};
use crate::task;
use coordinator::GatherFacts;

/// The name of the stored value that holds the id of the node's group.
pub(super) const GROUP: &str = "group";
/// A snapshot is taken after this many entries. Some entries are kept for members that lag only a little.
const ENTRIES_A_SNAPSHOT: u64 = 1000;
const ENTRIES_KEPT: u64 = 200;
/// How long a stop waits for a pending write, which never finishes on a full disk.
const STOP_MAX: Duration = Duration::from_secs(1);

/// The arguments with which a node joins its site's group.
pub struct GroupArgs {
    pub site: String,
    /// The node itself, with the address that others are to use.
    pub node: Member,
    /// All nodes of the site, as the configuration names them.
    pub members: Vec<Member>,
    /// It is set for a node that joins nodes which its configuration does not name, and returns those known
    /// from gossip. Such a node never bootstraps a group.
    pub heard_of: Option<GossipedNodes>,
    pub disk: Arc<dyn RaftDisk>,
    pub calls: Arc<dyn Calls>,
    pub timing: Timing,
}

/// Returns the site's nodes that are known from gossip.
pub type GossipedNodes = Arc<dyn Fn() -> Vec<Member> + Send + Sync>;

/// The node cannot take part in its site's group.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    #[error(transparent)]
    Disk(#[from] StoreError),
    #[error("the site's Raft log cannot be used: {0}; {RESET_LOG_ADVICE}")]
    Log(String),
}

/// The group as this node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupView {
    /// Name of the leader that this node is in touch with.
    pub leader: Option<String>,
    /// The Raft term, which increases with every election.
    pub term: u64,
    pub is_leader: bool,
    /// This node was removed from its site. It is idle until a configuration names it again.
    pub is_removed: bool,
    /// Why the group cannot let this node in, and what to do.
    pub lost_majority: Option<String>,
    pub members: Vec<Member>,
}

/// A node's handle to the Raft group of its site. Clones share it, and it runs until [`Group::stop`].
#[derive(Clone)]
pub struct Group(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) shared: Arc<GroupContext>,
    pub(super) raft: Raft,
    pub(super) disk: Arc<dyn RaftDisk>,
    pub(super) state: watch::Receiver<Arc<SiteState>>,
    pub(super) view: watch::Sender<GroupView>,
    pub(super) lease: watch::Sender<bool>,
    /// Held while the leader changes the members: one change at a time.
    pub(super) changes: AsyncMutex<()>,
    /// Collects the facts for planning. It is set by [`Group::coordinate`].
    pub(super) gather: OnceLock<GatherFacts>,
    /// The last entry that the node found in its log when it started.
    inherited: Option<LogId>,
    tasks: Mutex<JoinSet<()>>,
}

impl Group {
    /// Starts Raft. A node without Raft state joins or bootstraps the group in the background, as the other
    /// nodes come up. Until then it has no lease.
    ///
    /// # Errors
    /// The Raft state on disk cannot be used.
    pub async fn start(args: GroupArgs) -> Result<Group, GroupError> {
        let GroupArgs { site, node, members, heard_of, disk, calls, timing } = args;
        let (machine, state) = SiteStateMachine::open(disk.clone())?;
        let group: Option<GroupId> = value(disk.as_ref(), GROUP)?;
        let config = Arc::new(config(&site, timing));
        let shared = Arc::new(GroupContext::new(site, node, members, calls, timing, state.clone()));
        let unusable = |cause: &dyn std::fmt::Display| GroupError::Log(cause.to_string());
        let network = Network(shared.clone());
        let mut log = Log::new(disk.clone());
        let inherited = log.get_log_state().await.map_err(|cause| unusable(&cause))?.last_log_id;
        let raft = Raft::new(shared.own.id(), config, network, log, machine)
            .await
            .map_err(|cause| unusable(&cause))?;
        let has_past = raft.is_initialized().await.map_err(|cause| unusable(&cause))?;
        let (view, lease) = (watch::Sender::default(), watch::Sender::default());
        let (changes, tasks) = (AsyncMutex::default(), Mutex::default());
        let started = Group(Arc::new(Inner {
            shared,
            raft,
            disk,
            state,
            view,
            lease,
            changes,
            gather: OnceLock::new(),
            inherited,
            tasks,
        }));
        match group {
            Some(group) if has_past => started.0.shared.enter(group),
            None if has_past => return Err(unusable(&"it contains no group id")),
            Some(_) | None => started.spawn(join::find_group(started.clone(), heard_of)),
        }
        // A sole member can recover the agreed state alone. It waits for that, because it chooses its
        // configuration from it.
        let leads_alone =
            |seen: &RaftMetrics| is_leader(seen) && seen.membership_config.voter_ids().eq([seen.id]);
        let mut metrics = started.0.raft.metrics();
        let recalled = metrics.wait_for(|seen| !leads_alone(seen) || started.has_applied_inherited_log(seen));
        let seen = recalled.await.map_err(|cause| unusable(&cause))?.clone();
        // The view is published before returning, so that a member of a group never appears to be alone.
        lease_and_election::publish(&started, &seen, started.refresh(&seen));
        started.spawn(lease_and_election::watch(started.clone()));
        started.spawn(lease_and_election::control_elections(started.clone()));
        started.spawn(members::maintain_members(started.clone()));
        Ok(started)
    }

    /// The agreed state, as far as this node knows it. Act on it only with a lease.
    pub fn state(&self) -> watch::Receiver<Arc<SiteState>> {
        self.0.state.clone()
    }

    pub fn view(&self) -> watch::Receiver<GroupView> {
        self.0.view.subscribe()
    }

    /// Whether this node may act on the agreed state, because it is in contact with a majority, directly or
    /// through the leader. It turns false by itself when the lease expires. It may be outdated after the
    /// process was suspended, so check [`Group::has_lease`] before acting.
    pub fn lease(&self) -> watch::Receiver<bool> {
        self.0.lease.subscribe()
    }

    /// Whether the node has a lease, by the current time.
    pub fn has_lease(&self) -> bool {
        self.refresh(&self.0.raft.metrics().borrow())
    }

    /// On the leader: how long ago each member was last heard, by name. Empty on others.
    pub fn heard(&self) -> BTreeMap<String, Duration> {
        let now = self.0.shared.now();
        let members = self.0.raft.metrics().borrow().membership_config.clone();
        let contacts = self.0.shared.contacts();
        let silent =
            |(id, member): (&NodeId, &Member)| Some((member.name.clone(), contacts.silent_for(*id, now)?));
        members.nodes().filter_map(silent).collect()
    }

    /// Stops without notifying the other nodes. The lease ends at once, so hand over all instances first.
    pub async fn stop(&self) {
        let mut tasks = std::mem::take(&mut *self.0.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        tasks.shutdown().await;
        self.0.shared.contacts().give_up();
        // This can only report an earlier error of the Raft task. Nothing that is still unwritten was
        // acknowledged.
        let _ = timeout(STOP_MAX, self.0.raft.shutdown()).await;
        self.0.shared.contacts().give_up();
        self.0.lease.send_replace(false);
        self.0.view.send_modify(|view| (view.leader, view.is_leader) = (None, false));
    }

    /// Records the leader's reply on whether this node belongs to the site.
    pub(super) fn is_wanted(&self, wanted: bool) {
        let GroupContext { site, own, .. } = self.0.shared.as_ref();
        let changed =
            self.0.view.send_if_modified(|view| std::mem::replace(&mut view.is_removed, !wanted) == wanted);
        match (changed, wanted) {
            (true, false) => tracing::warn!("{}", removed_line(site, &own.name)),
            (true, true) => tracing::info!(site, node = own.name, "this node is a member of its site again"),
            (false, _) => {}
        }
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = task::vital("taking part in the site's Raft group", task);
        task::spawn_in(&mut self.0.tasks.lock().unwrap_or_else(PoisonError::into_inner), task);
    }

    /// A restarted leader continues in its term, but does not know at first that its last entries were
    /// committed.
    fn has_applied_inherited_log(&self, metrics: &RaftMetrics) -> bool {
        metrics.last_applied >= self.0.inherited
    }

    /// Notes whether this node leads, and says whether it has a lease now.
    pub(super) fn refresh(&self, metrics: &RaftMetrics) -> bool {
        let now = self.0.shared.now();
        let mut contacts = self.0.shared.contacts();
        if is_leader(metrics) {
            // The first entry of its own term is applied, and so is all that was agreed before.
            let caught_up = self.has_applied_inherited_log(metrics)
                && metrics.last_applied.is_some_and(|applied| applied.leader_id == metrics.vote.leader_id);
            let voters = metrics.membership_config.membership().get_joint_config().clone();
            contacts.lead(metrics.current_term, voters, caught_up, now);
        } else {
            contacts.follow(now);
        }
        contacts.holds(now)
    }
}

/// The message of a removed node, with the advice for the operator.
pub fn removed_line(site: &str, node: &str) -> String {
    format!(
        "node {node} was removed from site {site} and is idle: stop it permanently, or add it to the \
         configuration again and run `weft apply`"
    )
}

pub(super) fn is_leader(metrics: &RaftMetrics) -> bool {
    metrics.state == ServerState::Leader && metrics.running_state.is_ok()
}

fn config(site: &str, timing: Timing) -> Config {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let leader_stickiness = ms(timing.leader_stickiness);
    // This is also how long openraft waits for a vote, which the voter first writes to its disk. Two
    // simultaneous candidates do no harm, because within one term the vote for the greater node id wins.
    let election_timeout_min = leader_stickiness - 10;
    Config {
        cluster_name: site.to_owned(),
        heartbeat_interval: ms(timing.heartbeat),
        election_timeout_min,
        election_timeout_max: leader_stickiness,
        install_snapshot_timeout: 5000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(ENTRIES_A_SNAPSHOT),
        max_in_snapshot_log_to_keep: ENTRIES_KEPT,
        // Elections are enabled only while the others hear no leader either. The module `lease_and_election` checks
        // that.
        enable_elect: false,
        ..Config::default()
    }
}

impl CallHandler for Group {
    fn answer(&self, question: Vec<u8>) -> BoxFuture<'_, Vec<u8>> {
        self.serve(question).boxed()
    }
}
