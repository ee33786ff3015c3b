//! Connects this node to the other nodes of the cluster. The transport itself is in [`crate::peer`] and
//! [`crate::gossip`].
//!
//! | Module | Purpose |
//! |---|---|
//! | `announce` | Announces this node's state through gossip. |
//! | `brokers` | Reaches the sites behind message brokers. |
//! | `forward` | Routes a request about an instance to the node that can handle it. |
//! | `global` | Requests to the node that merges a global binlog. |
//! | `join` | Joins the gossip and the site's Raft group. |
//! | `keys` | Provides the keys that protect gossip. |
//! | `remote_queries` | Runs read-only queries for other nodes. |

pub mod announce;
pub mod brokers;
pub mod forward;
pub mod global;
pub mod join;
pub mod keys;
pub mod remote_queries;
