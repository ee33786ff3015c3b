//! Tests that the commands which a hold or a stop recommends work, and that every skipped row is recorded.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_core::common::stop::StopCode;

use super::support::{
    ONE_WAY, TABLES, TWO_WAYS, pass, take, wait_alike, wait_held, wait_hold, wait_settled, weft, wide_table,
};
use crate::pair::{BJ, Pair, SH, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    rows_for_a_dropped_table_wait_until_the_drop_is_decided_at_their_site
}

const DISCARDED: &str =
    "SELECT table_name, row_key FROM weft.conflict WHERE verdict = 'discarded' ORDER BY id";

async fn rows_for_a_dropped_table_wait_until_the_drop_is_decided_at_their_site(flavour: Flavour) {
    let create = "CREATE TABLE restored (id INT PRIMARY KEY); CREATE TABLE gone LIKE restored";
    let pair = Pair::of([flavour; 2], create, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    pair.channel("pause");
    sh.execute("DROP TABLE shop.restored; DROP TABLE shop.gone").await;
    bj.execute("USE shop; INSERT INTO restored VALUES (1); INSERT INTO gone VALUES (2), (3)").await;
    pair.channel("resume");
    let mistake = wait_held(deployment, "bj.main", "restored").await;
    for table in ["restored", "gone"] {
        wait_hold(
            deployment,
            "sh.main",
            StopCode::TableMissing,
            &format!("shop.{table} was dropped at sh.main"),
        )
        .await;
    }

    sh.execute("CREATE TABLE shop.restored (id INT PRIMARY KEY)").await;
    take(deployment, "skip", &mistake).await;
    pass(deployment, "gone").await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(sh.text("SELECT id FROM shop.restored").await, ["1"]);
    assert_eq!(sh.text(DISCARDED).await, [r#"gone|{"id":"2"}"#, r#"gone|{"id":"3"}"#]);
    pair.counted(SH, "orders", |status| status.rows_skipped == 2).await;
    assert_says(&weft(deployment, "conflicts list sh.main", 0).await, &["shop.gone", "id = 3", "discarded"]);
}

#[tokio::test]
async fn skipping_rows_without_a_primary_key_lets_their_table_continue() {
    let pair = Pair::start(TABLES, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    sh.execute("USE shop; CREATE TABLE log (id INT NOT NULL); INSERT INTO log VALUES (0), (1); UPDATE log SET id = id + 1").await;
    take(
        deployment,
        "skip",
        &wait_hold(deployment, "bj.main", StopCode::NoPrimaryKey, "no primary key").await,
    )
    .await;
    wait_rows(bj, "SELECT COUNT(*) FROM weft.line", &["0"]).await;
    let rows = "SELECT incoming FROM weft.conflict WHERE verdict = 'discarded' ORDER BY id";
    assert_eq!(bj.text(rows).await, [r#"{"id":"1"}"#, r#"{"id":"2"}"#]);
    pair.counted(BJ, "orders", |status| status.rows_skipped == 2).await;
}

#[tokio::test]
async fn resume_fails_while_the_cause_remains_and_skip_records_every_row_of_a_large_transaction() {
    let pair = Pair::start(TABLES, &ONE_WAY.replace("replicate", "stop")).await;
    let Pair { sh, bj, deployment } = &pair;
    sh.execute(&format!("USE shop; {}; INSERT INTO free VALUES (1, 1)", wide_table("only_at_sh", 3_000)))
        .await;
    pair.stopped().await;
    let refusal = weft(deployment, "channel resume orders --to bj.main", 1).await;
    assert_says(&refusal, &["is still stopped", "only_at_sh"]);
    pair.channel("skip");
    wait_rows(bj, "SELECT id FROM shop.free", &["1"]).await;
    let count = "SELECT COUNT(*), COUNT(DISTINCT row_key) FROM weft.conflict WHERE verdict = 'discarded'";
    assert_eq!(bj.text(count).await, ["3000|3000"]);
}

#[tokio::test]
async fn passing_a_statement_that_the_target_refuses_fails_and_it_runs_once_it_can() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, ONE_WAY).await;
    bj.execute("CREATE TABLE shop.u (id INT PRIMARY KEY)").await;
    sh.execute("RENAME TABLE shop.t TO shop.u").await;
    let number = wait_held(deployment, "bj.main", "RENAME").await.number.expect("it waits");
    assert_says(
        &weft(deployment, &format!("held pass {number}"), 1).await,
        &["has not run", "already exists"],
    );
    bj.execute("DROP TABLE shop.u").await;
    wait_settled(bj, "RENAME", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
}
