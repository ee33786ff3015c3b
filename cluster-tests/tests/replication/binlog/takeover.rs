//! Tests what clients and operators see when the archive moves to another node, or to another primary.

use cluster_tests::nodes::{PATIENCE, has_small_disks};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;

use super::site::{BINLOG, Site, attach, options, primary, wait_replicated, with_standby};
use super::wire::RawClient;
use crate::switch::promote;

on_both_flavours! {
    the_server_id_stays_after_a_promotion_and_the_old_primary_can_attach
    behind_is_measured_from_the_database_and_another_node_takes_over_from_a_full_disk
}

const DISK_MIB: u32 = 200;

async fn the_server_id_stays_after_a_promotion_and_the_old_primary_can_attach(flavour: Flavour) {
    let (first, second) = with_standby(flavour).await;
    let mut site = Site::new(1, &[&first, &second], "", BINLOG);
    site.nodes.start_all().await;
    site.wait_archived(0, &first).await;
    first.execute("SET GLOBAL read_only = ON").await;
    wait_replicated(&first, &second).await;
    promote(&second).await;
    second.execute("INSERT INTO shop.t VALUES (1, 'second'); FLUSH BINARY LOGS").await;
    site.wait_archived(0, &second).await;
    site.nodes.kill9(0);
    site.nodes.start(0);
    site.nodes.wait_ready(0).await;
    let mut client = RawClient::connect(site.port(0));
    assert_eq!(client.query("SELECT @@server_id as server_id"), Ok(vec!["11".to_owned()]));
    assert!(client.query("SHOW VARIABLES LIKE 'server_id'").is_ok_and(|rows| rows.concat().ends_with("11")));

    if flavour.is_mariadb() {
        first.execute("SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos").await;
    }
    attach(&first, site.port(0), true).await;
    wait_replicated(&second, &first).await;
}

/// Until the client's line in `weft instance replicas` has these words.
async fn wait_shown(site: &Site, node: usize, words: &str) {
    wait_until(PATIENCE, words, async || {
        let shown = String::from_utf8_lossy(&site.instance(node, &["replicas", "sh.main"])).into_owned();
        shown.lines().any(|line| line.contains(" repl ") && line.contains(words)).then_some(()).ok_or(shown)
    })
    .await;
}

async fn behind_is_measured_from_the_database_and_another_node_takes_over_from_a_full_disk(flavour: Flavour) {
    if !has_small_disks("the full disk of the node that fills the archive") {
        return;
    }
    let (mut server, replica) =
        tokio::join!(primary(options(flavour, 11)), Server::start(options(flavour, 21)));
    let mut site = Site::new(3, &[&server], "", BINLOG);
    (0..3).for_each(|node| site.nodes.start_on_small_disk(node, DISK_MIB));
    for node in 0..3 {
        site.nodes.wait_ready(node).await;
        site.wait_archived(node, &server).await;
    }
    let full = site.serving(0, None).await;
    let (follower, third) = ((full + 1) % 3, (full + 2) % 3);
    attach(&replica, site.port(follower), false).await;
    wait_shown(&site, follower, " nothing ").await;

    // Too little to fill a segment of the event buffer, so only the archive notices the full disk.
    let write = async |from: u32| {
        let rows = Vec::from_iter((from..from + 2_000).map(|id| format!("({id}, 'some twenty letters')")));
        server.execute(&format!("INSERT INTO shop.t VALUES {}", rows.join(","))).await;
    };
    let _filled = site.nodes.fill_disk(full);
    write(0).await;
    site.serving(follower, Some(full)).await;
    wait_replicated(&server, &replica).await;
    wait_shown(&site, follower, " nothing ").await;

    // The replica's own node stops too. It has sent all that it has, and the database has more.
    let filled = site.nodes.fill_disk(follower);
    write(2_000).await;
    site.wait_archived(third, &server).await;
    wait_until(PATIENCE, "the replica is shown behind", async || {
        let replicas = site.archive(follower).await?.replicas;
        let is_behind = replicas.iter().any(|one| one.is_behind_known && one.behind_bytes > 40_000);
        is_behind.then_some(()).ok_or_else(|| format!("{replicas:?}"))
    })
    .await;
    drop(filled);
    wait_replicated(&server, &replica).await;

    server.kill9();
    wait_shown(&site, follower, " unknown").await;
}
