//! Tests of transactions that were logged as statements, or without all columns.

use super::super::assembler::{AssembleError, Assembled, Assembler, AssemblerConfig, RawTransaction};
use super::super::classify::{Statement, classify};
use super::super::format::tests::mariadb_fde;
use super::super::rows::STATEMENT_END;
use super::super::testing::{event, gtid, image, query, rows, table_map};
use super::*;

const STANDALONE: u8 = 1;

fn assemble(events: &[Vec<u8>]) -> Result<RawTransaction, AssembleError> {
    let mut assembler = Assembler::new(AssemblerConfig { spill_bytes: 1 << 20 });
    assembler.place(1, 4);
    let mut out = Vec::new();
    let format = [mariadb_fde(1, false)];
    for event in format.iter().chain(events) {
        assembler.push(event, &mut out)?;
    }
    match out.pop() {
        Some(Assembled::Transaction(transaction)) => Ok(transaction),
        other => panic!("not a transaction: {other:?}"),
    }
}

fn xid() -> Vec<u8> {
    event(EventType::Xid, 900, &9u64.to_le_bytes())
}

fn write() -> Vec<u8> {
    rows(EventType::WriteRowsV1, 400, STATEMENT_END, &[image(1, Some("x"))])
}

/// The first column alone, as `binlog_row_image = MINIMAL` has it.
fn write_without_all_columns() -> Vec<u8> {
    let mut event = rows(EventType::WriteRowsV1, 400, STATEMENT_END, &[image(1, None)]);
    event[19 + 9] = 1;
    event
}

/// The statement that replaces the transaction if one of these tables is replicated, or `None` if the
/// transaction stays as it is.
fn stands_in(transaction: RawTransaction, wanted: &str) -> Option<(String, Vec<String>)> {
    let format = Format::parse(&mariadb_fde(1, false)).expect("a format");
    let with_rows = tables_with_rows(&transaction.events, &format).expect("sound");
    let concerned = transaction.missing.concern(&[TableFilter::new([wanted])]);
    let statement = transaction.missing.into_statement(with_rows);
    let tables = statement.tables.iter().map(ToString::to_string).collect();
    concerned.then_some((statement.statement, tables))
}

fn logged_as(statement: &str) -> RawTransaction {
    assemble(&[gtid(300, 1, 0), query(350, "d", statement), xid()]).expect("nothing stops the stream")
}

#[test]
fn a_change_logged_as_a_statement_concerns_those_who_replicate_its_tables() {
    for (statement, tables) in [
        ("insert ignore into t values (1)", &["d.t"][..]),
        ("INSERT DELAYED t VALUES (1)", &["d.t"]),
        ("/* hint */ REPLACE `t` VALUES (1)", &["d.t"]),
        ("UPDATE LOW_PRIORITY t SET a = 1, b = (SELECT 1 FROM c)", &["d.t"]),
        ("UPDATE t, x.u AS o SET o.a = t.a", &["d.t", "x.u"]),
        ("UPDATE (t JOIN u ON f(t.a, u.b)) SET a = 1", &["d.t", "d.u"]),
        ("UPDATE t JOIN (SELECT a, b FROM c) AS q USING (a) SET t.b = q.b", &["d.t"]),
        ("DELETE FROM t", &["d.t"]),
        ("ANALYZE FORMAT = JSON DELETE FROM t", &["d.t"]),
        ("analyze update t set a = 1", &["d.t"]),
        ("UPDATE { OJ t LEFT JOIN u ON 1 } SET a = 1", &["d.t", "d.u"]),
        ("DELETE t.* FROM t LEFT JOIN u ON t.a = u.a WHERE u.a IS NULL", &["d.t", "d.u"]),
        ("WITH q AS (SELECT 1 FROM c), r AS (SELECT 2) DELETE FROM t WHERE a = 1", &["d.t"]),
        ("LOAD DATA LOCAL INFILE 'INTO TABLE x' IGNORE INTO TABLE `t` FIELDS TERMINATED BY ','", &["d.t"]),
    ] {
        let named = stands_in(logged_as(statement), "d.t").map(|(text, tables)| {
            assert_eq!(text, statement);
            tables
        });
        let expected: Vec<String> = tables.iter().map(ToString::to_string).collect();
        assert_eq!(named, Some(expected), "{statement}");
        assert_eq!(stands_in(logged_as(statement), "other.*"), None, "{statement}");
    }
}

#[test]
fn a_function_may_have_changed_any_table_and_the_servers_own_are_nobodys_matter() {
    let called = stands_in(logged_as("SELECT `d`.`f`(1)"), "other.*");
    assert_eq!(called, Some(("SELECT `d`.`f`(1)".to_owned(), vec![])));
    let internal = [gtid(300, 1, STANDALONE), query(350, "d", "DELETE FROM mysql.help_topic")];
    assert_eq!(stands_in(assemble(&internal).expect("understood"), "*"), None);
}

/// With binlog_format = MIXED some of a transaction comes as rows.
#[test]
fn a_transaction_goes_whole_or_not_at_all() {
    let mixed =
        [gtid(300, 1, 0), query(350, "x", "INSERT INTO u VALUES (1)"), table_map(380, 9), write(), xid()];
    let transaction = assemble(&mixed).expect("understood");
    assert_eq!(stands_in(transaction.clone(), "d.t"), None, "its rows are all there");
    let expected = ("BEGIN; INSERT INTO u VALUES (1)".to_owned(), vec!["d.t".to_owned(), "x.u".to_owned()]);
    assert_eq!(stands_in(transaction, "x.u"), Some(expected));
}

/// MariaDB logs CREATE OR REPLACE TABLE … SELECT so: the rows that were there before are gone.
#[test]
fn a_table_that_is_replaced_together_with_its_new_rows_is_no_ordinary_transaction() {
    let create = |statement| [gtid(300, 1, 0), query(350, "d", statement), table_map(380, 9), write(), xid()];
    let replaced = assemble(&create("CREATE OR REPLACE TABLE `t` (a INT)")).expect("understood");
    let (text, _) = stands_in(replaced, "d.t").expect("it concerns them");
    assert_eq!(text, "BEGIN; CREATE OR REPLACE TABLE `t` (a INT)");
    let created = assemble(&create("CREATE TABLE `t` (a INT)")).expect("understood");
    assert_eq!(stands_in(created, "d.t"), None);
    // Where it is logged as a statement, its rows are nowhere.
    for statement in ["CREATE TABLE t (a INT) SELECT 1 AS a", "CREATE TABLE t AS TABLE u"] {
        let Statement::Ddl(ddl) = classify("d", statement) else { panic!("a DDL") };
        assert_eq!(ddl.kind, DdlKind::Destructive, "{statement}");
    }
}

#[test]
fn rows_without_all_columns_are_whole_and_say_what_they_lack() {
    let other_time = |mut map: Vec<u8>| {
        map[..4].copy_from_slice(&2000u32.to_le_bytes());
        map
    };
    let statement = [table_map(380, 9), write_without_all_columns()];
    let again = [other_time(table_map(420, 9)), write_without_all_columns()];
    let events = [vec![gtid(300, 1, 0)], statement.to_vec(), again.to_vec(), vec![xid()]].concat();
    let mut transaction = assemble(&events).expect("nothing stops the stream");
    let format = Format::parse(&mariadb_fde(1, false)).expect("a format");
    assert_eq!(
        tables_with_rows(&transaction.events, &format),
        Ok(BTreeSet::from([TableName::new("d", "t")]))
    );
    let left_out = transaction.missing.take_left_out();
    assert_eq!(left_out.len(), 1, "one table");
    assert_eq!(left_out[0].columns, BTreeSet::from([1]));
    assert_eq!(
        transaction.missing,
        MissingRows::default(),
        "whether anything is missing depends on the table"
    );
    let unknown: Vec<Vec<u8>> = [events[0].clone(), events[2].clone()].into();
    assert_eq!(assemble(&unknown), Err(AssembleError::NoTableMap { table_id: 9 }));
}

#[test]
fn rows_without_columns_that_only_the_source_knows_concern_those_who_replicate_their_table() {
    let events = [gtid(300, 1, 0), table_map(380, 9), write_without_all_columns(), xid()];
    let mut transaction = assemble(&events).expect("nothing stops the stream");
    transaction.missing.add_partial(TableName::new("d", "t"));
    assert_eq!(stands_in(transaction.clone(), "d.other"), None);
    let (text, tables) = stands_in(transaction.clone(), "d.t").expect("it concerns them");
    assert_eq!(
        (text.as_str(), tables),
        ("BEGIN; /* binlog_row_image was not FULL */ UPDATE `d`.`t`", vec!["d.t".into()])
    );
    assert!(lacks_columns(&transaction.missing.into_statement(BTreeSet::new())));
}

/// One heartbeat under a wrong global setting stopped the capture for good.
#[test]
fn of_wefts_own_rows_without_all_columns_only_marks_stop_the_stream() {
    let changed = |table: &str, kind: EventType| {
        let mut map = table_map(380, 9);
        map.splice(19 + 8..19 + 8 + 6, format!("\x04weft\0{}{table}\0", table.len() as u8 as char).bytes());
        crate::capture::binlog::event::set_event_size(&mut map);
        let rows = event(kind, 400, &write_without_all_columns()[19..]);
        assemble(&[gtid(300, 1, 0), map, rows, xid()]).map(|transaction| transaction.missing)
    };
    let written_to = |table: &str| changed(table, EventType::WriteRowsV1);
    assert_eq!(changed("mark", EventType::DeleteRowsV1), Ok(MissingRows::default()));
    assert_eq!(written_to("mark"), Err(AssembleError::PartialMark));
    for table in ["heartbeat", "conflict"] {
        assert_eq!(written_to(table), Ok(MissingRows::default()));
    }
}

#[test]
fn no_more_of_many_statements_is_kept_than_they_are_known_by() {
    let mut missing = MissingRows::default();
    for table in 0..200 {
        let Statement::DataChange(change) = classify("d", &format!("DELETE FROM t{table}")) else {
            panic!("a change of rows")
        };
        missing.add_statement(&change);
    }
    let statement = missing.into_statement(BTreeSet::new());
    assert_eq!(statement.tables.len(), 200);
    assert!(statement.statement.chars().count() <= TEXT_CHARS_MAX + 2, "{}", statement.statement);
}

#[test]
fn a_rollback_undoes_changes_and_no_drop() {
    for (statement, counts) in [("DROP TABLE IF EXISTS `d`.`t`", true), ("DELETE FROM t", false)] {
        let events = [gtid(300, 1, 0), query(350, "d", statement), query(400, "d", "ROLLBACK")];
        assert_eq!(stands_in(assemble(&events).expect("understood"), "d.t").is_some(), counts, "{statement}");
    }
}
