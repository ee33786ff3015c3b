//! The part of `GET /v1/status` that describes a node's binlog archive and the clients that read it.

use serde::{Deserialize, Serialize};
use weft_core::common::stop::StopCode;
use weft_core::outputs::global::status::MergerStatus;

/// The binlog archive of one instance on one node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ArchiveStatus {
    /// The instance's full name.
    pub instance: String,
    pub node: String,
    /// The address of the binlog server, or null if the archive is not served.
    pub listen: Option<String>,
    /// The oldest file from which a client can start reading, or null if the archive is empty.
    pub first: Option<String>,
    /// The end of the archive, as `file:position`.
    pub end: Option<String>,
    /// The GTID position at the end of the archive.
    pub gtid: String,
    /// The size of the archive on disk.
    pub bytes: u64,
    /// Why the archive is not growing or clients cannot connect, and what to do.
    pub reason: Option<String>,
    /// The stable code of `reason`, which docs/troubleshooting/stop-codes.md explains.
    /// If there are several, it is that of the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "node-storage")]
    pub code: Option<StopCode>,
    /// The number of clients that are reading the binlog.
    pub attached: u64,
    /// The 100 clients that are furthest behind.
    pub replicas: Vec<ReplicaStatus>,
    /// The state of a global binlog, at the node that merges it. docs/reference/global-binlog.md describes its fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub global: Option<MergerStatus>,
}

/// A client that is reading from the binlog server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ReplicaStatus {
    /// The connection id, which `KILL` accepts on the binlog server.
    pub id: u32,
    pub user: String,
    /// The address from which the client connected, or the address that it reported.
    pub address: String,
    pub server_id: u32,
    /// True if the client requested its position by GTID.
    pub by_gtid: bool,
    /// The last position sent to the client, as `file:position`. It is null if the client is ahead of this node and is
    /// waiting.
    pub place: Option<String>,
    /// The same position, with the name that the file has on the database server.
    pub place_at_server: Option<String>,
    /// The `server_id` of that database server.
    pub of_server: Option<u32>,
    /// The bytes of binlog that the database has after that position. The client has been sent everything if this is 0
    /// and `is_behind_known` is true.
    pub behind_bytes: u64,
    pub behind_ms: u64,
    /// False if the database could not be queried. `behind_bytes` and `behind_ms` then count only what this node's
    /// archive contains.
    #[serde(default)]
    pub is_behind_known: bool,
}
