//! Finds the real type of a column that the binlog shows as BINARY. It can also be one of MariaDB's
//! [`ADDRESSES`].
//!
//! The server is asked only when a row is read, and the table may have been altered by then. So the type is
//! tracked through the catalog, from a statement or from earlier rows, across renames of the column and its
//! table.
//!
//! A [`Lineage`](super::lineage::Lineage) cannot be used for this. It treats the run of an online schema
//! change tool as one `ALTER` of the real table, whereas a type must follow every renamed table, including a
//! tool's copy.

use std::collections::BTreeMap;

use super::clause::is_column;
use super::column_edit::{ColumnEdit, EditKind, TableEdit, type_name};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{ADDRESSES, CatalogEntry, CatalogItem};
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::DdlKind;

/// The tracked types of all tables, by their names in lower case.
#[derive(Debug, Default)]
pub struct BinaryTypes {
    tables: BTreeMap<TableName, TypedColumns>,
    last_statement: Option<Scn>,
}

/// The last such type of each column, by its name in lower case, or `None` if the column never had one. It is
/// kept after an `ALTER` to another type, because rows from a site that has not run that `ALTER` are relayed
/// with the old type.
#[derive(Debug, Clone, Default)]
struct TypedColumns(BTreeMap<String, Option<&'static str>>);

impl BinaryTypes {
    /// Takes the next entry of the schema history.
    pub fn take(&mut self, entry: &CatalogEntry) {
        match &entry.what {
            CatalogItem::Table(table) => {
                let columns = self.tables.entry(lowered(&table.name)).or_default();
                for column in &table.columns {
                    columns.retype(
                        &column.name,
                        column.column_type.as_deref().map(|told| SqlType::read(told).name),
                    );
                }
            }
            // A second statement at the same SCN summarizes a tool's run, whose own statements were already
            // processed.
            CatalogItem::Ddl { schema, statement } => {
                if self.last_statement.replace(entry.began) != Some(entry.began) {
                    self.run(schema, statement);
                }
            }
            CatalogItem::Format(_) | CatalogItem::Server { .. } | CatalogItem::Note { .. } => {}
        }
    }

    /// The name of the column's type, if it is known.
    pub fn of(&self, table: &TableName, column: &str) -> Option<&'static str> {
        *self.tables.get(&lowered(table))?.0.get(&column.to_lowercase())?
    }

    fn run(&mut self, schema: &str, statement: &str) {
        let Statement::Ddl(ddl) = classify(schema, statement) else { return };
        let tables: Vec<TableName> = ddl.tables.iter().map(lowered).collect();
        let tokens = placed_tokens(statement);
        let mut words = TokenCursor::new(statement, &tokens);
        if words.begins(&["SET"]) {
            words = words.behind("FOR").unwrap_or(words);
        }
        if let Some((table, TableEdit::Alter(edits))) = TableEdit::read(schema, statement) {
            self.tables.entry(table).or_default().alter(edits);
        }
        if ddl.kind == DdlKind::Destructive && words.begins(&["CREATE", "DROP"]) {
            let takes = |named: &TableName, table: &TableName| {
                named == table || named.is_schema() && named.schema == table.schema
            };
            self.tables.retain(|table, _| !tables.iter().any(|named| takes(named, table)));
        }
        if words.begins(&["CREATE"]) && !tables.is_empty() {
            self.create(schema, words);
        } else if words.behind("RENAME").is_some() {
            for pair in tables.chunks_exact(2) {
                let columns = self.tables.remove(&pair[0]).unwrap_or_default();
                self.tables.insert(pair[1].clone(), columns);
            }
        }
    }

    fn create(&mut self, schema: &str, words: TokenCursor<'_>) -> Option<()> {
        let mut words = words.behind("TABLE")?;
        let is_conditional = words.accept(&["IF"]);
        words.skip(&["NOT", "EXISTS"]);
        let table = lowered(&words.table(schema)?);
        if is_conditional && self.tables.contains_key(&table) {
            return None;
        }
        let mut inside = words.group().unwrap_or(words);
        let mut columns = TypedColumns::default();
        if inside.accept(&["LIKE"]) {
            columns = self.tables.get(&lowered(&inside.table(schema)?)).cloned().unwrap_or_default();
        } else {
            for mut column in inside.list().filter(|one| is_column(*one)) {
                let Some(name) = column.name() else { continue };
                columns.retype(name, type_name(column).as_deref());
            }
        }
        self.tables.insert(table, columns).map(drop)
    }
}

impl TypedColumns {
    fn retype(&mut self, column: &str, type_name: Option<&str>) {
        let known = self.0.entry(column.to_lowercase()).or_default();
        *known = ADDRESSES.into_iter().chain(["binary"]).find(|name| Some(*name) == type_name).or(*known);
    }

    /// Applies all edits together, because each uses the column's name from before the statement.
    fn alter(&mut self, edits: Vec<ColumnEdit>) {
        let mut named = Vec::new();
        for ColumnEdit { name, is_conditional, kind } in edits {
            match kind {
                EditKind::Drop => drop(self.0.remove(&name.to_lowercase())),
                EditKind::Add { type_name, .. } => named.push((name, None, type_name, is_conditional)),
                EditKind::Change { to, definition } => {
                    let had = self.0.remove(&name.to_lowercase());
                    let type_name = definition.map(|one| one.type_name);
                    named.push((to, had.flatten(), type_name, is_conditional && had.is_none()));
                }
            }
        }
        for (name, had, type_name, may_be_void) in named {
            if !may_be_void || !self.0.contains_key(&name.to_lowercase()) {
                self.0.insert(name.to_lowercase(), had);
                self.retype(&name, type_name.as_deref());
            }
        }
    }
}

fn lowered(table: &TableName) -> TableName {
    NameCase::Ignored.name(table.clone())
}
