//! The part of `GET /v1/status` that describes the applications of the sync gateway.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// One application on one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct AppStatus {
    pub name: String,
    pub node: String,
    /// The full name of the application's instance at the node's site.
    pub instance: String,
    /// Whether the node can serve the application's clients now.
    pub ready: bool,
    /// Why the node is not ready.
    pub reason: Option<String>,
    /// The polls, listeners and reads that are open.
    pub subscriptions: u64,
    /// The configured limit of `subscriptions`.
    pub subscriptions_max: u64,
    /// The open WebSockets and event streams.
    pub connections: u64,
    /// The memory that holds recent changes.
    pub window_bytes: u64,
    /// The configured limit of `window_bytes`.
    pub window_bytes_max: u64,
    /// The time from a commit until clients can receive it. It is null while the node is not ready.
    pub lag_ms: Option<u64>,
    /// The tables that the application exposes.
    pub tables: Vec<String>,
    /// The tables that cannot be served, each with the reason.
    pub broken_tables: BTreeMap<String, String>,
}
