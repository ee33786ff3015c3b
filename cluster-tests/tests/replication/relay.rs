//! Tests chains and stars, in which sites without a common channel exchange changes through a middle site.

use std::time::Duration;

use cluster_tests::nodes::{Deployment, wait_equal};
use cluster_tests::oracle;
use cluster_tests::servers::{Flavour, Server, ServerOptions, has_mysql};
use cluster_tests::wait::wait_until;
use cluster_tests::workload::{TABLES_SQL, WorkloadWriter};

use crate::mesh::{SITES, assert_alike};
use crate::pair::wait_rows;
use crate::support::finish;

/// Places of the middle site and of one of the outer ones.
const MIDDLE: usize = 1;
pub const FAR: usize = 2;

pub fn channel(a: &str, b: &str) -> String {
    format!("[channels.{a}-{b}]\nbetween = [\"{a}.main\", \"{b}.main\"]\ntables = [\"shop.*\"]\n")
}

pub fn chain() -> String {
    [channel("sh", "bj"), channel("bj", "gz")].concat()
}

pub async fn servers(flavours: [Flavour; 3], create: &str) -> [Server; 3] {
    let start = |at: usize| Server::start(ServerOptions::of(flavours[at], 11 + at as u32).durable());
    let (sh, bj, gz) = tokio::join!(start(0), start(1), start(2));
    for server in [&sh, &bj, &gz] {
        server.execute(create).await;
    }
    [sh, bj, gz]
}

pub async fn wait_quiet(servers: &[&Server]) {
    let only_heartbeats = ["weft.heartbeat".to_owned()].into();
    let quiet = async || {
        let mut from = Vec::new();
        for server in servers {
            from.push(server.binlog_position().await);
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        for (server, from) in servers.iter().zip(from) {
            let seen = oracle::tables_since(server, from).await;
            if seen != only_heartbeats {
                return Err(format!("{seen:?}"));
            }
        }
        Ok(())
    };
    wait_until(Duration::from_secs(30), "only heartbeats are written", quiet).await;
}

#[tokio::test]
async fn three_sites_in_a_chain_end_identical_though_node_and_server_of_the_middle_are_killed() {
    let mut servers = servers([Flavour::MariaDb; 3], TABLES_SQL).await;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    let writers =
        servers.iter().zip(1..).map(|(server, n)| WorkloadWriter::start(server, n, u64::from(n))).collect();
    let pause = || tokio::time::sleep(Duration::from_millis(1_200));
    for _ in 0..2 {
        pause().await;
        deployment.kill9(MIDDLE);
        tokio::time::sleep(Duration::from_millis(200)).await;
        deployment.start(MIDDLE);
    }
    pause().await;
    servers[MIDDLE].kill9();
    servers[MIDDLE].restart().await;
    pause().await;
    let journals = finish(writers).await;
    let servers = servers.each_ref();
    assert_alike(&deployment, &servers, &journals).await;
    wait_quiet(&servers).await;
}

/// The middle has already what the near end makes of its rows, so its binlog has no event of that; the far
/// end has something newer than the middle's change and older than the near end's.
async fn what_the_middle_has_already_reaches_the_far_end(flavours: [Flavour; 3]) {
    // The flavours describe the signs of columns differently, where one is a YEAR.
    let create = "CREATE SCHEMA shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(20), w INT, \
                  y YEAR DEFAULT 2024, n INT DEFAULT -5, u INT UNSIGNED DEFAULT 4000000000, UNIQUE (w)); \
                  INSERT INTO shop.t (id, v, w) VALUES (1, 'old', 1), (2, 'old', 2), (3, 'old', 3)";
    let servers = servers(flavours, create).await;
    let [sh, bj, gz] = &servers;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    // Nothing passes while the nodes of the middle and the far end are away.
    deployment.kill9(MIDDLE);
    deployment.kill9(FAR);
    // MariaDB's times are whole seconds: what comes later must be one later.
    let next_second = || tokio::time::sleep(Duration::from_millis(1_100));
    let same = "BEGIN; UPDATE shop.t SET v = 'new' WHERE id = 1; DELETE FROM shop.t WHERE id = 2;";
    bj.execute(&format!("{same} COMMIT")).await;
    next_second().await;
    gz.execute("UPDATE shop.t SET v = 'far' WHERE id < 3").await;
    next_second().await;
    sh.execute(&format!("{same} INSERT INTO shop.t (id, v, w) VALUES (4, 'near', 4); COMMIT")).await;
    deployment.start(MIDDLE);
    wait_rows(bj, "SELECT v FROM shop.t WHERE id = 4", &["near"]).await;
    deployment.start(FAR);
    wait_rows(gz, "SELECT id, v FROM shop.t ORDER BY id", &["1|new", "3|old", "4|near"]).await;
    // And back, with the unique values of rows that the far end gave up.
    gz.execute("UPDATE shop.t SET w = 2, v = 'back' WHERE id = 3").await;
    let rest = "2024|-5|4000000000";
    let expected = ["1|new|1", "3|back|2", "4|near|4"].map(|row| format!("{row}|{rest}"));
    for server in &servers {
        wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &expected.each_ref().map(String::as_str)).await;
    }
    wait_quiet(&servers.each_ref()).await;
}

#[tokio::test]
async fn a_change_that_the_middle_has_already_reaches_the_far_end() {
    what_the_middle_has_already_reaches_the_far_end([Flavour::MariaDb; 3]).await;
}

#[tokio::test]
async fn a_change_that_the_middle_has_already_reaches_the_far_end_on_mysql() {
    if has_mysql("a_change_that_the_middle_has_already_reaches_the_far_end_on_mysql") {
        what_the_middle_has_already_reaches_the_far_end([Flavour::MySql; 3]).await;
    }
}

#[tokio::test]
async fn a_change_that_a_middle_of_the_other_flavour_has_already_reaches_the_far_end() {
    if has_mysql("a_change_that_a_middle_of_the_other_flavour_has_already_reaches_the_far_end") {
        let flavours = [Flavour::MariaDb, Flavour::MySql, Flavour::MariaDb];
        what_the_middle_has_already_reaches_the_far_end(flavours).await;
    }
}

/// The near end is of another flavour than the two behind it, which hand rows to each other as they are.
#[tokio::test]
async fn a_change_from_the_other_flavour_that_the_middle_has_already_reaches_the_far_end() {
    if has_mysql("a_change_from_the_other_flavour_that_the_middle_has_already_reaches_the_far_end") {
        let flavours = [Flavour::MariaDb, Flavour::MySql, Flavour::MySql];
        what_the_middle_has_already_reaches_the_far_end(flavours).await;
    }
}

/// MySQL makes of a document's text what it was already, and logs nothing; the far end keeps texts.
#[tokio::test]
async fn a_document_that_is_the_same_to_a_middle_of_the_other_flavour_reaches_the_far_end() {
    if !has_mysql("a_document_that_is_the_same_to_a_middle_of_the_other_flavour_reaches_the_far_end") {
        return;
    }
    let create = "CREATE SCHEMA shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v INT, j JSON); \
                  INSERT INTO shop.t VALUES (1, 0, '{\"a\":1}')";
    let servers = servers([Flavour::MariaDb, Flavour::MySql, Flavour::MariaDb], create).await;
    let [sh, bj, gz] = &servers;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    sh.execute("UPDATE shop.t SET v = 1").await;
    wait_rows(gz, "SELECT v, j FROM shop.t", &[r#"1|{"a": 1}"#]).await;
    sh.execute(r#"UPDATE shop.t SET j = '{"a":   1}'"#).await;
    wait_rows(gz, "SELECT v, j FROM shop.t", &[r#"1|{"a":   1}"#]).await;
    wait_rows(bj, "SELECT v, j FROM shop.t", &[r#"1|{"a": 1}"#]).await;
    wait_quiet(&servers.each_ref()).await;
}

#[tokio::test]
async fn four_sites_in_a_star_end_identical_though_the_node_of_its_centre_is_killed() {
    let start = |id| Server::start(ServerOptions::new(id).durable());
    let (sh, bj, gz, hk) = tokio::join!(start(11), start(12), start(13), start(14));
    let servers = [&sh, &bj, &gz, &hk];
    for server in servers {
        server.execute(TABLES_SQL).await;
    }
    let ray = |site| channel("sh", site);
    let mut deployment =
        Deployment::new(&["sh", "bj", "gz", "hk"], &servers, "", &["bj", "gz", "hk"].map(ray).concat());
    deployment.start_all().await;
    let writers =
        servers.iter().zip(1..).map(|(server, n)| WorkloadWriter::start(server, n, u64::from(n))).collect();
    for centre in [0, 0] {
        tokio::time::sleep(Duration::from_millis(1_000)).await;
        deployment.kill9(centre);
        tokio::time::sleep(Duration::from_millis(200)).await;
        deployment.start(centre);
    }
    let journals = finish(writers).await;
    assert_alike(&deployment, &servers, &journals).await;
    wait_quiet(&servers).await;
}

/// Both ends insert rows with one unique value: the newer one stays, everywhere, and the other is gone.
#[tokio::test]
async fn both_ends_agree_on_who_keeps_a_unique_value() {
    let create = "CREATE SCHEMA shop; CREATE TABLE shop.t (id INT PRIMARY KEY, w INT, UNIQUE (w))";
    let servers = servers([Flavour::MariaDb; 3], create).await;
    let [sh, _, gz] = &servers;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    deployment.kill9(MIDDLE);
    gz.execute("SET timestamp = UNIX_TIMESTAMP() - 20; INSERT INTO shop.t VALUES (1, 7), (2, 8)").await;
    sh.execute("SET timestamp = UNIX_TIMESTAMP() - 10; INSERT INTO shop.t VALUES (3, 7)").await;
    deployment.start(MIDDLE);
    for server in &servers {
        wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &["2|8", "3|7"]).await;
    }
    wait_equal(&servers.each_ref(), &["shop.t"]).await;
    wait_quiet(&servers.each_ref()).await;
}

/// The middle has deleted the rows itself, so its marks carry the deletes on. Sent together they broke the connection.
#[tokio::test]
async fn changes_that_leave_no_event_at_the_middle_may_be_more_than_a_packet_together() {
    let create = "SET GLOBAL max_allowed_packet = 4 << 20; CREATE SCHEMA shop; USE shop; \
                  CREATE TABLE t (id INT PRIMARY KEY, a LONGTEXT); \
                  INSERT INTO t SELECT seq, REPEAT('x', 900000) FROM seq_1_to_12";
    let servers = servers([Flavour::MariaDb; 3], create).await;
    let [sh, bj, gz] = &servers;
    let channels = [channel("sh", "bj"), "shards = 1\n".to_owned(), channel("bj", "gz")].concat();
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &channels);
    deployment.start_all().await;
    deployment.kill9(MIDDLE);
    bj.execute("SET sql_log_bin = 0; DELETE FROM shop.t").await;
    sh.execute(&(1..=12).map(|id| format!("DELETE FROM shop.t WHERE id = {id};")).collect::<String>()).await;
    deployment.start(MIDDLE);
    wait_rows(gz, "SELECT COUNT(*) FROM shop.t", &["0"]).await;
    assert!(!deployment.log(MIDDLE).contains("lost the connection to the target"));
}

/// The first row was evicted for a value that it had given up long since.
#[tokio::test]
async fn a_unique_value_that_a_row_had_between_two_transactions_costs_no_row_along_a_chain() {
    let create = "CREATE SCHEMA shop; CREATE TABLE shop.t (id INT PRIMARY KEY, w INT, UNIQUE (w))";
    for flavour in [Flavour::MariaDb, Flavour::MySql] {
        if !flavour.is_there("a unique value between two transactions, along a chain") {
            continue;
        }
        let servers = servers([flavour; 3], create).await;
        let [sh, bj, gz] = &servers;
        let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
        deployment.start_all().await;
        (0..3).for_each(|node| deployment.kill9(node));
        sh.execute("INSERT INTO shop.t VALUES (1, 10), (3, 30); UPDATE shop.t SET w = w + 3").await;
        // Versions have whole seconds, so the next write must be in a later second.
        tokio::time::sleep(Duration::from_secs(2)).await;
        bj.execute("INSERT INTO shop.t VALUES (2, 10)").await;
        gz.execute("INSERT INTO shop.t VALUES (4, 30)").await;
        deployment.start_all().await;
        for server in &servers {
            wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &["1|13", "2|10", "3|33", "4|30"]).await;
        }
    }
}

/// The near end's change is of a column that the middle has given up, so that it leaves no event there. The far end once
/// took its value for one of the column that has the name now.
async fn a_value_stays_out_of_the_column_that_has_its_name_by_now(flavours: [Flavour; 3]) {
    let create = "CREATE SCHEMA shop; CREATE TABLE shop.t (id INT PRIMARY KEY, a INT, b INT); \
                  INSERT INTO shop.t VALUES (1, 1, 1)";
    let servers = servers(flavours, create).await;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    let alter = "ALTER TABLE shop.t DROP a, RENAME COLUMN b TO c; ALTER TABLE shop.t ADD a INT DEFAULT 7, ADD b INT DEFAULT 8";
    for server in &servers[MIDDLE..] {
        server.execute(alter).await;
    }
    servers[0]
        .execute(&format!("UPDATE shop.t SET a = 2; {alter}; INSERT INTO shop.t (id) VALUES (2)"))
        .await;
    for server in &servers {
        wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &["1|1|7|8", "2|NULL|7|8"]).await;
    }
    wait_quiet(&servers.each_ref()).await;
    assert_eq!(servers[FAR].text("SELECT * FROM shop.t WHERE id = 1").await, ["1|1|7|8"]);
}

#[tokio::test]
async fn a_value_that_the_middle_has_no_column_for_goes_no_further() {
    a_value_stays_out_of_the_column_that_has_its_name_by_now([Flavour::MariaDb; 3]).await;
}

#[tokio::test]
async fn a_value_that_the_middle_has_no_column_for_goes_no_further_on_mysql() {
    if has_mysql("a_value_that_the_middle_has_no_column_for_goes_no_further_on_mysql") {
        a_value_stays_out_of_the_column_that_has_its_name_by_now([Flavour::MySql; 3]).await;
    }
}

/// Both ends keep their value of the column that the middle has dropped, and write it again. The column that the near end alone
/// has says nothing.
#[tokio::test]
async fn ends_with_columns_that_the_middle_lacks_go_on_come_to_rest_and_have_no_conflict() {
    let create = "CREATE SCHEMA shop; USE shop; CREATE TABLE t (id INT PRIMARY KEY, n INT, a INT); CREATE TABLE u LIKE t; \
                  INSERT INTO t VALUES (1, 1, 1); INSERT INTO u VALUES (1, 1, 1)";
    let servers = servers([Flavour::MariaDb; 3], create).await;
    let [sh, bj, gz] = &servers;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    bj.execute("ALTER TABLE shop.t DROP a; UPDATE shop.t SET n = 2").await;
    sh.execute(
        "USE shop; ALTER TABLE u ADD b INT DEFAULT 7; BEGIN; UPDATE u SET n = 2; UPDATE u SET n = 1; COMMIT",
    )
    .await;
    wait_quiet(&servers.each_ref()).await;
    sh.execute("UPDATE shop.u SET n = 3").await;
    for end in [gz, sh] {
        wait_rows(end, "SELECT t.n, t.a, u.n FROM shop.t, shop.u", &["2|1|3"]).await;
        assert_eq!(end.text("SELECT verdict FROM weft.conflict").await, [""; 0]);
    }
}
