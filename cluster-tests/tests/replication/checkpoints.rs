//! Tests that a node keeps its row versions when it restarts with a damaged or missing ledger checkpoint or
//! event buffer.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_tests::nodes::{PATIENCE, has_small_disks, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, insert_many, wait_rows};
use crate::refill::wait_captured;
use crate::switch::{promote, replicate};

on_both_flavours! {
    a_damaged_frame_keeps_its_version_in_a_buffer_that_has_given_up_its_beginning
    a_damaged_buffer_whose_server_is_gone_goes_on_at_the_one_that_an_operator_names
}

const TABLES: &str =
    "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20)); CREATE TABLE bulk (id INT PRIMARY KEY, v LONGBLOB)";

/// The node had forgotten its own site's write, and took the older one: each site ended with the other's.
#[tokio::test]
async fn a_node_that_is_killed_behind_a_bulk_load_knows_what_was_written_before_it() {
    let mut pair = Pair::servers(TABLES, "buffer = '256MiB'\nsegment = '16MiB'", BOTH_WAYS).await;
    pair.deployment.start_all().await;
    pair.deployment.kill9(BJ);
    let ago = |seconds| format!("SET timestamp = UNIX_TIMESTAMP() - {seconds}");
    pair.bj.execute(&format!("{}; INSERT INTO shop.t VALUES (1, 'earlier')", ago(5))).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 'later')").await;
    // MariaDB logs when a statement began: so it is with those that ran long.
    let load = "INSERT INTO shop.bulk VALUES (1, REPEAT('x', 7000000)); DELETE FROM shop.bulk;".repeat(20);
    pair.sh.execute(&format!("{}; {load}", ago(60))).await;
    wait_captured(&pair.deployment, &pair.sh).await;
    pair.deployment.kill9(SH);
    pair.bj.execute("INSERT INTO shop.t VALUES (2, 'behind it')").await;
    pair.deployment.start(SH);
    pair.deployment.start(BJ);
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT * FROM shop.t", &["1|later", "2|behind it"]).await;
    }
}

/// The ledger is larger than what the buffer leaves free, and the buffer gives up nothing new until it is saved.
#[tokio::test]
async fn a_buffer_that_fills_its_disk_makes_room_for_the_ledger_and_goes_on() {
    if !has_small_disks("a buffer that fills its disk") {
        return;
    }
    let mut pair = Pair::servers(TABLES, "segment = '1MiB'", ONE_WAY).await;
    pair.deployment.start_on_small_disk(SH, 48);
    pair.deployment.start(BJ);
    for node in [SH, BJ] {
        pair.deployment.wait_ready(node).await;
    }
    pair.sh.execute(&format!("USE shop; {}", insert_many(Flavour::MariaDb, "t", "seq, ''", 80_000))).await;
    for round in 0..30 {
        let insert = |id| format!("INSERT INTO shop.bulk VALUES ({}, REPEAT('x', 300000));", 10 * round + id);
        pair.sh.execute(&String::from_iter((0..10).map(insert))).await;
        wait_captured(&pair.deployment, &pair.sh).await;
    }
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t", "shop.bulk"]).await;
    let log = pair.deployment.log(SH);
    assert!(!log.contains("cannot write the ledger checkpoint"), "{log}");
}

/// A pair of which sh's buffer has several segments.
async fn loaded(flavour: Flavour) -> Pair {
    let mut pair = Pair::servers_of([flavour; 2], TABLES, "segment = '1MiB'", BOTH_WAYS).await;
    pair.deployment.start_all().await;
    let load = "INSERT INTO shop.bulk VALUES (1, REPEAT('x', 300000)); DELETE FROM shop.bulk;".repeat(3);
    pair.sh.execute(&format!("{load} INSERT INTO shop.bulk VALUES (2, '')")).await;
    wait_rows(&pair.bj, "SELECT id FROM shop.bulk", &["2"]).await;
    pair
}

/// A write of sh has yet to leave, and a later one of bj has replaced it, when this is done to the data of sh's node.
async fn the_later_write_stands_behind(flavour: Flavour, harm: fn(&Path)) {
    let mut pair = loaded(flavour).await;
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    pair.sh.execute("SET timestamp = UNIX_TIMESTAMP() - 90; INSERT INTO shop.t VALUES (1, 'earlier')").await;
    pair.bj.execute("SET timestamp = UNIX_TIMESTAMP() - 60; INSERT INTO shop.t VALUES (1, 'later')").await;
    wait_rows(&pair.sh, "SELECT * FROM shop.t", &["1|later"]).await;
    wait_captured(&pair.deployment, &pair.sh).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    harm(&pair.deployment.sites[SH].data);
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 'behind it')").await;
    pair.deployment.start(SH);
    pair.channel("resume");
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT * FROM shop.t", &["1|later", "2|behind it"]).await;
    }
    let log = pair.deployment.log(SH);
    assert!(!log.contains("row versions were lost") && !log.contains("versions_lost"), "{log}");
}

/// The oldest first.
fn segments(data: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(data.join("buffer/sh.main")).expect("it is there");
    let mut paths: Vec<PathBuf> = files.map(|file| file.expect("readable").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "weft"));
    paths.sort();
    paths
}

fn damage_the_earlier_write(data: &Path) {
    let segment = segments(data).pop().expect("a segment");
    let mut bytes = fs::read(&segment).expect("readable");
    let at = bytes.windows(7).position(|text| text == b"earlier").expect("it was captured");
    bytes[at] ^= 1;
    fs::write(segment, bytes).expect("writable");
}

/// The earlier write was read again, and stamped above the later one.
#[tokio::test]
async fn a_damaged_frame_that_a_restart_drops_comes_back_with_its_version() {
    the_later_write_stands_behind(Flavour::MariaDb, damage_the_earlier_write).await;
}

fn take_both_ends(data: &Path) {
    fs::remove_file(&segments(data)[0]).expect("it is there");
    damage_the_earlier_write(data);
}

/// The checkpoint alone knows the oldest versions. Without it, the earlier write rose above whatever these may have been.
async fn a_damaged_frame_keeps_its_version_in_a_buffer_that_has_given_up_its_beginning(flavour: Flavour) {
    the_later_write_stands_behind(flavour, take_both_ends).await;
}

async fn a_damaged_buffer_whose_server_is_gone_goes_on_at_the_one_that_an_operator_names(flavour: Flavour) {
    let mut pair = loaded(flavour).await;
    let replica = Server::start(ServerOptions::of(flavour, 13).gtid_domain(11)).await;
    replicate(&replica, &pair.sh).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 'earlier')").await;
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|earlier"]).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    take_both_ends(&pair.deployment.sites[SH].data);
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 'behind it')").await;
    wait_rows(&replica, "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_NAME = 't'", &["1"])
        .await;
    wait_equal(&[&pair.sh, &replica], &["shop.t"]).await;
    pair.sh.kill9();
    promote(&replica).await;
    pair.deployment.start(SH);
    wait_until(PATIENCE, "it has missed its server", async || {
        let log = pair.deployment.log(SH);
        if log.contains("capture was interrupted") { Ok(()) } else { Err(log) }
    })
    .await;

    let (to, admin) = (format!("127.0.0.1:{}", replica.port()), pair.deployment.admin_url(SH));
    let (status, _, err) = run_program(&["instance", "switch", "sh.main", "--to", &to, "--admin", &admin]);
    assert_eq!(status, Some(0), "{err}");
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|earlier", "2|behind it"]).await;
    let log = pair.deployment.log(SH);
    assert!(log.contains("row versions were lost") && log.contains("versions_lost"), "{log}");
}

/// A row that is changed without a log stands for one whose conflict was resolved wrongly.
#[tokio::test]
async fn lost_versions_make_all_tables_unverified_until_each_is_found_equal() {
    let mut pair = loaded(Flavour::MariaDb).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    let data = &pair.deployment.sites[SH].data;
    fs::remove_file(data.join("ledger/sh.main")).expect("it is there");
    fs::remove_file(&segments(data)[0]).expect("it is there");
    pair.bj.execute("SET sql_log_bin = 0; INSERT INTO shop.t VALUES (1, 'only here')").await;
    pair.deployment.start(SH);
    wait_until(PATIENCE, "only the table that differs is unverified", async || {
        let all = pair.deployment.status(BJ).await?.unverified;
        let named: Vec<_> = all.iter().map(|one| (&*one.instance, &*one.table, &*one.cause)).collect();
        if named == [("sh.main", "shop.t", "versions_lost")] { Ok(()) } else { Err(format!("{all:?}")) }
    })
    .await;
}

#[tokio::test]
async fn a_buffer_that_was_deleted_for_its_space_comes_back_with_its_versions() {
    the_later_write_stands_behind(Flavour::MariaDb, |data| {
        fs::remove_dir_all(data.join("buffer")).expect("it is there")
    })
    .await;
}

#[tokio::test]
async fn a_checkpoint_that_was_deleted_is_made_again() {
    the_later_write_stands_behind(Flavour::MariaDb, |data| {
        fs::remove_file(data.join("ledger/sh.main")).expect("it is there")
    })
    .await;
}
