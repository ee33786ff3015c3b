//! Why the engine cannot go on.

use crate::binlog::assembler::AssembleError;
use crate::binlog::format::EventError;
use crate::binlog::table_map::TableMapError;
use crate::binlog::xa::Xid;
use crate::cursor::Malformed;
use crate::stamp::ScanError;
use crate::stop::BEGIN_ANEW;

/// The engine is of no use after any of them, and another meets the same until a person has seen to it.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum EngineError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Assemble(#[from] AssembleError),
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error(transparent)]
    Table(#[from] TableMapError),
    #[error(transparent)]
    Event(#[from] EventError),
    #[error("rows came before the format description event")]
    RowsBeforeFormat,
    #[error(
        "the server's {file} is another file than the one of that name that was captured: the server lost its last \
         transactions, or was set back to an older state; {BEGIN_ANEW}"
    )]
    FileReplaced { file: String },
    #[error(
        "more than {most} XA transactions are prepared; commit or roll back those that XA RECOVER lists, then {BEGIN_ANEW}"
    )]
    TooManyPrepared { most: usize },
    #[error(
        "XA COMMIT {xid} at {file}:{position} is about rows that no binlog file of the server has any more, so that they \
         cannot be replicated; {BEGIN_ANEW}"
    )]
    PreparedPurged { xid: Xid, file: String, position: u64 },
}
