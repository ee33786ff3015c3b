//! Tests that the Redis sink finds its server through Sentinel, and through the redirections of a cluster.

use std::time::{Duration, Instant};

use weft_sinks::testing::{FreePort, RedisServer};

use crate::{PATIENCE, assert_fails, options, publish, rows, take_over};

async fn eventually(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !is_true().await {
        assert!(began.elapsed() < PATIENCE, "not seen: {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn sentinel_leads_to_the_promoted_replica_which_has_the_progress() {
    let Some(mut primary) = RedisServer::start_with(&["--repl-diskless-sync-delay", "0"]) else { return };
    let replica =
        RedisServer::start_with(&["--replicaof", "127.0.0.1", &primary.port().to_string()]).unwrap();
    let is_replica =
        async || replica.ask::<String>(&["INFO", "replication"]).contains("master_link_status:up");
    eventually("the replica is attached", is_replica).await;
    let (sentinel, dead) = (RedisServer::sentinel_of("shop", &primary), FreePort::take());
    let url = |name: &str| {
        format!("redis+sentinel://127.0.0.1:{},127.0.0.1:{}/{name}", dead.number(), sentinel.port())
    };
    let unknown = options(&format!("redis+sentinel://127.0.0.1:{}/other", sentinel.port()));
    assert_fails(take_over(&unknown, 1).await, "Stopped", "knows no primary with the name other");

    let (mut publisher, _) = take_over(&options(&url("shop")), 1).await.unwrap();
    publisher.publish(&rows("a", 0..2), "first").await.unwrap();
    eventually("the replica has the entries", async || replica.entries("a").len() == 2).await;
    let is_known = async || !sentinel.ask::<Vec<redis::Value>>(&["SENTINEL", "REPLICAS", "shop"]).is_empty();
    eventually("Sentinel knows the replica", is_known).await;
    primary.kill();
    assert_fails(publisher.publish(&rows("a", 2..3), "second").await, "Unreachable", "");
    eventually("the replica is promoted", async || take_over(&options(&url("shop")), 2).await.is_ok()).await;
    let (mut publisher, progress) = take_over(&options(&url("shop")), 2).await.unwrap();
    assert_eq!(progress.as_deref(), Some("first"));
    publisher.publish(&rows("a", 2..3), "second").await.unwrap();
    assert_eq!(replica.entries("a").len(), 3);
}

#[tokio::test]
async fn any_node_of_a_cluster_leads_to_the_one_with_the_feeds_slot() {
    let buses = [FreePort::take(), FreePort::take()];
    let ports = buses.each_ref().map(|bus| bus.number().to_string());
    let start = |bus: &String| RedisServer::start_with(&["--cluster-enabled", "yes", "--cluster-port", bus]);
    let [Some(owner), Some(other)] = ports.each_ref().map(start) else { return };
    owner.ask::<()>(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    other.ask::<()>(&["CLUSTER", "MEET", "127.0.0.1", &owner.port().to_string(), &ports[0]]);
    let options = options(&other.url());
    eventually("the cluster is up", async || take_over(&options, 1).await.is_ok()).await;
    publish(&options, &rows("{orders}.a", 0..3)).await.unwrap();
    assert_eq!(owner.entries("{orders}.a").len(), 3);
}
