//! Tests how the Kafka sink registers schemas, and what it does when the registry refuses.

use std::sync::Arc;

use weft_core::outputs::feed::outbox::{AvroSchemas, SubjectSchema};
use weft_sinks::testing::{FreePort, GateOptions, KafkaGate, MockKafka, MockRegistry};
use weft_sinks::{Message, RegistryOptions, SinkOptions};

use crate::{PASSWORD, assert_fails, check, options, publish, rows};

/// Two messages whose values have this type.
fn of_type(kind: &str) -> Vec<Message> {
    let schema = |subject: &str, kind: &str| SubjectSchema {
        subject: subject.to_owned(),
        text: format!("\"{kind}\""),
        digest: (subject.len() * 100 + kind.len()) as u128,
    };
    let schemas =
        Arc::new(AvroSchemas { key: Some(schema("t-key", "string")), value: schema("t-value", kind) });
    rows("t", 0..2).into_iter().map(|message| Message { schemas: Some(schemas.clone()), ..message }).collect()
}

fn cluster(registry: &str, password: Option<&str>) -> (MockKafka, SinkOptions) {
    let kafka = MockKafka::start();
    kafka.create_topic("t", 1);
    let registry = Some(RegistryOptions { url: registry.to_owned(), password: password.map(str::to_owned) });
    let options =
        SinkOptions { registry, ..options(&KafkaGate::start(&kafka, GateOptions::default()).url()) };
    (kafka, options)
}

#[tokio::test]
async fn keys_and_values_start_with_the_id_of_their_schema() {
    let registry = MockRegistry::start();
    let (kafka, options) = cluster(&registry.url, None);
    let mut batch = [of_type("int"), of_type("long"), rows("t", 9..10)].concat();
    batch[1].value = None;
    publish(&options, &batch).await.unwrap();
    let records = kafka.records("t");
    assert_eq!(records[0].key.as_deref(), Some("\0\0\0\0\x01{\"id\":0}"));
    let values = Vec::from_iter(records.iter().map(|record| record.value.as_deref().unwrap_or("tombstone")));
    let [first, third, fourth] = ["\0\0\0\0\x02{\"n\":0}", "\0\0\0\0\x03{\"n\":0}", "\0\0\0\0\x03{\"n\":1}"];
    assert_eq!(values, [first, "tombstone", third, fourth, "{\"n\":9}"]);
}

#[tokio::test]
async fn a_rejected_schema_is_attributed_to_its_first_message_and_nothing_is_sent() {
    let registry = MockRegistry::start();
    let (kafka, options) = cluster(&registry.url, None);
    let batch = [of_type("int"), of_type("string")].concat();
    assert_fails(
        publish(&options, &batch).await,
        "Refused { index: Some(2)",
        "t-value (The schema is incompatible",
    );
    assert_eq!(kafka.records("t"), []);
    registry.contents().accepts_all = true;
    publish(&options, &batch).await.unwrap();
}

#[tokio::test]
async fn a_registry_that_is_down_or_wants_a_login_says_so() {
    let (registry, port) = (MockRegistry::start(), FreePort::take());
    let (_kafka, down) = cluster(&format!("http://127.0.0.1:{}", port.number()), None);
    assert_fails(publish(&down, &of_type("int")).await, "Unreachable", "the schema registry at");
    registry.contents().login = Some("Basic d2VmdDpzZXNhbWU=".to_owned());
    let url = registry.url.replace("//", "//weft@");
    let ((_first, wrong), (_second, right)) = (cluster(&url, Some("other")), cluster(&url, Some(PASSWORD)));
    assert_fails(check(&wrong, "t").await, "Stopped", "check the login");
    assert_fails(publish(&wrong, &of_type("int")).await, "Stopped", "check the login");
    check(&right, "t").await.unwrap();
    publish(&right, &of_type("int")).await.unwrap();
}
