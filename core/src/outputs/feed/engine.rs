//! The state of one feed reader. It turns frames and chunks of existing rows into [typed changes](super::change), and
//! passes them to an encoder.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use hashbrown::HashMap;

use super::cascades::NotedCascades;
use super::change::{ChangeEncoder, FeedTable, RowChange};
use super::envelope::Envelopes;
use super::error::{FeedError, FeedErrorKind};
use super::existing::{ExistingChunk, FeedCopy, PlacedChanges};
use super::position::{CopyCursor, FeedPosition};
use super::select::{FeedView, ShownStatement, StatementVisibility};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::query::leading;
use crate::capture::ddl::lineage::provenance::Provenance;
use crate::capture::pipeline::inexact::noted_cause;
use crate::capture::schema_history::types::entry_for_target;
use crate::capture::stamp::carried::own_events_end;
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use crate::common::flavour::Flavour;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::note::RowNote;
use crate::common::transaction::{Body, Ddl, DdlKind, RowStamp, Span, Transaction};
use crate::common::unverified::DoubtCause;
use crate::transport::delivery::Delivery;
use crate::transport::filter::transform::Transformer;

/// The schema history, in the order of its ids.
type Catalog = [Arc<CatalogEntry>];

pub struct FeedEngine<E: ChangeEncoder = Envelopes> {
    view: FeedView,
    position: FeedPosition,
    /// `None` if no existing rows remain to be sent.
    copy: Option<FeedCopy>,
    transformer: Transformer,
    tables: HashMap<CatalogId, KnownTable<E>>,
    cascades: NotedCascades,
    /// The format of the last frame with rows, and whether its server leaves generated columns out.
    format: Option<(CatalogId, bool)>,
    encoder: E,
    pending: VecDeque<PendingChanges<E>>,
    /// Some parts of a large transaction have been taken, but not the last one.
    is_in_parts: bool,
    /// If the binlog may not show the current transaction exactly, the tables that it has had rows of so far.
    inexact_tables: BTreeSet<TableName>,
}

struct KnownTable<E: ChangeEncoder> {
    version: Arc<TableVersion>,
    is_read: bool,
    /// It is made for the table's first change.
    prepared: Option<Arc<PreparedTable<E>>>,
}

/// A table as the reader sees it, and what the encoder has computed for it.
struct PreparedTable<E: ChangeEncoder> {
    table: FeedTable,
    encoded: E::Prepared,
}

impl<E: ChangeEncoder> PreparedTable<E> {
    fn new(view: &FeedView, version: &Arc<TableVersion>) -> PreparedTable<E> {
        let table = FeedTable::new(version.clone());
        PreparedTable { encoded: E::prepare(view, &table), table }
    }
}

/// A frame that has been taken but not fully written. Its output can be a hundred times as large as the frame.
struct PendingChanges<E: ChangeEncoder> {
    statement: Option<ShownStatement>,
    rows: Arc<Delivery>,
    /// The rows are a chunk of existing rows.
    is_existing: bool,
    /// In the same order as the tables of `rows`.
    tables: Vec<Arc<PreparedTable<E>>>,
    /// The numbers of the rows that may have caused unlogged cascades, in ascending order.
    removals: Vec<u32>,
    next_row: usize,
    /// It is written after the rows, so that their ids are the same as on a node of an earlier release.
    notice: Option<ShownStatement>,
    placed: PlacedChanges,
    /// The position after the whole transaction.
    position_after: FeedPosition,
    completes: bool,
}

impl FeedEngine<Envelopes> {
    /// An engine that writes lines of JSON.
    pub fn new(view: FeedView, position: FeedPosition) -> FeedEngine<Envelopes> {
        FeedEngine::with_encoder(view, position, Envelopes::default())
    }
}

impl<E: ChangeEncoder> FeedEngine<E> {
    pub fn with_encoder(view: FeedView, position: FeedPosition, encoder: E) -> FeedEngine<E> {
        FeedEngine {
            transformer: Transformer::following(view.transforms.clone()),
            copy: position.copy.clone().map(FeedCopy::new),
            tables: HashMap::new(),
            cascades: NotedCascades::default(),
            format: None,
            encoder,
            pending: VecDeque::new(),
            is_in_parts: false,
            inexact_tables: BTreeSet::new(),
            view,
            position,
        }
    }

    /// Exchanges the encoder. Call it before the first frame or chunk is taken.
    pub fn set_encoder(&mut self, encoder: E) {
        self.encoder = encoder;
    }

    pub fn view(&self) -> &FeedView {
        &self.view
    }

    /// The position after the last transaction that was written in full.
    pub fn position(&self) -> &FeedPosition {
        &self.position
    }

    /// See [`ChangeEncoder::is_midway`].
    pub fn is_midway(&self) -> bool {
        self.encoder.is_midway()
    }

    pub fn is_between_transactions(&self) -> bool {
        !self.is_in_parts && self.pending.is_empty()
    }

    /// Where existing rows must be read before the next frame is taken, and whether the tables must be listed again.
    pub fn wants_chunk(&mut self) -> Option<(CopyCursor, bool)> {
        let is_between = self.is_between_transactions();
        self.copy.as_mut().filter(|_| is_between)?.wants_chunk()
    }

    pub fn hold(&mut self, chunk: ExistingChunk, catalog: &Catalog) {
        if let Some(copy) = &mut self.copy {
            copy.hold(chunk, catalog);
        }
    }

    fn cursor(&self) -> Option<CopyCursor> {
        self.copy.as_ref().map(|copy| copy.cursor().clone())
    }

    /// Takes the next frame. The previous one must have been fully [written](FeedEngine::write).
    ///
    /// # Errors
    /// The frame does not say which rows changed, or a transform does not fit its table.
    pub fn take(&mut self, mut frame: Transaction, catalog: &Catalog) -> Result<(), FeedError> {
        debug_assert!(self.pending.is_empty());
        let (header, completes) = (&frame.header, frame.completes().is_some());
        let FeedPosition { instance, has_failed_over, .. } = self.position;
        let (scn, gtid) = (header.scn.transaction(), header.gtid.clone());
        let mut position_after = FeedPosition { instance, scn, gtid, copy: self.cursor(), has_failed_over };
        self.copy.iter_mut().for_each(|copy| copy.epoch_is(scn.epoch));
        if !std::mem::replace(&mut self.is_in_parts, !completes) {
            self.encoder.begin(header, false);
        }
        let statement = match statement_of(&frame, catalog) {
            Some(ddl) => self
                .take_statement(&ddl, scn, catalog)
                .map_err(|how| unreadable(&how, position_after.clone()))?,
            None => None,
        };
        if statement.is_some() {
            position_after.copy = self.cursor();
        }
        let inexact = noted_cause(&frame.raw);
        let tables =
            self.select(&mut frame, catalog).map_err(|why| unreadable(why, position_after.clone()))?;
        let rows =
            Delivery { transaction: frame, tables, format: Arc::default(), refused: None, merged: false };
        let removals = self.cascades.removals(&rows, catalog);
        let placed = self.copy.as_mut().map(|copy| copy.place(&rows)).transpose();
        let placed =
            placed.map_err(|why| unreadable(&why.to_string(), position_after.clone()))?.unwrap_or_default();
        let rows = self.transformed(rows).map_err(|why| unreadable(&why, position_after.clone()))?;
        self.copy.iter_mut().for_each(|copy| copy.sends(&placed, &rows));
        position_after.copy = self.cursor();
        let used = rows.transaction.rows().into_iter().flat_map(|rows| &rows.tables);
        let tables = used.zip(&rows.tables).map(|(used, table)| self.prepared(used.version, table)).collect();
        let notice = inexact.and_then(|cause| self.notice(cause, &rows, completes));
        self.pending.push_back(PendingChanges {
            statement,
            rows,
            is_existing: false,
            tables,
            removals,
            next_row: 0,
            notice,
            placed,
            position_after,
            completes,
        });
        Ok(())
    }

    /// The notice at the end of a transaction that the binlog may not show exactly. A hidden write may have
    /// changed any table. A rollback concerns only those that the reader gets rows of.
    fn notice(&mut self, cause: DoubtCause, rows: &Delivery, completes: bool) -> Option<ShownStatement> {
        if cause == DoubtCause::HiddenWrite {
            return completes.then(|| ShownStatement::inexact(cause, Vec::new()));
        }
        self.inexact_tables.extend(rows.tables.iter().map(|table| table.name.clone()));
        if !completes || self.inexact_tables.is_empty() {
            return None;
        }
        Some(ShownStatement::inexact(cause, Vec::from_iter(std::mem::take(&mut self.inexact_tables))))
    }

    /// The error says how the statement changed rows that the binlog does not have.
    fn take_statement(
        &mut self,
        ddl: &Ddl,
        scn: Scn,
        catalog: &Catalog,
    ) -> Result<Option<ShownStatement>, String> {
        let transforms = &self.view.transforms;
        if transforms.hides_data() && !ddl.tables.is_empty() {
            // A table can keep its definition and hold other data now.
            self.tables.clear();
        }
        let has_hidden_data = |name: &TableName| {
            transforms.hides_data()
                && transforms.may_hide_data_of(name, &Provenance::of_name(catalog, name, scn))
        };
        let shown = match self.view.statement(ddl, has_hidden_data) {
            StatementVisibility::RowsAreMissing(how) => return Err(how),
            StatementVisibility::Nothing => return Ok(None),
            StatementVisibility::Statement(shown) => shown,
        };
        let mut words = crate::capture::binlog::sql::SqlTokens::new(&ddl.statement);
        let may_bring_rows =
            ddl.kind == DdlKind::Destructive && !words.accept("TRUNCATE") && !words.accept("DROP");
        let refilled = ddl.tables.iter().filter(|name| may_bring_rows && self.view.has(name)).min();
        self.copy.iter_mut().for_each(|copy| copy.altered(refilled));
        Ok(Some(shown))
    }

    /// Removes the rows that the reader does not get from the frame, and returns the tables of the rest.
    fn select(
        &mut self,
        frame: &mut Transaction,
        catalog: &Catalog,
    ) -> Result<crate::transport::delivery::TableVersions, &'static str> {
        let Body::Rows(rows) = &mut frame.header.body else { return Ok(Default::default()) };
        let mut is_read = smallvec::SmallVec::<[bool; 8]>::new();
        for used in &rows.tables {
            is_read.push(
                self.known(used.version, frame.header.scn, catalog)
                    .ok_or("the definition of one of its tables is missing from the schema history")?
                    .is_read,
            );
        }
        let own_end = own_events_end(&frame.raw);
        let is_wanted = |row: &RowStamp| {
            let is_carried = row.before.at.max(row.after.at) as usize >= own_end;
            is_read[usize::from(row.table)]
                && (!is_carried || self.position.has_failed_over && shows_present_row(row, rows.note(row)))
        };
        if is_read.contains(&false) || !rows.rows.iter().all(is_wanted) {
            let kept = rows.keeping(is_wanted);
            *rows = kept;
        }
        if self.format.is_none_or(|(known, _)| known != frame.header.format) {
            self.format = Some((frame.header.format, omits_generated(frame.header.format, catalog)));
        }
        Ok(rows.tables.iter().map(|used| self.tables[&used.version].version.clone()).collect())
    }

    fn known(&mut self, id: CatalogId, at: Scn, catalog: &Catalog) -> Option<&KnownTable<E>> {
        if !self.tables.contains_key(&id) {
            let entry = catalog.get(id.0 as usize)?;
            let (CatalogItem::Table(version), CatalogItem::Table(told)) =
                (&entry.what, entry_for_target(catalog, entry).what)
            else {
                return None;
            };
            let mut version = version.clone();
            version
                .columns
                .iter_mut()
                .zip(told.columns)
                .for_each(|(own, told)| own.column_type = told.column_type);
            let is_read = self.view.has(&version.name);
            if is_read && self.view.transforms.hides_data() {
                Provenance::of(catalog, &version, at).attach(&mut version);
            }
            self.tables.insert(id, KnownTable { version: Arc::new(version), is_read, prepared: None });
        }
        self.tables.get(&id)
    }

    fn prepared(&mut self, id: CatalogId, shown: &Arc<TableVersion>) -> Arc<PreparedTable<E>> {
        let make = || Arc::new(PreparedTable::<E>::new(&self.view, shown));
        match self.tables.get_mut(&id) {
            Some(known) => known.prepared.get_or_insert_with(make).clone(),
            None => make(),
        }
    }

    fn transformed(&mut self, rows: Delivery) -> Result<Arc<Delivery>, String> {
        let rows = self.transformer.transform(Arc::new(rows));
        rows.refused.as_deref().map_or(Ok(()), |why| Err(why.to_string())).map(|()| rows)
    }

    /// Takes the waiting chunk if it belongs at or before `read_to`, up to which all frames have been taken.
    ///
    /// # Errors
    /// A transform does not fit its table.
    pub fn take_chunk_if_due(&mut self, read_to: Scn) -> Result<bool, FeedError> {
        let is_between = self.is_between_transactions();
        let Some(mut chunk) =
            self.copy.as_mut().filter(|_| is_between).and_then(|copy| copy.take_due(read_to))
        else {
            return Ok(false);
        };
        let mut shown = Vec::new();
        for mut rows in std::mem::take(&mut chunk.rows) {
            (rows.transaction.header.scn, rows.transaction.header.gtid) = (self.position.scn, None);
            shown.push(self.transformed(rows).map_err(|why| FeedErrorKind::Unreadable.error(why))?);
        }
        self.copy = self.copy.take().and_then(|copy| copy.after(chunk, &shown));
        let position_after = FeedPosition { copy: self.cursor(), ..self.position.clone() };
        match shown.first() {
            Some(rows) => self.encoder.begin(&rows.transaction.header, true),
            None => self.position.copy.clone_from(&position_after.copy),
        }
        let count = shown.len();
        for (number, rows) in (1..).zip(shown) {
            let tables = rows
                .tables
                .iter()
                .map(|table| Arc::new(PreparedTable::<E>::new(&self.view, table)))
                .collect();
            let (placed, position_after, completes) =
                (PlacedChanges::default(), position_after.clone(), number == count);
            self.pending.push_back(PendingChanges {
                statement: None,
                rows,
                is_existing: true,
                tables,
                removals: Vec::new(),
                next_row: 0,
                notice: None,
                placed,
                position_after,
                completes,
            });
        }
        Ok(true)
    }

    /// Encodes the changes that were taken, until `out` is full. Returns whether all of them have been written.
    ///
    /// # Errors
    /// A row cannot be read.
    pub fn write(&mut self, now: Micros, out: &mut E::Output) -> Result<bool, FeedError> {
        while let Some(pending) = self.pending.front_mut() {
            if let Some(statement) = pending.statement.take() {
                self.encoder.statement(&self.view, &statement, now, out);
            }
            let frame = &pending.rows.transaction;
            let omits_generated = self.format.is_some_and(|(_, omits)| omits) && pending.rows.is_logged();
            for row in frame.rows().map_or(&[][..], |rows| &rows.rows[pending.next_row..]) {
                if E::is_full(out) {
                    return Ok(false);
                }
                let prepared = &*pending.tables[usize::from(row.table)];
                let omits = omits_generated && (row.before.len > 0 || pending.is_existing);
                let image =
                    |span: Span| (span.len > 0).then(|| prepared.table.image(frame.bytes(span), omits));
                let change = RowChange {
                    table: &prepared.table,
                    before: image(row.before),
                    after: image(row.after),
                    origin: row.version.origin,
                    row: row.row,
                    withheld: pending.placed.withheld.get(&row.row).copied().unwrap_or_default(),
                    unlogged_cascade: pending.removals.binary_search(&row.row).is_ok(),
                };
                let written = self.encoder.row(&self.view, &prepared.encoded, &change, now, out);
                written.map_err(|why| unreadable(&why.to_string(), pending.position_after.clone()))?;
                pending.next_row += 1;
            }
            if let Some(notice) = pending.notice.take() {
                self.encoder.statement(&self.view, &notice, now, out);
            }
            if let Some(PendingChanges { position_after, completes: true, .. }) = self.pending.pop_front() {
                self.position = position_after;
                self.encoder.end(&self.position, out);
            }
        }
        Ok(true)
    }
}

/// Whether a change that a mark carried leaves the row as the instance has it. Of a cascade's update, the instance may have
/// taken only the version.
fn shows_present_row(carried: &RowStamp, note: Option<RowNote>) -> bool {
    note.is_none_or(|note| note != RowNote::Request && (!note.is_correction() || carried.after.len == 0))
}

/// The frame's DDL. For `CREATE TABLE … SELECT`, it comes before the rows in the same frame.
fn statement_of(frame: &Transaction, catalog: &Catalog) -> Option<Ddl> {
    match &frame.header.body {
        Body::Ddl(ddl) => Some(ddl.clone()),
        Body::Rows(_) if leading(&frame.raw).is_some() => {
            let made = catalog.iter().rev().filter(|entry| entry.began == frame.header.scn);
            made.into_iter().find_map(|entry| match &entry.what {
                CatalogItem::Ddl { schema, statement } => match classify(schema, statement) {
                    Statement::Ddl(ddl) if !ddl.tables.is_empty() => Some(ddl),
                    _ => None,
                },
                _ => None,
            })
        }
        Body::Rows(_) | Body::Heartbeat { .. } => None,
    }
}

/// Whether the server leaves generated columns out of updates and deletes, as MariaDB does since version 11.
fn omits_generated(format: CatalogId, catalog: &Catalog) -> bool {
    let Some(CatalogItem::Format(event)) = catalog.get(format.0 as usize).map(|entry| &entry.what) else {
        return false;
    };
    Format::parse(event)
        .is_ok_and(|of| of.flavour == Flavour::MariaDb && !of.server_version.starts_with("10."))
}

fn unreadable(why: &str, position_after: FeedPosition) -> FeedError {
    let detail = format!("the transaction at SCN {} cannot be read: {why}", position_after.scn);
    FeedErrorKind::Unreadable.error(detail).resumable_at(position_after)
}
