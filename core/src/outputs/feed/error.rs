//! The errors that stop the reader of a feed, with their HTTP status codes and stop codes.

use serde::{Deserialize, Serialize};

use super::position::FeedPosition;
use crate::common::stop::StopCode;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct FeedError {
    pub kind: FeedErrorKind,
    /// One line that says what happened and what to do. Readers see it, so it names no server and no value.
    pub detail: String,
    /// A position at which the reader could continue, if it accepts missing some changes.
    pub position: Option<Box<FeedPosition>>,
    /// The `detail` without its advice for HTTP readers, if it has any. It is not sent to other nodes.
    #[serde(skip)]
    pub without_advice: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedErrorKind {
    NoSuchFeed,
    /// The position belongs to another instance.
    Foreign,
    /// The database no longer has transactions that the reader has read.
    Lost,
    /// The position is older than all history.
    TooOld,
    /// The next transaction cannot be encoded as lines.
    Unreadable,
    /// The reader should retry, or try another node.
    Unavailable,
    /// The request needs the database, so the reader should try the node that serves the instance.
    Elsewhere,
}

impl FeedErrorKind {
    /// Returns the HTTP status code.
    pub const fn code(self) -> u16 {
        match self {
            FeedErrorKind::NoSuchFeed => 404,
            FeedErrorKind::Foreign => 400,
            FeedErrorKind::Lost => 409,
            FeedErrorKind::TooOld => 410,
            FeedErrorKind::Unreadable => 422,
            FeedErrorKind::Unavailable | FeedErrorKind::Elsewhere => 503,
        }
    }

    /// Returns the stop code for a feed whose sink is stopped by this error.
    pub const fn stop_code(self) -> StopCode {
        match self {
            FeedErrorKind::Foreign | FeedErrorKind::Lost | FeedErrorKind::TooOld => {
                StopCode::FeedPositionLost
            }
            FeedErrorKind::Unreadable => StopCode::FeedChangeRejected,
            FeedErrorKind::NoSuchFeed | FeedErrorKind::Unavailable | FeedErrorKind::Elsewhere => {
                StopCode::NodeNotReady
            }
        }
    }

    /// Returns whether the error may clear without intervention.
    pub const fn is_transient(self) -> bool {
        self.code() == 503
    }

    pub fn error(self, detail: impl Into<String>) -> FeedError {
        FeedError { kind: self, detail: detail.into(), position: None, without_advice: None }
    }
}

impl FeedError {
    #[must_use]
    pub fn resumable_at(self, position: FeedPosition) -> FeedError {
        FeedError { position: Some(Box::new(position)), ..self }
    }

    /// Adds a sentence that only a reader over HTTP can follow.
    #[must_use]
    pub fn with_reader_advice(self, advice: &str) -> FeedError {
        FeedError { detail: format!("{}. {advice}", self.detail), without_advice: Some(self.detail), ..self }
    }

    /// Returns what happened without the advice for HTTP readers, because the operator of a sink needs
    /// different advice.
    pub fn cause(&self) -> &str {
        self.without_advice.as_deref().unwrap_or(&self.detail)
    }
}

/// The error for a reader whose node has closed its history.
pub fn reconfigured() -> FeedError {
    FeedErrorKind::Elsewhere
        .error("this node is shutting down or loading a new configuration. Try again, or try another node")
}
