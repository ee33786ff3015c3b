//! Who lives in all sites, and what each node says of itself, by gossip over UDP at the peer address' port.
//!
//! chitchat spreads what nodes say. What it sends goes through [`socket`], sealed and in datagrams that every
//! path carries; who lives is decided by `weft_core::gossip::roll`, from the beats that arrive.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use weft_actors::task;
use weft_core::gossip::roll::{Conflict, Members, Place};
use weft_core::gossip::said::NodeAnnouncement;

use self::keys::KeySource;
use self::socket::Wire;

pub mod keys;
mod run;
mod seeds;
mod socket;
#[cfg(test)]
mod tests;

/// Who this node is, and how it finds the others.
#[derive(Clone)]
pub struct GossipConfig {
    pub cluster: String,
    /// This node's id, unique in the whole deployment.
    pub node: String,
    /// Where it is; others reach it at `place.peer`, over TCP and UDP.
    pub place: Place,
    /// Greater at each start of the node: the time of its start in microseconds since the Unix epoch.
    pub generation: u64,
    /// Where it listens: the peer address.
    pub listen: SocketAddr,
    /// Where the configuration names that address, for errors, for example `sites.sh.nodes.sh-1.peer`.
    pub listen_key: String,
    /// `host:port` of all other configured nodes, as others reach them. One that is reached is enough.
    pub seeds: Vec<String>,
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

/// A node that takes part. Dropping it falls silent at once, which others notice after some two seconds;
/// [`Gossip::stop`] tells them.
#[derive(Debug)]
pub struct Gossip {
    address: SocketAddr,
    members: watch::Receiver<Arc<Members>>,
    conflicts: watch::Receiver<Option<Conflict>>,
    said: watch::Sender<NodeAnnouncement>,
    left_out: watch::Sender<BTreeSet<String>>,
    stopping: CancellationToken,
    task: JoinHandle<()>,
}

impl Gossip {
    /// Begins. Within a tokio runtime.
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
        let (said, to_say) = watch::channel(NodeAnnouncement::default());
        let (left_out, to_leave_out) = watch::channel(BTreeSet::new());
        let stopping = CancellationToken::new();
        let speaker = run::Speaker {
            config,
            address,
            wire,
            to_say,
            to_leave_out,
            members,
            conflicts,
            stopping: stopping.clone(),
        };
        let task = task::spawn(task::vital("gossip", speaker.run()));
        Gossip { address, members: members_seen, conflicts: conflicts_seen, said, left_out, stopping, task }
    }

    /// Where it listens: the port is known even if 0 was asked for.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Every node of any site that was heard of within a day, this one included once it takes part.
    pub fn members(&self) -> watch::Receiver<Arc<Members>> {
        self.members.clone()
    }

    /// Another node that lives under this node's id and began first; this one has to end then, with the
    /// conflict as its last line.
    pub fn conflicts(&self) -> watch::Receiver<Option<Conflict>> {
        self.conflicts.clone()
    }

    /// What all others shall know of this node; replaces what it said before.
    pub fn say(&self, said: NodeAnnouncement) {
        self.said.send_if_modified(|known| {
            let is_new = *known != said;
            *known = said;
            is_new
        });
    }

    /// These nodes are not among the members any more, dead or alive: they were removed. Replaces what was left out
    /// before.
    pub fn leave_out(&self, nodes: &BTreeSet<String>) {
        self.left_out.send_if_modified(|known| {
            let is_new = known != nodes;
            known.clone_from(nodes);
            is_new
        });
    }

    /// Tells the others that this node ends, and ends within a second.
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
