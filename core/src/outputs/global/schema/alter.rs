//! Applies the clauses of an `ALTER TABLE` to the definition of a shard's table, as the server does.

use super::column::{DeclaredColumn, read_default};
use super::column_type;
use super::server::{ServerTraits, plain};
use super::table::{PRIMARY, TableSpec};
use crate::capture::binlog::sql::TokenCursor;
use crate::capture::ddl::clause::{added, is_column};
use crate::common::catalog::is_same_column;

/// Clauses that begin with one of these words change rows without row events.
const CHANGING_ROWS: [&str; 4] = ["TRUNCATE", "EXCHANGE", "DISCARD", "IMPORT"];

/// The clauses of one statement, sorted by when they take effect.
struct Alteration<'a> {
    server: &'a ServerTraits,
    /// All clauses refer to columns by their names in this definition.
    before: &'a TableSpec,
    table: TableSpec,
    /// New columns, which still have a fresh id, and redefined ones.
    declared: Vec<(DeclaredColumn, bool)>,
    keys: Vec<TokenCursor<'a>>,
}

/// Returns the new definition, or the clause that changes rows in a way that the log cannot express.
pub(super) fn apply<'a>(
    before: &'a TableSpec,
    clauses: TokenCursor<'a>,
    server: &'a ServerTraits,
) -> (TableSpec, Option<String>) {
    let mut change =
        Alteration { server, before, table: before.clone(), declared: Vec::new(), keys: Vec::new() };
    let is_option =
        |clause: &TokenCursor<'_>| !clause.begins(&["ADD", "DROP", "MODIFY", "CHANGE", "RENAME", "ALTER"]);
    for option in clauses.list().filter(is_option) {
        change.table.collation = server.collation(option, &change.table.collation);
    }
    let changes_rows = clauses.list().find(|clause| changes_rows(*clause)).map(plain);
    for clause in clauses.list() {
        change.read(clause);
    }
    let Alteration { mut table, declared, keys, .. } = change;
    for (column, is_new) in declared {
        if is_new { table.add_column(column) } else { table.place_column(&column) }
    }
    table.add_keys(keys);
    (table, changes_rows)
}

fn changes_rows(mut clause: TokenCursor<'_>) -> bool {
    let is_versioning = clause.behind("SYSTEM").is_some_and(|rest| rest.begins(&["VERSIONING"]));
    is_versioning
        || clause.begins(&CHANGING_ROWS)
        || clause.accept(&["DROP", "CONVERT"]) && clause.begins(&["PARTITION", "TABLE"])
}

impl<'a> Alteration<'a> {
    /// A clause that names something unknown changes nothing, as with `IF EXISTS`.
    fn read(&mut self, mut words: TokenCursor<'a>) -> Option<()> {
        if let Some(elements) = added(&mut words) {
            for element in elements {
                if !is_column(element) {
                    self.keys.push(element);
                } else if let Some(column) = DeclaredColumn::read(element, self.server, &self.table.collation)
                {
                    self.declared.push((column, true));
                }
            }
            return Some(());
        }
        match words.take(1).text().to_ascii_uppercase().as_str() {
            "DROP" => self.drop(words),
            "MODIFY" => self.redefine(words, false),
            "CHANGE" => self.redefine(words, true),
            "RENAME" => self.rename(words),
            "ALTER" => self.set_attribute(words),
            "CONVERT" if words.begins(&["TO"]) => self.convert(),
            _ => None,
        }
    }

    fn drop(&mut self, mut words: TokenCursor<'_>) -> Option<()> {
        let is_index = words.accept(&["INDEX", "KEY", "CONSTRAINT"]) || words.begins(&[PRIMARY]);
        if words.begins(&["FOREIGN", "CHECK", "PARTITION"]) {
            return None;
        }
        words.skip(&["COLUMN", "IF", "EXISTS"]);
        let name = words.name()?;
        if is_index {
            self.table.indexes.retain(|index| !is_same_column(&index.name, name));
        } else {
            self.table.drop_column(self.before.named(name)?.id);
        }
        Some(())
    }

    fn redefine(&mut self, mut words: TokenCursor<'_>, has_new_name: bool) -> Option<()> {
        words.skip(&["COLUMN", "IF", "EXISTS"]);
        let old = self.before.named(words.peek()?.name()?)?;
        words.take(has_new_name.into());
        let mut column = DeclaredColumn::read(words, self.server, &self.table.collation)?;
        (column.spec.id, column.spec.added) = (old.id, old.added.clone());
        if !has_new_name {
            column.spec.name.clone_from(&old.name);
        }
        *self.table.columns.iter_mut().find(|one| one.id == old.id)? = column.spec.clone();
        self.declared.push((column, false));
        Some(())
    }

    fn rename(&mut self, mut words: TokenCursor<'_>) -> Option<()> {
        let is_index = words.accept(&["INDEX", "KEY"]);
        (is_index || words.accept(&["COLUMN"])).then(|| words.skip(&["IF", "EXISTS"]))?;
        let old = words.name()?;
        words.accept(&["TO"]);
        let new = words.name()?.to_owned();
        if is_index {
            self.table.indexes.iter_mut().find(|index| is_same_column(&index.name, old))?.name = new;
        } else {
            let id = self.before.named(old)?.id;
            self.table.columns.iter_mut().find(|column| column.id == id)?.name = new;
        }
        Some(())
    }

    fn set_attribute(&mut self, mut words: TokenCursor<'_>) -> Option<()> {
        if words.begins(&["INDEX", "KEY", "CHECK", "CONSTRAINT"]) {
            return None;
        }
        words.skip(&["COLUMN", "IF", "EXISTS"]);
        let id = self.before.named(words.name()?)?.id;
        let column = self.table.columns.iter_mut().find(|column| column.id == id)?;
        let sets = words.take(1).begins(&["SET"]);
        if words.begins(&["DEFAULT"]) {
            column.default = if sets { read_default(&mut words) } else { None };
        } else {
            column.attributes.retain(|one| one != "INVISIBLE");
            column.attributes.extend(words.begins(&["INVISIBLE"]).then(|| "INVISIBLE".to_owned()));
        }
        Some(())
    }

    fn convert(&mut self) -> Option<()> {
        let to = &self.table.collation;
        for column in &mut self.table.columns {
            if let Some(from) = column.collation.as_mut() {
                column.column_type = column_type::converted(&column.column_type, self.server, from, to);
                column.is_json &= *from == *to;
                from.clone_from(to);
            }
        }
        Some(())
    }
}
