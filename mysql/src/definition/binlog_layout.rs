//! Describes a table's columns and unique keys as they appear in row events. Both capture and the applier use
//! this.
//!
//! `information_schema` omits the hidden columns that MariaDB adds by itself
//! ([`weft_core::common::catalog::system`]), but row images have them after all other columns. On MariaDB 10.11 and
//! 11.8, the implicit period of a system-versioned table comes first, followed by one hash column for each
//! unique key `USING HASH`.

use std::collections::BTreeMap;

use mysql_async::Error;
use weft_actors::ports::ColumnFacts;
use weft_core::capture::key::PRIMARY;
use weft_core::common::catalog::UniqueKey;
use weft_core::common::catalog::index::IndexPart;
use weft_core::common::catalog::system::{ROW_END, ROW_HASH, ROW_HASH_NAME, ROW_START};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;

use super::{
    Aspect, ColumnDefinition, Definitions, KeyDefinition, KeyPart, PeriodBound, Scope, TableDefinition,
};
use crate::collation::{CollationCache, CollationIds};
use crate::conn::Conn;

/// Collation id of binary strings.
const BINARY: u16 = 63;

/// A table's current definition, including its hidden columns.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct LoggedTable {
    /// Empty if the table does not exist.
    pub columns: Vec<ColumnFacts>,
    /// Names of the columns' collations; None where a column has no characters.
    pub collations: Vec<Option<String>>,
    /// `DATA_TYPE` by column.
    pub types: BTreeMap<String, String>,
    /// Names of the columns that an update sets to the present time.
    pub on_update_columns: Vec<String>,
    /// Indexes into `columns`, in key order.
    pub primary_key: Vec<u16>,
    /// See [`TableDefinition::key_index`].
    pub key_index: String,
    /// Sorted by name. Includes the primary key if that has a prefix. A key on an expression has no parts.
    pub unique_keys: Vec<UniqueKey>,
    pub engine: String,
}

/// Reads tables of one schema, in the order of their names.
///
/// # Errors
/// The server does not answer, or not as expected.
pub(crate) async fn read(
    conn: &mut Conn,
    known: &CollationCache,
    schema: &str,
    tables: &[&str],
) -> Result<Vec<LoggedTable>, Error> {
    let dialect = conn.dialect();
    let is_mariadb = dialect.flavour() == Flavour::MariaDb;
    let aspects = [Aspect::Columns, Aspect::UniqueKeys, Aspect::Storage];
    let all = Definitions::read(conn, Scope::Tables { schema, names: tables }, &aspects).await?;
    let tables: Vec<_> = tables.iter().map(|table| all.asked_as(&TableName::new(schema, *table))).collect();
    let collations: Vec<&str> = tables
        .iter()
        .flat_map(|table| &table.columns)
        .filter_map(|column| column.collation.as_deref())
        .collect();
    let ids = known.of(conn, collations.into_iter()).await?;
    let logged = LoggedColumns { hashes: is_mariadb, generated: !dialect.leaves_generated_out() };
    Ok(tables.iter().map(|table| as_logged(table, &ids, logged)).collect())
}

/// Which columns that the server fills in are in the binlog.
#[derive(Debug, Clone, Copy)]
struct LoggedColumns {
    /// Each key `USING HASH` has a hidden column.
    hashes: bool,
    /// Generated columns are logged in updates and deletes too.
    generated: bool,
}

fn as_logged(table: &TableDefinition, ids: &CollationIds, logged: LoggedColumns) -> LoggedTable {
    let on_update_columns = table.columns.iter().filter(|column| column.follows_clock);
    let mut read = LoggedTable {
        columns: table.columns.iter().map(|own| column(own, ids)).collect(),
        collations: table.columns.iter().map(|column| column.collation.clone()).collect(),
        types: table.data_types(),
        key_index: table.key_index().to_owned(),
        on_update_columns: on_update_columns.map(|column| column.name.clone()).collect(),
        engine: table.storage.as_ref().map(|storage| storage.engine.clone()).unwrap_or_default(),
        ..LoggedTable::default()
    };
    for key in &table.unique_keys {
        let parts = key_parts(table, key, logged).unwrap_or_default();
        let unique = UniqueKey::of_parts(&key.name, &parts);
        if key.name == PRIMARY {
            read.primary_key = unique.part_columns().collect();
        }
        if key.name != PRIMARY || unique.has_prefix() {
            read.unique_keys.push(unique);
        }
    }
    // The server does not report the order in which keys were created. Sorting by bytes gives the same order
    // everywhere.
    read.unique_keys.sort_by(|a, b| a.server_name().cmp(b.server_name()));
    if !table.columns.is_empty() {
        read.add_hidden(table, logged);
    }
    read
}

/// Returns `None` if row images do not contain the values that the key compares.
fn key_parts(table: &TableDefinition, key: &KeyDefinition, logged: LoggedColumns) -> Option<Vec<IndexPart>> {
    let mut parts = Vec::new();
    for KeyPart { column, prefix } in &key.parts {
        let name = column.as_ref()?;
        let (column, at) = table.columns.iter().zip(0..).find(|(column, _)| column.name == *name)?;
        // The server adds the period's end to each key of a versioned table, because history rows are stored
        // beside the current one.
        if column.period == Some(PeriodBound::End) {
            continue;
        }
        let is_left_out = column.generated && !logged.generated;
        if key.name != PRIMARY && is_left_out {
            return None;
        }
        parts.push(IndexPart { column: at, prefix: *prefix });
    }
    Some(parts)
}

impl LoggedTable {
    /// The types of the columns of each unique key.
    pub(crate) fn key_types(&self) -> impl Iterator<Item = Vec<&str>> {
        let keys = self.unique_keys.iter().map(|key| &key.columns).chain([&self.primary_key]);
        let kind = |at: &u16| self.columns[usize::from(*at)].column_type.as_str();
        keys.map(move |columns| columns.iter().map(kind).collect())
    }

    fn add_hidden(&mut self, table: &TableDefinition, logged: LoggedColumns) {
        let is_versioned = table.storage.as_ref().is_some_and(|storage| storage.is_versioned);
        if is_versioned && !self.columns.iter().any(|column| column.column_type.ends_with(ROW_END)) {
            for (name, end) in [("row_start", ROW_START), ("row_end", ROW_END)] {
                self.hide(name.to_owned(), format!("timestamp(6){end}"), false);
            }
        }
        for _ in table.unique_keys.iter().filter(|key| logged.hashes && key.is_hashed) {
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

fn column(column: &ColumnDefinition, ids: &CollationIds) -> ColumnFacts {
    let ColumnDefinition { name, column_type, collation, data_type, nullable, default, generated, .. } =
        column.clone();
    let column_type = match column.period {
        Some(PeriodBound::Start) => column_type + ROW_START,
        Some(PeriodBound::End) => column_type + ROW_END,
        None => column_type,
    };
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
    use crate::definition::TableStorage;

    fn columns(all: &[(&str, &str)]) -> Vec<ColumnDefinition> {
        let column = |(name, kind): &(&str, &str)| ColumnDefinition {
            name: (*name).into(),
            column_type: kind.trim_end_matches(ROW_END).into(),
            generated: kind.contains("GENERATED"),
            period: kind.ends_with(ROW_END).then_some(PeriodBound::End),
            ..ColumnDefinition::default()
        };
        all.iter().map(column).collect()
    }

    fn key(name: &str, columns: &[Option<&str>], is_prefix: bool, is_hashed: bool) -> KeyDefinition {
        let parts = columns
            .iter()
            .map(|column| KeyPart { column: column.map(Into::into), prefix: is_prefix.then_some(3) });
        KeyDefinition { name: name.into(), is_hashed, parts: parts.collect() }
    }

    fn table(columns: &[ColumnDefinition], keys: &[KeyDefinition], is_versioned: bool) -> TableDefinition {
        TableDefinition {
            storage: Some(TableStorage { is_versioned, ..TableStorage::default() }),
            columns: columns.to_vec(),
            unique_keys: keys.to_vec(),
            ..TableDefinition::default()
        }
    }

    fn read(columns: &[ColumnDefinition], keys: &[KeyDefinition], is_versioned: bool) -> LoggedTable {
        let logged = LoggedColumns { hashes: true, generated: true };
        as_logged(&table(columns, keys, is_versioned), &CollationIds::new(), logged)
    }

    fn names(read: &LoggedTable) -> Vec<&str> {
        assert_eq!(read.columns.len(), read.collations.len());
        read.columns.iter().map(|column| column.name.as_str()).collect()
    }

    #[test]
    fn columns_that_the_server_adds_stand_behind_the_others() {
        let own = columns(&[("id", "int(11)"), ("DB_ROW_HASH_1", "int(11)"), ("a", "text"), ("b", "text")]);
        let keys = [
            key("PRIMARY", &[Some("id")], false, false),
            key("long", &[Some("a")], false, true),
            key("pair", &[Some("a"), Some("b")], false, true),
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
            key("PRIMARY", &[Some("id"), Some("until")], false, false),
            key("since", &[Some("since"), Some("until")], false, false),
        ];
        let read = read(&own, &keys, true);
        assert_eq!(names(&read), ["id", "since", "until"]);
        assert_eq!((read.primary_key, read.unique_keys[0].columns.clone()), (vec![0], vec![1]));
    }

    #[test]
    fn keys_with_prefixes_have_their_parts_and_keys_over_expressions_have_none() {
        let own = columns(&[("id", "int(11)"), ("phone", "varchar(20)")]);
        let keys = [
            key("PRIMARY", &[Some("id")], true, false),
            key("begin", &[Some("phone")], true, false),
            key("mixed", &[Some("id"), None], false, false),
        ];
        let read = read(&own, &keys, false);
        assert_eq!(read.primary_key, [0]);
        let keys =
            Vec::from_iter(read.unique_keys.iter().map(|key| (key.server_name(), key.parts().to_vec())));
        let prefix_of = |column| vec![IndexPart { column, prefix: Some(3) }];
        assert_eq!(keys, [("PRIMARY", prefix_of(0)), ("begin", prefix_of(1)), ("mixed", Vec::new())]);
    }

    /// Row images of updates lack the value, so no collation key can be computed from it.
    #[test]
    fn a_key_over_a_column_that_is_left_out_is_there_without_columns() {
        let own = columns(&[("id", "int(11)"), ("twice", "int(11) GENERATED")]);
        let keys =
            [key("PRIMARY", &[Some("id")], false, false), key("twice", &[Some("twice")], false, false)];
        let places = [true, false].map(|generated| {
            let read = as_logged(
                &table(&own, &keys, false),
                &CollationIds::new(),
                LoggedColumns { hashes: true, generated },
            );
            read.unique_keys[0].columns.clone()
        });
        assert_eq!(places, [vec![1], vec![]]);
    }

    #[test]
    fn a_table_that_is_not_there_has_no_columns_at_all() {
        assert_eq!(
            read(&[], &[], true),
            LoggedTable { key_index: "PRIMARY".into(), ..LoggedTable::default() }
        );
    }
}
