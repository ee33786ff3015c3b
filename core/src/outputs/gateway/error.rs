//! Why the gateway cannot serve a read.

use serde::{Deserialize, Serialize};

/// Anybody on the internet may read the texts, so they never quote a database or name a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum GatewayError {
    #[error("{0}")]
    Invalid(String),
    #[error("this table requires a token")]
    Unauthorized,
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    TooLarge(String),
    /// The application or the user is at a limit. The client should retry later.
    #[error("{0}")]
    Limited(String),
    /// The client should keep its rows and retry.
    #[error("{0}")]
    Unavailable(String),
    #[error("the client needs a new snapshot (reason: {})", .0.label())]
    Reset(ResetReason),
}

impl GatewayError {
    pub fn unavailable(why: &str) -> GatewayError {
        GatewayError::Unavailable(why.to_owned())
    }
}

impl From<ResetReason> for GatewayError {
    fn from(reason: ResetReason) -> GatewayError {
        GatewayError::Reset(reason)
    }
}

/// Why a client must drop its rows and take a new snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResetReason {
    /// The offset was not issued for this application at this site.
    Offset,
    /// The claims, a membership, the rule or the requested shape has changed.
    Rules,
    /// The table had DDL, or a change that was logged without its full rows.
    Schema,
    /// The window no longer has the changes after the offset.
    Evicted,
    /// There are too many changes for one response.
    Backlog,
    /// The database has lost the offset's transaction, or the node has replaced its history.
    History,
}

impl ResetReason {
    pub const ALL: [ResetReason; 6] = [
        ResetReason::Offset,
        ResetReason::Rules,
        ResetReason::Schema,
        ResetReason::Evicted,
        ResetReason::Backlog,
        ResetReason::History,
    ];

    /// The value of the metrics' label `reason`.
    pub const fn label(self) -> &'static str {
        match self {
            ResetReason::Offset => "offset",
            ResetReason::Rules => "rules",
            ResetReason::Schema => "schema",
            ResetReason::Evicted => "evicted",
            ResetReason::Backlog => "backlog",
            ResetReason::History => "history",
        }
    }
}
