//! Tests of matching the source's columns to the target's while columns are renamed, dropped and added again.

use proptest::prelude::*;

use super::*;
use crate::capture::binlog::testing::column;
use crate::capture::ddl::column_history::{as_received, with_histories};
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem};

const LINGERS_UNTIL: Micros = Micros(100);

fn scn(at: usize) -> Scn {
    Scn::of_transaction(1, 1, at as u64)
}

/// The first column is the key.
fn table(names: &str) -> TableVersion {
    let columns = names.split(' ').map(|name| column(name, 3, 0, 0)).collect();
    let (name, unique_keys, foreign_keys) = (TableName::new("shop", "t"), Vec::new(), Vec::new());
    TableVersion { name, columns, primary_key: vec![0], unique_keys, foreign_keys, exact: true }
}

/// Rows of `id a b`, and then clauses or whole statements, at the SCNs 1, 2 and so on.
fn history(statements: &[&str]) -> Vec<CatalogEntry> {
    let item = |text: &&str| {
        let head = if text.contains("TABLE") { "" } else { "ALTER TABLE t " };
        CatalogItem::Ddl { schema: "shop".to_owned(), statement: format!("{head}{text}") }
    };
    let items = [CatalogItem::Table(table("id a b"))].into_iter().chain(statements.iter().map(item));
    items
        .enumerate()
        .map(|(at, what)| CatalogEntry { id: CatalogId(at as u32), began: scn(at), what })
        .collect()
}

/// The table as the target receives it, for rows with these columns that were written after `behind` of the
/// statements.
fn told(names: &str, behind: usize, statements: &[&str]) -> TableVersion {
    let entry = CatalogEntry { id: CatalogId(99), began: scn(0), what: CatalogItem::Table(table(names)) };
    match with_histories(&history(statements), entry, scn(behind), &|_| LINGERS_UNTIL).what {
        CatalogItem::Table(table) => as_received(table),
        other => panic!("{other:?}"),
    }
}

/// The target's column for each of the source's, `-` where it has none; or why rows wait.
fn met(
    source: &TableVersion,
    written: Micros,
    table: &TableVersion,
    statements: &[&str],
    alters: TargetAlters,
) -> String {
    let lineage = Lineage::of(&history(statements), &table.name, scn(99));
    let target = TargetNames { table, lineage: &lineage, lingers_until: &|_| LINGERS_UNTIL, alters };
    match target.rename(source, written) {
        Ok(renamed) => {
            let columns = renamed.as_ref().unwrap_or(source).columns.iter();
            columns
                .map(|one| target.column(&one.name).map_or("-", |one| &one.name))
                .collect::<Vec<_>>()
                .join(" ")
        }
        Err(why) => format!("waits: {why}"),
    }
}

fn two_ways(source: &TableVersion, names: &str, statements: &[&str]) -> String {
    met(source, Micros(1), &table(names), statements, TargetAlters::Captured)
}

/// Names, and a number that stays with each column.
type ModelColumns = Vec<(&'static str, usize)>;

/// Adds, drops, renames or swaps columns, depending on which of the names are in use. Returns the clauses.
fn alter(columns: &mut ModelColumns, one: &'static str, other: &'static str, number: usize) -> String {
    match [one, other].map(|name| columns.iter().position(|column| column.0 == name)) {
        [None, _] => {
            columns.push((one, number));
            format!("ADD {one} INT")
        }
        [Some(at), _] if one == other => format!("DROP {}", columns.remove(at).0),
        [Some(at), None] => {
            columns[at].0 = other;
            format!("RENAME COLUMN {one} TO {other}")
        }
        [Some(at), Some(with)] => {
            (columns[at].0, columns[with].0) = (other, one);
            format!("CHANGE {one} {other} INT, CHANGE {other} {one} INT")
        }
    }
}

proptest! {
    /// Both sites run one migration, and each may be anywhere in it.
    #[test]
    fn no_value_goes_into_another_column_and_none_waits_once_both_sites_are_through(
        steps in prop::collection::vec(prop::array::uniform2(prop::sample::select(&["a", "b", "c", "d"][..])), 0..7),
    ) {
        let (mut stages, mut clauses): (Vec<ModelColumns>, _) = (vec![vec![("id", 0), ("a", 1), ("b", 2)]], Vec::new());
        for (at, [one, other]) in steps.into_iter().enumerate() {
            stages.push(stages[at].clone());
            clauses.push(alter(&mut stages[at + 1], one, other, 3 + at));
        }
        let clauses: Vec<&str> = clauses.iter().map(String::as_str).collect();
        let names = |at: usize| stages[at].iter().map(|column| column.0).collect::<Vec<_>>().join(" ");
        for (row, source) in (0..stages.len()).flat_map(|row| (row..stages.len()).map(move |source| (row, source))) {
            let told = told(&names(row), row, &clauses[..source]);
            for (target, there) in stages.iter().enumerate() {
                let met = two_ways(&told, &names(target), &clauses[..target]);
                let said = format!("{clauses:?}: row {row}, source {source}, target {target}: {met}");
                let is_known = row <= target && target <= source;
                if met.starts_with("waits") {
                    prop_assert!(!is_known, "{said}");
                    continue;
                }
                for (name, (_, number)) in met.split(' ').zip(&stages[row]) {
                    let right = there.iter().find(|column| column.1 == *number).map_or("-", |column| column.0);
                    prop_assert!(name == right || name == "-" && target < row, "{said}");
                }
            }
        }
    }
}

#[test]
fn a_column_is_followed_however_its_statement_is_written() {
    for (statement, expected) in [
        ("alter TABLE `shop`.`T` change column if exists `A` c DECIMAL(4,2), DROP KEY b", "id c b"),
        ("NOWAIT RENAME COLUMN a TO c", "id c b"),
        ("WAIT 5 CHANGE a c INT", "id c b"),
        ("SET STATEMENT lock_wait_timeout = 1 FOR ALTER ONLINE TABLE t CHANGE a c INT", "id c b"),
        ("RENAME INDEX a TO c", "id - b"),
        ("ADD c INT COMMENT ', CHANGE a c INT'", "id - b"),
        ("ALTER TABLE archive.t CHANGE a c INT", "id - b"),
    ] {
        assert_eq!(two_ways(&table("id a b"), "id c b", &[statement]), expected, "{statement}");
    }
}

#[test]
fn only_a_name_that_another_column_gets_has_rows_wait() {
    for (statements, waits) in [
        (&["DROP a", "ADD a INT"][..], true),
        (&["ADD (z INT, A INT), DROP COLUMN IF EXISTS a"], true),
        (&["DROP a", "CREATE TABLE IF NOT EXISTS t (id INT)", "ADD IF NOT EXISTS a INT"], true),
        (&["DROP a", "ADD a INT", "RENAME COLUMN id TO id"], false),
        (&["DROP a", "CREATE OR REPLACE TABLE t (id INT)", "ADD a INT"], false),
        (&["RENAME COLUMN a TO z", "RENAME COLUMN z TO a"], false),
        (&["DROP IF EXISTS c", "ADD c INT", "ADD IF NOT EXISTS c INT"], false),
        (&["DROP KEY a, DROP CONSTRAINT b", "ADD KEY a (a), CHANGE b B INT"], false),
    ] {
        let forth = two_ways(&told("id a b c", statements.len(), statements), "id a b c", &[]);
        assert_eq!(forth.contains("at the source, but not at the target"), waits, "{statements:?}: {forth}");
        let back = two_ways(&table("id a b c"), "id a b c", statements);
        assert_eq!(back.contains("at the target, but not at the source"), waits, "{statements:?}: {back}");
    }
}

#[test]
fn nothing_waits_for_what_one_site_did_long_ago_or_what_came_in_step_with_the_rows() {
    let (again, plain) = (["DROP a", "ADD a INT"], table("id a"));
    let behind = told("id a", 2, &again);
    assert_eq!(met(&behind, LINGERS_UNTIL, &plain, &[], TargetAlters::Captured), "id a");
    assert_eq!(met(&plain, LINGERS_UNTIL, &plain, &again, TargetAlters::Captured), "id a");
    assert_eq!(met(&behind, Micros(1), &plain, &[], TargetAlters::InStep), "id a");
    assert!(
        met(&behind, Micros(1), &plain, &[], TargetAlters::Unknown).contains("running this at the source")
    );
}

#[test]
fn a_target_that_nobody_reads_gets_old_rows_under_the_names_that_the_source_has_given_since() {
    let old = told("id a b", 0, &["CHANGE id pk INT, CHANGE a c INT", "CHANGE c d INT", "DROP b"]);
    for (names, expected) in [("id a b", "id a b"), ("pk c b", "pk c b"), ("pk d", "pk d -")] {
        assert_eq!(met(&old, Micros(1), &table(names), &[], TargetAlters::Unknown), expected);
    }
    let may_do_without: Vec<bool> = old.columns.iter().map(is_dispensable).collect();
    assert_eq!(may_do_without, [false, false, true]);
    assert!(old.columns.iter().all(|column| !column.generated), "the rows have the dropped column's values");
}

#[test]
fn values_wait_while_the_target_computes_what_the_source_has_made_plain() {
    let mut computing = table("id a");
    computing.columns[1].generated = true;
    let statements = ["MODIFY a INT", "MODIFY a INT AS (id + 1) STORED"];
    for (behind, known, waits) in [(0, 1, false), (1, 1, true), (1, 2, false), (2, 2, false)] {
        let met = met(
            &told("id a", behind, &statements[..known]),
            Micros(1),
            &computing,
            &[],
            TargetAlters::Unknown,
        );
        assert_eq!(met.contains("is a generated column at the target"), waits, "{behind} {known}: {met}");
    }
}
