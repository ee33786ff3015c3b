//! The changes of a feed as typed values, and the trait that turns them into an output format.
//!
//! The [engine](super::engine) decides what a reader gets: it selects and transforms rows, and places existing rows among
//! the changes. It passes the result to a [`ChangeEncoder`]. All values borrow from the frame, and are decoded only when
//! the encoder reads them.

use std::sync::Arc;

use super::position::FeedPosition;
use super::select::{FeedView, ShownStatement};
use crate::capture::binlog::image::Values;
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::system::is_shown;
use crate::common::catalog::{Column, TableVersion};
use crate::common::instance::InstanceId;
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;

/// Writes the changes of one reader in some format. For each transaction, the engine calls `begin`, then `statement` and
/// `row` any number of times, and then `end`. The calls for one transaction may write to different outputs.
pub trait ChangeEncoder {
    /// What the encoder computes once for each version of a table, instead of for each row.
    type Prepared;
    type Output;

    fn prepare(view: &FeedView, table: &FeedTable) -> Self::Prepared;
    /// Whether the engine should stop adding rows to this output.
    fn is_full(out: &Self::Output) -> bool;
    /// Whether something has been written of a transaction whose end has not.
    fn is_midway(&self) -> bool;
    /// `is_existing` means that the transaction stands for a chunk of existing rows.
    fn begin(&mut self, header: &TransactionHeader, is_existing: bool);
    /// Writes the [operations](RowChange::operations) of a change, except those that are
    /// [withheld](RowChange::withholds).
    ///
    /// # Errors
    /// A value cannot be decoded.
    fn row(
        &mut self,
        view: &FeedView,
        table: &Self::Prepared,
        change: &RowChange<'_>,
        now: Micros,
        out: &mut Self::Output,
    ) -> Result<(), Malformed>;
    fn statement(&mut self, view: &FeedView, statement: &ShownStatement, now: Micros, out: &mut Self::Output);
    /// `position` is the reader's position after the transaction. The transaction may have had nothing for the reader.
    fn end(&mut self, position: &FeedPosition, out: &mut Self::Output);
}

/// One version of a table, after the feed's transforms.
#[derive(Debug)]
pub struct FeedTable {
    pub version: Arc<TableVersion>,
    /// For each column, whether readers may see it.
    is_shown: Vec<bool>,
}

impl FeedTable {
    pub fn new(version: Arc<TableVersion>) -> FeedTable {
        FeedTable { is_shown: version.columns.iter().map(is_shown).collect(), version }
    }

    /// A row of this table in the binlog's format. `omits_generated` means that the server may have logged NULL in place
    /// of the values of generated columns.
    pub fn image<'a>(&'a self, bytes: &'a [u8], omits_generated: bool) -> RowImage<'a> {
        RowImage { table: self, bytes, omits_generated }
    }
}

/// A row before or after a change.
#[derive(Debug, Clone, Copy)]
pub struct RowImage<'a> {
    table: &'a FeedTable,
    bytes: &'a [u8],
    omits_generated: bool,
}

impl<'a> RowImage<'a> {
    /// The row in the binlog's format.
    pub fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Whether NULL in a generated column may stand for a value that the server did not log.
    pub fn omits_generated(self) -> bool {
        self.omits_generated
    }

    /// Every column in the table's order, with its value. The value is `None` if the column is internal to the server, or
    /// if the binlog does not say what it holds.
    #[inline]
    pub fn values(self) -> impl Iterator<Item = Result<(&'a Column, Option<Value<'a>>), Malformed>> {
        let RowImage { table, bytes, omits_generated } = self;
        let columns = &table.version.columns;
        Values::new(columns, bytes).zip(columns).zip(&table.is_shown).map(
            move |((value, column), is_shown)| {
                let value = value?;
                let is_unknown = omits_generated && column.generated && value == Value::Null;
                Ok((column, (*is_shown && !is_unknown).then_some(value)))
            },
        )
    }
}

/// One change of a row, or one existing row.
#[derive(Debug)]
pub struct RowChange<'a> {
    pub table: &'a FeedTable,
    pub before: Option<RowImage<'a>>,
    pub after: Option<RowImage<'a>>,
    /// The instance where the change was made.
    pub origin: InstanceId,
    /// The row's number in its transaction.
    pub row: u32,
    /// Whether a copy has yet to send the row before the change, and the row after it.
    pub withheld: [bool; 2],
    /// Foreign keys may have changed other rows, and the binlog does not contain those changes.
    pub unlogged_cascade: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowOperation {
    /// An existing row counts as an insert.
    Insert,
    Update,
    Delete,
}

impl RowChange<'_> {
    /// What the reader must do. Readers identify a row by its primary key, so an update that changes the key is a delete
    /// and an insert. The encoder decides `is_key_changed`, because readers compare keys in the encoded form. It is called
    /// only for updates.
    pub fn operations(&self, is_key_changed: impl FnOnce() -> bool) -> &'static [RowOperation] {
        if self.before.is_none() {
            &[RowOperation::Insert]
        } else if self.after.is_none() {
            &[RowOperation::Delete]
        } else if is_key_changed() {
            &[RowOperation::Delete, RowOperation::Insert]
        } else {
            &[RowOperation::Update]
        }
    }

    /// Whether the reader must not get this operation, because a copy will send the row later.
    pub fn withholds(&self, operation: RowOperation) -> bool {
        self.withheld[usize::from(operation != RowOperation::Delete)]
    }
}
