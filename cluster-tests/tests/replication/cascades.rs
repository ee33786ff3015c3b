//! Tests foreign keys with `CASCADE` or `SET NULL`. If the server logs the rows that they change, those
//! arrive like any others, and the target adds none of its own. The child modules test servers that do not
//! log them.

mod concurrent;
mod large;
mod linked;
mod one_way;
mod random;
mod refusals;

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::servers::{Flavour, has_mysql};
use cluster_tests::wait::wait_until;

use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_rows};

/// Keeps MySQL 9.6 and later from logging cascades. Other servers ignore it.
const SILENT: &str = "--loose-innodb-native-foreign-keys=ON";

/// A parent, rows that go or change with it, and rows that go with those.
const TABLES: &str = "\
CREATE TABLE parent (id INT PRIMARY KEY, n INT); \
CREATE TABLE child (id INT PRIMARY KEY, p INT, \
 FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE); \
CREATE TABLE loose (id INT PRIMARY KEY, p INT, \
 FOREIGN KEY (p) REFERENCES parent (id) ON DELETE SET NULL ON UPDATE CASCADE); \
CREATE TABLE grandchild (id INT PRIMARY KEY, c INT, FOREIGN KEY (c) REFERENCES child (id) ON DELETE CASCADE); \
INSERT INTO parent VALUES (1, 0), (2, 0), (3, 0), (4, 0); \
INSERT INTO child VALUES (11, 1), (12, 1), (21, 2), (31, 3), (41, 4); \
INSERT INTO loose VALUES (11, 1), (21, 2), (31, 3), (41, 4); \
INSERT INTO grandchild VALUES (111, 11), (211, 21), (311, 31), (411, 41)";
const NAMES: [&str; 4] = ["shop.parent", "shop.child", "shop.loose", "shop.grandchild"];

/// What each site does by itself reaches the other once: a target that cascaded too would stumble over rows
/// that are gone, or send changes of its own back.
async fn cascaded_rows_arrive(consistency: &str, at_bj: &str) {
    let channels = format!("{BOTH_WAYS}consistency = \"{consistency}\"\n");
    let Pair { sh, bj, deployment } = Pair::servers_of([Flavour::MySql; 2], TABLES, "", &channels).await;
    if !at_bj.is_empty() {
        bj.execute(at_bj).await;
    }
    let mut pair = Pair { sh, bj, deployment };
    pair.deployment.start_all().await;
    let (status, out, err) =
        run_program(&["check", "--config", &pair.deployment.config().display().to_string()]);
    assert_eq!((status, out.contains("foreign key")), (Some(0), false), "{out}{err}");

    pair.sh
        .execute("USE shop; DELETE FROM parent WHERE id = 1; UPDATE parent SET id = 20 WHERE id = 2")
        .await;
    pair.bj.execute("USE shop; DELETE FROM parent WHERE id = 3").await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT id FROM shop.parent ORDER BY id", &["4", "20"]).await;
        wait_rows(server, "SELECT id, p FROM shop.child ORDER BY id", &["21|20", "41|4"]).await;
        let loose = ["11|NULL", "21|20", "31|NULL", "41|4"];
        wait_rows(server, "SELECT id, p FROM shop.loose ORDER BY id", &loose).await;
        wait_rows(server, "SELECT id FROM shop.grandchild ORDER BY id", &["211", "411"]).await;
    }
    // The rows of the other site have the same fate here as its own.
    pair.sh.execute("DELETE FROM shop.parent WHERE id = 4").await;
    pair.bj.execute("DELETE FROM shop.parent WHERE id = 20").await;
    for server in [&pair.sh, &pair.bj] {
        for table in ["parent", "child", "grandchild"] {
            wait_rows(server, &format!("SELECT COUNT(*) FROM shop.{table}"), &["0"]).await;
        }
    }
    if at_bj.is_empty() {
        wait_equal(&[&pair.sh, &pair.bj], &NAMES).await;
    }
    for (at, from) in [(BJ, "sh.main"), (SH, "bj.main")] {
        assert_eq!(pair.untroubled(at, from).await.conflicts, 0);
    }
}

#[tokio::test]
async fn rows_that_cascades_change_arrive_by_replay_and_row_by_row() {
    if has_mysql("rows_that_cascades_change_arrive_by_replay_and_row_by_row") {
        cascaded_rows_arrive("transaction", "").await;
        cascaded_rows_arrive("row", "").await;
    }
}

#[tokio::test]
async fn rows_that_cascades_change_arrive_by_sql() {
    if has_mysql("rows_that_cascades_change_arrive_by_sql") {
        let wider = NAMES.map(|table| format!("ALTER TABLE {table} ADD COLUMN own INT DEFAULT 9 FIRST"));
        cascaded_rows_arrive("transaction", &wider.join("; ")).await;
    }
}

#[tokio::test]
async fn two_ways_a_key_that_a_statement_adds_cascades_and_one_that_is_refused_is_named_while_it_is_there() {
    let tables = "CREATE TABLE parent (id INT PRIMARY KEY); CREATE TABLE child (id INT PRIMARY KEY, p INT); \
                  INSERT INTO parent VALUES (1), (2), (3); INSERT INTO child SELECT id, id FROM parent; CREATE DATABASE own; \
                  CREATE TABLE own.t (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES shop.parent (id) ON DELETE CASCADE)";
    let pair = Pair::start(tables, &format!("{BOTH_WAYS}ddl = 'replicate'\n")).await;
    let add =
        "ALTER TABLE shop.child ADD CONSTRAINT up FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE";
    let (drop, children) =
        ("ALTER TABLE shop.child DROP FOREIGN KEY up", "SELECT id FROM shop.child ORDER BY id");
    pair.sh.execute(&format!("{add}; DELETE FROM shop.parent WHERE id = 1")).await;
    wait_rows(&pair.bj, children, &["2", "3"]).await;
    // The direction into sh has not run that statement.
    pair.bj.execute("DELETE FROM shop.parent WHERE id = 2").await;
    wait_rows(&pair.sh, children, &["3"]).await;

    let reason = async |is_there: bool| {
        wait_until(PATIENCE, "the status follows", async || {
            let reason = pair.deployment.direction(BJ, "orders", "sh.main").await?.reason.unwrap_or_default();
            let names_key =
                ["sh.main", "foreign key up", "shop.child"].iter().all(|name| reason.contains(name));
            let is_so = if is_there { names_key } else { reason.is_empty() };
            if is_so { Ok(()) } else { Err(reason) }
        })
        .await
    };
    pair.sh.execute(&format!("{drop}; {add} ON UPDATE SET NULL")).await;
    reason(true).await;
    pair.sh.execute(drop).await;
    reason(false).await;
}
