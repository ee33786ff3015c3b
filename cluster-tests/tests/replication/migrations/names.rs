//! Tests migrations that give a column's name to another column. Values must follow their column, and not its
//! name.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_core::common::stop::StopCode;

use super::{at_bj, at_sh, next_second, repair, statement_in, stopped_back, wait_both};
use crate::ddl::support::TWO_WAYS;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH};

on_both_flavours! {
    rows_wait_until_both_sites_have_handed_a_name_over_and_then_follow_their_columns
    a_column_that_one_site_dropped_by_mistake_keeps_its_values_and_comes_back_by_the_advice
    one_way_rows_wait_for_the_word_that_the_target_is_altered
}

const COLUMNS: &str = "(id INT PRIMARY KEY, v INT, a INT)";
const AGAIN: &str = "ALTER TABLE t DROP a; ALTER TABLE t ADD a INT";

/// With a row that has gone through the channel, so that the target knows the table as it was.
async fn with_a_row(flavour: Flavour, channel: &str) -> Pair {
    let pair = Pair::of([flavour; 2], &format!("CREATE TABLE t {COLUMNS}"), channel).await;
    at_sh(&pair, "INSERT INTO t VALUES (1, 10, 11)").await;
    wait_both(&pair, "t", &["1|10|11"]).await;
    pair
}

async fn rows_wait_until_both_sites_have_handed_a_name_over_and_then_follow_their_columns(flavour: Flavour) {
    let cases = [
        ("again", "ALTER TABLE @ DROP a; ALTER TABLE @ ADD a INT", ["1|10|NULL", "2|20|21", "3|30|NULL"]),
        ("swapped", "ALTER TABLE @ CHANGE a v INT, CHANGE v a INT", ["1|10|12", "2|21|20", "3|30|31"]),
        (
            "aside",
            "ALTER TABLE @ CHANGE a old INT, ADD a INT DEFAULT 4",
            ["1|10|12|4", "2|20|NULL|21", "3|30|31|4"],
        ),
        (
            "copied",
            "ALTER TABLE @ ADD b BIGINT; UPDATE @ SET b = 100 * a; ALTER TABLE @ DROP a; ALTER TABLE @ RENAME COLUMN b TO a",
            ["1|10|1200", "2|20|21", "3|30|3100"],
        ),
    ];
    let pair = Pair::of(
        [flavour; 2],
        &cases.map(|case| format!("CREATE TABLE {} {COLUMNS}", case.0)).join(";"),
        BOTH_WAYS,
    )
    .await;
    for (table, migration, rows) in cases {
        let migration = migration.replace('@', table);
        at_sh(&pair, &format!("INSERT INTO {table} VALUES (1, 10, 11)")).await;
        wait_both(&pair, table, &["1|10|11"]).await;
        at_sh(&pair, &format!("{migration}; INSERT INTO {table} (id, v, a) VALUES (2, 20, 21)")).await;
        let reason = pair.stopped().await;
        assert!(reason.contains(table), "{reason}");
        next_second(&pair).await;
        at_bj(&pair, &format!("UPDATE {table} SET a = 12; INSERT INTO {table} VALUES (3, 30, 31)")).await;
        let renamed = format!("another column of shop.{table} at the target");
        pair.deployment.wait_stop((SH, "orders", "bj.main"), StopCode::ColumnRenamed, &[&renamed]).await;
        at_bj(&pair, &migration).await;
        wait_both(&pair, table, &rows).await;
        tokio::join!(pair.untroubled(BJ, "sh.main"), pair.untroubled(SH, "bj.main"));
    }
}

async fn a_column_that_one_site_dropped_by_mistake_keeps_its_values_and_comes_back_by_the_advice(
    flavour: Flavour,
) {
    let pair = with_a_row(flavour, BOTH_WAYS).await;
    at_sh(&pair, &format!("{AGAIN}; INSERT INTO t VALUES (2, 20, 21)")).await;
    at_bj(&pair, "INSERT INTO t VALUES (3, 30, 31)").await;
    let (forth, back) = (pair.stopped().await, stopped_back(&pair).await);
    at_sh(&pair, statement_in(&forth, ";")).await;
    at_bj(&pair, statement_in(&back, ";")).await;
    wait_both(&pair, "t WHERE id > 1", &["2|20|21", "3|30|31"]).await;
    repair(&pair, "--right bj.main --undo").await;
    wait_both(&pair, "t", &["1|10|11", "2|20|21", "3|30|31"]).await;
}

async fn one_way_rows_wait_for_the_word_that_the_target_is_altered(flavour: Flavour) {
    let pair = with_a_row(flavour, ONE_WAY).await;
    at_sh(&pair, &format!("{AGAIN}; INSERT INTO t VALUES (2, 20, 21)")).await;
    let reason = pair.stopped().await;
    at_bj(&pair, AGAIN).await;
    at_sh(&pair, statement_in(&reason, ";")).await;
    wait_both(&pair, "t", &["1|10|NULL", "2|20|21"]).await;
}

#[tokio::test]
async fn replicated_statements_need_no_word_and_a_merged_row_follows_its_columns_too() {
    let merging = format!(
        "{TWO_WAYS}conflict = 'merge'\ndecides = 'sh'\nsums = ['shop.t.v']\naccept = ['sum-nullable']\n"
    );
    let mut pair = with_a_row(Flavour::MariaDb, &merging).await;
    pair.deployment.terminate(BJ);
    at_sh(&pair, &format!("{AGAIN}; UPDATE t SET v = v + 1, a = 7")).await;
    at_bj(&pair, "UPDATE t SET v = v + 2, a = 12; INSERT INTO t VALUES (3, 30, 31)").await;
    pair.deployment.terminate(SH);
    pair.deployment.start_all().await;
    wait_both(&pair, "t", &["1|13|7", "3|30|NULL"]).await;
}

#[tokio::test]
async fn a_value_waits_while_the_target_still_computes_its_column() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY, a INT AS (id + 1) STORED)", ONE_WAY).await;
    let plain = "ALTER TABLE t MODIFY a BIGINT";
    at_sh(&pair, &format!("{plain}; INSERT INTO t VALUES (1, 9)")).await;
    pair.stop(StopCode::TableDiffers, &["column a of shop.t"]).await;
    at_bj(&pair, plain).await;
    wait_both(&pair, "t", &["1|9"]).await;
}
