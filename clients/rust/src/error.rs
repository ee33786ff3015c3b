//! The client's errors: those that it returns to the caller, and those after which it tries another node.

use std::time::Duration;

use serde::Deserialize;

/// An error that retrying cannot fix. `detail` says what happened and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The database has lost transactions that were read, as when a replica without them was promoted.
    #[error("{detail}")]
    Lost { detail: String, position: Option<String> },
    /// The position is older than all history. `position` is the oldest available one.
    #[error("{detail}")]
    TooOld { detail: String, position: Option<String> },
    /// The next transaction cannot be sent. `position`, if present, is the position after it.
    #[error("{detail}")]
    Unreadable { detail: String, position: Option<String> },
    /// The request is invalid, the token is unknown or not authorized, or the feed does not exist. See the
    /// HTTP `status`.
    #[error("{detail}")]
    Refused { status: u16, detail: String },
    /// No node has served the feed for [`give_up_after`](crate::Feed::give_up_after). `position` is the last
    /// one that was reached.
    #[error("no node serves the feed: {detail}")]
    Unreachable { detail: String, position: Option<String> },
    /// A setting of the [`Feed`](crate::Feed) is invalid. No request was sent.
    #[error("{setting}: {detail}")]
    Invalid { setting: &'static str, detail: String },
}

/// This node cannot serve now, but another may.
#[derive(Debug)]
pub(crate) struct NodeFailure {
    pub detail: String,
    /// The HTTP status, or `None` if the node did not respond.
    pub status: Option<u16>,
    pub retry_after: Duration,
}

/// Why a response stream ended.
#[derive(Debug)]
pub(crate) enum StreamEnd {
    Retry(NodeFailure),
    Final(Error),
}

impl StreamEnd {
    pub fn broken(detail: impl Into<String>) -> Self {
        Self::Retry(NodeFailure { detail: detail.into(), status: None, retry_after: Duration::ZERO })
    }
}

impl From<reqwest::Error> for StreamEnd {
    fn from(error: reqwest::Error) -> Self {
        // The outer errors say only that a request failed.
        let mut cause: &dyn std::error::Error = &error;
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        Self::broken(cause.to_string())
    }
}

/// The fields that an error response (RFC 9457) and an `ERROR` line have in common.
#[derive(Default, Deserialize)]
pub(crate) struct Problem {
    detail: Option<String>,
    position: Option<String>,
}

impl Problem {
    pub fn ending(self, status: u16, retry_after: Duration) -> StreamEnd {
        let (detail, position) =
            (self.detail.unwrap_or_else(|| format!("HTTP status {status}")), self.position);
        match status {
            // A load balancer sends 408 and 429 for temporary failures. A 404 may come from a node that does
            // not know the feed yet.
            404 | 408 | 429 | 500.. => {
                StreamEnd::Retry(NodeFailure { detail, status: Some(status), retry_after })
            }
            409 => StreamEnd::Final(Error::Lost { detail, position }),
            410 => StreamEnd::Final(Error::TooOld { detail, position }),
            422 => StreamEnd::Final(Error::Unreadable { detail, position }),
            _ => StreamEnd::Final(Error::Refused { status, detail }),
        }
    }
}
