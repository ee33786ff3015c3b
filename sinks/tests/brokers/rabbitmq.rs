//! Tests the RabbitMQ sink against a real broker. The cases share one, because starting it takes seconds of
//! CPU time.

use std::time::Instant;

use lapin::options::QueueDeclareOptions;
use lapin::types::{AMQPValue, FieldTable};
use weft_sinks::testing::{FreePort, QueuedMessage, RabbitMqServer};
use weft_sinks::{Message, SinkOptions};

use crate::{
    Certificate, PASSWORD, PATIENCE, SHORT, assert_fails, check, impatient_once_served, of_size, options,
    publish, rows, take_over,
};

fn as_queued(messages: &[Message]) -> Vec<QueuedMessage> {
    let queued = |message: &Message| QueuedMessage {
        routing_key: message.topic.to_string(),
        id: Some(message.id.clone()),
        content_type: Some("application/json".to_owned()),
        value: String::from_utf8(message.value.clone().unwrap().into()).unwrap(),
    };
    messages.iter().map(queued).collect()
}

#[tokio::test]
async fn what_is_confirmed_is_kept_and_what_is_not_says_why() {
    let (certificate, tls_port) = (Certificate::new(), FreePort::take());
    let (cert, key, tls) = (certificate.file("cert"), certificate.file("key"), tls_port.number());
    let settings = format!(
        "max_message_size = 100000\nlisteners.ssl.1 = 127.0.0.1:{tls}\n\
         ssl_options.certfile = {cert}\nssl_options.keyfile = {key}"
    );
    let Some(mut server) = RabbitMqServer::start_with(&settings) else { return };
    what_is_missing_is_named_with_the_command_that_makes_it(&server).await;
    only_what_no_queue_took_is_sent_again(&server).await;
    a_wrong_login_stops(&server).await;
    a_check_finds_a_user_who_may_not_write_and_delivers_nothing(&server).await;
    a_message_over_the_limit_is_found_in_its_batch(&server).await;
    a_full_queue_is_waited_for(&server).await;
    server.bind("changes", "tls", "tls").await;
    let batch = of_size(50_000, rows("tls", 0..100));
    certificate.is_needed_and_enough_for(&format!("amqps://127.0.0.1:{tls}"), &batch).await;
    assert!(server.take("tls").await == as_queued(&batch));
    a_broker_that_hangs_is_unreachable(&server).await;
    confirmed_messages_outlive_a_kill_in_their_order(&mut server).await;
}

async fn what_is_missing_is_named_with_the_command_that_makes_it(server: &RabbitMqServer) {
    let options = options(&server.url());
    assert_fails(take_over(&options, 1).await, "Stopped", "declare exchange name=changes type=topic");
    server.bind("changes", "rest", "shop.*").await;
    let batch = [rows("shop.a", 0..50), rows("audit.b", 50..51), rows("shop.a", 51..99)].concat();
    assert_fails(
        publish(&options, &batch).await,
        "Stopped",
        "source=changes destination=QUEUE routing_key=audit.b",
    );
    assert_fails(publish(&options, &rows(&"k".repeat(256), 0..1)).await, "Stopped", "255 bytes");
    let direct = SinkOptions { exchange: String::new(), ..options };
    assert_fails(publish(&direct, &rows("none", 0..1)).await, "Stopped", "declare queue name=none");
    publish(&direct, &rows("rest", 0..1)).await.unwrap();
}

async fn only_what_no_queue_took_is_sent_again(server: &RabbitMqServer) {
    server.bind("changes", "once", "once.a").await;
    let (mut publisher, _) = take_over(&options(&server.url()), 1).await.unwrap();
    let batch = [rows("once.a", 0..50), rows("once.b", 50..53), rows("once.a", 53..99)].concat();
    let mut unsent = batch.clone();
    for _ in 0..3 {
        assert_fails(publisher.publish(&unsent, "").await, "Stopped", "routing_key=once.b");
        unsent = publisher.take_unsent().unwrap();
    }
    server.bind("changes", "once", "once.b").await;
    publisher.publish(&unsent, "").await.unwrap();
    assert!(server.take("once").await == as_queued(&batch));

    // The queue goes away after its routing key has worked, when many messages are sent without waiting.
    let none = FieldTable::default();
    let unbind = async |channel: &lapin::Channel| {
        channel.queue_unbind("once".into(), "changes".into(), "once.b".into(), none).await
    };
    server.on_channel(unbind).await;
    assert_fails(publisher.publish(&batch, "").await, "Stopped", "routing_key=once.b");
    assert_eq!(publisher.take_unsent().unwrap(), batch[50..53]);
    assert!(server.take("once").await == as_queued(&[&batch[..50], &batch[53..]].concat()));
}

async fn a_wrong_login_stops(server: &RabbitMqServer) {
    let wrong = options(&format!("amqp://guest:{PASSWORD}@127.0.0.1:{}", server.port()));
    assert_fails(take_over(&wrong, 1).await, "Stopped", "user and password");
    take_over(&SinkOptions { password: Some("guest".into()), ..wrong }, 1).await.unwrap();
    let elsewhere = options(&format!("amqp://127.0.0.1:{}/shop", server.port()));
    assert_fails(take_over(&elsewhere, 1).await, "Stopped", "virtual host shop");
}

async fn a_message_over_the_limit_is_found_in_its_batch(server: &RabbitMqServer) {
    for behind in [0, 5_000] {
        let batch = [rows("shop.a", 0..3), of_size(100_001, rows("shop.a", 3..4)), rows("shop.a", 0..behind)]
            .concat();
        assert_fails(publish(&options(&server.url()), &batch).await, "Refused { index: Some(3)", "100000");
    }
}

async fn a_full_queue_is_waited_for(server: &RabbitMqServer) {
    let mut limits = FieldTable::default();
    limits.insert("x-max-length".into(), AMQPValue::LongInt(2));
    limits.insert("x-overflow".into(), AMQPValue::LongString("reject-publish".into()));
    let durable = QueueDeclareOptions::durable();
    server.on_channel(async |channel| channel.queue_declare("short".into(), durable, limits).await).await;
    let direct = SinkOptions { exchange: String::new(), ..options(&server.url()) };
    let (mut publisher, _) = take_over(&direct, 1).await.unwrap();
    assert_fails(publisher.publish(&rows("short", 0..9), "").await, "Unreachable", "a queue is full");
    let taken = server.take("short").await.len();
    assert_eq!(publisher.take_unsent().unwrap(), rows("short", taken..9));
}

async fn a_broker_that_hangs_is_unreachable(server: &RabbitMqServer) {
    let mut publisher = impatient_once_served(&options(&server.url()), &[]).await;
    server.freeze();
    assert_fails(publisher.publish(&rows("shop.a", 0..1), "").await, "Unreachable", "did not respond");
    drop(publisher);
    server.thaw();
}

async fn confirmed_messages_outlive_a_kill_in_their_order(server: &mut RabbitMqServer) {
    server.bind("changes", "kept", "kept.*").await;
    let (mut publisher, found) = take_over(&options(&server.url()), 1).await.unwrap();
    assert_eq!(found, None);
    let (batch, began) = ([rows("kept.a", 0..2_500), rows("kept.b", 2_500..5_000)].concat(), Instant::now());
    publisher.publish(&batch, "").await.unwrap();
    eprintln!("5,000 messages took {:?}", began.elapsed());
    publisher.publish(&[], "").await.unwrap();
    server.restart();
    assert_fails(publisher.publish(&batch, "").await, "Unreachable", "");
    assert!(server.take("kept").await == as_queued(&batch));
}

async fn a_check_finds_a_user_who_may_not_write_and_delivers_nothing(server: &RabbitMqServer) {
    server.bind("changes", "checked", "checked").await;
    check(&options(&server.url()), "checked").await.unwrap();
    assert_eq!(server.take("checked").await, []);
    server.control(&["set_permissions", "guest", ".*", "^$", ".*"]);
    assert_fails(check(&options(&server.url()), "checked").await, "Stopped", "may write to the exchange");
    server.control(&["set_permissions", "guest", ".*", ".*", ".*"]);
}

#[tokio::test]
async fn a_broker_that_is_short_of_memory_is_waited_for_on_the_same_connection() {
    let Some(server) = RabbitMqServer::start_with("vm_memory_high_watermark.absolute = 1MB") else { return };
    server.bind("changes", "all", "#").await;
    let (batch, began) = (rows("a", 0..9), Instant::now());
    loop {
        let mut publisher = impatient_once_served(&options(&server.url()), &[]).await;
        let (hindrance, mut publishing) = (publisher.hindrance(), publisher.publish(&batch, ""));
        tokio::select! {
            outcome = &mut publishing => {
                // On a busy machine the broker may take longer than the short timeout to say that it blocks.
                assert_fails(outcome, "Unreachable", "did not respond");
                assert!(began.elapsed() < PATIENCE, "the broker never said that it blocks");
                continue;
            }
            () = hindrance.wait_for(Option::is_some) => {}
        }
        assert_fails(Err::<(), _>(hindrance.get().unwrap()), "Unreachable", "rabbitmq-diagnostics alarms");
        assert!(tokio::time::timeout(SHORT * 2, &mut publishing).await.is_err(), "it did not wait");
        server.control(&["set_vm_memory_high_watermark", "0.9"]);
        publishing.await.unwrap();
        break;
    }
    assert!(server.take("all").await.ends_with(&as_queued(&batch)));
}
