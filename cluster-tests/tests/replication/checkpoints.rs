//! A node starts with its ledger's checkpoint and its event buffer, whatever became of them.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_tests::nodes::{has_small_disks, wait_equal};
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, insert_many, wait_rows};
use crate::refill::wait_captured;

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
    assert!(!log.contains("checkpoint was not written"), "{log}");
}

/// A write of sh has yet to leave, and a later one of bj has replaced it, when this is done to the data of sh's node.
async fn the_later_write_stands_behind(harm: fn(&Path)) {
    let mut pair = Pair::servers(TABLES, "segment = '1MiB'", BOTH_WAYS).await;
    pair.deployment.start_all().await;
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    pair.sh.execute("SET timestamp = UNIX_TIMESTAMP() - 5; INSERT INTO shop.t VALUES (1, 'earlier')").await;
    pair.bj.execute("INSERT INTO shop.t VALUES (1, 'later')").await;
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
}

fn segment(data: &Path) -> PathBuf {
    let files = fs::read_dir(data.join("buffer/sh.main")).expect("it is there");
    let mut paths = files.map(|file| file.expect("readable").path());
    paths.find(|path| path.extension().is_some_and(|ending| ending == "weft")).expect("a segment")
}

/// The earlier write was read again, and stamped above the later one.
#[tokio::test]
async fn a_damaged_frame_that_a_restart_drops_comes_back_with_its_version() {
    the_later_write_stands_behind(|data| {
        let mut bytes = fs::read(segment(data)).expect("readable");
        let at = bytes.windows(7).position(|text| text == b"earlier").expect("it was captured");
        bytes[at] ^= 1;
        fs::write(segment(data), bytes).expect("writable");
    })
    .await;
}

#[tokio::test]
async fn a_buffer_that_was_deleted_for_its_space_comes_back_with_its_versions() {
    the_later_write_stands_behind(|data| fs::remove_dir_all(data.join("buffer")).expect("it is there")).await;
}

#[tokio::test]
async fn a_checkpoint_that_was_deleted_is_made_again() {
    the_later_write_stands_behind(|data| fs::remove_file(data.join("ledger/sh.main")).expect("it is there"))
        .await;
}
