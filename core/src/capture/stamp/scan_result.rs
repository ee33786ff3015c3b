//! Two results of scanning a transaction: the identity of each mark that was found, and the errors that end a
//! scan.

use crate::capture::binlog::rows::RowsError;
use crate::capture::binlog::table_map::TableMapError;
use crate::capture::mark::Epoch;
use crate::capture::mark::codec::MarkError;
use crate::common::byte_cursor::Malformed;
use crate::common::flavour::Flavour;
use crate::common::tables::TableName;

/// Identifies the direction and epoch of a mark that was found in the binlog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkIdentity {
    pub channel: String,
    /// Full name of the instance that the channel reads from.
    pub source: String,
    pub epoch: Epoch,
}

/// Why a transaction cannot be stamped. `UnknownTable`: describe the table and scan again; all
/// others stop the stream.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ScanError {
    #[error("the definition of table {name} is not known yet")]
    UnknownTable {
        name: TableName,
        /// The table map event, from the transaction itself or from one of its marks.
        table_map: Vec<u8>,
        /// The flavour of the server that wrote that event.
        flavour: Flavour,
    },
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    TableMap(#[from] TableMapError),
    #[error(transparent)]
    Rows(#[from] RowsError),
    #[error("a row of weft.mark cannot be read: {0}")]
    Mark(#[from] MarkError),
    #[error(
        "the table weft.{table} does not have the definition that this release of Weft needs. Alter it to \
         match the output of weft check --print-schema, and then resynchronize"
    )]
    WeftTable { table: &'static str },
    #[error("a rows event refers to table id {0}, which has no preceding table map event")]
    NoTableMap(u64),
    #[error("a transaction contains an event of type {0}, which is neither a table map nor a rows event")]
    Unexpected(u8),
    #[error("a row of weft.mark contains events that do not change the row that it refers to")]
    WrongCarried,
    #[error("a part of a transaction is too large ({0} bytes), or changes too many tables")]
    TooLarge(usize),
}
