//! Tests the advice for mistakes in a node's first configuration file, which no dry run has checked.

use cluster_tests::nodes::Deployment;
use weft_core::common::stop::StopCode;

use crate::copy::{edit, ended, weft};
use crate::pair::{BJ, ONE_WAY, Pair, SH, wait_rows};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY)";

#[tokio::test]
async fn a_start_before_what_was_captured_gives_way_to_a_copy() {
    let other = ONE_WAY.replace("orders", "people").replace("shop.*", "shop.people");
    let mut pair = Pair::servers(TABLE, "", &other).await;
    let (file, position) = pair.sh.binlog_position().await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    pair.deployment.start_all().await;

    let start = format!("start = {{ 'sh.main' = 'file:{file}:{position}' }}");
    pair.deployment = Deployment::new(&["sh", "bj"], &[&pair.sh, &pair.bj], "", &format!("{ONE_WAY}{start}"));
    [SH, BJ].into_iter().for_each(|node| pair.deployment.start(node));
    pair.stop(StopCode::StartInvalid, &["start = \"copy\""]).await;
    edit(&pair.deployment, &start, "start = \"copy\"");
    weft(&pair.deployment, "apply", 0).await;
    ended(&pair.deployment).await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
}

#[tokio::test]
async fn a_peer_address_that_leads_to_another_cluster_is_corrected() {
    let mut pair = Pair::servers(TABLE, "", ONE_WAY).await;
    let mut other = Pair::servers(TABLE, "", ONE_WAY).await;
    edit(&other.deployment, "cluster = \"test\"", "cluster = \"other\"");
    other.deployment.start(SH);
    pair.deployment.reach_through(BJ, SH, other.deployment.peer_port(SH));
    pair.deployment.start(BJ);
    pair.stop(StopCode::PeerRefused, &["cluster 'test'"]).await;

    assert_eq!(pair.deployment.terminate(BJ), Some(0));
    pair.deployment.reach_through(BJ, SH, pair.deployment.peer_port(SH));
    pair.deployment.start_all().await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
}
