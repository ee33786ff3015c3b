//! The guarantees of a direct link hold while the broker delays, reorders, loses and duplicates messages.

use std::cell::Cell;
use std::time::{Duration, Instant};

use cluster_tests::brokers::{BrokerProcess, FaultySqs};
use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::Server;
use cluster_tests::wait::{wait_until, watch_for};
use mysql_async::prelude::Queryable;
use tokio::time::sleep;
use weft_actors::testing::broker::BrokerFaults;

use crate::support::{BJ, BOTH_WAYS, BROKER_HOST, IsolatedHosts, PLAIN_TABLE, SH};

async fn number(server: &Server, sql: &str) -> i64 {
    server.query::<i64>(sql).await[0]
}

#[tokio::test]
async fn slow_increments_count_once_while_the_serving_nodes_are_killed() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::STANDARD);
    let tables = format!(
        "{PLAIN_TABLE}; CREATE TABLE shop.counter (id INT PRIMARY KEY, n INT NOT NULL); INSERT INTO shop.counter VALUES (1, 0)"
    );
    let channel = format!("{BOTH_WAYS}conflict = \"merge\"\nsums = [\"shop.counter.n\"]\n");
    let mut sites = hosts.running(3, &tables, &sqs.keys(), &channel).await;
    for round in 0..10 {
        let mut writers = Vec::new();
        for server in &sites.servers {
            let mut conn = server.conn().await;
            writers.push(tokio::spawn(async move {
                for _ in 0..100 {
                    conn.query_drop("UPDATE shop.counter SET n = n + 1").await.expect("it is written");
                    sleep(Duration::from_millis(30)).await;
                }
            }));
        }
        sleep(Duration::from_secs(1)).await;
        let (site, other) = (round % 2, 1 - round % 2);
        let serving = sites.serving(site).await;
        sites.deployment.kill9(serving);
        let killed = Instant::now();
        for (from, to) in [(site, other), (other, site)] {
            sites.servers[from].execute(&format!("INSERT INTO shop.t VALUES ({round} * 2 + {to}, '')")).await;
        }
        for to in [other, site] {
            let sql = format!("SELECT COUNT(*) FROM shop.t WHERE id = {round} * 2 + {to}");
            let arrives =
                async || (number(&sites.servers[to], &sql).await == 1).then_some(()).ok_or_else(String::new);
            watch_for(PATIENCE, "changes resume", arrives).await;
        }
        eprintln!("round {round}: changes resumed in both directions after {:.1?}", killed.elapsed());
        for writer in writers {
            writer.await.expect("no panic");
        }
        sites.deployment.start(serving);
        sites.deployment.wait_ready(serving).await;
    }
    for server in &sites.servers {
        let is_exact = async || match number(server, "SELECT n FROM shop.counter").await {
            2_000 => Ok(()),
            other => Err(other.to_string()),
        };
        wait_until(PATIENCE, "the sum is exact", is_exact).await;
    }
    sites.exchange_rows(100).await;
    assert_eq!(number(&sites.servers[BJ], "SELECT n FROM shop.counter").await, 2_000);
}

#[tokio::test]
async fn unique_values_move_and_parents_come_first_without_conflicts() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::STANDARD);
    let tables = "CREATE DATABASE shop; USE shop; CREATE TABLE seat (id INT PRIMARY KEY, owner INT UNIQUE); \
        INSERT INTO seat VALUES (0, 7), (1, NULL), (2, NULL); CREATE TABLE parent (id INT PRIMARY KEY); \
        CREATE TABLE child (id INT PRIMARY KEY, parent INT, FOREIGN KEY (parent) REFERENCES parent (id))";
    let sites = hosts.running(1, tables, &sqs.keys(), BOTH_WAYS).await;
    let is_done = Cell::new(false);
    let writing = async {
        let mut conn = sites.servers[SH].conn().await;
        for id in 0..600 {
            for sql in [
                format!("UPDATE shop.seat SET owner = NULL WHERE id = {}", id % 3),
                format!("UPDATE shop.seat SET owner = 7 WHERE id = {}", (id + 1) % 3),
                format!("INSERT INTO shop.parent VALUES ({id})"),
                format!("INSERT INTO shop.child VALUES ({id}, {id})"),
            ] {
                conn.query_drop(sql).await.expect("it is written");
            }
            sleep(Duration::from_millis(15)).await;
        }
        sites.wait_equal(&["shop.seat", "shop.parent", "shop.child"]).await;
        is_done.set(true);
    };
    let reading = async {
        let mut conn = sites.servers[BJ].conn().await;
        let sql = "SELECT (SELECT COUNT(*) FROM shop.child WHERE parent NOT IN (SELECT id FROM shop.parent)), \
                   (SELECT COUNT(*) FROM shop.seat)";
        while !is_done.get() {
            assert_eq!(conn.query_first::<(i64, i64), _>(sql).await.expect("it is read"), Some((0, 3)));
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::join!(writing, reading);
    for server in &sites.servers {
        assert_eq!(number(server, "SELECT COUNT(*) FROM weft.conflict").await, 0);
    }
    assert!(sites.metric(SH, "weft_broker_lost_packets_total", "").await > 0.0);
    assert!(sites.metric(SH, "weft_broker_round_trip_seconds", "bj-1").await >= 0.04);
}

#[tokio::test]
async fn slow_a_transaction_of_100_mib_arrives_whole() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let nats = BrokerProcess::nats(BROKER_HOST, &[]).await;
    let tables = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v VARBINARY(1024))";
    let sites = hosts.running(1, tables, &nats.keys, BOTH_WAYS).await;
    let random = "CONCAT(UNHEX(SHA2(RAND(), 512)), UNHEX(SHA2(RAND(), 512)))";
    let value = format!("CONCAT({})", [random; 8].join(", "));
    sites.servers[SH]
        .execute(&format!("INSERT INTO shop.t SELECT seq, {value} FROM shop.seq_1_to_102400"))
        .await;
    let arrives = async || match number(&sites.servers[BJ], "SELECT COUNT(*) FROM shop.t").await {
        0 => Err("nothing".to_owned()),
        rows => Ok(rows),
    };
    assert_eq!(wait_until(3 * PATIENCE, "the transaction arrives", arrives).await, 102_400);
    sites.wait_equal(&["shop.t"]).await;
    assert!(sites.metric(SH, "weft_link_compressed_bytes_total", "").await > f64::from(100 << 20));
}
