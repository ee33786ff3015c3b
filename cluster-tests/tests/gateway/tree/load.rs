//! Checks the tree with slow clients and with many listeners. `make bench ONLY=gateway` measures the speeds.

use std::time::{Duration, Instant};

use cluster_tests::gateway::{Audience, GatewayWorld, ITEM_RULES, ITEM_TABLE, TreeSocket};
use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use serde_json::{Map, Value, json};

use super::{RULES, TABLES, ann};

/// The window is small and full before the client stalls, so any further memory is due to the client.
#[tokio::test]
async fn slow_a_client_that_stalls_under_load_costs_little_memory_and_then_converges() {
    let config = format!("{RULES}[apps.shop.limits]\nwindow = '16MiB'\n");
    let world = GatewayWorld::start(Flavour::MariaDb, TABLES, &config).await;
    let server = &world.servers[0];
    server
        .execute("INSERT INTO shop.message SELECT seq, 7, REPEAT('x', 10000), 0 FROM shop.seq_1_to_50")
        .await;
    let mut writer = server.conn().await;
    let mut version = 0;
    let mut write_for = async |seconds: u64| {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(seconds) || version < 100 {
            version += 1;
            writer
                .query_drop(format!("UPDATE shop.message SET sent = {version}"))
                .await
                .expect("the server runs");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        version
    };
    let versions_before = write_for(5).await;
    let mut socket = TreeSocket::connect(world.port(0), Some(&ann())).await;
    assert_eq!(socket.request("q", json!({ "p": "/message" })).await.1["s"], "ok");

    let node = world.deployment.process(0);
    let (before_mib, memory) = (node.memory_kib() / 1024, node.watch_memory());
    let last = write_for(20).await;
    let grown_mib = memory.most_mib().saturating_sub(before_mib);
    eprintln!("the node grew by {grown_mib} MiB while {} MiB of rows changed", (last - versions_before) / 2);
    assert!(last - versions_before > 60, "too little was written to show anything");
    assert!(grown_mib < 20, "the node grew by {grown_mib} MiB");

    let mut rows = Map::new();
    let is_current =
        |rows: &Map<String, Value>| rows.len() == 50 && rows.values().all(|row| row["sent"] == last);
    let mut pushes = 0;
    while !is_current(&rows) {
        let Value::Object(pushed) = socket.message().await["b"]["d"].take() else {
            panic!("a push has rows")
        };
        rows.extend(pushed);
        pushes += 1;
    }
    assert!(pushes < last - versions_before, "the changes that the client missed are merged");
}

/// Each client asks for 15 MB and reads none of it, so four of them fit into the application's 64 MiB.
#[tokio::test]
async fn slow_clients_beyond_the_budget_are_dropped_and_then_their_connections_end() {
    let world = GatewayWorld::start(Flavour::MariaDb, TABLES, RULES).await;
    let fill = "SET sql_log_bin = 0; INSERT INTO shop.message SELECT seq, 7, REPEAT('x', 100000), 0 FROM shop.seq_1_to_150";
    world.servers[0].execute(fill).await;
    let mut stalled = Vec::new();
    for _ in 0..6 {
        let mut socket = TreeSocket::connect(world.port(0), Some(&ann())).await;
        socket.send(r#"{"t":"d","d":{"r":9,"a":"q","b":{"p":"/message"}}}"#).await;
        stalled.push(socket);
    }
    let has_dropped_two = async || {
        let metrics = world.deployment.metrics(0).await?;
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("weft_gateway_slow_clients_closed_total{app=\"shop\"} "));
        if count.and_then(|count| count.parse::<u32>().ok()) >= Some(2) {
            Ok(())
        } else {
            Err(format!("{count:?}"))
        }
    };
    wait_until(PATIENCE, "two clients are dropped", has_dropped_two).await;
    let mut reader = TreeSocket::connect(world.port(0), Some(&ann())).await;
    assert_eq!(reader.request("g", json!({ "p": "/message/1/sent" })).await.1["d"], 0);
    drop(reader);

    // The state 01 is "established".
    let own = format!("0100007F:{:04X}", world.port(0));
    let has_none = async || {
        let table = std::fs::read_to_string("/proc/net/tcp").map_err(|error| error.to_string())?;
        let is_open = |line: &&str| matches!(Vec::from_iter(line.split_whitespace())[..], [_, local, _, "01", ..] if local == own);
        table.lines().find(is_open).map_or(Ok(()), |line| Err(line.to_owned()))
    };
    wait_until(Duration::from_secs(200), "the gateway has closed all stalled connections", has_none).await;
}

#[tokio::test]
async fn each_of_many_listeners_receives_each_of_its_rows_once() {
    let world = GatewayWorld::start(Flavour::MariaDb, ITEM_TABLE, ITEM_RULES).await;
    let audience = Audience::distinct(&world, 50, 20).await;
    audience.deliver(&world, 50, 100).await;
}

#[tokio::test]
async fn slow_fifteen_thousand_idle_connections_fit_into_500_mib() {
    let world = GatewayWorld::start(Flavour::MariaDb, ITEM_TABLE, ITEM_RULES).await;
    let audience = Audience::distinct(&world, 15_000, 1).await;
    let memory_mib = world.deployment.process(0).memory_kib() / 1024;
    eprintln!("the node holds {memory_mib} MiB");
    audience.deliver(&world, 150, 100).await;
    assert!(memory_mib <= 500, "the node holds {memory_mib} MiB");
}
