//! The part of `GET /v1/status` that describes feeds, their sinks and their readers.

use serde::{Deserialize, Serialize};
use weft_core::common::stop::StopCode;

use super::ChannelState;

/// The most readers that are listed for each node. Those with the greatest lag are chosen.
pub const READERS_LISTED_MAX: usize = 50;

/// One feed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FeedStatus {
    pub name: String,
    /// The full name of the source instance.
    pub from: String,
    pub tables: Vec<String>,
    /// The feed's sink, or null if the feed is only read over HTTP.
    pub to: Option<String>,
    /// The node that serves the instance, or null if no such node is reachable.
    pub node: Option<String>,
    pub state: ChannelState,
    /// Why the feed is stopped, and what to do.
    pub reason: Option<String>,
    /// The stable code of `reason`, which docs/troubleshooting/stop-codes.md explains.
    /// It is absent for warnings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "sink-unreachable")]
    pub code: Option<StopCode>,
    /// Whether `weft feed skip` would let the stopped feed continue.
    #[serde(default)]
    pub can_skip: bool,
    /// Whether capture has stopped at lost changes, which a skip or a rewind of this feed gives up. It is false if a
    /// channel reads from the instance, because that channel must be resynchronized instead.
    #[serde(default)]
    pub has_lost_changes: bool,
    /// The oldest position that is still in the event buffer.
    pub oldest: Option<String>,
    /// The newest position in the event buffer.
    pub newest: Option<String>,
    /// The position up to which everything has been delivered to the sink.
    pub position: Option<String>,
    /// The maximum age of a change that has not been delivered to the sink.
    pub lag_ms: Option<u64>,
    /// The messages sent since the node loaded the current configuration.
    pub messages_sent: u64,
    /// The number of connected readers on all nodes.
    pub reader_count: usize,
    /// The readers, with those furthest behind first. At most 50 are listed for each node.
    pub readers: Vec<ReaderStatus>,
}

/// A reader whose response stream is open.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ReaderStatus {
    /// The name of the reader's token, or `loopback` if the node does not require tokens.
    pub who: String,
    /// The address from which the reader connected.
    pub address: String,
    /// The node to which the reader is connected.
    pub node: String,
    /// When the response began, in milliseconds since 1970.
    pub since_ms: u64,
    /// The position up to which lines have been written to the connection.
    pub position: String,
    pub copying: bool,
    /// The maximum age of a change that has not been written to the connection.
    pub lag_ms: u64,
    /// The number of rows and statements sent.
    pub records: u64,
}

impl FeedStatus {
    /// Merges another node's status of the same feed into this one.
    pub fn join(&mut self, mut other: FeedStatus) {
        if self.node.is_none() && other.node.is_some() {
            std::mem::swap(self, &mut other);
        }
        self.reader_count += other.reader_count;
        self.readers.extend(other.readers);
        self.readers.sort_by_key(|reader| std::cmp::Reverse(reader.lag_ms));
    }
}
