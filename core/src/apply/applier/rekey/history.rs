//! Finds the target's recent DDL statements that may have renamed a table or changed its primary key. From
//! them it derives the names and keys that a table used to have.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::convert::hashes_alike;
use super::table::{FormerKey, TableRekey};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::ddl::history::TableHistory;
use crate::capture::ddl::lineage::{Lineage, NAME_LINGERS_US};
use crate::capture::ddl::origin::StatementId;
use crate::capture::ddl::statement::SchemaChange;
use crate::capture::ledger::LedgerView;
use crate::capture::ledger::rekeyed::floor_of;
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem, Column, TableVersion, is_same_column};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};
use crate::common::time::Micros;

/// After every statement.
const END: Scn = Scn { epoch: u32::MAX, ..Scn::ZERO };

/// The target's DDL statements that are within its conflict window.
#[derive(Debug)]
pub struct KeyChanges {
    catalog: Vec<Arc<CatalogEntry>>,
    target: InstanceId,
    /// The oldest first.
    statements: Vec<KeyChange>,
}

#[derive(Debug)]
struct KeyChange {
    scn: Scn,
    floor: Micros,
    change: SchemaChange,
}

/// A statement of the target that renamed a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableRename {
    pub scn: Scn,
    pub to: TableName,
    /// The rename and all later statements on the old name. Once the source has run any of them, its rows no longer mean the
    /// renamed table by that name.
    pub ended_by: Vec<StatementId>,
}

/// What a source has done about a rename of the target, as seen from one of the source's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RenameProgress {
    /// The source has not reached the statement yet.
    NotReached,
    /// It renamed the table after it wrote the row.
    RanLater,
    /// It will never run the statement, which was skipped or is older than the channel.
    LeftOut,
}

impl RenameProgress {
    /// `applied` is how far the source has applied the target's changes of the table. `later` has the source's statements on
    /// the table after the row, and must have been read after `applied`.
    pub fn of(rename: Scn, applied: Option<Scn>, later: &TableHistory) -> RenameProgress {
        if later.has_rename() {
            RenameProgress::RanLater
        } else if applied < Some(rename) {
            RenameProgress::NotReached
        } else {
            RenameProgress::LeftOut
        }
    }
}

impl KeyChanges {
    pub fn of(catalog: Vec<Arc<CatalogEntry>>, target: InstanceId, ledger: &impl LedgerView) -> KeyChanges {
        let mut statements: Vec<KeyChange> = Vec::new();
        for entry in catalog.iter().filter(|entry| matches!(entry.what, CatalogItem::Ddl { .. })) {
            if let Some(floor) = floor_of(ledger, entry.began)
                && let Some(change) = statement_of(entry)
            {
                // The last step of gh-ost or pt-online-schema-change is followed by the ALTER TABLE that it stands for.
                statements.pop_if(|last| last.scn == entry.began);
                statements.push(KeyChange { scn: entry.began, floor, change });
            }
        }
        statements.sort_by_key(|statement| statement.scn);
        KeyChanges { catalog, target, statements }
    }

    /// Spells the statements' tables as a server with this setting logs them.
    pub fn spell(&mut self, case: NameCase) {
        for table in self.statements.iter_mut().flat_map(|statement| &mut statement.change.ddl.tables) {
            *table = case.name(table.clone());
        }
    }

    pub fn is_empty(&self) -> bool {
        self.statements.is_empty()
    }

    /// The first entry of the schema history that was not looked at.
    pub fn next_entry(&self) -> CatalogId {
        CatalogId(self.catalog.last().map_or(0, |last| last.id.0 + 1))
    }

    /// Whether any of the statements names the table.
    pub fn concern(&self, table: &TableName) -> bool {
        self.statements.iter().any(|statement| statement.change.ddl.tables.contains(table))
    }

    /// Whether this entry of the schema history may give rows of these tables other key hashes.
    pub fn rekeys<'a>(entry: &CatalogEntry, tables: impl IntoIterator<Item = &'a TableName>) -> bool {
        let Some(change) = statement_of(entry).filter(SchemaChange::may_rekey) else { return false };
        let lower = |name: &TableName| NameCase::Ignored.name(name.clone());
        let named: BTreeSet<TableName> = change.tables().map(lower).collect();
        tables.into_iter().any(|table| named.contains(&lower(table)))
    }

    /// The first statement after `after` (exclusive) that renamed the table with this name. One from before DDL was replicated
    /// into the instance does not count, because no source reports having run it.
    pub fn rename_of(&self, table: &TableName, after: Scn) -> Option<TableRename> {
        let mut later = self.statements.iter().filter(|statement| statement.scn > after);
        later.find_map(|KeyChange { scn, change, .. }| {
            let (_, to) = change.renames().into_iter().find(|(from, to)| from == table && to != table)?;
            let before = Scn { log_pos: scn.log_pos.saturating_sub(1), ..*scn };
            let history = TableHistory::of(&self.catalog, (self.target, before), std::slice::from_ref(table));
            let ended_by: Vec<StatementId> = history.ids().collect();
            let id = change.signature().unwrap_or(StatementId { origin: self.target, scn: *scn });
            ended_by.contains(&id).then_some(TableRename { scn: *scn, to, ended_by })
        })
    }

    /// For the rows that go into the table, which the server defines as `present` now. `may_keep_key` allows rows to keep their
    /// former key if the present one cannot be computed.
    pub fn rekey_for(&self, present: TableVersion, may_keep_key: bool) -> TableRekey {
        let lineage = Lineage::of(&self.catalog, &present.name, END);
        let (mut name, mut former) = (present.name.clone(), Vec::new());
        self.add_keys(&mut former, (&name, END, None), &lineage);
        for KeyChange { scn, floor, change } in self.statements.iter().rev() {
            if let Some((from, _)) = change.renames().into_iter().find(|(_, to)| *to == name) {
                self.add_keys(&mut former, (&from, *scn, Some(*floor)), &lineage);
                name = from;
            }
        }
        let own =
            self.statements.iter().filter(|statement| statement.change.ddl.tables.contains(&present.name));
        let inherits_until =
            own.map(|statement| statement.floor).max().unwrap_or_default().plus(NAME_LINGERS_US);
        TableRekey { present, lineage, former, inherits_until, may_keep_key }
    }

    /// Adds the keys under which rows were captured while the table had this name. The ledger has no others.
    fn add_keys(
        &self,
        keys: &mut Vec<FormerKey>,
        (name, renamed_at, floor): (&TableName, Scn, Option<Micros>),
        lineage: &Lineage,
    ) {
        for entry in self.catalog.iter().filter(|entry| entry.began < renamed_at) {
            let CatalogItem::Table(table) = &entry.what else { continue };
            if table.name != *name || table.primary_key.is_empty() {
                continue;
            }
            let column = |at: &u16| {
                let column = &table.columns[usize::from(*at)];
                let name = lineage.present_name(&column.name, entry.began).unwrap_or(&column.name);
                Column { name: name.to_owned(), ..column.clone() }
            };
            let columns: Vec<Column> = table.primary_key.iter().map(column).collect();
            let is_alike = |(one, other): (&Column, &Column)| {
                is_same_column(&one.name, &other.name) && hashes_alike(one, other)
            };
            let is_known = |key: &FormerKey| {
                key.table == *name
                    && key.columns.len() == columns.len()
                    && key.columns.iter().zip(&columns).all(is_alike)
            };
            if !keys.iter().any(is_known) {
                keys.push(FormerKey { table: name.clone(), columns, floor });
            }
        }
    }
}

fn statement_of(entry: &CatalogEntry) -> Option<SchemaChange> {
    let CatalogItem::Ddl { schema, statement } = &entry.what else { return None };
    let Statement::Ddl(ddl) = classify(schema, statement) else { return None };
    Some(SchemaChange::read(ddl))
}
