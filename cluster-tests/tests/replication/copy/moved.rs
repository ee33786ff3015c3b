//! Tests tables that are renamed, swapped, emptied or dropped at the source during their copy.

use cluster_tests::nodes::wait_equal;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;

use super::faults::hurry;
use super::{beyond, one_side, waits_for, weft};
use crate::ddl::support::{ONE_WAY, take, wait_held, wait_settled};
use crate::pair::{BJ, Pair, wait_metric};
use crate::repair::assert_says;

on_both_flavours! {
    the_copy_of_a_renamed_table_continues_under_the_new_name
}

const STATEMENT_WAITS: &str = "the copy continues once that statement was run or skipped";

/// The copy of 1,500 users has begun, and would take half a minute. `more` is run at the source before it.
async fn amid_a_copy(flavour: Flavour, more: &str) -> Pair {
    let mut pair = one_side(flavour, &format!("{ONE_WAY}limit.rows = 50\n"), 1_500).await;
    pair.sh.execute(&format!("USE shop; {more}")).await;
    pair.deployment.start_all().await;
    beyond(&pair.deployment, 20).await;
    pair
}

async fn the_copy_of_a_renamed_table_continues_under_the_new_name(flavour: Flavour) {
    let mut pair = amid_a_copy(flavour, "DO 0").await;
    // The statement fails for as long as this table exists.
    pair.bj.execute("CREATE TABLE shop.people (id INT PRIMARY KEY)").await;
    pair.sh
        .execute(
            "RENAME TABLE shop.users TO shop.people; UPDATE shop.people SET v = 'new' WHERE id IN (1, 1500)",
        )
        .await;
    waits_for(&pair.deployment, STATEMENT_WAITS).await;
    pair.deployment.kill9(BJ);
    pair.deployment.start(BJ);
    let Pair { sh, bj, deployment } = &pair;
    bj.execute("DROP TABLE shop.people").await;
    wait_settled(bj, "RENAME", "ran").await;
    hurry(deployment).await;
    let listed = weft(deployment, "copy list --wait", 0).await;
    assert_says(&listed, &["1 of 1 table done", "shop.people (renamed from shop.users): done"]);
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.people").await, ["1500"]);
    wait_equal(&[sh, bj], &["shop.people"]).await;
    pair.state(ChannelState::Running).await;
}

#[tokio::test]
async fn a_finished_table_that_is_swapped_with_an_unfinished_one_is_copied_again() {
    let small = "CREATE TABLE small LIKE users; INSERT INTO small VALUES (1400, 'small', NULL)";
    let Pair { sh, bj, deployment } = &amid_a_copy(Flavour::MariaDb, small).await;
    waits_for(deployment, "\"done\"").await;
    bj.execute("CREATE TABLE shop.swap (id INT PRIMARY KEY)").await;
    sh.execute("USE shop; RENAME TABLE users TO swap, small TO users, swap TO small").await;
    waits_for(deployment, STATEMENT_WAITS).await;
    bj.execute("DROP TABLE shop.swap").await;
    wait_settled(bj, "RENAME", "ran").await;
    hurry(deployment).await;
    let listed = weft(deployment, "copy list --wait", 0).await;
    assert!(listed.contains("2 of 2 tables done") && !listed.contains("repaired"), "{listed}");
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.small").await, ["1500"]);
    wait_equal(&[sh, bj], &["shop.users", "shop.small"]).await;
}

#[tokio::test]
async fn a_skipped_rename_leaves_a_stopped_copy_until_the_old_table_is_dropped() {
    let pair = amid_a_copy(Flavour::MariaDb, "DO 0").await;
    let Pair { sh, bj, deployment } = &pair;
    let mut reader = bj.conn().await;
    reader.query_drop("BEGIN; SELECT id FROM shop.users LIMIT 1").await.expect("it reads");
    sh.execute("RENAME TABLE shop.users TO shop.people").await;
    take(deployment, "skip", &wait_held(deployment, "bj.main", "in use at bj.main").await).await;
    wait_settled(bj, "RENAME", "skipped").await;
    reader.disconnect().await.expect("it ends");
    hurry(deployment).await;
    let listed = weft(deployment, "copy list --wait", 1).await;
    assert_says(&listed, &["shop.users: stopped", "drop or rename the table at bj.main"]);
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.people").await, ["1500"]);
    pair.state(ChannelState::Copying).await;
    bj.execute("DROP TABLE shop.users").await;
    pair.state(ChannelState::Running).await;
    weft(deployment, "copy list --wait", 0).await;
}

#[tokio::test]
async fn a_stopped_copy_is_not_healthy_until_it_is_finished() {
    let pair = amid_a_copy(Flavour::MariaDb, "DO 0").await;
    let Pair { sh, bj, deployment } = &pair;
    weft(deployment, "copy stop orders", 0).await;
    let advice = "weft copy start orders --to bj.main --table shop.users";
    assert_says(&weft(deployment, "copy list --wait", 1).await, &["shop.users: stopped", advice]);
    hurry(deployment).await;
    waits_for(deployment, advice).await;
    wait_metric(deployment, BJ, "weft_copy_left_tables", |left| left == 1.0).await;
    pair.state(ChannelState::Copying).await;

    sh.execute("RENAME TABLE shop.users TO shop.people").await;
    wait_settled(bj, "RENAME", "ran").await;
    waits_for(deployment, "--table shop.people").await;
    weft(deployment, "copy start orders --to bj.main --table shop.people --wait", 0).await;
    wait_equal(&[sh, bj], &["shop.people"]).await;
    pair.state(ChannelState::Running).await;
}
