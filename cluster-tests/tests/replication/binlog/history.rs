//! Tests that Weft itself reads from the archive what the database has purged, or what a former primary had
//! logged.

use cluster_tests::nodes::{Deployment, PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;

use super::site::{TABLE, wait_replicated, with_standby};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_metric, wait_rows};
use crate::refill::{purge, wait_captured};
use crate::switch::{copy_directory, promote};

on_both_flavours! {
    a_site_that_was_away_gets_what_left_the_buffer_from_a_dead_primary_and_a_purged_one
    a_site_that_was_away_gets_the_first_versions_from_a_node_that_was_set_back
    capture_that_was_behind_reads_what_is_purged_from_the_archive
    a_direction_at_the_start_of_an_epoch_gets_what_left_the_buffer
}

const KEPT: &str = "[sites.sh.instances.main.binlog]\n";
const FROM_ARCHIVE: &str = "reading changes from the binlog archive";

async fn wait_archived(nodes: &Deployment, server: &Server) {
    let (name, position) = server.binlog_position().await;
    let number = name.rsplit_once('.').expect("it has a number").1;
    let has_all = |end: &str| {
        let (file, length) = end.rsplit_once(':').expect("it has a position");
        file.ends_with(number) && length.parse::<u64>().expect("a number") >= position
    };
    wait_until(PATIENCE, "the archive has everything", async || {
        let archives = nodes.status(SH).await?.archives;
        archives
            .iter()
            .any(|one| one.end.as_deref().is_some_and(has_all))
            .then_some(())
            .ok_or(format!("{archives:?}"))
    })
    .await;
}

fn name_both(nodes: &Deployment, first: &Server, second: &Server) {
    let text = std::fs::read_to_string(nodes.config()).expect("readable");
    let urls = format!("urls = {:?}", [first.url(), second.url()]);
    std::fs::write(nodes.config(), text.replace(&format!("url = \"{}\"", first.url()), &urls))
        .expect("writable");
}

async fn kill_when_all_is_read(nodes: &Deployment, first: &mut Server, second: &Server) {
    let mut lock = first.conn().await;
    mysql_async::prelude::Queryable::query_drop(&mut lock, "FLUSH TABLES WITH READ LOCK")
        .await
        .expect("it is root");
    wait_replicated(first, second).await;
    wait_captured(nodes, first).await;
    // It has a dump of its own, and nobody is led over the switch if it lacks a heartbeat that was captured.
    wait_archived(nodes, first).await;
    first.kill9();
}

/// A primary, its standby and a target, which has got a first row.
async fn with_small_buffer(flavour: Flavour) -> (Deployment, [Server; 3]) {
    let ((first, second), bj) =
        tokio::join!(with_standby(flavour), Server::start(ServerOptions::of(flavour, 12)));
    bj.execute(&format!("CREATE DATABASE shop; {TABLE}")).await;
    // What fills the buffer is read by nobody.
    first.execute("CREATE DATABASE bulk; CREATE TABLE bulk.b (id INT PRIMARY KEY, v LONGBLOB)").await;
    let more = format!("{ONE_WAY}{KEPT}[feeds.bulk]\nfrom = 'sh.main'\ntables = ['bulk.*']\n");
    let mut nodes =
        Deployment::new(&["sh", "bj"], &[&first, &bj], "buffer = '256MiB'\nsegment = '16MiB'", &more);
    name_both(&nodes, &first, &second);
    nodes.start_all().await;
    first.execute("INSERT INTO shop.t VALUES (1, 'seen')").await;
    wait_equal(&[&first, &bj], &["shop.t"]).await;

    (nodes, [first, second, bj])
}

async fn overrun_buffer(server: &Server) {
    for id in 0..17 {
        server.execute(&format!("INSERT INTO bulk.b VALUES ({id}, REPEAT('{}', 16000000))", id % 7)).await;
    }
}

async fn a_site_that_was_away_gets_what_left_the_buffer_from_a_dead_primary_and_a_purged_one(
    flavour: Flavour,
) {
    let (mut nodes, [mut first, second, bj]) = with_small_buffer(flavour).await;
    nodes.kill9(BJ);
    first
        .execute(
            "INSERT INTO shop.t VALUES (2, 'first'); FLUSH BINARY LOGS; UPDATE shop.t SET v = CONCAT(v, '!')",
        )
        .await;
    first.execute("FLUSH BINARY LOGS").await;
    kill_when_all_is_read(&nodes, &mut first, &second).await;
    promote(&second).await;
    second.execute("INSERT INTO shop.t VALUES (3, 'second'); UPDATE shop.t SET v = CONCAT(v, '?')").await;
    overrun_buffer(&second).await;
    second.execute("FLUSH BINARY LOGS; DELETE FROM shop.t WHERE id = 1").await;
    wait_captured(&nodes, &second).await;
    wait_archived(&nodes, &second).await;
    purge(&second).await;
    nodes.start(BJ);
    wait_equal(&[&second, &bj], &["shop.t"]).await;
    assert_eq!(bj.text("SELECT * FROM shop.t").await, ["2|first!?", "3|second?"]);
    assert!(nodes.log(SH).matches(FROM_ARCHIVE).count() >= 2, "once for each server");
}

/// There it stands until the first change from the promoted replica is applied. No file has that place.
async fn a_direction_at_the_start_of_an_epoch_gets_what_left_the_buffer(flavour: Flavour) {
    const START: &str = "00002-0000000000-000000000000000-0000000000";
    let (mut nodes, [mut first, second, bj]) = with_small_buffer(flavour).await;
    bj.execute("SET sql_log_bin = 0; RENAME TABLE shop.t TO shop.away").await;
    kill_when_all_is_read(&nodes, &mut first, &second).await;
    // So that no heartbeat comes before the row.
    nodes.terminate(SH);
    promote(&second).await;
    second.execute("INSERT INTO shop.t VALUES (2, 'second')").await;
    nodes.start(SH);
    wait_until(PATIENCE, "the direction stands before the row", async || {
        let channels = nodes.status(BJ).await?.channels;
        let stands =
            channels.iter().any(|one| one.stopped_at.is_some() && one.watermark.as_deref() == Some(START));
        stands.then_some(()).ok_or(format!("{channels:?}"))
    })
    .await;
    nodes.terminate(BJ);

    overrun_buffer(&second).await;
    wait_captured(&nodes, &second).await;
    bj.execute("SET sql_log_bin = 0; RENAME TABLE shop.away TO shop.t").await;
    nodes.start(BJ);
    wait_rows(&bj, "SELECT * FROM shop.t", &["1|seen", "2|second"]).await;
    let is_from_start = |line: &str| line.contains("changes from the binlog again") && line.contains(START);
    assert!(nodes.log(SH).lines().any(is_from_start), "{}", nodes.log(SH));
}

/// Two data directories take turns, as two nodes of a site do that never hear of each other.
async fn a_site_that_was_away_gets_the_first_versions_from_a_node_that_was_set_back(flavour: Flavour) {
    let ((mut first, second), bj) =
        tokio::join!(with_standby(flavour), Server::start(ServerOptions::of(flavour, 12)));
    bj.execute(&format!("CREATE DATABASE shop; {TABLE}")).await;
    let mut nodes = Deployment::new(&["sh", "bj"], &[&first, &bj], "", &format!("{BOTH_WAYS}{KEPT}"));
    name_both(&nodes, &first, &second);
    nodes.start_all().await;
    let data = nodes.sites[SH].data.clone();
    let [behind, further] = ["behind", "further"].map(|name| nodes.directory.path().join(name));
    // Where a server logs this time, the next change of the row wins only by the stamp that capture has raised.
    bj.execute("SET timestamp = UNIX_TIMESTAMP() + 300; INSERT INTO shop.t VALUES (1, 'ahead')").await;
    wait_equal(&[&first, &bj], &["shop.t"]).await;
    nodes.kill9(BJ);
    first.execute("UPDATE shop.t SET v = 'later'").await;
    wait_captured(&nodes, &first).await;
    nodes.terminate(SH);
    copy_directory(&data, &behind);
    nodes.start(SH);
    nodes.wait_ready(SH).await;
    first.execute("INSERT INTO shop.t VALUES (2, 'further')").await;
    kill_when_all_is_read(&nodes, &mut first, &second).await;
    nodes.terminate(SH);
    promote(&second).await;

    std::fs::rename(&data, &further).expect("beside it");
    std::fs::rename(&behind, &data).expect("beside it");
    nodes.start(SH);
    nodes.wait_ready(SH).await;
    wait_metric(&nodes, SH, "weft_binlog_source_switches_total", |count| count == 1.0).await;
    nodes.kill9(SH);
    std::fs::rename(&data, &behind).expect("beside it");
    std::fs::rename(&further, &data).expect("beside it");
    nodes.start(SH);
    nodes.wait_ready(SH).await;
    wait_captured(&nodes, &second).await;
    nodes.start(BJ);
    wait_rows(&bj, "SELECT COUNT(*) FROM shop.t", &["2"]).await;
    assert_eq!(bj.text("SELECT * FROM shop.t").await, ["1|later", "2|further"]);
    let log = nodes.log(SH);
    assert!(log.contains("another node continued capture") && log.contains(FROM_ARCHIVE), "{log}");
}

async fn capture_that_was_behind_reads_what_is_purged_from_the_archive(flavour: Flavour) {
    let mut pair = Pair::servers_of([flavour; 2], TABLE, "", &format!("{ONE_WAY}{KEPT}")).await;
    pair.deployment.start_all().await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 'seen')").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    pair.deployment.kill9(BJ);
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 'purged'); FLUSH BINARY LOGS; INSERT INTO shop.t VALUES (3, 'there')").await;
    wait_archived(&pair.deployment, &pair.sh).await;
    // With nothing but its archive the node has to capture all again.
    pair.deployment.kill9(SH);
    for room in ["buffer", "ledger", "stamps", "binlogs"] {
        std::fs::remove_dir_all(pair.deployment.sites[SH].data.join(room)).expect("it is there");
    }
    purge(&pair.sh).await;
    pair.deployment.start_all().await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (4, 'live')").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert!(pair.deployment.log(SH).contains(FROM_ARCHIVE));
}
