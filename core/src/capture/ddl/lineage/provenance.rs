//! Finds the other names that the data of a table and its columns has had, or will get.
//!
//! Masks and `where` filters are configured by name, and DDL changes names. The provenance is read from the
//! catalog alone, so it does not depend on the configuration or on which statements a reader has seen. It is
//! sent with the table's definition to the node that applies the transforms. Names are in lower case, and if
//! a statement is ambiguous, both names count.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::movement::{Movement, movements};
use crate::common::catalog::system::is_shown;
use crate::common::catalog::{CatalogEntry, CatalogItem, Column, TableVersion};
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName, quote};

/// With more names than this, parsing every statement is cheaper than searching it for each name first.
const SEARCHED_NAMES_MAX: usize = 16;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Provenance {
    pub tables: Vec<Alias<TableName>>,
    /// Each with the index of its column.
    pub columns: Vec<(usize, Alias<String>)>,
    /// Pairs of the index of a column and the index of a column that it is computed from.
    pub inputs: BTreeSet<(usize, usize)>,
    /// The newest `CREATE TABLE ... SELECT` that filled the table.
    pub selected_at: Option<Scn>,
}

/// Another name of the same data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alias<Name> {
    pub name: Name,
    /// The statement that moved the data from or to this name.
    pub scn: Scn,
    pub kind: AliasKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AliasKind {
    /// The data came from this name.
    Earlier,
    /// The data gets this name later.
    Later,
    /// The data gets this name later, but until then the name belongs to other data.
    TakenOver,
}

/// A statement of the schema history.
struct Logged<'a> {
    scn: Scn,
    schema: &'a str,
    text: &'a str,
}

impl Provenance {
    /// The provenance of the rows that `table` has at `at` (inclusive).
    pub fn of<E: Borrow<CatalogEntry>>(catalog: &[E], table: &TableVersion, at: Scn) -> Provenance {
        let (mut statements, mut with_rows) = (Vec::new(), BTreeSet::new());
        for CatalogEntry { began, what, .. } in catalog.iter().map(Borrow::borrow) {
            match what {
                CatalogItem::Ddl { schema, statement } => {
                    statements.push(Logged { scn: *began, schema, text: statement });
                }
                CatalogItem::Table(_) => with_rows.extend([*began]),
                CatalogItem::Format(_) | CatalogItem::Server { .. } | CatalogItem::Note { .. } => {}
            }
        }
        // Old binlog that is read again adds its entries at the end.
        statements.sort_by_key(|one| one.scn);
        let (past, future) =
            statements.split_at(statements.partition_point(|one| one.scn <= at.transaction()));
        let mut walk = Walk::new(table);
        for one in past.iter().rev() {
            if walk.may_be_named_in(one.text) {
                let moved = movements(one.schema, one.text, with_rows.contains(&one.scn));
                moved.into_iter().rev().for_each(|moved| walk.undo(moved, one.scn));
            }
        }
        walk.add_described_inputs(&table.columns);
        let mut found = walk.found;
        found.add_later_names(table, future);
        found
    }

    /// The same without the columns.
    pub fn of_name<E: Borrow<CatalogEntry>>(catalog: &[E], table: &TableName, at: Scn) -> Provenance {
        let (columns, primary_key, unique_keys, foreign_keys) = Default::default();
        let table = TableVersion {
            name: table.clone(),
            columns,
            primary_key,
            unique_keys,
            foreign_keys,
            exact: false,
        };
        Provenance::of(catalog, &table, at)
    }

    fn add_later_names(&mut self, table: &TableVersion, future: &[Logged<'_>]) {
        let mut name = NameCase::Ignored.name(table.name.clone());
        let mut columns: Vec<String> =
            table.columns.iter().map(|column| column.name.to_lowercase()).collect();
        let mut given_up = BTreeSet::new();
        let kind = |is_taken_over| if is_taken_over { AliasKind::TakenOver } else { AliasKind::Later };
        let may_move = |one: &&Logged<'_>| {
            let text = one.text.to_ascii_lowercase();
            ["rename", "change", "drop"].iter().any(|verb| text.contains(verb))
        };
        for &Logged { scn, schema, text } in future.iter().filter(may_move) {
            for moved in movements(schema, text, false) {
                match moved {
                    Movement::Dropped(tables) if tables.contains(&name) => return,
                    Movement::Dropped(tables) => given_up.extend(tables),
                    Movement::Renamed { pairs, .. } => {
                        given_up.extend(pairs.iter().map(|(from, _)| from.clone()));
                        if let Some((_, to)) = pairs.into_iter().find(|(from, _)| *from == name) {
                            self.tables.push(Alias {
                                name: to.clone(),
                                scn,
                                kind: kind(given_up.contains(&to)),
                            });
                            name = to;
                        }
                    }
                    Movement::ColumnsRenamed { table: altered, pairs } if altered == name => {
                        for (at, column) in columns.iter_mut().enumerate() {
                            let Some((_, to)) = pairs.iter().find(|(from, _)| from == column) else {
                                continue;
                            };
                            let kind = kind(table.column(to).is_some());
                            self.columns.push((at, Alias { name: to.clone(), scn, kind }));
                            column.clone_from(to);
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Provenance::default()
    }
}

/// Follows a table's data backwards through the statements.
struct Walk {
    own: TableName,
    /// The tables that hold the data before the statements that were undone so far.
    tables: BTreeSet<TableName>,
    /// Every name that was met, with the indexes of the columns that had it.
    columns: BTreeMap<String, BTreeSet<usize>>,
    /// The columns whose expression was found in a statement.
    defined: BTreeSet<usize>,
    found: Provenance,
}

impl Walk {
    fn new(table: &TableVersion) -> Walk {
        let own = NameCase::Ignored.name(table.name.clone());
        let names = table.columns.iter().map(|column| column.name.to_lowercase());
        Walk {
            tables: [own.clone()].into(),
            own,
            columns: names.enumerate().map(|(at, name)| (name, [at].into())).collect(),
            defined: BTreeSet::new(),
            found: Provenance::default(),
        }
    }

    fn may_be_named_in(&self, statement: &str) -> bool {
        let text = statement.to_lowercase();
        // Quotes in a name are doubled in the statement.
        let is_in_text = |name: &TableName| name.table.split(['`', '"']).all(|part| text.contains(part));
        self.tables.len() > SEARCHED_NAMES_MAX || self.tables.iter().any(is_in_text)
    }

    /// `DROP TABLE` does not end the walk: a table that is dropped and created again is usually restored from a dump.
    fn undo(&mut self, moved: Movement, scn: Scn) {
        match moved {
            Movement::Renamed { pairs, is_conditional } => self.undo_renames(&pairs, is_conditional, scn),
            Movement::Copied { from, to } if self.tables.contains(&to) => self.came_from(from, scn),
            Movement::Selected(table) if self.tables.contains(&table) => {
                self.found.selected_at = self.found.selected_at.or(Some(scn));
            }
            Movement::ColumnsRenamed { table, pairs } if self.tables.contains(&table) => {
                let earlier = |(from, to): &(String, String)| (from.clone(), self.named(to));
                for (name, columns) in pairs.iter().map(earlier).collect::<Vec<_>>() {
                    for at in columns {
                        if self.columns.entry(name.clone()).or_default().insert(at) {
                            let alias = Alias { name: name.clone(), scn, kind: AliasKind::Earlier };
                            self.found.columns.push((at, alias));
                        }
                    }
                }
            }
            Movement::Computed { table, column, inputs } if self.tables.contains(&table) => {
                let inputs: Vec<usize> = inputs.iter().flat_map(|name| self.named(name)).collect();
                for at in self.named(&column) {
                    self.defined.insert(at);
                    self.found.inputs.extend(inputs.iter().map(|input| (at, *input)));
                }
            }
            _ => {}
        }
    }

    fn named(&self, column: &str) -> BTreeSet<usize> {
        self.columns.get(column).cloned().unwrap_or_default()
    }

    /// A table that replaces another one, as at the end of an online schema change, is taken to hold the other's data too.
    fn undo_renames(&mut self, pairs: &[(TableName, TableName)], is_conditional: bool, scn: Scn) {
        let arrivals: Vec<_> = pairs.iter().filter(|(_, to)| self.tables.contains(to)).collect();
        let replaces = |from: &TableName, to: &TableName| {
            let is_helper = from.table.starts_with('_') && from.table.contains(to.table.as_str());
            is_conditional || is_helper || pairs.iter().any(|(old, _)| old == to)
        };
        self.tables.retain(|name| pairs.iter().all(|(from, to)| from != name && to != name));
        for (from, to) in arrivals {
            self.tables.extend(replaces(from, to).then(|| to.clone()));
            self.came_from(from.clone(), scn);
        }
    }

    fn came_from(&mut self, table: TableName, scn: Scn) {
        if table != self.own && self.found.tables.iter().all(|alias| alias.name != table) {
            self.found.tables.push(Alias { name: table.clone(), scn, kind: AliasKind::Earlier });
        }
        self.tables.insert(table);
    }

    /// Adds the expressions that the server described. A generated column with an unknown expression may read any column.
    fn add_described_inputs(&mut self, columns: &[Column]) {
        for (at, column) in columns.iter().enumerate().filter(|(_, column)| is_shown(column)) {
            let expression = column.default.as_deref().unwrap_or_default().to_lowercase();
            let is_unknown =
                column.generated && !expression.starts_with("as (") && !self.defined.contains(&at);
            if is_unknown || expression.contains('`') {
                let reads =
                    |input: &Column| is_unknown || expression.contains(&quote(&input.name.to_lowercase()));
                let inputs = columns.iter().enumerate().filter(|(_, input)| reads(input));
                self.found.inputs.extend(inputs.map(|(input, _)| (at, input)));
            }
        }
    }
}
