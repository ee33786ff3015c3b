//! The ports through which a node reaches other nodes: streaming connections, and request-reply calls.

use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::cluster::site::Member;
use weft_core::transport::link::message::{FromClient, FromServer, Hello};

/// Connects to other nodes.
pub trait Peers: Send + Sync {
    /// Connects and sends the hello. The server's reply is the first message received.
    fn connect(&self, address: String, hello: Hello)
    -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>>;

    /// What timeouts must add for each round trip to this address. It is zero unless the node is behind a message broker.
    fn delay_max(&self, _address: &str) -> Duration {
        Duration::ZERO
    }
}

/// One connection of the peer link, from the connecting side.
pub trait PeerStream: Send {
    /// The next message. Cancel-safe.
    fn receive(&mut self) -> BoxFuture<'_, Result<FromServer, PeerError>>;
    fn send(&mut self, message: FromClient) -> BoxFuture<'_, Result<(), PeerError>>;
    /// The bytes received so far, including those of an incomplete message. They show that a peer which sends
    /// a long message over a slow link is alive. It is 0 if the stream does not count.
    fn bytes_received(&self) -> u64 {
        0
    }
}

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum PeerError {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Refused(String),
}

/// Why a call got no reply.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum CallError {
    /// The node was not reached, so the request had no effect.
    #[error("{0}")]
    Unheard(String),
    /// The node may have received the request.
    #[error("{0}")]
    Unanswered(String),
}

/// Sends requests to other nodes. Each request has one reply.
pub trait Calls: Send + Sync {
    /// Sends a request, which the other node's [`CallHandler`] handles. The request and the reply may each have
    /// up to 64 MiB. A request may arrive twice. Dropping the future abandons the call.
    ///
    /// # Errors
    /// No reply came within some seconds, or the node accepts no calls.
    fn call<'a>(&'a self, to: &'a Member, question: Vec<u8>) -> BoxFuture<'a, Result<Vec<u8>, CallError>>;
    /// Like `call`, for a reply that may take up to a minute.
    fn call_patiently<'a>(
        &'a self,
        to: &'a Member,
        question: Vec<u8>,
    ) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        self.call(to, question)
    }
}

/// Handles the requests of other nodes.
pub trait CallHandler: Send + Sync {
    fn answer(&self, question: Vec<u8>) -> BoxFuture<'_, Vec<u8>>;
}
