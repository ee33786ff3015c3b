//! The buffer into which a feed's JSON lines are encoded before they are sent together.

use std::ops::Range;
use std::sync::Arc;

use super::position::FeedPosition;
use crate::common::catalog::TableVersion;

/// No more lines are added once the buffer has this many bytes.
const FULL_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
pub struct FeedOutput {
    /// Whole lines.
    pub bytes: Vec<u8>,
    /// How many of the lines are rows or statements.
    pub records: u64,
    /// A description of each line, for sinks that send lines as separate messages. If it is `None`, none are
    /// collected.
    pub lines: Option<Vec<OutputLine>>,
}

#[derive(Debug, Clone)]
pub struct OutputLine {
    /// The line's range in the buffer, without its newline.
    pub bytes: Range<usize>,
    pub kind: LineKind,
}

#[derive(Debug, Clone)]
pub enum LineKind {
    Row(RowLine),
    Statement(RecordId),
    End(FeedPosition),
    Position(FeedPosition),
}

#[derive(Debug, Clone)]
pub struct RowLine {
    pub id: RecordId,
    /// The table after the feed's transforms.
    pub table: Arc<TableVersion>,
    /// The range of the row's key in the buffer, or `None` if the table has no key.
    pub key: Option<Range<usize>>,
    pub deletes: bool,
}

/// Identifies a row or a statement, whenever and wherever it is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecordId {
    /// The transaction's id, and the record's number in the transaction, starting at 1.
    Change(Arc<str>, u64),
    /// The hash of an existing row's contents. Its place cannot identify it, because it may be in another
    /// chunk the next time.
    Existing(u128),
}

impl std::fmt::Display for RecordId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RecordId::Change(transaction, order) => write!(f, "{transaction}/{order}"),
            RecordId::Existing(hash) => write!(f, "copy/{hash:032x}"),
        }
    }
}

impl FeedOutput {
    pub fn is_full(&self) -> bool {
        self.bytes.len() >= FULL_BYTES
    }

    /// Ends the line that starts at offset `began`.
    pub(super) fn end_line(&mut self, began: usize, kind: impl FnOnce() -> LineKind) {
        if let Some(lines) = &mut self.lines {
            lines.push(OutputLine { bytes: began..self.bytes.len(), kind: kind() });
        }
        self.bytes.push(b'\n');
    }
}
