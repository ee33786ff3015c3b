//! Tests the advice for Weft's own tables when they are altered or damaged, or when their rows are not logged
//! in full.

use std::time::Duration;

use cluster_tests::nodes::{AnyGap, PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, kill_sessions};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use crate::copy::{ended, waits_for, weft};
use crate::ddl::support::wait_held;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};
use crate::statements::command;

on_both_flavours! {
    a_server_that_logged_minimal_rows_for_a_while_is_captured_on
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT)";

/// Weft's own sessions took the setting, and their first heartbeat or mark stopped the capture for good.
async fn a_server_that_logged_minimal_rows_for_a_while_is_captured_on(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLE, BOTH_WAYS).await;
    let mut operator = pair.bj.conn().await;
    operator.query_drop("SET GLOBAL binlog_row_image = MINIMAL").await.expect("it may");
    kill_sessions(&mut operator, "root").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    let advice = "SET GLOBAL binlog_row_image = FULL";
    pair.stop(StopCode::ServerSetting, &["bj.main", advice]).await;
    wait_heartbeat(&pair.bj).await;
    // It writes no mark, and so need not wait.
    command(&pair, "conflicts list bj.main");
    operator.query_drop(advice).await.expect("it may");
    operator.query_drop("INSERT INTO shop.t VALUES (2, 2)").await.expect("it may");
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT id FROM shop.t ORDER BY id", &["1", "2"]).await;
    }
    // Time enough for a lag to show, were heartbeats still not read.
    tokio::time::sleep(Duration::from_secs(3)).await;
    wait_until(PATIENCE, "heartbeats of bj arrive again", async || {
        let now = pair.deployment.direction(SH, "orders", "bj.main").await?;
        if now.lag_ms.is_some_and(|lag| lag < 2_500) { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
}

/// Waits until one more is written.
async fn wait_heartbeat(server: &Server) {
    let mut conn = server.conn().await;
    let mut newest =
        async || conn.query_first::<u64, _>("SELECT IFNULL(MAX(written), 0) FROM weft.heartbeat").await;
    let before = newest().await.expect("it is there");
    wait_until(PATIENCE, "a heartbeat", async || {
        let now = newest().await.map_err(|error| error.to_string())?;
        if now > before { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
}

#[tokio::test]
async fn what_is_advised_of_own_tables_that_were_altered_ends_the_stop() {
    let mut pair = Pair::start(TABLE, ONE_WAY).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh
        .execute("ALTER TABLE weft.start RENAME COLUMN channel TO other; INSERT INTO shop.t VALUES (1, 1)")
        .await;
    pair.deployment.start(SH);
    pair.stop(StopCode::WeftSchema, &["weft check --print-schema"]).await;
    pair.sh.execute("ALTER TABLE weft.start RENAME COLUMN other TO channel").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;

    pair.sh.execute("ALTER TABLE weft.heartbeat MODIFY written VARCHAR(30) NOT NULL").await;
    pair.stop(StopCode::ChangesLost, &["weft.heartbeat", "weft check --print-schema"]).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 2); ALTER TABLE weft.heartbeat MODIFY written BIGINT UNSIGNED NOT NULL").await;
    command(&pair, "copy start orders --to bj.main");
    ended(&pair.deployment).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (3, 3)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    pair.untroubled(BJ, "sh.main").await;
}

/// Only where a reason says so can a capture be told to give up: at the first of these nothing got it on.
#[tokio::test]
async fn a_capture_begins_anew_behind_a_mark_that_it_cannot_read() {
    let pair = Pair::start(TABLE, ONE_WAY).await;
    for (id, (breaks, words)) in (1..).zip([
        ("INSERT INTO weft.mark VALUES ('c', 'gz.main', 0, 1, X'04')", "a row of weft.mark cannot be read"),
        ("SET binlog_row_image = MINIMAL; UPDATE weft.mark SET epoch = 2", "without all its columns"),
        // Damage may look like a later release's work, and then there is none to upgrade to.
        ("INSERT INTO weft.mark VALUES ('c', 'gz.main', 1, 1, X'63')", "upgrade this node"),
    ]) {
        pair.sh.execute(&format!("{breaks}; INSERT INTO shop.t VALUES ({id}, 1)")).await;
        pair.stop(AnyGap, &[words]).await;
        command(&pair, "copy start orders --to bj.main");
        ended(&pair.deployment).await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
        pair.untroubled(BJ, "sh.main").await;
    }
}

/// Nodes read these rows when they start. The damage is in no binlog, as that of a disk.
async fn damage(pair: &mut Pair, site: usize, statement: &str) {
    assert_eq!(pair.deployment.terminate(site), Some(0));
    let server = if site == SH { &pair.sh } else { &pair.bj };
    server.execute(&format!("SET sql_log_bin = 0; {statement}")).await;
    pair.deployment.start(site);
}

/// Runs the statement of the reason at the target.
async fn delete_as_advised(pair: &Pair, table: &str) {
    let delete = format!("DELETE FROM {table} ");
    let reason = pair.stop(StopCode::WeftSchema, &[&delete]).await;
    let condition = reason.split_once(&delete).and_then(|(_, rest)| rest.split_once(';'));
    pair.bj.execute(&format!("{delete}{}", condition.expect("it says where").0)).await;
}

#[tokio::test]
async fn a_damaged_mark_is_deleted_as_the_reason_says() {
    let one_shard = format!("{ONE_WAY}shards = 1\n");
    let (cut, of_no_release) = ("LEFT(body, 3)", "X'63'");
    for (channel, body) in [(BOTH_WAYS, cut), (&one_shard, cut), (BOTH_WAYS, of_no_release)] {
        let mut pair = Pair::start(TABLE, channel).await;
        pair.sh.execute("INSERT INTO shop.t VALUES (1, 1); UPDATE shop.t SET v = 2").await;
        wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|2"]).await;
        damage(&mut pair, BJ, &format!("UPDATE weft.mark SET body = {body} WHERE shard = 0")).await;
        pair.sh.execute("INSERT INTO shop.t VALUES (2, 2)").await;
        delete_as_advised(&pair, "weft.mark").await;
        pair.untroubled(BJ, "sh.main").await;
        weft(&pair.deployment, "repair orders --apply", 0).await;
        wait_rows(&pair.bj, "SELECT * FROM shop.t ORDER BY id", &["1|2", "2|2"]).await;
    }
}

#[tokio::test]
async fn what_is_advised_of_a_damaged_start_line_or_copy_ends_the_stop() {
    let mut pair = Pair::start(TABLE, &format!("{ONE_WAY}ddl = 'ignore'\n")).await;
    damage(&mut pair, SH, "UPDATE weft.start SET after_scn = CONCAT('x', after_scn)").await;
    pair.stop(StopCode::WeftSchema, &["after_scn"]).await;
    pair.sh.execute("UPDATE weft.start SET after_scn = MID(after_scn, 2)").await;
    pair.untroubled(BJ, "sh.main").await;

    pair.bj.execute("ALTER TABLE shop.t MODIFY v TINYINT").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1000)").await;
    wait_held(&pair.deployment, "bj.main", "shop.t").await;
    damage(&mut pair, BJ, "UPDATE weft.line SET tables = 'x'; ALTER TABLE shop.t MODIFY v INT").await;
    pair.stop(StopCode::WeftSchema, &["weft.line", "shard 65535"]).await;
    pair.bj.execute("DELETE FROM weft.line; DELETE FROM weft.mark WHERE shard = 65535").await;
    pair.untroubled(BJ, "sh.main").await;
    command(&pair, "copy start orders --to bj.main");
    ended(&pair.deployment).await;
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|1000"]).await;

    damage(&mut pair, BJ, "UPDATE weft.copy SET body = 'x' WHERE table_name = 't'").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 2)").await;
    waits_for(&pair.deployment, "a row of weft.copy at bj.main cannot be read").await;
    pair.bj.execute("DELETE FROM weft.copy WHERE table_name = 't'").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    pair.untroubled(BJ, "sh.main").await;
}

#[tokio::test]
async fn a_damaged_credit_is_deleted_as_the_reason_says() {
    let channel = "[channels.orders]\nbetween = ['bj.main', 'sh.main']\ntables = ['shop.*']\nconflict = 'merge'\n\
                   sums = ['shop.t.n']\n";
    let mut pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL)", channel).await;
    for is_damaged in [false, true] {
        [SH, BJ].into_iter().for_each(|node| pair.deployment.kill9(node));
        for server in [&pair.sh, &pair.bj] {
            server.execute("DELETE FROM shop.t; INSERT INTO shop.t VALUES (1, 1)").await;
        }
        if is_damaged {
            // The first conflict has told the key's hash.
            pair.bj.execute("SET sql_mode = ''; REPLACE INTO weft.credit (key_hash, body) SELECT key_hash, 'x' FROM weft.conflict").await;
        }
        [SH, BJ].into_iter().for_each(|node| pair.deployment.start(node));
        if is_damaged {
            delete_as_advised(&pair, "weft.credit").await;
        } else {
            wait_rows(&pair.sh, "SELECT n FROM shop.t", &["2"]).await;
        }
        pair.untroubled(BJ, "sh.main").await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    }
}

#[tokio::test]
async fn a_source_that_has_lost_the_schema_weft_gets_it_again() {
    let mut pair = Pair::start(TABLE, ONE_WAY).await;
    damage(&mut pair, SH, "DROP DATABASE weft").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
    pair.untroubled(BJ, "sh.main").await;
}
