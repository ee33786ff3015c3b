//! Keeps gossip away from the nodes behind a message broker. A third site that reaches them directly may name them, but
//! their addresses mean nothing in this node's network.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::cluster::gossip::liveness::Members;

use super::socket::Wire;

/// A socket that discards the datagrams for some sites.
pub(super) struct FencedWire {
    wire: Arc<dyn Wire>,
    sites: BTreeSet<String>,
    fenced: RwLock<BTreeSet<SocketAddr>>,
}

impl FencedWire {
    pub(super) fn new(wire: Arc<dyn Wire>, sites: BTreeSet<String>) -> Arc<FencedWire> {
        Arc::new(FencedWire { wire, sites, fenced: RwLock::default() })
    }

    /// Learns the addresses of the sites' nodes.
    pub(super) fn update(&self, members: &Members) {
        let addresses = |are_behind: bool| {
            let chosen =
                members.values().filter(|member| self.sites.contains(&member.place.site) == are_behind);
            chosen.map(|member| member.run.address).collect::<BTreeSet<_>>()
        };
        // A node that is reached directly may have the same private address.
        *self.fenced.write().unwrap_or_else(PoisonError::into_inner) = &addresses(true) - &addresses(false);
    }
}

impl Wire for FencedWire {
    fn receive<'a>(&'a self, buffer: &'a mut [u8]) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        self.wire.receive(buffer)
    }

    fn send<'a>(&'a self, to: SocketAddr, datagram: &'a [u8]) -> BoxFuture<'a, io::Result<()>> {
        let is_fenced = self.fenced.read().unwrap_or_else(PoisonError::into_inner).contains(&to);
        if is_fenced { std::future::ready(Ok(())).boxed() } else { self.wire.send(to, datagram) }
    }
}
