//! Tests the advice for stops that are caused by a filtered, damaged or wrongly named binlog.

use std::fs::File;
use std::os::unix::fs::FileExt;

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions, has_mysql};
use cluster_tests::wait::wait_until;
use weft_core::common::stop::StopCode;

use super::tables::copy_again;
use crate::copy::weft;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

on_both_flavours! {
    a_server_that_comes_back_with_a_binlog_filter_stops_its_directions_until_that_is_gone
    a_damaged_binlog_file_is_read_once_a_sound_copy_is_in_its_place
    a_row_that_cannot_be_read_is_skipped_and_copied
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))";
const IDS: &str = "SELECT id FROM shop.t ORDER BY id";

async fn restart(server: &mut Server, argument: &str) {
    let options = ServerOptions::of(server.flavour(), server.server_id()).arg(argument);
    server.stop().await;
    server.restart_with(options).await;
}

/// Regression test: nodes checked the filters only at their own start, so rows were lost while the direction
/// was shown as running.
async fn a_server_that_comes_back_with_a_binlog_filter_stops_its_directions_until_that_is_gone(
    flavour: Flavour,
) {
    const HARMLESS: &str = "--binlog-ignore-db=logs";
    let mut pair = Pair::of([flavour; 2], TABLE, BOTH_WAYS).await;
    restart(&mut pair.sh, "--binlog-ignore-db=shop").await;
    pair.sh
        .execute("INSERT INTO shop.t (id) VALUES (1); CREATE DATABASE logs; CREATE TABLE logs.t (id INT)")
        .await;
    pair.stop(StopCode::ServerSetting, &["sh.main hides the replicated schema shop"]).await;

    tokio::join!(restart(&mut pair.sh, HARMLESS), restart(&mut pair.bj, "--binlog-do-db=shop"));
    pair.sh.execute("INSERT INTO shop.t (id) VALUES (2)").await;
    pair.stop(StopCode::ServerSetting, &["bj.main hides the schema weft"]).await;

    restart(&mut pair.bj, HARMLESS).await;
    wait_rows(&pair.bj, IDS, &["2"]).await;
    let (status, out, err) =
        run_program(&["verify", "--config", &pair.deployment.config().display().to_string()]);
    assert!(status == Some(1) && out.contains("shop.t"), "{out}{err}");
}

async fn a_damaged_binlog_file_is_read_once_a_sound_copy_is_in_its_place(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], TABLE, ONE_WAY).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    let path = pair.sh.data_directory().join(pair.sh.binlog_position().await.0);
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 'precious'); FLUSH BINARY LOGS").await;
    let sound = std::fs::read(&path).expect("the server's own");
    let at = sound.windows(8).rposition(|bytes| bytes == b"precious").expect("the row is in it");
    let file = File::options().write(true).open(&path).expect("the server's own");
    file.write_all_at(b"P", at as u64).expect("writable");
    pair.deployment.start(SH);
    pair.stop(StopCode::BinlogUnreadable, &["good copy"]).await;
    file.write_all_at(&sound, 0).expect("writable");
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|precious"]).await;
}

/// Without checksums a damaged value passes for sound, until a condition has to read it.
async fn a_row_that_cannot_be_read_is_skipped_and_copied(flavour: Flavour) {
    let channel = format!("{ONE_WAY}[[channels.orders.transform]]\ntable = \"shop.t\"\nwhere = \"v > 0\"\n");
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v DOUBLE)";
    let mut pair = Pair::servers_of([flavour; 2], table, "", &channel).await;
    restart(&mut pair.sh, "--binlog-checksum=NONE").await;
    pair.deployment.start_all().await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(&pair.bj, IDS, &["1"]).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    let path = pair.sh.data_directory().join(pair.sh.binlog_position().await.0);
    pair.sh
        .execute("INSERT INTO shop.t VALUES (2, 1234.5); INSERT INTO shop.t VALUES (3, 3); FLUSH BINARY LOGS")
        .await;
    let sound = std::fs::read(&path).expect("the server's own");
    let at = sound.windows(8).rposition(|bytes| bytes == 1234.5f64.to_le_bytes()).expect("the row is in it");
    let file = File::options().write(true).open(&path).expect("the server's own");
    file.write_all_at(&f64::NAN.to_le_bytes(), at as u64).expect("writable");
    pair.deployment.start(SH);
    pair.stop(StopCode::RowUnreadable, &["SCN"]).await;
    pair.channel("skip");
    wait_rows(&pair.bj, IDS, &["1", "3"]).await;
    copy_again(&pair, "shop.t").await;
    wait_rows(&pair.bj, "SELECT * FROM shop.t ORDER BY id", &["1|1", "2|1234.5", "3|3"]).await;
}

/// As when the binlog is named after a host. `weft check` had nothing to say, and the node kept that name for its beginning.
#[tokio::test]
async fn a_mysql_server_whose_binlog_has_no_numbers_is_given_another_name_for_it() {
    if !has_mysql("a_mysql_server_whose_binlog_has_no_numbers_is_given_another_name_for_it") {
        return;
    }
    let advised = "log_bin = binlog";
    let mut pair = Pair::servers_of([Flavour::MySql; 2], TABLE, "", ONE_WAY).await;
    // A node that finds it so at its own start does not run at all.
    pair.sh.stop().await;
    [SH, BJ].into_iter().for_each(|node| pair.deployment.start(node));
    wait_until(PATIENCE, "the node has checked", async || pair.deployment.status(SH).await).await;
    pair.sh.restart_with(ServerOptions::of(Flavour::MySql, 11).arg("--log-bin=db1.example.org")).await;
    pair.stop(StopCode::ServerSetting, &[advised]).await;
    let found = weft(&pair.deployment, "check", 1).await;
    assert!(found.contains("error    [binlog-name] at sh.main") && found.contains(advised), "{found}");
    restart(&mut pair.sh, "--log-bin=db1").await;
    pair.deployment.wait_ready(SH).await;
    pair.sh.execute("INSERT INTO shop.t (id) VALUES (1)").await;
    wait_rows(&pair.bj, IDS, &["1"]).await;
}
