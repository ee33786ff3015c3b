//! Tests directions that need changes which have left the source node's event buffer, and must be read from
//! the binlog again.

use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE, wait_equal};
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_metric, wait_rows};

/// What [`terminate_during_heartbeat`] needs of the instance.
pub const QUICK_HEARTBEAT: &str = "heartbeat = '100ms'";

/// A pair whose direction stands still while the buffer of its source's node drops what it has not
/// seen yet.
async fn left_behind() -> Pair {
    left_behind_with(ONE_WAY).await
}

/// The same with this channel.
async fn left_behind_with(channel: &str) -> Pair {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20)); CREATE DATABASE bulk; CREATE TABLE bulk.b (id INT \
                  PRIMARY KEY, v LONGBLOB)";
    let small = "buffer = \"256MiB\"\nsegment = \"16MiB\"";
    // What fills the buffer goes to a site whose node never runs.
    let bulk =
        "[channels.bulk]\nfrom = \"sh.main\"\nto = \"gz.main\"\nconflict = \"none\"\ntables = [\"bulk.*\"]\n";
    let Pair { sh, bj, .. } = Pair::servers(create, "", ONE_WAY).await;
    let gz = Server::start(ServerOptions::new(13)).await;
    let channels = format!("{channel}{bulk}");
    let deployment = Deployment::new(&["sh", "bj", "gz"], &[&sh, &bj, &gz], small, &channels);
    let mut pair = Pair { sh, bj, deployment };
    pair.deployment.start(SH);
    pair.deployment.start(BJ);
    pair.deployment.wait_ready(SH).await;
    pair.deployment.wait_ready(BJ).await;
    if channel != ONE_WAY {
        pair.bj.execute("INSERT INTO shop.t VALUES (3, 'bj')").await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    }
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 'seen')").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;

    pair.deployment.kill9(BJ);
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 'while it is down')").await;
    pair.sh.execute("UPDATE shop.t SET v = 'sh' WHERE id = 3").await;
    for id in 0..17 {
        pair.sh.execute(&format!("INSERT INTO bulk.b VALUES ({id}, REPEAT('{}', 16000000))", id % 7)).await;
    }
    pair.sh.execute("UPDATE shop.t SET v = 'changed' WHERE id = 2").await;
    let newest = wait_captured(&pair.deployment, &pair.sh).await;
    wait_until(PATIENCE, "the buffer has given up its beginning", async || {
        let oldest = source(&pair.deployment, SH).await.oldest_scn.expect("it holds something");
        let has = oldest < newest && oldest.as_str() > "00001-0000000001-000000010000000";
        if has { Ok(()) } else { Err(format!("{oldest} {newest}")) }
    })
    .await;
    pair
}

/// Purges all binlog files but the one being written.
pub async fn purge(server: &Server) {
    let last = server.binlog_position().await.0;
    // The server keeps a file while somebody reads it, or went without its notice.
    wait_until(PATIENCE, "the binlog is purged", async || {
        server.execute(&format!("PURGE BINARY LOGS TO '{last}'")).await;
        let files = server.binlog_files().await;
        if files == [last.clone()] { Ok(()) } else { Err(format!("{files:?}")) }
    })
    .await;
}

#[tokio::test]
async fn history_that_left_the_buffer_is_read_from_the_source_again() {
    let mut pair = left_behind().await;
    pair.deployment.start(BJ);
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    wait_metric(&pair.deployment, SH, "weft_link_refills_total{channel=\"orders\"}", |value| value >= 1.0)
        .await;
    // From the buffer again, and live.
    pair.sh.execute("INSERT INTO shop.t VALUES (100, 'live')").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
}

/// What an update was made upon is not read again with it. The row that was there seemed to have met it, and came back
/// where a rule prefers its site.
#[tokio::test]
async fn an_update_that_is_read_again_has_met_nobody() {
    let rule = "conflict = \"site-priority\"\nsite_priority = [\"bj\", \"sh\"]\ndecides = \"bj\"\n";
    let mut pair = left_behind_with(&format!("{BOTH_WAYS}{rule}")).await;
    pair.deployment.start(BJ);
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|seen", "2|changed", "3|sh"]).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(pair.bj.text("SELECT verdict, ruling FROM weft.conflict").await, [""; 0]);
}

#[tokio::test]
async fn history_that_left_both_buffer_and_binlog_stops_the_channel() {
    let mut pair = left_behind().await;
    pair.sh.execute("FLUSH BINARY LOGS; INSERT INTO shop.t VALUES (3, 'behind the gap')").await;
    wait_captured(&pair.deployment, &pair.sh).await;
    purge(&pair.sh).await;
    pair.deployment.start(BJ);
    pair.stop(StopCode::BufferOverrun, &["purged", "weft copy start"]).await;
    assert_eq!(pair.bj.text("SELECT * FROM shop.t").await, ["1|seen"], "nothing behind the gap was applied");
    crate::copy::weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
}

#[tokio::test]
async fn a_binlog_that_was_purged_before_it_was_captured_stops_the_channel() {
    let mut pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)", ONE_WAY).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh.execute("INSERT INTO shop.t VALUES (2); FLUSH BINARY LOGS; INSERT INTO shop.t VALUES (3)").await;
    purge(&pair.sh).await;
    pair.deployment.start(SH);
    pair.stop(StopCode::BinlogPurged, &["weft copy start"]).await;
    let rows: Vec<u64> = pair.bj.query("SELECT id FROM shop.t").await;
    assert_eq!(rows, [1], "nothing behind the gap was applied");
    assert_eq!(
        pair.deployment.direction(BJ, "orders", "sh.main").await.map(|one| one.state),
        Ok(ChannelState::Stopped)
    );
    // What the alert WeftChannelStopped looks at.
    let stopped =
        "weft_channel_state{channel=\"orders\",source=\"sh.main\",target=\"bj.main\",state=\"stopped\"}";
    wait_metric(&pair.deployment, BJ, stopped, |value| value == 1.0).await;
}

/// All was equal; the nodes were stopped, and the binlog was flushed and purged. Nothing was lost.
#[tokio::test]
async fn a_binlog_that_was_purged_after_it_was_captured_is_gone_on_behind_by_gtid() {
    for flavour in [Flavour::MariaDb, Flavour::MySql] {
        if !flavour.is_there("a_binlog_that_was_purged_after_it_was_captured_is_gone_on_behind_by_gtid") {
            continue;
        }
        let create = "CREATE TABLE t (id INT PRIMARY KEY)";
        let mut pair = Pair::servers_of([flavour; 2], create, QUICK_HEARTBEAT, BOTH_WAYS).await;
        pair.deployment.start_all().await;
        pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
        pair.bj.execute("INSERT INTO shop.t VALUES (2)").await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
        for (site, server) in [(SH, &pair.sh), (BJ, &pair.bj)] {
            terminate_during_heartbeat(&mut pair.deployment, site, server).await;
        }
        for (server, id) in [(&pair.sh, 3), (&pair.bj, 4)] {
            server.execute("FLUSH BINARY LOGS; FLUSH BINARY LOGS").await;
            purge(server).await;
            server.execute(&format!("INSERT INTO shop.t VALUES ({id})")).await;
        }
        pair.deployment.start_all().await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
        assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.t").await, ["4"]);
        // The next start finds its place in the files again.
        assert_eq!(pair.deployment.terminate(SH), Some(0));
        pair.sh.execute("INSERT INTO shop.t VALUES (5)").await;
        pair.deployment.start(SH);
        wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    }
}

/// Tells the node to end while a heartbeat of its own is under way, which commits later.
pub async fn terminate_during_heartbeat(deployment: &mut Deployment, node: usize, server: &Server) {
    let mut holder = server.conn().await;
    holder.query_drop("BEGIN; SELECT * FROM weft.heartbeat FOR UPDATE").await.expect("it answers");
    let holding = tokio::spawn(async move { holder.query_drop("DO SLEEP(1); ROLLBACK").await });
    tokio::time::sleep(Duration::from_millis(400)).await;
    assert_eq!(deployment.terminate(node), Some(0));
    holding.await.expect("no panic").expect("it answers");
}

async fn source(deployment: &Deployment, site: usize) -> weft_actors::status::SourceStatus {
    let report = deployment.status(site).await.expect("the node answers");
    let instance = format!("{}.main", deployment.sites[site].name);
    report.sources.into_iter().find(|source| source.instance == instance).expect("it captures its instance")
}

/// Waits until the node of sh has everything that is in the server's binlog now; its newest SCN.
pub async fn wait_captured(deployment: &Deployment, server: &Server) -> String {
    wait_captured_at(deployment, SH, server).await
}

/// The same for the node of any site.
async fn wait_captured_at(deployment: &Deployment, site: usize, server: &Server) -> String {
    let (name, position) = server.binlog_position().await;
    wait_until(PATIENCE, "capture has caught up", async || {
        let source = source(deployment, site).await;
        let file = source.file.unwrap_or_default();
        let read: u64 = file.rsplit(':').next().and_then(|text| text.parse().ok()).unwrap_or(0);
        if file.starts_with(&name) && read >= position {
            Ok(source.scn.unwrap_or_default())
        } else {
            Err(format!("{read} of {position}"))
        }
    })
    .await
}
