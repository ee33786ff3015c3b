//! Tests sinks as they are configured in a file: `weft check`, Avro across an ALTER, and the Python client's native values.

use std::path::Path;
use std::process::Command;

use cluster_tests::nodes::run_program;
use cluster_tests::ports::Port;
use cluster_tests::servers::Flavour;
use serde_json::Value;
use weft_actors::status::ChannelState;
use weft_sinks::testing::{GateOptions, KafkaGate, MockKafka, MockRegistry};

use crate::site::{Site, feed, printed};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT)";

#[tokio::test]
async fn an_alter_registers_a_new_schema_and_a_rejected_one_stops_the_feed_without_a_loss() {
    let (kafka, registry) = (MockKafka::start(), MockRegistry::start());
    let login = Some(["SCRAM-SHA-256", "weft", "secret"]);
    let gate = KafkaGate::start(&kafka, GateOptions { login, ..GateOptions::default() });
    let sink = format!(
        "url = '{}'\nsasl = 'scram-sha-256'\nformat = 'avro'\nschema_registry.url = '{}'\n\
         create_topics = {{ partitions = 2, replication_factor = 3 }}",
        gate.url().replace('@', ":secret@"),
        registry.url
    );
    let site = Site::start(Flavour::MariaDb, TABLE, &feed("orders", "", &sink)).await;
    site.wait_for("orders", ChannelState::Running, 0).await;
    let changes = "USE shop; INSERT INTO t VALUES (1, 1); ALTER TABLE t ADD w INT NOT NULL; INSERT INTO t VALUES (2, 2, 2); \
                   ALTER TABLE t MODIFY v TEXT; INSERT INTO t VALUES (3, 'three', 3)";
    site.server.execute(changes).await;
    let reason = site.wait_for("orders", ChannelState::Stopped, 2).await.reason.unwrap_or_default();
    assert!(reason.contains("sh.main.shop.t-value") && reason.contains("incompatible"), "{reason}");
    let versions = || Vec::from_iter(registry.contents().subjects.values().map(Vec::len));
    assert_eq!((kafka.records("sh.main.shop.t").len(), versions()), (2, vec![1, 2]));
    registry.contents().accepts_all = true;
    site.wait_for("orders", ChannelState::Running, 3).await;
    assert_eq!((kafka.records("sh.main.shop.t").len(), versions()), (3, vec![1, 3]));
    assert_eq!(
        Vec::from_iter(gate.created().iter().map(|topic| (topic.partitions, topic.replicas))),
        [(2, 3)]
    );
}

#[tokio::test]
async fn weft_check_tries_each_sink() {
    let (kafka, closed) = (MockKafka::start(), Port::take());
    kafka.create_topic("sh.main.shop.t", 1);
    let gate = |options| KafkaGate::start(&kafka, options).url();
    let (login, url) = (Some(["PLAIN", "weft", "secret"]), |url: String| format!("url = '{url}'"));
    let sinks = [
        ("fine", url(kafka.url())),
        ("closed", url(format!("redis://127.0.0.1:{}", closed.number()))),
        ("login", url(gate(GateOptions { login, ..GateOptions::default() }).replace('@', ":wrong@"))),
        ("reader", url(gate(GateOptions { is_read_only: true, ..GateOptions::default() }))),
        ("topic", url(kafka.url()) + "\ntopic = 'other.{table}'"),
        ("unset", url(kafka.url()) + "\npassword_file = 'missing'"),
    ];
    let site =
        Site::new(Flavour::MariaDb, TABLE, &sinks.map(|(name, sink)| feed(name, "", &sink)).concat()).await;
    let (status, out, err) =
        run_program(&["check", "--json", "--config", &site.nodes.config().display().to_string()]);
    let mut findings: Vec<Value> = serde_json::from_str(&out).expect(&err);
    findings.retain(|finding| finding["code"].as_str().is_some_and(|code| code.starts_with("sink-")));
    let expected = [
        ("sink-unreachable", "feed closed", "refused"),
        ("sink-refused", "feed login", "rejected the login"),
        ("sink-refused", "feed reader", "Write on the topic sh.main.shop.t"),
        ("sink-refused", "feed topic", "has no topic other.t"),
        ("sink-untried", "feed unset", "password_file"),
    ];
    assert_eq!((status, findings.len()), (Some(1), expected.len()), "{out}");
    for (finding, (code, feed, words)) in findings.iter().zip(expected) {
        let what = finding["what"].as_str().unwrap_or_default();
        assert!(finding["code"] == code && what.starts_with(feed) && what.contains(words), "{finding}");
    }
    assert_eq!(kafka.records("sh.main.shop.t"), []);
}

#[tokio::test]
async fn the_python_client_gives_native_values_for_existing_rows() {
    const READ: &str = "import sys, weft
row = next(one for one in weft.feed(sys.argv[1], 'orders', after='copy', native=True) if one.changes).changes[0].after
for value in row.values(): print(type(value).__name__, value)";
    let columns = [
        ("DECIMAL(5,2)", "-1.5", "Decimal -1.50"),
        ("DATE", "'1969-12-31'", "date 1969-12-31"),
        ("DATETIME", "'2026-01-31 09:30:00'", "datetime 2026-01-31 09:30:00"),
        ("DATETIME(6)", "'2026-01-31 09:30:00.000001'", "datetime 2026-01-31 09:30:00.000001"),
        ("TIMESTAMP(2) NULL", "FROM_UNIXTIME(1.25)", "datetime 1970-01-01 00:00:01.250000+00:00"),
        ("TIME", "'25:00:00'", "timedelta 1 day, 1:00:00"),
        ("VARBINARY(4)", "x'00ff'", r"bytes b'\x00\xff'"),
        ("BIT(10)", "513", "int 513"),
        ("ENUM('AAAA')", "'AAAA'", "str AAAA"),
        ("TEXT", "'AAAA'", "str AAAA"),
    ];
    let definitions =
        Vec::from_iter(columns.iter().zip(0..).map(|((kind, ..), at)| format!("c{at} {kind}"))).join(", ");
    let values = columns.map(|(_, value, _)| value).join(", ");
    let create = format!("CREATE TABLE t ({definitions}, PRIMARY KEY (c0)); INSERT INTO t VALUES ({values})");
    let site = Site::start(Flavour::MariaDb, &create, &feed("orders", "", "")).await;
    let mut python = Command::new("timeout");
    python.args(["90", "python3", "-B", "-c", READ, &site.nodes.admin_url(0)]);
    python.env("PYTHONPATH", Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/python/src"));
    assert_eq!(printed(&mut python), columns.map(|(.., native)| native));
}
