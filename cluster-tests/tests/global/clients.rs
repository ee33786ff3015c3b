//! Tests unmodified clients of the binlog server of a global instance: SQL clients, `mysqlbinlog` and Debezium.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::{Flavour, has_mysql, row_text};
use cluster_tests::shards::{
    ACCOUNTS_SQL, GLOBAL_SERVER_ID, GlobalReplica, REPLICA_PASSWORD, REPLICA_USER, Shards, ShardsOptions,
    Transfers,
};
use cluster_tests::wait::wait_until;
use cluster_tests::{debezium, on_both_flavours};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder, Row};

on_both_flavours! {
    a_client_sees_one_server_with_the_merged_tables_and_other_sql_is_refused
    the_binlog_tool_reads_every_file_and_a_replica_continues_by_position
}

/// Each shard also has an order in each of two tables, which become `shop.orders`.
fn with_orders(flavour: Flavour) -> ShardsOptions {
    let schema = format!(
        "{ACCOUNTS_SQL}; CREATE DATABASE shop_{{shard}}; USE shop_{{shard}}; \
         CREATE TABLE orders_0 (id INT PRIMARY KEY, note VARCHAR(20)); CREATE TABLE orders_1 LIKE orders_0; \
         INSERT INTO orders_0 VALUES ({{shard}}0, 'first'); INSERT INTO orders_1 VALUES ({{shard}}1, NULL)"
    );
    let route = "[[sites.sh.instances.all.global.route]]\ntables = ['shop_*.orders_*']\nto = 'shop.orders'";
    ShardsOptions { schema, ..ShardsOptions::of(flavour) }.more(route)
}

async fn connect(shards: &Shards, password: &str) -> Result<Conn, Error> {
    let options = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(shards.binlog_port(0));
    Conn::new(
        options.user(Some(REPLICA_USER)).pass(Some(password)).db_name(Some("shop")).prefer_socket(false),
    )
    .await
}

async fn client(shards: &Shards) -> Conn {
    let open = async || connect(shards, REPLICA_PASSWORD).await.map_err(|error| error.to_string());
    wait_until(PATIENCE, "the binlog server accepts the account", open).await
}

async fn text(conn: &mut Conn, sql: &str) -> Vec<String> {
    let rows: Vec<Row> = conn.query(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    rows.into_iter().map(row_text).collect()
}

fn code<T>(result: Result<T, Error>) -> Option<u16> {
    match result {
        Err(Error::Server(error)) => Some(error.code),
        _ => None,
    }
}

async fn a_client_sees_one_server_with_the_merged_tables_and_other_sql_is_refused(flavour: Flavour) {
    let mut shards = Shards::start(with_orders(flavour)).await;
    let mut conn = client(&shards).await;
    assert_eq!(code(connect(&shards, "wrong").await), Some(1045));
    assert_eq!(text(&mut conn, "SELECT @@server_id").await, [GLOBAL_SERVER_ID.to_string()]);
    let variables = text(&mut conn, "SHOW VARIABLES WHERE Variable_name = 'server_id'").await;
    assert_eq!(variables, [format!("server_id|{GLOBAL_SERVER_ID}")]);
    let executed =
        if flavour.is_mariadb() { "SELECT @@gtid_binlog_pos" } else { "SELECT @@GLOBAL.gtid_executed" };
    let (gtids, synced) = (text(&mut conn, executed).await.concat(), shards.sync().await.gtid);
    assert_eq!(gtids.split(['-', ':']).next(), synced.split(['-', ':']).next());
    assert!(text(&mut conn, "SHOW MASTER STATUS").await[0].starts_with("global.000001|"));
    assert!(text(&mut conn, "SHOW BINARY LOGS").await[0].starts_with("global.000001|"));
    assert!(text(&mut conn, "SHOW BINLOG EVENTS").await.concat().contains("CREATE TABLE"));
    assert_eq!(text(&mut conn, "SHOW DATABASES").await, ["shop"]);
    assert_eq!(text(&mut conn, "SHOW TABLES").await, ["accounts", "orders"]);
    let created = text(&mut conn, "SHOW CREATE TABLE orders").await.concat();
    assert!(created.starts_with("orders|CREATE TABLE") && !created.contains("orders_0"), "{created}");
    assert_eq!(text(&mut conn, "SELECT id FROM orders").await, ["10", "11", "20", "21", "30", "31"]);
    assert_eq!(text(&mut conn, "SELECT COUNT(*) FROM shop.orders").await, ["6"]);
    for (sql, expected) in [
        ("SELECT SUM(balance) FROM accounts", 1235),
        ("DELETE FROM accounts", 1235),
        ("SET GLOBAL read_only = 1", 1235),
        ("SELECT id FROM shop_1.orders_0", 1146),
        ("SELECT missing FROM orders", 1054),
    ] {
        assert_eq!(code(conn.query_drop(sql).await), Some(expected), "{sql}");
    }

    // Rows need the account's own privilege on each shard, and all shards must have the same columns.
    shards.servers[2]
        .execute(&format!("SET sql_log_bin = 0; REVOKE SELECT ON *.* FROM {REPLICA_USER}@'%'"))
        .await;
    assert_eq!(code(conn.query::<Row, _>("SELECT id FROM orders").await), Some(1142));
    shards.servers[1].execute("ALTER TABLE shop_2.orders_1 ADD more INT").await;
    assert_eq!(code(conn.query_drop("SELECT id FROM orders").await), Some(1412));

    shards.servers[0].kill9();
    assert!(text(&mut client(&shards).await, "SHOW BINARY LOGS").await[0].starts_with("global.000001|"));
}

async fn the_binlog_tool_reads_every_file_and_a_replica_continues_by_position(flavour: Flavour) {
    let mut shards = Shards::start(ShardsOptions::of(flavour)).await;
    let homes = shards.open_accounts().await;
    let (opened, replica) = (homes.total() / 1_000, GlobalReplica::start(flavour, 90).await);
    replica.attach(shards.binlog_port(0), Some(("global.000001", 4))).await;
    let transfers = Transfers::start(homes, 9);
    transfers.wait_for(100).await;
    shards.nodes.kill9(0);
    shards.nodes.start_all().await;
    transfers.wait_for(100).await;
    let counts = transfers.finish().await;
    let end = shards.sync().await;
    wait_until(PATIENCE, "the replica reaches the end", async || {
        let at = replica.applied_position().await;
        if at >= (end.file.clone(), end.position) {
            Ok(())
        } else {
            Err(replica.status("Last_SQL_Error").await)
        }
    })
    .await;
    let accounts = "SELECT * FROM shop.accounts";
    assert_eq!(replica.rows(accounts).await, shards.rows(accounts).await);

    assert!(
        text(&mut client(&shards).await, "SHOW BINARY LOGS").await.len() > 1,
        "a new merger starts a new file"
    );
    let mut tool = flavour.binlog_printer();
    tool.args([
        "--no-defaults",
        "--read-from-remote-server",
        "--to-last-log",
        "--verify-binlog-checksum",
        "-v",
    ]);
    tool.args([
        "--host=127.0.0.1",
        &format!("--port={}", shards.binlog_port(0)),
        &format!("--user={REPLICA_USER}"),
    ]);
    let output =
        tool.args([&format!("--password={REPLICA_PASSWORD}"), "global.000001"]).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let printed = String::from_utf8_lossy(&output.stdout);
    let count = |what: &str| printed.matches(&format!("### {what} `shop`.`accounts`")).count() as u64;
    assert_eq!((count("INSERT INTO"), count("UPDATE")), (opened as u64, 2 * (counts.local + counts.xa)));
}

#[tokio::test]
async fn slow_debezium_takes_its_snapshot_under_load_and_streams_to_equal_contents() {
    if !has_mysql("Debezium on a global binlog") {
        return;
    }
    let shards = Shards::start(with_orders(Flavour::MySql)).await;
    let transfers = Transfers::start_with(shards.open_accounts().await, 9, 2, Duration::from_millis(60));
    transfers.wait_for(50).await;
    let port = shards.binlog_port(0);
    let account = [format!("database.user={REPLICA_USER}"), format!("database.password={REPLICA_PASSWORD}")];
    let reading =
        tokio::task::spawn_blocking(move || debezium::snapshot(port, "shop", "the last order", &account));
    // Java compiles the program first.
    wait_until(3 * PATIENCE, "Debezium streams", async || {
        let attached = shards.nodes.status(0).await?.archives.iter().any(|archive| archive.attached > 0);
        (attached || reading.is_finished()).then_some(()).ok_or_else(String::new)
    })
    .await;
    transfers.wait_for(200).await;
    transfers.finish().await;
    for (shard, server) in (1..).zip(&shards.servers) {
        for table in 0..2 {
            server
                .execute(&format!("ALTER TABLE shop_{shard}.orders_{table} ADD size INT NOT NULL DEFAULT 4"))
                .await;
        }
    }
    shards.sync().await;
    shards.servers[1].execute("INSERT INTO shop_2.orders_1 VALUES (99, 'the last order', 5)").await;

    let (mut accounts, mut orders, mut operations) =
        (BTreeMap::new(), Vec::new(), BTreeMap::<String, u32>::new());
    for line in reading.await.expect("Debezium succeeds").iter().filter(|line| line["value"].is_object()) {
        let (value, after) = (&line["value"], &line["value"]["after"]);
        *operations.entry(value["op"].as_str().unwrap_or_default().to_owned()).or_default() += 1;
        match value["source"]["table"].as_str() {
            Some("accounts") => drop(accounts.insert(after["id"].to_string(), after["balance"].to_string())),
            _ => orders.push(format!("{} {} {}", value["source"]["table"], after["id"], after["size"])),
        }
    }
    let mut rows: Vec<String> = accounts.iter().map(|(id, balance)| format!("{id}|{balance}")).collect();
    rows.sort();
    assert_eq!(rows, shards.rows("SELECT * FROM shop.accounts").await);
    assert_eq!((orders.len(), orders.last().map(String::as_str)), (7, Some("\"orders\" 99 5")));
    assert!(operations["r"] == 126 && operations["u"] >= 400, "{operations:?}");
}
