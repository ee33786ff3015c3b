//! Detects which nodes of all sites are alive, and spreads each node's announced state. It uses gossip over
//! UDP, on the port of the peer address.
//!
//! The crate chitchat spreads the state. Its messages go through [`socket`], which authenticates them and
//! splits them into datagrams that are small enough for any network. `weft_core::cluster::gossip::liveness` decides which
//! nodes are alive, from the heartbeats that arrive.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use weft_actors::task;
use weft_core::cluster::gossip::announcement::NodeAnnouncement;
use weft_core::cluster::gossip::liveness::{DuplicateNodeId, Members, NodeLocation};

use self::keys::KeySource;
use self::socket::Wire;

mod fence;
pub mod keys;
mod run;
mod seeds;
mod socket;
#[cfg(test)]
mod tests;

/// This node's identity, and how it finds the other nodes.
#[derive(Clone)]
pub struct GossipConfig {
    pub cluster: String,
    /// This node's id, unique in the whole deployment.
    pub node: String,
    /// The node's site and addresses. Other nodes reach it at `place.peer`, over TCP and UDP.
    pub place: NodeLocation,
    /// The node's start time in microseconds since the Unix epoch. It must be greater at each start.
    pub generation: u64,
    /// The peer address on which the node listens.
    pub listen: SocketAddr,
    /// The configuration key of that address, for error messages, such as `sites.sh.nodes.sh-1.peer`.
    pub listen_key: String,
    /// The `host:port` of every other configured node. Reaching one of them is enough.
    pub seeds: Vec<String>,
    /// The sites behind a message broker, to which nothing is sent.
    pub brokered_sites: BTreeSet<String>,
    pub keys: Arc<dyn KeySource>,
}

/// The node cannot take part in gossip.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    #[error(
        "config key {key}: the UDP port of {address} is in use; stop the program that uses it, or choose another port"
    )]
    InUse { key: String, address: SocketAddr },
    #[error(
        "config key {key}: cannot listen on {address} for gossip (UDP): {cause}; choose an address of this \
         machine"
    )]
    Bind { key: String, address: SocketAddr, cause: io::Error },
}

/// This node's running gossip. Dropping it stops it at once, which other nodes notice after about two
/// seconds. [`Gossip::stop`] notifies them instead.
#[derive(Debug)]
pub struct Gossip {
    address: SocketAddr,
    members: watch::Receiver<Arc<Members>>,
    conflicts: watch::Receiver<Option<DuplicateNodeId>>,
    announcement: watch::Sender<NodeAnnouncement>,
    left_out: watch::Sender<BTreeSet<String>>,
    stopping: CancellationToken,
    task: JoinHandle<()>,
}

impl Gossip {
    /// Starts gossip. It must be called within a tokio runtime.
    ///
    /// # Errors
    /// The port is in use, or the address is not this machine's.
    pub fn start(config: GossipConfig) -> Result<Gossip, GossipError> {
        let bound = std::net::UdpSocket::bind(config.listen).and_then(|socket| {
            socket.set_nonblocking(true)?;
            UdpSocket::from_std(socket)
        });
        let socket = bound.map_err(|cause| match cause.kind() {
            io::ErrorKind::AddrInUse => {
                GossipError::InUse { key: config.listen_key.clone(), address: config.listen }
            }
            _ => GossipError::Bind { key: config.listen_key.clone(), address: config.listen, cause },
        })?;
        let address = socket.local_addr().unwrap_or(config.listen);
        Ok(Gossip::over(Arc::new(socket), address, config))
    }

    fn over(wire: Arc<dyn Wire>, address: SocketAddr, config: GossipConfig) -> Gossip {
        let (members, members_seen) = watch::channel(Arc::default());
        let (conflicts, conflicts_seen) = watch::channel(None);
        let (announcement, to_say) = watch::channel(NodeAnnouncement::default());
        let (left_out, to_leave_out) = watch::channel(BTreeSet::new());
        let stopping = CancellationToken::new();
        let wire = fence::FencedWire::new(wire, config.brokered_sites.clone());
        let gossip_task = run::GossipTask {
            config,
            address,
            wire,
            to_say,
            to_leave_out,
            members,
            conflicts,
            stopping: stopping.clone(),
        };
        let task = task::spawn(task::vital("gossip", gossip_task.run()));
        Gossip {
            address,
            members: members_seen,
            conflicts: conflicts_seen,
            announcement,
            left_out,
            stopping,
            task,
        }
    }

    /// Returns the listening address, with the actual port if port 0 was requested.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns every node of any site that was seen within the last day, including this one once it has
    /// joined.
    pub fn members(&self) -> watch::Receiver<Arc<Members>> {
        self.members.clone()
    }

    /// Reports another live node that has this node's id and started earlier. This node must then exit, with
    /// the conflict as its error.
    pub fn conflicts(&self) -> watch::Receiver<Option<DuplicateNodeId>> {
        self.conflicts.clone()
    }

    /// Replaces the state that this node announces to all others.
    pub fn say(&self, announcement: NodeAnnouncement) {
        self.announcement.send_if_modified(|known| {
            let is_new = *known != announcement;
            *known = announcement;
            is_new
        });
    }

    /// Excludes these removed nodes from the members, whether they are dead or alive. It replaces the
    /// previous set.
    pub fn leave_out(&self, nodes: &BTreeSet<String>) {
        self.left_out.send_if_modified(|known| {
            let is_new = known != nodes;
            known.clone_from(nodes);
            is_new
        });
    }

    /// Notifies the other nodes that this node is leaving, and stops within a second.
    pub async fn stop(mut self) {
        self.stopping.cancel();
        if let Err(cause) = (&mut self.task).await {
            tracing::error!(%cause, "gossip failed while the node was stopping");
        }
    }
}

impl Drop for Gossip {
    fn drop(&mut self) {
        self.task.abort();
    }
}
