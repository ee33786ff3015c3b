//! What nodes say of feeds.

use serde::{Deserialize, Serialize};

use super::ChannelState;

/// Of each node so many readers are listed: those that are furthest behind.
pub const READERS_LISTED_MAX: usize = 50;

/// One feed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FeedStatus {
    pub name: String,
    /// Full name of the instance.
    pub from: String,
    pub tables: Vec<String>,
    /// The sink; null: it is for who reads over HTTP.
    pub to: Option<String>,
    /// The node that serves the instance; null: none is heard of.
    pub node: Option<String>,
    pub state: ChannelState,
    /// Why it is stopped, and what to do.
    pub reason: Option<String>,
    /// Whether `weft feed skip` would let the stopped feed continue.
    #[serde(default)]
    pub can_skip: bool,
    /// Whether capture has stopped at lost changes, which a skip or a rewind of this feed gives up. It is false if a
    /// channel reads from the instance, because that channel must be resynchronized instead.
    #[serde(default)]
    pub has_lost_changes: bool,
    /// Positions: from here on the event buffer has its changes, and up to here.
    pub oldest: Option<String>,
    pub newest: Option<String>,
    /// Everything up to this position is in the sink.
    pub position: Option<String>,
    /// How old the oldest change may be that is not in the sink.
    pub lag_ms: Option<u64>,
    /// Since the node began to run this configuration.
    pub messages_sent: u64,
    /// How many read it now, at all nodes.
    pub reader_count: usize,
    /// Those furthest behind first; at most 50 a node.
    pub readers: Vec<ReaderStatus>,
}

/// One answer that is under way.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ReaderStatus {
    /// The name of its token; `loopback` where none is asked for.
    pub who: String,
    /// Where it calls from, and at which node.
    pub address: String,
    pub node: String,
    /// When the answer began, in milliseconds since 1970.
    pub since_ms: u64,
    /// Up to here lines were handed to its connection.
    pub position: String,
    pub copying: bool,
    /// How old the oldest change may be that was not.
    pub lag_ms: u64,
    /// Rows and statements.
    pub records: u64,
}

impl FeedStatus {
    /// Takes in what another node says of the same feed.
    pub fn join(&mut self, mut other: FeedStatus) {
        if self.node.is_none() && other.node.is_some() {
            std::mem::swap(self, &mut other);
        }
        self.reader_count += other.reader_count;
        self.readers.extend(other.readers);
        self.readers.sort_by_key(|reader| std::cmp::Reverse(reader.lag_ms));
    }
}
