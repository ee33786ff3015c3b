//! Tests resynchronization when a gap has left obstacles: stale rows at the target, or tables that were
//! created, altered or held.

use cluster_tests::nodes::{AnyGap, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_core::common::stop::StopCode;

use crate::copy::{Churn, approve, ended, make_users, waits_for, weft};
use crate::ddl::support::{TABLES, TWO_WAYS, assert_goes_on, take, wait_alike, wait_held, wait_hold};
use crate::pair::{ONE_WAY, Pair, SH, wait_rows};
use crate::refill::purge;

on_both_flavours! {
    one_way_unique_values_that_changed_hands_in_the_gap_stop_nothing
}

/// Runs this at sh, where nobody will ever read it.
pub async fn in_a_gap(pair: &mut Pair, sql: &str) {
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh.execute(&format!("USE shop; {sql}; FLUSH BINARY LOGS")).await;
    purge(&pair.sh).await;
    pair.deployment.start(SH);
    pair.stop(AnyGap, &[]).await;
}

/// The direction stopped at each of them, and the comparison waited for the direction.
async fn one_way_unique_values_that_changed_hands_in_the_gap_stop_nothing(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], ONE_WAY).await;
    for server in [&pair.sh, &pair.bj] {
        make_users(server, 600).await;
        server.execute("ALTER TABLE shop.users ADD UNIQUE KEY beginning (v(2), id)").await;
    }
    pair.deployment.start_all().await;
    in_a_gap(
        &mut pair,
        "UPDATE users SET u = -u; UPDATE users SET u = 601 + u; DELETE FROM users WHERE id % 7 = 0",
    )
    .await;
    let churn = Churn::start(&pair.sh, 600);
    weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    let evicted =
        "SELECT DISTINCT kind IS NULL, local IS NULL FROM weft.conflict WHERE verdict = 'local-evicted'";
    // The gap lasts until the copy has begun. On a slow machine, the churn deletes over a fifth of the rows by then.
    let approving = async {
        approve(&pair.deployment).await;
        std::future::pending::<()>().await;
    };
    let copying = async {
        wait_rows(&pair.bj, evicted, &["1|0"]).await;
        churn.finish().await;
        ended(&pair.deployment).await;
    };
    tokio::select! {
        () = approving => {}
        () = copying => {}
    }
    wait_equal(&[&pair.sh, &pair.bj], &["shop.users"]).await;

    // With the copy ends its leave to delete rows.
    pair.bj.execute("INSERT INTO shop.users VALUES (7000, 'own', 7000)").await;
    pair.sh.execute("INSERT INTO shop.users VALUES (7001, 'new', 7000)").await;
    pair.stop(StopCode::RowRejected, &["unique value"]).await;
}

#[tokio::test]
async fn a_copy_frees_a_table_that_is_held_at_a_unique_value() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2)";
    let pair = Pair::start(create, &format!("{ONE_WAY}ddl = 'replicate'\n")).await;
    pair.bj.execute("UPDATE shop.t SET u = 3 WHERE id = 1").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (3, 3)").await;
    wait_hold(&pair.deployment, "bj.main", StopCode::RowRejected, "unique value").await;
    weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    ended(&pair.deployment).await;
    assert_eq!(pair.bj.text("SELECT * FROM shop.t ORDER BY id").await, ["1|1", "2|2", "3|3"]);
}

/// The row that gives way is right, so that the copy must not end.
#[tokio::test]
async fn two_values_that_are_one_at_the_target_alone_stop_the_direction_also_in_a_copy() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, u CHAR(1) COLLATE utf8mb4_general_ci UNIQUE); \
                  INSERT INTO t VALUES (1, 'a')";
    let widen = "ALTER TABLE shop.t MODIFY u CHAR(1) COLLATE utf8mb4_bin";
    let mut pair = Pair::servers(create, "", &format!("{ONE_WAY}start = 'copy'\n")).await;
    pair.sh.execute(&format!("{widen}; INSERT INTO shop.t VALUES (2, 'A')")).await;
    pair.deployment.start_all().await;
    pair.stop(StopCode::RowRejected, &["unique value"]).await;
    pair.bj.execute(widen).await;
    ended(&pair.deployment).await;
    assert_eq!(pair.bj.text("SELECT * FROM shop.t ORDER BY id").await, ["1|a", "2|A"]);
}

#[tokio::test]
async fn a_table_that_was_made_in_the_gap_is_made_and_one_that_was_altered_is_named() {
    let mut pair = Pair::start(TABLES, TWO_WAYS).await;
    let alter = "ALTER TABLE shop.t ADD note TEXT";
    in_a_gap(
        &mut pair,
        &format!("CREATE TABLE new LIKE t; INSERT INTO new VALUES (1, 1); {alter}; UPDATE t SET note = 'x'"),
    )
    .await;
    weft(&pair.deployment, "copy start orders --to bj.main", 0).await;
    waits_for(&pair.deployment, "column note is missing at bj.main").await;
    pair.bj.execute(&format!("SET sql_log_bin = 0; {alter}")).await;
    ended(&pair.deployment).await;
    wait_alike(&pair.deployment, &[&pair.sh, &pair.bj]).await;
}

#[tokio::test]
async fn a_table_that_was_held_before_the_gap_goes_on_as_its_reason_says() {
    let mut pair = Pair::start(TABLES, TWO_WAYS).await;
    pair.sh.execute("TRUNCATE shop.t").await;
    wait_held(&pair.deployment, "bj.main", "TRUNCATE").await;
    in_a_gap(&mut pair, "INSERT INTO t VALUES (1, 1); INSERT INTO free VALUES (1, 1)").await;
    weft(&pair.deployment, "copy start orders --to bj.main --right sh.main", 0).await;
    assert_goes_on(&pair.sh, &pair.bj).await;
    let held = wait_hold(&pair.deployment, "bj.main", AnyGap, "sh.main").await;
    take(&pair.deployment, "skip", &held).await;
    approve(&pair.deployment).await;
    ended(&pair.deployment).await;
    wait_alike(&pair.deployment, &[&pair.sh, &pair.bj]).await;
    assert_eq!(pair.bj.text("SELECT * FROM shop.t").await, ["1|1"]);
}
