//! Renders a dump of a global instance as SQL.
//!
//! A dump first has each table's rows as the members had them at various moments. It then has all changes that the global
//! binlog got meanwhile, as `REPLACE` and `DELETE` by primary key. A row that did not change was read correctly, and any
//! other row ends as its last change left it. `REPLACE` can remove a row whose unique key collides, but only a stale one,
//! which a later change writes again. So the result equals the binlog at the dump's final position.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::apply::applier::literal::{LiteralError, write_literal};
use crate::apply::copy::chunk::ChunkRows;
use crate::capture::binlog::control_events::Rotate;
use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::format::{EventError, Format};
use crate::capture::binlog::image::Values;
use crate::capture::binlog::query::Query;
use crate::capture::binlog::resume::split_log_name;
use crate::capture::binlog::rows::{RowsError, RowsEvent};
use crate::capture::binlog::table_map::{TableMap, TableMapError, TableShape};
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::system::is_shown;
use crate::common::catalog::{Column, TableVersion};
use crate::common::flavour::Flavour;
use crate::common::tables::{TableName, quote};
use crate::outputs::archive::file::ArchivePosition;

/// No row is added to a statement of this size. It is far below the default of `max_allowed_packet`.
const STATEMENT_BYTES: usize = 512 << 10;
/// The last line of a complete dump.
pub const LAST_LINE: &str = "-- The dump is complete.\n";
/// A dump that failed ends with this text and the reason. The first line is not SQL, so loading the dump fails too. The
/// reason is a comment, because it can contain the names of tables.
pub const FAILURE_PREFIX: &str = "THE DUMP IS INCOMPLETE;\n-- Reason: ";

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum SqlDumpError {
    #[error("the schema changed during the dump; take it again")]
    SchemaChanged,
    #[error("{0} has no primary key; add one, or remove the table from the global instance")]
    Keyless(TableName),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Event(#[from] EventError),
    #[error(transparent)]
    Rows(#[from] RowsError),
    #[error(transparent)]
    TableMap(#[from] TableMapError),
    #[error(transparent)]
    Literal(#[from] LiteralError),
}

/// The SQL of one dump. Call the methods in the order in which they are declared.
pub struct SqlDump {
    text: String,
    format: Format,
    /// What the members know about each table that has been read.
    shapes: BTreeMap<TableName, TableShape>,
    /// By the fingerprint of their table maps, which does not cover the name.
    versions: HashMap<(TableName, u64), Arc<TableVersion>>,
    /// The tables of the current statement, by their ids.
    mapped: HashMap<u64, Arc<TableVersion>>,
    /// The table of the `REPLACE` that can take more rows, and the offset at which that statement starts.
    open: Option<(Arc<TableVersion>, usize)>,
}

impl SqlDump {
    /// `format` is that of the global binlog.
    pub fn new(format: Format) -> SqlDump {
        let text = "-- A dump of a global binlog, written by Weft. Load it into a server that has none of its tables.\n\
                    SET NAMES utf8mb4;\n\
                    SET SESSION time_zone = '+00:00', foreign_key_checks = 0, autocommit = 0,\n  \
                    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES';\n";
        let (shapes, versions, mapped) = Default::default();
        SqlDump { text: text.to_owned(), format, shapes, versions, mapped, open: None }
    }

    /// Creates a table, and its schema with this collation.
    pub fn create(&mut self, table: &TableName, definition: &str, collation: &str) {
        let (schema, collation) = (quote(&table.schema), quote(collation));
        self.text += &format!("CREATE DATABASE IF NOT EXISTS {schema} COLLATE {collation};\n");
        self.text += &format!("USE {schema};\n{definition};\n");
    }

    /// Adds existing rows. Each table needs at least one call, even if it has no rows.
    ///
    /// # Errors
    /// This and the next method fail if a value cannot be written as SQL, or the schema has changed.
    pub fn existing(&mut self, rows: &ChunkRows) -> Result<(), SqlDumpError> {
        self.shapes.entry(rows.table.name.clone()).or_insert_with(|| TableShape::from(&rows.table));
        let mut rest = &rows.events[..];
        while !rest.is_empty() {
            let size = (EventHeader::parse(rest)?.event_size as usize).max(1);
            let event;
            (event, rest) =
                rest.split_at_checked(size).ok_or(Malformed::Short { what: "a chunk of rows" })?;
            self.event(event)?;
        }
        Ok(())
    }

    /// Adds the changes of a canonical event of the global binlog, and advances `reached` to the event's end.
    pub fn logged(&mut self, event: &[u8], reached: &mut ArchivePosition) -> Result<(), SqlDumpError> {
        let header = EventHeader::parse(event)?;
        if header.log_pos != 0 && !header.is_artificial() {
            // The header has only the low 32 bits of the offset.
            reached.position += u64::from(header.log_pos.wrapping_sub(reached.position as u32));
        } else if header.kind == EventType::Rotate {
            let Rotate { file, position } = Rotate::parse(event)?;
            let (_, number) =
                split_log_name(&file).ok_or(Malformed::Short { what: "a binlog file's name" })?;
            *reached = ArchivePosition { number, position };
        }
        self.event(event)
    }

    fn event(&mut self, event: &[u8]) -> Result<(), SqlDumpError> {
        use EventType::*;
        match EventHeader::parse(event)?.kind {
            FormatDescription => self.format = Format::parse(event)?,
            TableMap => self.map(event)?,
            WriteRowsV1 | UpdateRowsV1 | DeleteRowsV1 | WriteRowsV2 | UpdateRowsV2 | DeleteRowsV2 => {
                self.rows(event)?;
            }
            Query => self.require_no_ddl(event)?,
            _ => {}
        }
        Ok(())
    }

    fn require_no_ddl(&self, event: &[u8]) -> Result<(), SqlDumpError> {
        match &*Query::parse(event, &self.format)?.statement {
            "BEGIN" | "COMMIT" => Ok(()),
            _ => Err(SqlDumpError::SchemaChanged),
        }
    }

    fn map(&mut self, event: &[u8]) -> Result<(), SqlDumpError> {
        const MAPPED_MAX: usize = 4_096;
        let map = TableMap::parse(event, &self.format)?;
        let key = (map.name(), map.fingerprint());
        if !self.versions.contains_key(&key) {
            let shape = self.shapes.get(&key.0).ok_or(SqlDumpError::SchemaChanged)?;
            let version = map.to_table_version(Some(shape))?;
            if version.primary_key.is_empty() {
                return Err(SqlDumpError::Keyless(key.0));
            }
            self.versions.insert(key.clone(), Arc::new(version));
        }
        if self.mapped.len() >= MAPPED_MAX {
            self.mapped.clear();
        }
        self.mapped.insert(map.table_id, self.versions[&key].clone());
        Ok(())
    }

    fn rows(&mut self, event: &[u8]) -> Result<(), SqlDumpError> {
        let rows = RowsEvent::parse(event, &self.format)?;
        let unmapped = Malformed::Invalid { what: "table id of a rows event", found: rows.table_id };
        let table = self.mapped.get(&rows.table_id).cloned().ok_or(unmapped)?;
        let values = |image: Option<std::ops::Range<usize>>| {
            image.map(|at| Values::new(&table.columns, &event[at]).collect::<Result<Vec<_>, _>>()).transpose()
        };
        for images in rows.images(&table.columns)? {
            let images = images?;
            let (before, after) = (values(images.before)?, values(images.after)?);
            let keeps_key = |before: &Vec<Value<'_>>| {
                let mut key = table.primary_key.iter().map(|at| usize::from(*at));
                after.as_ref().is_some_and(|after| key.all(|at| before[at] == after[at]))
            };
            if let Some(before) = before.filter(|before| !keeps_key(before)) {
                self.delete(&table, &before)?;
            }
            if let Some(after) = after {
                self.replace(&table, &after)?;
            }
        }
        Ok(())
    }

    fn delete(&mut self, table: &TableVersion, row: &[Value<'_>]) -> Result<(), LiteralError> {
        self.close();
        self.text += &format!("DELETE FROM {}", table.name.quoted());
        for (number, at) in table.primary_key.iter().map(|at| usize::from(*at)).enumerate() {
            let column = &table.columns[at];
            self.text +=
                &format!(" {} {} = ", if number == 0 { "WHERE" } else { "AND" }, quote(&column.name));
            write_literal(&mut self.text, &row[at], column)?;
        }
        self.text += ";\n";
        Ok(())
    }

    fn replace(&mut self, table: &Arc<TableVersion>, row: &[Value<'_>]) -> Result<(), LiteralError> {
        let is_written = |column: &Column| is_shown(column) && !column.generated;
        let has_room = |(open, start): &(Arc<TableVersion>, usize)| {
            Arc::ptr_eq(open, table) && self.text.len() - start < STATEMENT_BYTES
        };
        if self.open.as_ref().is_some_and(has_room) {
            self.text += ",\n";
        } else {
            self.close();
            self.open = Some((table.clone(), self.text.len()));
            let names = table.columns.iter().filter(|column| is_written(column));
            let names: Vec<String> = names.map(|column| quote(&column.name)).collect();
            self.text += &format!("REPLACE INTO {} ({}) VALUES\n", table.name.quoted(), names.join(", "));
        }
        let written = row.iter().zip(&table.columns).filter(|(_, column)| is_written(column));
        for (number, (value, column)) in written.enumerate() {
            self.text.push(if number == 0 { '(' } else { ',' });
            write_literal(&mut self.text, value, column)?;
        }
        self.text.push(')');
        Ok(())
    }

    fn close(&mut self) {
        if self.open.take().is_some() {
            self.text += ";\n";
        }
    }

    /// Returns the SQL that was added since the last call, as one transaction. It is empty if nothing was.
    pub fn take(&mut self) -> String {
        self.close();
        if !self.text.is_empty() {
            self.text += "COMMIT;\n";
        }
        std::mem::take(&mut self.text)
    }

    /// Returns the rest of the SQL, which gives the replica its position. A dump that ends early therefore sets none.
    pub fn finish(mut self, file: &str, position: u64, gtids: &str) -> String {
        let set_position = match self.format.flavour {
            // The other domains are kept. With `gtid_strict_mode`, the position must include what loading the dump has logged.
            Flavour::MariaDb => format!(
                "SET GLOBAL gtid_slave_pos = CONCAT('{gtids}', TRIM(TRAILING ',' FROM \
                 REGEXP_REPLACE(CONCAT(',', @@gtid_current_pos), ',{}-[0-9]+-[0-9]+', '')));",
                gtids.split('-').next().unwrap_or_default()
            ),
            Flavour::MySql => format!("SET GLOBAL gtid_purged = '+{gtids}';"),
        };
        let rest = self.take();
        format!(
            "{rest}SET autocommit = 1;\n-- Binlog position: {file}:{position}\n{set_position}\n{LAST_LINE}"
        )
    }
}
