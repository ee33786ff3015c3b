//! Why a capture ends.

use std::fmt::Display;

use weft_core::buffer::frame::FrameError;
use weft_core::capture::EngineError;
use weft_core::stop::{Reason, StopCode};

use crate::ports::{BufferError, SourceError, StoreError};

/// Why a capture ended. All are tried again; [`CaptureError::reason`] says what a person must do.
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
    /// What was held is set back, and capture begins where the instance says.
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

    /// Whether another node would get on, as the fault is in this one or in what it keeps.
    pub fn is_of_this_node(&self) -> bool {
        matches!(self, CaptureError::Buffer(_) | CaptureError::Store(_) | CaptureError::Task(_))
    }

    /// Whether only a node would get on that had come further.
    pub fn lacks_history(&self) -> bool {
        matches!(self, CaptureError::Source(SourceError::Purged(_)))
    }

    /// Whether it does not come right by itself: the channels that read from here stop with it.
    pub fn needs_a_person(&self) -> bool {
        match self {
            CaptureError::Source(SourceError::Unreachable(_))
            | CaptureError::Moved(_)
            | CaptureError::Overtaken(_)
            // A disk that is full or fails: whoever sees to it need not tell this node.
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
