//! Why a reader of a feed gets no further.

use serde::{Deserialize, Serialize};

use super::position::FeedPosition;
use crate::stop::StopCode;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct FeedError {
    pub kind: FeedErrorKind,
    /// One line: what, and what to do. It names no server and no value, as readers get it.
    pub detail: String,
    /// Where the reader could go on, at the price of what it misses.
    pub position: Option<Box<FeedPosition>>,
    /// The `detail` without its advice for HTTP readers, if it has any. It is not sent to other nodes.
    #[serde(skip)]
    pub without_advice: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedErrorKind {
    NoSuchFeed,
    /// The position is one of another instance.
    Foreign,
    /// The database does not have what the reader has read.
    Lost,
    /// The position is older than all history.
    TooOld,
    /// The next transaction cannot be given as lines.
    Unreadable,
    /// Ask again, or another node.
    Unavailable,
    /// It takes the database: ask the node that serves the instance.
    Elsewhere,
}

impl FeedErrorKind {
    /// The status of HTTP.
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

    /// The code of a feed whose sink gets no further for this.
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

    /// Whether it may pass by itself.
    pub const fn passes(self) -> bool {
        self.code() == 503
    }

    pub fn error(self, detail: impl Into<String>) -> FeedError {
        FeedError { kind: self, detail: detail.into(), position: None, without_advice: None }
    }
}

impl FeedError {
    #[must_use]
    pub fn going_on_at(self, position: FeedPosition) -> FeedError {
        FeedError { position: Some(Box::new(position)), ..self }
    }

    /// Adds a sentence that only a reader over HTTP can follow.
    #[must_use]
    pub fn with_reader_advice(self, advice: &str) -> FeedError {
        FeedError { detail: format!("{}. {advice}", self.detail), without_advice: Some(self.detail), ..self }
    }

    /// What happened, for a sink, whose operator needs other advice than a reader.
    pub fn cause(&self) -> &str {
        self.without_advice.as_deref().unwrap_or(&self.detail)
    }
}

/// The error for a reader whose node has closed its history.
pub fn reconfigured() -> FeedError {
    FeedErrorKind::Elsewhere
        .error("this node is shutting down or loading a new configuration. Try again, or try another node")
}
