//! The state that all of a node's Raft components share: its identity, its contacts and leases, the members'
//! addresses, and the client for requests to them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use weft_core::cluster::site::lease::LeaseTracker;
use weft_core::cluster::site::{BootstrapId, GroupId, Member, NodeId, SiteState};

use super::directory::Directory;
use super::message::{Declined, GroupReply, Request, RequestEnvelope};
use super::timing::Timing;
use crate::ports::{CallError, Calls};

pub(super) struct GroupContext {
    pub(super) site: String,
    pub(super) own: Member,
    /// The nodes of the site that the configuration names, including this one.
    pub(super) listed: Vec<Member>,
    pub(super) timing: Timing,
    /// Notified when something has changed that may affect the lease.
    pub(super) touched: Notify,
    calls: Arc<dyn Calls>,
    started: Instant,
    contacts: Mutex<LeaseTracker>,
    directory: Mutex<Directory>,
    group: OnceLock<GroupId>,
    state: watch::Receiver<Arc<SiteState>>,
    new_beside: Mutex<BTreeSet<NodeId>>,
}

/// Why a request to another member failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum AskError {
    #[error(transparent)]
    Peer(#[from] CallError),
    #[error("node {node} did not respond within {} ms", within.as_millis())]
    Silent { node: String, within: Duration },
    #[error("node {node} declined the request: {cause}")]
    Declined { node: String, cause: Declined },
    #[error("node {node} sent an unexpected reply; run the same release of Weft on all nodes")]
    Unexpected { node: String },
}

impl GroupContext {
    pub(super) fn new(
        site: String,
        own: Member,
        mut listed: Vec<Member>,
        calls: Arc<dyn Calls>,
        timing: Timing,
        state: watch::Receiver<Arc<SiteState>>,
    ) -> GroupContext {
        if !listed.iter().any(|member| member.name == own.name) {
            listed.push(own.clone());
        }
        GroupContext {
            site,
            timing,
            touched: Notify::new(),
            calls,
            started: Instant::now(),
            contacts: Mutex::new(LeaseTracker::new(own.id(), timing.lease)),
            directory: Mutex::new(Directory::new(&listed)),
            group: OnceLock::new(),
            state,
            new_beside: Mutex::default(),
            own,
            listed,
        }
    }

    /// The time since this node started, which is the clock for leases.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn contacts(&self) -> MutexGuard<'_, LeaseTracker> {
        self.contacts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn directory(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The nodes that had no Raft state when they contacted this one, since it started.
    pub(super) fn new_beside(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.new_beside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The group that this node is in. While it is `None`, the node must not vote or accept entries.
    pub(super) fn group(&self) -> Option<GroupId> {
        self.group.get().copied()
    }

    /// The bootstrap id of the node's group, or `None` if it is not known yet.
    pub(super) fn founding(&self) -> Option<BootstrapId> {
        self.state.borrow().founding
    }

    /// Makes this node a member of the group.
    pub(super) fn enter(&self, group: GroupId) {
        let entered = *self.group.get_or_init(|| group);
        assert_eq!(entered, group, "a node enters one group in its life");
    }

    /// The node with its newest known address.
    pub(super) fn member(&self, id: NodeId) -> Option<Member> {
        self.directory().find(id)
    }

    /// Asks another node.
    ///
    /// # Errors
    /// It did not answer, or declined.
    pub(super) async fn ask(
        &self,
        to: &Member,
        request: Request,
        within: Duration,
    ) -> Result<GroupReply, AskError> {
        let question = RequestEnvelope { group: self.group(), founding: self.founding(), request };
        let bytes = serde_json::to_vec(&question).expect("plain data becomes JSON");
        let node = || to.name.clone();
        let answer = timeout(within, self.calls.call(to, bytes))
            .await
            .map_err(|_| AskError::Silent { node: node(), within })??;
        match serde_json::from_slice(&answer) {
            Ok(GroupReply::Declined(cause)) => Err(AskError::Declined { node: node(), cause }),
            Ok(answer) => Ok(answer),
            Err(_) => Err(AskError::Unexpected { node: node() }),
        }
    }
}
