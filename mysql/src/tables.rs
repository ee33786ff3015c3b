//! Columns and unique keys of tables as the binlog has them, at whichever end of a channel.
//!
//! `information_schema` tells them, but for columns that MariaDB adds by itself and shows to nobody
//! ([`weft_core::catalog::system`]); row images have these too, behind all others. Seen on MariaDB 10.11 and 11.8: first
//! the period of a versioned table that names no columns for it, then a hash for each unique key `USING HASH`.

use std::collections::BTreeMap;
use std::sync::Arc;

use mysql_async::{Error, Params, Value};
use weft_actors::ports::ColumnFacts;
use weft_core::catalog::UniqueKey;
use weft_core::catalog::system::{ROW_END, ROW_HASH, ROW_HASH_NAME, ROW_START};
use weft_core::flavour::Flavour;
use weft_core::key::PRIMARY;

use super::ask::Ask;
use super::collation::{CollationIds, KnownCollations};
use super::conn::Conn;

/// Whether a row of `information_schema.TABLES` is a table whose rows are replicated: views have none, and sequences
/// give out the values of their own instance.
pub const HAS_ROWS: &str = "TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED')";

/// Collation id of binary strings.
const BINARY: u16 = 63;

/// A table as it stands.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct TableRead {
    /// None: there is no such table.
    pub columns: Vec<ColumnFacts>,
    /// Names of the columns' collations; None where a column has no characters.
    pub collations: Vec<Option<String>>,
    /// `DATA_TYPE` by column.
    pub types: BTreeMap<String, String>,
    /// Indexes into `columns`, in key order.
    pub primary_key: Vec<u16>,
    /// By name. One over the beginning of a column or an expression has no columns here: Weft does not know what the
    /// server compares.
    pub unique_keys: Vec<UniqueKey>,
}

/// Reads tables of one schema, in the order of their names. Many at once, as MariaDB lists all tables of the schema for
/// each question.
///
/// # Errors
/// The server does not answer, or not as expected.
pub(super) async fn read(
    conn: &mut Conn,
    known: &KnownCollations,
    schema: &str,
    tables: &[&str],
) -> Result<Vec<TableRead>, Error> {
    let dialect = conn.dialect();
    let places = vec!["?"; tables.len()].join(", ");
    let which = format!("TABLE_SCHEMA = ? AND TABLE_NAME IN ({places})");
    let names = std::iter::once(&schema).chain(tables).map(Value::from).collect();
    let names = Params::Positional(names);
    let columns = format!(
        "SELECT TABLE_NAME, COLUMN_NAME, IF(GENERATION_EXPRESSION IN ('ROW START', 'ROW END'), \
         CONCAT(COLUMN_TYPE, ' GENERATED ALWAYS AS ', GENERATION_EXPRESSION), COLUMN_TYPE), COLLATION_NAME, DATA_TYPE, \
         IS_NULLABLE = 'YES', COLUMN_DEFAULT, {} FROM information_schema.COLUMNS WHERE {which} ORDER BY ORDINAL_POSITION",
        dialect.is_generated()
    );
    let columns: ByTable<ColumnRow> = ByTable::new(conn.exec(columns, names.clone()).await?, |row| &row.0);
    let collations = known.of(conn, columns.rows().filter_map(|row| row.3.as_deref())).await?;
    // The server does not say in which order keys were made; by name, the order is the same everywhere.
    let keys = format!(
        "SELECT TABLE_NAME, INDEX_NAME, COLUMN_NAME, SUB_PART IS NOT NULL, INDEX_TYPE = 'HASH' \
         FROM information_schema.STATISTICS WHERE {which} AND NON_UNIQUE = 0 \
         ORDER BY CAST(INDEX_NAME AS BINARY), SEQ_IN_INDEX"
    );
    let keys: ByTable<KeyRow> = ByTable::new(conn.exec(keys, names.clone()).await?, |row| &row.0);
    let mut versioned: ByTable<(String,)> = ByTable::default();
    if dialect.flavour() == Flavour::MariaDb {
        let question = format!(
            "SELECT TABLE_NAME FROM information_schema.TABLES WHERE {which} AND TABLE_TYPE = 'SYSTEM VERSIONED'"
        );
        versioned = ByTable::new(conn.exec(question, names).await?, |row| &row.0);
    }
    let read = |table: &&str| {
        let logged = Logged {
            period: !versioned.of(table).is_empty(),
            hashes: dialect.flavour() == Flavour::MariaDb,
            generated: !dialect.leaves_generated_out(),
        };
        table_read(columns.of(table), keys.of(table), &collations, logged)
    };
    Ok(tables.iter().map(read).collect())
}

/// Table, name, type, collation, type without its length, nullable, default, generated.
type ColumnRow = (String, String, String, Option<String>, String, bool, Option<String>, bool);
/// Table, key, its column (None: an expression), whether only a prefix of the column is in the key, and whether a hash
/// stands for its values.
type KeyRow = (String, String, Option<String>, bool, bool);

/// Rows in their order, by the name of their table as the server spells it.
struct ByTable<R>(BTreeMap<String, Vec<R>>);

impl<R> Default for ByTable<R> {
    fn default() -> ByTable<R> {
        ByTable(BTreeMap::new())
    }
}

impl<R> ByTable<R> {
    fn new(rows: Vec<R>, table: impl Fn(&R) -> &String) -> ByTable<R> {
        let mut tables: BTreeMap<String, Vec<R>> = BTreeMap::new();
        for row in rows {
            tables.entry(table(&row).clone()).or_default().push(row);
        }
        ByTable(tables)
    }

    fn rows(&self) -> impl Iterator<Item = &R> {
        self.0.values().flatten()
    }

    /// Of the table that the server takes this name for: it may not heed the case.
    fn of(&self, table: &str) -> &[R] {
        let spelled_otherwise = || {
            let lower = table.to_lowercase();
            self.0.iter().find(|(name, _)| name.to_lowercase() == lower).map(|(_, rows)| rows)
        };
        self.0.get(table).or_else(spelled_otherwise).map_or(&[], Vec::as_slice)
    }
}

/// Which columns that the server fills in are in the binlog.
#[derive(Debug, Clone, Copy)]
struct Logged {
    /// The table is versioned.
    period: bool,
    /// Keys `USING HASH` have a column.
    hashes: bool,
    /// Those with an expression, whatever becomes of the row.
    generated: bool,
}

fn table_read(columns: &[ColumnRow], keys: &[KeyRow], ids: &Arc<CollationIds>, logged: Logged) -> TableRead {
    let mut read = TableRead {
        columns: columns.iter().map(|row| column(row, ids)).collect(),
        collations: columns.iter().map(|row| row.3.clone()).collect(),
        types: columns.iter().map(|row| (row.1.clone(), row.4.clone())).collect(),
        ..TableRead::default()
    };
    let place = |name: &str| columns.iter().zip(0u16..).find(|(row, _)| row.1 == name).map(|(_, at)| at);
    // None for a key that cannot be weighed.
    let mut found: BTreeMap<&str, Option<Vec<u16>>> = BTreeMap::new();
    for (_, key, column, prefix, _) in keys {
        let is_known = |at: &u16| {
            let ColumnFacts { generated, column_type, .. } = &read.columns[usize::from(*at)];
            logged.generated || !generated || column_type.ends_with(ROW_END)
        };
        let at = column.as_deref().and_then(place).filter(|at| key == PRIMARY || !prefix && is_known(at));
        let entry = found.entry(key.as_str()).or_insert_with(|| Some(Vec::new()));
        match (entry.as_mut(), at) {
            // The server adds it to each key of a versioned table, where rows of the past lie beside the present one.
            (Some(_), Some(at)) if read.columns[usize::from(at)].column_type.ends_with(ROW_END) => {}
            (Some(places), Some(at)) => places.push(at),
            _ => *entry = None,
        }
    }
    read.primary_key = found.remove(PRIMARY).flatten().unwrap_or_default();
    let unique = |(name, columns): (&str, Option<Vec<u16>>)| UniqueKey {
        name: name.to_owned(),
        columns: columns.unwrap_or_default(),
    };
    read.unique_keys = found.into_iter().map(unique).collect();
    if !columns.is_empty() {
        read.add_hidden(keys, logged);
    }
    read
}

impl TableRead {
    /// The types of the columns of each unique key.
    pub(super) fn key_types(&self) -> impl Iterator<Item = Vec<&str>> {
        let keys = self.unique_keys.iter().map(|key| &key.columns).chain([&self.primary_key]);
        let kind = |at: &u16| self.columns[usize::from(*at)].column_type.as_str();
        keys.map(move |columns| columns.iter().map(kind).collect())
    }

    fn add_hidden(&mut self, keys: &[KeyRow], logged: Logged) {
        if logged.period && !self.columns.iter().any(|column| column.column_type.ends_with(ROW_END)) {
            for (name, end) in [("row_start", ROW_START), ("row_end", ROW_END)] {
                self.hide(name.to_owned(), format!("timestamp(6){end}"), false);
            }
        }
        let mut hashed: Vec<&str> =
            keys.iter().filter(|row| logged.hashes && row.4).map(|row| row.1.as_str()).collect();
        hashed.dedup();
        for _ in hashed {
            let is_free = |name: &String| !self.columns.iter().any(|own| own.name.eq_ignore_ascii_case(name));
            let name = (1..).map(|number| format!("{ROW_HASH_NAME}{number}")).find(is_free);
            self.hide(name.unwrap_or_default(), format!("bigint(20) unsigned{ROW_HASH}"), true);
        }
    }

    fn hide(&mut self, name: String, column_type: String, nullable: bool) {
        self.columns.push(ColumnFacts {
            name,
            column_type,
            collation: 0,
            nullable,
            default: None,
            generated: true,
        });
        self.collations.push(None);
    }
}

fn column(row: &ColumnRow, ids: &CollationIds) -> ColumnFacts {
    let (_, name, column_type, collation, data_type, nullable, default, generated) = row.clone();
    let binary = matches!(
        data_type.as_str(),
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob"
    );
    let collation = collation.and_then(|name| ids.get(&name).copied());
    let collation = collation.unwrap_or(if binary { BINARY } else { 0 });
    ColumnFacts { name, column_type, collation, nullable, default, generated }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(all: &[(&str, &str)]) -> Vec<ColumnRow> {
        let row = |(name, kind): &(&str, &str)| {
            let generated = kind.contains("GENERATED");
            ("t".into(), (*name).into(), (*kind).into(), None, (*kind).into(), true, None, generated)
        };
        all.iter().map(row).collect()
    }

    fn key(name: &str, column: Option<&str>, prefix: bool, hash: bool) -> KeyRow {
        ("t".into(), name.into(), column.map(Into::into), prefix, hash)
    }

    fn read(columns: &[ColumnRow], keys: &[KeyRow], period: bool) -> TableRead {
        table_read(columns, keys, &Arc::default(), Logged { period, hashes: true, generated: true })
    }

    fn names(read: &TableRead) -> Vec<&str> {
        assert_eq!(read.columns.len(), read.collations.len());
        read.columns.iter().map(|column| column.name.as_str()).collect()
    }

    #[test]
    fn columns_that_the_server_adds_stand_behind_the_others() {
        let own = columns(&[("id", "int(11)"), ("DB_ROW_HASH_1", "int(11)"), ("a", "text"), ("b", "text")]);
        let keys = [
            key("PRIMARY", Some("id"), false, false),
            key("long", Some("a"), false, true),
            key("pair", Some("a"), false, true),
            key("pair", Some("b"), false, true),
        ];
        let read = read(&own, &keys, true);
        let hidden = ["row_start", "row_end", "DB_ROW_HASH_2", "DB_ROW_HASH_3"];
        assert_eq!(names(&read)[4..], hidden);
        assert!(read.columns[4..].iter().all(|column| column.generated));
        assert_eq!(read.unique_keys[1].columns, [2, 3]);
    }

    #[test]
    fn the_end_of_a_period_is_in_no_key_and_a_period_with_columns_gets_no_others() {
        let end = format!("timestamp(6){ROW_END}");
        let own = columns(&[("id", "int(11)"), ("since", "timestamp(6) x"), ("until", &end)]);
        let keys = [
            key("PRIMARY", Some("id"), false, false),
            key("PRIMARY", Some("until"), false, false),
            key("since", Some("since"), false, false),
            key("since", Some("until"), false, false),
        ];
        let read = read(&own, &keys, true);
        assert_eq!(names(&read), ["id", "since", "until"]);
        assert_eq!((read.primary_key, read.unique_keys[0].columns.clone()), (vec![0], vec![1]));
    }

    #[test]
    fn keys_over_expressions_and_beginnings_are_there_without_columns() {
        let own = columns(&[("id", "int(11)"), ("phone", "varchar(20)")]);
        let keys = [
            key("PRIMARY", Some("id"), true, false),
            key("begin", Some("phone"), true, false),
            key("mixed", Some("id"), false, false),
            key("mixed", None, false, false),
        ];
        let read = read(&own, &keys, false);
        assert_eq!(read.primary_key, [0]);
        assert!(read.unique_keys.iter().all(|key| key.columns.is_empty()) && read.unique_keys.len() == 2);
    }

    /// Updates have no value that it could be weighed by.
    #[test]
    fn a_key_over_a_column_that_is_left_out_is_there_without_columns() {
        let own = columns(&[("id", "int(11)"), ("twice", "int(11) GENERATED")]);
        let keys = [key("PRIMARY", Some("id"), false, false), key("twice", Some("twice"), false, false)];
        let places = [true, false].map(|generated| {
            let read =
                table_read(&own, &keys, &Arc::default(), Logged { period: false, hashes: true, generated });
            read.unique_keys[0].columns.clone()
        });
        assert_eq!(places, [vec![1], vec![]]);
    }

    #[test]
    fn a_table_that_is_not_there_has_no_columns_at_all() {
        assert_eq!(read(&[], &[], true), TableRead::default());
    }
}
