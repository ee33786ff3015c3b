//! The requests and replies that the nodes of a site's Raft group exchange, as JSON.

use std::time::Duration;

use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};
use weft_core::cluster::site::bootstrap::BootstrapState;
use weft_core::cluster::site::lease::Grant;
use weft_core::cluster::site::{
    BootstrapId, CommandVerdict, GroupId, Member, NodeId, SiteCommand, SiteState,
};

use super::Types;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RequestEnvelope {
    /// The sender's group, or `None` if it has not joined one yet.
    pub(super) group: Option<GroupId>,
    /// The bootstrap id of that group, or `None` if the sender does not know it yet.
    #[serde(default)]
    pub(super) founding: Option<BootstrapId>,
    pub(super) request: Request,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// From the leader.
    Append { append: AppendEntriesRequest<Types>, grant: Option<Grant> },
    /// From the leader, to a node that is far behind.
    Snapshot(InstallSnapshotRequest<Types>),
    /// From a candidate.
    Vote(VoteRequest<NodeId>),
    /// From a node that hears no leader and wants to start an election. It asks whether the receiver hears
    /// one.
    Led,
    /// From a node without Raft state. It asks whether the receiver is new too, or is in a group.
    Standing { asks: NodeId },
    /// To the leader.
    Order(Order),
}

/// A request that only the leader can carry out.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Order {
    Propose(SiteCommand),
    /// Returns the state, including everything that was agreed before the request.
    Read,
    /// A node without Raft state asks to join.
    Admit(Member),
    /// A member reports its address, and the leader replies whether it is still a member.
    Present(Member),
    /// Asks why removed nodes are still members.
    WhatKeepsRemoved,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum GroupReply {
    /// `stamp` is the time on the replying node's clock, from which its lease is granted.
    Append {
        answer: AppendEntriesResponse<NodeId>,
        stamp: Duration,
    },
    Snapshot(InstallSnapshotResponse<NodeId>),
    Vote(VoteResponse<NodeId>),
    Led(bool),
    Standing(BootstrapState),
    Verdict(CommandVerdict),
    State(SiteState),
    Admitted(GroupId),
    /// It is `None` if no removed node is still a member.
    KeepsRemoved(Option<String>),
    Done,
    Declined(Declined),
}

/// Why a request was not served.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(super) enum Declined {
    #[error("it has not joined a Raft group yet")]
    NoGroup,
    #[error(
        "it belongs to another Raft group of this site; stop the node that has the wrong data, delete the \
         file raft in its data directory, and start it again"
    )]
    OtherGroup,
    #[error("it is not the leader")]
    NotLeader { leader: Option<Member> },
    /// A temporary failure. The sender should retry.
    #[error("{0}")]
    Busy(String),
    /// The asking node was removed from the site, and may only be a member once a configuration names it again.
    #[error("it was removed from the site")]
    Removed,
    /// A permanent failure.
    #[error("{0}")]
    Never(String),
}
