//! Tests TLS, logins, the creation of topics and the check of permissions, with a proxy that adds them to librdkafka's mock
//! cluster.

use weft_sinks::testing::{CreatedTopic, GateOptions, KafkaGate, MockKafka};
use weft_sinks::{SaslMechanism, SinkOptions, TopicLayout};

use crate::{Certificate, PASSWORD, assert_fails, check, options, publish, rows, take_over};

fn with_topic() -> MockKafka {
    let kafka = MockKafka::start();
    kafka.create_topic("t", 3);
    kafka
}

#[tokio::test]
async fn kafkas_checks_the_brokers_certificate_and_shows_the_clients() {
    let (kafka, server, client) = (with_topic(), Certificate::new(), Certificate::new());
    let gate =
        KafkaGate::start(&kafka, GateOptions { tls: Some(server.serving(None)), ..GateOptions::default() });
    server.is_needed_and_enough_for(&gate.url(), &rows("t", 0..20)).await;

    let mutual = GateOptions { tls: Some(server.serving(Some(&client))), ..GateOptions::default() };
    let url = KafkaGate::start(&kafka, mutual).url();
    let trusting = SinkOptions { ca: Some(server.made.cert.pem().into()), ..options(&url) };
    assert_fails(publish(&trusting, &rows("t", 0..1)).await, "Stopped", "`cert` and `key`");
    publish(&SinkOptions { identity: Some(client.identity()), ..trusting }, &rows("t", 20..40))
        .await
        .unwrap();
    assert_eq!(kafka.records("t").len(), 40);
}

#[tokio::test]
async fn each_mechanism_logs_in_with_the_right_password_only() {
    let (kafka, server) = (with_topic(), Certificate::new());
    kafka.create_topic("weft.positions.orders", 1);
    let mechanisms = [
        (SaslMechanism::Plain, "PLAIN"),
        (SaslMechanism::ScramSha256, "SCRAM-SHA-256"),
        (SaslMechanism::ScramSha512, "SCRAM-SHA-512"),
    ];
    for (round, (sasl, name)) in mechanisms.into_iter().enumerate() {
        let (tls, login) = (Some(server.serving(None)), Some([name, "weft", PASSWORD]));
        let url = KafkaGate::start(&kafka, GateOptions { tls, login, ..GateOptions::default() }).url();
        let (ca, password) = (Some(server.made.cert.pem().into()), Some(PASSWORD.into()));
        let right = SinkOptions { ca, password, sasl, exactly_once: true, ..options(&url) };
        let wrong = SinkOptions { password: Some("other".into()), ..right.clone() };
        assert_fails(take_over(&wrong, 1).await, "Stopped", "rejected the login");
        let (mut publisher, progress) = take_over(&right, 1).await.unwrap();
        assert_eq!(progress, round.checked_sub(1).map(|last| mechanisms[last].1.to_owned()));
        publisher.publish(&rows("t", 0..10), name).await.unwrap();
    }
    assert_eq!(kafka.records("t").len(), 30);
}

#[tokio::test]
async fn missing_topics_are_created_only_if_the_sink_says_how() {
    let kafka = MockKafka::start();
    let gate = KafkaGate::start(&kafka, GateOptions::default());
    let creating = |replicas| SinkOptions {
        create_topics: Some(TopicLayout { partitions: Some(5), replication_factor: Some(replicas) }),
        exactly_once: true,
        ..options(&gate.url())
    };
    assert_fails(publish(&options(&gate.url()), &rows("t", 0..1)).await, "Stopped", "or set create_topics");
    assert_fails(check(&options(&gate.url()), "t").await, "Stopped", "has no topic t");
    assert_fails(check(&creating(4), "t").await, "Stopped", "refused to create the topic t");
    check(&creating(2), "t").await.unwrap();
    assert_eq!(gate.created(), []);
    publish(&creating(2), &rows("t", 0..50)).await.unwrap();
    let topic = |name: &str, partitions, settings: &[&str]| {
        let settings = settings.iter().map(ToString::to_string).collect();
        CreatedTopic { name: name.to_owned(), partitions, replicas: 2, settings }
    };
    let positions =
        topic("weft.positions.orders", 1, &["cleanup.policy=compact", "compression.type=producer"]);
    assert_eq!(gate.created(), [positions, topic("t", 5, &[])]);
    assert_eq!(kafka.records("t").len(), 50);
}

#[tokio::test]
async fn a_check_finds_a_user_who_may_not_write_and_writes_nothing() {
    let kafka = with_topic();
    let url =
        |is_read_only| KafkaGate::start(&kafka, GateOptions { is_read_only, ..GateOptions::default() }).url();
    assert_fails(check(&options(&url(true)), "t").await, "Stopped", "Write on the topic t");
    check(&options(&url(false)), "t").await.unwrap();
    assert_eq!(kafka.records("t"), []);
}
