//! Writes the rows of a member's frame into the log, under the names and with the columns of the merged tables.
//!
//! Row images are copied as they are, unless their table's definition differs from the merged one.

use std::sync::Arc;

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::checkpoint::PendingStatement;
use super::log_writer::{LogWriter, seconds};
use super::row_order::{BranchPasses, RowPass};
use super::schema::{LoggedStatement, MergedRows, MergedSchema, SchemaStop, TableWriter};
use crate::capture::binlog::event::EventType;
use crate::capture::binlog::format::Format;
use crate::capture::binlog::query::{Query, leading};
use crate::capture::binlog::rows::{RowsKind, STATEMENT_END};
use crate::capture::binlog::write::{FLAGS_AT, RowsHead};
use crate::capture::stamp::carried::own_events_end;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use crate::common::flavour::Flavour;
use crate::common::time::Micros;
use crate::common::transaction::{RowKind, TableUse, Transaction};

/// A rows event is closed at this size, which is the servers' default.
const ROWS_EVENT_BYTES: usize = 8 << 10;

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum TranscribeError {
    #[error(transparent)]
    Schema(#[from] SchemaStop),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("its schema history has no table definition with the id {}", .0.0)]
    UnknownTable(CatalogId),
}

/// The member that a frame comes from.
#[derive(Debug, Clone, Copy)]
pub struct FrameMember<'a> {
    pub index: usize,
    pub name: &'a str,
    pub catalog: &'a [Arc<CatalogEntry>],
}

impl<'a> FrameMember<'a> {
    pub(super) fn table(&self, id: CatalogId) -> Result<&'a TableVersion, TranscribeError> {
        match self.catalog.get(id.0 as usize).map(|entry| &entry.what) {
            Some(CatalogItem::Table(table)) => Ok(table),
            _ => Err(TranscribeError::UnknownTable(id)),
        }
    }

    /// The query event at the start of one of its frames.
    pub fn query<'f>(&self, frame: &'f Transaction) -> Option<Query<'f>> {
        let event = leading(&frame.raw)?;
        let CatalogItem::Format(format) = &self.catalog.get(frame.header.format.0 as usize)?.what else {
            return None;
        };
        Query::parse(event, &Format::parse(format).ok()?).ok()
    }
}

/// The statements with the settings of the member's statement that caused them, if there is one.
pub fn pending_statements(
    statements: Vec<LoggedStatement>,
    cause: Option<&Query<'_>>,
    now: Micros,
) -> Vec<PendingStatement> {
    let settings = cause.map(|query| &query.settings);
    let pending = |LoggedStatement { schema, sql }| PendingStatement {
        schema,
        sql,
        time_s: seconds(settings.map_or(now, |settings| settings.time)),
        time_zone: settings.and_then(|settings| settings.time_zone.clone()),
        server_collation: settings
            .and_then(|settings| settings.collations)
            .map(|collations| collations.server),
        utf8mb4_collation: settings.and_then(|settings| settings.utf8mb4_collation),
    };
    statements.into_iter().map(pending).collect()
}

#[derive(Debug)]
struct PlannedTable {
    id: u64,
    writer: TableWriter,
}

/// Caches what happens to the rows of each version of each member's table.
#[derive(Debug, Default)]
pub struct RowTranscriber {
    /// The revision of the schema that the plans belong to.
    revision: u64,
    /// `None` for tables that are left out.
    plans: HashMap<(usize, CatalogId), Option<PlannedTable>>,
    /// The table ids by the table map from its flags on. The members' own ids would clash.
    ids: HashMap<Vec<u8>, u64>,
}

/// The rows event that is being filled.
struct OpenRows {
    at: usize,
    table: u16,
    kind: RowsKind,
}

impl RowTranscriber {
    /// Appends the frame's rows of this pass to the started transaction. Returns their number.
    ///
    /// # Errors
    /// The rows cannot be logged, and the transaction must be [aborted](LogWriter::abort).
    pub fn write(
        &mut self,
        (log, schema): (&mut LogWriter, &mut MergedSchema),
        (member, frame): (FrameMember<'_>, &Transaction),
        (pass, passes): (RowPass, &mut BranchPasses),
    ) -> Result<u64, TranscribeError> {
        let Some(rows) = frame.rows() else { return Ok(0) };
        if std::mem::replace(&mut self.revision, schema.revision()) != schema.revision() {
            self.plans.clear();
        }
        for used in &rows.tables {
            self.plan(schema, member, frame, used)?;
        }
        let mut tables = SmallVec::<[(CatalogId, &TableVersion, Option<&PlannedTable>); 4]>::new();
        for used in &rows.tables {
            tables.push((
                used.version,
                member.table(used.version)?,
                self.plans[&(member.index, used.version)].as_ref(),
            ));
        }
        let (own_end, mut open, mut count) = (own_events_end(&frame.raw), None::<OpenRows>, 0);
        // The rows that a mark carries did not change the member.
        for row in rows.rows.iter().filter(|row| (row.before.at.max(row.after.at) as usize) < own_end) {
            let (id, version, Some(table)) = tables[usize::from(row.table)] else { continue };
            if !passes.includes(pass, row, (id, version), frame) {
                continue;
            }
            let kind = match row.kind {
                RowKind::Insert => RowsKind::Write,
                RowKind::Update => RowsKind::Update,
                RowKind::Delete | RowKind::Evict => RowsKind::Delete,
            };
            let bytes = log.pending().len();
            let fits = |open: &OpenRows| {
                (open.table, open.kind) == (row.table, kind) && bytes - open.at < ROWS_EVENT_BYTES
            };
            if !open.as_ref().is_some_and(fits) {
                open = Some(next_event(log, open, table, (row.table, kind)));
            }
            for image in [row.before, row.after].into_iter().filter(|image| image.len > 0) {
                match &table.writer.conversion {
                    Some(conversion) => conversion.convert(frame.bytes(image), log.bytes())?,
                    None => log.bytes().extend_from_slice(frame.bytes(image)),
                }
            }
            count += 1;
        }
        if let Some(open) = open {
            end_rows(log, &open, true);
        }
        Ok(count)
    }

    fn plan(
        &mut self,
        schema: &mut MergedSchema,
        member: FrameMember<'_>,
        frame: &Transaction,
        used: &TableUse,
    ) -> Result<(), TranscribeError> {
        if self.plans.contains_key(&(member.index, used.version)) {
            return Ok(());
        }
        let planned =
            match schema.rows(member.name, member.table(used.version)?, frame.bytes(used.table_map))? {
                MergedRows::Omit => None,
                MergedRows::Write(writer) => {
                    let next = self.ids.len() as u64 + 1;
                    Some(PlannedTable {
                        id: *self.ids.entry(writer.table_map[FLAGS_AT..].to_vec()).or_insert(next),
                        writer,
                    })
                }
            };
        self.plans.insert((member.index, used.version), planned);
        Ok(())
    }
}

/// Closes the open rows event and starts another. Each run of rows of one table is a statement with its own table map.
fn next_event(
    log: &mut LogWriter,
    open: Option<OpenRows>,
    table: &PlannedTable,
    (index, kind): (u16, RowsKind),
) -> OpenRows {
    let is_new_table = open.as_ref().is_none_or(|open| open.table != index);
    if let Some(open) = open {
        end_rows(log, &open, is_new_table);
    }
    if is_new_table {
        let at = log.begin_event(EventType::TableMap, 0);
        log.bytes().extend_from_slice(&table.id.to_le_bytes()[..6]);
        log.bytes().extend_from_slice(&table.writer.table_map[FLAGS_AT..]);
        log.end_event(at);
    }
    let (at, (server_id, timestamp), v2) =
        (log.pending().len(), log.origin(), log.flavour() == Flavour::MySql);
    let head =
        RowsHead { kind, v2, table_id: table.id, columns: table.writer.column_count, timestamp, server_id };
    head.push(log.bytes(), [None, None]);
    OpenRows { at, table: index, kind }
}

fn end_rows(log: &mut LogWriter, open: &OpenRows, ends_statement: bool) {
    if ends_statement {
        log.bytes()[open.at + FLAGS_AT] |= STATEMENT_END as u8;
    }
    log.end_event(open.at);
}
