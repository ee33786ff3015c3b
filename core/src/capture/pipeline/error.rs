//! The errors that stop the capture engine, and the stop code that users see for each.

use crate::capture::binlog::assembler::AssembleError;
use crate::capture::binlog::format::EventError;
use crate::capture::binlog::table_map::TableMapError;
use crate::capture::binlog::xa::Xid;
use crate::capture::stamp::ScanError;
use crate::common::byte_cursor::Malformed;
use crate::common::stop::{Reason, StopCode};

/// The engine cannot be used after any of these errors. A new engine meets the same error until an operator
/// intervenes.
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
    #[error("the binlog has rows before its format description event")]
    RowsBeforeFormat,
    #[error(
        "the server's binlog file {file} is not the file that was captured under that name. The server has \
         lost its last transactions, or was restored to an older state"
    )]
    FileReplaced { file: String },
    #[error(
        "more than {most} XA transactions are prepared. Commit or roll back those that XA RECOVER lists, \
         and then resynchronize"
    )]
    TooManyPrepared { most: usize },
    #[error(
        "XA COMMIT {xid} at {file}:{position} commits rows that are no longer in any binlog file of the \
         server, so they cannot be replicated"
    )]
    PreparedPurged { xid: Xid, file: String, position: u64 },
}

impl EngineError {
    /// An event stays in the binlog, so most of these errors are gaps: capture can only be restarted after them.
    pub fn reason(&self) -> Reason {
        let what = self.to_string();
        match self {
            EngineError::Table(TableMapError::NoNames(_))
            | EngineError::Scan(ScanError::TableMap(TableMapError::NoNames(_))) => {
                StopCode::DefinitionUnknown.because(what)
            }
            EngineError::FileReplaced { .. } => StopCode::TransactionsLost.because(what),
            EngineError::Assemble(AssembleError::Incident | AssembleError::PartialMark)
            | EngineError::Scan(ScanError::WeftTable { .. })
            | EngineError::TooManyPrepared { .. }
            | EngineError::PreparedPurged { .. } => StopCode::ChangesLost.because(what),
            _ => StopCode::BinlogUnreadable
                .because(what)
                .and("Upgrade Weft if a later release can read this, or resynchronize"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::tables::TableName;

    /// Capture can be resynchronized only at a gap. These errors were once not gaps, so no command could get
    /// past them.
    #[test]
    fn whatever_cannot_be_read_can_be_left_behind_unless_an_alter_makes_it_readable() {
        for error in [
            AssembleError::UnknownEvent { code: 200 }.into(),
            AssembleError::Savepoint("s".into()).into(),
            AssembleError::Incident.into(),
            ScanError::WrongCarried.into(),
            EngineError::TooManyPrepared { most: 1 },
        ] {
            assert!(EngineError::reason(&error).is_gap(), "{error}");
        }
        let unnamed = EngineError::from(TableMapError::NoNames(TableName::new("d", "t")));
        assert_eq!(unnamed.reason().code, StopCode::DefinitionUnknown);
    }
}
