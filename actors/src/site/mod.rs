//! The Raft group of a site. Its nodes agree on one [`SiteState`](weft_core::cluster::site::SiteState), and the leader
//! decides which node serves each instance.
//!
//! [`Group`] is the whole public interface, and hides openraft. Members communicate through the port
//! [`Calls`](crate::ports::Calls), and keep their log on a [`RaftDisk`]. A node may act on the agreed state
//! only while [`Group::has_lease`] is true. A node that is cut off or suspended loses its lease before the
//! leader gives its work to another node.

mod directory;
mod group;
mod log;
mod message;
mod network;
pub mod ports;
mod shared;
mod state_machine;
#[cfg(test)]
mod tests;
mod timing;

pub use group::coordinator::GatherFacts;
pub use group::leader_requests::OrderError;
pub use group::{GossipedNodes, Group, GroupArgs, GroupError, GroupView, removed_line};
pub use ports::{DiskChange, RESET_LOG_ADVICE, RaftDisk};
pub use timing::Timing;

use std::io::Cursor;

use weft_core::cluster::site::{CommandVerdict, Member, NodeId, SiteCommand};

openraft::declare_raft_types!(
    /// The types with which openraft is configured.
    pub(crate) Types:
        D = SiteCommand,
        R = CommandVerdict,
        NodeId = NodeId,
        Node = Member,
        Entry = openraft::Entry<Types>,
        SnapshotData = Cursor<Vec<u8>>,
);

type Raft = openraft::Raft<Types>;
type RaftMetrics = openraft::RaftMetrics<NodeId, Member>;
type LogId = openraft::LogId<NodeId>;
type StorageError = openraft::StorageError<NodeId>;
