//! Tests each kind of sink with its broker and a common client, while the sending node is killed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use serde_json::{Value, json};
use weft_actors::status::ChannelState;
use weft_sinks::testing::{MockKafka, RabbitMqServer, RedisServer};

use super::mirror::{Mirror, row_text, same};
use super::site::{FEED, Site, kill_serving, lines, load, prepare, python, read, serving, wait_feed};
use super::webhook::Webhook;

const ROWS: u32 = 200;
const TOPIC: &str = "sh.main.shop.sbtest1";

const REDIS_PY: &str = "import redis, sys
for _, fields in redis.Redis.from_url(sys.argv[1]).xrange(sys.argv[2]): print(fields[b'value'].decode())";

/// What it does not acknowledge stays in the queue.
const PIKA: &str = "import pika, sys
for _, _, body in pika.BlockingConnection(pika.URLParameters(sys.argv[1])).channel().consume('all', inactivity_timeout=1):
    if body is None: break
    print(body.decode())";

const CONFLUENT_KAFKA: &str = "import confluent_kafka as k, sys
consumer = k.Consumer({'bootstrap.servers': sys.argv[1], 'group.id': 'test', 'enable.partition.eof': True,
    'isolation.level': (sys.argv[3:] or ['read_committed'])[0]})
open = len(consumer.list_topics(sys.argv[2], 30).topics[sys.argv[2]].partitions)
consumer.assign([k.TopicPartition(sys.argv[2], number, k.OFFSET_BEGINNING) for number in range(open)])
while open:
    message = consumer.poll(30)
    if message.error(): open -= 1
    elif message.value(): print(message.value().decode())";

const CREATE_TOPIC: &str = "import confluent_kafka.admin as k, sys
admin = k.AdminClient({'bootstrap.servers': sys.argv[1]})
admin.create_topics([k.NewTopic(sys.argv[2], int(sys.argv[3]), 1)])[sys.argv[2]].result()";

/// The changes of each row, in their order; `once` leaves out what came before.
fn by_key(lines: &[Value], once: bool) -> BTreeMap<u64, Vec<Value>> {
    let (mut seen, mut rows) = (BTreeSet::new(), BTreeMap::<_, Vec<_>>::new());
    for (id, line) in lines.iter().filter_map(|line| Some((line["key"]["id"].as_u64()?, line))) {
        if seen.insert((line["source"]["scn"].to_string(), line["op"].to_string())) || !once {
            rows.entry(id).or_default().push(json!([line["op"], line["before"], line["after"]]));
        }
    }
    rows
}

/// They run, and sysbench's table is filled.
async fn three_nodes(config: &str) -> (Server, Deployment) {
    let server = Server::start(ServerOptions::new(11)).await;
    server.execute("CREATE DATABASE shop").await;
    let mut nodes = Deployment::clustered(&["sh"], 3, &[&server], "", config);
    nodes.start_all().await;
    prepare(&server, ROWS);
    (server, nodes)
}

/// What the feed has once the writing has ended.
async fn all_changes(nodes: &Deployment, feed: &str, server: &Server) -> BTreeMap<u64, Vec<Value>> {
    let (node, changes) = (serving(nodes, feed).await, format!("{feed}/changes?after=oldest&wait=1s"));
    let all = wait_until(PATIENCE, "the feed has the table", async || {
        let (all, mut mirror) = (read(nodes, node, &changes).await, Mirror::default());
        all.iter().for_each(|line| mirror.apply(line, false));
        mirror.equals(server).await.map(|()| by_key(&all, false))
    })
    .await;
    assert!(all.values().flatten().count() > 2 * ROWS as usize, "too little was written to show anything");
    all
}

#[tokio::test]
async fn every_sink_has_each_change_in_the_order_of_its_key_while_the_sending_node_is_killed() {
    let (Some(redis), Some(rabbit)) = (RedisServer::start(), RabbitMqServer::start()) else { return };
    let (kafka, webhook) = (MockKafka::start(), Webhook::start().await);
    rabbit.bind("amq.topic", "all", "#").await;
    for (topic, partitions) in [(TOPIC, 8), ("exact", 8), ("weft.positions.exact", 1)] {
        kafka.create_topic(topic, partitions);
    }
    let sinks = [
        ("redis", redis.url(), ""),
        ("rabbit", rabbit.url(), ""),
        ("kafka", kafka.url(), ""),
        ("exact", kafka.url(), "topic = '{feed}'\nexactly_once = true"),
        ("hook", webhook.url.clone(), ""),
    ];
    let config = sinks.each_ref().map(|(name, url, keys)| {
        format!("{}to = '{name}'\n[sinks.{name}]\nurl = '{url}'\n{keys}\n", FEED.replace("orders", name))
    });
    let (server, mut nodes) = three_nodes(&config.concat()).await;
    let writing = load(&server, "root", ROWS);
    for _ in 0..if is_quick_profile() { 2 } else { 20 } {
        serving(&nodes, "exact").await;
        tokio::time::sleep(Duration::from_millis(rand::random_range(300..1_500))).await;
        kill_serving(&mut nodes, "redis").await;
    }
    drop(writing);
    let all = all_changes(&nodes, "hook", &server).await;
    let changes: usize = all.values().map(Vec::len).sum();
    for (name, url, _) in &sinks {
        let got = wait_until(PATIENCE, &format!("{name} has everything"), async || {
            let got = match *name {
                "redis" => lines(&python(REDIS_PY, &[url, TOPIC])?),
                "rabbit" => lines(&python(PIKA, &[url])?),
                "kafka" => lines(&python(CONFLUENT_KAFKA, &[&kafka.bootstrap_servers(), TOPIC])?),
                // The mock shows what was aborted, so that repeats prove nothing here.
                "exact" => lines(&python(CONFLUENT_KAFKA, &[&kafka.bootstrap_servers(), "exact"])?),
                _ => webhook.lines(),
            };
            let last = by_key(&got, false).into_values().filter_map(|mut changes| changes.pop());
            same(&Vec::from_iter(last.map(|change| row_text(&change[2]))), &server).await?;
            (by_key(&got, true) == all).then_some(by_key(&got, false)).ok_or(format!("{} lines", got.len()))
        })
        .await;
        eprintln!("{name}: {} messages for {changes} changes", got.values().map(Vec::len).sum::<usize>());
        assert!(*name != "redis" || got == all, "Redis has each change once");
    }
}

/// No registry has a Kafka, and the mock neither hides what was aborted nor fences anybody.
#[tokio::test]
#[ignore = "needs a broker: WEFT_KAFKA=host:port"]
async fn a_real_kafka_has_each_change_once_while_the_sending_node_is_killed_or_hangs() {
    let broker = std::env::var("WEFT_KAFKA").expect("WEFT_KAFKA names a broker");
    let feed = &format!("exact{}", rand::random::<u32>());
    let plain = &feed.replace("exact", "plain");
    for (topic, partitions) in [(feed, "8"), (plain, "8"), (&format!("weft.positions.{feed}"), "1")] {
        python(CREATE_TOPIC, &[&broker, topic, partitions]).expect("the broker makes it");
    }
    let config = [(feed, true), (plain, false)].map(|(name, once)| {
        let access = std::env::var("WEFT_KAFKA_SINK").unwrap_or_else(|_| format!("url = 'kafka://{broker}'"));
        let sink = format!("{access}\ntopic = '{{feed}}'\nexactly_once = {once}");
        format!("{}to = '{name}'\n[sinks.{name}]\n{sink}\n", FEED.replace("orders", name))
    });
    let (server, mut nodes) = three_nodes(&config.concat()).await;
    let writing = load(&server, "root", ROWS);
    for round in 0..25 {
        let sending = serving(&nodes, feed).await;
        tokio::time::sleep(Duration::from_millis(rand::random_range(300..1_500))).await;
        if round % 5 != 4 {
            kill_serving(&mut nodes, feed).await;
            continue;
        }
        nodes.process(sending).freeze();
        wait_until(PATIENCE, "another node sends", async || {
            let now = wait_feed(&nodes, (sending + 1) % 3, feed, ChannelState::Running).await;
            let is_other = now.node.as_ref() != Some(&nodes.sites[sending].node);
            is_other.then_some(()).ok_or_else(|| format!("{now:?}"))
        })
        .await;
        nodes.process(sending).thaw();
    }
    drop(writing);
    let all = all_changes(&nodes, feed, &server).await;
    let consumed = async |topic: &str, isolation: &str| {
        wait_until(PATIENCE, "Kafka has everything", async || {
            let got = lines(&python(CONFLUENT_KAFKA, &[&broker, topic, isolation])?);
            let count = got.len();
            (by_key(&got, true) == all).then_some(got).ok_or(format!("{count} lines"))
        })
        .await
    };
    let committed = consumed(feed, "read_committed").await;
    assert!(by_key(&committed, false) == all, "some came twice");
    let repeated = consumed(plain, "read_committed").await.len() - committed.len();
    let aborted = consumed(feed, "read_uncommitted").await.len() - committed.len();
    eprintln!(
        "{} changes; {aborted} more were aborted; at least once, {repeated} came again",
        committed.len()
    );
    assert!(aborted > 0, "no kill met a transaction, so nothing is shown");
}

#[tokio::test]
async fn kafka_gets_keys_tombstones_and_statements_apart_and_a_feed_that_stands_holds_no_other() {
    let (kafka, webhook) = (MockKafka::start(), Webhook::start().await);
    kafka.create_topic("shop.t", 1);
    kafka.create_topic("ddl", 1);
    let config = format!(
        "{FEED}to = 'k'\n{}to = 'hook'\n[sinks.hook]\nurl = '{}'\n[sinks.k]\nurl = '{}'\ntopic = '{{schema}}.{{table}}'\n\
         statements_topic = 'ddl'\nschema = true\n",
        FEED.replace("orders", "other"),
        webhook.url,
        kafka.url()
    );
    let site = Site::start(Flavour::MariaDb, "CREATE TABLE t (id INT PRIMARY KEY)", &config).await;
    wait_feed(&site.nodes, 0, "orders", ChannelState::Running).await;
    kafka.kill();
    site.server.execute("USE shop; INSERT INTO t VALUES (1); UPDATE t SET id = 2; TRUNCATE t").await;
    let truncated =
        async || webhook.lines().iter().any(|line| line["op"] == "t").then_some(()).ok_or(String::new());
    wait_until(PATIENCE, "the other feed continues", truncated).await;
    kafka.restart();
    // Each topic has a broker of its own, and which one is reached first is chance.
    let (statements, records) = wait_until(PATIENCE, "both topics have it all", async || {
        let (statements, records) = (kafka.records("ddl"), kafka.records("shop.t"));
        let found = format!("{statements:?} and {records:?}");
        (!statements.is_empty() && records.len() >= 4).then_some((statements, records)).ok_or(found)
    })
    .await;
    assert!(statements[0].value.as_ref().is_some_and(|line| line.contains("\"t\"")), "{statements:?}");
    let json = |text: &Option<String>| text.as_deref().map_or(Value::Null, |text| lines(text).remove(0));
    let told =
        records.iter().map(|one| json!([json(&one.key)["payload"]["id"], json(&one.value)["payload"]["op"]]));
    assert_eq!(json!(Vec::from_iter(told)), json!([[1, "c"], [1, "d"], [1, null], [2, "c"]]));
    assert_eq!(json(&records[0].key)["schema"]["fields"][0]["type"], "int32");
}

#[tokio::test]
async fn a_table_without_a_rabbitmq_queue_makes_no_other_message_come_twice() {
    let Some(rabbit) = RabbitMqServer::start() else { return };
    rabbit.bind("amq.topic", "all", "sh.main.shop.a").await;
    let create = "CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE b (id INT PRIMARY KEY)";
    let config = format!("{FEED}to = 'mq'\n[sinks.mq]\nurl = '{}'\n", rabbit.url());
    let site = Site::start(Flavour::MariaDb, create, &config).await;
    wait_feed(&site.nodes, 0, "orders", ChannelState::Running).await;
    let rows =
        "INSERT INTO a SELECT seq FROM seq_1_to_300; INSERT INTO b VALUES (1); INSERT INTO a VALUES (0)";
    site.server.execute(&format!("USE shop; BEGIN; {rows}; COMMIT")).await;
    let stopped = wait_feed(&site.nodes, 0, "orders", ChannelState::Stopped).await;
    assert!(stopped.reason.is_some_and(|reason| reason.contains("routing_key=sh.main.shop.b")));
    rabbit.bind("amq.topic", "all", "sh.main.shop.b").await;
    wait_feed(&site.nodes, 0, "orders", ChannelState::Running).await;
    let messages = rabbit.take("all").await;
    let ids = BTreeSet::from_iter(messages.iter().map(|message| &message.id));
    assert_eq!((messages.len(), ids.len()), (302, 302));
}

#[tokio::test]
async fn keys_name_their_table_only_in_a_topic_that_the_table_of_another_feed_shares() {
    let kafka = MockKafka::start();
    ["both", "alone", "sh.main.shop._u8ba2_u5355"].iter().for_each(|topic| kafka.create_topic(topic, 1));
    let feeds = [
        ("orders", "a", "topic = 'both'"),
        ("two", "b", "topic = 'both'"),
        ("three", "a", "topic = 'alone'"),
        ("four", "订*", ""),
    ];
    let config = feeds.map(|(name, table, topic)| {
        let feed = FEED.replace("orders", name).replace('*', table);
        format!("{feed}to = '{name}'\n[sinks.{name}]\nurl = '{}'\n{topic}\n", kafka.url())
    });
    let for_each_table = |sql: &str| ["a", "b", "订单"].map(|table| sql.replace('T', table)).join("; ");
    let create = format!("SET NAMES utf8mb4; {}", for_each_table("create table T (id int primary key)"));
    let site = Site::start(Flavour::MariaDb, &create, &config.concat()).await;
    for (name, ..) in feeds {
        wait_feed(&site.nodes, 0, name, ChannelState::Running).await;
    }
    site.server
        .execute(&format!("SET NAMES utf8mb4; {}", for_each_table("insert into shop.T values (1)")))
        .await;
    let in_both = [r#"{"id":1,"__db":"shop","__table":"a"}"#, r#"{"id":1,"__db":"shop","__table":"b"}"#];
    let plain = [r#"{"id":1}"#];
    for (topic, expected) in
        [("both", &in_both[..]), ("alone", &plain), ("sh.main.shop._u8ba2_u5355", &plain)]
    {
        wait_until(PATIENCE, &format!("{topic} has the keys {expected:?}"), async || {
            let mut keys = Vec::from_iter(kafka.records(topic).into_iter().filter_map(|record| record.key));
            keys.sort();
            (keys == expected).then_some(()).ok_or(format!("{keys:?}"))
        })
        .await;
    }
}
