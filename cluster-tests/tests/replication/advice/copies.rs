//! Tests the advice for tables and servers that a copy cannot read until they are changed.

use cluster_tests::servers::{Flavour, has_mysql};

use crate::copy::{ended, waits_for, weft};
use crate::pair::{ONE_WAY, Pair};

/// The one row that is `made` at the source waits with these words, until that is `typed` there.
async fn copy_past(flavour: Flavour, made: &str, words: &str, typed: &str) {
    let mut pair = Pair::bare([flavour; 2], &format!("{ONE_WAY}start = 'copy'\n")).await;
    pair.sh.execute(&format!("CREATE DATABASE shop; USE shop; {made}")).await;
    pair.deployment.accept(&["copy-refused"]);
    pair.deployment.start_all().await;
    waits_for(&pair.deployment, words).await;
    pair.sh.execute(typed).await;
    assert_eq!(ended(&pair.deployment).await["rows"], 1);
    weft(&pair.deployment, "verify", 0).await;
}

#[tokio::test]
async fn a_table_with_times_of_old_servers_is_copied_once_it_is_rebuilt() {
    let made = "SET GLOBAL mysql56_temporal_format = OFF; CREATE TABLE t (id INT PRIMARY KEY, at DATETIME(3), y YEAR(2)); \
                SET GLOBAL mysql56_temporal_format = ON; INSERT INTO t VALUES (1, NOW(3), 99)";
    copy_past(
        Flavour::MariaDb,
        made,
        "change any YEAR(2) to YEAR(4)",
        "ALTER TABLE shop.t MODIFY y YEAR(4), FORCE",
    )
    .await;
}

#[tokio::test]
async fn a_value_that_no_packet_holds_is_copied_once_they_are_larger() {
    let made = "CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT); INSERT INTO t VALUES (1, REPEAT('x', 5000000)); \
                SET GLOBAL max_allowed_packet = 4194304";
    copy_past(Flavour::MariaDb, made, "max_allowed_packet", "SET GLOBAL max_allowed_packet = 67108864").await;
}

#[tokio::test]
async fn a_mysql_server_is_copied_once_it_commits_in_order() {
    if has_mysql("a_mysql_server_is_copied_once_it_commits_in_order") {
        let made = "CREATE TABLE t (id INT PRIMARY KEY) SELECT 1 id; SET GLOBAL binlog_order_commits = OFF";
        let advised = "SET GLOBAL binlog_order_commits = ON";
        copy_past(Flavour::MySql, made, advised, advised).await;
    }
}
