//! The traits through which actors reach the outside world. A node implements them with database servers, files and
//! TCP connections. The simulator implements them with models.

pub mod archive;
pub mod broker;
pub mod holding;
mod peers;
pub mod sink;
mod source;
mod store;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::apply::applier::step::{Outcome, Step};
use weft_core::apply::hold::queue::HeldQueues;
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::catalog::{CatalogEntry, CatalogId};
use weft_core::common::scn::LogPosition;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, Stop, StopCode, StopKind};
use weft_core::common::time::Micros;
use weft_core::common::transaction::Transaction;
use weft_core::common::unverified::Doubt;
use weft_core::transport::cascade::CascadeGraph;
use weft_core::transport::channel::ordered_tables::OrderedTables;
use weft_core::transport::channel::recovery::StoredWatermark;
use weft_core::transport::channel::statement::RemovedByStatement;

use crate::shared_cell::SharedCell;
pub use peers::{CallError, CallHandler, Calls, PeerError, PeerStream, Peers};
pub use source::{
    ArchivedChangeRange, CaptureStart, ChannelStart, ColumnFacts, EpochStart, EventStream, ServerFiles,
    Source, SourceError, SourceIdentity, SourceMetadata, SourceReader, SourceWriter, StreamFrom, TableFacts,
};
pub use store::{CaptureStore, Spill, SpilledChunks, StoreError};

/// The source of wall-clock time.
pub trait Clock: Send + Sync {
    /// The current time.
    fn now(&self) -> Micros;
}

/// The event buffer of one instance on this node. Appends and reads do not block on the disk, so actors may
/// call them in their handlers.
pub trait EventBuffer: Send + Sync {
    /// Appends a frame. The write of a small frame may be deferred until it is read or published. It stays
    /// invisible while that write fails.
    ///
    /// # Errors
    /// The SCN is not greater than the last one, or the frame cannot be stored, for example on a full disk.
    fn append(&self, transaction: &Transaction) -> Result<(), BufferError>;
    /// Makes every complete transaction that was appended visible to readers.
    ///
    /// # Errors
    /// A transaction cannot be stored. It is kept, and retried by the next call.
    fn publish(&self) -> Result<(), BufferError>;
    /// Sets where the history begins, so that readers may start at `at` and not only after the first frame.
    /// It has no effect once a frame has been appended.
    fn begin(&self, at: Scn) -> Result<(), BufferError> {
        let _ = at;
        Ok(())
    }
    /// Like [`EventBuffer::append`], for an encoded frame from another node's buffer. It is stored byte for
    /// byte.
    ///
    /// # Errors
    /// Those of `append`, or the bytes are not a valid frame.
    fn append_frame(&self, frame: &[u8]) -> Result<(), BufferError>;
    /// The digest of the whole history up to `at` (inclusive). Returns `None` unless `at` is the start of the
    /// buffer or the end of one of its transactions.
    fn digest(&self, at: Scn) -> Option<HistoryDigest>;
    /// Discards everything, including the catalog. Open readers get an error.
    fn clear(&self) -> Result<(), BufferError>;
    /// Starts an empty buffer after `at`, as if it had stored and then dropped a history with this digest.
    fn begin_behind(&self, at: Scn, history: HistoryDigest) -> Result<(), BufferError>;
    /// Adds a catalog entry; its id is the next free one.
    fn add_catalog(&self, entry: CatalogEntry) -> Result<(), BufferError>;
    /// All catalog entries, in the order of their ids.
    fn catalog(&self) -> Vec<Arc<CatalogEntry>>;
    fn catalog_entry(&self, id: CatalogId) -> Option<Arc<CatalogEntry>>;
    /// SCN of the newest whole transaction; None while empty.
    fn newest(&self) -> Option<Scn>;
    /// The buffer can serve readers that start at or after this SCN. It is `None` while the buffer is empty.
    fn oldest(&self) -> Option<Scn>;
    /// The number of bytes and of complete transactions in the buffer.
    fn size(&self) -> (u64, u64);
    /// The size limit in bytes, or 0 if there is none.
    fn limit_bytes(&self) -> u64 {
        0
    }
    /// Keeps all valid frames after `saved` from now on, even beyond the size limit or on a full disk. A
    /// restart needs them to bring the ledger checkpoint up to date.
    fn keep_after(&self, saved: Scn);
    /// Whether so many frames are kept for the checkpoint that the buffer will soon have none left to drop.
    fn wants_checkpoint(&self) -> bool {
        false
    }
    /// A reader of the frames after `after` (exclusive). Sees frames appended later.
    fn reader(&self, after: Scn) -> Result<Box<dyn FrameReader>, BufferError>;
    /// Makes everything appended so far survive a crash of the machine.
    fn sync(&self) -> Result<(), BufferError>;
}

/// Reads frames in SCN order. The parts of a large transaction become visible only when its last part is
/// stored.
pub trait FrameReader: Send {
    /// The next frame's bytes; None if there is no newer one now.
    fn next(&mut self) -> Result<Option<FrameRef>, BufferError>;
}

/// A frame in the mapped buffer or copied from it; decode with `weft_core::capture::buffer::frame`.
pub type FrameRef = bytes::Bytes;

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum BufferError {
    #[error("SCN {new} is not greater than the newest stored SCN {newest}")]
    NotRising { new: Scn, newest: Scn },
    #[error("SCN {after} is no longer in the event buffer, which starts at SCN {oldest}")]
    TooOld { after: Scn, oldest: Scn },
    #[error("cannot write the event buffer at {path}: {cause}")]
    /// In this variant and the next, `cause` also says what to do.
    Write { path: String, cause: String },
    #[error("the event buffer at {path} is damaged: {cause}")]
    Damaged { path: String, cause: String },
}

/// A target instance, for one direction of one channel.
pub trait Target: Send + Sync {
    /// Takes the direction over. It fences off the previous owner, raises the epoch in every mark row, and
    /// only then reads the rows. Missing rows are created with `start` as their watermark.
    fn recover(&self, shards: u16, start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>>;
    /// Opens the session of a shard, under the epoch that `recover` gave.
    fn session(&self, shard: u16, epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>>;
    /// The target's sessions write a row only if this state admits it.
    fn ordered_tables(&self) -> SharedCell<OrderedTables> {
        SharedCell::default()
    }
    /// The cascading foreign keys that its sessions carry out, as the last recovery found them.
    fn cascades(&self) -> Arc<CascadeGraph> {
        Arc::default()
    }
    /// Whether the target's cascading foreign keys have changed since the last recovery.
    fn has_other_cascades(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        Box::pin(std::future::ready(Ok(false)))
    }
    /// Whether all nodes can read corrections by now, so that a [dormant](CascadeGraph::dormant) graph is out of date.
    fn may_correct(&self) -> bool {
        true
    }
    /// Records in `weft.conflict` that the operator skipped the change at this SCN.
    fn record_skip<'a>(&'a self, scn: Scn, what: &'a str) -> BoxFuture<'a, Result<(), TargetError>>;
    /// Durably marks tables of the channel as unverified. Call it before the doubtful change commits.
    fn mark_unverified<'a>(&'a self, _doubt: &'a Doubt) -> BoxFuture<'a, Result<(), TargetError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Whether the target has any of the rows or tables that a statement of the source deletes.
    fn has_any<'a>(&'a self, _taken: &'a RemovedByStatement) -> BoxFuture<'a, Result<bool, TargetError>> {
        Box::pin(std::future::ready(Ok(true)))
    }
    /// The address of one of the target's own replicas that lags by more than this. It is called several
    /// times a second.
    fn lagging_replica(&self, _lag_max: Duration) -> BoxFuture<'_, Option<String>> {
        Box::pin(std::future::ready(None))
    }
    /// Checks whether [`Target::rewind`] would succeed. It changes nothing, and interrupts no session.
    ///
    /// # Errors
    /// Those of `rewind`.
    fn may_rewind(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>>;
    /// Takes the direction over and sets its marks back to `to`, so that the next recovery starts there. The
    /// previous position is recorded; see [`Recovered::renews_to`].
    ///
    /// # Errors
    /// `Refused` is also returned if nothing after `to` was ever applied.
    fn rewind(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>>;
    /// Takes the direction over, and sets its marks as if everything up to `to` were applied.
    fn skip_to(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        let reason = StopCode::InternalError.because("this target cannot skip changes");
        Box::pin(std::future::ready(Err(TargetError::Refused(reason))))
    }
    /// Whether another owner took the direction over after our last recovery, and its sessions are alive
    /// at the target.
    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>>;
}

/// What a recovery found.
#[derive(Debug, Clone, PartialEq)]
pub struct Recovered {
    pub epoch: Epoch,
    /// The epoch of the marks before the recovery.
    pub before: Epoch,
    /// The id of the target's server.
    pub server_id: u32,
    /// The marks of the direction's shards, which are empty on a first start. It is `None` if there are no
    /// mark rows and no `start` was given.
    pub marks: Option<Vec<(u16, Mark)>>,
    /// Changes that an operator skipped and that may still be above the watermark.
    pub skipped: Vec<Scn>,
    /// The position that the direction had reached before an operator rewound it.
    pub renews_to: Option<Scn>,
    /// Where the target's binlog was after the epoch was raised.
    pub position: LogPosition,
    pub lines: HeldQueues,
}

/// A shard's connection to the target. After `ConnectionLost` it is dropped.
pub trait Session: Send {
    /// Carries out one step, which is never `Done`, `Retry`, `Stop` or `AwaitLedger`. `Begin`, `WriteMark`
    /// and `Savepoint` may be deferred until the next step, whose outcome then reports their errors.
    fn run(&mut self, step: Step) -> BoxFuture<'_, Outcome>;
    /// Checks the session between two batches. Returns `Ok` if it is still connected and its server is
    /// writable.
    fn look(&mut self) -> BoxFuture<'_, Outcome>;
}

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum TargetError {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Refused(Reason),
    /// The server is reachable, but something blocks the work temporarily.
    #[error("{0}")]
    Busy(Reason),
    /// Another owner raised the epoch above ours.
    #[error("{0}")]
    Fenced(String),
}

impl TargetError {
    pub fn reason(&self) -> Reason {
        match self {
            TargetError::Unreachable(text) => StopCode::DatabaseUnavailable.because(text),
            TargetError::Refused(reason) | TargetError::Busy(reason) => reason.clone(),
            TargetError::Fenced(text) => StopCode::TakenOver.because(text),
        }
    }
}

impl From<TargetError> for Stop {
    fn from(error: TargetError) -> Stop {
        let kind = match error {
            TargetError::Unreachable(_) | TargetError::Busy(_) => StopKind::ConnectionLost,
            TargetError::Refused(_) => StopKind::Refused,
            TargetError::Fenced(_) => StopKind::Fenced,
        };
        Stop { scn: None, reason: error.reason(), kind }
    }
}

/// Stores the watermark of each inbound direction on the node. It can be ahead of the marks, because skipped
/// and filtered transactions advance it without a write to the target.
pub trait WatermarkStore: Send + Sync {
    /// The watermark stored last for this direction, with the mark's watermark at that time.
    fn load(&self, direction: &str) -> Option<StoredWatermark>;
    fn save(&self, direction: &str, stored: StoredWatermark);
}

/// Reads history from the source again that the event buffer no longer has.
pub trait Refill: Send + Sync {
    /// Returns the frames after `after` (exclusive) up to `until` (inclusive), with the SCNs, stamps and
    /// catalog ids that they had in the buffer. The stream ends with `None` after the last one.
    ///
    /// # Errors
    /// The source's binlog is purged, or the source is unreachable.
    fn refill(&self, after: Scn, until: Scn) -> BoxFuture<'_, Result<Box<dyn FrameStream>, SourceError>>;
}

/// An asynchronous stream of frames.
pub trait FrameStream: Send {
    /// The next frame; None at the end. Not called again after None or an error.
    fn next(&mut self) -> BoxFuture<'_, Result<Option<FrameRef>, SourceError>>;
}
