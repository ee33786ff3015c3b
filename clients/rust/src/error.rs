//! Why reading ends, and why it goes on at another node.

use std::time::Duration;

use serde::Deserialize;

/// What no retry mends. `detail` says why, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The database has lost transactions that were read, as when a replica without them was promoted.
    #[error("{detail}")]
    Lost { detail: String, position: Option<String> },
    /// The position is older than all history. `position` is the oldest there is.
    #[error("{detail}")]
    TooOld { detail: String, position: Option<String> },
    /// The next transaction cannot be given. `position`, if there is one, is behind it.
    #[error("{detail}")]
    Unreadable { detail: String, position: Option<String> },
    /// The query is bad, the token unknown or not allowed, or there is no such feed: see the HTTP `status`.
    #[error("{detail}")]
    Refused { status: u16, detail: String },
    /// No node has served for [`give_up_after`](crate::Feed::give_up_after). `position` is the last reached.
    #[error("no node serves the feed: {detail}")]
    Unreachable { detail: String, position: Option<String> },
    /// A setting of the [`Feed`](crate::Feed) cannot be right. No node was asked.
    #[error("{setting}: {detail}")]
    Invalid { setting: &'static str, detail: String },
}

/// This node cannot serve now, but another may.
#[derive(Debug)]
pub(crate) struct NodeFailure {
    pub detail: String,
    /// None where the node did not answer.
    pub status: Option<u16>,
    pub retry_after: Duration,
}

/// Why an answer is over.
#[derive(Debug)]
pub(crate) enum Ending {
    Retry(NodeFailure),
    Final(Error),
}

impl Ending {
    pub fn broken(detail: impl Into<String>) -> Self {
        Self::Retry(NodeFailure { detail: detail.into(), status: None, retry_after: Duration::ZERO })
    }
}

impl From<reqwest::Error> for Ending {
    fn from(error: reqwest::Error) -> Self {
        // The outer ones say only that a request failed.
        let mut cause: &dyn std::error::Error = &error;
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        Self::broken(cause.to_string())
    }
}

/// What the body of a refusal (RFC 9457) and an `ERROR` line have in common.
#[derive(Default, Deserialize)]
pub(crate) struct Problem {
    detail: Option<String>,
    position: Option<String>,
}

impl Problem {
    pub fn ending(self, status: u16, retry_after: Duration) -> Ending {
        let (detail, position) =
            (self.detail.unwrap_or_else(|| format!("HTTP status {status}")), self.position);
        match status {
            // 408 and 429 are a load balancer's words for "not now". A 404 may be of a node that is a
            // moment behind.
            404 | 408 | 429 | 500.. => {
                Ending::Retry(NodeFailure { detail, status: Some(status), retry_after })
            }
            409 => Ending::Final(Error::Lost { detail, position }),
            410 => Ending::Final(Error::TooOld { detail, position }),
            422 => Ending::Final(Error::Unreadable { detail, position }),
            _ => Ending::Final(Error::Refused { status, detail }),
        }
    }
}
