//! The broker can neither read, forge nor replay rows and commands.

use cluster_tests::brokers::{FaultySqs, queue_of};
use cluster_tests::nodes::PATIENCE;
use cluster_tests::wait::wait_until;
use weft_actors::status::{ChannelState, StatusReport};
use weft_actors::testing::broker::BrokerFaults;
use weft_core::transport::link::broker::message::BrokerMessage;

use crate::support::{BJ, BOTH_WAYS, BROKER_HOST, BrokeredSites, IsolatedHosts, PLAIN_TABLE, SH};

async fn wait_invalid(sites: &BrokeredSites, reason: &str, least: usize) {
    let look = async || {
        let counted = sites.metric(BJ, "weft_broker_invalid_messages_total", reason).await;
        if counted >= least as f64 { Ok(()) } else { Err(counted.to_string()) }
    };
    wait_until(PATIENCE, &format!("{least} messages are counted as {reason}"), look).await;
}

#[tokio::test]
async fn replaying_all_messages_changes_no_row_and_repeats_no_command() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::default());
    sqs.broker.record();
    let mut sites = hosts.running(1, PLAIN_TABLE, &sqs.keys(), BOTH_WAYS).await;
    sites.exchange_rows(1).await;
    // The pause travels through the broker, and the resumption does not. Replaying the pause would therefore show.
    sites.weft(SH, "channel pause orders --to bj.main").await;
    let is_paused =
        |status: &StatusReport| status.channels.iter().any(|one| one.state == ChannelState::Paused);
    sites.wait_status(BJ, "the direction is paused", is_paused).await;
    sites.weft(BJ, "channel resume orders --to bj.main").await;
    let recorded = sqs.recorded();
    // Neither site knows of this, so an insert that was applied again would show.
    for server in &sites.servers {
        server.execute("SET sql_log_bin = 0; DELETE FROM shop.t").await;
    }
    let replay = || recorded.iter().for_each(|(queue, message)| sqs.inject(queue, message));

    replay();
    wait_invalid(
        &sites,
        "repeated",
        recorded.iter().filter(|(queue, _)| queue.ends_with("bj-1")).count() / 2,
    )
    .await;
    sites.exchange_rows(10).await;
    for node in [SH, BJ] {
        sites.deployment.kill9(node);
    }
    replay();
    sites.deployment.start_all().await;
    sites.wait_healthy().await;
    replay();
    sites.exchange_rows(20).await;
    sites.wait_healthy().await;
    assert_eq!(sites.servers[BJ].text("SELECT id FROM shop.t ORDER BY id").await, ["10", "11", "20", "21"]);
}

#[tokio::test]
async fn messages_reveal_no_row_and_invalid_ones_are_counted() {
    const MARKER: &str = "a-value-that-the-broker-must-not-see";
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::default());
    sqs.broker.record();
    let sites = hosts.running(1, PLAIN_TABLE, &sqs.keys(), BOTH_WAYS).await;
    sites.servers[SH].execute(&format!("INSERT INTO shop.t VALUES (1, '{MARKER}')")).await;
    sites.wait_equal(&["shop.t"]).await;
    let recorded = sqs.recorded();
    // Status reports are not compressed, and name the channel and its instances.
    for secret in [MARKER, "orders", "sh.main"] {
        let shows = |message: &[u8]| message.windows(secret.len()).any(|bytes| bytes == secret.as_bytes());
        assert!(!recorded.iter().any(|(_, message)| shows(message)), "{secret}");
    }

    let queue = queue_of("bj-1");
    let (_, real) = recorded.iter().rfind(|(to, _)| *to == queue).expect("a message for bj-1");
    sqs.inject(&queue, &real[..real.len() - 1]);
    sqs.inject(&queue, &[&real[..20], b"x", &real[20..]].concat());
    sqs.inject(&queue, &vec![1; 200_000]);
    sqs.broker.inject(&queue, "this is not base64".into());
    wait_invalid(&sites, "corrupt", 4).await;
    let (message, _) = BrokerMessage::decode(real).expect("it is valid");
    for foreign in [
        BrokerMessage { cluster: "another", ..message.clone() },
        BrokerMessage { recipient: "bj-2", ..message.clone() },
        BrokerMessage { sender: "nobody", ..message.clone() },
    ] {
        sqs.inject(&queue, &foreign.encode());
    }
    wait_invalid(&sites, "foreign", 3).await;
    // Datagrams that were changed behind a valid checksum reach QUIC, which rejects them.
    for place in 0..message.datagrams[0].len().min(64) {
        let mut changed = message.datagrams[0].to_vec();
        changed[place] ^= 0x40;
        let datagrams = [&changed[..]].into_iter().collect();
        sqs.inject(&queue, &BrokerMessage { datagrams, ..message.clone() }.encode());
    }
    sites.exchange_rows(10).await;
    assert_eq!(sites.metric(BJ, "weft_broker_invalid_messages_total", "foreign").await, 3.0);
}

#[tokio::test]
async fn a_node_with_another_token_is_refused() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::default());
    let mut sites = hosts.running(1, PLAIN_TABLE, &sqs.keys(), BOTH_WAYS).await;
    assert_eq!(sites.deployment.terminate(BJ), Some(0));
    let config = std::fs::read_to_string(sites.deployment.config()).expect("readable");
    sites.write("bj-1.toml", &config.replace("\"token\"", "\"other-token\""));
    sites.write("other-token", "another secret of sufficient length");
    sites.servers[SH].execute("INSERT INTO shop.t VALUES (1, 'secret')").await;
    sites.deployment.start(BJ);
    sites
        .wait_status(BJ, "the token is refused", |status| {
            status.channels.iter().any(|one| one.reason.as_ref().is_some_and(|why| why.contains("token")))
        })
        .await;
    assert!(sites.servers[BJ].text("SELECT * FROM shop.t").await.is_empty());
}
