//! Tests that the status reports backlogs, and AUTO_INCREMENT values that belong to another site.

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelStatus;

use crate::copy::weft;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

on_both_flavours! {
    a_connection_that_keeps_the_old_auto_increment_step_is_reported
}

async fn wait_direction(pair: &Pair, what: &str, holds: impl Fn(&ChannelStatus) -> bool) {
    wait_until(PATIENCE, what, async || {
        let now = pair.deployment.direction(BJ, "orders", "sh.main").await?;
        if holds(&now) { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
}

#[tokio::test]
async fn the_backlog_of_a_paused_direction_or_a_held_table_is_shown_or_unknown() {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT)";
    let mut pair = Pair::start(table, &format!("{ONE_WAY}\nddl = 'replicate'\n")).await;
    let is_large =
        |now: &ChannelStatus| now.lag_bytes.is_some_and(|bytes| (100_000..150_000).contains(&bytes));
    pair.channel("pause");
    pair.sh.execute("INSERT INTO shop.t VALUES (1, REPEAT('x', 100000))").await;
    wait_direction(&pair, "the paused backlog", is_large).await;
    pair.channel("resume");
    wait_direction(&pair, "no backlog", |now| now.lag_bytes == Some(0)).await;

    pair.bj.execute("CREATE TABLE shop.u LIKE shop.t").await;
    pair.sh.execute("USE shop; RENAME TABLE t TO u; INSERT INTO u VALUES (2, REPEAT('x', 100000))").await;
    wait_direction(&pair, "the held backlog", |now| !now.held.is_empty() && is_large(now)).await;

    pair.deployment.kill9(SH);
    wait_direction(&pair, "an unknown backlog", |now| now.lag_bytes.is_none()).await;
}

async fn a_connection_that_keeps_the_old_auto_increment_step_is_reported(flavour: Flavour) {
    let table = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY)";
    let mut pair = Pair::servers_of([flavour; 2], table, "", BOTH_WAYS).await;
    let mut old = pair.sh.conn().await;
    old.query_drop("SET auto_increment_increment = 1, auto_increment_offset = 1").await.expect("it is set");
    for (server, offset) in [(&pair.sh, 1), (&pair.bj, 2)] {
        server
            .execute(&format!(
                "SET GLOBAL auto_increment_increment = 2, GLOBAL auto_increment_offset = {offset}"
            ))
            .await;
    }
    pair.deployment.start_all().await;
    pair.bj.execute("INSERT INTO shop.t VALUES ()").await;
    wait_rows(&pair.sh, "SELECT id FROM shop.t", &["2"]).await;

    old.query_drop("INSERT INTO shop.t VALUES (), ()").await.expect("it inserts");
    let warns = |now: &ChannelStatus| {
        now.reason.as_ref().is_some_and(|reason| reason.contains("value 4 into shop.t"))
    };
    wait_direction(&pair, "the warning", warns).await;
    let status = pair.deployment.status(BJ).await.expect("it answers");
    let warned = status.sources.iter().filter(|source| !source.auto_increment.is_empty());
    assert_eq!(Vec::from_iter(warned.map(|source| source.instance.as_str())), ["sh.main"]);
    assert!(weft(&pair.deployment, "status", 0).await.contains("Reconnect applications"));
}
