//! Finds the definition that a table had at an SCN, from the catalog alone.
//!
//! The catalog records a DDL statement when it is read, but records the resulting definition only with the
//! first row change after it. Between an `ALTER` and the next row change, the definition is therefore taken
//! from that later row change.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use crate::capture::binlog::classify::{ALL_TABLES, Statement, classify};
use crate::common::catalog::CatalogEntry;
use crate::common::catalog::CatalogItem;
use crate::common::catalog::TableVersion;
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName};
use crate::common::transaction::DdlKind;
use crate::common::transaction::names_chosen_table;

/// A table's definition at some SCN.
#[derive(Debug, Clone, PartialEq)]
pub struct TableAt<'a> {
    pub table: &'a TableVersion,
    /// The SCN of the first row change with this definition. It may be later than the requested SCN.
    pub seen: Scn,
    /// Statements on the table up to the requested SCN whose result no row change has shown, oldest first. If
    /// there are any, the table may have been different, or dropped.
    pub since: Vec<(Scn, &'a str)>,
}

/// A statement of the history, and the tables that it names.
struct AlteringStatement<'a> {
    scn: Scn,
    statement: &'a str,
    tables: Vec<TableName>,
}

impl AlteringStatement<'_> {
    fn names(&self, table: &TableName) -> bool {
        let is_it = |named: &TableName| {
            named.schema == table.schema && (named.table == table.table || named.table == ALL_TABLES)
        };
        self.tables.iter().any(is_it)
    }
}

/// All tables as they were once everything up to `at` (inclusive) was committed, sorted by name. A table is
/// omitted if it had no row change by then and a later statement created it.
pub fn tables_at<E: Borrow<CatalogEntry>>(catalog: &[E], at: Scn) -> Vec<TableAt<'_>> {
    let entries = || catalog.iter().map(Borrow::borrow);
    let altering: Vec<AlteringStatement<'_>> = entries().filter_map(altering).collect();
    let names: BTreeSet<&TableName> = entries().filter_map(|entry| Some(&version(entry)?.1.name)).collect();
    names.into_iter().filter_map(|name| table_at(&entries, &altering, name, at)).collect()
}

/// The table's newest version up to `at` (inclusive). Returns `None` if there is none, or if a statement
/// after that version may have altered the table.
pub fn unaltered_version<'a, E: Borrow<CatalogEntry>>(
    catalog: &'a [E],
    name: &TableName,
    at: Scn,
) -> Option<&'a TableVersion> {
    let entries = catalog.iter().map(Borrow::borrow).filter(|entry| entry.began <= at);
    let (_, newest) = entries.clone().filter_map(version).filter(|(_, table)| table.name == *name).last()?;
    let altered = entries
        .rev()
        .take_while(|entry| version(entry).is_none_or(|(_, table)| !std::ptr::eq(table, newest)));
    let is_altered = altered.filter_map(altering).any(|statement| statement.names(name));
    (!is_altered).then_some(newest)
}

/// The newest statement after `since` that may have altered one of these tables. Row images from before it
/// may no longer match the rows. A statement that only creates something does not count.
pub fn altered_since<'a, E: Borrow<CatalogEntry>>(
    catalog: &'a [E],
    since: Scn,
    tables: &TableFilter,
) -> Option<(Scn, &'a str)> {
    let makes = |statement: &str| {
        let word = statement.split_whitespace().next().unwrap_or_default();
        word.eq_ignore_ascii_case("CREATE")
    };
    catalog.iter().map(Borrow::borrow).rev().filter(|entry| entry.began > since).find_map(|entry| {
        let CatalogItem::Ddl { schema, statement } = &entry.what else { return None };
        let Statement::Ddl(ddl) = classify(schema, statement) else { return None };
        let alters = ddl.kind == DdlKind::Destructive || !makes(statement);
        (alters && names_chosen_table(&ddl, tables)).then_some((entry.began, statement.as_str()))
    })
}

fn table_at<'a, I: Iterator<Item = &'a CatalogEntry>>(
    entries: &impl Fn() -> I,
    altering: &[AlteringStatement<'a>],
    name: &TableName,
    at: Scn,
) -> Option<TableAt<'a>> {
    let versions = || entries().filter_map(version).filter(|(_, table)| table.name == *name);
    let before = versions().take_while(|(seen, _)| *seen <= at).last();
    let after = versions().find(|(seen, _)| *seen > at);
    let named = |from: Scn, to: Scn| {
        altering.iter().filter(move |one| from < one.scn && one.scn <= to && one.names(name))
    };
    let since = |seen: Scn| named(seen, at).map(|one| (one.scn, one.statement)).collect::<Vec<_>>();
    let shown_later = after.filter(|(seen, _)| named(at, *seen).next().is_none());
    match (before, shown_later) {
        (Some((seen, _)), Some((later, table))) if !since(seen).is_empty() => {
            Some(TableAt { table, seen: later, since: Vec::new() })
        }
        (None, Some((later, table))) => Some(TableAt { table, seen: later, since: Vec::new() }),
        (Some((seen, table)), _) => Some(TableAt { table, seen, since: since(seen) }),
        (None, None) => None,
    }
}

fn version(entry: &CatalogEntry) -> Option<(Scn, &TableVersion)> {
    match &entry.what {
        CatalogItem::Table(table) => Some((entry.began, table)),
        CatalogItem::Format(_)
        | CatalogItem::Ddl { .. }
        | CatalogItem::Server { .. }
        | CatalogItem::Note { .. } => None,
    }
}

fn altering(entry: &CatalogEntry) -> Option<AlteringStatement<'_>> {
    let CatalogItem::Ddl { schema, statement } = &entry.what else { return None };
    match classify(schema, statement) {
        // The defaults of a schema affect only future tables.
        Statement::Ddl(ddl) if ddl.kind == DdlKind::Other && ddl.tables.iter().any(TableName::is_schema) => {
            None
        }
        Statement::Ddl(ddl) => Some(AlteringStatement { scn: entry.began, statement, tables: ddl.tables }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;
    use crate::common::catalog::CatalogId;

    fn scn(n: u64) -> Scn {
        Scn::of_transaction(1, 1, n)
    }

    /// A table whose columns are named so.
    fn seen(at: u64, name: &str, columns: &[&str]) -> (u64, CatalogItem) {
        let table = TableVersion {
            name: TableName::new("shop", name),
            columns: columns.iter().map(|name| column(name, 3, 0, 0)).collect(),
            primary_key: vec![0],
            unique_keys: vec![],
            foreign_keys: vec![],
            exact: true,
        };
        (at, CatalogItem::Table(table))
    }

    fn ddl(at: u64, statement: &str) -> (u64, CatalogItem) {
        (at, CatalogItem::Ddl { schema: "shop".to_owned(), statement: statement.to_owned() })
    }

    fn entries(items: &[(u64, CatalogItem)]) -> Vec<CatalogEntry> {
        let entry = |(id, (began, what)): (u32, &(u64, CatalogItem))| CatalogEntry {
            id: CatalogId(id),
            began: scn(*began),
            what: what.clone(),
        };
        (0..).zip(items).map(entry).collect()
    }

    /// Each table's name, columns and statements since, in one text.
    fn at(items: &[(u64, CatalogItem)], n: u64) -> Vec<String> {
        let entries = entries(items);
        let text = |one: &TableAt<'_>| {
            let columns: Vec<&str> = one.table.columns.iter().map(|column| column.name.as_str()).collect();
            let since: Vec<&str> = one.since.iter().map(|(_, statement)| *statement).collect();
            format!("{} {} {}", one.table.name.table, columns.join(","), since.join(";"))
                .trim_end()
                .to_owned()
        };
        tables_at(&entries, scn(n)).iter().map(text).collect()
    }

    #[test]
    fn a_table_is_as_the_rows_up_to_then_had_it_and_after_an_alter_as_the_next_row_has_it() {
        let history = [
            seen(10, "t", &["a"]),
            ddl(20, "ALTER TABLE t ADD b INT"),
            ddl(25, "ALTER TABLE other ADD b INT"),
            seen(30, "t", &["a", "b"]),
        ];
        for n in [10, 19] {
            assert_eq!(at(&history, n), ["t a"], "{n}");
        }
        for n in [20, 29, 30, 99] {
            assert_eq!(at(&history, n), ["t a,b"], "{n}");
        }
        assert_eq!(at(&history, 5), ["t a"], "it was there, and nothing altered it until its first row");
    }

    #[test]
    fn a_statement_whose_outcome_no_row_has_shown_is_told() {
        let twice = [
            seen(10, "t", &["a"]),
            ddl(20, "ALTER TABLE t ADD b INT"),
            ddl(30, "ALTER TABLE shop.t ADD c INT"),
            seen(40, "t", &["a", "b", "c"]),
            ddl(50, "DROP DATABASE shop"),
        ];
        assert_eq!(at(&twice, 25), ["t a ALTER TABLE t ADD b INT"]);
        assert_eq!(at(&twice, 35), ["t a,b,c"]);
        assert_eq!(at(&twice, 50), ["t a,b,c DROP DATABASE shop"]);
    }

    #[test]
    fn a_version_stands_until_a_statement_names_its_table() {
        let history = [
            seen(10, "t", &["a"]),
            ddl(15, "ALTER TABLE other ADD b INT"),
            ddl(20, "ALTER TABLE t ADD b INT"),
            seen(30, "t", &["a", "b"]),
        ];
        let entries = entries(&history);
        let columns = |at| {
            let unaltered_version = unaltered_version(&entries, &TableName::new("shop", "t"), scn(at));
            unaltered_version.map(|table| table.columns.len())
        };
        assert_eq!(
            [5, 10, 19, 20, 29, 30, 99].map(columns),
            [None, Some(1), Some(1), None, None, Some(2), Some(2)]
        );
    }

    #[test]
    fn the_newest_statement_that_altered_a_chosen_table_is_found() {
        let history = [
            ddl(10, "ALTER TABLE t ADD b INT"),
            ddl(20, "CREATE TABLE u (a INT)"),
            ddl(30, "TRUNCATE u"),
            ddl(40, "ALTER TABLE audit ADD b INT"),
            ddl(50, "CREATE USER somebody"),
        ];
        let entries = entries(&history);
        let found = |since: u64, glob: &str| {
            let tables = TableFilter::new(["shop.*".to_owned(), format!("!{glob}")]);
            altered_since(&entries, scn(since), &tables).map(|(at, _)| at.log_pos)
        };
        assert_eq!(found(5, "shop.audit"), Some(30));
        assert_eq!(found(5, "shop.[none]"), Some(40));
        assert_eq!((found(30, "shop.audit"), found(29, "shop.audit")), (None, Some(30)));
    }

    #[test]
    fn a_table_is_not_there_before_the_statement_that_made_it() {
        let made = [ddl(20, "CREATE TABLE t (a INT)"), seen(30, "t", &["a"])];
        assert_eq!(at(&made, 19), [""; 0]);
        assert_eq!(at(&made, 20), ["t a"]);
    }
}
