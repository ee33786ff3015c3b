//! The tables of a global binlog, and their schema changes.
//!
//! A [`MergedSchema`] follows the definition of every shard's table through the members' DDL. Each merged table has one
//! definition that is wide enough for the rows of all its shards. The log never contains a member's statement. It gets
//! the difference between two definitions of the merged table instead, so each change is logged once, however it was
//! spelled at each shard.
//!
//! | Module | Contents |
//! |---|---|
//! | `server` | Collations, and what a member reports when it joins. |
//! | `column_type`, `initial`, `column`, `table` | Definitions, read from SQL and written as SQL. |
//! | `alter` | Applies an `ALTER TABLE` to a shard's definition. |
//! | `combine`, `difference` | The next definition of a merged table, and the clauses that lead to it. |
//! | `merged` | One merged table with its shards. |
//! | `convert` | Converts rows to the merged definition. |
//! | `statement` | Follows each kind of statement. |
//! | `stored` | The state in checkpoints. |

mod alter;
mod column;
mod column_type;
mod combine;
mod convert;
mod difference;
mod initial;
mod merged;
mod server;
mod statement;
mod stored;
mod table;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use convert::{RowConversion, TableWriter};
pub use server::{MemberTables, ServerTraits};

use super::route::GlobalRoutes;
use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::common::catalog::{TableVersion, is_same_column};
use crate::common::flavour::Flavour;
use crate::common::tables::{TableName, quote};
use merged::{MergedTable, ShardName};
use table::TableSpec;

const OUTDATED_MAX: usize = 1_000;

/// A statement for the log. It is in utf8mb4, and for a session without any `sql_mode`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedStatement {
    /// The session's default schema, or empty.
    pub schema: String,
    pub sql: String,
}

impl LoggedStatement {
    fn about(table: &TableName, sql: String) -> LoggedStatement {
        LoggedStatement { schema: table.schema.to_string(), sql }
    }
}

/// What happens to the rows of one version of a member's table.
#[derive(Debug, Clone, PartialEq)]
pub enum MergedRows {
    Omit,
    Write(TableWriter),
}

/// Rows that cannot be logged. The log waits until the shards agree, or an operator [skips](MergedSchema::skip) them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("rows of {member} cannot be written to the merged table {table}, because {reason}")]
pub struct SchemaStop {
    /// The merged table.
    pub table: TableName,
    pub member: String,
    pub reason: String,
}

/// A schema change that has reached some shards of a merged table, but not all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedChange {
    /// The merged table.
    pub table: String,
    pub what: String,
    /// The first of the shards that have not made the change.
    pub waits_for: Vec<String>,
    /// Whether the table's rows are left out of the log meanwhile.
    pub is_omitted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct MemberState {
    /// The routes with which its tables were read.
    routes: GlobalRoutes,
    collation: String,
    schemas: BTreeMap<String, String>,
    /// Tables whose definitions the binlog does not show, each with whether it came with rows.
    unread: Vec<(TableName, bool)>,
    /// Those that were gone when they were read, or were read again after a skip. Their rows may be older than the
    /// definition that was read, and are omitted until one fits it.
    outdated: Vec<TableName>,
}

type MemberStates = BTreeMap<String, MemberState>;

/// The schema state of one global binlog.
#[derive(Debug, Clone)]
pub struct MergedSchema {
    routes: GlobalRoutes,
    server: ServerTraits,
    members: MemberStates,
    tables: BTreeMap<TableName, MergedTable>,
    /// A shard whose rows did not have the columns that its DDL gave it.
    mismatched: Option<ShardName>,
    revision: u64,
    changed_tables: BTreeSet<TableName>,
    have_members_changed: bool,
}

/// The statement that creates a merged table as the log assumes it, from the output of `SHOW CREATE TABLE` at a shard.
pub fn merged_create(name: &TableName, show_create: &str, flavour: Flavour) -> Option<String> {
    Some(printed_table(show_create, &ServerTraits::of(flavour))?.create_sql(name))
}

fn printed_table(show_create: &str, server: &ServerTraits) -> Option<TableSpec> {
    let tokens = placed_tokens(show_create);
    let mut words = TokenCursor::new(show_create, &tokens).behind("TABLE")?;
    words.table("")?;
    TableSpec::read(words, server, "utf8mb4")
}

impl MergedSchema {
    pub fn new(routes: GlobalRoutes) -> MergedSchema {
        MergedSchema {
            routes,
            server: ServerTraits::of(Flavour::MySql),
            members: BTreeMap::new(),
            tables: BTreeMap::new(),
            mismatched: None,
            revision: 0,
            changed_tables: BTreeSet::new(),
            have_members_changed: false,
        }
    }

    /// Changes whenever a [`MergedRows`] may have changed.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether [`MergedSchema::join`] must be called before the member's next transaction. That is so for a new
    /// member, after the routes have changed, and after some statements and skips.
    pub fn needs_tables(&self, member: &str) -> bool {
        self.members.get(member).is_none_or(|known| known.routes != self.routes || !known.unread.is_empty())
    }

    /// Takes the member's current tables. Returns the statements to log, in order.
    pub fn join(&mut self, member: &str, found: MemberTables) -> Vec<LoggedStatement> {
        let MemberTables { server, collation, schemas, tables } = found;
        self.set_server(server);
        let state = MemberState {
            routes: self.routes.clone(),
            collation,
            schemas,
            unread: Vec::new(),
            outdated: Vec::new(),
        };
        let before = self.members.insert(member.to_owned(), state);
        self.touch_members();
        let has_new_routes = before.as_ref().is_none_or(|before| before.routes != self.routes);
        let (unread, mut outdated) =
            before.map(|before| (before.unread, before.outdated)).unwrap_or_default();
        let is_outdated = |table: &TableName| {
            let name = ShardName { member: member.to_owned(), table: table.clone() };
            !tables.contains_key(table) || self.find(&name).is_some()
        };
        outdated.extend(unread.iter().map(|(table, _)| table.clone()).filter(is_outdated));
        outdated.drain(..outdated.len().saturating_sub(OUTDATED_MAX));
        self.members.entry(member.to_owned()).and_modify(|state| state.outdated = outdated);
        let (routes, mut log) = (self.routes.clone(), Vec::new());
        let is_rerouted =
            |table: &TableName, to: &TableName| routes.route(member, table).as_ref() != Some(to);
        self.forget(member, &is_rerouted, &mut log);
        for (table, create) in tables {
            let name = ShardName { member: member.to_owned(), table: self.server.case().name(table) };
            let has_rows =
                unread.iter().find(|(table, _)| *table == name.table).map(|(_, has_rows)| *has_rows);
            let known = self.find(&name);
            let is_wanted = has_rows.is_some() || has_new_routes && known.is_none();
            let Some(spec) = printed_table(&create, &self.server).filter(|_| is_wanted) else { continue };
            if let Some((table, at)) = known.and_then(|(merged, at)| Some((self.touch(&merged)?, at))) {
                table.shards.remove(at);
            }
            self.add_shard(name.clone(), spec, &mut log);
            let table = self
                .find(&name)
                .filter(|_| has_rows == Some(true))
                .and_then(|(merged, _)| self.touch(&merged));
            if let Some(table) = table {
                table.damage = Some(format!("{name} was renamed from a table whose rows are not in the log"));
            }
        }
        // This ends the omission of a merged table even if its shard no longer exists.
        for merged in unread.iter().filter_map(|(table, _)| routes.route(member, table)) {
            self.settle(&merged, &mut log);
        }
        log
    }

    /// Forgets a member. Its rows stay in the merged tables. Returns the statements that waited for it alone.
    pub fn leave(&mut self, member: &str) -> Vec<LoggedStatement> {
        let mut log = Vec::new();
        self.members.remove(member);
        self.touch_members();
        self.forget(member, &|_, _| true, &mut log);
        self.finish_renames(&mut log);
        log
    }

    /// Decides about the rows of a member's table. `table_map` is their canonical table map event.
    ///
    /// # Errors
    /// The rows cannot be logged now.
    pub fn rows(
        &mut self,
        member: &str,
        version: &TableVersion,
        table_map: &[u8],
    ) -> Result<MergedRows, SchemaStop> {
        let name =
            ShardName { member: member.to_owned(), table: self.server.case().name(version.name.clone()) };
        let Some(routed) = self.routes.route(member, &name.table) else { return Ok(MergedRows::Omit) };
        let stop = |table: &TableName, reason| SchemaStop {
            table: table.clone(),
            member: member.to_owned(),
            reason,
        };
        let found = self.find(&name).map(|(merged, at)| (&self.tables[&merged], at));
        let is_outdated = self.members.get(member).is_some_and(|known| known.outdated.contains(&name.table));
        if found.map(|(table, _)| table).or(self.tables.get(&routed)).is_some_and(|table| table.is_omitted) {
            return Ok(MergedRows::Omit);
        }
        let fits = |spec: &TableSpec| {
            spec.columns.len() <= version.columns.len()
                && spec.columns.iter().zip(&version.columns).all(|(a, b)| is_same_column(&a.name, &b.name))
                && version.columns[spec.columns.len()..].iter().all(|hidden| is_hidden(&hidden.name))
        };
        let Some((table, at)) = found.filter(|(table, at)| fits(&table.shards[*at].spec)) else {
            if is_outdated {
                return Ok(MergedRows::Omit);
            }
            let reason = format!("{name} was created or altered by a statement that is not in its binlog");
            let stop = stop(found.map_or(&routed, |(table, _)| &table.name), reason);
            self.mismatched = Some(name);
            return Err(stop);
        };
        if let Some(known) = self.members.get_mut(member).filter(|_| is_outdated) {
            known.outdated.retain(|table| *table != name.table);
            self.have_members_changed = true;
        }
        let shard = &table.shards[at];
        if let Some(reason) = table.damage.clone().or_else(|| table.obstacle(shard)) {
            return Err(stop(&table.name, reason));
        }
        let writer =
            TableWriter::new((&table.name, &table.spec), &shard.spec, (version, table_map), &self.server);
        writer
            .map(MergedRows::Write)
            .map_err(|why| stop(&table.name, format!("{name} differs from it and {why}")))
    }

    /// Gives up on the rows of a [`SchemaStop`], after which readers of the log must reload the table. Its rows are
    /// omitted until its shards agree. Returns the statements to log.
    pub fn skip(&mut self, table: &TableName) -> Vec<LoggedStatement> {
        let is_of_table =
            |name: &ShardName| self.routes.route(&name.member, &name.table).as_ref() == Some(table);
        let mismatched = self.mismatched.take().filter(is_of_table);
        mismatched.iter().for_each(|name| self.read_again(name, false));
        let Some(table) = self.touch(table) else { return Vec::new() };
        let was_damaged = table.damage.take().is_some();
        if table.is_omitted {
            // A second skip gives up waiting for the other shards to be truncated.
            table.shards.iter_mut().for_each(|shard| shard.truncations = 0);
            return table.settle();
        }
        table.is_omitted = !was_damaged || table.has_obstacle();
        Vec::new()
    }

    pub fn unfinished(&self) -> Vec<UnfinishedChange> {
        self.tables.values().filter_map(MergedTable::unfinished).collect()
    }

    /// The tables for which a [skip](MergedSchema::skip) has an effect although no row of theirs stops the log.
    pub fn skippable(&self) -> Vec<TableName> {
        let waits = |table: &&MergedTable| {
            table.damage.is_some()
                || table.is_omitted && table.shards.iter().any(|shard| shard.truncations > 0)
        };
        self.tables.values().filter(waits).map(|table| table.name.clone()).collect()
    }

    fn set_server(&mut self, server: ServerTraits) {
        self.routes = std::mem::take(&mut self.routes).in_case(server.case());
        self.server = server;
    }

    /// The merged table that has the shard, and the shard's index in it.
    fn find(&self, name: &ShardName) -> Option<(TableName, usize)> {
        let routed = self.routes.route(&name.member, &name.table)?;
        let mut tables = self.tables.get(&routed).into_iter().chain(self.tables.values());
        tables.find_map(|table| table.position(name).map(|at| (table.name.clone(), at)))
    }

    /// Records that the table changes.
    fn touch(&mut self, name: &TableName) -> Option<&mut MergedTable> {
        self.revision += 1;
        self.changed_tables.insert(name.clone());
        self.tables.get_mut(name)
    }

    fn touch_members(&mut self) {
        self.revision += 1;
        self.have_members_changed = true;
    }

    fn remove(&mut self, name: &TableName) -> Option<MergedTable> {
        self.touch(name);
        self.tables.remove(name)
    }

    /// Changes the merged table of a shard, whose index `edit` is given. A table without shards is forgotten.
    fn change(
        &mut self,
        name: &ShardName,
        log: &mut Vec<LoggedStatement>,
        edit: impl FnOnce(&mut MergedTable, usize),
    ) {
        let Some((merged, at)) = self.find(name) else { return };
        if let Some(table) = self.touch(&merged) {
            edit(table, at);
        }
        self.settle(&merged, log);
    }

    fn settle(&mut self, name: &TableName, log: &mut Vec<LoggedStatement>) {
        match self.touch(name) {
            Some(table) if !table.shards.is_empty() => log.extend(table.settle()),
            _ => drop(self.remove(name)),
        }
    }

    /// Forgets the member's tables for whose name and destination `is_gone` holds.
    fn forget(
        &mut self,
        member: &str,
        is_gone: &dyn Fn(&TableName, &TableName) -> bool,
        log: &mut Vec<LoggedStatement>,
    ) {
        let mut changed = Vec::new();
        for table in self.tables.values_mut() {
            let count = table.shards.len();
            table.shards.retain(|shard| {
                shard.name.member != member || !is_gone(&shard.name.table, &shard.destination)
            });
            changed.extend((table.shards.len() < count).then(|| table.name.clone()));
        }
        changed.iter().for_each(|name| self.settle(name, log));
    }

    /// `spec` has fresh ids.
    fn add_shard(&mut self, name: ShardName, spec: TableSpec, log: &mut Vec<LoggedStatement>) {
        let Some(merged) = self.routes.route(&name.member, &name.table) else { return };
        if let Some(table) = self.touch(&merged) {
            table.add_shard(name, spec);
            return log.extend(table.settle());
        }
        self.create_database(&merged, log);
        let table = MergedTable::new(merged.clone(), name, spec);
        log.push(LoggedStatement::about(&merged, table.spec.create_sql(&merged)));
        self.tables.insert(merged, table);
    }

    fn create_database(&self, table: &TableName, log: &mut Vec<LoggedStatement>) {
        if !self.tables.keys().any(|known| known.schema == table.schema) {
            let sql = format!("CREATE DATABASE IF NOT EXISTS {}", quote(&table.schema));
            log.push(LoggedStatement { schema: String::new(), sql });
        }
    }

    /// Asks for the definition of a table from its server.
    fn read_again(&mut self, name: &ShardName, has_rows: bool) {
        let is_logged = self.routes.route(&name.member, &name.table).is_some();
        if let Some(member) = self.members.get_mut(&name.member).filter(|_| is_logged) {
            member.unread.push((name.table.clone(), has_rows));
            self.touch_members();
        }
    }
}

/// Whether servers add a column of this name to the rows of a table, for a key on a hash or on an expression.
fn is_hidden(column: &str) -> bool {
    column.starts_with("DB_ROW_HASH_") || column.starts_with("!hidden!")
}
