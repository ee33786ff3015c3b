//! Tests that a child row is never visible without its parent, however many shards apply the changes.

use std::sync::atomic::{AtomicBool, Ordering};

use cluster_tests::nodes::{Deployment, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use mysql_async::prelude::Queryable;

use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_rows};

/// Parents that are referred to by primary key and by a unique key of two columns; and
/// rows that refer to each other.
const TABLES: &str = "\
CREATE TABLE {s}.parent (id INT PRIMARY KEY, code VARCHAR(20) NOT NULL, part INT NOT NULL, n INT, UNIQUE KEY (part, code)); \
CREATE TABLE {s}.child (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES {s}.parent (id)); \
CREATE TABLE {s}.named (id INT PRIMARY KEY, code VARCHAR(30), part INT, FOREIGN KEY (part, code) REFERENCES {s}.parent (part, code)); \
CREATE TABLE {s}.tree (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES {s}.tree (id))";

/// Children without their parents, in one look.
const ORPHANS: &str = "\
SELECT (SELECT COUNT(*) FROM {s}.child c LEFT JOIN {s}.parent p ON p.id = c.p WHERE c.p IS NOT NULL AND p.id IS NULL), \
(SELECT COUNT(*) FROM {s}.named c LEFT JOIN {s}.parent p ON p.code = c.code AND p.part = c.part \
 WHERE c.code IS NOT NULL AND p.id IS NULL), \
(SELECT COUNT(*) FROM {s}.tree c LEFT JOIN {s}.tree p ON p.id = c.up WHERE c.up IS NOT NULL AND p.id IS NULL)";

/// Every statement a transaction of its own: parents come, get children, change, lose them and go.
async fn families(server: &Server, schema: &str, writer: u32, rounds: u32) {
    let mut conn = server.conn().await;
    for round in 0..rounds {
        let (a, b) = (writer * 10_000 + round * 4, writer * 10_000 + round * 4 + 1);
        let statements = [
            format!("INSERT INTO {schema}.parent VALUES ({a}, 'c{a}', 1, 0), ({b}, 'C{b}', 2, 0)"),
            format!("INSERT INTO {schema}.child VALUES ({a}, {a}), ({b}, {a})"),
            format!("INSERT INTO {schema}.named VALUES ({a}, 'C{a}', 1)"),
            format!("UPDATE {schema}.parent SET n = n + 1 WHERE id = {a}"),
            format!("UPDATE {schema}.child SET p = {b} WHERE id = {b}"),
            format!("UPDATE {schema}.named SET code = 'c{b}', part = 2 WHERE id = {a}"),
            format!("INSERT INTO {schema}.tree VALUES ({a}, NULL)"),
            format!("INSERT INTO {schema}.tree VALUES ({b}, {a})"),
            format!("DELETE FROM {schema}.child WHERE id = {a}"),
            format!("DELETE FROM {schema}.parent WHERE id = {a}"),
            format!("UPDATE {schema}.tree SET up = NULL WHERE id = {b}"),
            format!("DELETE FROM {schema}.tree WHERE id = {a}"),
        ];
        for sql in &statements {
            conn.query_drop(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
        }
    }
}

/// Looks for orphans until told to stop; how many looks found some, and how many there were.
async fn watch(server: &Server, schema: &str, done: &AtomicBool) -> (u32, u32) {
    let (mut orphaned, mut looks) = (0, 0);
    let mut conn = server.conn().await;
    while !done.load(Ordering::Relaxed) {
        let found: Option<(u64, u64, u64)> =
            conn.query_first(ORPHANS.replace("{s}", schema)).await.expect("the target answers");
        looks += 1;
        orphaned += u32::from(found != Some((0, 0, 0)));
    }
    (orphaned, looks)
}

async fn children_are_never_seen_without_their_parents(flavour: Flavour) {
    let modes = ["transaction", "row"];
    let (sh, bj) = futures::join!(
        Server::start(ServerOptions::of(flavour, 11)),
        Server::start(ServerOptions::of(flavour, 12))
    );
    let mut channels = String::new();
    for mode in modes {
        let schema = format!("m_{mode}");
        for server in [&sh, &bj] {
            server.execute(&format!("CREATE DATABASE {schema}; {}", TABLES.replace("{s}", &schema))).await;
        }
        channels += &format!(
            "[channels.{mode}]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"{schema}.*\"]\nshards = 8\n\
             consistency = \"{mode}\"\n"
        );
    }
    let mut deployment = Deployment::new(&["sh", "bj"], &[&sh, &bj], "", &channels);
    deployment.start_all().await;
    let done = AtomicBool::new(false);
    let load = async {
        let source = &sh;
        let writers = ["m_transaction", "m_row"]
            .into_iter()
            .flat_map(|schema| (1..4).map(move |writer| families(source, schema, writer, 60)));
        futures::future::join_all(writers).await;
        let tables =
            modes.map(|mode| ["parent", "child", "named", "tree"].map(|table| format!("m_{mode}.{table}")));
        let tables: Vec<&str> = tables.iter().flatten().map(String::as_str).collect();
        wait_equal(&[&sh, &bj], &tables).await;
        done.store(true, Ordering::Relaxed);
    };
    let ((), transaction, row) =
        futures::join!(load, watch(&bj, "m_transaction", &done), watch(&bj, "m_row", &done));
    assert_eq!((transaction.0, row.0), (0, 0), "looks that found orphans, of {transaction:?} and {row:?}");
    assert!(transaction.1 > 20 && row.1 > 20, "{transaction:?} {row:?} looks");
}

/// The two changes are of different rows, and no key of the channel cascades.
async fn a_parent_returns_that_was_deleted_while_another_site_gave_it_a_child(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], &TABLES.replace("{s}", "shop"), BOTH_WAYS).await;
    pair.sh.execute("INSERT INTO shop.parent VALUES (1, 'a', 1, 0)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.parent", &["1"]).await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT COUNT(*) FROM weft.heartbeat WHERE instance = '/corrections'", &["1"])
            .await;
    }
    pair.deployment.kill9(SH);
    pair.deployment.kill9(BJ);
    pair.sh.execute("INSERT INTO shop.child VALUES (7, 1)").await;
    pair.bj.execute("DELETE FROM shop.parent").await;
    pair.deployment.start_all().await;

    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT c.id, p.id FROM shop.child c JOIN shop.parent p ON p.id = c.p", &["7|1"])
            .await;
        wait_rows(server, "SELECT COUNT(*) FROM weft.orphan", &["0"]).await;
    }
    assert_eq!(pair.sh.text("SELECT verdict FROM weft.conflict").await, ["restricted"]);
    pair.bj.execute("DELETE FROM shop.child; DELETE FROM shop.parent").await;
    wait_rows(&pair.sh, "SELECT id FROM shop.parent", &[]).await;
}

on_both_flavours! {
    a_parent_returns_that_was_deleted_while_another_site_gave_it_a_child
    children_are_never_seen_without_their_parents
}
