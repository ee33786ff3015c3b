//! What a new column holds in rows that were written without it.
//!
//! Until an `ALTER` reaches the other site, that one inserts rows without the new column. There they get what the `ALTER`
//! gives to all rows; so they must get the same here, which is not the column's default where that is the time, or was
//! changed since.

use std::borrow::Borrow;

use super::clause::{added, default_of, is_column, is_now};
use super::words::Words;
use crate::binlog::altered::ColumnFate;
use crate::binlog::sql::{SqlToken, placed_tokens};
use crate::catalog::{CatalogEntry, CatalogItem, is_same_column};
use crate::schema_history::fate::fate_of_column;
use crate::scn::Scn;
use crate::tables::{NameCase, TableName};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filling {
    /// As SQL.
    Literal(String),
    /// The time of the statement, to so many digits of a second.
    Now { decimals: usize },
    /// It named no default, and took no NULL: the least value of its type.
    Zero,
    /// It named no default.
    Null,
    /// By this expression, for each row.
    Computed(String),
}

/// What the statement that added the column gave to the rows that were there, and its SCN; None: the history has no such
/// statement, or it had the rows numbered.
pub fn filling_of<E: Borrow<CatalogEntry>>(
    catalog: &[E],
    table: &TableName,
    column: &str,
) -> Option<(Scn, Filling)> {
    let found = catalog.iter().map(Borrow::borrow).rev().find_map(|entry| {
        find_clause(entry, table, |mut clause| {
            added(&mut clause)?.into_iter().filter(|one| is_column(*one)).find_map(|mut definition| {
                let name = definition.name()?;
                let is_it = match fate_of_column(catalog, table, name, entry.began) {
                    None => is_same_column(name, column),
                    Some((_, ColumnFate::Renamed(name))) => is_same_column(&name, column),
                    Some((_, ColumnFate::Dropped)) => false,
                };
                is_it.then(|| (entry.began, filling(definition)))
            })
        })
    });
    found.and_then(|(scn, filling)| Some((scn, filling?)))
}

/// What `read` makes of the first clause that it takes, if the entry alters the table.
pub(super) fn find_clause<T>(
    entry: &CatalogEntry,
    table: &TableName,
    read: impl FnMut(Words<'_>) -> Option<T>,
) -> Option<T> {
    let CatalogItem::Ddl { schema, statement } = &entry.what else { return None };
    let tokens = may_name(statement, &table.table).then(|| placed_tokens(statement))?;
    let mut words = Words::new(statement, &tokens);
    words.accept(&["ALTER"]).then(|| words.skip(&["ONLINE", "IGNORE", "TABLE", "IF", "EXISTS"]))?;
    let [altered, wanted] = [words.table(schema)?, table.clone()].map(|name| NameCase::Ignored.name(name));
    words.list().filter(|_| altered == wanted).find_map(read)
}

/// The table's `ALTER`s, and the formats that tell the flavour: less to read for each column.
pub fn history_of<'a, E: Borrow<CatalogEntry>>(catalog: &'a [E], table: &TableName) -> Vec<&'a CatalogEntry> {
    let counts = |entry: &&CatalogEntry| {
        matches!(entry.what, CatalogItem::Format(_)) || find_clause(entry, table, |_| Some(())).is_some()
    };
    catalog.iter().map(Borrow::borrow).filter(counts).collect()
}

/// Spares reading the statements of other tables.
fn may_name(statement: &str, table: &str) -> bool {
    let plain =
        table.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default().as_bytes();
    plain.is_empty() || statement.as_bytes().windows(plain.len()).any(|part| part.eq_ignore_ascii_case(plain))
}

fn filling(definition: Words<'_>) -> Option<Filling> {
    if definition.behind("AUTO_INCREMENT").is_some() || definition.begins(&["SERIAL"]) {
        return None;
    }
    let Some(mut default) = default_of(definition) else {
        let takes_no_null = definition.behind("NOT").is_some_and(|rest| rest.begins(&["NULL"]));
        return Some(if takes_no_null { Filling::Zero } else { Filling::Null });
    };
    if is_now(default) {
        default.take(1);
        let decimals = default.group().and_then(|digits| digits.text().parse().ok());
        return Some(Filling::Now { decimals: decimals.unwrap_or(0) });
    }
    let is_of_literal = |word: Words<'_>| match word.tokens().next() {
        Some(SqlToken::Word(name)) => {
            name.starts_with(|first: char| first.is_ascii_digit() || first == '_')
                || word.begins(&["NULL", "TRUE", "FALSE", "b", "x", "n"])
        }
        Some(SqlToken::Mark(sign)) => matches!(sign, '-' | '+' | '.'),
        _ => !word.text().starts_with('`'),
    };
    // A name alone is that of another column.
    let is_name = default.tokens().count() == 1
        && (default.begins(&["b", "x", "n"]) || default.text().starts_with('_'));
    let (is_literal, text) = (!is_name && default.each().all(is_of_literal), default.text().to_owned());
    Some(if is_literal { Filling::Literal(text) } else { Filling::Computed(text) })
}

/// [`Filling::Zero`] of a type, as SQL.
pub fn zero(type_name: &str) -> Option<&'static str> {
    Some(match type_name {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float" | "double" | "bit"
        | "year" | "time" => "0",
        "date" | "datetime" | "timestamp" => "'0000-00-00'",
        "enum" => "1",
        "json" => "'null'",
        name if name == "set" || ["char", "text", "binary", "blob"].iter().any(|end| name.ends_with(end)) => {
            "''"
        }
        _ => return None,
    })
}
