//! Tests the Kafka sink against librdkafka's mock cluster. The mock hides no aborted messages and fences no
//! producers, so the tests inject the errors that a real broker would return.

use std::time::{Duration, Instant};

use rdkafka::types::{RDKafkaApiKey as Request, RDKafkaRespErr as Answer};
use weft_sinks::testing::MockKafka;
use weft_sinks::{Message, SinkOptions};

use crate::{PASSWORD, assert_fails, impatient_once_served, of_size, options, publish, rows, take_over};

const POSITIONS: &str = "weft.positions.orders";

/// With the topic `t`.
fn cluster(partitions: i32, exactly_once: bool) -> (MockKafka, SinkOptions) {
    let kafka = MockKafka::start();
    kafka.create_topic("t", partitions);
    kafka.create_topic(POSITIONS, 1);
    let options = SinkOptions { exactly_once, ..options(&kafka.url()) };
    (kafka, options)
}

fn fail_next(kafka: &MockKafka, request: Request, answer: Answer) {
    kafka.with(move |cluster| cluster.request_errors(request, &[answer]));
}

fn ids(kafka: &MockKafka) -> Vec<String> {
    kafka.records("t").into_iter().map(|record| record.id.unwrap()).collect()
}

fn ids_of(messages: &[Message]) -> Vec<String> {
    messages.iter().map(|message| message.id.clone()).collect()
}

#[tokio::test]
async fn records_have_key_value_and_id_and_a_tombstone_has_no_value() {
    let (kafka, options) = cluster(1, false);
    let mut batch = rows("t", 0..2);
    (batch[0].key, batch[1].value) = (None, None);
    publish(&options, &batch).await.unwrap();
    let records = kafka.records("t");
    let parts =
        records.iter().map(|record| (record.key.as_deref(), record.value.as_deref(), record.id.as_deref()));
    let expected = [(None, Some(r#"{"n":0}"#), Some("p:0")), (Some(r#"{"id":1}"#), None, Some("p:1"))];
    assert_eq!(Vec::from_iter(parts), expected);
    assert_eq!(kafka.records(POSITIONS), []);
}

#[tokio::test]
async fn a_key_goes_to_the_partition_that_javas_producer_picks() {
    let (kafka, options) = cluster(11, false);
    // What Java's `Utils.murmur2` gives.
    for (key, hash) in [("21", -973_932_308), ("foobar", -790_332_482), ("abc", 479_470_107)] {
        publish(&options, &[Message { key: Some(key.into()), ..rows("t", 0..1).remove(0) }]).await.unwrap();
        let record = kafka.records("t").into_iter().find(|record| record.key.as_deref() == Some(key));
        assert_eq!(record.unwrap().partition, (hash & i32::MAX) % 11, "{key}");
    }
}

#[tokio::test]
async fn messages_without_a_key_keep_their_order_in_one_partition() {
    let (kafka, options) = cluster(8, false);
    let statements =
        Vec::from_iter(rows("t", 0..8).into_iter().map(|message| Message { key: None, ..message }));
    for some in statements.chunks(2) {
        publish(&options, some).await.unwrap();
    }
    assert!(kafka.records("t").iter().all(|record| record.partition == 0));
    assert_eq!(ids(&kafka), ids_of(&statements));
}

#[tokio::test]
async fn a_missing_topic_is_not_made_and_nothing_of_its_batch_is_sent() {
    let (kafka, options) = cluster(1, false);
    let batch = [rows("t", 0..1), rows("shop.new", 1..2)].concat();
    for _ in 0..2 {
        assert_fails(publish(&options, &batch).await, "Stopped", "--create --topic shop.new`");
    }
    kafka.create_topic("shop.new", 1);
    publish(&options, &batch).await.unwrap();
    assert_eq!(ids(&kafka), ["p:0"]);
}

#[tokio::test]
async fn the_largest_batch_passes_a_queue_that_is_smaller() {
    let (kafka, options) = cluster(4, true);
    publish(&options, &of_size(335, rows("t", 0..200_000))).await.unwrap();
    let records = kafka.records("t");
    assert_eq!(records.len(), 200_000);
    let number = |id: &Option<String>| id.as_ref().unwrap()[2..].parse::<usize>().unwrap();
    assert!(records.is_sorted_by_key(|record| (record.partition, number(&record.id))));
}

#[tokio::test]
async fn a_batch_goes_on_in_order_when_the_brokers_are_back() {
    let (kafka, options) = cluster(1, false);
    let ((mut publisher, _), batch) = (take_over(&options, 1).await.unwrap(), rows("t", 0..1_000));
    publisher.publish(&batch[..10], "").await.unwrap();
    kafka.restart();
    publisher.publish(&batch[10..500], "").await.unwrap();
    // Send this message alone. Outside a transaction the mock checks no sequence numbers, and would accept a
    // request that is in flight after the failing one.
    fail_next(&kafka, Request::Produce, Answer::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS);
    publisher.publish(&batch[500..501], "").await.unwrap();
    publisher.publish(&batch[501..], "").await.unwrap();
    assert_eq!(ids(&kafka), ids_of(&batch));
}

#[tokio::test]
async fn brokers_that_hang_are_unreachable_and_dropping_does_not_wait_for_them() {
    for exactly_once in [false, true] {
        let (kafka, options) = cluster(1, exactly_once);
        let mut publisher = impatient_once_served(&options, &rows("t", 0..1)).await;
        kafka.with(|cluster| cluster.broker_round_trip_time(-1, Duration::from_secs(600))).unwrap();
        assert_fails(publisher.publish(&rows("t", 1..2), "b").await, "Unreachable", "did not respond");
        let began = Instant::now();
        drop(publisher);
        assert!(began.elapsed() < Duration::from_secs(1));
    }
}

#[tokio::test]
async fn a_batch_that_nobody_waits_for_ends_its_publisher() {
    let (kafka, options) = cluster(1, true);
    let ((mut publisher, _), batch) = (take_over(&options, 1).await.unwrap(), rows("t", 0..1));
    publisher.publish(&batch, "a").await.unwrap();
    kafka.kill();
    assert!(futures::poll!(publisher.publish(&batch, "b")).is_pending());
    assert_fails(publisher.publish(&batch, "c").await, "Unreachable", "reconnect");
}

#[tokio::test]
async fn a_refused_message_is_named_where_it_travelled_alone() {
    let too_large = Answer::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE;
    for exactly_once in [false, true] {
        let (kafka, options) = cluster(1, exactly_once);
        for (answer, batch, kind, words) in [
            (
                too_large,
                of_size(2 << 20, rows("t", 0..1)),
                "Refused { index: Some(0)",
                "max.message.bytes=4194304",
            ),
            (too_large, rows("t", 0..3), "Refused { index: None", "max.message.bytes"),
            (
                Answer::RD_KAFKA_RESP_ERR_INVALID_RECORD,
                rows("t", 0..1),
                "Refused { index: Some(0)",
                "without a key",
            ),
            (
                Answer::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED,
                rows("t", 0..1),
                "Stopped",
                "Write on the topic t",
            ),
        ] {
            let (mut publisher, _) = take_over(&options, 1).await.unwrap();
            kafka.with(move |cluster| {
                cluster.clear_request_errors(Request::Produce);
                cluster.request_errors(Request::Produce, &[answer; 9]);
            });
            assert_fails(publisher.publish(&batch, "a").await, kind, words);
        }
        assert_eq!(kafka.records(POSITIONS), []);
        let batch = [rows("t", 0..1), of_size(65 << 20, rows("t", 1..2))].concat();
        kafka.with(|cluster| cluster.clear_request_errors(Request::Produce));
        assert_fails(publish(&options, &batch).await, "Refused { index: Some(1)", "67108864 bytes");
    }
}

#[tokio::test]
async fn a_user_logs_in_by_sasl_which_the_mock_refuses() {
    let kafka = MockKafka::start();
    let options = options(&format!("kafka://weft:{PASSWORD}@{}", kafka.bootstrap_servers()));
    assert_fails(take_over(&options, 1).await, "Stopped", "SASL");
}

#[tokio::test]
async fn exactly_once_needs_its_topic_with_one_partition() {
    let kafka = MockKafka::start();
    let options = SinkOptions { exactly_once: true, ..options(&kafka.url()) };
    assert_fails(take_over(&options, 1).await, "Stopped", "--topic weft.positions.orders --partitions 1");
    kafka.create_topic(POSITIONS, 2);
    assert_fails(take_over(&options, 1).await, "Stopped", "has 2 partitions");
}

#[tokio::test]
async fn the_next_owner_finds_the_last_progress_of_its_own_cluster() {
    let (kafka, options) = cluster(1, true);
    let (mut first, found) = take_over(&options, 1).await.unwrap();
    assert_eq!(found, None);
    first.publish(&rows("t", 0..2), "rows").await.unwrap();
    first.publish(&[], "quiet").await.unwrap();
    let (mut other, found) =
        take_over(&SinkOptions { cluster: "other".into(), ..options.clone() }, 1).await.unwrap();
    assert_eq!(found, None);
    for _ in 0..70 {
        other.publish(&[], "foreign").await.unwrap();
    }
    assert_eq!(take_over(&options, 2).await.unwrap().1.as_deref(), Some("quiet"));
    assert_eq!(ids(&kafka), ["p:0", "p:1"]);
}

#[tokio::test]
async fn a_producer_that_the_broker_has_shut_out_is_fenced_at_whichever_step() {
    for (request, answer) in [
        (Request::AddPartitionsToTxn, Answer::RD_KAFKA_RESP_ERR_PRODUCER_FENCED),
        (Request::Produce, Answer::RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH),
        (Request::EndTxn, Answer::RD_KAFKA_RESP_ERR_PRODUCER_FENCED),
    ] {
        let (kafka, options) = cluster(1, true);
        let (mut publisher, _) = take_over(&options, 1).await.unwrap();
        fail_next(&kafka, request, answer);
        assert_fails(publisher.publish(&rows("t", 0..3), "a").await, "Fenced", "weft.prod.orders");
    }
}
