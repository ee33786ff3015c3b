//! Fills in column types that only the catalog's DDL statements reveal, before a table version is sent to a
//! target. The binlog shows MariaDB's UUID, INET4 and INET6 as BINARY, and the table may have been altered
//! before the server could be asked.

use std::borrow::Borrow;

use crate::capture::ddl::binary_types::BinaryTypes;
use crate::common::catalog::{CatalogEntry, CatalogItem, Column};

/// The entry in the form that a target receives.
pub fn entry_for_target<E: Borrow<CatalogEntry>>(catalog: &[E], entry: &CatalogEntry) -> CatalogEntry {
    let mut entry = entry.clone();
    if let CatalogItem::Table(table) = &mut entry.what
        && table.columns.iter().any(Column::may_be_address)
    {
        let mut types = BinaryTypes::default();
        catalog
            .iter()
            .map(Borrow::borrow)
            .filter(|one| one.began <= entry.began)
            .for_each(|one| types.take(one));
        for column in table.columns.iter_mut().filter(|column| column.may_be_address()) {
            let [_, bytes] = column.meta.to_le_bytes();
            column.column_type = match (types.of(&table.name, &column.name), bytes) {
                (Some("binary"), _) => Some(format!("binary({bytes})")),
                (Some(name @ "inet4"), 4) | (Some(name @ ("uuid" | "inet6")), 16) => Some(name.to_owned()),
                _ => None,
            };
        }
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::image::STRING;
    use crate::capture::binlog::testing::column;
    use crate::common::catalog::{CatalogId, TableVersion};
    use crate::common::charset::BINARY;
    use crate::common::scn::Scn;
    use crate::common::tables::TableName;

    /// `shop.t`, with one column that the binlog calls BINARY(16).
    fn version(name: &str, column_type: Option<&str>) -> CatalogItem {
        let binary = column(name, STRING, u16::from_le_bytes([STRING, 16]), BINARY);
        CatalogItem::Table(TableVersion {
            name: TableName::new("shop", "t"),
            columns: vec![Column { column_type: column_type.map(str::to_owned), ..binary }],
            primary_key: Vec::new(),
            unique_keys: Vec::new(),
            foreign_keys: Vec::new(),
            exact: true,
        })
    }

    /// The type of `u` that a target receives for the rows at `ROWS`. `SEEN name type` stands for earlier
    /// rows whose type the server reported. Statements that are joined by `&` have the same SCN.
    fn told(history: &str) -> Option<String> {
        let item = |step: &str| match step.split(' ').collect::<Vec<_>>()[..] {
            ["ROWS"] => version("u", None),
            ["SEEN", name, column_type] => version(name, Some(column_type)),
            _ => CatalogItem::Ddl { schema: "shop".to_owned(), statement: step.to_owned() },
        };
        let steps =
            (1..).zip(history.split("; ")).flat_map(|(at, all)| all.split(" & ").map(move |one| (at, one)));
        let entry = |(at, step)| CatalogEntry {
            id: CatalogId(0),
            began: Scn::of_transaction(1, 1, at),
            what: item(step),
        };
        let catalog: Vec<CatalogEntry> = steps.map(entry).collect();
        let rows = catalog.iter().find(|entry| entry.what == version("u", None)).expect("there are rows");
        let CatalogItem::Table(table) = entry_for_target(&catalog, rows).what else {
            panic!("a table stays one")
        };
        table.columns[0].column_type.clone()
    }

    fn assert_told(column_type: Option<&str>, histories: &[&str]) {
        for history in histories {
            assert_eq!(told(history).as_deref(), column_type, "{history}");
        }
    }

    /// Values of a UUID column came as their bytes into one of texts.
    #[test]
    fn a_type_that_the_binlog_does_not_tell_is_that_of_the_statement_before_the_rows() {
        assert_told(
            Some("uuid"),
            &[
                "CREATE TABLE t (id INT, `U` UUID NOT NULL, KEY u (id)); ROWS; ALTER TABLE t MODIFY u BINARY(16)",
                "CREATE OR REPLACE TABLE shop.T (u uuid); ROWS",
                "CREATE TABLE IF NOT EXISTS t (u UUID); ROWS",
                "SET STATEMENT lock_wait_timeout = 5 FOR CREATE TABLE t (u UUID); ROWS",
                "ALTER TABLE t ADD x INT, ADD COLUMN u UUID AFTER id; ROWS",
                "SEEN u binary(16); ALTER TABLE t CHANGE u u UUID; ROWS",
            ],
        );
        assert_told(
            Some("binary(16)"),
            &[
                "CREATE TABLE t (u BINARY(16)); ROWS",
                "SEEN u uuid; ALTER TABLE t MODIFY u CHAR(16) CHARACTER SET binary; ROWS",
                "SEEN u uuid; ALTER TABLE t MODIFY u CHAR(16) BYTE; ROWS",
            ],
        );
    }

    /// A table older than the catalog lost another column. Its next rows were read after `MODIFY u CHAR(36)`,
    /// and waited for ever.
    #[test]
    fn a_column_keeps_its_type_through_statements_that_give_it_no_other() {
        assert_told(
            Some("uuid"),
            &[
                "SEEN u uuid; ALTER TABLE t DROP other; ROWS",
                "SEEN u uuid; TRUNCATE t; CREATE INDEX u ON t (u); DROP INDEX u ON t; ROWS",
                "CREATE TABLE t (u UUID); ALTER TABLE t ALTER u SET DEFAULT NULL; ROWS",
                "SEEN u uuid; CREATE TABLE IF NOT EXISTS t (u INET6); ROWS",
                "SEEN u uuid; ALTER TABLE t ADD IF NOT EXISTS u INET6; ROWS",
                "SEEN u uuid; ALTER TABLE other MODIFY u INET6; DROP TABLE other; DROP DATABASE other; ROWS",
            ],
        );
    }

    #[test]
    fn a_type_follows_its_column_and_its_table_to_other_names() {
        assert_told(
            Some("uuid"),
            &[
                "SEEN a uuid; ALTER TABLE t RENAME COLUMN a TO u; ROWS",
                "SEEN a uuid; ALTER TABLE t RENAME COLUMN a TO u; ALTER TABLE t RENAME COLUMN IF EXISTS a TO u; ROWS",
                "CREATE TABLE t (a UUID, u INET6); ALTER TABLE t RENAME COLUMN a TO u, RENAME COLUMN u TO a; ROWS",
                "CREATE TABLE other (u UUID); CREATE TABLE t LIKE other; ROWS",
                "CREATE TABLE other (u UUID); CREATE TABLE t (LIKE other); ROWS",
                "SEEN u inet6; CREATE TABLE new (u UUID); RENAME TABLE t TO old, new TO t; ROWS",
                "CREATE TABLE new (a UUID); ALTER TABLE new RENAME COLUMN a TO u, RENAME TO t; ROWS",
                "SEEN a uuid; CREATE TABLE _t_gho LIKE t; ALTER TABLE _t_gho RENAME COLUMN a TO u; \
                 RENAME TABLE t TO _t_del, _t_gho TO t & ALTER TABLE t RENAME COLUMN a TO u; ROWS",
            ],
        );
    }

    #[test]
    fn rows_that_are_passed_on_behind_an_alter_have_the_type_from_before_it() {
        assert_told(Some("uuid"), &["SEEN u uuid; ALTER TABLE t MODIFY u CHAR(36); ROWS"]);
    }

    #[test]
    fn nothing_is_told_of_a_column_that_only_has_the_name_of_a_known_one() {
        assert_told(
            None,
            &[
                "ROWS; CREATE TABLE t (u UUID)",
                "CREATE TABLE other (u UUID); ROWS",
                "CREATE TABLE t (u INET4); ROWS",
                "SEEN u uuid; DROP TABLE t; ROWS",
                "SEEN u uuid; DROP DATABASE shop; ROWS",
                "SEEN u uuid; CREATE TABLE t LIKE unknown; ROWS",
                "SEEN u uuid; RENAME TABLE t TO old, unknown TO t; ROWS",
                "SEEN u uuid; ALTER TABLE t DROP u, RENAME COLUMN unknown TO u; ROWS",
            ],
        );
    }
}
