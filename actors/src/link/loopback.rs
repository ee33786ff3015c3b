//! Connects a node to itself through an in-memory pipe. Two instances of one site may have a channel between
//! them, and the same node may serve both.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::transport::link::message::Hello;

use super::client::Connection;
use super::server::LinkServer;
use crate::ports::{PeerError, PeerStream, Peers};
use crate::task;

/// The capacity of the pipe.
const PIPE_BYTES: usize = 256 << 10;

/// Calls the node itself without a socket, and all others by `outward`.
pub struct LoopbackPeers {
    own_address: String,
    server: OnceLock<LinkServer>,
    outward: Arc<dyn Peers>,
}

impl LoopbackPeers {
    /// `own_address` is this node's peer address.
    pub fn new(own_address: String, outward: Arc<dyn Peers>) -> Arc<LoopbackPeers> {
        Arc::new(LoopbackPeers { own_address, server: OnceLock::new(), outward })
    }

    /// Sets the server that handles the node's connections to itself. Call it only once.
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
        // The name is changed, because the server refuses a peer that has its own name.
        let hello = Hello { node: format!("{} itself", hello.node), ..hello };
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        let server = server.clone();
        async move {
            // The task ends when the stream is closed.
            task::spawn(async move { server.serve(far).await });
            Ok(Box::new(Connection::open(near, &hello).await?) as Box<dyn PeerStream>)
        }
        .boxed()
    }

    fn delay_max(&self, address: &str) -> Duration {
        self.outward.delay_max(address)
    }
}
