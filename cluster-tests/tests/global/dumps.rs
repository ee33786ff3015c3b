//! Tests `weft instance dump`, the guide's commands, and the demo.

use std::process::Command;

use cluster_tests::manual::{code_block, shell_function};
use cluster_tests::nodes::{program, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::shards::{
    ACCOUNTS_SQL, ACCOUNTS_TABLE, GLOBAL, GlobalReplica, REPLICA_PASSWORD, Shards, ShardsOptions, SumWatch,
    Transfers,
};
use futures::FutureExt;
use mysql_async::prelude::Queryable;

on_both_flavours! {
    slow_a_replica_that_is_loaded_under_load_as_the_guide_says_is_correct
    a_dump_fails_and_sets_no_position_while_shards_disagree_or_a_table_has_no_key
}

const GUIDE: &str = include_str!("../../../docs/guides/merge-shards.md");
const ORDERS: &str = "(id INT PRIMARY KEY, code INT NOT NULL, note VARCHAR(40) CHARSET latin1, doc JSON, \
                      placed TIMESTAMP(3) NULL, kind ENUM('a', 'b'), price DECIMAL(9, 2), raw BLOB, \
                      twice INT AS (code * 2), UNIQUE KEY (code))";

/// Runs a block of the guide in a shell, in which `at_replica` is the replica's client.
async fn type_block(shards: &Shards, replica: &GlobalReplica, words: &str, node: usize) -> String {
    let mut weft = Command::new(program());
    weft.env("WEFT_ADMIN", shards.nodes.admin_url(node)).env("BINLOG_PORT", "7307");
    let client = replica.server.aim(shards.flavour.client_program());
    let typed = code_block(GUIDE, words).replace("mysql -h replica", "at_replica");
    let script = shell_function("weft", &weft) + &shell_function("at_replica", &client) + &typed;
    let mut shell = Command::new("bash");
    shell.args(["-eo", "pipefail", "-c", &script]).current_dir(shards.nodes.directory.path());
    let output =
        tokio::task::spawn_blocking(move || shell.output()).await.expect("it ends").expect("bash runs");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{typed}\n{printed}");
    printed
}

/// Each shard has two tables of orders with 6,000 rows, and a copy of the countries.
async fn shards_with_orders(flavour: Flavour) -> Shards {
    let schema = format!(
        "{ACCOUNTS_SQL}; CREATE DATABASE shop_{{shard}}; CREATE TABLE shop_{{shard}}.orders_0 {ORDERS}; \
         CREATE TABLE shop_{{shard}}.orders_1 {ORDERS}; CREATE TABLE shop.empty (id INT PRIMARY KEY); \
         CREATE TABLE shop.countries (code CHAR(2) PRIMARY KEY); INSERT INTO shop.countries VALUES ('cn'), ('d''')"
    );
    let options = ShardsOptions { schema, ..ShardsOptions::of(flavour) };
    let mut shards = Shards::prepare(options.nodes(3).more(&code_block(GUIDE, "only_from"))).await;
    for (shard, server) in (1..).zip(&shards.servers) {
        for table in 0..2 {
            let first = 100_000 * shard + 10_000 * table;
            let row = |id| {
                format!(
                    "({id}, {id}, 'é;\\n''{id}', '{{\"a\": [{id}]}}', '2026-03-29 01:30:00.125', 'b', -1.5, 0x00ff5c)"
                )
            };
            let rows = Vec::from_iter((first..first + 6_000).map(row)).join(",");
            let columns = "id, code, note, doc, placed, kind, price, raw";
            server
                .execute(&format!("INSERT INTO shop_{shard}.orders_{table} ({columns}) VALUES {rows}"))
                .await;
        }
    }
    shards.nodes.start_all().await;
    shards.sync().await;
    shards
}

/// Keeps swapping unique keys, changing primary keys, and moving rows to a table that a dump reads earlier.
async fn churn(shards: &Shards) {
    let mut conn = shards.servers[0].conn().await;
    for step in 0..2_000 {
        let (low, high, columns) =
            (100_000 + step, 105_999 - step, "id, code, note, doc, placed, kind, price, raw");
        let sql = format!(
            "BEGIN; USE shop_1; UPDATE orders_0 SET code = 0 WHERE id = {low}; \
             UPDATE orders_0 SET code = {low} WHERE id = {high}; UPDATE orders_0 SET code = {high}, id = -id WHERE id = {low}; \
             SELECT {columns} INTO @a, @b, @c, @d, @e, @f, @g, @h FROM orders_1 WHERE id = {}; \
             DELETE FROM orders_1 WHERE id = @a; INSERT INTO orders_0 ({columns}) VALUES (@a, @b, @c, @d, @e, @f, @g, @h); COMMIT",
            110_000 + step
        );
        conn.query_drop(sql).await.expect("the shard takes it");
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    }
}

async fn slow_a_replica_that_is_loaded_under_load_as_the_guide_says_is_correct(flavour: Flavour) {
    let (shards, replica) = tokio::join!(shards_with_orders(flavour), GlobalReplica::start(flavour, 90));
    type_block(&shards, &replica, "weft check", 0).await;
    let homes = shards.open_accounts().await;
    let (total, transfers) = (homes.total(), Transfers::start(homes, 5));
    transfers.wait_for(20).await;
    let other = (shards.merging_node().await + 1) % 3;
    tokio::select! {
        () = churn(&shards).then(|()| std::future::pending()) => {}
        _ = type_block(&shards, &replica, "weft instance dump", other) => {}
    }
    let dump =
        std::fs::read_to_string(shards.nodes.directory.path().join("all.sql")).expect("it was written");
    assert!(dump.contains("DELETE FROM `shop`.`orders`"), "no change fell into the dump");

    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, total).await;
    let change = code_block(GUIDE, if flavour.is_mariadb() { "CHANGE MASTER" } else { "CHANGE REPLICATION" });
    let change =
        change.replace("sh-nodes", "127.0.0.1").replace("7307", &shards.binlog_port(other).to_string());
    let change = change.replace("'secret'", &format!("'{REPLICA_PASSWORD}'")).replace("_SSL = 1", "_SSL = 0");
    replica.server.execute(change.trim()).await;
    transfers.wait_for(200).await;
    transfers.finish().await;
    shards.assert_equal_accounts(&replica).await;
    watch.finish().await;
    let shown = type_block(&shards, &replica, "weft instance sync", 0).await;
    assert!(shown.contains("global.0") && shown.contains("sh.s3"), "{shown}");

    let rows = |table: &str| {
        format!("SELECT id, code, HEX(note), doc, placed, kind, price, HEX(raw), twice FROM {table}")
    };
    let mut expected = Vec::new();
    for (shard, server) in (1..).zip(&shards.servers) {
        for table in 0..2 {
            expected.extend(server.text(&rows(&format!("shop_{shard}.orders_{table}"))).await);
        }
    }
    expected.sort();
    let found = replica.rows(&rows("shop.orders")).await;
    assert_eq!((found.len(), found.iter().zip(&expected).find(|(one, other)| one != other)), (36_000, None));
    assert_eq!(replica.rows("SELECT * FROM shop.countries").await, ["cn", "d'"]);
    assert_eq!(replica.rows("SELECT COUNT(*) FROM shop.empty").await, ["0"]);
}

async fn a_dump_fails_and_sets_no_position_while_shards_disagree_or_a_table_has_no_key(flavour: Flavour) {
    let shards = Shards::start(ShardsOptions::of(flavour)).await;
    let refused = async |why: &str| {
        let (status, out, err) = shards.weft(&["instance", "dump", GLOBAL]).await;
        assert!(status == Some(1) && err.contains(why) && !out.contains("SET GLOBAL"), "{why}: {out}{err}");
    };
    let add = "ALTER TABLE shop.accounts ADD note INT NOT NULL DEFAULT 7";
    shards.servers[0].execute(add).await;
    refused("shop.accounts").await;
    for server in &shards.servers[1..] {
        server.execute(add).await;
    }
    let (status, out, err) = shards.weft(&["instance", "dump", GLOBAL]).await;
    assert!(status == Some(0) && out.contains("`note`") && out.contains("SET GLOBAL"), "{out}{err}");
    shards.servers[1].execute("CREATE TABLE shop.log (line TEXT)").await;
    refused("no primary key").await;
    let (status, _, err) = shards.weft(&["instance", "dump", "sh.s1"]).await;
    assert!(status != Some(0) && err.contains("not a global instance"), "{err}");
}

#[test]
fn slow_the_demo_kills_the_merging_node_and_the_total_never_changes() {
    let (status, out, err) = run_program(&["demo", "--shards", "--for", "25s"]);
    assert!(status == Some(0) && out.contains("The total was always 300,000"), "{out}{err}");
    assert!(out.contains("another node took over"), "{out}");
}
