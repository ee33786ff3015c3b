//! Tests tables without a primary key: those with a `NOT NULL` unique key, and those with no key at all.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_mysql::schema::UNVERIFIED;

use crate::copy::{approve, edit, ended, waits_for, weft};
use crate::ddl::support::{ONE_WAY, TABLES, TWO_WAYS, assert_goes_on, both, wait_held};
use crate::pair::{BJ, Pair, SH, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    one_way_duplicates_are_copied_under_load_changed_one_at_a_time_and_compared
    without_the_replay_privilege_a_change_finds_exactly_its_row
    two_ways_inserts_arrive_once_a_delete_holds_the_table_and_the_printed_key_fixes_it
    a_not_null_unique_key_identifies_rows_in_copies_conflicts_and_repairs
}

const COPY: &str = "start = 'copy'\n";

/// Its rows differ only in what a careless comparison overlooks.
const ALIKE: &str = "CREATE TABLE shop.alike (t VARCHAR(9) COLLATE utf8mb4_general_ci, f FLOAT, b BLOB, \
    e ENUM('x', 'y'), j JSON, n INT, KEY (t)) CHARSET utf8mb4";
const ALIKE_ROWS: &str = "INSERT INTO shop.alike VALUES ('a', 0.1, 'p', 'x', '[1]', 0), ('A', 0.1, 'p', 'x', '[1]', 0), \
    ('a ', 0.1, 'p', 'x', '[1]', 0), ('a ', 0.1, 'p', 'x', '[1]', 0), ('a', 0.10000001, 'p', 'x', '[1]', 0), \
    ('a', 0.1, X'7000', 'x', '[1]', 0), (NULL, NULL, NULL, NULL, NULL, 0), (NULL, NULL, NULL, NULL, NULL, 0)";
/// None of these changes the first row, which a collation takes for equal to the others.
const ALIKE_CHANGES: &str = "UPDATE shop.alike SET n = 1 WHERE HEX(t) = '41'; UPDATE shop.alike SET n = n + 1 WHERE n = 1; \
    DELETE FROM shop.alike WHERE LENGTH(t) = 2 LIMIT 1; UPDATE shop.alike SET n = 3 WHERE f > 0.100000005; \
    DELETE FROM shop.alike WHERE LENGTH(b) = 2; UPDATE shop.alike SET e = 'y' WHERE t IS NULL LIMIT 1";
const ALIKE_READ: &str = "SELECT CONCAT_WS('|', HEX(t), f + 0e0, HEX(b), e, j, n) FROM shop.alike";

/// Waits until the query gives the same rows at both sites, each as often.
async fn wait_same(pair: &Pair, sql: &str) {
    wait_until(PATIENCE, sql, async || {
        let (mut at_sh, mut at_bj) = tokio::join!(pair.sh.text(sql), pair.bj.text(sql));
        at_sh.sort();
        at_bj.sort();
        let shown = |rows: &[String]| format!("{} rows: {:?}", rows.len(), &rows[..rows.len().min(20)]);
        if at_sh == at_bj { Ok(()) } else { Err(format!("{}, but {}", shown(&at_sh), shown(&at_bj))) }
    })
    .await;
}

/// Waits until the server has this table of the schema `shop`.
async fn wait_table(server: &Server, table: &str) {
    wait_rows(server, &format!("SHOW TABLES FROM shop LIKE '{table}'"), &[table]).await;
}

/// Inserts, updates and deletes equal rows of `shop.tally` until the returned future is awaited.
async fn churn(server: &Server) -> impl Future<Output = ()> + use<> {
    let (mut conn, ends) = (server.conn().await, Arc::new(AtomicBool::new(false)));
    let has_ended = ends.clone();
    let writer = tokio::spawn(async move {
        for turn in (0_u64..).take_while(|_| !has_ended.load(Ordering::Relaxed)) {
            let (old, new) = (turn % 7, turn % 5);
            let changes = format!(
                "INSERT INTO shop.tally VALUES ({new}), ({new}); UPDATE shop.tally SET v = {new} WHERE v = {old} LIMIT 1; \
                 DELETE FROM shop.tally WHERE v = {new} LIMIT 1; DO SLEEP(0.02)"
            );
            conn.query_drop(changes).await.expect("the application's statements succeed");
        }
    });
    async move {
        ends.store(true, Ordering::Relaxed);
        writer.await.expect("the application does not fail");
    }
}

async fn one_way_duplicates_are_copied_under_load_changed_one_at_a_time_and_compared(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], &format!("{ONE_WAY}{COPY}batch_rows_max = 200\n")).await;
    let doubled = "INSERT INTO shop.tally SELECT * FROM shop.tally; ".repeat(9);
    let tally =
        "CREATE TABLE shop.tally (v INT, KEY (v)); INSERT INTO shop.tally VALUES (0), (1), (2), (3), (6)";
    pair.sh.execute(&format!("CREATE DATABASE shop; {tally}; {doubled} {ALIKE}; {ALIKE_ROWS}")).await;
    assert_says(&weft(&pair.deployment, "check", 0).await, &["[no-primary-key]", "shop.tally"]);
    let application = churn(&pair.sh).await;
    pair.deployment.start_all().await;
    ended(&pair.deployment).await;
    pair.deployment.kill9(BJ);
    pair.sh.execute(ALIKE_CHANGES).await;
    pair.deployment.start(BJ);
    wait_same(&pair, ALIKE_READ).await;
    weft(&pair.deployment, "verify", 0).await;
    application.await;
    wait_same(&pair, "SELECT v FROM shop.tally").await;

    // Two equal rows would cancel each other in an exclusive or.
    let Pair { sh, bj, deployment } = &pair;
    bj.execute("SET sql_log_bin = 0; DELETE FROM shop.tally WHERE v = 2 LIMIT 2; INSERT INTO shop.tally VALUES (9), (9)").await;
    assert_says(&weft(deployment, "verify", 1).await, &["shop.tally", "no primary key"]);
    weft(deployment, "copy start orders --to bj.main --table shop.tally", 0).await;
    wait_same(&pair, "SELECT v FROM shop.tally").await;
    ended(deployment).await;

    // The table gets a key and loses it again, with changes before and after each statement.
    sh.execute(
        "USE shop; CREATE TABLE turn (a INT NOT NULL, b INT); INSERT INTO turn VALUES (1, 1), (1, 1), (2, 2); \
         DELETE FROM turn WHERE a = 1 LIMIT 1; ALTER TABLE turn ADD UNIQUE KEY by_a (a); UPDATE turn SET b = b + 10; \
         ALTER TABLE turn DROP INDEX by_a; INSERT INTO turn VALUES (2, 12); UPDATE turn SET b = 0 WHERE a = 2 LIMIT 1; \
         DELETE FROM turn WHERE a = 1",
    )
    .await;
    wait_table(bj, "turn").await;
    wait_rows(bj, "SELECT CONCAT(a, '|', b) FROM shop.turn ORDER BY b", &["2|0", "2|12"]).await;

    // These updates fit the unique key only in their order.
    sh.execute(
        "USE shop; CREATE TABLE place (u INT UNIQUE); INSERT INTO place VALUES (1), (2), (3); \
         UPDATE place SET u = u + 1 ORDER BY u DESC",
    )
    .await;
    wait_table(bj, "place").await;
    wait_rows(bj, "SELECT u FROM shop.place ORDER BY u", &["2", "3", "4"]).await;
}

/// The relay's table is still empty when the copy to the third site is planned.
#[tokio::test]
async fn a_chain_copies_rows_to_its_end_and_deletes_many_only_after_approval() {
    let start = |id| Server::start(ServerOptions::of(Flavour::MariaDb, id));
    let (sh, bj, gz) = tokio::join!(start(11), start(12), start(13));
    for server in [&sh, &bj, &gz] {
        server
            .execute("CREATE DATABASE shop; USE shop; CREATE TABLE log (v INT); CREATE TABLE old (v INT)")
            .await;
    }
    sh.execute("INSERT INTO shop.log VALUES (1), (1), (2); INSERT INTO shop.old VALUES (3), (-3)").await;
    gz.execute("INSERT INTO shop.old VALUES (7), (7)").await;
    let channels = format!(
        "[channels.first]\nfrom = 'sh.main'\nto = 'bj.main'\ntables = ['shop.*']\n{COPY}\
         [channels.orders]\nfrom = 'bj.main'\nto = 'gz.main'\ntables = ['shop.*']\n{COPY}"
    );
    let mut deployment = Deployment::new(&["sh", "bj", "gz"], &[&sh, &bj, &gz], "", &channels);
    deployment.start_all().await;
    wait_rows(&gz, "SELECT v FROM shop.log ORDER BY v", &["1", "1", "2"]).await;
    waits_for(&deployment, "\"needs_approval\":true").await;
    // The rows that bj.main was filled with may have been relayed already, but nothing is deleted yet.
    assert_eq!(gz.text("SELECT v FROM shop.old WHERE v NOT IN (3, -3)").await, ["7", "7"]);
    approve(&deployment).await;
    wait_rows(&gz, "SELECT v FROM shop.old ORDER BY v", &["-3", "3"]).await;
}

async fn without_the_replay_privilege_a_change_finds_exactly_its_row(flavour: Flavour) {
    let reading = if flavour.is_mariadb() { "BINLOG MONITOR, SLAVE MONITOR" } else { "REPLICATION CLIENT" };
    let account = format!(
        "CREATE USER weft@'%' IDENTIFIED BY 'p'; GRANT REPLICATION SLAVE, {reading} ON *.* TO weft@'%'; \
         GRANT ALL ON weft.* TO weft@'%'; GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO weft@'%'"
    );
    let channel = format!("{}{COPY}", crate::pair::ONE_WAY);
    let mut pair = Pair::servers_of([flavour; 2], &format!("{ALIKE}; {account}"), "", &channel).await;
    pair.sh.execute(ALIKE_ROWS).await;
    edit(&pair.deployment, "//root@", "//weft:p@");
    pair.deployment.accept(&["grant-replay"]);
    pair.deployment.start_all().await;
    ended(&pair.deployment).await;
    pair.sh.execute(ALIKE_CHANGES).await;
    wait_same(&pair, ALIKE_READ).await;
    // Weft creates this table only with the first mark.
    pair.bj.execute(UNVERIFIED.create).await;
    let marks = "SELECT COUNT(*) FROM weft.unverified WHERE table_name = 'alike'";
    assert_eq!(pair.bj.text(marks).await, ["0"]);

    // An update of a row that the target has lost brings the row back, but the table is in doubt.
    pair.bj.execute("DELETE FROM shop.alike WHERE n IN (2, 3)").await;
    pair.sh.execute("UPDATE shop.alike SET n = 4 WHERE n = 2").await;
    wait_rows(&pair.bj, "SELECT HEX(t) FROM shop.alike WHERE n = 4", &["41"]).await;
    assert_ne!(pair.bj.text(marks).await, ["0"]);
}

async fn two_ways_inserts_arrive_once_a_delete_holds_the_table_and_the_printed_key_fixes_it(
    flavour: Flavour,
) {
    let mut pair =
        Pair::servers_of([flavour; 2], &format!("{TABLES}; CREATE TABLE log (v INT)"), "", TWO_WAYS).await;
    for (server, offset) in [(&pair.sh, 1), (&pair.bj, 2)] {
        server
            .execute(&format!(
                "SET GLOBAL auto_increment_increment = 2, GLOBAL auto_increment_offset = {offset}"
            ))
            .await;
    }
    let found = weft(&pair.deployment, "check", 0).await;
    let fix = found
        .lines()
        .find(|line| line.contains("[no-primary-key]"))
        .and_then(|line| line.split_once("fix: "));
    let statement = fix.and_then(|(_, fix)| fix.split("; ").next()).expect("it is printed").to_owned();
    pair.deployment.start_all().await;
    let inserts = "INSERT INTO shop.log VALUES (1), (1); ".repeat(25);
    for node in [SH, BJ] {
        tokio::join!(pair.sh.execute(&inserts), pair.bj.execute(&inserts));
        pair.deployment.kill9(node);
        pair.deployment.start(node);
        pair.deployment.wait_ready(node).await;
    }
    let Pair { sh, bj, deployment } = &pair;
    let count = "SELECT COUNT(*) FROM shop.log";
    // An insert that came back would be ahead of these.
    assert_goes_on(sh, bj).await;
    assert_goes_on(bj, sh).await;
    for server in [sh, bj] {
        wait_rows(server, count, &["200"]).await;
    }

    // A doubtful failover leaves this behind: a repeated insert, which is not sent back, and a mark for all tables.
    bj.execute(UNVERIFIED.create).await;
    bj.execute(
        "SET sql_log_bin = 0; INSERT INTO shop.log VALUES (1); \
         INSERT INTO weft.unverified (instance, channel, table_schema, table_name, cause, since, marked, different) \
         VALUES ('bj.main', 'orders', '', '', 'applied_twice', 1, 1, 0)",
    )
    .await;
    wait_rows(bj, "SELECT table_name FROM weft.unverified WHERE cause = 'difference'", &["log"]).await;
    bj.execute("SET sql_log_bin = 0; DELETE FROM shop.log LIMIT 1").await;

    sh.execute("INSERT INTO shop.log VALUES (2); DELETE FROM shop.log WHERE v = 1 LIMIT 1; UPDATE shop.log SET v = 3 LIMIT 5").await;
    assert_says(&wait_held(deployment, "bj.main", "no primary key").await.why, &[statement.as_str()]);
    assert_goes_on(sh, bj).await;
    wait_rows(bj, count, &["201"]).await;

    let (with, without) = ("['shop.*']", "['shop.*', '!shop.log']");
    edit(deployment, with, without);
    weft(deployment, "apply", 0).await;
    sh.execute(&statement).await;
    bj.execute("DROP TABLE shop.log").await;
    assert_goes_on(sh, bj).await;
    assert_goes_on(bj, sh).await;
    wait_rows(bj, "SELECT COUNT(*) FROM weft.line", &["0"]).await;
    edit(deployment, without, with);
    weft(deployment, "apply", 0).await;
    weft(deployment, "copy start orders --to bj.main --table shop.log", 0).await;
    ended(deployment).await;
    // The application's statements are the same as before.
    sh.execute("INSERT INTO shop.log VALUES (4); DELETE FROM shop.log WHERE v = 1").await;
    bj.execute("INSERT INTO shop.log VALUES (4); UPDATE shop.log SET v = 5 WHERE v = 3").await;
    for server in [sh, bj] {
        wait_rows(server, "SELECT * FROM shop.log ORDER BY v", &["2", "4", "4", "5", "5", "5", "5", "5"])
            .await;
    }
}

async fn a_not_null_unique_key_identifies_rows_in_copies_conflicts_and_repairs(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], &format!("{TWO_WAYS}{COPY}batch_rows_max = 2\n")).await;
    // The server promotes the first key, which is not the first by name.
    pair.sh
        .execute(
            "CREATE DATABASE shop; CREATE TABLE shop.link (a INT NOT NULL, b VARBINARY(9) NOT NULL, v INT, \
             UNIQUE KEY z (b, a), UNIQUE KEY y (a, b)); \
             INSERT INTO shop.link VALUES (1, 'p', 0), (2, 'p', 0), (1, 'q', 0), (2, 'q', 0), (3, 'a', 0)",
        )
        .await;
    assert!(!weft(&pair.deployment, "check", 0).await.contains("[no-primary-key]"));
    pair.deployment.start_all().await;
    ended(&pair.deployment).await;
    let Pair { sh, bj, deployment } = &pair;
    let read = "SELECT CONCAT_WS('|', a, b, v) FROM shop.link ORDER BY b, a";

    both(&pair, "pause").await;
    sh.execute("INSERT INTO shop.link VALUES (9, 'x', 1); UPDATE shop.link SET v = 1 WHERE a = 3").await;
    bj.execute("DO SLEEP(1.1)").await;
    bj.execute("INSERT INTO shop.link VALUES (9, 'x', 2); DELETE FROM shop.link WHERE a = 3").await;
    both(&pair, "resume").await;
    let rows = ["1|p|0", "2|p|0", "1|q|0", "2|q|0", "9|x|2"];
    for server in [sh, bj] {
        wait_rows(server, read, &rows).await;
    }
    assert_says(&weft(deployment, "conflicts list sh.main", 0).await, &["shop.link", "a = 9"]);

    bj.execute("SET sql_log_bin = 0; UPDATE shop.link SET v = 7 WHERE a = 2 AND b = 'q'").await;
    assert_says(&weft(deployment, "verify", 1).await, &["key (b = 71, a = 2)"]);
    weft(deployment, "repair orders --right sh.main --apply", 0).await;
    assert_eq!(bj.text(read).await, rows);
}
