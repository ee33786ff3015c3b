//! Tests that every way of losing changes leads to the same advice, and that resynchronizing as advised works
//! after each.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

use cluster_tests::nodes::AnyGap;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions, has_mysql};
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use super::tables::in_a_gap;
use crate::copy::{edit, ended, weft};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};
use crate::refill::purge;
use crate::switch::{promote, replicate, word};

on_both_flavours! {
    a_binlog_file_is_damaged_and_there_is_no_copy_of_it
    a_binlog_is_purged_and_the_node_has_lost_its_disk
    a_database_is_restored_from_a_backup
    a_database_is_restored_from_a_backup_and_the_node_has_lost_its_disk
    a_database_is_gone_for_good
    a_database_is_gone_for_good_and_the_new_one_has_its_server_id
    a_site_is_gone_for_good_with_its_database_and_its_node
    a_replica_is_promoted_that_lacks_changes
    a_primary_comes_back_without_its_last_commits_and_a_replica_that_has_them_is_promoted
    the_target_of_a_one_way_channel_is_gone_for_good
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))";
const EMPTY: &str = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(20))";
const IDS: &str = "SELECT GROUP_CONCAT(id ORDER BY id) FROM shop.t";

async fn insert(server: &Server, id: u32) {
    server.execute(&format!("INSERT INTO shop.t VALUES ({id}, 'precious')")).await;
}

async fn both_have(pair: &Pair, ids: &str) {
    wait_rows(&pair.sh, IDS, &[ids]).await;
    wait_rows(&pair.bj, IDS, &[ids]).await;
}

/// A row of each site, `first` and the next, reaches the other.
async fn exchange(pair: &Pair, first: u32) {
    insert(&pair.sh, first).await;
    insert(&pair.bj, first + 1).await;
    let both = format!("SELECT COUNT(*) FROM shop.t WHERE id IN ({first}, {first} + 1)");
    wait_rows(&pair.sh, &both, &["2"]).await;
    wait_rows(&pair.bj, &both, &["2"]).await;
}

/// With the rows 1 and 2.
async fn running(flavour: Flavour) -> Pair {
    let pair = Pair::of([flavour; 2], TABLE, BOTH_WAYS).await;
    exchange(&pair, 1).await;
    pair
}

pub fn lose_disk(pair: &mut Pair) {
    pair.deployment.kill9(SH);
    std::fs::remove_dir_all(&pair.deployment.sites[SH].data).expect("the node is down");
}

/// Something is lost at sh, and `lacking` lacks some of these rows. In the end no site does, and restarts change nothing.
async fn begin_anew(mut pair: Pair, lacking: &str, ids: &str) {
    insert(&pair.bj, 10).await;
    pair.stop(AnyGap, &["weft copy start"]).await;
    weft(&pair.deployment, &format!("copy start orders --to {lacking}"), 0).await;
    ended(&pair.deployment).await;
    both_have(&pair, &format!("{ids},10")).await;
    exchange(&pair, 11).await;
    [SH, BJ].into_iter().for_each(|node| pair.deployment.kill9(node));
    pair.deployment.start_all().await;
    exchange(&pair, 13).await;
    both_have(&pair, &format!("{ids},10,11,12,13,14")).await;
}

async fn a_binlog_file_is_damaged_and_there_is_no_copy_of_it(flavour: Flavour) {
    let mut pair = running(flavour).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    let path = pair.sh.data_directory().join(pair.sh.binlog_position().await.0);
    insert(&pair.sh, 3).await;
    let sound = std::fs::read(&path).expect("the server's own");
    let at = sound.windows(8).rposition(|bytes| bytes == b"precious").expect("the row is in it");
    let file = File::options().write(true).open(&path).expect("the server's own");
    file.write_all_at(b"P", at as u64).expect("writable");
    pair.deployment.start(SH);
    begin_anew(pair, "bj.main", "1,2,3").await;
}

async fn a_binlog_is_purged_and_the_node_has_lost_its_disk(flavour: Flavour) {
    let mut pair = running(flavour).await;
    lose_disk(&mut pair);
    insert(&pair.sh, 3).await;
    pair.sh.execute("FLUSH BINARY LOGS").await;
    purge(&pair.sh).await;
    pair.deployment.start(SH);
    begin_anew(pair, "bj.main", "1,2,3").await;
}

/// Resynchronizes the sites, and then restores these parts of sh's data directory to their state before the
/// gap.
async fn set_back_before_a_gap(parts: &[&str]) -> Pair {
    let mut pair = running(Flavour::MariaDb).await;
    let (data, snapshot) =
        (pair.deployment.sites[SH].data.clone(), pair.deployment.directory.path().join("snapshot"));
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    assert!(Command::new("cp").arg("-a").args([&data, &snapshot]).status().expect("there is a cp").success());
    pair.deployment.start(SH);
    exchange(&pair, 3).await;
    in_a_gap(&mut pair, "INSERT INTO shop.t VALUES (5, '')").await;
    weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    ended(&pair.deployment).await;
    exchange(&pair, 6).await;
    pair.deployment.kill9(SH);
    for part in parts {
        std::fs::remove_dir_all(data.join(part)).expect("the node is down");
        std::fs::rename(snapshot.join(part), data.join(part)).expect("it was copied");
    }
    insert(&pair.sh, 8).await;
    pair.deployment.start(SH);
    pair
}

/// As a follower has it that was away meanwhile, and is the only one left.
#[tokio::test]
async fn a_node_knows_of_a_gap_and_holds_only_what_was_before_it() {
    let pair = set_back_before_a_gap(&["buffer", "ledger"]).await;
    pair.stop(AnyGap, &["history from before them"]).await;
    begin_anew(pair, "bj.main", "1,2,3,4,5,6,7,8").await;
}

#[tokio::test]
async fn a_node_is_restored_from_a_snapshot_that_is_older_than_a_gap() {
    begin_anew(set_back_before_a_gap(&[""]).await, "bj.main", "1,2,3,4,5,6,7,8").await;
}

/// The backup lacks the rows 3 and 4; 5 is written behind it.
async fn restored(flavour: Flavour, loses_disk: bool) {
    let mut pair = running(flavour).await;
    let backup = pair.deployment.directory.path().join("backup");
    pair.sh.leave_to(&backup).await;
    pair.sh.restart().await;
    // More is lost than the server will have written when it is read again.
    pair.sh.execute("FLUSH BINARY LOGS").await;
    exchange(&pair, 3).await;
    if loses_disk {
        lose_disk(&mut pair);
    }
    pair.sh.replace(Some(&backup), ServerOptions::of(flavour, 11)).await;
    if loses_disk {
        pair.deployment.start(SH);
    }
    insert(&pair.sh, 5).await;
    begin_anew(pair, "sh.main", "1,2,3,4,5").await;
}

async fn a_database_is_restored_from_a_backup(flavour: Flavour) {
    restored(flavour, false).await;
}

async fn a_database_is_restored_from_a_backup_and_the_node_has_lost_its_disk(flavour: Flavour) {
    restored(flavour, true).await;
}

async fn a_database_is_gone_for_good(flavour: Flavour) {
    let mut pair = running(flavour).await;
    pair.sh.replace(None, ServerOptions::of(flavour, 13)).await;
    begin_anew(pair, "sh.main", "1,2").await;
}

async fn a_database_is_gone_for_good_and_the_new_one_has_its_server_id(flavour: Flavour) {
    let mut pair = running(flavour).await;
    pair.sh.replace(None, ServerOptions::of(flavour, 11)).await;
    begin_anew(pair, "sh.main", "1,2").await;
}

#[tokio::test]
async fn a_server_of_the_other_flavour_takes_the_place_of_a_database() {
    if !has_mysql("a server of the other flavour") {
        return;
    }
    let mut pair = running(Flavour::MariaDb).await;
    // MySQL's default is larger than MariaDB's, which weft check reports as an error.
    pair.sh.replace(None, ServerOptions::of(Flavour::MySql, 13).arg("--max-allowed-packet=16M")).await;
    pair.sh.execute(EMPTY).await;
    begin_anew(pair, "sh.main", "1,2").await;
}

#[tokio::test]
async fn the_instance_is_given_back_to_its_server_from_one_of_the_other_flavour() {
    if !has_mysql("an instance that is given back") {
        return;
    }
    let mut pair = running(Flavour::MariaDb).await;
    let own = pair.deployment.directory.path().join("own");
    pair.sh.leave_to(&own).await;
    pair.sh.replace(None, ServerOptions::of(Flavour::MySql, 11)).await;
    pair.stop(StopCode::TransactionsLost, &["is a MySQL server"]).await;
    pair.sh.replace(Some(&own), ServerOptions::new(11)).await;
    exchange(&pair, 3).await;
    both_have(&pair, "1,2,3,4").await;
}

#[tokio::test]
async fn a_mysql_server_without_gtids_is_replaced() {
    if !has_mysql("a MySQL server without GTIDs is replaced") {
        return;
    }
    let mut pair = Pair::with_of([Flavour::MySql; 2], &["--gtid-mode=OFF"], "", BOTH_WAYS).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute(EMPTY).await;
    }
    pair.deployment.start_all().await;
    exchange(&pair, 1).await;
    pair.sh.replace(None, ServerOptions::of(Flavour::MySql, 13)).await;
    pair.stop(StopCode::TransactionsLost, &["gtid_mode = ON"]).await;
    begin_anew(pair, "sh.main", "1,2").await;
}

#[tokio::test]
async fn a_crash_has_cut_the_binlog_short() {
    let mut pair = running(Flavour::MariaDb).await;
    let (file, cut) = pair.sh.binlog_position().await;
    exchange(&pair, 3).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh.kill9();
    let binlog = File::options().write(true).open(pair.sh.data_directory().join(&file));
    binlog.and_then(|binlog| binlog.set_len(cut)).expect("the server's own");
    pair.sh.restart().await;
    insert(&pair.sh, 5).await;
    pair.deployment.start(SH);
    begin_anew(pair, "bj.main", "1,2,3,4,5").await;
}

#[tokio::test]
async fn the_numbers_of_a_domain_have_fallen() {
    let mut pair = running(Flavour::MariaDb).await;
    pair.sh.execute("SET gtid_seq_no = 1000000; INSERT INTO shop.t VALUES (3, 'high')").await;
    both_have(&pair, "1,2,3").await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh.stop().await;
    pair.sh.restart_with(ServerOptions::new(11).arg("--gtid-strict-mode=OFF")).await;
    pair.sh.execute("SET gtid_seq_no = 5; INSERT INTO shop.t VALUES (4, 'low')").await;
    pair.deployment.start(SH);
    begin_anew(pair, "bj.main", "1,2,3,4").await;
}

/// Nothing is lost, and the server's GTIDs are those of one that has lost the domain's transactions.
#[tokio::test]
async fn a_domain_that_was_captured_is_deleted() {
    let mut pair = running(Flavour::MariaDb).await;
    pair.sh.execute("SET gtid_domain_id = 44; INSERT INTO shop.t VALUES (3, 'other')").await;
    both_have(&pair, "1,2,3").await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh.execute("FLUSH BINARY LOGS").await;
    purge(&pair.sh).await;
    pair.sh.execute("FLUSH BINARY LOGS DELETE_DOMAIN_ID = (44)").await;
    pair.deployment.start(SH);
    begin_anew(pair, "bj.main", "1,2,3").await;
}

/// Its history begins again in the first epoch, while the other site is in the second. That one waited for the new binlog to get
/// there, and was "running".
async fn a_site_is_gone_for_good_with_its_database_and_its_node(flavour: Flavour) {
    let mut pair = running(flavour).await;
    in_a_gap(&mut pair, "DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (2, 'again')").await;
    weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    ended(&pair.deployment).await;
    lose_disk(&mut pair);
    pair.sh.replace(None, ServerOptions::of(flavour, 11)).await;
    pair.sh.execute(EMPTY).await;
    pair.deployment.start(SH);
    begin_anew(pair, "sh.main", "1,2").await;
}

/// With the rows 1 and 2, also at a replica of sh that is among its `urls`.
async fn with_replica(flavour: Flavour) -> (Pair, Server) {
    let mut pair = Pair::servers_of([flavour; 2], TABLE, "", BOTH_WAYS).await;
    let replica = Server::start(ServerOptions::of(flavour, 13).gtid_domain(11).arg("--read-only=ON")).await;
    replicate(&replica, &pair.sh).await;
    let (first, second) = (pair.sh.url(), replica.url());
    edit(&pair.deployment, &format!("url = \"{first}\""), &format!("urls = ['{first}', '{second}']"));
    pair.deployment.start_all().await;
    exchange(&pair, 1).await;
    wait_rows(&replica, "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop'", &["1"])
        .await;
    wait_rows(&replica, IDS, &["1,2"]).await;
    (pair, replica)
}

/// The other way out that the reason names: nothing is lost then.
async fn a_primary_comes_back_without_its_last_commits_and_a_replica_that_has_them_is_promoted(
    flavour: Flavour,
) {
    let (mut pair, replica) = with_replica(flavour).await;
    let backup = pair.deployment.directory.path().join("backup");
    pair.sh.leave_to(&backup).await;
    pair.sh.restart().await;
    replica.execute(&format!("STOP {0}; START {0}", word(&replica))).await;
    exchange(&pair, 3).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    // The replica has all that was captured once it has what came behind that.
    pair.sh.execute("CREATE DATABASE last").await;
    wait_rows(&replica, "SHOW DATABASES LIKE 'last'", &["last"]).await;
    replica.execute(&format!("STOP {}", word(&replica))).await;
    pair.sh.replace(Some(&backup), ServerOptions::of(flavour, 11)).await;
    pair.deployment.start(SH);
    pair.stop(AnyGap, &["lost its last transactions"]).await;

    let mut gone = std::mem::replace(&mut pair.sh, replica);
    gone.kill9();
    promote(&pair.sh).await;
    exchange(&pair, 5).await;
    both_have(&pair, "1,2,3,4,5,6").await;
}

async fn a_replica_is_promoted_that_lacks_changes(flavour: Flavour) {
    let (mut pair, replica) = with_replica(flavour).await;
    replica.execute(&format!("STOP {}", word(&replica))).await;
    exchange(&pair, 3).await;
    let mut gone = std::mem::replace(&mut pair.sh, replica);
    gone.kill9();
    promote(&pair.sh).await;
    insert(&pair.sh, 5).await;
    begin_anew(pair, "sh.main", "1,2,3,4,5").await;
}

/// MariaDB logs one where it cannot log what a statement did to a table without transactions.
#[tokio::test]
async fn the_binlog_tells_of_an_incident() {
    let pair = running(Flavour::MariaDb).await;
    let limit = "CREATE DATABASE logs; CREATE TABLE logs.t (v TEXT) ENGINE = MyISAM; \
                 SET GLOBAL binlog_stmt_cache_size = 4096, GLOBAL max_binlog_stmt_cache_size = 4096";
    pair.sh.execute(limit).await;
    let too_much = "INSERT INTO logs.t SELECT REPEAT('x', 1000) FROM logs.seq_1_to_100";
    assert!(pair.sh.conn().await.query_drop(too_much).await.is_err());
    insert(&pair.sh, 3).await;
    // The way back ran all the while, and said that the binlog was written too fast.
    insert(&pair.bj, 4).await;
    pair.deployment.wait_stop((SH, "orders", "bj.main"), StopCode::ChangesLost, &["incident event"]).await;
    begin_anew(pair, "bj.main", "1,2,3,4").await;
}

async fn the_target_of_a_one_way_channel_is_gone_for_good(flavour: Flavour) {
    let with_row = format!("{TABLE}; INSERT INTO t VALUES (1, 'old')");
    let mut pair = Pair::of([flavour; 2], &with_row, ONE_WAY).await;
    insert(&pair.sh, 2).await;
    both_have(&pair, "1,2").await;
    pair.bj.replace(None, ServerOptions::of(flavour, 14)).await;
    insert(&pair.sh, 3).await;
    pair.stop(StopCode::WeftSchema, &["own tables are missing"]).await;
    weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    ended(&pair.deployment).await;
    insert(&pair.sh, 4).await;
    both_have(&pair, "1,2,3,4").await;
}

/// Most are logged without rows and ended behind the binlog's back, so that neither node nor server holds much.
#[tokio::test]
async fn more_xa_transactions_are_prepared_than_a_node_holds() {
    let pair = running(Flavour::MariaDb).await;
    pair.sh.execute("CREATE DATABASE other; CREATE TABLE other.t (id INT)").await;
    let prepare =
        |xid: u32, sql: &str| format!("XA START '{xid}'; {sql} XA END '{xid}'; XA PREPARE '{xid}';");
    let unseen = |xid| {
        format!(
            "{} SET sql_log_bin = 0; XA ROLLBACK '{xid}'; SET sql_log_bin = 1;",
            prepare(xid, "INSERT INTO other.t VALUES (1);")
        )
    };
    for id in [3, 4] {
        pair.sh.execute(&prepare(id, &format!("INSERT INTO shop.t (id) VALUES ({id});"))).await;
    }
    for thousand in 1..=100 {
        let statements: String = (thousand * 1_000..).take(1_000).map(unseen).collect();
        // In this mode a session lets go of what it has prepared.
        pair.sh.execute(&format!("SET pseudo_slave_mode = 1, binlog_format = STATEMENT; {statements}")).await;
    }
    // The capture gets past them by beginning again; the search for the rows of this one does not.
    pair.sh.execute("XA COMMIT '3'").await;
    pair.stop(StopCode::ChangesLost, &["XA RECOVER"]).await;
    assert_eq!(pair.sh.text("XA RECOVER").await, ["1|1|0|4"]);
    pair.sh.execute("XA COMMIT '4'").await;
    begin_anew(pair, "bj.main", "1,2,3,4").await;
}
