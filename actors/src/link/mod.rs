//! The peer link at work: one side serves pulls and status from what it has, the other keeps a pull
//! going for ever. Generic over byte streams, so that tests need no sockets.
//!
//! A connection serves one purpose. The client speaks first (preamble, hello, then credit, at least
//! every [`KEEPALIVE`]); the server answers and sends frames under credit, and progress at least
//! every [`PROGRESS_EVERY`]. A side that hears nothing for [`DEAD_AFTER`] closes; a pull, which another node may
//! serve, earlier.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use weft_core::binlog::primary::Candidate;
use weft_core::buffer::row_filter::RowFilter;
use weft_core::instance::InstanceId;
use weft_core::link::message::Pull;
use weft_core::scn::Scn;
use weft_core::stop::Reason;
use weft_core::time::Micros;

use crate::binlog::args::ReplicatorArgs;
use crate::binlog::ledger::SharedLedger;
use crate::board::Board;
use crate::ports::{EventBuffer, Refill, SourceError, WatermarkStore};
use crate::trace::source::SourceTrace;

pub mod addresses;
pub mod calls;
pub mod client;
mod credit;
pub mod loopback;
pub mod puller;
mod refusal;
mod serve_follow;
pub mod serve_pull;
pub mod server;
mod silence;
pub mod stream;
#[cfg(test)]
mod tests;
mod vouch;

/// A pull gives a source's node up that was silent for so long: six times [`PROGRESS_EVERY`], so that a busy
/// machine is not taken for a dead one.
pub const SOURCE_SILENT_MAX: Duration = Duration::from_secs(3);

/// The sources that this node can serve.
pub trait Sources: Send + Sync {
    /// False while the node is still opening what it has: to be asked again at once.
    fn are_open(&self) -> bool {
        true
    }

    /// Why the source must not be read so, in one line; None: it may.
    fn objection(&self, _pull: &Pull) -> Option<String> {
        None
    }

    /// The source with this full name (`site.instance`); None: not here.
    fn source(&self, full_name: &str) -> Option<Arc<SourceHandle>>;

    /// The same for followers; None: this node has nothing of it that it could capture.
    fn master(&self, _full_name: &str) -> Option<Arc<MasterHandle>> {
        None
    }
}

/// All that serving followers needs. They are served while a replicator runs with these arguments.
#[derive(Clone)]
pub struct MasterHandle {
    pub args: Arc<ReplicatorArgs>,
    pub watermarks: Arc<dyn WatermarkStore>,
    /// The directions into the instance, by the names that their watermarks are stored under.
    pub inbound: Vec<String>,
}

/// All that serving a pull needs of a source's replicator.
#[derive(Clone)]
pub struct SourceHandle {
    pub buffer: Arc<dyn EventBuffer>,
    /// Raised after each append to `buffer`; closed when the replicator is gone, which ends the pulls.
    pub newest: watch::Receiver<Scn>,
    pub starts: Arc<dyn StartPositions>,
    pub refill: Arc<dyn Refill>,
    /// Says which changes were replaced by later ones.
    pub ledger: Arc<SharedLedger>,
    pub trace: SourceTrace,
    /// When a pull last sent [`BACKLOG_BYTES`] without coming to the buffer's end.
    pub backlog_sent: Board<Micros>,
}

/// A channel with so much still to do is catching up.
pub const BACKLOG_BYTES: u64 = 256 << 10;

/// Where channels begin that have no position of their own yet.
pub trait StartPositions: Send + Sync {
    /// Position after which the channel begins (exclusive): stored when it was first asked for.
    fn channel_start<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, Result<Scn, SourceError>>;

    /// A reader has had everything up to here (inclusive).
    fn note_reader(&self, _place: Scn) {}

    /// The filter of a reader for names as the source's server has them.
    fn filter(&self, filter: RowFilter) -> BoxFuture<'_, Result<RowFilter, SourceError>> {
        Box::pin(std::future::ready(Ok(filter)))
    }

    /// Asks the source's present primary which transactions it has.
    fn primary(&self) -> BoxFuture<'_, Result<Candidate, SourceError>> {
        Box::pin(std::future::ready(Err(SourceError::Unreachable(
            "this node has no connection to a database server".into(),
        ))))
    }

    /// Server id of the source's server now; 0: not known yet.
    fn server_id(&self) -> u32;

    /// Time of their origins up to which the source's instance has applied all changes that it passes on
    /// to this target by this channel; None: it passes nothing on.
    fn passed_on(&self, _channel: &str, _target: InstanceId) -> Option<Micros> {
        None
    }

    /// The node copies the source's history from another node and does not capture it: it may be behind its
    /// readers, does not read the source, and cannot say how far what the source passes on has come.
    fn follows(&self) -> bool {
        false
    }

    /// Why the source's capture stands still until a person sees to it; None: it runs, or tries again
    /// what may come right by itself.
    fn standstill(&self) -> Option<Reason> {
        None
    }
}
