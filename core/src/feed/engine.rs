//! Frames in, lines out: the state of one reader between two lines.

use std::sync::Arc;

use hashbrown::HashMap;

use super::envelope::{Envelopes, RowChange, TableEnvelope};
use super::error::{FeedError, FeedErrorKind};
use super::existing::{ExistingChunk, HeldChunk};
use super::output::FeedOutput;
use super::position::{CopyCursor, FeedPosition};
use super::select::{FeedView, ShownStatement, StatementShows};
use crate::binlog::classify::{Statement, classify};
use crate::binlog::format::Format;
use crate::binlog::query::leading;
use crate::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use crate::delivery::Delivery;
use crate::filter::transform::Transformer;
use crate::flavour::Flavour;
use crate::schema_history::types::entry_for_target;
use crate::scn::Scn;
use crate::stamp::carried::own_events_end;
use crate::time::Micros;
use crate::transaction::{Body, Ddl, DdlKind, RowStamp, Span, Transaction};

/// The schema history, in the order of its ids.
type Catalog = [Arc<CatalogEntry>];

pub struct FeedEngine {
    view: FeedView,
    position: FeedPosition,
    /// Where the next chunk is read. The position has only keys of rows that the reader got.
    cursor: Option<CopyCursor>,
    /// Statements came, so that there may be other tables.
    tables_changed: bool,
    held: Option<HeldChunk>,
    transformer: Transformer,
    tables: HashMap<CatalogId, KnownTable>,
    /// The last format that was looked at, and whether its server leaves generated columns out.
    format: Option<(CatalogId, bool)>,
    envelopes: Envelopes,
    pending: Option<PendingLines>,
    /// Parts of a large transaction were taken, and its last one was not.
    is_in_parts: bool,
}

struct KnownTable {
    version: Arc<TableVersion>,
    is_read: bool,
    /// Made with its first line.
    envelope: Option<Arc<TableEnvelope>>,
}

/// What was taken and is not written yet. A part of a large transaction may give a hundred times its bytes.
struct PendingLines {
    statement: Option<ShownStatement>,
    rows: Arc<Delivery>,
    /// Parallel to its tables.
    tables: Vec<Arc<TableEnvelope>>,
    next_row: usize,
    /// The position behind the whole transaction.
    behind: FeedPosition,
    completes: bool,
}

impl FeedEngine {
    pub fn new(view: FeedView, position: FeedPosition) -> FeedEngine {
        FeedEngine {
            transformer: Transformer::new(view.transforms.clone()),
            cursor: position.copy.clone(),
            tables_changed: false,
            held: None,
            tables: HashMap::new(),
            format: None,
            envelopes: Envelopes::default(),
            pending: None,
            is_in_parts: false,
            view,
            position,
        }
    }

    pub fn view(&self) -> &FeedView {
        &self.view
    }

    /// Behind the last whole transaction that was written.
    pub fn position(&self) -> &FeedPosition {
        &self.position
    }

    /// Lines were written whose end is still to come.
    pub fn is_midway(&self) -> bool {
        self.envelopes.count > 0
    }

    pub fn is_between_transactions(&self) -> bool {
        !self.is_in_parts && self.pending.is_none()
    }

    /// Where existing rows are to be read before the next frame is taken, and whether the tables are to be listed anew.
    pub fn wants_chunk(&mut self) -> Option<(CopyCursor, bool)> {
        let cursor = self.cursor.clone().filter(|_| self.held.is_none() && self.is_between_transactions())?;
        Some((cursor, std::mem::take(&mut self.tables_changed)))
    }

    pub fn hold(&mut self, chunk: ExistingChunk) {
        self.held = Some(HeldChunk::new(chunk));
    }

    /// Takes the next frame, once all of the one before is [written](FeedEngine::write).
    ///
    /// # Errors
    /// Its changes cannot be given as lines.
    pub fn take(&mut self, mut frame: Transaction, catalog: &Catalog) -> Result<(), FeedError> {
        debug_assert!(self.pending.is_none());
        let (header, completes) = (&frame.header, frame.completes().is_some());
        let (instance, scn) = (self.position.instance, header.scn.transaction());
        let mut behind =
            FeedPosition { instance, scn, gtid: header.gtid.clone(), copy: self.position.copy.clone() };
        // The next epoch may still bring what the server had when the chunk was read.
        self.held.take_if(|held| held.chunk.high.epoch < scn.epoch);
        if !std::mem::replace(&mut self.is_in_parts, !completes) {
            self.envelopes.begin(header, false);
        }
        let statement = match statement_of(&frame, catalog).map(|ddl| (self.view.statement(&ddl), ddl)) {
            Some((StatementShows::RowsAreMissing(how), _)) => return Err(unreadable(&how, behind)),
            Some((StatementShows::Statement(shown), ddl)) => {
                self.altered(&ddl, &mut behind);
                Some(shown)
            }
            Some((StatementShows::Nothing, _)) | None => None,
        };
        let tables = self.select(&mut frame, catalog).map_err(|why| unreadable(why, behind.clone()))?;
        let rows =
            Delivery { transaction: frame, tables, format: Arc::default(), refused: None, merged: false };
        if let Some(held) = &mut self.held {
            held.note(&rows).map_err(|why| unreadable(&why.to_string(), behind.clone()))?;
        }
        let rows = self.transformed(rows).map_err(|why| unreadable(&why, behind.clone()))?;
        let used = rows.transaction.rows().into_iter().flat_map(|rows| &rows.tables);
        let tables = used.zip(&rows.tables).map(|(used, table)| self.envelope(used.version, table)).collect();
        self.pending = Some(PendingLines { statement, rows, tables, next_row: 0, behind, completes });
        Ok(())
    }

    /// A chunk that was read around a statement may be of a table that is another one now, and a renamed table may have
    /// gone before the cursor with rows that were not read.
    fn altered(&mut self, ddl: &Ddl, behind: &mut FeedPosition) {
        (self.held, self.tables_changed) = (None, true);
        let mut words = crate::binlog::sql::SqlTokens::new(&ddl.statement);
        let may_bring_rows =
            ddl.kind == DdlKind::Destructive && !words.accept("TRUNCATE") && !words.accept("DROP");
        let Some(first) = ddl.tables.iter().filter(|name| may_bring_rows && self.view.has(name)).min() else {
            return;
        };
        for cursor in [&mut self.cursor, &mut behind.copy].into_iter().flatten() {
            if *first <= cursor.table {
                *cursor = CopyCursor::before(first.clone());
            }
        }
    }

    /// Leaves the rows in the frame that the reader gets, and gives their tables.
    fn select(
        &mut self,
        frame: &mut Transaction,
        catalog: &Catalog,
    ) -> Result<crate::delivery::TableVersions, &'static str> {
        let Body::Rows(rows) = &mut frame.header.body else { return Ok(Default::default()) };
        let mut is_read = smallvec::SmallVec::<[bool; 8]>::new();
        for used in &rows.tables {
            is_read.push(
                self.known(used.version, catalog)
                    .ok_or("the schema history lacks one of its tables")?
                    .is_read,
            );
        }
        let own_end = own_events_end(&frame.raw);
        let is_wanted = |row: &RowStamp| {
            is_read[usize::from(row.table)] && (row.before.at.max(row.after.at) as usize) < own_end
        };
        if is_read.contains(&false) || !rows.rows.iter().all(is_wanted) {
            *rows = rows.keeping(is_wanted);
        }
        if self.format.is_none_or(|(known, _)| known != frame.header.format) {
            self.format = Some((frame.header.format, omits_generated(frame.header.format, catalog)));
        }
        Ok(rows.tables.iter().map(|used| self.tables[&used.version].version.clone()).collect())
    }

    fn known(&mut self, id: CatalogId, catalog: &Catalog) -> Option<&KnownTable> {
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
            self.tables.insert(id, KnownTable { version: Arc::new(version), is_read, envelope: None });
        }
        self.tables.get(&id)
    }

    fn envelope(&mut self, id: CatalogId, shown: &Arc<TableVersion>) -> Arc<TableEnvelope> {
        let make = || Arc::new(TableEnvelope::new(&self.view, shown.clone()));
        match self.tables.get_mut(&id) {
            Some(known) => known.envelope.get_or_insert_with(make).clone(),
            None => make(),
        }
    }

    fn transformed(&mut self, rows: Delivery) -> Result<Arc<Delivery>, String> {
        let rows = self.transformer.transform(Arc::new(rows));
        rows.refused.as_deref().map_or(Ok(()), |why| Err(why.to_owned())).map(|()| rows)
    }

    /// Takes the chunk that is held if its place has come, which it has once all frames up to `read_to` are written.
    ///
    /// # Errors
    /// A transform does not fit its table.
    pub fn take_chunk_if_due(&mut self, read_to: Scn) -> Result<bool, FeedError> {
        let is_between = self.is_between_transactions();
        let Some(held) = self.held.take_if(|held| is_between && held.chunk.high <= read_to) else {
            return Ok(false);
        };
        let table = held.table().map(|table| table.name.clone());
        let ExistingChunk { rows, mut keys, next, .. } = held.into_standing();
        let Some(mut rows) = rows else {
            (self.cursor, self.position.copy) = (next.clone(), next);
            return Ok(true);
        };
        (rows.transaction.header.scn, rows.transaction.header.gtid) = (self.position.scn, None);
        let rows = self.transformed(rows).map_err(|why| FeedErrorKind::Unreadable.error(why))?;
        let last = rows.transaction.rows().and_then(|rows| rows.rows.last());
        let copy = match (next.as_ref().is_some_and(|next| next.key.is_some()), last.zip(table)) {
            (true, Some((last, table))) => {
                Some(CopyCursor { table, key: Some(keys.swap_remove(last.row as usize - 1)) })
            }
            (true, None) => self.position.copy.clone(),
            (false, _) => next.clone(),
        };
        self.cursor = next;
        self.envelopes.begin(&rows.transaction.header, true);
        let tables =
            rows.tables.iter().map(|table| Arc::new(TableEnvelope::new(&self.view, table.clone()))).collect();
        let behind = FeedPosition { copy, ..self.position.clone() };
        self.pending =
            Some(PendingLines { statement: None, rows, tables, next_row: 0, behind, completes: true });
        Ok(true)
    }

    /// Writes what was taken, until `out` is full; true: all of it is written.
    ///
    /// # Errors
    /// A row cannot be read.
    pub fn write(&mut self, now: Micros, out: &mut FeedOutput) -> Result<bool, FeedError> {
        let Some(pending) = &mut self.pending else { return Ok(true) };
        if let Some(statement) = pending.statement.take() {
            self.envelopes.statement(&self.view, &statement, now, out);
        }
        let frame = &pending.rows.transaction;
        let omits_generated = self.format.is_some_and(|(_, omits)| omits);
        let image = |span: Span| (span.len > 0).then(|| frame.bytes(span));
        for row in frame.rows().map_or(&[][..], |rows| &rows.rows[pending.next_row..]) {
            if out.is_full() {
                return Ok(false);
            }
            // A chunk does not know where its rows were written.
            let (before, after, origin) = (image(row.before), image(row.after), row.version.origin);
            let change = RowChange { before, after, origin, row: row.row, omits_generated };
            let table = (&self.view, &*pending.tables[usize::from(row.table)]);
            let written = self.envelopes.change(table, &change, now, out);
            written.map_err(|why| unreadable(&why.to_string(), pending.behind.clone()))?;
            pending.next_row += 1;
        }
        if let Some(PendingLines { behind, completes: true, .. }) = self.pending.take() {
            self.position = behind;
            self.envelopes.end(&self.position, out);
        }
        Ok(true)
    }
}

/// That of `CREATE TABLE … SELECT` stands before its rows.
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

/// MariaDB does since 11, in updates and deletes.
fn omits_generated(format: CatalogId, catalog: &Catalog) -> bool {
    let Some(CatalogItem::Format(event)) = catalog.get(format.0 as usize).map(|entry| &entry.what) else {
        return false;
    };
    Format::parse(event)
        .is_ok_and(|of| of.flavour == Flavour::MariaDb && !of.server_version.starts_with("10."))
}

fn unreadable(why: &str, behind: FeedPosition) -> FeedError {
    let detail = format!("the transaction at SCN {} cannot be read: {why}", behind.scn);
    FeedErrorKind::Unreadable.error(detail).going_on_at(behind)
}
