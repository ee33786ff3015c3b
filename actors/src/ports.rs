//! What the actors need of the world, as traits. The node gives them MySQL, mmap and TCP; the
//! simulation gives them models.

pub mod archive;
pub mod holding;
mod peers;
mod store;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::binlog::begin::{BinlogPlace, StartAt};
use weft_core::binlog::epochs::{Beginning, EarlierEpochs};
use weft_core::binlog::events::Events;
use weft_core::binlog::primary::{Candidate, LastCaptured};
use weft_core::binlog::programs::{ProgramEntry, StoredProgram};
use weft_core::buffer::history::HistoryDigest;
use weft_core::cascade::{CascadeGraph, CascadeKey};
use weft_core::catalog::{CatalogEntry, CatalogId, ForeignKey, UniqueKey};
use weft_core::channel::order::OrderedTables;
use weft_core::channel::recovery::StoredWatermark;
use weft_core::channel::statement::Taken;
use weft_core::gtid::GtidPosition;
use weft_core::hold::line::SideLines;
use weft_core::mark::{Epoch, Mark};
use weft_core::scn::LogPosition;
use weft_core::scn::Scn;
use weft_core::sink::step::{Outcome, Step};
use weft_core::stamp::ClockQuestion;
use weft_core::stop::{Reason, Stop, StopCode, StopKind};
use weft_core::tables::{NameCase, TableFilter, TableName};
use weft_core::time::Micros;
use weft_core::transaction::Transaction;
use weft_core::unverified::Doubt;

use crate::board::Board;
pub use peers::{Answers, CallError, Calls, PeerError, PeerStream, Peers};
pub use store::{CaptureStore, Spill, SpilledChunks, StoreError};

/// Reads and serves the time.
pub trait Clock: Send + Sync {
    /// Wall-clock time.
    fn now(&self) -> Micros;
}

/// A source instance.
pub trait Source: Send + Sync {
    /// Finds the instance's primary, which all other calls go to from then on: who answers, and how far
    /// its binlog has come. `last` is what was captured before.
    fn identify(&self, last: Option<LastCaptured>) -> BoxFuture<'_, Result<SourceIdentity, SourceError>>;
    /// Waits until the server that answers is not the primary any more and another one is, or why none
    /// may be. `last` says what was captured whenever that is asked for.
    fn moved(&self, last: Arc<dyn Fn() -> LastCaptured + Send + Sync>) -> BoxFuture<'_, ()>;
    /// Opens the binlog dump of the server with this id: a place in its history says nothing at another
    /// one, and the address may lead there meanwhile. Events come in canonical form, checksums verified.
    fn stream(
        &self,
        from: StreamFrom,
        server_id: u32,
    ) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>>;
    /// The same from the archive, also of a server that is gone; None: that has not got it.
    fn archived(&self, _from: &StreamFrom, _server_id: u32) -> Option<ArchivedStretch> {
        None
    }
    /// What the server says of a table now; None if it is not there (any more).
    fn describe<'a>(&'a self, table: &'a TableName)
    -> BoxFuture<'a, Result<Option<TableFacts>, SourceError>>;
    /// The views, triggers or routines that are there now, as far as the account sees them.
    fn programs<'a>(&'a self, _: &'a ProgramEntry) -> BoxFuture<'a, Result<Vec<StoredProgram>, SourceError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// The cascading foreign keys of these tables now, sorted. There are none if the server logs cascades.
    fn unlogged_cascades<'a>(
        &'a self,
        _: &'a [TableFilter],
    ) -> BoxFuture<'a, Result<Vec<CascadeKey>, SourceError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Where the instance's captured history begins; None: nothing was captured ever, and nothing is
    /// written now: places in the binlog are looked for first. Creates what is missing of Weft's schema
    /// otherwise.
    fn history(&self) -> BoxFuture<'_, Result<Option<CaptureStart>, SourceError>>;
    /// Creates Weft's schema where it is missing, and writes where the history begins, the first time: at
    /// that place, or where the binlog ends now.
    fn begin(&self, at: Option<BinlogPlace>) -> BoxFuture<'_, Result<CaptureStart, SourceError>>;
    /// Finds the place in the binlog at which a channel is told to begin.
    fn locate<'a>(&'a self, start: &'a StartAt) -> BoxFuture<'a, Result<BinlogPlace, SourceError>>;
    /// Stores in the instance that its history goes on under another server, in the next epoch, so that
    /// a node without memory begins there.
    ///
    /// # Errors
    /// `Unreachable` also where another node has begun this epoch or a later one: history is to be asked for
    /// again.
    fn begin_epoch(&self, epoch: EpochStart) -> BoxFuture<'_, Result<(), SourceError>>;
    /// Where the channel began; None: it did not yet.
    fn channel_start<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<ChannelStart>, SourceError>>;
    /// Stores where the channel begins; what was stored before stays. Gives what is stored.
    fn begin_channel<'a>(
        &'a self,
        channel: &'a str,
        start: ChannelStart,
    ) -> BoxFuture<'a, Result<ChannelStart, SourceError>>;
    /// The binlog files that the server has.
    fn files(&self) -> BoxFuture<'_, Result<ServerFiles, SourceError>>;
    /// How the server compares names of tables.
    fn name_case(&self) -> BoxFuture<'_, Result<NameCase, SourceError>> {
        Box::pin(std::future::ready(Ok(NameCase::Matters)))
    }
    /// The tables whose changes a filter keeps out of the binlog, Weft's marks among them.
    fn unlogged_tables(&self) -> BoxFuture<'_, Result<Vec<TableName>, SourceError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Durably marks tables as unverified in every channel from or to the instance.
    fn mark_unverified<'a>(&'a self, _doubt: &'a Doubt) -> BoxFuture<'a, Result<(), SourceError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// What the server's clock said when any node asked this first.
    fn clock(&self, question: ClockQuestion) -> BoxFuture<'_, Result<Micros, SourceError>>;
    /// Writes a transaction that has only this mark, for the readers of the binlog.
    fn log_mark(&self, _mark: Mark) -> BoxFuture<'_, Result<(), SourceError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Writes the instance's heartbeat row; gives the server id, which can be set while a server runs.
    fn heartbeat(&self, now: Micros) -> BoxFuture<'_, Result<u32, SourceError>>;
}

/// Who answers behind an instance's address.
#[derive(Debug, Clone, PartialEq)]
pub struct SourceIdentity {
    pub server: Candidate,
    /// As `SELECT VERSION()` says it.
    pub version: String,
    /// Name of the binlog file being written, and the position in it.
    pub file: String,
    pub position: u64,
}

/// The binlog files of a server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerFiles {
    pub server_id: u32,
    /// Where each ends, the oldest first.
    pub ends: Vec<LogPosition>,
}

/// Where the captured history of an instance begins; kept in the instance itself, so that a node
/// that lost its data directory can read the same history again.
#[derive(Debug, Clone, PartialEq)]
pub struct CaptureStart {
    /// SCN epoch of the server that the instance's history is captured from.
    pub epoch: u32,
    pub server_id: u32,
    /// File number 0: the epoch begins after `gtid`, wherever that is in the files.
    pub file: String,
    pub position: u64,
    pub gtid: GtidPosition,
    /// Versions up to this time may be from earlier epochs; 0 in the first.
    pub versions_to: Micros,
    /// As far as they were noted.
    pub earlier: EarlierEpochs,
    /// It was written just now: the instance had no history with Weft.
    pub new: bool,
}

impl CaptureStart {
    /// What the next epoch has before it.
    pub fn epochs(&self) -> EarlierEpochs {
        let newest = Beginning { epoch: self.epoch, is_anew: self.position > 0, gtids: self.gtid.clone() };
        self.earlier.clone().then(newest)
    }
}

/// Where a channel begins; kept in the instance that it reads from.
#[derive(Debug, Clone, PartialEq)]
pub struct ChannelStart {
    /// Exclusive.
    pub after: Scn,
    /// What the configuration said then; None: now.
    pub asked: Option<StartAt>,
}

/// Where an epoch begins that is not the first.
#[derive(Debug, Clone, PartialEq)]
pub struct EpochStart {
    pub epoch: u32,
    pub server_id: u32,
    /// Names of binlog files without the number.
    pub log_base: String,
    /// File number 0: behind `gtid`, wherever that is.
    pub at: LogPosition,
    /// What was captured under the epochs before.
    pub gtid: GtidPosition,
    /// The newest version that was.
    pub versions_to: Micros,
    pub earlier: EarlierEpochs,
}

/// What an archive has of one server, from a place on.
pub struct ArchivedStretch {
    /// Behind the last of them comes `Unreachable`.
    pub events: Box<dyn EventStream>,
    /// Where they end in that server's files, and the GTIDs there.
    pub end: LogPosition,
    pub gtids: GtidPosition,
}

/// Where a binlog dump begins.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamFrom {
    /// At a position, which must be the end of a transaction or of a file's head (4).
    Position { file: String, position: u64 },
    /// After these GTIDs.
    Gtid(GtidPosition),
}

/// A binlog dump. Dropping it closes the connection.
pub trait EventStream: Send {
    /// The next events that are there: at least one, waiting if need be, and as many more as came
    /// with it, up to some thousand. Each is header and body without checksum.
    fn next(&mut self) -> BoxFuture<'_, Result<&Events, SourceError>>;
}

/// Why a source could not serve.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum SourceError {
    /// Connection refused, lost, timed out: try again, for ever.
    #[error("{0}")]
    Unreachable(String),
    /// The binlog at our position is gone (error 1236 and its kin).
    #[error("{0}")]
    Purged(Reason),
    /// Rights, settings, an event with a wrong checksum: a person must see to it.
    #[error("{0}")]
    Refused(Reason),
}

impl SourceError {
    pub fn reason(&self) -> Reason {
        match self {
            SourceError::Unreachable(text) => StopCode::DatabaseUnavailable.because(text),
            SourceError::Purged(reason) | SourceError::Refused(reason) => reason.clone(),
        }
    }
}

/// What the server says of a table: see [`weft_core::catalog::Column`] for the fields.
#[derive(Debug, Clone, PartialEq)]
pub struct TableFacts {
    pub columns: Vec<ColumnFacts>,
    /// Indexes into `columns`, in key order.
    pub primary_key: Vec<u16>,
    pub unique_keys: Vec<UniqueKey>,
    pub foreign_keys: Vec<ForeignKey>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ColumnFacts {
    pub name: String,
    pub column_type: String,
    /// Collation id; 63 for binary strings, 0 if not a character column.
    pub collation: u16,
    pub nullable: bool,
    pub default: Option<String>,
    pub generated: bool,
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
