//! Finds how a DDL statement moves data to another table or column name, for example by a rename or a copy.
//! Provenance is computed from these movements. All names are in lower case.

use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::capture::ddl::clause::{added, default_of};
use crate::capture::ddl::column_edit::{EditKind, TableEdit};
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::{Ddl, DdlKind};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Movement {
    /// Pairs of a table's names before and after the whole statement. With `IF EXISTS`, a pair may have had no effect.
    Renamed {
        pairs: Vec<(TableName, TableName)>,
        is_conditional: bool,
    },
    /// The table `to` received rows of `from`, or was created with `LIKE` to hold such rows.
    Copied {
        from: TableName,
        to: TableName,
    },
    /// `CREATE TABLE ... SELECT`. A row-based binlog does not say which tables it read.
    Selected(TableName),
    Dropped(Vec<TableName>),
    /// Pairs of a column's old and new name. They take effect together.
    ColumnsRenamed {
        table: TableName,
        pairs: Vec<(String, String)>,
    },
    /// The column is generated, or has a default, from an expression that contains these names.
    Computed {
        table: TableName,
        column: String,
        inputs: Vec<String>,
    },
}

/// Whether the statement can change the [provenance](super::provenance) of a table that keeps its name and definition.
pub fn moves_data(ddl: &Ddl) -> bool {
    !movements(&ddl.schema, &ddl.statement, false).is_empty()
}

/// The statement's effects, in order. `has_rows` is true if its transaction also has row events.
pub(super) fn movements(schema: &str, statement: &str, has_rows: bool) -> Vec<Movement> {
    let Statement::Ddl(ddl) = classify(schema, statement) else { return Vec::new() };
    let tables: Vec<TableName> = ddl.tables.into_iter().map(|name| NameCase::Ignored.name(name)).collect();
    let Some(table) = tables.first().cloned() else { return Vec::new() };
    let tokens = placed_tokens(statement);
    let mut words = TokenCursor::new(statement, &tokens);
    if words.begins(&["SET"]) {
        words = words.behind("FOR").unwrap_or(words);
    }
    let Some(mut body) = words.behind("TABLE").or(words.behind("TABLES")) else { return Vec::new() };
    let is_conditional = body.begins(&["IF"]);
    body.skip(&["IF", "NOT", "EXISTS"]);
    body.table("");
    if words.begins(&["RENAME"]) {
        vec![Movement::Renamed { pairs: net_renames(&tables), is_conditional }]
    } else if words.begins(&["DROP"]) && ddl.kind == DdlKind::Destructive {
        vec![Movement::Dropped(tables)]
    } else if words.begins(&["CREATE"]) {
        created(table, schema, body, has_rows || is_printed_by_mariadb(statement))
    } else if words.begins(&["ALTER"]) {
        let waits = body.accept(&["WAIT"]);
        body.take(waits.into());
        body.accept(&["NOWAIT"]);
        let mut all = Vec::from_iter(renamed_columns(schema, statement));
        all.extend(body.list().flat_map(definitions).filter_map(|column| computed(&table, column)));
        all.extend(between_tables(&tables, body, is_conditional));
        all
    } else {
        Vec::new()
    }
}

/// `a TO tmp, b TO a, tmp TO b` becomes `a` to `b` and `b` to `a`.
pub(in crate::capture::ddl) fn net_renames(tables: &[TableName]) -> Vec<(TableName, TableName)> {
    let mut pairs: Vec<(TableName, TableName)> = Vec::new();
    for [from, to] in tables.as_chunks::<2>().0 {
        match pairs.iter_mut().find(|(_, now)| now == from) {
            Some((_, now)) => now.clone_from(to),
            None => pairs.push((from.clone(), to.clone())),
        }
    }
    pairs
}

/// MariaDB logs `CREATE TABLE ... SELECT` as it prints the new table, but without the options that `SHOW CREATE TABLE` ends
/// with. This recognizes it when no rows were captured with it.
fn is_printed_by_mariadb(statement: &str) -> bool {
    let Some((head, rest)) = statement.split_once("` (\n  `") else { return false };
    let is_printed =
        |line: &str| !line.starts_with("  `") || line.contains(" NULL") || line.contains(" DEFAULT ");
    head.starts_with("CREATE ") && rest.ends_with("\n)") && statement.lines().all(is_printed)
}

/// `body` is what follows the table's name.
fn created(table: TableName, schema: &str, body: TokenCursor<'_>, is_selected: bool) -> Vec<Movement> {
    let mut inside = { body }.group().unwrap_or(body);
    if inside.accept(&["LIKE"]) {
        let from = inside.table(schema).map(|name| NameCase::Ignored.name(name));
        return Vec::from_iter(from.map(|from| Movement::Copied { from, to: table }));
    }
    let mut all: Vec<Movement> = inside.list().filter_map(|column| computed(&table, column)).collect();
    // MySQL ends the logged statement with START TRANSACTION.
    if is_selected || body.has(&["SELECT", "TABLE"]) || has_pair(body, "START", "TRANSACTION") {
        all.push(Movement::Selected(table));
    }
    all
}

fn has_pair(words: TokenCursor<'_>, first: &str, second: &str) -> bool {
    words.tokens().zip(words.tokens().skip(1)).any(|(one, next)| one.is(first) && next.is(second))
}

/// The effect of an `ALTER TABLE` that names a second table.
fn between_tables(tables: &[TableName], body: TokenCursor<'_>, is_conditional: bool) -> Vec<Movement> {
    let [own, .., other] = tables else { return Vec::new() };
    let copied = |from: &TableName, to: &TableName| Movement::Copied { from: from.clone(), to: to.clone() };
    if has_pair(body, "EXCHANGE", "PARTITION") {
        vec![copied(own, other), copied(other, own)]
    } else if has_pair(body, "CONVERT", "PARTITION") {
        vec![copied(own, other)]
    } else if has_pair(body, "CONVERT", "TABLE") {
        vec![copied(other, own)]
    } else {
        vec![Movement::Renamed { pairs: vec![(own.clone(), other.clone())], is_conditional }]
    }
}

fn renamed_columns(schema: &str, statement: &str) -> Option<Movement> {
    let (table, TableEdit::Alter(edits)) = TableEdit::read(schema, statement)? else { return None };
    let changes = edits.into_iter().filter_map(|edit| match edit.kind {
        EditKind::Change { to, .. } => Some((edit.name.to_lowercase(), to.to_lowercase())),
        _ => None,
    });
    let pairs: Vec<(String, String)> = changes.filter(|(from, to)| from != to).collect();
    (!pairs.is_empty()).then_some(Movement::ColumnsRenamed { table, pairs })
}

/// The column definitions in a clause of an `ALTER TABLE`, each from the column's new name on.
fn definitions(mut clause: TokenCursor<'_>) -> Vec<TokenCursor<'_>> {
    if let Some(columns) = added(&mut clause) {
        return columns;
    }
    let has_old_name = clause.begins(&["CHANGE"]);
    if !clause.accept(&["CHANGE", "MODIFY", "ALTER"]) {
        return Vec::new();
    }
    clause.skip(&["COLUMN", "IF", "EXISTS"]);
    clause.take(has_old_name.into());
    vec![clause]
}

fn computed(table: &TableName, mut definition: TokenCursor<'_>) -> Option<Movement> {
    let column = definition.name()?.to_lowercase();
    let generated = definition.behind("AS").and_then(|mut rest| rest.group());
    // Most servers take double quotes for a text.
    let is_name = |word: &TokenCursor<'_>| !word.text().starts_with('"') || generated.is_some();
    let words = generated.or_else(|| default_of(definition))?.each().filter(is_name);
    let is_constant = |name: &String| name == "null" || name.bytes().all(|byte| byte.is_ascii_digit());
    let names = words.filter_map(|mut word| word.name()).map(str::to_lowercase);
    let inputs: Vec<String> = names.filter(|name| !is_constant(name)).collect();
    (generated.is_some() || !inputs.is_empty()).then(|| Movement::Computed {
        table: table.clone(),
        column,
        inputs,
    })
}
