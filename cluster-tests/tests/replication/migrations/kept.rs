//! Tests compensating writes. One site has values in a column that the other site lacks, while the other site
//! keeps writing those rows.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;

use super::{at_bj, at_sh, next_second, stopped_back, wait_both};
use crate::pair::{BOTH_WAYS, Pair, insert_many, wait_rows};

on_both_flavours! {
    a_kept_value_undoes_nothing_that_the_other_site_has_written_since
    rows_that_take_each_others_unique_value_keep_their_values
    no_increment_is_lost_while_the_sites_drop_a_column_in_turn
    a_sum_that_the_merging_site_adds_last_counts_each_increment_once
}

/// The row was written again with the time of that moment, and so beat all later changes that were still under way.
async fn a_kept_value_undoes_nothing_that_the_other_site_has_written_since(flavour: Flavour) {
    write_behind_kept_values(flavour, BOTH_WAYS).await;
}

#[tokio::test]
async fn a_value_that_the_merging_site_keeps_undoes_nothing() {
    write_behind_kept_values(Flavour::MariaDb, &format!("{BOTH_WAYS}conflict = 'merge'\ndecides = 'bj'\n"))
        .await;
}

async fn write_behind_kept_values(flavour: Flavour, channel: &str) {
    let tables = "CREATE TABLE t (id INT PRIMARY KEY, v INT UNIQUE); CREATE TABLE pad (id INT PRIMARY KEY, p TEXT); \
                  INSERT INTO t VALUES (1, 10), (2, 20), (3, 30), (4, 40), (5, 50)";
    let pair = Pair::of([flavour; 2], tables, channel).await;
    let add = "ALTER TABLE t ADD n INT";
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    at_bj(&pair, &format!("{add}; UPDATE t SET n = 7")).await;
    next_second(&pair).await;
    let pad = insert_many(flavour, "pad", "seq, REPEAT('x', 50000)", 200);
    at_sh(
        &pair,
        &format!(
            "UPDATE t SET v = v + 1 WHERE id < 4; \
             BEGIN; UPDATE t SET v = 41 WHERE id = 4; {pad}; DELETE FROM t WHERE id = 4; COMMIT; \
             UPDATE t SET v = 12 WHERE id = 1; DELETE FROM t WHERE id = 2; UPDATE t SET v = 51 WHERE id = 5; \
             {add}; UPDATE t SET n = 9 WHERE id = 5"
        ),
    )
    .await;
    next_second(&pair).await;
    pair.channel("resume");
    wait_both(&pair, "t", &["1|12|7", "3|31|7", "5|51|9"]).await;
}

/// One of them is deleted for a moment, and came back with the column's default. Row 3 loses its unique value to row 4, so that
/// only the last state of each row is written.
async fn rows_that_take_each_others_unique_value_keep_their_values(flavour: Flavour) {
    for rule in ["", "conflict = 'merge'\ndecides = 'bj'\n"] {
        let table =
            "CREATE TABLE t (id INT PRIMARY KEY, v INT UNIQUE); INSERT INTO t VALUES (1, 10), (2, 20)";
        let pair = Pair::of([flavour; 2], table, &format!("{BOTH_WAYS}{rule}")).await;
        let add = "ALTER TABLE t ADD n INT, ADD word VARCHAR(9) NOT NULL DEFAULT 'none'";
        pair.channel("pause");
        pair.state(ChannelState::Paused).await;
        // Each row has a value in the new columns, so that none reaches sh before its ALTER.
        at_bj(&pair, &format!("{add}; UPDATE t SET n = id, word = ''; INSERT INTO t VALUES (3, 30, 3, '')"))
            .await;
        next_second(&pair).await;
        let swap = "UPDATE t SET v = 0 WHERE id = 1; UPDATE t SET v = 10 WHERE id = 2; UPDATE t SET v = 20 WHERE id = 1";
        at_sh(&pair, &format!("BEGIN; {swap}; INSERT INTO t VALUES (4, 30); COMMIT")).await;
        pair.channel("resume");
        let rows = ["1|20|1|", "2|10|2|", "4|30|NULL|none"];
        wait_rows(&pair.bj, "SELECT * FROM shop.t ORDER BY 1", &rows).await;
        at_sh(&pair, add).await;
        wait_both(&pair, "t", &rows).await;
    }
}

/// Only one site writes. The other cannot tell a column that was dropped there from one that is yet to come.
async fn no_increment_is_lost_while_the_sites_drop_a_column_in_turn(flavour: Flavour) {
    count_without_a_column(flavour, BOTH_WAYS).await;
}

/// The rule took the row that was written again for an application's, and brought it back.
#[tokio::test]
async fn no_increment_is_lost_where_the_site_that_drops_it_later_has_priority() {
    let rule = |site| {
        format!("{BOTH_WAYS}conflict = 'site-priority'\nsite_priority = ['bj', 'sh']\ndecides = '{site}'\n")
    };
    for channel in ["sh", "bj"].map(rule) {
        count_without_a_column(Flavour::MariaDb, &channel).await;
    }
}

/// The row is merged, as its old and its new type cannot be compared. It came back with a version above the next increment's.
#[tokio::test]
async fn no_increment_is_lost_where_the_merging_site_has_other_types() {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT, at TIMESTAMP NULL, old INT); \
                 INSERT INTO t VALUES (1, 0, '2020-01-02', 7), (2, 0, '2020-01-02', NULL)";
    let alter = "ALTER TABLE shop.t MODIFY at DATETIME, DROP old";
    let counting = "; UPDATE shop.t SET v = v + 1; DO SLEEP(0.005)".repeat(500);
    for site in ["sh", "bj"] {
        let channel = format!("{BOTH_WAYS}conflict = 'merge'\ndecides = '{site}'\n");
        let pair = Pair::of([Flavour::MariaDb; 2], table, &channel).await;
        let (merging, writing) = if site == "sh" { (&pair.sh, &pair.bj) } else { (&pair.bj, &pair.sh) };
        writing.execute(&format!("{alter}{counting}")).await;
        assert_eq!(writing.text("SELECT v FROM shop.t").await, ["500"; 2], "{site} merges");
        wait_rows(merging, "SELECT v, old FROM shop.t", &["500|7", "500|NULL"]).await;
        merging.execute(alter).await;
        wait_both(&pair, "t", &["1|500|2020-01-02 00:00:00", "2|500|2020-01-02 00:00:00"]).await;
        assert_eq!(merging.text("SELECT COUNT(*) FROM weft.conflict").await, ["0"]);
    }
}

async fn count_without_a_column(flavour: Flavour, channel: &str) {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT, old INT); INSERT INTO t VALUES (1, 0, 7)";
    let pair = Pair::of([flavour; 2], table, channel).await;
    let (drop, counting) =
        ("ALTER TABLE t DROP old", "; UPDATE t SET v = v + 1; DO SLEEP(0.005)".repeat(500));
    at_sh(&pair, &format!("{drop}{counting}")).await;
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|500|7"]).await;
    at_bj(&pair, drop).await;
    wait_both(&pair, "t", &["1|500"]).await;
    for server in [&pair.sh, &pair.bj] {
        assert_eq!(server.text("SELECT COUNT(*) FROM weft.conflict").await, ["0"]);
    }
}

/// Each time that the value was written again counted as an increment by all of it.
async fn a_sum_that_the_merging_site_adds_last_counts_each_increment_once(flavour: Flavour) {
    let tables = "CREATE TABLE t (id INT PRIMARY KEY, sold INT NOT NULL); CREATE TABLE pad (id INT PRIMARY KEY, p TEXT); \
                  INSERT INTO t VALUES (1, 0)";
    let channel = format!("{BOTH_WAYS}conflict = 'merge'\nsums = ['shop.t.s*']\n");
    let pair = Pair::of([flavour; 2], tables, &channel).await;
    let (add, sell) = ("ALTER TABLE t ADD seen INT NOT NULL", "UPDATE t SET sold = sold + 1");
    at_bj(&pair, &format!("{add}; UPDATE t SET seen = seen + 7")).await;
    next_second(&pair).await;
    let pad = insert_many(flavour, "pad", "seq, REPEAT('x', 50000)", 200);
    for (sql, row) in [(sell, "1|1|7"), (&format!("BEGIN; {sell}; {pad}; {sell}; COMMIT"), "1|3|7")] {
        at_sh(&pair, sql).await;
        wait_rows(&pair.bj, "SELECT * FROM shop.t", &[row]).await;
    }
    at_sh(&pair, add).await;
    at_bj(&pair, "UPDATE t SET seen = seen + 100").await;
    wait_both(&pair, "t", &["1|3|107"]).await;
}

/// The value was written again before the last site dropped its column, and the next change came after.
#[tokio::test]
async fn a_kept_value_has_no_priority_once_the_tables_are_alike() {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT, old INT); INSERT INTO t VALUES (1, 0, 7)";
    let channel =
        format!("{BOTH_WAYS}conflict = 'site-priority'\nsite_priority = ['bj', 'sh']\ndecides = 'bj'\n");
    let pair = Pair::of([Flavour::MariaDb; 2], table, &channel).await;
    let alter = "ALTER TABLE t DROP old, ADD new INT";
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    at_sh(
        &pair,
        &format!(
            "{alter}; UPDATE t SET v = 1; ALTER TABLE t COMMENT 'ends a batch'; UPDATE t SET v = 2, new = 3"
        ),
    )
    .await;
    pair.channel("resume");
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1|1|7"]).await;
    at_bj(&pair, alter).await;
    wait_both(&pair, "t", &["1|2|3"]).await;
    for server in [&pair.sh, &pair.bj] {
        assert_eq!(server.text("SELECT COUNT(*) FROM weft.conflict").await, ["0"]);
    }
}

/// A change that was older than the row, and wrote nothing that the table had yet, was passed over.
#[tokio::test]
async fn a_merge_waits_for_a_column_that_is_yet_to_be_added_or_renamed() {
    for (alter, row) in [("ADD seen INT NOT NULL", "1|1|0|107"), ("RENAME COLUMN shown TO seen", "1|1|107")] {
        let table =
            "CREATE TABLE t (id INT PRIMARY KEY, v INT, shown INT NOT NULL); INSERT INTO t VALUES (1, 0, 0)";
        let channel = format!("{BOTH_WAYS}conflict = 'merge'\nsums = ['shop.t.s*']\n");
        let pair = Pair::of([Flavour::MariaDb; 2], table, &channel).await;
        pair.channel("pause");
        pair.state(ChannelState::Paused).await;
        // With a later time, so that it is there first and the newer one all the same.
        at_sh(&pair, "SET timestamp = UNIX_TIMESTAMP() + 3; UPDATE t SET v = 1").await;
        at_bj(&pair, &format!("ALTER TABLE t {alter}; UPDATE t SET seen = seen + 7")).await;
        let reason = stopped_back(&pair).await;
        assert!(reason.contains("seen"), "{reason}");
        at_sh(&pair, &format!("ALTER TABLE t {alter}; UPDATE t SET seen = seen + 100")).await;
        pair.channel("resume");
        wait_both(&pair, "t", &[row]).await;
    }
}
