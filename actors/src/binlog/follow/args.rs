//! The arguments of the follower actor, which copies an instance's history from the node that serves it.

use std::sync::Arc;

use tokio::sync::watch;

use crate::binlog::args::ReplicatorArgs;
use crate::ports::{Peers, WatermarkStore};

pub struct FollowerArgs {
    /// The arguments of the instance's replicator on this node. The two actors write the same buffer, ledger,
    /// store and shared state, so they never run at the same time.
    pub capture: Arc<ReplicatorArgs>,
    /// Stores the watermarks of the directions into the instance.
    pub watermarks: Arc<dyn WatermarkStore>,
    pub peers: Arc<dyn Peers>,
    /// The peer address of the node that serves the instance, or `None` if no node does. A change closes the
    /// current connection.
    pub master: watch::Receiver<Option<String>>,
    pub cluster: String,
    /// The name of this node.
    pub node: String,
    /// The most bytes that may be in transit to this node.
    pub window_bytes: u64,
}
