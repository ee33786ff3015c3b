//! Typed requests between nodes. The sender calls [`Rpc::ask`], and the receiver calls [`serve`].
//!
//! | Offset | Contents of a request |
//! |---|---|
//! | 0 | Its [`RequestKind`]. |
//! | 1 | Its [`Payload`], to the end. |
//!
//! A reply consists of its payload alone. Nodes of other releases read both, so neither format may change.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use weft_actors::ports::{CallError, Calls};
use weft_core::cluster::site::Member;

/// The first byte of a request, which selects its handler at the other node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum RequestKind {
    /// Messages within the site's Raft group.
    Group = b'g',
    /// Channel commands.
    Orders = b'o',
    Conflicts = b'c',
    Instances = b'd',
    /// The exchange of gossip keys.
    Keys = b'k',
    /// Queries that nodes run for each other.
    Readers = b'r',
    /// Sends a new configuration to another site.
    Settings = b's',
    /// Whether a node could use a configuration.
    Trials = b't',
    /// The same for a configuration that reuses the names of removed channels.
    ReusingTrials = b'T',
    /// What removed channels have left in an instance, and the order to delete it.
    RemovedChannels = b'x',
    /// Runs `weft check` on a new configuration at the node's site.
    Findings = b'w',
    /// Whether a later configuration was applied at another site.
    Editions = b'e',
    /// A record for the audit log.
    Audit = b'a',
    /// Information about a node's process. The next kind lists an instance's tables.
    Machine = b'm',
    Tables = b'l',
    /// Drains or undrains a node.
    NodeDrains = b'n',
    /// A repair's requests to read and rewrite rows.
    Repairs = b'p',
    /// A copy's requests. The next kind fetches its rows.
    Copies = b'y',
    Chunks = b'u',
    /// Lines of a feed for a reader at another node. The next kind has operators' commands for a feed.
    FeedLines = b'f',
    FeedOrders = b'q',
    /// Bytes of an archive, for a node that copies it.
    Archives = b'b',
    /// The requests of a global binlog's merger.
    GlobalLogs = b'G',
    /// Approvals of migrations, and the details of held tables.
    Migrations = b'M',
    /// Home maps and their moves.
    Homes = b'H',
    /// The orders and questions of a switchover.
    Switchovers = b'S',
    /// Positions and watermarks, for a barrier.
    Barriers = b'W',
    /// Waiting for a global binlog, and skipping what it waits for.
    Globals = b'L',
    /// Table definitions, snapshot pages and fences for the sync gateway.
    Apps = b'A',
}

impl RequestKind {
    const ALL: [RequestKind; 29] = [
        RequestKind::Group,
        RequestKind::Orders,
        RequestKind::Conflicts,
        RequestKind::Instances,
        RequestKind::Keys,
        RequestKind::Readers,
        RequestKind::Settings,
        RequestKind::Trials,
        RequestKind::ReusingTrials,
        RequestKind::RemovedChannels,
        RequestKind::Findings,
        RequestKind::Editions,
        RequestKind::Audit,
        RequestKind::Machine,
        RequestKind::Tables,
        RequestKind::NodeDrains,
        RequestKind::Repairs,
        RequestKind::Copies,
        RequestKind::Chunks,
        RequestKind::FeedLines,
        RequestKind::FeedOrders,
        RequestKind::Archives,
        RequestKind::GlobalLogs,
        RequestKind::Migrations,
        RequestKind::Homes,
        RequestKind::Switchovers,
        RequestKind::Barriers,
        RequestKind::Globals,
        RequestKind::Apps,
    ];

    /// Splits a request into its kind and payload. Returns `None` for an unknown kind, which a newer release
    /// may send.
    pub fn split(request: &[u8]) -> Option<(RequestKind, &[u8])> {
        let (byte, payload) = request.split_first()?;
        Some((RequestKind::ALL.into_iter().find(|kind| *kind as u8 == *byte)?, payload))
    }

    fn before(self, payload: &[u8]) -> Vec<u8> {
        [&[self as u8], payload].concat()
    }
}

/// The encoding of a request or a reply. Types that implement serde's traits use JSON.
pub trait Payload: Sized {
    fn encode(&self) -> Vec<u8>;

    /// # Errors
    /// The bytes are not a valid encoding of this type.
    fn decode(bytes: &[u8]) -> Result<Self, String>;
}

impl<T: Serialize + DeserializeOwned> Payload for T {
    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("plain data is always JSON")
    }

    fn decode(bytes: &[u8]) -> Result<T, String> {
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }
}

/// A request that one node can send to another. It may arrive twice.
pub trait NodeRequest: Payload {
    const KIND: RequestKind;
    /// If set, the reply may take up to a minute.
    const IS_SLOW: bool = false;
    type Answer: Payload;

    /// Wraps the message of a node that cannot decode the request. None sends an empty reply.
    fn not_understood(_refusal: String) -> Option<Self::Answer> {
        None
    }
}

/// Why a request has no reply.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum RpcError {
    /// The call failed, and may be repeated.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The node runs another release, or does not serve such requests.
    #[error(
        "node {node} did not understand the request, or sent a reply that cannot be read. Run the same \
         release of Weft on all nodes"
    )]
    Unreadable { node: String },
}

/// Sends requests to other nodes.
#[derive(Clone)]
pub struct Rpc(Arc<dyn Calls>);

impl Rpc {
    pub fn new(calls: Arc<dyn Calls>) -> Rpc {
        Rpc(calls)
    }

    /// # Errors
    /// No reply arrived in time, or the reply cannot be decoded.
    pub async fn ask<R: NodeRequest>(&self, to: &Member, request: &R) -> Result<R::Answer, RpcError> {
        let call = if R::IS_SLOW { Calls::call_patiently } else { Calls::call };
        let answer = call(&*self.0, to, R::KIND.before(&request.encode())).await?;
        R::Answer::decode(&answer).map_err(|_| RpcError::Unreadable { node: to.name.clone() })
    }

    /// The port of the site's group, which encodes its own messages.
    pub fn of_group(&self) -> Arc<dyn Calls> {
        Arc::new(GroupCalls(self.0.clone()))
    }
}

struct GroupCalls(Arc<dyn Calls>);

impl Calls for GroupCalls {
    fn call<'a>(&'a self, to: &'a Member, payload: Vec<u8>) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        self.0.call(to, RequestKind::Group.before(&payload))
    }
}

/// Has `handler` answer the request in `payload`. `node` is this node's id.
pub async fn serve<R: NodeRequest, F: Future<Output = R::Answer>>(
    node: &str,
    payload: &[u8],
    handler: impl FnOnce(R) -> F,
) -> Vec<u8> {
    match R::decode(payload) {
        Ok(request) => handler(request).await.encode(),
        Err(cause) => {
            tracing::debug!(kind = ?R::KIND, %cause, "a request from another node cannot be decoded");
            let refusal = format!(
                "node {node} does not understand the request. Run the same release of Weft on all nodes"
            );
            R::not_understood(refusal).map_or_else(Vec::new, |answer| answer.encode())
        }
    }
}
