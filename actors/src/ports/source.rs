//! The ports through which a node captures an instance: its binlog, its metadata, and Weft's own state in it.
//!
//! A database server implements all three. They are separate so that the binlog can also come from something else, such
//! as files, while the metadata and the state are kept in other places.

use std::sync::Arc;

use futures::future::BoxFuture;
use weft_core::capture::binlog::epochs::{EarlierEpochs, EpochBoundary};
use weft_core::capture::binlog::event_batch::Events;
use weft_core::capture::binlog::primary::{Candidate, LastCaptured};
use weft_core::capture::binlog::programs::{ProgramEntry, StoredProgram};
use weft_core::capture::binlog::start_position::{StartAt, StartPosition};
use weft_core::capture::mark::Mark;
use weft_core::capture::stamp::ClockRequest;
use weft_core::common::catalog::{ForeignKey, UniqueKey};
use weft_core::common::gtid::GtidPosition;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::common::unverified::Doubt;
use weft_core::transport::cascade::CascadeKey;

/// The three ports of one source instance.
#[derive(Clone)]
pub struct Source {
    pub reader: Arc<dyn SourceReader>,
    pub metadata: Arc<dyn SourceMetadata>,
    pub writer: Arc<dyn SourceWriter>,
}

impl Source {
    /// A source whose three ports are implemented by one object.
    pub fn of(server: impl SourceReader + SourceMetadata + SourceWriter + 'static) -> Source {
        let server = Arc::new(server);
        Source { reader: server.clone(), metadata: server.clone(), writer: server }
    }
}

/// Reads the binlog of an instance. It changes nothing in the instance.
pub trait SourceReader: Send + Sync {
    /// Finds the instance's primary and the end of its binlog. `last` is what was captured before. If the other two
    /// ports use a server, their later calls must go to this primary.
    fn identify(&self, last: Option<LastCaptured>) -> BoxFuture<'_, Result<SourceIdentity, SourceError>>;
    /// Waits until the server is no longer the primary, and either another server is or there is a reason why none may
    /// be. `last` returns what has been captured so far.
    fn moved(&self, last: Arc<dyn Fn() -> LastCaptured + Send + Sync>) -> BoxFuture<'_, ()>;
    /// Opens a binlog dump of the server with this id. The id is checked, because a position means nothing on another
    /// server, and the address may lead to another server by now. Events are in canonical form, with verified checksums.
    fn stream(
        &self,
        from: StreamFrom,
        server_id: u32,
    ) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>>;
    /// Opens such a dump from the archive, which also has the binlog of former primaries. Returns `None` if the archive
    /// does not have that position.
    fn archived(&self, _from: &StreamFrom, _server_id: u32) -> Option<ArchivedChangeRange> {
        None
    }
    /// Whether the binlog is a global one.
    fn is_global(&self) -> bool {
        false
    }
    /// Lists the binlog files.
    fn files(&self) -> BoxFuture<'_, Result<ServerFiles, SourceError>>;
    /// Finds the binlog position at which a channel is configured to start.
    fn locate<'a>(&'a self, start: &'a StartAt) -> BoxFuture<'a, Result<StartPosition, SourceError>>;
}

/// Looks up what the binlog does not say about an instance's tables and settings. All answers describe the present.
pub trait SourceMetadata: Send + Sync {
    /// The definition of a table, or `None` if the table does not exist.
    fn describe<'a>(&'a self, table: &'a TableName)
    -> BoxFuture<'a, Result<Option<TableFacts>, SourceError>>;
    /// The views, triggers or routines that Weft's account can see.
    fn programs<'a>(&'a self, _: &'a ProgramEntry) -> BoxFuture<'a, Result<Vec<StoredProgram>, SourceError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// The cascading foreign keys of these tables, sorted. There are none if the server logs cascades.
    fn unlogged_cascades<'a>(
        &'a self,
        _: &'a [TableFilter],
    ) -> BoxFuture<'a, Result<Vec<CascadeKey>, SourceError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// How the server compares table names.
    fn name_case(&self) -> BoxFuture<'_, Result<NameCase, SourceError>> {
        Box::pin(std::future::ready(Ok(NameCase::Matters)))
    }
    /// The tables whose changes a binlog filter excludes, including Weft's table of marks.
    fn unlogged_tables(&self) -> BoxFuture<'_, Result<Vec<TableName>, SourceError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

/// Writes Weft's own state into an instance, and reads it back. All nodes of the site see the same state, and it survives
/// the loss of their data directories. A server keeps it in the schema `weft`.
pub trait SourceWriter: Send + Sync {
    /// Where the captured history begins. It also creates any missing part of Weft's schema. If nothing was ever
    /// captured, it returns `None` and writes nothing, because start positions must be located first.
    fn history(&self) -> BoxFuture<'_, Result<Option<CaptureStart>, SourceError>>;
    /// Creates any missing part of Weft's schema. The first call also stores where the history begins, which is `at` or
    /// else the current end of the binlog.
    fn begin(&self, at: Option<StartPosition>) -> BoxFuture<'_, Result<CaptureStart, SourceError>>;
    /// Stores the start of the next epoch, so that a node with an empty data directory begins there.
    ///
    /// # Errors
    /// `Unreachable` is also returned if another node has begun this epoch or a later one. Call `history` again then.
    fn begin_epoch(&self, epoch: EpochStart) -> BoxFuture<'_, Result<(), SourceError>>;
    /// Where the channel began, or `None` if it has not begun.
    fn channel_start<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<ChannelStart>, SourceError>>;
    /// Stores where the channel begins, unless a start is stored already. Returns the stored start.
    fn begin_channel<'a>(
        &'a self,
        channel: &'a str,
        start: ChannelStart,
    ) -> BoxFuture<'a, Result<ChannelStart, SourceError>>;
    /// Durably marks tables as unverified in every channel from or to the instance.
    fn mark_unverified<'a>(&'a self, _doubt: &'a Doubt) -> BoxFuture<'a, Result<(), SourceError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// The time on the server's clock when this question was first asked by any node. The first call stores it.
    fn clock(&self, question: ClockRequest) -> BoxFuture<'_, Result<Micros, SourceError>>;
    /// Writes a transaction that contains only this mark, for the readers of the binlog.
    fn log_mark(&self, _mark: Mark) -> BoxFuture<'_, Result<(), SourceError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Writes the instance's heartbeat row. Returns the server id, which can be changed while a server runs.
    fn heartbeat(&self, now: Micros) -> BoxFuture<'_, Result<u32, SourceError>>;
}

/// The server that responds at an instance's address.
#[derive(Debug, Clone, PartialEq)]
pub struct SourceIdentity {
    pub server: Candidate,
    /// The result of `SELECT VERSION()`.
    pub version: String,
    /// The name of the binlog file that is being written, and the position in it.
    pub file: String,
    pub position: u64,
}

/// The binlog files of a server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerFiles {
    pub server_id: u32,
    /// The end of each file, oldest first.
    pub ends: Vec<LogPosition>,
}

/// Where the captured history of an instance begins. It is stored in the instance, so that a node that has lost its data
/// directory can read the same history again.
#[derive(Debug, Clone, PartialEq)]
pub struct CaptureStart {
    /// The SCN epoch of the server that is being captured.
    pub epoch: u32,
    pub server_id: u32,
    /// File number 0 means that the epoch begins after `gtid`, wherever that is in the files.
    pub file: String,
    pub position: u64,
    pub gtid: GtidPosition,
    /// Versions up to this time may be from earlier epochs. It is 0 in the first epoch.
    pub versions_to: Micros,
    /// The earlier epochs, as far as they were recorded.
    pub earlier: EarlierEpochs,
    /// This start was stored just now, because the instance had never been captured.
    pub new: bool,
}

impl CaptureStart {
    /// All epochs up to and including this one.
    pub fn epochs(&self) -> EarlierEpochs {
        let newest = EpochBoundary {
            epoch: self.epoch,
            starts_at_position: self.position > 0,
            gtids: self.gtid.clone(),
        };
        self.earlier.clone().then(newest)
    }
}

/// Where a channel begins. It is stored in the channel's source instance.
#[derive(Debug, Clone, PartialEq)]
pub struct ChannelStart {
    /// Exclusive.
    pub after: Scn,
    /// The start that was configured at the time. `None` means "now".
    pub asked: Option<StartAt>,
}

/// Where an epoch other than the first begins.
#[derive(Debug, Clone, PartialEq)]
pub struct EpochStart {
    pub epoch: u32,
    pub server_id: u32,
    /// The name of the binlog files without their number.
    pub log_base: String,
    /// File number 0 means that the epoch begins after `gtid`, wherever that is in the files.
    pub at: LogPosition,
    /// What was captured in the earlier epochs.
    pub gtid: GtidPosition,
    /// The time of the newest version in the earlier epochs.
    pub versions_to: Micros,
    pub earlier: EarlierEpochs,
}

/// The events that an archive has of one server, from a given position.
pub struct ArchivedChangeRange {
    /// After the last event, the stream returns `Unreachable`.
    pub events: Box<dyn EventStream>,
    /// Where the events end in that server's files, and the GTIDs at that position.
    pub end: LogPosition,
    pub gtids: GtidPosition,
}

/// Where a binlog dump begins.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamFrom {
    /// At a position, which must be the end of a transaction or the start of a file (4).
    Position { file: String, position: u64 },
    /// After these GTIDs.
    Gtid(GtidPosition),
}

/// A binlog dump. Dropping it closes the connection.
pub trait EventStream: Send {
    /// Waits for the next event, and returns it with those that arrived together with it, up to a few thousand. Each
    /// consists of its header and body, without the checksum.
    fn next(&mut self) -> BoxFuture<'_, Result<&Events, SourceError>>;
}

/// Why a call to a source failed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum SourceError {
    /// The connection was refused, was lost or timed out. Retry indefinitely.
    #[error("{0}")]
    Unreachable(String),
    /// The binlog at the requested position is gone (error 1236 and similar errors).
    #[error("{0}")]
    Purged(Reason),
    /// An operator must fix something, such as privileges, settings or an event with a wrong checksum.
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

/// The definition of a table. [`weft_core::common::catalog::Column`] describes the fields of its columns.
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
    /// The collation id. It is 63 for binary strings, and 0 for columns that do not hold strings.
    pub collation: u16,
    pub nullable: bool,
    pub default: Option<String>,
    pub generated: bool,
}
