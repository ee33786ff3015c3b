//! Types of columns that only the statements of the schema history tell.

use std::borrow::Borrow;

use crate::binlog::altered::type_word;
use crate::catalog::{ADDRESSES, CatalogEntry, CatalogItem};
use crate::scn::Scn;
use crate::tables::TableName;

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

/// The entry as a target is to get it.
pub fn entry_for_target<E: Borrow<CatalogEntry>>(catalog: &[E], entry: &CatalogEntry) -> CatalogEntry {
    let mut entry = entry.clone();
    if let CatalogItem::Table(table) = &mut entry.what {
        for column in &mut table.columns {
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
}
