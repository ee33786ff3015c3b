//! Tests primary and unique keys that differ between the sites during a migration.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use super::{at_bj, at_sh, next_second, repair, statement_in, stopped_back, wait_both};
use crate::ddl::support::wait_hold;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, metrics, wait_rows};

on_both_flavours! {
    a_row_is_not_evicted_for_one_that_its_own_site_tells_apart_from_it
    rows_are_found_and_evicted_by_the_keys_that_the_target_has_now
    rows_that_were_read_after_their_key_was_dropped_do_not_meet_in_it
    rows_do_not_meet_in_a_key_that_the_target_has_got_first
    a_key_is_dropped_by_hand_where_its_drop_waits_behind_a_row_that_breaks_it
}

/// Rows 1 and 2 take each other's values, and no state on the way has one twice.
const SWAP: &str = "BEGIN; UPDATE t SET u = 0 WHERE id = 1; UPDATE t SET u = 10 WHERE id = 2; \
                    UPDATE t SET u = 20 WHERE id = 1; COMMIT";

/// The table was held for good, and the statement that would drop the key waited behind its rows.
async fn rows_that_were_read_after_their_key_was_dropped_do_not_meet_in_it(flavour: Flavour) {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE); INSERT INTO t VALUES (1, 10), (2, 20)";
    for channel in [ONE_WAY, BOTH_WAYS] {
        let mut pair = Pair::of([flavour; 2], table, &format!("{channel}ddl = \"replicate\"\n")).await;
        pair.deployment.terminate(SH);
        at_sh(&pair, &format!("{SWAP}; ALTER TABLE t DROP KEY u; INSERT INTO t VALUES (3, 10)")).await;
        pair.deployment.start(SH);
        wait_both(&pair, "t", &["1|20", "2|10", "3|10"]).await;
    }
}

async fn a_key_is_dropped_by_hand_where_its_drop_waits_behind_a_row_that_breaks_it(flavour: Flavour) {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE)";
    let mut pair = Pair::of([flavour; 2], table, &format!("{BOTH_WAYS}ddl = \"replicate\"\n")).await;
    pair.deployment.terminate(SH);
    at_sh(&pair, "INSERT INTO t VALUES (1, 10); ALTER TABLE t DROP KEY u; INSERT INTO t VALUES (3, 10)")
        .await;
    at_bj(&pair, "INSERT INTO t VALUES (2, 10)").await;
    pair.deployment.start(SH);
    wait_hold(&pair.deployment, "bj.main", StopCode::RowRejected, "dropped or changed").await;
    at_bj(&pair, "ALTER TABLE t DROP KEY u; INSERT INTO t VALUES (4, 10)").await;
    wait_both(&pair, "t", &["1|10", "2|10", "3|10", "4|10"]).await;
}

/// Folded, the swap stopped the direction. A value that goes from row to row must not be taken before its turn either.
async fn rows_do_not_meet_in_a_key_that_the_target_has_got_first(flavour: Flavour) {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, u INT); INSERT INTO t VALUES (1, 10), (2, 20)";
    let pair = Pair::of([flavour; 2], table, &format!("{ONE_WAY}shards = 4\n")).await;
    at_bj(&pair, "ALTER TABLE t ADD UNIQUE (u)").await;
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    let hand_on = |id| format!("DELETE FROM t WHERE u = 30; INSERT INTO t VALUES ({id}, 30);");
    at_sh(&pair, &format!("{}{SWAP}", String::from_iter((3..=200).map(hand_on)))).await;
    pair.channel("resume");
    wait_both(&pair, "t", &["1|20", "2|10", "200|30"]).await;
    let (log, metrics) = (pair.deployment.log(BJ), metrics(&pair.deployment, BJ).await);
    assert_eq!(log.matches("has a unique key or system versioning in shop.t").count(), 1, "{log}");
    let stops = Vec::from_iter(metrics.lines().filter(|line| line.starts_with("weft_shard_stops_total")));
    assert!(!stops.is_empty() && stops.iter().all(|line| line.ends_with(" 0")), "{stops:?}");
}

/// The row with `x` was deleted at both sites.
async fn a_row_is_not_evicted_for_one_that_its_own_site_tells_apart_from_it(flavour: Flavour) {
    let table = "CREATE TABLE t (id INT PRIMARY KEY, a VARCHAR(9) COLLATE utf8mb4_general_ci UNIQUE)";
    let pair = Pair::of([flavour; 2], table, BOTH_WAYS).await;
    let migration = "ALTER TABLE t MODIFY a VARCHAR(9) COLLATE utf8mb4_bin";
    at_sh(&pair, &format!("{migration}; INSERT INTO t VALUES (1, 'x')")).await;
    wait_both(&pair, "t", &["1|x"]).await;
    at_sh(&pair, "INSERT INTO t VALUES (2, 'X')").await;
    pair.stop(StopCode::RowRejected, &["dropped or changed"]).await;
    at_bj(&pair, migration).await;
    wait_both(&pair, "t", &["1|x", "2|X"]).await;
}

/// A row was evicted for a key that its site had dropped; and a key's column that was dropped or renamed was asked for, for ever.
async fn rows_are_found_and_evicted_by_the_keys_that_the_target_has_now(flavour: Flavour) {
    // The other site's later row is (3, 30, 31).
    let cases = [
        ("loosened", "DROP KEY a", "(1, 30, 11), (2, 20, 31)", &["2|20|31", "3|30|31"][..]),
        (
            "widened",
            "DROP KEY v, DROP KEY a, ADD UNIQUE (a, v)",
            "(1, 30, 31), (2, 20, 31)",
            &["2|20|31", "3|30|31"],
        ),
        ("dropped", "DROP a", "(1, 30)", &["3|30"]),
        (
            "renamed",
            "RENAME COLUMN a TO b, RENAME COLUMN id TO pk",
            "(1, 10, 31), (2, 20, 21)",
            &["2|20|21", "3|30|31"],
        ),
    ];
    let tables =
        cases.map(|case| format!("CREATE TABLE {} (id INT PRIMARY KEY, v INT UNIQUE, a INT UNIQUE)", case.0));
    let pair = Pair::of([flavour; 2], &tables.join(";"), BOTH_WAYS).await;
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    for (table, clauses, written, rows) in cases {
        at_sh(&pair, &format!("ALTER TABLE {table} {clauses}; INSERT INTO {table} VALUES {written}")).await;
        next_second(&pair).await;
        at_bj(&pair, &format!("INSERT INTO {table} VALUES (3, 30, 31)")).await;
        wait_rows(&pair.sh, &format!("SELECT * FROM shop.{table} ORDER BY 1"), rows).await;
    }
    let [others @ .., renames] = cases.map(|(table, clauses, ..)| format!("ALTER TABLE {table} {clauses}"));
    at_bj(&pair, &others.join(";")).await;
    pair.channel("resume");
    pair.stop(StopCode::ColumnRenamed, &["no column pk", "called id"]).await;
    at_bj(&pair, &renames).await;
    for (table, _, _, rows) in cases {
        wait_both(&pair, table, rows).await;
    }
}

/// Once both had the new key, the reason asked for the old one and said no more. Each site then kept the other's row.
#[tokio::test]
async fn rows_from_before_a_new_primary_key_arrive_and_end_equal_by_the_advice() {
    let table =
        "CREATE TABLE t (id INT PRIMARY KEY, part INT NOT NULL, v INT); INSERT INTO t VALUES (1, 0, 0)";
    let pair = Pair::start(table, BOTH_WAYS).await;
    let migration = "ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id, part)";
    at_sh(&pair, &format!("{migration}; UPDATE t SET v = 1")).await;
    at_bj(&pair, "UPDATE t SET v = 2").await;
    at_bj(&pair, statement_in(&pair.stop(StopCode::KeyDiffers, &[]).await, ";")).await;
    wait_both(&pair, "t", &["1|0|1"]).await;
    let reason = stopped_back(&pair).await;
    assert!(reason.contains("only until they have arrived") && reason.contains("weft repair"), "{reason}");
    at_sh(&pair, statement_in(&reason, ";")).await;
    wait_rows(&pair.sh, "SELECT v FROM shop.t", &["2"]).await;
    at_sh(&pair, migration).await;
    repair(&pair, "--right sh.main").await;
    wait_both(&pair, "t", &["1|0|2"]).await;
}
