//! A site has values in a column that the other one lacks, which goes on writing those rows.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;

use super::{at_bj, at_sh, next_second, wait_both};
use crate::pair::{BOTH_WAYS, Pair, insert_many, wait_rows};

on_both_flavours! {
    a_kept_value_undoes_nothing_that_the_other_site_has_written_since
    no_increment_is_lost_while_the_sites_drop_a_column_in_turn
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
        assert_eq!(server.text("SELECT COUNT(ruling) FROM weft.conflict").await, ["0"], "no rule was asked");
    }
}
