//! Builds the SQL statements that find and write rows by key.
//!
//! Keys are listed in a derived table, which is joined to the table with `STRAIGHT_JOIN`, so that each key is
//! one index lookup (`eq_ref` on MariaDB 10.11, for every key type). A long `IN` list would become a scan
//! that waits for unrelated rows. `VALUES` is parsed about three times as fast as a chain of `UNION ALL`.

use std::fmt::Write as _;

use weft_core::apply::applier::literal;
pub(super) use weft_core::apply::applier::literal::text_literal;
use weft_core::common::tables::{TableName, quote};

use crate::dialect::Dialect;
use crate::key_match::{KeyComparison, KeyMatch, all_match, candidates, joined};

/// Keys of one statement at most.
pub(super) const KEYS_MAX: usize = 1_000;

/// A column that rows are found by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KeyColumn {
    pub name: String,
    /// Collation of a character column; the list's values are compared in it.
    pub collation: Option<String>,
    /// The column's type, if it is DATE or DATETIME. Listed values are cast to it, because an invalid date in
    /// a string is not looked up in the index, whatever `sql_mode` allows.
    pub date: Option<String>,
    pub matching: KeyMatch,
}

impl KeyColumn {
    /// The value in the list's column with this number, in this column's collation or type.
    pub(super) fn listed(&self, number: usize) -> String {
        self.compared("", &format!("k.k{number}")).value
    }

    /// Pairs this column with a value in SQL. `alias` goes before the column's name.
    fn compared(&self, alias: &str, value: &str) -> KeyComparison {
        let value = match (&self.collation, &self.date) {
            // Two columns of different collations cannot be compared without it.
            (Some(collation), _) => {
                let charset = collation.split('_').next().unwrap_or(collation);
                format!("CONVERT({value} USING {charset}) COLLATE {collation}")
            }
            (None, Some(date)) => format!("CAST({value} AS {date})"),
            (None, None) => value.to_owned(),
        };
        KeyComparison { matching: self.matching, column: format!("{alias}{}", quote(&self.name)), value }
    }
}

fn comparisons(key: &[KeyColumn], alias: &str, values: &[String]) -> Vec<KeyComparison> {
    key.iter().zip(values).map(|(column, value)| column.compared(alias, value)).collect()
}

/// SQL literals, one row after the other.
pub(super) type LiteralRows<'a> = &'a [Vec<String>];

/// `WITH k(i,k0,…) AS (VALUES (0,…),(1,…))`: the rows with their numbers.
fn list(dialect: Dialect, rows: LiteralRows<'_>) -> String {
    let row_word = dialect.row_word();
    let width = rows.first().map_or(0, Vec::len);
    let mut text = String::from("WITH k(i");
    for column in 0..width {
        let _ = write!(text, ",k{column}");
    }
    text.push_str(") AS (VALUES ");
    for (number, row) in rows.iter().enumerate() {
        let _ = write!(text, "{}{row_word}({number}", if number == 0 { "" } else { "," });
        for literal in row {
            text.push(',');
            text.push_str(literal);
        }
        text.push(')');
    }
    text.push(')');
    text
}

/// The join condition between the list's first columns and the table's key.
fn matches(key: &[KeyColumn]) -> String {
    let listed = Vec::from_iter((0..key.len()).map(|number| format!("k.k{number}")));
    all_match(&comparisons(key, "t.", &listed))
}

/// Locks the rows with these keys, and selects the list index of each one that exists.
pub(super) fn lock(dialect: Dialect, table: &TableName, key: &[KeyColumn], rows: LiteralRows<'_>) -> String {
    select(dialect, "k.i", table, key, rows)
}

/// Reads `what` of the rows with these keys. Locks them too, so that it sees what is committed now
/// and not what was when the transaction began; the caller has locked them before.
pub(super) fn select(
    dialect: Dialect,
    what: &str,
    table: &TableName,
    key: &[KeyColumn],
    rows: LiteralRows<'_>,
) -> String {
    read(dialect, what, table, key, rows) + " FOR UPDATE"
}

/// Like [`select`], without locks.
pub(super) fn read(
    dialect: Dialect,
    what: &str,
    table: &TableName,
    key: &[KeyColumn],
    rows: LiteralRows<'_>,
) -> String {
    let candidates = candidates(rows.iter().map(|row| comparisons(key, "t.", row)));
    let from = joined(&table.quoted(), &matches(key), candidates);
    format!("{} SELECT STRAIGHT_JOIN {what} FROM {from}", list(dialect, rows))
}

/// Answers the number of each key that no row has. One row of each other key is locked against changes.
pub(super) fn absent(
    dialect: Dialect,
    table: &TableName,
    key: &[KeyColumn],
    rows: LiteralRows<'_>,
) -> String {
    // MariaDB turns EXISTS into IN, for which it may read and lock the whole table.
    format!(
        "{} SELECT k.i FROM k WHERE (SELECT 1 FROM {} t WHERE {} LIMIT 1 LOCK IN SHARE MODE) IS NULL",
        list(dialect, rows),
        table.quoted(),
        matches(key)
    )
}

/// Deletes the rows with these keys.
pub(super) fn delete(
    dialect: Dialect,
    table: &TableName,
    key: &[KeyColumn],
    rows: LiteralRows<'_>,
) -> String {
    format!(
        "DELETE t FROM ({} SELECT * FROM k) k STRAIGHT_JOIN {} t ON {}",
        list(dialect, rows),
        table.quoted(),
        matches(key)
    )
}

/// Updates the rows with these keys. Each has the values of the `changed` columns after its key. The `kept` columns are set
/// to what they are, so that they do not follow the clock.
pub(super) fn update_listed(
    dialect: Dialect,
    table: &TableName,
    key: &[KeyColumn],
    (changed, kept): (&[String], &[String]),
    rows: LiteralRows<'_>,
) -> String {
    let new = (key.len()..).zip(changed).map(|(number, name)| format!("t.{}=k.k{number}", quote(name)));
    let same =
        kept.iter().filter(|name| !changed.contains(name)).map(|name| format!("t.{0}=t.{0}", quote(name)));
    format!(
        "UPDATE ({} SELECT * FROM k) k STRAIGHT_JOIN {} t ON {} SET {}",
        list(dialect, rows),
        table.quoted(),
        matches(key),
        Vec::from_iter(new.chain(same)).join(",")
    )
}

/// Inserts rows of these columns.
pub(super) fn insert(table: &TableName, columns: &[String], rows: LiteralRows<'_>) -> String {
    put("INSERT", table, columns, rows)
}

/// Like [`insert`], but replaces all rows that share a unique value with them.
pub(super) fn replace(table: &TableName, columns: &[String], rows: LiteralRows<'_>) -> String {
    put("REPLACE", table, columns, rows)
}

fn put(verb: &str, table: &TableName, columns: &[String], rows: LiteralRows<'_>) -> String {
    let names: Vec<String> = columns.iter().map(|name| quote(name)).collect();
    let mut text = format!("{verb} INTO {} ({}) VALUES ", table.quoted(), names.join(","));
    for (number, row) in rows.iter().enumerate() {
        let _ = write!(text, "{}({})", if number == 0 { "" } else { "," }, row.join(","));
    }
    text
}

/// Updates the one row with this key.
pub(super) fn update(
    table: &TableName,
    key: &[KeyColumn],
    key_values: &[String],
    columns: &[String],
    values: &[String],
) -> String {
    let equal = pairs(key.iter().map(|column| &column.name), key_values).join(" AND ");
    format!("UPDATE {} SET {} WHERE {equal}", table.quoted(), assignments(columns, values))
}

/// What follows `SET` in an update.
pub(super) fn assignments(columns: &[String], values: &[String]) -> String {
    pairs(columns.iter(), values).join(",")
}

fn pairs<'a>(names: impl Iterator<Item = &'a String>, values: &[String]) -> Vec<String> {
    names.zip(values).map(|(name, value)| format!("{}={value}", quote(name))).collect()
}

/// Deletes the row that has these values in a unique key, unless it is the one with this primary key.
pub(super) fn delete_holder(
    table: &TableName,
    unique: (&[KeyColumn], &[String]),
    primary: (&[KeyColumn], &[String]),
) -> String {
    let [unique, primary] = [unique, primary].map(|(key, values)| comparisons(key, "", values));
    let mut conditions = vec![all_match(&unique), format!("NOT ({})", all_match(&primary))];
    conditions.extend(candidates(std::iter::once(unique)));
    format!("DELETE FROM {} WHERE {}", table.quoted(), conditions.join(" AND "))
}

pub(super) fn bytes_literal(bytes: &[u8]) -> String {
    let mut literal = String::new();
    literal::hex(&mut literal, "", bytes, 0);
    literal
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Vec<KeyColumn> {
        let column = |name: &str, collation: Option<&str>, date: Option<&str>| KeyColumn {
            name: name.to_owned(),
            collation: collation.map(String::from),
            date: date.map(String::from),
            matching: KeyMatch::Whole,
        };
        vec![
            column("id", None, None),
            column("na`me", Some("utf8mb4_bin"), None),
            column("at", None, Some("datetime(2)")),
        ]
    }

    #[test]
    fn keys_are_listed_once_and_joined_in_the_keys_collation_or_as_dates() {
        let rows = vec![vec![String::from("1"), String::from("'a'"), String::from("'x'")]; 2];
        for (version, list) in [
            ("10.11.6-MariaDB", "(0,1,'a','x'),(1,1,'a','x')"),
            ("9.7.4", "ROW(0,1,'a','x'),ROW(1,1,'a','x')"),
        ] {
            assert_eq!(
                lock(Dialect::from(version), &TableName::new("s", "t"), &key(), &rows),
                format!(
                    "WITH k(i,k0,k1,k2) AS (VALUES {list}) SELECT STRAIGHT_JOIN k.i FROM k JOIN `s`.`t` t \
                     ON t.`id`=k.k0 AND t.`na``me`=CONVERT(k.k1 USING utf8mb4) COLLATE utf8mb4_bin AND t.`at`=CAST(k.k2 AS datetime(2)) \
                     FOR UPDATE"
                )
            );
        }
    }

    #[test]
    fn names_and_texts_cannot_escape() {
        let table = TableName::new("s", "t");
        assert_eq!(
            update(&table, &key()[..1], &["1".into()], &["a`b".into()], &["NULL".into()]),
            "UPDATE `s`.`t` SET `a``b`=NULL WHERE `id`=1"
        );
        assert_eq!(text_literal("a'"), "_utf8mb4 X'6127'");
    }
}
