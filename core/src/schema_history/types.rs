//! What became of columns, by the statements of the schema history.

use std::borrow::Borrow;

use crate::binlog::altered::{ColumnFate, fate_of, type_word};
use crate::catalog::{ADDRESSES, CatalogEntry, CatalogItem};
use crate::scn::Scn;
use crate::tables::TableName;

/// What became of a column of the table behind `since`, and the SCN of the statement that did it; None: no statement took
/// it away.
pub fn fate_of_column<E: Borrow<CatalogEntry>>(
    catalog: &[E],
    table: &TableName,
    column: &str,
    since: Scn,
) -> Option<(Scn, ColumnFate)> {
    let entries = catalog.iter().map(Borrow::borrow).filter(|entry| entry.began > since);
    entries.fold(None, |known, entry| {
        let CatalogItem::Ddl { schema, statement } = &entry.what else { return known };
        let name = match &known {
            Some((_, ColumnFate::Renamed(name))) => name,
            _ => column,
        };
        fate_of(schema, statement, table, name).map(|fate| (entry.began, fate)).or(known)
    })
}

/// The type that the newest statement up to `until` gave the column, if it is one of those.
fn address_type<E: Borrow<CatalogEntry>>(
    catalog: &[E],
    table: &TableName,
    column: &str,
    until: Scn,
) -> Option<String> {
    let entries = catalog.iter().map(Borrow::borrow).filter(|entry| entry.began <= until);
    let words = entries.filter_map(|entry| match &entry.what {
        CatalogItem::Ddl { schema, statement } => type_word(schema, statement, table, column),
        _ => None,
    });
    words.last().map(|word| word.to_lowercase()).filter(|word| ADDRESSES.contains(&word.as_str()))
}

/// The entry as a target is to get it. A column that the source has dropped since is like one that can be computed again: a
/// target that does not have it does without.
pub fn entry_for_target<E: Borrow<CatalogEntry>>(catalog: &[E], entry: &CatalogEntry) -> CatalogEntry {
    let mut entry = entry.clone();
    if let CatalogItem::Table(table) = &mut entry.what {
        for column in &mut table.columns {
            let fate = fate_of_column(catalog, &table.name, &column.name, entry.began);
            column.generated |= matches!(fate, Some((_, ColumnFate::Dropped)));
            if column.may_be_address() {
                column.column_type = address_type(catalog, &table.name, &column.name, entry.began);
            }
        }
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binlog::image::STRING;
    use crate::binlog::testing::column;
    use crate::catalog::{CatalogId, TableVersion};
    use crate::charset::BINARY;

    fn scn(n: u64) -> Scn {
        Scn::of_transaction(1, 1, n)
    }

    fn history(statements: &[&str]) -> Vec<CatalogEntry> {
        let entry = |(id, statement): (u32, &&str)| CatalogEntry {
            id: CatalogId(id),
            began: scn(10 * u64::from(id)),
            what: CatalogItem::Ddl { schema: "shop".to_owned(), statement: (*statement).to_owned() },
        };
        (1..).zip(statements).map(entry).collect()
    }

    /// Values of a UUID column came as their bytes into one of texts.
    #[test]
    fn a_type_that_the_binlog_does_not_tell_is_that_of_the_statement_before_the_rows() {
        let statements = ["CREATE TABLE t (id INT, u UUID)", "ALTER TABLE t MODIFY u CHAR(36)"];
        let binary = column("u", STRING, u16::from_le_bytes([STRING, 16]), BINARY);
        let version = TableVersion {
            name: TableName::new("shop", "t"),
            columns: vec![binary],
            primary_key: Vec::new(),
            unique_keys: Vec::new(),
            foreign_keys: Vec::new(),
            exact: true,
        };
        let told = |began| {
            let entry = CatalogEntry { id: CatalogId(9), began, what: CatalogItem::Table(version.clone()) };
            let CatalogItem::Table(table) = entry_for_target(&history(&statements), &entry).what else {
                panic!("a table stays one")
            };
            table.columns[0].column_type.clone()
        };
        assert_eq!((told(scn(15)), told(scn(5)), told(scn(25))), (Some("uuid".into()), None, None));
    }

    const STATEMENTS: [&str; 4] = [
        "ALTER TABLE t CHANGE a b INT",
        "ALTER TABLE t RENAME COLUMN b TO c",
        "ALTER TABLE t DROP x",
        "ALTER TABLE t DROP c",
    ];

    #[test]
    fn a_column_is_followed_over_its_names_until_it_is_dropped() {
        let fate = |upto: usize, column, since| {
            fate_of_column(&history(&STATEMENTS[..upto]), &TableName::new("shop", "t"), column, scn(since))
        };
        assert_eq!(fate(3, "a", 0), Some((scn(20), ColumnFate::Renamed("c".to_owned()))));
        assert_eq!(fate(4, "a", 0), Some((scn(40), ColumnFate::Dropped)));
        assert_eq!(fate(4, "x", 0), Some((scn(30), ColumnFate::Dropped)));
        assert_eq!(fate(4, "x", 30), None, "another column of its name, which came later");
        assert_eq!(fate(4, "never", 0), None);
    }

    #[test]
    fn a_target_may_do_without_what_the_source_has_dropped_since() {
        let table = TableVersion {
            name: TableName::new("shop", "t"),
            columns: vec![column("id", 3, 0, 0), column("x", 3, 0, 0)],
            primary_key: vec![0],
            unique_keys: vec![],
            foreign_keys: vec![],
            exact: true,
        };
        let may_do_without = |began| {
            let what = CatalogItem::Table(table.clone());
            let entry = CatalogEntry { id: CatalogId(9), began: scn(began), what };
            let CatalogItem::Table(told) = entry_for_target(&history(&STATEMENTS), &entry).what else {
                panic!()
            };
            told.columns.iter().map(|column| column.generated).collect::<Vec<bool>>()
        };
        assert_eq!(may_do_without(5), [false, true]);
        assert_eq!(may_do_without(35), [false, false]);
    }
}
