//! Finds the tables that may now hold the rows of a table that no longer exists, so that an unverified table
//! is still compared after a rename.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use crate::capture::binlog::classify::{Statement, classify};
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::DdlKind;

/// Returns the tables that appear with `table` in a `RENAME` or another statement that can move rows, or
/// later with one of those tables. Names are in lower case. Some of them may never have had its rows, which
/// costs only a comparison.
pub fn of<E: Borrow<CatalogEntry>>(catalog: &[E], table: &TableName) -> BTreeSet<TableName> {
    let fold = |name: &TableName| NameCase::Ignored.name(name.clone());
    let mut names = BTreeSet::from([fold(table)]);
    for entry in catalog.iter().map(Borrow::borrow) {
        if let CatalogItem::Ddl { schema, statement } = &entry.what
            && let Statement::Ddl(ddl) = classify(schema, statement)
            && ddl.kind == DdlKind::Destructive
            && ddl.tables.iter().any(|name| names.contains(&fold(name)))
        {
            names.extend(ddl.tables.iter().map(fold));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::catalog::CatalogId;
    use crate::common::scn::Scn;

    #[test]
    fn a_table_is_followed_through_its_renames_and_no_further() {
        let statements = [
            "RENAME TABLE earlier TO b",
            "CREATE TABLE other LIKE a",
            "RENAME TABLE a TO B",
            "ALTER TABLE b RENAME TO c",
            "RENAME TABLE x TO y",
        ];
        let catalog = statements.map(|statement| CatalogEntry {
            id: CatalogId(0),
            began: Scn::ZERO,
            what: CatalogItem::Ddl { schema: "shop".to_owned(), statement: statement.to_owned() },
        });
        let name = |table: &str| TableName::new("shop", table);
        assert_eq!(of(&catalog, &name("a")), BTreeSet::from(["a", "b", "c"].map(name)));
    }
}
