//! A broker that is down, slow or emptied delays replication, and causes neither loss nor a needless takeover.

use std::time::Duration;

use cluster_tests::brokers::{FaultySqs, SharedRabbitMq, queue_of};
use cluster_tests::nodes::PATIENCE;
use cluster_tests::wait::wait_until;
use cluster_tests::workload::TABLES_SQL;
use tokio::time::sleep;
use weft_actors::status::broker::BrokerState;
use weft_actors::testing::broker::BrokerFaults;

use crate::support::{BJ, BOTH_WAYS, BROKER_HOST, BrokeredSites, IsolatedHosts, PLAIN_TABLE, SH};

const SECOND: Duration = Duration::from_secs(1);

async fn wait_unreachable(sites: &BrokeredSites, node: usize) {
    sites
        .wait_status(node, "the broker is unreachable", |status| {
            status.nodes[0].brokers[0].state == BrokerState::Unreachable
        })
        .await;
    assert_eq!(sites.metric(node, "weft_broker_up", "").await, 0.0);
}

/// The serving nodes, and the number of assignments so far.
async fn assignment(sites: &BrokeredSites) -> (usize, usize, f64) {
    (sites.serving(SH).await, sites.serving(BJ).await, sites.assignments().await)
}

#[tokio::test]
async fn slow_purging_and_restarting_rabbitmq_under_load_loses_nothing() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let Some(mut rabbitmq) = SharedRabbitMq::start(BROKER_HOST) else { return };
    let sites = hosts.running(1, TABLES_SQL, &rabbitmq.keys(), BOTH_WAYS).await;
    let writers = sites.start_writers();
    for node in ["sh-1", "bj-1", "sh-1", "bj-1"] {
        sleep(SECOND).await;
        // Deleting a queue also ends the node's subscription.
        let removed = rabbitmq.server.on_channel(async |channel| {
            channel.queue_purge(queue_of(node).into(), Default::default()).await?;
            channel.queue_delete(queue_of(node).into(), Default::default()).await
        });
        removed.await;
    }
    rabbitmq.server.kill();
    wait_unreachable(&sites, SH).await;
    sites
        .wait_status(BJ, "the direction waits", |status| {
            status
                .channels
                .iter()
                .any(|one| one.to == "bj.main" && one.waits_for.as_deref() == Some("sh.main"))
        })
        .await;
    let printed = sites.weft(BJ, "status").await;
    assert!(printed.contains("waiting") && printed.contains("bj-1: broker bus: RabbitMQ at"), "{printed}");
    rabbitmq.server.restart();
    sites.wait_healthy().await;
    sleep(2 * SECOND).await;
    sites.finish(writers).await;
}

#[tokio::test]
async fn slow_only_a_serving_node_that_alone_loses_the_broker_is_replaced() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::delay(SECOND / 100));
    let sites = hosts.running(3, PLAIN_TABLE, &sqs.keys(), BOTH_WAYS).await;
    // After this time, every node could take over.
    sleep(30 * SECOND).await;
    let sent = sqs.broker.sent().0;
    sleep(10 * SECOND).await;
    let idle = (sqs.broker.sent().0 - sent) / 10;
    eprintln!("idle sites send {idle} messages a second");
    assert!(idle <= 50, "{idle}");

    let before = assignment(&sites).await;
    for (outage, first_id) in [(5 * SECOND, 10), (30 * SECOND, 20)] {
        sqs.broker.set_down(true);
        sqs.broker.purge();
        wait_unreachable(&sites, 0).await;
        sleep(outage).await;
        sqs.broker.set_down(false);
        sites.exchange_rows(first_id).await;
    }
    sleep(40 * SECOND).await;
    assert_eq!(assignment(&sites).await, before);

    sqs.broker.set_cut_off(&queue_of(&sites.deployment.sites[before.1].node), true);
    let is_replaced = async || (sites.serving(BJ).await != before.1).then_some(()).ok_or_else(String::new);
    wait_until(PATIENCE, "another node takes over", is_replaced).await;
    sites.exchange_rows(30).await;
    assert_eq!(sites.serving(SH).await, before.0);
}

#[tokio::test]
async fn slow_neither_a_long_round_trip_nor_a_narrow_line_causes_a_takeover() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::delay(3 * SECOND / 2));
    let sites = hosts.running(3, PLAIN_TABLE, &sqs.keys(), BOTH_WAYS).await;
    let before = assignment(&sites).await;
    for round in 0..5 {
        sites.exchange_rows(10 * round).await;
        sleep(6 * SECOND).await;
    }
    assert_eq!(assignment(&sites).await, before, "with a round trip of three seconds");

    sqs.broker
        .set_faults(BrokerFaults { bytes_per_second: Some(1_000_000), ..BrokerFaults::delay(SECOND / 50) });
    sleep(10 * SECOND).await;
    let silent = async || sites.metric(before.1, "weft_link_reconnects_total", "silent").await;
    let (sent, reconnects) = (sqs.broker.sent().1, silent().await);
    for part in 1..=20 {
        let value = "CONCAT(TO_BASE64(UNHEX(SHA2(RAND(), 512))), TO_BASE64(UNHEX(SHA2(RAND(), 512))))";
        let sql = format!("INSERT INTO shop.t SELECT {part} * 10000 + seq, {value} FROM shop.seq_1_to_6000");
        sites.servers[SH].execute(&sql).await;
    }
    sites.wait_equal(&["shop.t"]).await;
    assert!(sqs.broker.sent().1 - sent > 20_000_000, "the line was busy for twenty seconds");
    assert_eq!((assignment(&sites).await, silent().await), (before, reconnects), "with a line of 1 MB/s");
}
