//! The errors that end a capture. Their methods tell whether an operator is needed, and whether another node
//! could do better.

use std::fmt::Display;

use weft_core::capture::buffer::frame::FrameError;
use weft_core::capture::pipeline::EngineError;
use weft_core::common::stop::{Reason, StopCode};

use crate::ports::{BufferError, SourceError, StoreError};

/// Why a capture ended. Capture is retried after every error, and [`CaptureError::reason`] says what an
/// operator must do.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CaptureError {
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error(transparent)]
    Buffer(#[from] BufferError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{}", .0.reason())]
    Engine(#[from] EngineError),
    #[error("server {0} is no longer the instance's primary. Capture continues on the new primary")]
    Moved(u32),
    /// Another node has started a new epoch. This node's history was rolled back, and capture resumes at the
    /// start of that epoch.
    #[error("{0}")]
    Overtaken(Reason),
    #[error("{0}")]
    Stopped(Reason),
    #[error(
        "capture crashed on this node: {0}. Restart the node if it does not resume, and please report this \
         bug"
    )]
    Task(String),
}

impl CaptureError {
    pub fn reason(&self) -> Reason {
        match self {
            CaptureError::Source(error) => error.reason(),
            CaptureError::Engine(error) => error.reason(),
            CaptureError::Overtaken(reason) | CaptureError::Stopped(reason) => reason.clone(),
            CaptureError::Buffer(_) | CaptureError::Store(_) => {
                StopCode::NodeStorage.because(self.to_string())
            }
            CaptureError::Moved(_) => StopCode::DatabaseUnavailable.because(self.to_string()),
            CaptureError::Task(_) => StopCode::InternalError.because(self.to_string()),
        }
    }

    /// Something that this node has stored, or has received from the serving node, cannot be used.
    pub fn damaged(what: &str, cause: impl Display) -> CaptureError {
        CaptureError::Stopped(StopCode::NodeStorage.because(format!("{what} cannot be used: {cause}")))
    }

    /// Whether the fault is in this node or its data directory, so that another node could make progress.
    pub fn is_of_this_node(&self) -> bool {
        matches!(self, CaptureError::Buffer(_) | CaptureError::Store(_) | CaptureError::Task(_))
    }

    /// Whether the binlog is purged, so that only a node that has captured further could make progress.
    pub fn lacks_history(&self) -> bool {
        matches!(self, CaptureError::Source(SourceError::Purged(_)))
    }

    /// Whether the error needs an operator. The channels that read from the instance then stop too.
    pub fn needs_operator(&self) -> bool {
        match self {
            CaptureError::Source(SourceError::Unreachable(_))
            | CaptureError::Moved(_)
            | CaptureError::Overtaken(_)
            // Capture resumes by itself once a full or failing disk is fixed.
            | CaptureError::Buffer(BufferError::Write { .. })
            | CaptureError::Store(_) => false,
            CaptureError::Source(SourceError::Purged(_) | SourceError::Refused(_)) => true,
            CaptureError::Buffer(_)
            | CaptureError::Task(_)
            | CaptureError::Engine(_)
            | CaptureError::Stopped(_) => true,
        }
    }
}

impl From<FrameError> for CaptureError {
    fn from(error: FrameError) -> CaptureError {
        CaptureError::damaged("a transaction in the event buffer", error)
    }
}

impl From<tokio::task::JoinError> for CaptureError {
    fn from(error: tokio::task::JoinError) -> CaptureError {
        CaptureError::Task(error.to_string())
    }
}
