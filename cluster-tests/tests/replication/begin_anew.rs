//! Tests resynchronization after changes were lost, following the manual's steps one by one.

mod causes;
mod tables;

use std::time::Instant;

use cluster_tests::nodes::{AnyGap, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::workload::{CommitOutcome, SHARED, TABLES_SQL, WorkloadWriter};
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use super::copy::{approve, ended, make_users, weft};
use super::mesh::assert_alike;
use super::pair::{BOTH_WAYS, Pair, SH, wait_rows};
use super::refill::purge;
use super::repair::assert_says;
use super::start_over_dump::{dump_table, load};
use super::support::finish;

on_both_flavours! {
    sites_begin_anew_after_a_binlog_was_purged_before_it_was_read
    one_table_is_copied_again_and_its_rows_do_not_travel_on
}

/// Both sites take writes all the while.
async fn sites_begin_anew_after_a_binlog_was_purged_before_it_was_read(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], BOTH_WAYS).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute(TABLES_SQL).await;
        make_users(server, 3).await;
    }
    pair.deployment.accept(&["auto-increment"]);
    pair.deployment.start_all().await;
    let writers = vec![WorkloadWriter::start(&pair.sh, 1, 1), WorkloadWriter::start(&pair.bj, 2, 2)];
    wait_rows(&pair.sh, "SELECT COUNT(*) > 100 FROM shop.log", &["1"]).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh.execute("DELETE FROM shop.users WHERE id = 1; UPDATE shop.users SET v = 'sh' WHERE id = 2; FLUSH BINARY LOGS").await;
    pair.bj.execute("UPDATE shop.users SET v = 'bj' WHERE id = 3").await;
    purge(&pair.sh).await;
    pair.deployment.start(SH);
    let Pair { sh, bj, deployment } = &pair;
    pair.stop(StopCode::BinlogPurged, &["weft copy start"]).await;

    assert_says(
        &weft(deployment, "copy start orders --to bj.main --table users", 1).await,
        &["omit --table"],
    );
    weft(deployment, "copy start orders --to bj.main --right sh.main", 0).await;
    wait_rows(sh, "SELECT epoch FROM weft.capture", &["2"]).await;
    let gap_end = Instant::now();
    // One of the three users was deleted in the gap.
    approve(deployment).await;
    ended(deployment).await;
    let mut journals = finish(writers).await;
    // Nobody knows when they were made, so that they lose to those of bj, older ones too: see the next test.
    for write in journals[0].writes.iter_mut().filter(|write| write.key < SHARED && write.began < gap_end) {
        write.fate = CommitOutcome::Unknown;
    }
    assert_alike(deployment, &[sh, bj], &journals).await;
    assert_eq!(bj.text("SELECT v FROM shop.users ORDER BY id").await, ["sh", "bj"]);
}

/// The ledger lacks them, and takes the changes that waited meanwhile for the only ones.
#[tokio::test]
async fn writes_of_a_gap_that_the_other_site_replaces_are_on_record() {
    let merges = format!("{BOTH_WAYS}conflict = 'merge'\n");
    for channel in [BOTH_WAYS, &merges] {
        let mut pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9))", channel).await;
        pair.sh.execute("INSERT INTO shop.t VALUES (1, 'a'), (2, 'a'), (3, 'a'), (4, 'a'), (5, 'a')").await;
        wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["5"]).await;
        assert_eq!(pair.deployment.terminate(SH), Some(0));
        let at_bj = "USE shop; UPDATE t SET v = 'bj' WHERE id IN (1, 2, 4); DELETE FROM t WHERE id IN (3, 5); \
                     INSERT INTO t VALUES (6, 'bj'), (7, 'bj')";
        pair.bj.execute(at_bj).await;
        let at_sh = "USE shop; UPDATE t SET v = 'sh' WHERE id IN (1, 3); DELETE FROM t WHERE id = 2; \
                     INSERT INTO t VALUES (6, 'sh'); FLUSH BINARY LOGS";
        pair.sh.execute(at_sh).await;
        purge(&pair.sh).await;
        pair.deployment.start(SH);
        pair.stop(AnyGap, &[]).await;

        // What the node knows of the gap outlives it.
        weft(&pair.deployment, "channel pause orders --to sh.main", 0).await;
        weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
        pair.state(ChannelState::Copying).await;
        pair.deployment.kill9(SH);
        pair.deployment.start(SH);
        pair.deployment.wait_ready(SH).await;
        weft(&pair.deployment, "channel resume orders --to sh.main", 0).await;
        ended(&pair.deployment).await;

        let rows = ["1|bj", "2|bj", "4|bj", "6|bj", "7|bj"];
        for server in [&pair.sh, &pair.bj] {
            wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &rows).await;
        }
        let lost = "SELECT JSON_VALUE(COALESCE(local, incoming), '$.id'), COALESCE(JSON_VALUE(local, '$.v'), 'gone') \
                    FROM weft.conflict ORDER BY 1";
        assert_eq!(pair.sh.text(lost).await, ["1|sh", "2|gone", "3|sh", "6|sh"], "{channel}");
    }
}

#[tokio::test]
async fn a_node_that_has_lost_its_disk_since_the_gap_puts_them_on_record_too() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9)); INSERT INTO t VALUES (1, 'a')";
    let mut pair = Pair::start(create, BOTH_WAYS).await;
    weft(&pair.deployment, "channel pause orders --to sh.main", 0).await;
    tables::in_a_gap(&mut pair, "UPDATE t SET v = 'sh'").await;
    weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    pair.state(ChannelState::Copying).await;
    // Versions count whole seconds, and such a node refuses those from before the gap.
    pair.bj.execute("SET timestamp = UNIX_TIMESTAMP() + 2; UPDATE shop.t SET v = 'bj'").await;
    causes::lose_disk(&mut pair);
    pair.deployment.start(SH);
    wait_rows(&pair.sh, "SELECT v FROM shop.t", &["bj"]).await;
    assert_eq!(pair.sh.text("SELECT JSON_VALUE(local, '$.v') FROM weft.conflict").await, ["sh"]);
}

/// Its binlog is shorter than what was captured, and has older rows. Another channel of it must not go on unasked.
#[tokio::test]
async fn a_server_that_was_set_back_gets_its_rows_again_channel_by_channel() {
    let notes = "[channels.notes]\nfrom = 'sh.main'\nto = 'bj.main'\ntables = ['crm.*']\n";
    let create = "CREATE TABLE t (id INT PRIMARY KEY); CREATE DATABASE crm; CREATE TABLE crm.t LIKE t";
    let mut pair = Pair::start(create, &format!("{BOTH_WAYS}{notes}")).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1), (2)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1", "2"]).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    for id in
        pair.sh.text("SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Binlog Dump'").await
    {
        let _ = pair.sh.conn().await.query_drop(format!("KILL {id}")).await;
    }
    wait_rows(&pair.sh, "SELECT ID FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID()", &[])
        .await;
    pair.sh.execute("DELETE FROM shop.t WHERE id = 2; INSERT INTO crm.t VALUES (1); RESET MASTER").await;
    pair.deployment.start(SH);
    pair.stop(AnyGap, &[]).await;
    weft(&pair.deployment, "copy start orders --to bj.main --right bj.main", 0).await;
    ended(&pair.deployment).await;
    assert_eq!(pair.sh.text("SELECT id FROM shop.t").await, ["1", "2"]);

    pair.deployment.kill9(SH);
    pair.deployment.start(SH);
    pair.sh.execute("INSERT INTO crm.t VALUES (2); INSERT INTO shop.t VALUES (3)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1", "2", "3"]).await;
    pair.stop_of("notes", AnyGap, &[]).await;
    weft(&pair.deployment, "copy start notes --to bj.main", 0).await;
    wait_rows(&pair.bj, "SELECT id FROM crm.t", &["1", "2"]).await;
}

async fn one_table_is_copied_again_and_its_rows_do_not_travel_on(flavour: Flavour) {
    let tables = "CREATE TABLE users (id INT PRIMARY KEY, v VARCHAR(20), u INT UNIQUE); \
                  CREATE TABLE other (id INT PRIMARY KEY)";
    let pair = Pair::of([flavour; 2], tables, BOTH_WAYS).await;
    pair.sh.execute("INSERT INTO shop.users VALUES (1, 'a', 1), (2, 'b', 2), (3, 'c', 3)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.users"]).await;
    let wrong = "SET sql_log_bin = 0; USE shop; DELETE FROM users WHERE id = 1; UPDATE users SET v = 'x', u = 1 WHERE \
                 id = 2; INSERT INTO users VALUES (9, 'x', 2)";
    pair.bj.execute(wrong).await;
    let config = pair.deployment.config().display().to_string();
    assert_eq!(run_program(&["verify", "--config", &config]).0, Some(1));
    let before = pair.deployment.direction(SH, "orders", "bj.main").await.expect("it runs");

    let file = pair.deployment.directory.path().join("users.sql");
    std::fs::write(&file, "SET sql_log_bin = 0;\nUSE shop;\n").expect("writable");
    dump_table(&pair.sh, "shop", "users", &file).await;
    load(&pair.bj, &file).await;
    let (status, out, err) = run_program(&["verify", "--config", &config]);
    assert_eq!(status, Some(0), "{out}{err}");

    // Both sites go on with the rows, whatever was known of them.
    pair.sh.execute("UPDATE shop.users SET v = 'sh' WHERE id = 1; DELETE FROM shop.users WHERE id = 3").await;
    pair.bj
        .execute("UPDATE shop.users SET v = 'bj' WHERE id = 2; INSERT INTO shop.users VALUES (9, 'd', 9)")
        .await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT * FROM shop.users ORDER BY id", &["1|sh|1", "2|bj|2", "9|d|9"]).await;
    }
    // What was copied stayed there.
    pair.counted(SH, "orders", |after| after.rows_applied == before.rows_applied + 2).await;
}
