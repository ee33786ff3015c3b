//! The protocol between nodes, on both sides. A direction pulls changes from the source's node, a follower
//! copies the serving node's history, and nodes send each other requests. The code is generic over byte
//! streams, so that tests need no sockets.
//!
//! A connection has one purpose. The client first sends a preamble and a hello, and then sends credit at
//! least every [`KEEPALIVE`]. The server replies with a welcome, sends frames as far as the credit allows,
//! and reports progress at least every [`PROGRESS_EVERY`]. Either side closes after [`DEAD_AFTER`] of
//! silence. A pull gives up earlier, because another node may be able to serve it. Through a message
//! [`broker`], these timeouts are longer by the broker's longest round trip.
//!
//! [`KEEPALIVE`]: crate::timing::KEEPALIVE
//! [`PROGRESS_EVERY`]: crate::timing::PROGRESS_EVERY
//! [`DEAD_AFTER`]: crate::timing::DEAD_AFTER

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use weft_core::capture::binlog::primary::Candidate;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::time::Micros;
use weft_core::transport::link::message::Pull;

use crate::binlog::args::ReplicatorArgs;
use crate::binlog::ledger::SharedLedger;
use crate::ports::{EventBuffer, Refill, SourceError, WatermarkStore};
use crate::shared_cell::SharedCell;
use crate::trace::source::SourceTrace;

pub mod addresses;
pub mod broker;
pub mod calls;
pub mod client;
mod credit;
pub mod loopback;
pub mod puller;
mod receipt_check;
mod refusal;
mod serve_follow;
pub mod serve_pull;
pub mod server;
mod silence;
pub mod stream;
#[cfg(test)]
mod tests;

/// A pull gives up a source's node that has been silent for this long. It is six times `PROGRESS_EVERY`, so
/// that a busy machine is not taken for a dead one.
pub const SOURCE_SILENT_MAX: Duration = Duration::from_secs(3);

/// The sources that this node can serve.
pub trait Sources: Send + Sync {
    /// It is false while the node is still opening its data. The client should then reconnect at once.
    fn are_open(&self) -> bool {
        true
    }

    /// Returns why this pull must be refused, or `None` if it is allowed.
    fn objection(&self, _pull: &Pull) -> Option<String> {
        None
    }

    /// The source with this full name (`site.instance`), or `None` if this node does not have it.
    fn source(&self, full_name: &str) -> Option<Arc<SourceHandle>>;

    /// The same source for followers, or `None` if this node cannot capture it.
    fn master(&self, _full_name: &str) -> Option<Arc<FollowHandle>> {
        None
    }
}

/// What the server needs to serve followers. They are served only while a replicator runs with these
/// arguments.
#[derive(Clone)]
pub struct FollowHandle {
    pub args: Arc<ReplicatorArgs>,
    pub watermarks: Arc<dyn WatermarkStore>,
    /// The directions into the instance, by the names that their watermarks are stored under.
    pub inbound: Vec<String>,
}

/// What the server needs from a source's capture to serve a pull.
#[derive(Clone)]
pub struct SourceHandle {
    pub buffer: Arc<dyn EventBuffer>,
    /// Advances after each append to `buffer`. It closes when the replicator is gone, which ends the pulls.
    pub newest: watch::Receiver<Scn>,
    pub starts: Arc<dyn SourceState>,
    pub refill: Arc<dyn Refill>,
    /// Tells which changes were superseded by later ones.
    pub ledger: Arc<SharedLedger>,
    pub trace: SourceTrace,
    /// When a pull last sent [`BACKLOG_BYTES`] without reaching the end of the buffer.
    pub backlog_sent: SharedCell<Micros>,
}

/// A channel with a backlog of this size counts as catching up.
pub const BACKLOG_BYTES: u64 = 256 << 10;

/// What a pull asks about its source besides the frames: where its channel starts, and the state of capture.
pub trait SourceState: Send + Sync {
    /// The position after which the channel starts (exclusive). It is stored the first time it is requested.
    fn channel_start<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, Result<Scn, SourceError>>;

    /// Records that a reader has received everything up to this SCN (inclusive).
    fn note_reader(&self, _place: Scn) {}

    /// Adapts a reader's filter to the way in which the source's server compares table names.
    fn filter(&self, filter: RowFilter) -> BoxFuture<'_, Result<RowFilter, SourceError>> {
        Box::pin(std::future::ready(Ok(filter)))
    }

    /// Asks the source's present primary which transactions it has.
    fn primary(&self) -> BoxFuture<'_, Result<Candidate, SourceError>> {
        Box::pin(std::future::ready(Err(SourceError::Unreachable(
            "this node has no connection to a database server".into(),
        ))))
    }

    /// The id of the source's current server, or 0 if it is not known yet.
    fn server_id(&self) -> u32;

    /// The origin time up to which the source has applied all changes that it relays to this target in this
    /// channel. It is `None` if the source relays nothing.
    fn passed_on(&self, _channel: &str, _target: InstanceId) -> Option<Micros> {
        None
    }

    /// Whether this node is a follower. A follower may lag behind its readers, does not read the source's
    /// binlog, and does not know how far the relayed changes have come.
    fn follows(&self) -> bool {
        false
    }

    /// Why the source's capture is stopped and needs an operator. It is `None` while capture runs, or retries
    /// a temporary error.
    fn stop_reason(&self) -> Option<Reason> {
        None
    }
}
