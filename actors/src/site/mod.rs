//! The Raft group of a site. Its nodes agree on one [`SiteState`](weft_core::site::SiteState), and the leader
//! decides which node serves each instance.
//!
//! [`Group`] is the whole public interface, and hides openraft. Members communicate through the port
//! [`Calls`](crate::ports::Calls), and keep their log on a [`RaftDisk`]. A node may act on the agreed state
//! only while [`Group::has_lease`] is true. A node that is cut off or suspended loses its lease before the
//! leader gives its work to another node.

mod directory;
mod group;
mod log;
mod machine;
mod message;
mod network;
pub mod ports;
mod shared;
#[cfg(test)]
mod tests;
mod timing;

pub use group::coordinator::GatherFacts;
pub use group::order::OrderError;
pub use group::{Group, GroupArgs, GroupError, GroupView, HeardOf, removed_line};
pub use ports::{BEGIN_LOG_ANEW, DiskChange, RaftDisk};
pub use timing::Timing;

use std::io::Cursor;

use weft_core::site::{CommandVerdict, Member, NodeId, SiteCommand};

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
