//! Compares Weft's feed with Debezium's output for the same writes, and checks that Kafka Connect accepts
//! Weft's messages.

use cluster_tests::debezium;
use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::{Flavour, has_mysql};
use cluster_tests::wait::wait_until;
use serde_json::{Value, json};
use weft_actors::status::ChannelState;
use weft_sinks::testing::MockKafka;

use super::site::{FEED, Site, wait_feed};

const CHANGES: u64 = 24;

/// Without what names the sender and the time of sending. The two put other blanks into a document.
fn comparable(key: &Value, line: &Value) -> Value {
    let source =
        ["db", "table", "server_id", "gtid", "ts_ms", "snapshot"].map(|field| &line["source"][field]);
    let rows = ["before", "after"].map(|side| {
        let mut row = line[side].clone();
        if let Some(document) = row["js"].as_str() {
            row["js"] = serde_json::from_str(document).expect("JSON");
        }
        row
    });
    json!([key, line["op"], rows, source, line["transaction"]])
}

#[tokio::test]
async fn lines_are_those_of_debezium_field_by_field() {
    if !has_mysql("lines_are_those_of_debezium_field_by_field") {
        return;
    }
    let site = Site::start(Flavour::MySql, include_str!("../../../debezium/tables.sql"), FEED).await;
    let from = site.server.binlog_position().await;
    site.server.execute(include_str!("../../../debezium/writes.sql")).await;
    let theirs =
        debezium::read(site.server.port(), "shop", &from, CHANGES, &["decimal.handling.mode=string"]);
    let mut ours = site.read(&format!("after=oldest&limit={CHANGES}")).await;
    ours.retain(|line| line["op"].is_string());
    assert_eq!([ours.len() as u64, theirs.len() as u64], [CHANGES, CHANGES + 1]);
    for (ours, theirs) in ours.iter().zip(&theirs) {
        assert_eq!(comparable(&ours["key"], ours), comparable(&theirs["key"], &theirs["value"]));
    }
}

/// A column's type, a value, and what a sink connector is to get.
const FOR_CONNECT: [(&str, &str, Option<&str>); 11] = [
    (
        "DECIMAL(40,3) NOT NULL",
        "-1234567890123456789012345678.500",
        Some("-1234567890123456789012345678.500 at scale 3"),
    ),
    ("DECIMAL(5,2)", "0", Some("0.00 at scale 2")),
    ("BIGINT UNSIGNED", "18446744073709551615", Some("18446744073709551615 at scale 0")),
    ("BIT(10)", "513", Some("10 bits: 0102")),
    ("BIT(64)", "1", Some("64 bits: 0100000000000000")),
    ("TIMESTAMP(3) NOT NULL", "0", Some("1970-01-01T00:00:00Z")),
    ("TIMESTAMP NULL", "0", None),
    ("DATE", "'2026-00-00'", None),
    ("DATETIME NOT NULL", "0", Some("0")),
    ("VARCHAR(9) CHARSET ucs2 NOT NULL", "x'0061d8000062'", Some("a\u{fffd}b")),
    ("VECTOR(2)", "TO_VECTOR('[1.5,2]')", Some("[1.5, 2.0]")),
];

#[tokio::test]
async fn the_json_converter_of_kafka_connect_accepts_every_message() {
    if !has_mysql("the_json_converter_of_kafka_connect_accepts_every_message") {
        return;
    }
    let kafka = MockKafka::start();
    kafka.create_topic("all", 1);
    let topics = "topic = 'all'\nstatements_topic = 'all'\ntransactions_topic = 'all'";
    let config = format!("{FEED}to = 'k'\n[sinks.k]\nurl = '{}'\n{topics}\nschema = true\n", kafka.url());
    let site = Site::start(Flavour::MySql, include_str!("../../../debezium/tables.sql"), &config).await;
    wait_feed(&site.nodes, 0, "orders", ChannelState::Running).await;
    site.server.execute(include_str!("../../../debezium/writes.sql")).await;
    let columns = Vec::from_iter(FOR_CONNECT.iter().zip(0..).map(|((kind, ..), at)| format!("c{at} {kind}")));
    let (columns, values) = (columns.join(", "), FOR_CONNECT.map(|(_, value, _)| value).join(", "));
    let odd =
        format!("CREATE TABLE odd ({columns}, PRIMARY KEY (c0, c5)); INSERT INTO odd VALUES ({values})");
    site.server.execute(&format!("USE shop; SET sql_mode = ''; {odd}; TRUNCATE odd")).await;
    let messages = wait_until(PATIENCE, "Kafka has the TRUNCATE", async || {
        let all: Vec<String> =
            kafka.records("all").into_iter().flat_map(|one| [one.key, one.value]).flatten().collect();
        let found = format!("{} messages", all.len());
        all.iter().any(|message| message.contains(r#""op":"t""#)).then_some(all).ok_or(found)
    })
    .await;
    let converted = debezium::convert(&messages);
    let first = |name: &str, value: &str| converted.iter().position(|one| one[name] == value).expect(value);
    let key = first("__table", "odd");
    for ((kind, _, expected), at) in FOR_CONNECT.iter().zip(0..) {
        assert_eq!(converted[key + 1]["after"][format!("c{at}")].as_str(), *expected, "{kind}");
    }
    assert_eq!(converted[key]["c0"].as_str(), FOR_CONNECT[0].2);
    assert!(first("status", "END") < first("tables", "[shop.odd]") && key < first("op", "t"));
}
