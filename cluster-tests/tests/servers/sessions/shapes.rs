//! Tests the applier with tables whose definitions differ between source and target, or change while rows are
//! applied.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, has_mysql};
use mysql_async::prelude::Queryable;
use weft_core::apply::applier::step::{Isolation, Outcome, Step};
use weft_core::common::stop::StopCode;

use crate::sessions::support::{Pair, Way, apply, apply_altered, assert_noticed, ok, writes};

on_both_flavours! {
    a_table_that_is_altered_during_a_large_transaction_is_read_as_it_is_now
    a_timestamp_fits_a_date_at_the_midnight_of_the_server
}

/// The target's table, what happens to `(1, 'a')` there, and the code or what the reason must name.
const SHAPES: [(&str, Result<&str, &str>); 8] = [
    (
        "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20) CHARACTER SET utf8mb4, z INT DEFAULT 7)",
        Ok("1|a|7"),
    ),
    ("CREATE TABLE t (v VARCHAR(20) CHARACTER SET utf8mb4, id INT PRIMARY KEY)", Ok("a|1")),
    ("CREATE TABLE t (id BIGINT PRIMARY KEY, v VARCHAR(20) CHARACTER SET latin1)", Ok("1|a")),
    ("CREATE TABLE t (id INT PRIMARY KEY)", Err("ADD COLUMN `v` varchar(20)")),
    ("CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20), z INT NOT NULL)", Err("'z'")),
    ("CREATE TABLE t (id INT PRIMARY KEY, v INT)", Err("value-does-not-fit")),
    ("CREATE TABLE t (id INT, v VARCHAR(20), PRIMARY KEY (v))", Err("key-differs")),
    ("CREATE VIEW t AS SELECT 1 AS id, 'a' AS v", Err("table-missing")),
];

#[tokio::test]
async fn columns_meet_by_name_and_what_does_not_fit_stops_with_the_fix() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20) CHARACTER SET utf8mb4)").await;
    let delivery = pair.capture("INSERT INTO t VALUES (1, 'a')").await;
    let mut session = pair.session(Way::Replay).await;
    pair.target.execute("DROP TABLE s.t").await;
    // The same session all along: each change of shape must be noticed.
    for (create, expected) in SHAPES {
        pair.target.execute(&format!("USE s; {create}")).await;
        let change = (create, "s.t", "SELECT * FROM s.t");
        assert_noticed(&pair, &mut session, &delivery, change, expected).await;
        let kind = if create.contains("VIEW") { "VIEW" } else { "TABLE" };
        pair.target.execute(&format!("DROP {kind} s.t")).await;
    }
    let outcome = apply(&mut session, &delivery).await;
    assert!(
        matches!(&outcome, Outcome::Refused(stop) if stop.reason.code == StopCode::TableMissing),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn column_of_the_source_flows_while_it_says_nothing() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY, v INT)").await;
    pair.source
        .execute("ALTER TABLE s.t ADD COLUMN extra VARCHAR(9) DEFAULT 'it''s', ADD COLUMN n INT")
        .await;
    let mut session = pair.session(Way::Replay).await;
    let delivery = pair.capture("INSERT INTO t (id, v) VALUES (1, 1); UPDATE t SET v = 2").await;
    assert!(matches!(apply(&mut session, &delivery).await, Outcome::Ok));
    assert_eq!(pair.target.text("SELECT * FROM s.t").await, ["1|2"]);
    let delivery = pair.capture("UPDATE t SET n = 5").await;
    let Outcome::Refused(stop) = apply(&mut session, &delivery).await else {
        panic!("a value would be lost")
    };
    assert!(stop.reason.text.contains("ADD COLUMN `n` int(11)"), "{}", stop.reason);
    pair.target
        .execute("ALTER TABLE s.t ADD COLUMN extra VARCHAR(9) DEFAULT 'it''s', ADD COLUMN n INT")
        .await;
    assert!(
        matches!(apply_altered(&mut session, &delivery).await, Outcome::Ok),
        "it continues once the target fits"
    );
    assert_eq!(pair.target.text("SELECT * FROM s.t").await, ["1|2|it's|5"]);
}

async fn a_table_that_is_altered_during_a_large_transaction_is_read_as_it_is_now(flavour: Flavour) {
    let tables = "CREATE TABLE early (id INT PRIMARY KEY); CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT)";
    let pair = Pair::start_on(flavour, tables).await;
    let early = pair.capture("INSERT INTO early VALUES (1)").await;
    let late = pair.capture("INSERT INTO t VALUES (1, 10, 20)").await;
    let mut session = pair.session(Way::Replay).await;
    ok(&mut session, Step::Begin(Isolation::RepeatableRead)).await;
    ok(&mut session, Step::Write(writes(&early))).await;
    pair.target.execute("ALTER TABLE s.t MODIFY b INT AFTER id").await;
    // A server may refuse the rebuilt table to this transaction. The next one goes by what was read here.
    session.run(Step::Write(writes(&late))).await;
    ok(&mut session, Step::RollBack).await;
    assert_noticed(&pair, &mut session, &late, ("b before a", "s.t", "SELECT a, b FROM s.t"), Ok("10|20"))
        .await;
}

async fn a_timestamp_fits_a_date_at_the_midnight_of_the_server(flavour: Flavour) {
    let table = "SET GLOBAL time_zone = '+08:00'; CREATE TABLE t (id INT PRIMARY KEY, day TIMESTAMP(1) NULL)";
    let pair = Pair::start_on(flavour, table).await;
    pair.target.execute("ALTER TABLE s.t MODIFY day DATE").await;
    let mut session = pair.session(Way::Replay).await;
    let waits = Err("a date with a time of day");
    for (id, (time, expected)) in
        (1..).zip([("08:00:00", waits), ("00:00:00.5", waits), ("00:00:00", Ok("2020-01-02"))])
    {
        let insert = format!("SET time_zone = '+08:00'; INSERT INTO t VALUES ({id}, '2020-01-02 {time}')");
        let delivery = pair.capture(&insert).await;
        assert_noticed(&pair, &mut session, &delivery, (time, "s.t", "SELECT day FROM s.t"), expected).await;
    }
}

#[tokio::test]
async fn a_large_transaction_that_gets_no_second_session_on_mysql_says_so_and_goes_on_with_one() {
    if !has_mysql("a_large_transaction_that_gets_no_second_session_on_mysql") {
        return;
    }
    let tables = "CREATE TABLE early (id INT PRIMARY KEY); CREATE TABLE t LIKE early";
    let pair = Pair::start_on(Flavour::MySql, tables).await;
    let rows = pair.capture("INSERT INTO early VALUES (1); INSERT INTO t VALUES (1)").await;
    let limit = |most: u32| format!("SET GLOBAL max_connections = {most}");
    let (mut operator, mut session) = (pair.target.conn().await, pair.session(Way::Replay).await);
    operator.query_drop(limit(1)).await.expect("root may");
    ok(&mut session, Step::Begin(Isolation::RepeatableRead)).await;
    let outcome = session.run(Step::Write(writes(&rows))).await;
    assert!(
        matches!(&outcome, Outcome::Refused(stop) if stop.reason.text.contains("max_connections")),
        "{outcome:?}"
    );
    ok(&mut session, Step::RollBack).await;
    operator.query_drop(limit(100)).await.expect("root may");
    for step in [Step::Begin(Isolation::RepeatableRead), Step::Write(writes(&rows)), Step::Commit] {
        ok(&mut session, step).await;
    }
    assert_eq!(pair.target.text("SELECT * FROM s.t").await, ["1"]);
}
