//! What the target's own schema history says of columns that only one side has, and of tools at work on a table.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use weft_actors::binlog::when::committed_by;
use weft_actors::ports::{BufferError, EventBuffer};
use weft_core::binlog::altered::ColumnFate;
use weft_core::binlog::format::Format;
use weft_core::binlog::query::{Query, leading};
use weft_core::binlog::settings::SessionSettings;
use weft_core::buffer::frame;
use weft_core::catalog::{CatalogEntry, CatalogId, CatalogItem, Column};
use weft_core::ddl::added::default_as_added;
use weft_core::ddl::filling::{filling_of, history_of};
use weft_core::ddl::tools::HelperTables;
use weft_core::moment::Moment;
use weft_core::schema_history::fate::fate_of_column;
use weft_core::scn::Scn;
use weft_core::sink::column_default::ColumnDefault;
use weft_core::tables::{NameCase, TableName};
use weft_core::time::Micros;

use super::filling;

/// How long after a column was dropped here others may still write it without being waited for: a day, in microseconds.
/// One of its name that comes later may be a new one.
const DROPPED_FOR_US: u64 = 86_400 * 1_000_000;

/// The target's event buffer; None: nobody captures the target.
#[derive(Clone, Default)]
pub struct TargetHistory(Option<Arc<dyn EventBuffer>>, Arc<Mutex<Triggered>>);

/// Asked for every batch, so it is worked out only when the history has grown.
#[derive(Default)]
struct Triggered {
    /// The newest entry of the history then.
    by: Option<Arc<CatalogEntry>>,
    /// In lower case.
    tables: Vec<TableName>,
}

impl fmt::Debug for TargetHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TargetHistory").field(&self.0.is_some()).finish()
    }
}

impl TargetHistory {
    pub fn of(buffer: Arc<dyn EventBuffer>) -> TargetHistory {
        TargetHistory(Some(buffer), Arc::default())
    }

    /// Whether pt-online-schema-change learns of the table's changes by triggers, which replayed rows do not fire.
    pub(super) fn is_followed_by_triggers(&self, table: &TableName) -> bool {
        let Some(buffer) = self.0.as_deref() else { return false };
        let mut known = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        let is_newest = |by: &Arc<CatalogEntry>| {
            buffer.catalog_entry(CatalogId(by.id.0 + 1)).is_none()
                && buffer.catalog_entry(by.id).is_some_and(|entry| Arc::ptr_eq(&entry, by))
        };
        if !known.by.as_ref().is_some_and(is_newest) {
            let catalog = buffer.catalog();
            let helpers =
                HelperTables::before(&catalog, Scn { epoch: u32::MAX, ..Scn::ZERO }, NameCase::Ignored);
            *known =
                Triggered { by: catalog.last().cloned(), tables: helpers.triggered().cloned().collect() };
        }
        !known.tables.is_empty() && known.tables.contains(&NameCase::Ignored.name(table.clone()))
    }

    /// What a statement gave to the rows that were there when it added the column, as SQL; None: that is not known.
    pub(super) fn filling(&self, table: &TableName, column: &Column, is_replicated: bool) -> Option<String> {
        let buffer = self.0.as_deref()?;
        let (scn, filling) = filling_of(&history_of(&buffer.catalog(), table), table, &column.name)?;
        filling::literal(column, filling, is_replicated, || settings_at(buffer, scn))
    }

    /// The same, to be compared with.
    pub(super) fn default_as_added(&self, table: &TableName, column: &Column) -> ColumnDefault {
        let catalog = self.0.as_deref().map(EventBuffer::catalog).unwrap_or_default();
        ColumnDefault::of(&Column {
            default: default_as_added(&history_of(&catalog, table), table, column),
            ..column.clone()
        })
    }

    /// What became of a column that a row from this time has, and the table does not; None: it never had it, as far as is
    /// known.
    pub(super) fn fate(&self, table: &TableName, column: &str, written: Micros) -> Option<ColumnFate> {
        let buffer = self.0.as_deref()?;
        let (altered, fate) = fate_of_column(&buffer.catalog(), table, column, Scn::ZERO)?;
        let since = |buffer: &dyn EventBuffer| -> Result<_, BufferError> {
            let since = committed_by(buffer, Moment::Time(written.minus(DROPPED_FOR_US)))?;
            Ok(since.or(buffer.oldest()))
        };
        match (&fate, since(buffer)) {
            (ColumnFate::Renamed(_), _) => Some(fate),
            (ColumnFate::Dropped, Ok(since)) => since.is_none_or(|since| altered > since).then_some(fate),
            (ColumnFate::Dropped, Err(_)) => None,
        }
    }
}

/// Of the statement with this SCN; None: the buffer does not hold it any more.
fn settings_at(buffer: &dyn EventBuffer, scn: Scn) -> Option<SessionSettings> {
    let before = Scn { log_pos: scn.log_pos.checked_sub(1)?, ..scn };
    let statement = frame::decode(&buffer.reader(before).ok()?.next().ok()??).ok()?;
    let CatalogItem::Format(format) = &buffer.catalog_entry(statement.header.format)?.what else {
        return None;
    };
    Some(Query::parse(leading(&statement.raw)?, &Format::parse(format).ok()?).ok()?.settings)
}
