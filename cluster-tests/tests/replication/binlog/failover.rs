//! Tests that native replicas of Weft's binlog server survive the loss of nodes and primaries, by GTID and by
//! file and position.

use cluster_tests::nodes::{AnyGap, ExpectedCode, PATIENCE};
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use cluster_tests::{on_both_flavours, on_mariadb11};
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use super::site::{BINLOG, Site, attach, options, primary, replica_status, wait_replicated, with_standby};
use super::wire::{ENDS, RawClient, by_position};
use crate::feeds::site::{FEED, load, prepare};
use crate::switch::{promote, replicate, word};

on_both_flavours! {
    replicas_by_position_and_by_gtid_end_equal_while_nodes_and_primaries_die
    nobody_gets_what_a_promoted_replica_lacks_until_that_is_taken_back_or_given_up
    a_dump_that_is_behind_when_a_replica_is_promoted_stops_before_what_that_lacks
    the_archive_stops_where_a_crashed_server_has_lost_the_end_of_its_binlog
}

on_mariadb11! {
    replicas_by_position_and_by_gtid_end_equal_while_nodes_and_primaries_die
}

const ROWS: u32 = 500;

async fn replicas_by_position_and_by_gtid_end_equal_while_nodes_and_primaries_die(flavour: Flavour) {
    let start = |id| Server::start(options(flavour, id));
    let ((first, mut second), by_position, by_gtid) =
        tokio::join!(with_standby(flavour), start(21), start(22));
    let mut site = Site::new(3, &[&first, &second], "", BINLOG);
    prepare(&first, ROWS);
    site.nodes.start_all().await;
    for node in 0..3 {
        site.wait_archived(node, &first).await;
    }
    let any = site.any_node();
    attach(&by_position, any, false).await;
    attach(&by_gtid, any, true).await;
    let all_follow = async |primary: &Server| {
        tokio::join!(wait_replicated(primary, &by_position), wait_replicated(primary, &by_gtid));
    };

    let mut writing = load(&first, "app", ROWS);
    for round in 0..if is_quick_profile() { 1 } else { 9 } {
        all_follow(&first).await;
        let victim = if round % 3 == 1 { round / 3 } else { site.serving(0, None).await };
        site.nodes.kill9(victim);
        first.execute("FLUSH BINARY LOGS").await;
        site.serving((victim + 1) % 3, Some(victim)).await;
        all_follow(&first).await;
        // It comes back with an empty disk, and is given all history.
        if round % 3 == 0 {
            std::fs::remove_dir_all(site.nodes.sites[victim].data.join("archive")).expect("it is there");
        }
        site.nodes.start(victim);
        site.nodes.wait_ready(victim).await;
        site.wait_archived(victim, &first).await;
        assert_eq!(site.archive(victim).await.map(|archive| archive.first), Ok(Some("binlog.000001".into())));
    }

    first.execute("SET GLOBAL read_only = ON").await;
    wait_replicated(&first, &second).await;
    promote(&second).await;
    replicate(&first, &second).await;
    drop(writing);
    writing = load(&second, "app", ROWS);
    site.wait_archived(0, &second).await;
    second.execute("INSERT INTO shop.t VALUES (1, 'second'); FLUSH BINARY LOGS; INSERT INTO shop.t VALUES (2, 'second')").await;
    all_follow(&second).await;
    let status = replica_status(&by_position).await;
    let (file, _) = site.wait_archived(0, &second).await;
    assert_eq!(
        (status("Master_Log_File") + &status("Source_Log_File"), file.starts_with("binlog.100000")),
        (file, true)
    );

    // Under the lock nothing commits that the standby would lack.
    let (victim, mut lock) = (site.serving(0, None).await, second.conn().await);
    lock.query_drop("FLUSH TABLES WITH READ LOCK").await.expect("it is root");
    wait_replicated(&second, &first).await;
    site.nodes.kill9(victim);
    second.kill9();
    promote(&first).await;
    drop(writing);
    writing = load(&first, "app", ROWS);
    first.execute("INSERT INTO shop.t VALUES (3, 'first again')").await;
    all_follow(&first).await;
    site.nodes.start(victim);
    // It is ready once it has copied a heartbeat, and none is written to a read-only server.
    site.nodes.wait_ready(victim).await;
    drop(writing);
    first.execute("SET GLOBAL read_only = ON").await;
    all_follow(&first).await;
    let sums = "CHECKSUM TABLE shop.t, shop.sbtest1";
    for replica in [&by_position, &by_gtid] {
        assert_eq!(replica.text(sums).await, first.text(sums).await);
    }

    // All nodes tell one history, the one that was away too.
    let mut histories = Vec::new();
    for node in 0..3 {
        site.wait_archived(node, &first).await;
        let mut files = RawClient::connect(site.port(node)).query("SHOW BINARY LOGS").expect("it is shown");
        histories.push((files.pop().map(|newest| newest[..14].to_owned()), files));
    }
    assert!(histories.iter().all(|history| *history == histories[0]), "{histories:#?}");
}

/// Whoever restarts one node after the other, and a load balancer, go by `/readyz`.
#[tokio::test]
async fn a_node_is_not_ready_again_until_clients_can_attach() {
    let server = primary(options(Flavour::MariaDb, 11)).await;
    let mut site = Site::quiet(&server).await;
    assert_eq!(site.nodes.terminate(0), Some(0));
    // A pipe stands in for a slow disk. The node reads this file last before it listens.
    let slow = site.nodes.sites[0].data.join("archive/sh.main/rights");
    let _ = std::fs::remove_file(&slow);
    super::site::output(std::process::Command::new("mkfifo").arg(&slow));
    site.nodes.start(0);
    wait_until(PATIENCE, "only the archive is waited for", async || {
        let asked = site.nodes.client.get(format!("{}/readyz", site.nodes.admin_url(0))).send().await;
        let said = asked.map_err(|error| error.to_string())?.text().await.unwrap_or_default();
        let expected =
            r#"{"ready":false,"reasons":["the node is still opening the binlog archive of sh.main"]}"#;
        if said == expected { Ok(()) } else { Err(said) }
    })
    .await;
    std::fs::write(&slow, "").expect("the node reads it");
    site.nodes.wait_ready(0).await;
    assert!(RawClient::connect(site.port(0)).query("SHOW BINARY LOGS").is_ok());
}

async fn wait_reason(site: &Site, code: impl ExpectedCode, said: &str) {
    wait_until(PATIENCE, said, async || {
        let archive = site.archive(0).await?;
        let reason = archive.reason.unwrap_or_default();
        code.is_met(archive.code, &reason, &[said]).then_some(()).ok_or(reason)
    })
    .await;
}

/// The archive tells what capture said a moment ago, and an operator's command goes by what it says now.
async fn wait_reason_of_capture(site: &Site, code: impl ExpectedCode, said: &str) {
    wait_until(PATIENCE, said, async || {
        let sources = site.nodes.status(0).await?.sources;
        let (found, reason) =
            sources.into_iter().find_map(|source| Some((source.code, source.reason?))).unwrap_or_default();
        code.is_met(found, &reason, &[said]).then_some(()).ok_or(reason)
    })
    .await;
}

/// What a dump from there has of these words, or its error.
fn sent(site: &Site, from: &(String, u64), words: &[&'static str]) -> Result<Vec<&'static str>, u16> {
    let mut client = RawClient::connect(site.port(0));
    client.query("SET @master_binlog_checksum = 'CRC32'")?;
    let bytes = client.dump(&by_position(from, ENDS, 99))?.concat();
    Ok(words
        .iter()
        .copied()
        .filter(|word| bytes.windows(word.len()).any(|text| text == word.as_bytes()))
        .collect())
}

/// A client that comes again and again may be the first to be let in.
fn wait_listening(port: u16) {
    let began = std::time::Instant::now();
    while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(began.elapsed() < PATIENCE, "nothing listens at {port}");
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

/// The operator has the instance go on without what was lost.
fn give_up(site: &Site) {
    site.instance(0, &["skip", "sh.main"]);
}

async fn nobody_gets_what_a_promoted_replica_lacks_until_that_is_taken_back_or_given_up(flavour: Flavour) {
    let (mut first, standby) = with_standby(flavour).await;
    let mut site = Site::new(1, &[&first, &standby], "heartbeat = 'off'", BINLOG);
    site.nodes.start_all().await;
    let (from, words) = (first.binlog_position().await, ["shared", "tail one", "tail two", "promoted"]);
    first.execute("INSERT INTO shop.t VALUES (1, 'shared')").await;
    wait_replicated(&first, &standby).await;
    standby.execute(&format!("STOP {}", word(&standby))).await;
    first.execute("INSERT INTO shop.t VALUES (2, 'tail one'); FLUSH BINARY LOGS; INSERT INTO shop.t VALUES (3, 'tail two')").await;
    let end = site.wait_archived(0, &first).await;
    crate::refill::wait_captured(&site.nodes, &first).await;
    assert_eq!(sent(&site, &from, &words), Ok(words[..3].to_vec()));
    first.kill9();
    promote(&standby).await;
    assert_eq!(sent(&site, &from, &words), Ok(vec!["shared"]), "before the archive's writer has seen it");
    wait_reason(&site, StopCode::TransactionsLost, "GTIDs").await;
    site.nodes.kill9(0);
    site.nodes.start(0);
    wait_listening(site.port(0));
    assert_eq!(sent(&site, &from, &words), Ok(vec!["shared"]), "at a node that has forgotten it");
    wait_reason(&site, StopCode::TransactionsLost, "GTIDs").await;

    // As a replica again it is given the rest, and here takes the first half of it.
    standby.execute("SET GLOBAL read_only = ON").await;
    wait_until(PATIENCE, "all is served", async || {
        sent(&site, &from, &words).ok().filter(|sent| sent.len() == 3).ok_or_else(String::new)
    })
    .await;
    wait_reason_of_capture(&site, StopCode::DatabaseUnavailable, "no primary").await;
    let file = site.nodes.directory.path().join(&from.0);
    std::fs::write(&file, site.instance(0, &["binlog", "sh.main", &from.0])).expect("writable");
    let gtids = standby
        .text(if flavour.is_mariadb() { "SELECT @@gtid_binlog_pos" } else { "SELECT @@gtid_executed" })
        .await
        .concat();
    let only = if flavour.is_mariadb() {
        format!("--start-position={gtids}")
    } else {
        format!("--exclude-gtids={gtids}")
    };
    let rest = super::site::output(flavour.binlog_printer().arg(only).arg(&file));
    super::guide::run_sql(&standby, &rest);
    promote(&standby).await;
    wait_reason_of_capture(&site, StopCode::TransactionsLost, "GTIDs").await;
    wait_reason(&site, StopCode::TransactionsLost, "GTIDs").await;

    give_up(&site);
    standby.execute("INSERT INTO shop.t VALUES (4, 'promoted')").await;
    site.wait_archived(0, &standby).await;
    assert_eq!(sent(&site, &from, &words), Ok(vec!["shared", "tail one", "promoted"]));
    assert_eq!(sent(&site, &end, &words), Err(1236), "who has the rest has another history");
    let kept = site.instance(0, &["binlog", "sh.main", &end.0]);
    assert!(kept.windows(8).any(|text| text == b"tail two"), "an operator still gets it");
}

/// The primary falls silent, so that capture and the archive's writer take seconds to miss it.
async fn a_dump_that_is_behind_when_a_replica_is_promoted_stops_before_what_that_lacks(flavour: Flavour) {
    // More than the sockets between a node and its client hold.
    const SHARED_MIB: usize = 24;
    let (first, standby) = with_standby(flavour).await;
    let mut site = Site::new(1, &[&first, &standby], "heartbeat = 'off'", BINLOG);
    site.nodes.start_all().await;
    let from = first.binlog_position().await;
    first.execute("CREATE TABLE shop.big (id SERIAL, b LONGBLOB)").await;
    first.execute(&"INSERT INTO shop.big (b) VALUES (REPEAT('b', 1 << 20));".repeat(SHARED_MIB)).await;
    wait_replicated(&first, &standby).await;
    standby.execute(&format!("STOP {}", word(&standby))).await;
    first.execute("INSERT INTO shop.t VALUES (1, 'the tail')").await;
    site.wait_archived(0, &first).await;

    let [mut early, mut late] = [98, 99].map(|id| {
        let mut client = RawClient::connect(site.port(0));
        client.query("SET @master_binlog_checksum = 'CRC32'").expect("it is set");
        client.send(&by_position(&from, ENDS, id));
        client.read().expect("the dump has begun");
        client
    });
    let gets_the_tail = |client: &mut RawClient| {
        let events = std::iter::from_fn(|| client.read().ok().filter(|packet| packet[0] == 0));
        events
            .filter(|event| event.len() < 1_000)
            .any(|event| event.windows(8).any(|text| text == b"the tail"))
    };
    first.sigstop();
    assert!(gets_the_tail(&mut early), "a silent primary alone holds nobody back");
    promote(&standby).await;
    // The servers' word from the beginning of the dump is to be old, also where they were slow to give it.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert!(!gets_the_tail(&mut late));
}

async fn the_archive_stops_where_a_crashed_server_has_lost_the_end_of_its_binlog(flavour: Flavour) {
    let mut server = primary(options(flavour, 11)).await;
    // Capture misses only what somebody reads.
    let mut site = Site::new(1, &[&server], "heartbeat = 'off'", &format!("{BINLOG}{FEED}"));
    site.nodes.start_all().await;
    let (from, words) = (server.binlog_position().await, ["stays", "is lost", "later"]);
    server.execute("INSERT INTO shop.t VALUES (1, 'stays')").await;
    let (file, cut) = server.binlog_position().await;
    server.execute("INSERT INTO shop.t VALUES (2, 'is lost')").await;
    site.wait_archived(0, &server).await;
    crate::refill::wait_captured(&site.nodes, &server).await;
    assert_eq!(sent(&site, &from, &words), Ok(words[..2].to_vec()));
    // A commit reaches the redo log a moment later, and without it the tables would lose the row as well.
    server.execute("FLUSH NO_WRITE_TO_BINLOG ENGINE LOGS").await;
    server.kill9();
    let binlog = std::fs::File::options().write(true).open(server.data_directory().join(file));
    binlog.and_then(|binlog| binlog.set_len(cut)).expect("it is ours");
    server.restart().await;
    // MySQL says that its tables have what its binlog lacks.
    let mut expected = if flavour.is_mariadb() { vec!["stays"] } else { vec!["stays", "is lost"] };
    if flavour.is_mariadb() {
        wait_reason(&site, AnyGap, "weft instance skip sh.main").await;
        assert_eq!(sent(&site, &from, &words).as_ref(), Ok(&expected));
        give_up(&site);
    }
    server.execute("INSERT INTO shop.t VALUES (3, 'later')").await;
    site.wait_archived(0, &server).await;
    expected.push("later");
    assert_eq!(sent(&site, &from, &words), Ok(expected));
}
