//! Tests feeds, sinks and channels that read a global instance, with copies of its existing rows.

use std::collections::BTreeMap;

use cluster_tests::manual::code_block;
use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::shards::{
    ACCOUNTS_SQL, ACCOUNTS_TABLE, AccountHomes, GLOBAL, GlobalReplica, Shards, ShardsOptions, SumWatch,
    Transfers,
};
use cluster_tests::wait::wait_until;
use serde_json::Value;
use weft_sinks::testing::MockKafka;

on_both_flavours! {
    all_nodes_serve_a_feed_of_idle_shards_and_its_position_advances
    slow_a_feed_a_sink_and_a_warehouse_copy_under_load_and_end_equal_although_the_merger_is_killed
    a_channel_starts_at_the_position_of_a_dump_and_refuses_to_copy_over_rows
}

const GUIDE: &str = include_str!("../../../docs/guides/merge-shards.md");
const ACCOUNTS: &str = "SELECT * FROM shop.accounts";
/// Each shard needs two chunks of a feed's copy.
const ACCOUNTS_EACH: u32 = 2_500;

/// Rebuilds the accounts from a feed's lines.
fn accounts<'a>(lines: impl IntoIterator<Item = &'a Value>) -> Vec<String> {
    let rows = lines.into_iter().filter(|line| line["source"]["table"] == "accounts");
    let rows: BTreeMap<String, &Value> =
        rows.map(|line| (line["key"]["id"].to_string(), &line["after"])).collect();
    let mut rows: Vec<String> = rows.iter().map(|(id, row)| format!("{id}|{}", row["balance"])).collect();
    rows.sort();
    rows
}

fn same(found: &[String], expected: &[String]) -> Result<(), String> {
    let first = found.iter().zip(expected).find(|(one, other)| one != other);
    (found == expected)
        .then_some(())
        .ok_or_else(|| format!("{} rows of {}: {first:?}", found.len(), expected.len()))
}

/// Reads up to 1,500 records, and advances the position. Whatever follows the last position is dropped.
async fn poll(shards: &Shards, position: &mut String, lines: &mut Vec<Value>) -> Result<(), String> {
    let read = ["feed", "read", "orders", "--after", position.as_str(), "--limit", "1500", "--wait", "1s"];
    let (_, out, err) = shards.weft(&read).await;
    let mut new: Vec<Value> = out.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    new.retain(|line| line["status"] != "ERROR");
    let last = new.iter().rposition(|line| line["position"].is_string()).ok_or(err)?;
    *position = new[last]["position"].as_str().unwrap_or_default().to_owned();
    lines.extend(new.drain(..=last));
    Ok(())
}

async fn arrive(shards: &Shards) {
    wait_until(PATIENCE, "the warehouse has everything", async || {
        let (status, out, err) =
            shards.weft(&["wait", "--from", GLOBAL, "--to", "sh.warehouse", "--timeout", "5s"]).await;
        (status == Some(0)).then_some(()).ok_or(out + &err)
    })
    .await;
}

fn warehouse_section(warehouse: &Server) -> String {
    format!("[sites.sh.instances.warehouse]\nurl = '{}'\n", warehouse.url())
}

async fn slow_a_feed_a_sink_and_a_warehouse_copy_under_load_and_end_equal_although_the_merger_is_killed(
    flavour: Flavour,
) {
    let (warehouse, kafka) = (Server::start(ServerOptions::of(flavour, 50)).await, MockKafka::start());
    let topic = "sh.all.shop.accounts";
    kafka.create_topic(topic, 4);
    kafka.create_topic("sh.all.shop.orders", 1);
    let more = format!(
        "[[sites.sh.instances.all.global.route]]\ntables = ['shop_*.orders_*']\nto = 'shop.orders'\n{}{}\n\
         [feeds.sent]\nfrom = '{GLOBAL}'\ntables = ['shop.*']\nto = 'kafka'\nstart = 'copy'\n[sinks.kafka]\nurl = '{}'\n",
        warehouse_section(&warehouse),
        code_block(GUIDE, "[channels.warehouse]"),
        kafka.url()
    );
    let schema = format!(
        "{ACCOUNTS_SQL}; CREATE DATABASE shop_{{shard}}; USE shop_{{shard}}; CREATE TABLE orders_0 (id INT PRIMARY KEY); \
         CREATE TABLE orders_1 LIKE orders_0; INSERT INTO orders_1 VALUES ({{shard}})"
    );
    let mut shards =
        Shards::prepare(ShardsOptions { schema, ..ShardsOptions::of(flavour) }.nodes(3).more(&more)).await;
    let mut homes = AccountHomes::default();
    for (shard, server) in (0..).zip(&shards.servers) {
        // The ids of the shards interleave, so their order is not the order in which they are read.
        homes.open(server, ACCOUNTS_TABLE, (0..ACCOUNTS_EACH).map(move |number| 3 * number + shard)).await;
    }
    let (total, transfers) = (homes.total(), Transfers::start(homes, 10));
    shards.nodes.start_all().await;

    let (mut position, mut lines) = ("copy".to_owned(), Vec::new());
    wait_until(PATIENCE, "the feed starts", async || poll(&shards, &mut position, &mut lines).await).await;
    assert!(accounts(&lines).len() < 3 * ACCOUNTS_EACH as usize, "the copy is interrupted");
    arrive(&shards).await;
    let watch = SumWatch::start(&warehouse, ACCOUNTS_TABLE, total).await;
    for _ in 0..2 {
        transfers.wait_for(150).await;
        let merger = shards.merging_node().await;
        shards.nodes.kill9(merger);
        wait_until(PATIENCE, "the feed continues", async || poll(&shards, &mut position, &mut lines).await)
            .await;
        shards.nodes.start(merger);
        shards.nodes.wait_ready(merger).await;
    }
    transfers.finish().await;
    shards.servers[2].execute("INSERT INTO shop_3.orders_0 VALUES (4)").await;

    let expected = shards.rows(ACCOUNTS).await;
    arrive(&shards).await;
    watch.finish().await;
    let mut copied = warehouse.text(ACCOUNTS).await;
    copied.sort();
    assert_eq!(same(&copied, &expected), Ok(()));
    assert_eq!(warehouse.text("SELECT id FROM shop.orders ORDER BY id").await, ["1", "2", "3", "4"]);
    wait_until(PATIENCE, "the feed has the shards' rows", async || {
        poll(&shards, &mut position, &mut lines).await?;
        let orders = lines.iter().filter(|line| line["source"]["table"] == "orders").count();
        same(&accounts(&lines), &expected).and((orders == 4).then_some(()).ok_or(format!("{orders} orders")))
    })
    .await;
    wait_until(PATIENCE, "Kafka has the shards' rows", async || {
        let values = kafka.records(topic).into_iter().filter_map(|record| record.value);
        let lines: Vec<Value> = values.map(|value| serde_json::from_str(&value).expect("JSON")).collect();
        same(&accounts(&lines), &expected)
    })
    .await;
}

async fn all_nodes_serve_a_feed_of_idle_shards_and_its_position_advances(flavour: Flavour) {
    let feed = format!("[feeds.orders]\nfrom = '{GLOBAL}'\ntables = ['shop.*']");
    let shards = Shards::start(ShardsOptions::of(flavour).nodes(3).more(&feed)).await;
    let (mut position, mut lines) = ("now".to_owned(), Vec::new());
    wait_until(PATIENCE, "the feed starts", async || poll(&shards, &mut position, &mut lines).await).await;
    let first = position.clone();
    wait_until(PATIENCE, "a heartbeat moves the position", async || {
        poll(&shards, &mut position, &mut lines).await?;
        (position != first).then_some(()).ok_or_else(String::new)
    })
    .await;
    for node in 0..3 {
        shards.nodes.wait_ready(node).await;
    }
}

async fn a_channel_starts_at_the_position_of_a_dump_and_refuses_to_copy_over_rows(flavour: Flavour) {
    let (shards, warehouse) =
        tokio::join!(Shards::start(ShardsOptions::of(flavour)), GlobalReplica::start(flavour, 50));
    let transfers = Transfers::start(shards.open_accounts().await, 11);
    transfers.wait_for(30).await;
    let (status, dump, err) = shards.weft(&["instance", "dump", GLOBAL]).await;
    assert_eq!(status, Some(0), "{err}");
    let (rows, rest) = dump.split_once("\n-- Binlog position: ").expect("it has a position");
    warehouse.server.execute(rows).await;
    transfers.wait_for(30).await;
    let channel = format!(
        "{}[channels.warehouse]\nfrom = '{GLOBAL}'\nto = 'sh.warehouse'\ntables = ['shop.*']\nddl = 'replicate'\n\
         start = {{ '{GLOBAL}' = 'file:{}' }}\n",
        warehouse_section(&warehouse.server),
        rest.lines().next().unwrap_or_default()
    );
    shards.apply(|text| text + &channel, &[]).await.expect("the channel is accepted");
    transfers.wait_for(30).await;
    transfers.finish().await;
    for server in &shards.servers {
        server.execute("ALTER TABLE shop.accounts ADD note INT NOT NULL DEFAULT 7").await;
    }
    shards.servers[1].execute("UPDATE shop.accounts SET note = 8").await;
    arrive(&shards).await;
    assert_eq!(warehouse.rows(ACCOUNTS).await, shards.rows(ACCOUNTS).await);

    let (status, out, err) = shards.weft(&["copy", "start", "warehouse", "--to", "sh.warehouse"]).await;
    assert!(
        status != Some(0) && format!("{out}{err}").contains("only into a missing or empty table"),
        "{out}{err}"
    );
}
