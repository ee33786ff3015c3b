//! Tests that masks and filters follow their data through renames and other DDL.

use super::*;
use crate::capture::binlog::image::{LONG, VARCHAR};
use crate::capture::binlog::testing::column;
use crate::common::catalog::CatalogId;

fn scn(number: usize) -> Scn {
    Scn::of_transaction(1, 1, number as u64)
}

fn name(text: &str) -> TableName {
    let (schema, table) = text.split_once('.').unwrap_or(("shop", text));
    TableName::new(schema, table)
}

fn transform(table: &str, masked: &str, condition: &str) -> TableTransform {
    let condition = Expr::parse(condition).ok().map(|expr| Condition { text: condition.to_owned(), expr });
    let masks = masked.split_whitespace().map(|column| (column.to_owned(), Mask::Redact)).collect();
    TableTransform { condition, masks, ..TableTransform::new(name(table)) }
}

fn users() -> TableTransform {
    transform("u", "phone", "region = 'east'")
}

fn reviewed(mut transform: TableTransform, number: usize) -> TableTransform {
    transform.review.through = Some(scn(number));
    transform
}

/// `history` has statements with `;` between them, and `ROWS` where the rows are; without it, they come last. `table` is a
/// name and its columns, where `g=default` is a generated column.
fn followed(transforms: &[TableTransform], history: &str, table: &str) -> Result<Followed, Exposure> {
    let steps: Vec<&str> = history.split("; ").collect();
    let entry = |(at, step): (usize, &&str)| CatalogEntry {
        id: CatalogId(at as u32),
        began: scn(at + 1),
        what: CatalogItem::Ddl { schema: "shop".to_owned(), statement: (*step).to_owned() },
    };
    let catalog: Vec<CatalogEntry> = steps.iter().enumerate().map(entry).collect();
    let mut words = table.split(", ");
    let (name, mut columns) = (name(words.next().expect("a name")), vec![column("id", LONG, 0, 0)]);
    for word in words {
        let (own, default) = word.split_once('=').unzip();
        let mut one = column(own.unwrap_or(word), VARCHAR, 80, 45);
        (one.generated, one.default) = (own.is_some(), default.map(str::to_owned));
        columns.push(one);
    }
    let (unique_keys, foreign_keys) = Default::default();
    let mut table =
        TableVersion { name, columns, primary_key: vec![0], unique_keys, foreign_keys, exact: true };
    let at = scn(steps.iter().position(|step| *step == "ROWS").unwrap_or(steps.len()));
    Provenance::of(&catalog, &table, at).attach(&mut table);
    Transforms { list: transforms.to_vec() }.follow(&table)
}

/// The masked columns, the columns of the condition, and whether a channel stops.
fn outcome(transforms: &[TableTransform], history: &str, table: &str) -> String {
    let Followed { transform, outdated } = followed(transforms, history, table).expect(history);
    let mut words = Vec::new();
    if let Some(transform) = transform {
        words.extend(transform.masks.into_keys());
        if let Some(condition) = transform.condition {
            condition.expr.for_each_column(&mut |name| words.push(format!("where {name}")));
        }
    }
    words.extend(outdated.map(|_| "outdated".to_owned()));
    words.join(", ")
}

#[test]
fn masks_and_filters_follow_rows_into_other_tables() {
    for (history, table) in [
        ("RENAME TABLE u TO u2", "u2"),
        ("RENAME TABLE u TO a, a TO u2", "u2"),
        ("RENAME TABLE u TO work.a; ALTER TABLE work.a ADD x INT, RENAME TO shop.u2", "u2"),
        ("RENAME TABLE u TO tmp, v TO u, tmp TO v", "v"),
        ("rename tables SHOP.U to `other`.`We``ird`", "other.we`ird"),
        ("RENAME TABLE u TO u2; RENAME TABLE IF EXISTS gone TO u2", "u2"),
        ("RENAME TABLE u TO u2; DROP TABLE u2; CREATE TABLE u2 (id INT)", "u2"),
        ("SET STATEMENT lock_wait_timeout = 1 FOR ALTER TABLE u RENAME u2", "u2"),
        ("RENAME TABLE u TO `a /* weft b`; RENAME TABLE `a /* weft b` TO u2", "u2"),
        ("ALTER TABLE u EXCHANGE PARTITION p WITH TABLE x", "x"),
        ("ALTER TABLE x EXCHANGE PARTITION p WITH TABLE u", "x"),
        ("ALTER TABLE u CONVERT PARTITION p TO TABLE x", "x"),
        ("ALTER TABLE x CONVERT TABLE u TO PARTITION p VALUES LESS THAN (9)", "x"),
        ("CREATE TABLE x (LIKE u)", "x"),
        (
            "RENAME TABLE u TO u2; CREATE TABLE _u2_new (id INT); RENAME TABLE u2 TO _u2_old, _u2_new TO u2",
            "u2",
        ),
        (
            "RENAME TABLE u TO u2; CREATE TABLE _u2_new (id INT); DROP TABLE u2; RENAME TABLE _u2_new TO u2",
            "u2",
        ),
    ] {
        let table = format!("{table}, phone, region");
        assert_eq!(outcome(&[users()], history, &table), "phone, where region, outdated", "{history}");
    }
}

#[test]
fn helper_tables_that_are_older_than_the_schema_history_are_masked() {
    for table in ["_u_gho", "_u_new"] {
        assert_eq!(outcome(&[users()], "", &format!("{table}, phone, region")), "phone, where region");
    }
    assert_eq!(outcome(&[users()], "", "_v_gho, phone, region"), "");
}

#[test]
fn tables_that_never_held_the_data_are_left_alone() {
    for history in [
        "CREATE TABLE x (id INT, phone TEXT, FOREIGN KEY (id) REFERENCES u (id))",
        "RENAME TABLE u TO x; RENAME TABLE x TO y; CREATE TABLE x (id INT)",
        "RENAME TABLE u TO x; DROP TABLE x; RENAME TABLE v TO x",
        "RENAME TABLE u TO tmp, v TO u, tmp TO v; RENAME TABLE x TO tmp, y TO x, tmp TO y",
        "ROWS; RENAME TABLE u TO tmp, x TO u, tmp TO x",
        "ROWS; DROP TABLE u; RENAME TABLE x TO u",
        "CREATE TABLE `x` (\n  `id` int(11) NOT NULL\n) ENGINE=InnoDB",
    ] {
        assert_eq!(outcome(&[users()], history, "x, phone, region"), "", "{history}");
    }
}

#[test]
fn masks_and_filters_follow_renamed_columns() {
    for (history, table, expected) in [
        ("ALTER TABLE u CHANGE Phone tel TEXT", "u, tel, region", "tel, where region, outdated"),
        ("ALTER TABLE u RENAME COLUMN region TO area", "u, phone, area", "phone, where area, outdated"),
        (
            "ALTER TABLE u CHANGE phone old TEXT, ADD phone TEXT",
            "u, old, phone, region",
            "old, phone, where region, outdated",
        ),
        (
            "ALTER TABLE u CHANGE phone note TEXT, CHANGE note phone TEXT",
            "u, note, phone, region",
            "note, phone, where region, outdated",
        ),
        (
            "ALTER TABLE u RENAME TO u2, CHANGE phone tel TEXT",
            "u2, tel, region",
            "tel, where region, outdated",
        ),
        (
            "CREATE /* gh-ost */ TABLE _u_gho LIKE u; ALTER TABLE _u_gho CHANGE phone tel TEXT; RENAME TABLE u TO _u_del, _u_gho TO u",
            "u, tel, region",
            "tel, where region, outdated",
        ),
        (
            "ROWS; ALTER TABLE u CHANGE phone note TEXT, CHANGE note phone TEXT",
            "u, phone, note, region",
            "phone, where region",
        ),
        ("ALTER TABLE u ADD x INT AFTER phone", "U, PHONE, x, region", "PHONE, where region"),
    ] {
        assert_eq!(outcome(&[users()], history, table), expected, "{history}");
    }
}

#[test]
fn an_updated_transform_ends_the_stop_and_still_covers_older_rows() {
    let updated = [transform("u2", "tel", "area = 'east'")];
    let statements = "RENAME TABLE u TO u2; ALTER TABLE u2 CHANGE phone tel TEXT, CHANGE region area TEXT";
    assert_eq!(outcome(&updated, statements, "u2, tel, area"), "tel, where area");
    assert_eq!(outcome(&updated, &format!("ROWS; {statements}"), "u, phone, region"), "phone, where region");
    let both = [users(), transform("u2", "phone", "region = 'east'")];
    assert_eq!(outcome(&both, "RENAME TABLE u TO u2", "u2, phone, region"), "phone, where region");
}

#[test]
fn a_review_accepts_the_statements_up_to_its_scn_and_no_later_ones() {
    let swap = "ALTER TABLE u CHANGE phone note TEXT, CHANGE note phone TEXT";
    let transforms = [reviewed(transform("u", "note", ""), 2)];
    assert_eq!(outcome(&transforms, swap, "u, note, phone"), "note");
    assert_eq!(outcome(&transforms, &format!("ROWS; {swap}"), "u, phone, note"), "note, phone");
    assert_eq!(outcome(&transforms, &[swap; 3].join("; "), "u, note, phone"), "note, phone, outdated");
}

#[test]
fn a_swapped_column_of_a_filter_is_refused_until_it_is_reviewed() {
    let (swap, table) =
        ("ALTER TABLE u CHANGE region note TEXT, CHANGE note region TEXT", "u, phone, note, region");
    assert!(matches!(followed(&[users()], swap, table), Err(Exposure::ColumnMoved { .. })));
    assert_eq!(outcome(&[reviewed(users(), 1)], swap, table), "phone, where region");
}

#[test]
fn a_table_that_was_filled_by_a_select_is_refused_until_it_is_reviewed() {
    for history in [
        "CREATE TABLE x SELECT id, phone AS p FROM u",
        "CREATE TABLE `x` (\n  `id` int NOT NULL,\n  `p` text\n) START TRANSACTION",
        "CREATE TABLE `work`.`y` (\n  `id` int(11) NOT NULL,\n  `p` text DEFAULT NULL\n); RENAME TABLE work.y TO x",
    ] {
        assert_eq!(
            followed(&[users()], history, "x, p").err(),
            Some(Exposure::Selected { scn: scn(1) }),
            "{history}"
        );
        assert_eq!(outcome(&[users(), reviewed(transform("x", "p", ""), 1)], history, "x, p"), "p");
        assert_eq!(outcome(&[transform("u", "", "")], history, "x, p"), "", "nothing is hidden");
    }
}

#[test]
fn columns_that_are_computed_from_a_masked_one_are_masked() {
    let masked = [transform("u", "phone", "")];
    for (history, columns, expected) in [
        ("", "g=AS (left(`phone`,3)), h=AS (`g`), i=AS (`id` + 1)", "g, h, phone"),
        ("", "g=NULL", "g, phone"),
        ("ALTER TABLE u ADD g TEXT AS (CONCAT(phone)), ADD i INT AS (id) AFTER phone", "g=, i=", "g, phone"),
        (
            "ALTER TABLE u ADD c TEXT DEFAULT (phone); ALTER TABLE u ALTER c DROP DEFAULT",
            "c",
            "c, phone, outdated",
        ),
        ("ALTER TABLE u ADD c TEXT DEFAULT 'phone', ADD d TEXT DEFAULT \"phone\"", "c, d", "phone"),
    ] {
        assert_eq!(
            outcome(&masked, history, &format!("u, phone, {columns}")),
            expected,
            "{history} {columns}"
        );
    }
    let mut exempt = masked;
    exempt[0].review.unmasked.insert("G".to_owned());
    assert_eq!(outcome(&exempt, "", "u, phone, g=AS (`phone`)"), "phone");
}
