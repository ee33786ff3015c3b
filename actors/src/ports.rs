//! The traits through which actors reach the outside world. A node implements them with database servers, files and
//! TCP connections. The simulator implements them with models.

pub mod archive;
pub mod holding;
mod peers;
pub mod sink;
mod source;
mod store;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::buffer::history::HistoryDigest;
use weft_core::cascade::CascadeGraph;
use weft_core::catalog::{CatalogEntry, CatalogId};
use weft_core::channel::order::OrderedTables;
use weft_core::channel::recovery::StoredWatermark;
use weft_core::channel::statement::Taken;
use weft_core::hold::line::SideLines;
use weft_core::mark::{Epoch, Mark};
use weft_core::scn::LogPosition;
use weft_core::scn::Scn;
use weft_core::sink::step::{Outcome, Step};
use weft_core::stop::{Reason, Stop, StopCode, StopKind};
use weft_core::time::Micros;
use weft_core::transaction::Transaction;
use weft_core::unverified::Doubt;

use crate::board::Board;
pub use peers::{Answers, CallError, Calls, PeerError, PeerStream, Peers};
pub use source::{
    ArchivedStretch, CaptureStart, ChannelStart, ColumnFacts, EpochStart, EventStream, ServerFiles, Source,
    SourceError, SourceIdentity, SourceMetadata, SourceReader, SourceWriter, StreamFrom, TableFacts,
};
pub use store::{CaptureStore, Spill, SpilledChunks, StoreError};

/// Reads and serves the time.
pub trait Clock: Send + Sync {
    /// Wall-clock time.
    fn now(&self) -> Micros;
}

/// The event buffer of one instance on this node. Append and read do not wait for disks; they run
/// inside handlers.
pub trait EventBuffer: Send + Sync {
    /// Appends a frame. A small one may be stored only when somebody looks, and nobody sees it while that fails.
    ///
    /// # Errors
    /// An SCN that does not rise is refused; so is a frame that cannot be stored (disk full).
    fn append(&self, transaction: &Transaction) -> Result<(), BufferError>;
    /// Sees to it that everybody finds every whole transaction that was appended.
    ///
    /// # Errors
    /// One cannot be stored. It is kept, and tried again.
    fn publish(&self) -> Result<(), BufferError>;
    /// States where the history begins, while nothing was ever appended: readers may then start at
    /// `at` and not only after the first frame. Later it changes nothing.
    fn begin(&self, at: Scn) -> Result<(), BufferError> {
        let _ = at;
        Ok(())
    }
    /// As [`EventBuffer::append`], of a frame that another node's buffer holds: byte for byte.
    ///
    /// # Errors
    /// As there, and bytes that are no sound frame.
    fn append_frame(&self, frame: &[u8]) -> Result<(), BufferError>;
    /// The digest of the whole history up to this transaction (inclusive), or up to where the buffer
    /// begins; None if that is no end of a transaction which is held.
    fn digest(&self, at: Scn) -> Option<HistoryDigest>;
    /// Discards everything, the catalog included. Readers are told that what they want is gone.
    fn clear(&self) -> Result<(), BufferError>;
    /// Goes on behind `at`, as if everything up to there, with this digest, had been held and dropped. Only
    /// while the buffer is empty.
    fn begin_behind(&self, at: Scn, history: HistoryDigest) -> Result<(), BufferError>;
    /// Adds a catalog entry; its id is the next free one.
    fn add_catalog(&self, entry: CatalogEntry) -> Result<(), BufferError>;
    /// All catalog entries, in the order of their ids.
    fn catalog(&self) -> Vec<Arc<CatalogEntry>>;
    fn catalog_entry(&self, id: CatalogId) -> Option<Arc<CatalogEntry>>;
    /// SCN of the newest whole transaction; None while empty.
    fn newest(&self) -> Option<Scn>;
    /// Readers that start at or after this SCN are served from here; None while empty.
    fn oldest(&self) -> Option<Scn>;
    /// Bytes and whole transactions held.
    fn size(&self) -> (u64, u64);
    /// Bytes that may be held; 0: no limit.
    fn limit_bytes(&self) -> u64 {
        0
    }
    /// Gives up no sound frame after `saved` from now on, not for its limit and not for a full disk: a start needs them to bring
    /// the ledger's checkpoint up to date.
    fn keep_after(&self, saved: Scn);
    /// Whether so much of it is kept for that reason that it would soon have nothing to give up.
    fn wants_checkpoint(&self) -> bool {
        false
    }
    /// A reader of the frames after `after` (exclusive). Sees frames appended later.
    fn reader(&self, after: Scn) -> Result<Box<dyn FrameReader>, BufferError>;
    /// Makes everything appended so far survive a crash of the machine.
    fn sync(&self) -> Result<(), BufferError>;
}

/// Reads frames in SCN order. Parts of a large transaction are seen only once its last part is in.
pub trait FrameReader: Send {
    /// The next frame's bytes; None if there is no newer one now.
    fn next(&mut self) -> Result<Option<FrameRef>, BufferError>;
}

/// A frame in the mapped buffer or copied from it; decode with `weft_core::buffer::frame`.
pub type FrameRef = bytes::Bytes;

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum BufferError {
    #[error("SCN {new} is not greater than the newest stored SCN {newest}")]
    NotRising { new: Scn, newest: Scn },
    #[error("SCN {after} is no longer in the event buffer, which starts at SCN {oldest}")]
    TooOld { after: Scn, oldest: Scn },
    #[error("cannot write the event buffer at {path}: {cause}")]
    /// `cause` says what to do, here and below.
    Write { path: String, cause: String },
    #[error("the event buffer at {path} is damaged: {cause}")]
    Damaged { path: String, cause: String },
}

/// A target instance, for one direction of one channel.
pub trait Target: Send + Sync {
    /// Takes the direction over: shuts out the old owner, raises the epoch in every mark row (creating
    /// the rows where there are none, with `start` as watermark), and only then reads them.
    fn recover(&self, shards: u16, start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>>;
    /// Opens the session of a shard, under the epoch that `recover` gave.
    fn session(&self, shard: u16, epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>>;
    /// Its sessions write only what this admits.
    fn ordered_tables(&self) -> Board<OrderedTables> {
        Board::default()
    }
    /// The cascading foreign keys that its sessions carry out, as the last recovery found them.
    fn cascades(&self) -> Arc<CascadeGraph> {
        Arc::default()
    }
    /// Whether its tables have other such keys by now.
    fn has_other_cascades(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        Box::pin(std::future::ready(Ok(false)))
    }
    /// Whether all nodes can read corrections by now, so that a [dormant](CascadeGraph::dormant) graph is out of date.
    fn may_correct(&self) -> bool {
        true
    }
    /// Puts on record, in `weft.conflict`, that the operator skipped the change at this SCN.
    fn record_skip<'a>(&'a self, scn: Scn, what: &'a str) -> BoxFuture<'a, Result<(), TargetError>>;
    /// Durably marks tables of the channel as unverified. Call it before the doubtful change commits.
    fn mark_unverified<'a>(&'a self, _doubt: &'a Doubt) -> BoxFuture<'a, Result<(), TargetError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Whether anything is there of what a statement of the source takes away.
    fn has_any<'a>(&'a self, _taken: &'a Taken) -> BoxFuture<'a, Result<bool, TargetError>> {
        Box::pin(std::future::ready(Ok(true)))
    }
    /// The address of a native replica that is further behind than this. To be asked several times a second.
    fn lagging_replica(&self, _lag_max: Duration) -> BoxFuture<'_, Option<String>> {
        Box::pin(std::future::ready(None))
    }
    /// Whether [`Target::rewind`] could do this. It changes nothing, and interrupts nobody.
    ///
    /// # Errors
    /// Those of `rewind`.
    fn may_rewind(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>>;
    /// Takes the direction over, and has its marks say that nothing behind `to` is applied, so that the next recovery
    /// begins there. How far it had been is on record: see [`Recovered::renews_to`].
    ///
    /// # Errors
    /// `Refused` also where nothing behind `to` was ever applied.
    fn rewind(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>>;
    /// Takes the direction over, and has its marks say that everything up to `to` is applied.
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
    /// The epoch that the marks had before.
    pub before: Epoch,
    /// Of the server that answered.
    pub server_id: u32,
    /// The marks of the direction's shards; empty bodies on a first start. None: no mark rows are
    /// there and no `start` was given.
    pub marks: Option<Vec<(u16, Mark)>>,
    /// Changes that an operator skipped and that may still be above the watermark.
    pub skipped: Vec<Scn>,
    /// An operator had the direction begin again, and the target had everything up to here before.
    pub renews_to: Option<Scn>,
    /// Where the target's binlog was after the epoch was raised.
    pub position: LogPosition,
    pub lines: SideLines,
}

/// A shard's connection to the target. After `ConnectionLost` it is dropped.
pub trait Session: Send {
    /// Carries out one step. `Done`, `Retry`, `Stop` and `AwaitLedger` are not for it. `Begin`, `WriteMark` and
    /// `Savepoint` may be done only with the next step, whose outcome then says what went wrong with them.
    fn run(&mut self, step: Step) -> BoxFuture<'_, Outcome>;
    /// Between two batches: `Ok` if the session is still there and its server is one that may be written.
    fn look(&mut self) -> BoxFuture<'_, Outcome>;
}

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum TargetError {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Refused(Reason),
    /// The server answers, but something is in the way that passes by itself.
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

/// How far each inbound direction came, kept beside the marks: skipped and foreign transactions move
/// the watermark too, but only here.
pub trait WatermarkStore: Send + Sync {
    /// The watermark stored last for this direction, with the mark's watermark at that time.
    fn load(&self, direction: &str) -> Option<StoredWatermark>;
    fn save(&self, direction: &str, stored: StoredWatermark);
}

/// Serves history that the event buffer does not hold any more, from the source itself.
pub trait Refill: Send + Sync {
    /// Frames after `after` (exclusive) up to `until` (inclusive), as the buffer held them: the same
    /// SCNs and stamps, naming entries of the same catalog. The stream ends with None once everything
    /// up to `until` was handed over.
    ///
    /// # Errors
    /// The source cannot give them: its binlog is purged, or it is not reachable.
    fn refill(&self, after: Scn, until: Scn) -> BoxFuture<'_, Result<Box<dyn FrameStream>, SourceError>>;
}

/// Frames that take their time to come.
pub trait FrameStream: Send {
    /// The next frame; None at the end. Not called again after None or an error.
    fn next(&mut self) -> BoxFuture<'_, Result<Option<FrameRef>, SourceError>>;
}
