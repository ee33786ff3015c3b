//! Turns the frames of the event buffer into transactions for the window. It uses the feeds' engine, so it skips the same
//! rows that feeds skip. Whatever cannot be read exactly resets the tables that it may concern.

use std::sync::{Arc, OnceLock};

use super::app::AppSpec;
use super::error::ResetReason;
use super::layout::{TableLayout, read_tables, table_number};
use super::row::ShapeRow;
use super::window::WindowTransaction;
use crate::capture::binlog::image::ValueRanges;
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::CatalogEntry;
use crate::common::instance::InstanceId;
use crate::common::tables::{NameCase, TableName};
use crate::common::time::Micros;
use crate::common::transaction::{Body, Transaction, TransactionHeader};
use crate::outputs::feed::change::{ChangeEncoder, FeedTable, RowChange, RowImage};
use crate::outputs::feed::engine::FeedEngine;
use crate::outputs::feed::position::FeedPosition;
use crate::outputs::feed::select::{FeedView, ShownStatement};

/// Reads one application's changes from frames.
pub struct WindowIntake {
    spec: Arc<AppSpec>,
    engine: FeedEngine<WindowEncoder>,
}

impl WindowIntake {
    /// The view must select the application's tables, without transforms.
    pub fn new(spec: Arc<AppSpec>, view: FeedView, after: FeedPosition) -> WindowIntake {
        let encoder = WindowEncoder::new(&spec, after.instance);
        WindowIntake { engine: FeedEngine::with_encoder(view, after, encoder), spec }
    }

    /// Takes the next frame. If that completes a transaction, it is appended to `out`.
    pub fn take(
        &mut self,
        frame: Transaction,
        catalog: &[Arc<CatalogEntry>],
        out: &mut Vec<WindowTransaction>,
    ) {
        let (header, completes) = (&frame.header, frame.completes().is_some());
        let after =
            FeedPosition::new(self.engine.position().instance, header.scn.transaction(), header.gtid.clone());
        let named = match &header.body {
            Body::Ddl(ddl) => ddl.tables.iter().filter(|name| !name.is_internal()).cloned().collect(),
            Body::Rows(_) | Body::Heartbeat { .. } => Vec::new(),
        };
        if self.engine.take(frame, catalog).and_then(|()| self.engine.write(Micros::ZERO, out)).is_ok() {
            return;
        }
        // The engine stops at a change that was logged without its rows. A new one continues after the frame.
        let mut encoder = WindowEncoder::new(&self.spec, after.instance);
        encoder.current = Some(WindowTransaction::new(after.clone()));
        encoder.reset_named(&named);
        if completes {
            encoder.end(&after, out);
        }
        self.engine = FeedEngine::with_encoder(self.engine.view().clone(), after, encoder);
    }
}

struct WindowEncoder {
    spec: Arc<AppSpec>,
    instance: InstanceId,
    tables: Vec<TableName>,
    /// The transaction whose end has not been read yet.
    current: Option<WindowTransaction>,
}

impl WindowEncoder {
    fn new(spec: &Arc<AppSpec>, instance: InstanceId) -> WindowEncoder {
        WindowEncoder { spec: spec.clone(), instance, tables: read_tables(spec), current: None }
    }

    /// A statement may name a whole schema. If it names nothing, it may have changed any table.
    fn reset_named(&mut self, named: &[TableName]) {
        let named: Vec<TableName> = named.iter().map(|name| NameCase::Ignored.name(name.clone())).collect();
        for (number, own) in self.tables.iter().enumerate() {
            let own = NameCase::Ignored.name(own.clone());
            let is_meant = |name: &TableName| {
                (name.schema == own.schema || name.schema == "*")
                    && (name.table == own.table || name.is_schema())
            };
            if let Some(current) =
                self.current.as_mut().filter(|_| named.is_empty() || named.iter().any(is_meant))
            {
                current.reset(number, ResetReason::Schema);
            }
        }
    }
}

/// Returns `None` if the binlog does not have a value that the layout needs.
fn narrowed(layout: &Arc<TableLayout>, table: &FeedTable, image: RowImage<'_>) -> Option<ShapeRow> {
    let whole = ValueRanges::new(&table.version.columns, image.bytes());
    let row = ShapeRow::of_whole(layout, whole, image.bytes()).ok()?;
    let is_omitted = image.omits_generated()
        && row
            .values()
            .zip(&layout.version.columns)
            .any(|(value, column)| column.generated && value == Value::Null);
    (!is_omitted).then_some(row)
}

impl ChangeEncoder for WindowEncoder {
    /// The table's number, and its layout if this version of the table fits the application.
    type Prepared = OnceLock<Option<(usize, Option<Arc<TableLayout>>)>>;
    type Output = Vec<WindowTransaction>;

    fn prepare(_: &FeedView, _: &FeedTable) -> Self::Prepared {
        OnceLock::new()
    }

    fn is_full(_: &Self::Output) -> bool {
        false
    }

    fn is_midway(&self) -> bool {
        self.current.is_some()
    }

    fn begin(&mut self, header: &TransactionHeader, _: bool) {
        let position = FeedPosition::new(self.instance, header.scn.transaction(), header.gtid.clone());
        self.current.get_or_insert_with(|| WindowTransaction::new(position));
    }

    fn row(
        &mut self,
        _: &FeedView,
        prepared: &Self::Prepared,
        change: &RowChange<'_>,
        _: Micros,
        _: &mut Self::Output,
    ) -> Result<(), Malformed> {
        let version = &change.table.version;
        let prepared = prepared.get_or_init(|| {
            let number = table_number(&self.tables, &version.name)?;
            Some((number, TableLayout::new(&self.spec, version, &[]).ok().map(Arc::new)))
        });
        let (Some((number, layout)), Some(current)) = (prepared, &mut self.current) else { return Ok(()) };
        if current.is_reset(*number) {
            return Ok(());
        }
        let row = |image: Option<RowImage<'_>>| match image {
            Some(image) => narrowed(layout.as_ref()?, change.table, image).map(Some),
            None => Some(None),
        };
        match row(change.before).zip(row(change.after)) {
            Some((before, after)) => current.add(*number, before, after),
            None => current.reset(*number, ResetReason::Schema),
        }
        // A transaction is kept beside the full window until it is complete.
        if current.bytes() > self.spec.limits.window_bytes / 2
            && let Some(largest) = current.largest_table()
        {
            current.reset(largest, ResetReason::Backlog);
        }
        Ok(())
    }

    fn statement(&mut self, _: &FeedView, statement: &ShownStatement, _: Micros, _: &mut Self::Output) {
        self.reset_named(&statement.tables);
    }

    fn end(&mut self, _: &FeedPosition, out: &mut Self::Output) {
        out.extend(self.current.take());
    }
}
