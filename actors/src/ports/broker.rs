//! The port through which a node reaches a message broker that it shares with other sites. Each node reads one queue.
//! The broker may reorder, duplicate, delay and lose messages.

use bytes::Bytes;
use futures::future::BoxFuture;

/// A broker, as one node sees it.
pub trait Broker: Send + Sync {
    /// Logs in, and creates this node's queue if it is missing.
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn BrokerSession>, BrokerError>>;
}

/// A connection to a broker. After an error, it is dropped and another one is opened.
pub trait BrokerSession: Send + Sync {
    /// Sends a message to the queue of the node `to`. It is not an error if that queue does not exist.
    fn send<'a>(&'a self, to: &'a str, message: Bytes) -> BoxFuture<'a, Result<(), BrokerError>>;

    /// Waits for messages in this node's queue. It may return none.
    fn receive(&self) -> BoxFuture<'_, Result<ReceivedMessages, BrokerError>>;

    /// Removes received messages from the queue.
    fn delete(&self, _handles: Vec<String>) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// How many calls of [`send`](Self::send) should run at a time.
    fn senders(&self) -> usize {
        1
    }

    /// How many calls of [`receive`](Self::receive) should run at a time.
    fn receivers(&self) -> usize {
        1
    }
}

/// Some messages from a node's queue.
#[derive(Debug, Default)]
pub struct ReceivedMessages {
    pub messages: Vec<Bytes>,
    /// What [`BrokerSession::delete`] needs to remove all of them. It is empty if the broker has done so already.
    pub handles: Vec<String>,
}

/// Why a broker cannot be used. Each message is one line without passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    /// The broker is down, or the network to it is.
    #[error("{0}")]
    Unreachable(String),
    /// An operator must change a setting or a permission.
    #[error("{0}")]
    Refused(String),
}
