//! Tests server versions for which no package is available, by imitating them with a proxy
//! (`cluster_tests::disguise`).

use cluster_tests::disguise::{Disguise, MARIADB_12, MARIADB_12_WITH_ENGINE, MYSQL_26};
use cluster_tests::nodes::{run_program, wait_equal};
use cluster_tests::servers::{Flavour, has_mysql};
use weft_core::common::stop::StopCode;

use crate::pair::{BOTH_WAYS, Pair, wait_rows};

/// Two sites whose servers say that they are another version. Other threads than that of the test, which waits for
/// programs, pass on what they say.
async fn disguised(flavour: Flavour, disguise: Disguise) -> Pair {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(40) UNIQUE); CREATE DATABASE played; \
                  CREATE TABLE played.variables (name TEXT, value TEXT)";
    let mut pair = Pair::servers_of([flavour; 2], create, "", BOTH_WAYS).await;
    let config = pair.deployment.config();
    let mut text = std::fs::read_to_string(&config).expect("readable");
    for server in [&pair.sh, &pair.bj] {
        let port = disguise.before(server).await;
        text = text.replace(&server.url(), &format!("mysql://root@127.0.0.1:{port}"));
    }
    std::fs::write(&config, text).expect("writable");
    pair.deployment.start_all().await;
    pair
}

async fn goes_both_ways(pair: &Pair, version: &str) {
    for i in 0..20 {
        pair.sh.execute(&format!("REPLACE INTO shop.t VALUES ({i}, 'sh {i}')")).await;
        pair.bj.execute(&format!("REPLACE INTO shop.t VALUES ({}, 'bj {i}')", i + 10)).await;
    }
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(pair.sh.query::<u64>("SELECT COUNT(*) FROM shop.t").await, [30]);
    let config = pair.deployment.config().display().to_string();
    let (status, out, err) = run_program(&["verify", "--config", &config]);
    assert_eq!(status, Some(0), "{out}{err}");
    let (_, out, err) = run_program(&["check", "--config", &config, "--format", "json"]);
    assert!(!out.contains("unsupported") && !out.contains("\"error\""), "{version}: {out}{err}");
}

/// It was taken for MariaDB, because its number is above 10: no session could be opened.
#[tokio::test(flavor = "multi_thread")]
async fn mysql_26_goes_both_ways() {
    if has_mysql("mysql_26_goes_both_ways") {
        goes_both_ways(&disguised(Flavour::MySql, MYSQL_26).await, "MySQL 26.7").await;
    }
}

/// Its `read_only` is a word, which is equal to 0: capture panicked, and a server that was demoted would have been
/// written by an account that may.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb_12_goes_both_ways_and_is_not_written_while_it_is_read_only() {
    let pair = disguised(Flavour::MariaDb, MARIADB_12).await;
    goes_both_ways(&pair, "MariaDB 12.3").await;

    let written = "SELECT MAX(written) FROM weft.heartbeat";
    let marks = "SELECT MD5(GROUP_CONCAT(HEX(body) ORDER BY shard)) FROM weft.mark";
    pair.bj.execute("SET GLOBAL read_only = ON").await;
    let before = (pair.bj.text(written).await, pair.bj.text(marks).await);
    pair.sh.execute("INSERT INTO shop.t VALUES (100, 'while it is read-only')").await;
    pair.stop(StopCode::ReadOnly, &["bj.main"]).await;
    assert_eq!((pair.bj.text(written).await, pair.bj.text(marks).await), before);
    pair.bj.execute("SET GLOBAL read_only = OFF").await;
    wait_rows(&pair.bj, "SELECT v FROM shop.t WHERE id = 100", &["while it is read-only"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_12_is_not_captured_while_it_keeps_its_binlog_in_innodb() {
    let mut pair = disguised(Flavour::MariaDb, MARIADB_12_WITH_ENGINE).await;
    pair.sh.execute("INSERT INTO played.variables VALUES ('binlog_storage_engine', 'innodb')").await;
    pair.sh.stop().await;
    pair.sh.restart().await;
    pair.stop(StopCode::ServerSetting, &["binlog_storage_engine"]).await;
    pair.sh.execute("DELETE FROM played.variables").await;
    pair.sh.stop().await;
    pair.sh.restart().await;
    goes_both_ways(&pair, "MariaDB 12.3").await;
}
