//! Why the engine cannot go on.

use crate::binlog::assembler::AssembleError;
use crate::binlog::format::EventError;
use crate::binlog::table_map::TableMapError;
use crate::binlog::xa::Xid;
use crate::cursor::Malformed;
use crate::stamp::ScanError;
use crate::stop::{BEGIN_ANEW, is_gap};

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

impl EngineError {
    /// What it is, and a way on. What the binlog has stays there, so that most can only be left behind.
    pub fn reason(&self) -> String {
        let what = self.to_string();
        match self {
            EngineError::Table(TableMapError::NoNames(_))
            | EngineError::Scan(ScanError::TableMap(TableMapError::NoNames(_))) => what,
            _ if is_gap(&what) => what,
            _ => format!("{what}; where no later release of Weft reads that, {BEGIN_ANEW}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::TableName;

    /// A capture gives up only where its reason says so: at these no command got it on.
    #[test]
    fn whatever_cannot_be_read_can_be_left_behind_unless_an_alter_makes_it_readable() {
        for error in [
            AssembleError::UnknownEvent { code: 200 }.into(),
            AssembleError::Savepoint("s".into()).into(),
            AssembleError::Incident.into(),
            ScanError::WrongCarried.into(),
            EngineError::TooManyPrepared { most: 1 },
        ] {
            assert_eq!(error.reason().matches(BEGIN_ANEW).count(), 1, "{}", error.reason());
        }
        assert!(!is_gap(&EngineError::from(TableMapError::NoNames(TableName::new("d", "t"))).reason()));
    }
}
