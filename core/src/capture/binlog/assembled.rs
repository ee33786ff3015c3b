//! The output of the [`assembler`](super::assembler): transactions, statements and position updates, and the
//! errors that stop it.

use bytes::Bytes;

use super::event::EventType;
use super::format::EventError;
use super::missing_rows::MissingRows;
use super::payload::PayloadError;
use super::rows::RowsError;
use super::savepoints::RolledBack;
use super::table_map::TableMapError;
use super::xa::Xid;
use crate::common::byte_cursor::Malformed;
use crate::common::gtid::Gtid;
use crate::common::time::Micros;
use crate::common::transaction::Ddl;

/// One item of the assembler's output.
#[derive(Debug, Clone, PartialEq)]
pub enum Assembled {
    /// The dump was read up to here, and no transaction is open.
    Moved {
        log_index: u32,
        log_pos: u64,
        /// The server time of the event, or `None` for an artificial event.
        time: Option<Micros>,
    },
    /// The dump is now in this file.
    FileName(String),
    /// A canonical format description event that differs from the previous one. It applies to the events that
    /// follow.
    Format(Bytes),
    /// A part of a transaction that is too large to keep in memory.
    Chunk(TxChunk),
    /// The chunks of the open transaction must be discarded, because it was rolled back or its end was never
    /// written.
    Abandoned {
        gtid: Option<Gtid>,
    },
    Transaction(RawTransaction),
    /// The rows of a prepared XA transaction, which take effect only if it is committed. The preceding chunks
    /// belong to it.
    Prepared {
        xid: Xid,
        transaction: RawTransaction,
    },
    /// A prepared XA transaction was committed or rolled back. It has no rows of its own.
    Decided {
        xid: Xid,
        committed: bool,
        transaction: RawTransaction,
    },
    Ddl(RawDdl),
}

/// Events of an open transaction. Begins with the table maps that its first rows need.
#[derive(Debug, Clone, PartialEq)]
pub struct TxChunk {
    /// Counted from 0.
    pub index: u32,
    pub gtid: Option<Gtid>,
    /// Canonical table map and rows events.
    pub events: Bytes,
}

/// A whole transaction, or the rest of it after its chunks.
#[derive(Debug, Clone, PartialEq)]
pub struct RawTransaction {
    pub log_index: u32,
    /// Position after the transaction, in bytes from the start of the file.
    pub log_pos: u64,
    pub gtid: Option<Gtid>,
    pub server_id: u32,
    /// On MySQL, the commit time in microseconds. Otherwise, the time of the transaction's first event, in
    /// seconds.
    pub commit_time: Micros,
    /// The time from which versions are made, which is the same in every server's binlog. A MariaDB replica
    /// does not keep the time of a COMMIT, so on MariaDB this is the time of the last statement with rows.
    pub write_time: Micros,
    /// Canonical table map and rows events, in order. If the transaction created their table, that query
    /// event comes first. It is empty if nothing was changed.
    pub events: Bytes,
    /// The number of chunks that preceded these events.
    pub chunks: u32,
    /// The parts of those chunks that were rolled back.
    pub rolled_back: RolledBack,
    /// DDL inside of the transaction (CREATE TABLE … SELECT).
    pub statements: Vec<Ddl>,
    /// Changes of the transaction that have no complete row events.
    pub missing: MissingRows,
    pub ends: Ending,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// By an Xid event: a transactional engine committed.
    Xid,
    /// By a COMMIT statement.
    Commit,
    /// Rolled back: there are no rows, but the GTID is used up.
    Rollback,
    /// By XA PREPARE. The commit or rollback comes later.
    Prepare,
    /// A single statement outside a transaction, which changes nothing that is replicated.
    Statement,
}

/// A statement outside of a transaction that is not a change of rows.
#[derive(Debug, Clone, PartialEq)]
pub struct RawDdl {
    pub log_index: u32,
    /// Position after the statement.
    pub log_pos: u64,
    pub gtid: Option<Gtid>,
    pub server_id: u32,
    pub commit_time: Micros,
    pub ddl: Ddl,
    /// Its canonical query event.
    pub event: Bytes,
}

/// Why the assembler stops. Reading the same bytes again gives the same error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AssembleError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Event(#[from] EventError),
    #[error(transparent)]
    Rows(#[from] RowsError),
    #[error(transparent)]
    Payload(#[from] PayloadError),
    #[error(transparent)]
    TableMap(#[from] TableMapError),
    #[error(
        "the binlog has an event of type {code}, which this release does not know and which may not be ignored"
    )]
    UnknownEvent { code: u8 },
    #[error("the binlog has a {kind:?} event, which this release cannot replicate")]
    Unsupported { kind: EventType },
    #[error("the binlog has a statement on an XA transaction that this release does not know: {statement}")]
    Xa {
        /// Its first characters.
        statement: String,
    },
    #[error(
        "the binlog contains an incident event, with which the server reports changes that it could not \
         log"
    )]
    Incident,
    #[error(
        "a row of weft.mark was logged without all its columns, so the origin of the changes after it is \
         unknown. Run SET GLOBAL binlog_row_image = FULL on that server, and then resynchronize"
    )]
    PartialMark,
    #[error("the binlog has a {kind:?} event before its format description event")]
    NoFormat { kind: EventType },
    #[error(
        "the binlog has a {kind:?} event outside a transaction, because the dump started in the middle of \
         one"
    )]
    OutsideTransaction { kind: EventType },
    #[error("a transaction in the binlog starts before the previous one has ended")]
    NotEnded,
    #[error("a compressed transaction contains an unexpected {kind:?} event")]
    InPayload { kind: EventType },
    #[error("the name of the binlog file '{0}' does not end in a number")]
    FileName(String),
    #[error(
        "a transaction was rolled back to savepoint '{0}', but none of its last million savepoints has that \
         name"
    )]
    Savepoint(String),
    #[error("a rows event refers to table id {table_id}, which has no preceding table map event")]
    NoTableMap { table_id: u64 },
    #[error("a statement locks more tables than this release of Weft supports")]
    TooManyTables,
}
