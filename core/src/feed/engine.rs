//! Frames in, lines out: the state of one reader between two lines.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use hashbrown::HashMap;

use super::cascades::NotedCascades;
use super::envelope::{Envelopes, RowChange, TableEnvelope};
use super::error::{FeedError, FeedErrorKind};
use super::existing::{ExistingChunk, FeedCopy, PlacedChanges};
use super::output::FeedOutput;
use super::position::{CopyCursor, FeedPosition};
use super::select::{FeedView, ShownStatement, StatementShows};
use crate::binlog::classify::{Statement, classify};
use crate::binlog::format::Format;
use crate::binlog::query::leading;
use crate::capture::inexact::noted_cause;
use crate::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use crate::ddl::lineage::provenance::Provenance;
use crate::delivery::Delivery;
use crate::filter::transform::Transformer;
use crate::flavour::Flavour;
use crate::schema_history::types::entry_for_target;
use crate::scn::Scn;
use crate::stamp::carried::own_events_end;
use crate::tables::TableName;
use crate::time::Micros;
use crate::transaction::note::RowNote;
use crate::transaction::{Body, Ddl, DdlKind, RowStamp, Span, Transaction};
use crate::unverified::DoubtCause;

/// The schema history, in the order of its ids.
type Catalog = [Arc<CatalogEntry>];

pub struct FeedEngine {
    view: FeedView,
    position: FeedPosition,
    /// None: no existing rows are to come.
    copy: Option<FeedCopy>,
    transformer: Transformer,
    tables: HashMap<CatalogId, KnownTable>,
    cascades: NotedCascades,
    /// The last format that was looked at, and whether its server leaves generated columns out.
    format: Option<(CatalogId, bool)>,
    envelopes: Envelopes,
    pending: VecDeque<PendingLines>,
    /// Parts of a large transaction were taken, and its last one was not.
    is_in_parts: bool,
    /// The tables that its parts so far have had rows of, if the binlog may not show it exactly.
    inexact_tables: BTreeSet<TableName>,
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
    /// The numbers of the rows that may have cascaded silently, rising.
    removals: Vec<u32>,
    next_row: usize,
    /// It follows the rows, so that their ids are the same as at a node of an earlier release.
    notice: Option<ShownStatement>,
    placed: PlacedChanges,
    /// The position behind the whole transaction.
    behind: FeedPosition,
    completes: bool,
}

impl FeedEngine {
    pub fn new(view: FeedView, position: FeedPosition) -> FeedEngine {
        FeedEngine {
            transformer: Transformer::following(view.transforms.clone()),
            copy: position.copy.clone().map(FeedCopy::new),
            tables: HashMap::new(),
            cascades: NotedCascades::default(),
            format: None,
            envelopes: Envelopes::default(),
            pending: VecDeque::new(),
            is_in_parts: false,
            inexact_tables: BTreeSet::new(),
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
        !self.is_in_parts && self.pending.is_empty()
    }

    /// Where existing rows are to be read before the next frame is taken, and whether the tables are to be listed anew.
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

    /// Takes the next frame, once all of the one before is [written](FeedEngine::write).
    ///
    /// # Errors
    /// Its changes cannot be given as lines.
    pub fn take(&mut self, mut frame: Transaction, catalog: &Catalog) -> Result<(), FeedError> {
        debug_assert!(self.pending.is_empty());
        let (header, completes) = (&frame.header, frame.completes().is_some());
        let FeedPosition { instance, has_failed_over, .. } = self.position;
        let (scn, gtid) = (header.scn.transaction(), header.gtid.clone());
        let mut behind = FeedPosition { instance, scn, gtid, copy: self.cursor(), has_failed_over };
        self.copy.iter_mut().for_each(|copy| copy.epoch_is(scn.epoch));
        if !std::mem::replace(&mut self.is_in_parts, !completes) {
            self.envelopes.begin(header, false);
        }
        let statement = match statement_of(&frame, catalog) {
            Some(ddl) => {
                self.take_statement(&ddl, scn, catalog).map_err(|how| unreadable(&how, behind.clone()))?
            }
            None => None,
        };
        if statement.is_some() {
            behind.copy = self.cursor();
        }
        let inexact = noted_cause(&frame.raw);
        let tables = self.select(&mut frame, catalog).map_err(|why| unreadable(why, behind.clone()))?;
        let rows =
            Delivery { transaction: frame, tables, format: Arc::default(), refused: None, merged: false };
        let removals = self.cascades.removals(&rows, catalog);
        let placed = self.copy.as_mut().map(|copy| copy.place(&rows)).transpose();
        let placed = placed.map_err(|why| unreadable(&why.to_string(), behind.clone()))?.unwrap_or_default();
        let rows = self.transformed(rows).map_err(|why| unreadable(&why, behind.clone()))?;
        self.copy.iter_mut().for_each(|copy| copy.sends(&placed, &rows));
        behind.copy = self.cursor();
        let used = rows.transaction.rows().into_iter().flat_map(|rows| &rows.tables);
        let tables = used.zip(&rows.tables).map(|(used, table)| self.envelope(used.version, table)).collect();
        let notice = inexact.and_then(|cause| self.notice(cause, &rows, completes));
        self.pending.push_back(PendingLines {
            statement,
            rows,
            tables,
            removals,
            next_row: 0,
            notice,
            placed,
            behind,
            completes,
        });
        Ok(())
    }

    /// What the reader is told at the end of a transaction that the binlog may not show exactly. A hidden write may have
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
            StatementShows::RowsAreMissing(how) => return Err(how),
            StatementShows::Nothing => return Ok(None),
            StatementShows::Statement(shown) => shown,
        };
        let mut words = crate::binlog::sql::SqlTokens::new(&ddl.statement);
        let may_bring_rows =
            ddl.kind == DdlKind::Destructive && !words.accept("TRUNCATE") && !words.accept("DROP");
        let refilled = ddl.tables.iter().filter(|name| may_bring_rows && self.view.has(name)).min();
        self.copy.iter_mut().for_each(|copy| copy.altered(refilled));
        Ok(Some(shown))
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

    fn known(&mut self, id: CatalogId, at: Scn, catalog: &Catalog) -> Option<&KnownTable> {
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
        rows.refused.as_deref().map_or(Ok(()), |why| Err(why.to_string())).map(|()| rows)
    }

    /// Takes the chunk that is held if its place has come, which it has once all frames up to `read_to` are written.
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
        let behind = FeedPosition { copy: self.cursor(), ..self.position.clone() };
        match shown.first() {
            Some(rows) => self.envelopes.begin(&rows.transaction.header, true),
            None => self.position.copy.clone_from(&behind.copy),
        }
        let count = shown.len();
        for (number, rows) in (1..).zip(shown) {
            let envelope =
                |table: &Arc<TableVersion>| Arc::new(TableEnvelope::new(&self.view, table.clone()));
            let tables = rows.tables.iter().map(envelope).collect();
            let (placed, behind, completes) = (PlacedChanges::default(), behind.clone(), number == count);
            self.pending.push_back(PendingLines {
                statement: None,
                rows,
                tables,
                removals: Vec::new(),
                next_row: 0,
                notice: None,
                placed,
                behind,
                completes,
            });
        }
        Ok(true)
    }

    /// Writes what was taken, until `out` is full; true: all of it is written.
    ///
    /// # Errors
    /// A row cannot be read.
    pub fn write(&mut self, now: Micros, out: &mut FeedOutput) -> Result<bool, FeedError> {
        while let Some(pending) = self.pending.front_mut() {
            if let Some(statement) = pending.statement.take() {
                self.envelopes.statement(&self.view, &statement, now, out);
            }
            let frame = &pending.rows.transaction;
            let omits_generated = self.format.is_some_and(|(_, omits)| omits) && pending.rows.is_logged();
            let image = |span: Span| (span.len > 0).then(|| frame.bytes(span));
            for row in frame.rows().map_or(&[][..], |rows| &rows.rows[pending.next_row..]) {
                if out.is_full() {
                    return Ok(false);
                }
                // A chunk does not know where its rows were written.
                let (before, after, origin) = (image(row.before), image(row.after), row.version.origin);
                let withheld = pending.placed.withheld.get(&row.row).copied().unwrap_or_default();
                let unlogged_cascade = pending.removals.binary_search(&row.row).is_ok();
                let change = RowChange {
                    before,
                    after,
                    origin,
                    row: row.row,
                    omits_generated,
                    withheld,
                    unlogged_cascade,
                };
                let table = (&self.view, &*pending.tables[usize::from(row.table)]);
                let written = self.envelopes.change(table, &change, now, out);
                written.map_err(|why| unreadable(&why.to_string(), pending.behind.clone()))?;
                pending.next_row += 1;
            }
            if let Some(notice) = pending.notice.take() {
                self.envelopes.statement(&self.view, &notice, now, out);
            }
            if let Some(PendingLines { behind, completes: true, .. }) = self.pending.pop_front() {
                self.position = behind;
                self.envelopes.end(&self.position, out);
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
