//! Looks up facts in the target's own schema history: which columns were added, dropped or renamed, and
//! whether pt-online-schema-change is working on a table.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use weft_actors::binlog::buffer_search::{committed_by, name_lingers_until};
use weft_actors::ports::EventBuffer;
use weft_core::apply::applier::column_default::ColumnDefault;
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::query::{Query, leading};
use weft_core::capture::binlog::settings::SessionSettings;
use weft_core::capture::buffer::frame;
use weft_core::capture::ddl::added_default::default_as_added;
use weft_core::capture::ddl::lineage::{Lineage, Lineages, NAME_LINGERS_US};
use weft_core::capture::ddl::online_tools::HelperTables;
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem, Column};
use weft_core::common::moment::Moment;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::time::Micros;

use super::added_column;

/// The schema history in the target's event buffer. It is empty if the target is not captured.
#[derive(Clone, Default)]
pub struct TargetHistory(Option<Arc<dyn EventBuffer>>, Arc<Mutex<DerivedFacts>>);

/// Facts derived from the history. Every batch needs them, so they are recomputed only when the history has
/// grown.
#[derive(Default)]
struct DerivedFacts {
    /// The newest history entry that these facts include.
    by: Option<Arc<CatalogEntry>>,
    /// The tables that have triggers of pt-online-schema-change, in lower case.
    triggered: Vec<TableName>,
    lineages: Lineages,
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

    pub(super) fn is_captured(&self) -> bool {
        self.0.is_some()
    }

    fn derived_facts(&self) -> Option<MutexGuard<'_, DerivedFacts>> {
        let buffer = self.0.as_deref()?;
        let mut known = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        // The node may have replaced its history with another node's.
        let is_there =
            |by: &Arc<CatalogEntry>| buffer.catalog_entry(by.id).is_some_and(|entry| Arc::ptr_eq(&entry, by));
        if !known.by.as_ref().is_some_and(is_there) {
            *known = DerivedFacts::default();
        }
        let next = known.by.as_ref().map_or(0, |by| by.id.0 + 1);
        if buffer.catalog_entry(CatalogId(next)).is_some() {
            let catalog = buffer.catalog();
            let helpers =
                HelperTables::before(&catalog, Scn { epoch: u32::MAX, ..Scn::ZERO }, NameCase::Ignored);
            known.triggered = helpers.triggered().cloned().collect();
            catalog.iter().skip(next as usize).for_each(|entry| known.lineages.take(entry));
            known.by = catalog.last().cloned();
        }
        Some(known)
    }

    /// Whether pt-online-schema-change learns of the table's changes by triggers, which replayed rows do not fire.
    pub(super) fn is_followed_by_triggers(&self, table: &TableName) -> bool {
        self.derived_facts().is_some_and(|known| {
            !known.triggered.is_empty() && known.triggered.contains(&NameCase::Ignored.name(table.clone()))
        })
    }

    pub(super) fn lineage(&self, table: &TableName) -> Arc<Lineage> {
        self.derived_facts().map(|known| known.lineages.of(table)).unwrap_or_default()
    }

    /// See [`name_lingers_until`].
    pub(super) fn lingers_until(&self, scn: Scn) -> Micros {
        self.0.as_deref().map_or(Micros::ZERO, |buffer| name_lingers_until(buffer, scn))
    }

    /// Returns, as SQL, the value that existing rows got when the column was added, or `None` if that is
    /// unknown.
    pub(super) fn filling(&self, table: &TableName, column: &Column, is_replicated: bool) -> Option<String> {
        let buffer = self.0.as_deref()?;
        let (scn, filling) = self.lineage(table).filling(&column.name)?;
        added_column::literal(column, filling, is_replicated, || settings_at(buffer, scn))
    }

    /// Like [`Self::filling`], in a form that values can be compared with.
    pub(super) fn default_as_added(&self, table: &TableName, column: &Column) -> ColumnDefault {
        let catalog = self.0.as_deref().map(EventBuffer::catalog).unwrap_or_default();
        let filling = self.lineage(table).filling(&column.name).map(|(_, filling)| filling);
        ColumnDefault::of(&Column { default: default_as_added(&catalog, filling, column), ..column.clone() })
    }

    /// Whether the target has dropped a column of a row that was written at this time. In a much later row, a
    /// column with that name may be a new one.
    pub(super) fn has_dropped(&self, table: &TableName, column: &str, written: Micros) -> bool {
        let Some((buffer, dropped)) = self.0.as_deref().zip(self.lineage(table).dropped(column)) else {
            return false;
        };
        let since = committed_by(buffer, Moment::Time(written.minus(NAME_LINGERS_US)));
        since.is_ok_and(|since| since.or(buffer.oldest()).is_none_or(|since| dropped > since))
    }
}

/// Returns the session settings of the statement with this SCN, or `None` if the buffer no longer has it.
fn settings_at(buffer: &dyn EventBuffer, scn: Scn) -> Option<SessionSettings> {
    let before = Scn { log_pos: scn.log_pos.checked_sub(1)?, ..scn };
    let statement = frame::decode(&buffer.reader(before).ok()?.next().ok()??).ok()?;
    let CatalogItem::Format(format) = &buffer.catalog_entry(statement.header.format)?.what else {
        return None;
    };
    Some(Query::parse(leading(&statement.raw)?, &Format::parse(format).ok()?).ok()?.settings)
}
