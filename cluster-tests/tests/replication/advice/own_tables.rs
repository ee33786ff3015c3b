//! Weft's own tables are altered, or their rows are not logged whole.

use std::time::Duration;

use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_core::stop::BEGIN_ANEW;

use super::stopped;
use crate::copy::ended;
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
    let others =
        "SELECT ID FROM information_schema.PROCESSLIST WHERE USER = 'root' AND ID <> CONNECTION_ID()";
    for id in operator.query::<u64, _>(others).await.expect("it answers") {
        // It may have ended by itself.
        let _ = operator.query_drop(format!("KILL {id}")).await;
    }
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    let advice = "SET GLOBAL binlog_row_image = FULL";
    stopped(&pair, "orders", &format!("{advice} there, it goes on by itself")).await;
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
    stopped(&pair, "orders", "give its tables the columns that weft check --print-schema prints").await;
    pair.sh.execute("ALTER TABLE weft.start RENAME COLUMN other TO channel").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;

    pair.sh.execute("ALTER TABLE weft.heartbeat MODIFY written VARCHAR(30) NOT NULL").await;
    let reason = stopped(&pair, "orders", "alter it to what weft check --print-schema prints").await;
    assert!(reason.contains(BEGIN_ANEW), "{reason}");
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 2); ALTER TABLE weft.heartbeat MODIFY written BIGINT UNSIGNED NOT NULL").await;
    command(&pair, "copy start orders --to bj.main");
    ended(&pair.deployment).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (3, 3)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    pair.untroubled(BJ, "sh.main").await;
}
