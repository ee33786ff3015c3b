//! The way from a node to itself: two instances of one site may have a channel with each other, and one node may
//! serve both.

use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::link::message::Hello;

use super::client::Connection;
use super::server::LinkServer;
use crate::ports::{PeerError, PeerStream, Peers};
use crate::task;

/// What a connection holds before its reader takes it.
const PIPE_BYTES: usize = 256 << 10;

/// Calls the node itself without a socket, and all others by `outward`.
pub struct LoopbackPeers {
    own_address: String,
    server: OnceLock<LinkServer>,
    outward: Arc<dyn Peers>,
}

impl LoopbackPeers {
    /// `own_address` is where others call this node.
    pub fn new(own_address: String, outward: Arc<dyn Peers>) -> Arc<LoopbackPeers> {
        Arc::new(LoopbackPeers { own_address, server: OnceLock::new(), outward })
    }

    /// From now on the node can call itself, until its process ends. Said once.
    pub fn serve(&self, server: LinkServer) {
        let is_first = self.server.set(server).is_ok();
        debug_assert!(is_first, "a node has one server");
    }
}

impl Peers for LoopbackPeers {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        let Some(server) = self.server.get().filter(|_| address == self.own_address) else {
            return self.outward.connect(address, hello);
        };
        // Whoever else came with this node's name would be a second node of that name.
        let hello = Hello { node: format!("{} itself", hello.node), ..hello };
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        let server = server.clone();
        async move {
            // Ends with the stream.
            task::spawn(async move { server.serve(far).await });
            Ok(Box::new(Connection::open(near, &hello).await?) as Box<dyn PeerStream>)
        }
        .boxed()
    }
}
