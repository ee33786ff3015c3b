//! Tests that a direction is shown as stopped, with the cause, while its source, its target or the source's
//! node is unavailable.

use cluster_tests::nodes::{ExpectedCode, PATIENCE};
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, ONE_WAY, Pair, SH, wait_metric, wait_rows};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY)";
const STOPPED: &str =
    r#"weft_channel_state{channel="orders",source="sh.main",target="bj.main",state="stopped"}"#;
const STALLED: &str = "weft_channel_stalled{";

async fn wait_stopped(pair: &Pair, instance: &str, code: StopCode, advice: &str) {
    wait_until(PATIENCE, advice, async || {
        let now = pair.deployment.direction(BJ, "orders", "sh.main").await?;
        let says = code.is_met(now.code, now.reason.as_deref().unwrap_or_default(), &[advice]);
        let is_stalled = now.state == ChannelState::Stopped && now.waits_for.as_deref() == Some(instance);
        if says && is_stalled { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
}

async fn stalls(pair: &Pair, code: StopCode, advice: &str) {
    wait_stopped(pair, "sh.main", code, advice).await;
    for metric in [STOPPED, STALLED] {
        wait_metric(&pair.deployment, BJ, metric, |value| value == 1.0).await;
    }
}

async fn goes_on(pair: &Pair, id: u32) {
    assert_eq!(pair.untroubled(BJ, "sh.main").await.waits_for, None);
    pair.sh.execute(&format!("INSERT INTO shop.t VALUES ({id})")).await;
    wait_rows(&pair.bj, "SELECT MAX(id) FROM shop.t", &[&id.to_string()]).await;
    for metric in [STOPPED, STALLED] {
        wait_metric(&pair.deployment, BJ, metric, |value| value == 0.0).await;
    }
}

#[tokio::test]
async fn a_direction_is_stopped_while_its_sources_node_is_not_there_yet_or_no_more() {
    let mut pair = Pair::servers(TABLE, "", ONE_WAY).await;
    pair.deployment.start(BJ);
    stalls(&pair, StopCode::NodeUnreachable, "Start a node at the site of sh.main").await;
    pair.deployment.start(SH);
    goes_on(&pair, 1).await;

    pair.deployment.kill9(SH);
    stalls(&pair, StopCode::NodeUnreachable, "Start a node at the site of sh.main").await;
    // A balancer must not take one site's nodes away for the loss of another site.
    pair.deployment.wait_ready(BJ).await;
    pair.deployment.start(SH);
    goes_on(&pair, 2).await;
}

#[tokio::test]
async fn a_direction_is_stopped_while_its_source_is_down_or_hangs() {
    let mut pair = Pair::start(TABLE, ONE_WAY).await;
    pair.sh.stop().await;
    stalls(&pair, StopCode::DatabaseUnavailable, "start the server").await;
    pair.sh.restart().await;
    goes_on(&pair, 1).await;

    pair.sh.sigstop();
    stalls(&pair, StopCode::DatabaseUnavailable, "sh.main is not being read").await;
    pair.sh.sigcont();
    goes_on(&pair, 2).await;
}

/// By a shard that was just opening its session, or else by the node.
#[tokio::test]
async fn an_idle_direction_is_stopped_while_its_target_hangs() {
    let mut pair = Pair::servers(TABLE, "heartbeat = 'off'", ONE_WAY).await;
    pair.deployment.start_all().await;
    pair.bj.sigstop();
    wait_stopped(&pair, "bj.main", StopCode::DatabaseUnavailable, "answer").await;
    pair.bj.sigcont();
    goes_on(&pair, 1).await;
}
