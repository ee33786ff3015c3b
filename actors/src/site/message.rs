//! What members of a group ask each other, as JSON.

use std::time::Duration;

use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};
use weft_core::site::contact::Grant;
use weft_core::site::founding::FoundingState;
use weft_core::site::{CommandVerdict, Founding, GroupId, Member, NodeId, SiteCommand, SiteState};

use super::Types;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Question {
    /// The asking node's group; None: it is in none yet.
    pub(super) group: Option<GroupId>,
    /// None: it does not know it yet.
    #[serde(default)]
    pub(super) founding: Option<Founding>,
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
    /// From a node that does not hear a leader and would become a candidate: does this one hear one?
    Led,
    /// From a node without a past, which says what its configuration names.
    Standing { asks: NodeId },
    /// To the leader.
    Order(Order),
}

/// What only the leader can do.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Order {
    Propose(SiteCommand),
    /// The state, with all that was agreed before the question.
    Read,
    /// A node without a past asks to be taken in.
    Admit(Member),
    /// A member says where it is; the leader says whether it still is one.
    Present(Member),
    /// Why nodes that were removed are members still.
    WhatKeepsRemoved,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    /// `stamp`: this node's own time, for its lease.
    Append {
        answer: AppendEntriesResponse<NodeId>,
        stamp: Duration,
    },
    Snapshot(InstallSnapshotResponse<NodeId>),
    Vote(VoteResponse<NodeId>),
    Led(bool),
    Standing(FoundingState),
    Verdict(CommandVerdict),
    State(SiteState),
    Admitted(GroupId),
    /// None: no removed node is a member.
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
    /// Ask again.
    #[error("{0}")]
    Busy(String),
    /// The asking node was removed from the site, and may only be a member once a configuration names it again.
    #[error("it was removed from the site")]
    Removed,
    /// Asking again does not help.
    #[error("{0}")]
    Never(String),
}
