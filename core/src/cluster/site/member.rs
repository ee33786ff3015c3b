//! The identities of a site's Raft group and of its member nodes.

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// A node's id in Raft votes and logs. It is the XXH3 hash of its name, so all nodes compute the same id
/// without coordination.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub u64);

impl NodeId {
    /// The id of the node with this name, for example `sh-1`.
    pub fn of(name: &str) -> NodeId {
        NodeId(xxh3_64(name.as_bytes()))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A node of a site.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    /// The host and port at which other nodes reach it.
    pub peer: String,
    /// The failure domain. If it is empty, the node is in a domain of its own.
    pub zone: String,
}

impl Member {
    pub fn id(&self) -> NodeId {
        NodeId::of(&self.name)
    }
}

/// Identifies a group by the XXH3 hash of the members that bootstrapped it. Nodes ignore other groups,
/// because the logs of two diverged groups would overwrite each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GroupId(pub u64);

/// Distinguishes a group from an earlier one that nodes with the same names bootstrapped. A majority that
/// lost its disks bootstraps a second group, and the other nodes must not mix their log with it. The group's
/// first leader draws it at random.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct BootstrapId(pub u64);

impl GroupId {
    /// Returns the id of the group that these members bootstrap. Their order does not matter.
    pub fn bootstrapped_by(members: &[Member]) -> GroupId {
        let mut names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        names.sort_unstable();
        GroupId(xxh3_64(names.join("\n").as_bytes()))
    }
}
