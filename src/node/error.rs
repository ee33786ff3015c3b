//! The error with which `weft node` exits when it cannot start, or does not stop cleanly.

use weft_actors::ports::{BufferError, StoreError};
use weft_actors::site::GroupError;
use weft_core::cluster::gossip::liveness::DuplicateNodeId;

use crate::admin::AdminError;
use crate::config::ConfigError;
use crate::error::Failure;
use crate::gossip::GossipError;
use crate::peer::listener::ListenError;
use weft_storage::data::DataError;

/// Why a node did not start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Data(#[from] DataError),
    #[error(transparent)]
    Buffer(#[from] BufferError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Gossip(#[from] GossipError),
    #[error(transparent)]
    Group(#[from] GroupError),
    /// Another running node has the same id as this one.
    #[error("{0}")]
    Twin(Box<DuplicateNodeId>),
    #[error(transparent)]
    Broken(#[from] weft_actors::task::BrokenTask),
    #[error("{0}")]
    NotReady(String),
    #[error("the node cannot install its handlers for SIGTERM and SIGINT: {0}")]
    Signals(#[from] std::io::Error),
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Failure {
        match error {
            NodeError::Config(error) => Failure::Config(error),
            other => Failure::Failed(other.to_string()),
        }
    }
}
