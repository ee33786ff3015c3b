//! Collects the changes of a transaction that the binlog has no complete rows for, because a session logged
//! them as statements or without all columns.
//!
//! Such changes cannot be replicated, and a direction that replicates one of their tables must not ignore
//! them. The whole transaction, including the rows that it does have, is therefore replaced by one statement.
//! Applying only half of it would be wrong.

use std::collections::BTreeSet;

use hashbrown::HashMap;

use super::event::{EventHeader, EventType, HEADER_BYTES};
use super::format::Format;
use super::programs::{ProgramEntry, StoredProgram, used};
use super::query::leading;
use super::rows::StatementPart;
use super::settings::SessionSettings;
use super::sql::SqlTokens;
use super::table_map::TableMap;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::TableVersion;
use crate::common::tables::may_be_chosen;
use crate::common::tables::{NameCase, TableFilter, TableName};
use crate::common::transaction::{Ddl, DdlKind};

/// The maximum number of characters of statement text that are kept, which is enough to recognize the
/// statements.
const TEXT_CHARS_MAX: usize = 1_000;
/// Marks the text of a change that was logged without all columns.
const NOT_FULL: &str = "/* binlog_row_image was not FULL */";

impl LeftOut {
    /// Whether data is really missing. Generated columns do not count, because each target computes them
    /// again.
    pub fn is_missing(&self, table: &TableVersion) -> bool {
        self.columns.iter().any(|at| !table.columns[usize::from(*at)].generated)
    }
}

/// The changes of one transaction that lack rows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MissingRows {
    text: String,
    /// Default schema of the session.
    schema: String,
    tables: BTreeSet<TableName>,
    /// A statement among them may have changed any table.
    any_table: bool,
    /// The columns that row images lacked, for each table map. Whether they matter depends on the table's
    /// definition.
    left_out: Vec<LeftOut>,
    /// The names through which the statements may have run stored programs. The next field has those that
    /// were not examined yet.
    entries: BTreeSet<ProgramEntry>,
    unfollowed: Vec<ProgramEntry>,
    /// A statement may have run a program that Weft's account cannot read.
    may_write_unseen: bool,
    /// The transaction rolled back to a name that several of its savepoints had.
    has_ambiguous_rollback: bool,
}

/// The columns of one table that row images lacked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftOut {
    /// Canonical event.
    pub table_map: Vec<u8>,
    /// The indexes of the columns.
    pub columns: BTreeSet<u16>,
}

impl MissingRows {
    /// Adds a statement that changed rows. It is ignored if it changed only the server's or Weft's own
    /// tables.
    pub(super) fn add_statement(&mut self, statement: &Ddl) {
        if !statement.tables.is_empty() && statement.tables.iter().all(TableName::is_internal) {
            return;
        }
        self.any_table |= statement.tables.is_empty();
        self.schema.clone_from(&statement.schema);
        self.add(&statement.statement, statement.tables.iter().cloned());
    }

    /// Adds a statement that may also fire triggers and call functions.
    pub(super) fn add_change(&mut self, change: &Ddl, settings: &SessionSettings) {
        self.add_statement(change);
        if change.tables.iter().any(|table| !table.is_internal()) {
            self.enter(change.tables.iter().cloned().map(ProgramEntry::Written));
            self.enter(used(SqlTokens::of_session(&change.statement, settings), &change.schema));
        }
    }

    fn enter(&mut self, entries: impl IntoIterator<Item = ProgramEntry>) {
        self.unfollowed.extend(entries.into_iter().filter(|entry| self.entries.insert(entry.clone())));
    }

    /// Adds the tables that stored programs write on behalf of the statements. Returns an entry whose
    /// programs must first be added to `known`, or `None` once all entries are examined.
    pub fn follow(&mut self, known: &HashMap<ProgramEntry, Vec<StoredProgram>>) -> Option<ProgramEntry> {
        while let Some(entry) = self.unfollowed.last().filter(|_| !self.any_table).cloned() {
            let Some(programs) = known.get(&entry) else { return Some(entry) };
            self.unfollowed.pop();
            for program in programs {
                // A stop is justified only where a program is known to be on the way of a write.
                let is_remote = *program == StoredProgram::Unlisted || matches!(entry, ProgramEntry::Read(_));
                match program.entries(&entry) {
                    Some(further) => self.enter(further),
                    None if is_remote => self.may_write_unseen = true,
                    None => self.any_table = true,
                }
            }
            if let ProgramEntry::Written(table) = entry {
                self.tables.insert(table);
            }
        }
        None
    }

    /// Whether any table may have been written without a stop. This is known once all entries are followed.
    pub fn may_write_unseen(&self) -> bool {
        self.may_write_unseen && !self.any_table
    }

    pub(super) fn add_ambiguous_rollback(&mut self) {
        self.has_ambiguous_rollback = true;
    }

    /// Whether the transaction's rows may include some that the server rolled back.
    pub fn has_ambiguous_rollback(&self) -> bool {
        self.has_ambiguous_rollback
    }

    /// Records that rows lacked these columns, which were filled with NULL.
    pub(super) fn add_left_out(&mut self, one: LeftOut) {
        // Each statement has a table map of its own; their headers differ by their time.
        let of_table =
            |known: &&mut LeftOut| known.table_map[HEADER_BYTES..] == one.table_map[HEADER_BYTES..];
        match self.left_out.iter_mut().find(of_table) {
            Some(known) => known.columns.extend(one.columns),
            None => self.left_out.push(one),
        }
    }

    /// Takes the omitted columns for the caller to check. If one is not generated, the caller adds the table
    /// as [partial](MissingRows::add_partial).
    pub fn take_left_out(&mut self) -> Vec<LeftOut> {
        std::mem::take(&mut self.left_out)
    }

    /// Rows of the table came without all columns.
    pub fn add_partial(&mut self, table: TableName) {
        if !self.tables.contains(&table) || !self.text.contains(NOT_FULL) {
            self.add(&format!("{NOT_FULL} UPDATE {}", table.quoted()), [table]);
        }
    }

    fn add(&mut self, text: &str, tables: impl IntoIterator<Item = TableName>) {
        self.tables.extend(tables);
        let left = TEXT_CHARS_MAX.saturating_sub(self.text.chars().count());
        if left > 0 {
            let separator = if self.text.is_empty() { "" } else { "; " };
            self.text.push_str(separator);
            self.text.extend(text.chars().take(left));
        }
    }

    /// Converts the table names to the case in which the server compares them.
    pub fn compare_as(&mut self, case: NameCase) {
        if case == NameCase::Ignored {
            self.tables = std::mem::take(&mut self.tables).into_iter().map(|name| case.name(name)).collect();
        }
    }

    /// Whether any table that one of these filters selects may have such changes.
    pub fn concern(&self, wanted: &[TableFilter]) -> bool {
        let is_wanted = |table| wanted.iter().any(|filter| may_be_chosen(filter, table));
        self.any_table || self.tables.iter().any(is_wanted)
    }

    /// Builds the statement that replaces the transaction. `with_rows` are the tables for which it has row
    /// events.
    pub fn into_statement(mut self, with_rows: BTreeSet<TableName>) -> Ddl {
        // The prefix shows that the transaction contained more than this text.
        let begins = if with_rows.is_empty() { "" } else { "BEGIN; " };
        self.tables.extend(with_rows);
        Ddl {
            kind: DdlKind::Destructive,
            schema: self.schema,
            statement: format!("{begins}{}", self.text),
            tables: if self.any_table { Vec::new() } else { self.tables.into_iter().collect() },
        }
    }
}

/// The tables that have rows in these canonical events, except the server's and Weft's own.
///
/// # Errors
/// An event is truncated.
pub fn tables_with_rows(events: &[u8], format: &Format) -> Result<BTreeSet<TableName>, Malformed> {
    let (mut maps, mut with_rows) = (HashMap::new(), BTreeSet::new());
    let mut rest = &events[leading(events).map_or(0, <[u8]>::len)..];
    while !rest.is_empty() {
        let header = EventHeader::parse(rest)?;
        let (event, behind) = rest.split_at((header.event_size as usize).clamp(1, rest.len()));
        if header.kind == EventType::TableMap {
            let map = TableMap::parse(event, format)?;
            maps.insert(map.table_id, map.name());
        } else {
            with_rows.extend(maps.get(&StatementPart::of(event)?.table_id).cloned());
        }
        rest = behind;
    }
    with_rows.retain(|name| !name.is_internal());
    Ok(with_rows)
}

/// Whether the statement stands for changes that came without all columns.
pub fn lacks_columns(statement: &Ddl) -> bool {
    statement.statement.contains(NOT_FULL)
}

#[cfg(test)]
#[path = "missing_rows_tests.rs"]
mod tests;
