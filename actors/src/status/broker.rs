//! The state of a node's connection to a message broker, in `GET /v1/status`.

use serde::{Deserialize, Serialize};

/// A message broker through which a node reaches other sites.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct BrokerStatus {
    pub name: String,
    pub state: BrokerState,
    /// Why the node is not connected, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Whether a node can use a broker. The node keeps trying while it is `unreachable` or `refused`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BrokerState {
    Connected,
    /// The broker is down, or the network to it is.
    Unreachable,
    /// The broker rejects the node's credentials, or denies access to a queue.
    Refused,
}

impl BrokerState {
    pub const fn as_str(self) -> &'static str {
        match self {
            BrokerState::Connected => "connected",
            BrokerState::Unreachable => "unreachable",
            BrokerState::Refused => "refused",
        }
    }
}
