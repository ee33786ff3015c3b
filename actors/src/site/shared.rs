//! What the parts of a group's node share: who it is, whom it heard, and how it asks.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use weft_core::site::contact::Contacts;
use weft_core::site::{Founding, GroupId, Member, NodeId, SiteState};

use super::directory::Directory;
use super::message::{Answer, Declined, Question, Request};
use super::timing::Timing;
use crate::ports::{CallError, Calls};

pub(super) struct Shared {
    pub(super) site: String,
    pub(super) own: Member,
    /// The nodes of the site that the configuration names, the own one among them.
    pub(super) listed: Vec<Member>,
    pub(super) timing: Timing,
    /// Something changed that the lease may hang on.
    pub(super) touched: Notify,
    calls: Arc<dyn Calls>,
    started: Instant,
    contacts: Mutex<Contacts>,
    directory: Mutex<Directory>,
    group: OnceLock<GroupId>,
    state: watch::Receiver<Arc<SiteState>>,
    new_beside: Mutex<BTreeSet<NodeId>>,
}

/// A question without an answer.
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

impl Shared {
    pub(super) fn new(
        site: String,
        own: Member,
        mut listed: Vec<Member>,
        calls: Arc<dyn Calls>,
        timing: Timing,
        state: watch::Receiver<Arc<SiteState>>,
    ) -> Shared {
        if !listed.iter().any(|member| member.name == own.name) {
            listed.push(own.clone());
        }
        Shared {
            site,
            timing,
            touched: Notify::new(),
            calls,
            started: Instant::now(),
            contacts: Mutex::new(Contacts::new(own.id(), timing.lease)),
            directory: Mutex::new(Directory::new(&listed)),
            group: OnceLock::new(),
            state,
            new_beside: Mutex::default(),
            own,
            listed,
        }
    }

    /// This node's time: since it started.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn contacts(&self) -> MutexGuard<'_, Contacts> {
        self.contacts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn directory(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The nodes that were without a past when they asked this one, since it started.
    pub(super) fn new_beside(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.new_beside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The group that this node is in; None: it is in none yet, and must not vote or hold entries.
    pub(super) fn group(&self) -> Option<GroupId> {
        self.group.get().copied()
    }

    /// Which founding its group goes back to; None: it does not know yet.
    pub(super) fn founding(&self) -> Option<Founding> {
        self.state.borrow().founding
    }

    /// From now on it is a member.
    pub(super) fn enter(&self, group: GroupId) {
        let entered = *self.group.get_or_init(|| group);
        assert_eq!(entered, group, "a node enters one group in its life");
    }

    /// Where the node is, as far as is known.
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
    ) -> Result<Answer, AskError> {
        let question = Question { group: self.group(), founding: self.founding(), request };
        let bytes = serde_json::to_vec(&question).expect("plain data becomes JSON");
        let node = || to.name.clone();
        let answer = timeout(within, self.calls.call(to, bytes))
            .await
            .map_err(|_| AskError::Silent { node: node(), within })??;
        match serde_json::from_slice(&answer) {
            Ok(Answer::Declined(cause)) => Err(AskError::Declined { node: node(), cause }),
            Ok(answer) => Ok(answer),
            Err(_) => Err(AskError::Unexpected { node: node() }),
        }
    }
}
