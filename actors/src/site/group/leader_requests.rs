//! Lets any node propose a command or read the site's state. The request is forwarded to the leader, and
//! retried until it succeeds or times out.

use std::time::Duration;

use openraft::error::{ClientWriteError, RaftError};
use tokio::time::{Instant, timeout};
use weft_core::cluster::site::{CommandVerdict, Member, SiteCommand, SiteState};

use super::{Group, is_leader};
use crate::site::message::{Declined, GroupReply, Order, Request};
use crate::site::shared::AskError;

/// The timeout of one attempt.
const ATTEMPT_MAX: Duration = Duration::from_secs(2);
/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// A request to the leader has failed. A command may still take effect later.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OrderError {
    #[error(
        "the nodes of site {site} did not agree in time: {last}; a majority of them must be running and \
         able to reach each other, so check `weft status` and repeat the command"
    )]
    NoLeader { site: String, last: String },
    #[error("{0}")]
    Refused(String),
    /// A majority of the site lost its disks while this node was down, and bootstrapped a new group.
    #[error(
        "node {node} belongs to another Raft group of site {site}, which was created separately from this \
         node's group; if that other group is the correct one, stop this node, delete the file raft in its \
         data directory, and start it again"
    )]
    OtherGroup { site: String, node: String },
    /// This node has asked to be a member, but was removed.
    #[error("node {0} was removed from its site")]
    Removed(String),
}

impl Group {
    /// Has the group carry out a command, and returns the result. Retries may propose it more than once,
    /// which has the same effect as once.
    ///
    /// # Errors
    /// No leader was reached in time.
    pub async fn propose(&self, command: SiteCommand) -> Result<CommandVerdict, OrderError> {
        match self.on_leader(Order::Propose(command)).await? {
            GroupReply::Verdict(verdict) => Ok(verdict),
            _ => Err(unexpected()),
        }
    }

    /// Returns the state, including everything that was agreed before this call.
    ///
    /// # Errors
    /// No leader was reached in time.
    pub async fn read(&self) -> Result<SiteState, OrderError> {
        match self.on_leader(Order::Read).await? {
            GroupReply::State(state) => Ok(state),
            _ => Err(unexpected()),
        }
    }

    /// Returns why removed nodes are still members and what to do, or `None` if none is.
    ///
    /// # Errors
    /// No leader was reached in time.
    pub async fn what_keeps_removed(&self) -> Result<Option<String>, OrderError> {
        match self.on_leader(Order::WhatKeepsRemoved).await? {
            GroupReply::KeepsRemoved(why) => Ok(why),
            _ => Err(unexpected()),
        }
    }

    /// Finds the leader and has it carry out the request. It retries until that succeeds or the time is up.
    pub(super) async fn on_leader(&self, order: Order) -> Result<GroupReply, OrderError> {
        let shared = &self.0.shared;
        let deadline = Instant::now() + shared.timing.order_max;
        let (mut hint, mut last) = (None, "the site has no leader".to_owned());
        let mut apart = None;
        for turn in 0.. {
            if let Some(to) = hint.take().or_else(|| self.who_may_lead(turn)) {
                let answer = if to.name == shared.own.name {
                    let node = to.name;
                    match self.lead(order.clone()).await {
                        GroupReply::Declined(cause) => Err(AskError::Declined { node, cause }),
                        answer => Ok(answer),
                    }
                } else {
                    shared.ask(&to, Request::Order(order.clone()), ATTEMPT_MAX).await
                };
                match answer {
                    Ok(answer) => return Ok(answer),
                    Err(AskError::Declined { cause: Declined::Never(cause), .. }) => {
                        return Err(OrderError::Refused(cause));
                    }
                    Err(AskError::Declined { cause: Declined::Removed, .. }) => {
                        return Err(OrderError::Removed(shared.own.name.clone()));
                    }
                    Err(AskError::Declined { cause: Declined::NotLeader { leader }, .. }) => hint = leader,
                    Err(AskError::Declined { cause: Declined::OtherGroup, node }) => apart = Some(node),
                    Err(cause) => last = cause.to_string(),
                }
            }
            if Instant::now() + PAUSE >= deadline {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        let site = shared.site.clone();
        Err(match apart {
            Some(node) => OrderError::OtherGroup { site, node },
            None => OrderError::NoLeader { site, last },
        })
    }

    /// The node to ask next. It alternates between the known leader and the other nodes, which may know a
    /// newer one.
    fn who_may_lead(&self, turn: usize) -> Option<Member> {
        let shared = &self.0.shared;
        let leader = self.0.raft.metrics().borrow().current_leader;
        if let Some(leader) = leader.filter(|_| turn.is_multiple_of(2)) {
            return shared.member(leader);
        }
        let mut others = shared.directory().all();
        others.retain(|member| member.name != shared.own.name);
        (!others.is_empty()).then(|| others.swap_remove(turn / 2 % others.len()))
    }

    /// Carries out an order on the leader.
    pub(super) async fn lead(&self, order: Order) -> GroupReply {
        if !is_leader(&self.0.raft.metrics().borrow()) {
            return GroupReply::Declined(self.not_leader());
        }
        let done = async {
            match order {
                Order::Propose(command) => self.write(command).await,
                Order::Read => self.read_here().await,
                Order::Admit(member) => self.admit(member).await,
                Order::Present(member) => self.present(member).await,
                Order::WhatKeepsRemoved => self.keeps_removed(),
            }
        };
        let late = || {
            Err(Declined::Busy(
                "it is the leader, but a majority of the site's nodes does not respond to it".to_owned(),
            ))
        };
        timeout(ATTEMPT_MAX, done).await.unwrap_or_else(|_| late()).unwrap_or_else(GroupReply::Declined)
    }

    pub(super) fn not_leader(&self) -> Declined {
        let shared = &self.0.shared;
        let leader =
            self.0.raft.metrics().borrow().current_leader.filter(|leader| *leader != shared.own.id());
        Declined::NotLeader { leader: leader.and_then(|leader| shared.member(leader)) }
    }

    async fn write(&self, command: SiteCommand) -> Result<GroupReply, Declined> {
        match self.0.raft.client_write(command).await {
            Ok(written) => Ok(GroupReply::Verdict(written.data)),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(self.not_leader()),
            Err(cause) => Err(Declined::Busy(cause.to_string())),
        }
    }

    async fn read_here(&self) -> Result<GroupReply, Declined> {
        if !self.has_applied_inherited_log(&self.0.raft.metrics().borrow()) {
            return Err(Declined::Busy(
                "it has just started, and a majority of the site's nodes has not responded to it yet"
                    .to_owned(),
            ));
        }
        match self.0.raft.ensure_linearizable().await {
            Ok(_) => Ok(GroupReply::State(SiteState::clone(&self.0.state.borrow()))),
            Err(cause) => Err(Declined::Busy(cause.to_string())),
        }
    }
}

fn unexpected() -> OrderError {
    OrderError::Refused(
        "the leader sent an unexpected reply; run the same release of Weft on all nodes".to_owned(),
    )
}
