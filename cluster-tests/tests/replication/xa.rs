//! Tests XA transactions. Their rows are logged at XA PREPARE but take effect at XA COMMIT, which may come
//! much later, from another session, or after crashes.

use cluster_tests::nodes::{run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, insert_many, wait_rows};
use crate::refill::purge;
use crate::start_over_dump::{begin_at, check};

on_both_flavours! {
    xa_transactions_arrive_with_their_commit_among_others_and_both_ways
    what_was_prepared_before_the_node_died_commits_after_it_or_while_it_is_down
    what_was_prepared_before_the_server_died_commits_after_it
    a_large_xa_transaction_arrives_whole_though_the_node_died_before_its_commit
    what_was_prepared_before_the_place_of_a_start_arrives_with_its_commit
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))";

/// Leaves a prepared transaction behind; the session that began it has ended: until then no other
/// session can end the transaction (`XAER_NOTA`), and a server is still closing a session after its client.
pub async fn prepare(server: &Server, xid: &str, change: &str) {
    let mut conn = server.conn().await;
    let session = conn.id();
    let sql = format!("USE shop; XA START {xid}; {change}; XA END {xid}; XA PREPARE {xid}");
    for statement in sql.split("; ") {
        conn.query_drop(statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
    conn.disconnect().await.expect("the connection that just answered closes");
    let sessions = format!("SELECT COUNT(*) FROM information_schema.processlist WHERE id = {session}");
    wait_rows(server, &sessions, &["0"]).await;
}

/// Waits until what is written now has arrived: everything before it has passed too.
async fn passed(from: &Server, to: &Server, id: u32) {
    from.execute(&format!("INSERT INTO shop.t VALUES ({id}, 'behind')")).await;
    wait_rows(to, &format!("SELECT v FROM shop.t WHERE id = {id}"), &["behind"]).await;
}

const ROWS: &str = "SELECT * FROM shop.t ORDER BY id";

async fn rows(server: &Server) -> Vec<String> {
    server.text(ROWS).await
}

async fn xa_transactions_arrive_with_their_commit_among_others_and_both_ways(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLE, BOTH_WAYS).await;
    prepare(&pair.sh, "'a'", "INSERT INTO t VALUES (1, 'a')").await;
    prepare(&pair.sh, "'b','branch',5", "INSERT INTO t VALUES (2, 'b')").await;
    prepare(&pair.sh, "'c'", "INSERT INTO t VALUES (3, 'c')").await;
    passed(&pair.sh, &pair.bj, 10).await;
    assert_eq!(rows(&pair.bj).await, ["10|behind"], "nothing prepared is seen");
    pair.sh.execute("XA ROLLBACK 'b','branch',5; FLUSH BINARY LOGS; XA COMMIT 'c'").await;
    passed(&pair.sh, &pair.bj, 11).await;
    // What is independent of it may pass a commit.
    wait_rows(&pair.bj, ROWS, &["3|c", "10|behind", "11|behind"]).await;
    // The name is free again.
    prepare(&pair.sh, "'c'", "UPDATE t SET v = 'again' WHERE id = 3").await;
    pair.sh.execute("XA COMMIT 'c'; XA COMMIT 'a'").await;
    pair.sh
        .execute("USE shop; XA START 'd'; INSERT INTO t VALUES (4, 'd'); XA END 'd'; XA COMMIT 'd' ONE PHASE")
        .await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    // What came is changed by an XA transaction of the other site.
    prepare(&pair.bj, "'a'", "UPDATE t SET v = 'bj' WHERE id < 4; DELETE FROM t WHERE id = 4").await;
    pair.bj.execute("XA COMMIT 'a'").await;
    passed(&pair.bj, &pair.sh, 12).await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, ROWS, &["1|bj", "3|bj", "10|behind", "11|behind", "12|behind"]).await;
    }
    for (at, from) in [(BJ, "sh.main"), (SH, "bj.main")] {
        let direction = pair.deployment.direction(at, "orders", from).await.expect("it runs");
        assert_eq!(direction.conflicts, 0, "{direction:?}");
    }
}

/// The row is written at the other site while the transaction is prepared: by the time of its commit it
/// is the later one, though its rows are older.
#[tokio::test]
async fn an_xa_transaction_is_as_late_as_its_commit() {
    let pair = Pair::start(TABLE, BOTH_WAYS).await;
    passed(&pair.sh, &pair.bj, 1).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    prepare(&pair.sh, "'a'", "UPDATE t SET v = 'prepared' WHERE id = 1").await;
    pair.bj.execute("UPDATE shop.t SET v = 'between' WHERE id = 1").await;
    // Versions have whole seconds, so the next write must be in a later second.
    tokio::time::sleep(std::time::Duration::from_millis(2_100)).await;
    pair.sh.execute("XA COMMIT 'a'").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    passed(&pair.bj, &pair.sh, 2).await;
    passed(&pair.sh, &pair.bj, 3).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(rows(&pair.bj).await[0], "1|prepared");
}

async fn what_was_prepared_before_the_node_died_commits_after_it_or_while_it_is_down(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], TABLE, ONE_WAY).await;
    prepare(&pair.sh, "'early'", "INSERT INTO t VALUES (1, 'early')").await;
    pair.sh.execute("FLUSH BINARY LOGS; FLUSH BINARY LOGS").await;
    prepare(&pair.sh, "'late'", "INSERT INTO t VALUES (2, 'late')").await;
    prepare(&pair.sh, "'void'", "INSERT INTO t VALUES (3, 'void')").await;
    passed(&pair.sh, &pair.bj, 10).await;
    pair.sh.execute("FLUSH BINARY LOGS").await;
    passed(&pair.sh, &pair.bj, 11).await;
    pair.deployment.kill9(SH);
    pair.sh.execute("XA COMMIT 'late'").await;
    pair.deployment.start(SH);
    passed(&pair.sh, &pair.bj, 12).await;
    wait_rows(&pair.bj, ROWS, &["2|late", "10|behind", "11|behind", "12|behind"]).await;
    pair.deployment.kill9(SH);
    pair.deployment.start(SH);
    passed(&pair.sh, &pair.bj, 13).await;
    pair.sh.execute("XA ROLLBACK 'void'; XA COMMIT 'early'").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(rows(&pair.bj).await[..2], ["1|early", "2|late"]);
    pair.counted(BJ, "orders", |now| (now.transactions_applied, now.conflicts) == (6, 0)).await;
}

async fn what_was_prepared_before_the_server_died_commits_after_it(flavour: Flavour) {
    let mut pair = Pair::servers_of([flavour; 2], TABLE, "", BOTH_WAYS).await;
    pair.sh.execute("SET GLOBAL sync_binlog = 1, innodb_flush_log_at_trx_commit = 1").await;
    pair.deployment.start_all().await;
    prepare(&pair.sh, "'a'", "INSERT INTO t VALUES (1, 'a')").await;
    prepare(&pair.sh, "'b'", "INSERT INTO t VALUES (2, 'b')").await;
    passed(&pair.sh, &pair.bj, 10).await;
    pair.sh.kill9();
    pair.sh.restart().await;
    pair.sh.execute("XA COMMIT 'a'; XA ROLLBACK 'b'").await;
    passed(&pair.sh, &pair.bj, 11).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(rows(&pair.bj).await, ["1|a", "10|behind", "11|behind"]);
}

#[tokio::test]
async fn what_was_prepared_before_weft_came_arrives_though_other_formats_were_logged_before() {
    let mut pair = Pair::servers(TABLE, "", ONE_WAY).await;
    pair.sh
        .execute("SET binlog_format = STATEMENT; INSERT INTO shop.t VALUES (9, 'text'); DELETE FROM shop.t")
        .await;
    prepare(&pair.sh, "'a'", "INSERT INTO t VALUES (1, 'a')").await;
    pair.sh.execute("SET binlog_format = STATEMENT; INSERT INTO shop.t VALUES (9, 'text'); DELETE FROM shop.t WHERE id = 9").await;
    pair.deployment.start_all().await;
    passed(&pair.sh, &pair.bj, 10).await;
    pair.sh.execute("XA COMMIT 'a'").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(rows(&pair.bj).await, ["1|a", "10|behind"]);
}

#[tokio::test]
async fn rows_that_were_purged_before_their_commit_stop_the_direction_with_the_name() {
    let mut pair = Pair::start(TABLE, ONE_WAY).await;
    prepare(&pair.sh, "'gone'", "INSERT INTO t VALUES (1, 'gone')").await;
    pair.sh.execute("FLUSH BINARY LOGS").await;
    passed(&pair.sh, &pair.bj, 10).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    purge(&pair.sh).await;
    pair.deployment.start(SH);
    passed(&pair.sh, &pair.bj, 11).await;
    pair.sh.execute("XA COMMIT 'gone'").await;
    pair.stop(StopCode::ChangesLost, &["XA COMMIT X'676f6e65',X'',1 at binlog.000002:", "weft copy start"])
        .await;
    let direction = pair.deployment.direction(BJ, "orders", "sh.main").await.expect("it answers");
    assert_eq!(direction.state, ChannelState::Stopped);
    crate::copy::weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
}

async fn a_large_xa_transaction_arrives_whole_though_the_node_died_before_its_commit(flavour: Flavour) {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(400))";
    let mut pair = Pair::of([flavour; 2], table, BOTH_WAYS).await;
    prepare(&pair.sh, "'large'", &insert_many(flavour, "t", "seq, REPEAT('x', 400)", 20_000)).await;
    passed(&pair.sh, &pair.bj, 100_000).await;
    assert_eq!(pair.bj.query::<u64>("SELECT COUNT(*) FROM shop.t").await, [1]);
    pair.deployment.kill9(SH);
    pair.deployment.start(SH);
    passed(&pair.sh, &pair.bj, 100_001).await;
    pair.sh.execute("XA COMMIT 'large'").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(pair.bj.query::<u64>("SELECT COUNT(*) FROM shop.t").await, [20_002]);
    let config = pair.deployment.config();
    let (status, out, err) = run_program(&["verify", "--config", &config.display().to_string()]);
    assert_eq!(status, Some(0), "{out}{err}");
}

/// A dump does not have the rows of a prepared transaction, and lies behind them in the binlog.
async fn what_was_prepared_before_the_place_of_a_start_arrives_with_its_commit(flavour: Flavour) {
    let mut pair = Pair::servers_of([flavour; 2], TABLE, "", ONE_WAY).await;
    let row = "INSERT INTO shop.t VALUES (1, 'dumped')";
    pair.sh.execute(row).await;
    prepare(&pair.sh, "'early'", "INSERT INTO t VALUES (2, 'early')").await;
    pair.sh.execute("FLUSH BINARY LOGS").await;
    prepare(&pair.sh, "'late'", "UPDATE t SET v = 'late' WHERE id = 1").await;
    prepare(&pair.sh, "'void'", "INSERT INTO t VALUES (3, 'void')").await;
    pair.bj.execute(row).await;
    let (file, position) = pair.sh.binlog_position().await;
    begin_at(&pair, &format!("{{ \"sh.main\" = \"file:{file}:{position}\" }}"));
    assert_eq!(check(&pair), (Some(0), String::new()));
    pair.sh.execute("XA COMMIT 'late'").await;
    pair.deployment.start_all().await;
    passed(&pair.sh, &pair.bj, 10).await;
    wait_rows(&pair.bj, ROWS, &["1|late", "10|behind"]).await;
    pair.sh.execute("XA ROLLBACK 'void'; XA COMMIT 'early'").await;
    wait_rows(&pair.bj, ROWS, &["1|late", "2|early", "10|behind"]).await;
}
