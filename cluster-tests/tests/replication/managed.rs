//! Tests databases that are not plain self-hosted servers: an account with Amazon RDS's privileges, a Galera
//! cluster, and an SQL proxy.

use cluster_tests::disguise::SQL_PROXY;
use cluster_tests::nodes::{Deployment, run_program, wait_equal};
use cluster_tests::servers::{Flavour, GaleraCluster, Server, ServerOptions};
use cluster_tests::workload::{TABLES, TABLES_SQL, WorkloadWriter};
use cluster_tests::{on_both_flavours, oracle};
use serde_json::Value;
use weft_core::common::stop::StopCode;

use crate::copy::{edit, ended, weft};
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_metric, wait_rows};
use crate::support::finish;

on_both_flavours! {
    the_privileges_of_an_rds_master_user_are_enough
}

/// What Amazon lists for the master user of both engines, under "Master user account privileges".
const RDS_PRIVILEGES: &str = "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX, ALTER, SHOW \
    DATABASES, CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE, REPLICATION CLIENT, REPLICATION SLAVE, CREATE VIEW, SHOW VIEW, \
    CREATE ROUTINE, ALTER ROUTINE, CREATE USER, EVENT, TRIGGER";

/// The account, and two of the tables that RDS keeps in the schema mysql.
fn as_on_rds(flavour: Flavour) -> String {
    let grants = if flavour.is_mariadb() {
        format!("GRANT {RDS_PRIVILEGES} ON *.* TO master@'%'")
    } else {
        // The list also has SET_USER_ID, which MySQL 9 does not know.
        format!(
            "CREATE ROLE rds_superuser_role; GRANT {RDS_PRIVILEGES}, CREATE ROLE, DROP ROLE, APPLICATION_PASSWORD_ADMIN, \
             ROLE_ADMIN, XA_RECOVER_ADMIN ON *.* TO rds_superuser_role; GRANT rds_superuser_role TO master@'%'; SET DEFAULT \
             ROLE ALL TO master@'%'"
        )
    };
    format!(
        "CREATE USER master@'%' IDENTIFIED BY 'p'; {grants}; CREATE TABLE mysql.rds_configuration (name VARCHAR(100) PRIMARY \
         KEY, value VARCHAR(100)); INSERT INTO mysql.rds_configuration VALUES ('binlog retention hours', NULL); CREATE TABLE \
         mysql.rds_heartbeat2 (id INT PRIMARY KEY, value BIGINT)"
    )
}

/// The findings of `weft check`, which must end with this status.
async fn findings(deployment: &Deployment, status: i32) -> Vec<Value> {
    let said = weft(deployment, "check --json", status).await;
    let first = serde_json::Deserializer::from_str(&said).into_iter::<Vec<Value>>().next();
    first.and_then(Result::ok).unwrap_or_else(|| panic!("no findings in {said}"))
}

fn assert_found<'a>(findings: &'a [Value], level: &str, code: &str) -> &'a Value {
    let found = findings.iter().find(|finding| finding["level"] == level && finding["code"] == code);
    found.unwrap_or_else(|| panic!("no {level} {code} in {findings:#?}"))
}

async fn the_privileges_of_an_rds_master_user_are_enough(flavour: Flavour) {
    let channel = format!("{BOTH_WAYS}ddl = 'replicate'\nstart = 'copy'\n");
    let mut pair = Pair::servers_of([flavour; 2], &as_on_rds(flavour), "", &channel).await;
    let fill = "CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(9)); INSERT INTO shop.t VALUES (1, 'a'), (2, 'b'), (3, 'c')";
    pair.sh.execute(fill).await;
    edit(&pair.deployment, "//root@", "//master:p@");
    let found = findings(&pair.deployment, 0).await;
    for (level, code) in [("warning", "grant-replay"), ("warning", "retention"), ("note", "managed")] {
        assert_found(&found, level, code);
    }

    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    ended(deployment).await;
    let all = "SELECT id, v FROM shop.t ORDER BY id";
    wait_rows(bj, all, &["1|a", "2|b", "3|c"]).await;

    // RDS logs its own heartbeat as a statement.
    sh.execute("SET binlog_format = STATEMENT; INSERT INTO mysql.rds_heartbeat2 VALUES (1, 1)").await;
    for to in ["sh.main", "bj.main"] {
        weft(deployment, &format!("channel pause orders --to {to}"), 0).await;
    }
    sh.execute("UPDATE shop.t SET v = 'sh' WHERE id = 1; INSERT INTO shop.t VALUES (4, 'sh')").await;
    bj.execute("UPDATE shop.t SET v = 'bj' WHERE id = 1; DELETE FROM shop.t WHERE id = 2").await;
    for to in ["sh.main", "bj.main"] {
        weft(deployment, &format!("channel resume orders --to {to}"), 0).await;
    }
    for server in [sh, bj] {
        wait_rows(server, "SELECT id FROM shop.t ORDER BY id", &["1", "3", "4"]).await;
        wait_rows(server, "SELECT COUNT(*) > 0 FROM weft.conflict", &["1"]).await;
    }
    wait_equal(&[sh, bj], &["shop.t"]).await;

    sh.execute("ALTER TABLE shop.t ADD n INT NOT NULL DEFAULT 7; INSERT INTO shop.t VALUES (5, 'e', 8)")
        .await;
    wait_rows(bj, "SELECT * FROM shop.t WHERE id = 5", &["5|e|8"]).await;
    bj.execute("CREATE TABLE shop.u (id INT PRIMARY KEY); INSERT INTO shop.u VALUES (1); INSERT INTO shop.t VALUES (6, 'f', 9)")
        .await;
    wait_rows(sh, "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'shop'", &["2"]).await;
    wait_equal(&[sh, bj], &["shop.t", "shop.u"]).await;

    bj.execute("SET sql_log_bin = 0; UPDATE shop.t SET v = 'damaged' WHERE id = 3").await;
    weft(deployment, "verify", 1).await;
    weft(deployment, "repair orders --right sh.main --apply", 0).await;
    weft(deployment, "verify", 0).await;
    assert_eq!(bj.text("SELECT v FROM shop.t WHERE id = 3").await, ["c"]);

    // A trigger that is created later does not fire a second time.
    let trigger = "SET sql_log_bin = 0; CREATE TRIGGER shop.bump BEFORE INSERT ON shop.t FOR EACH ROW SET NEW.n = NEW.n + 1";
    for server in [sh, bj] {
        server.execute(trigger).await;
    }
    assert_found(&findings(deployment, 1).await, "error", "grant-replay");
    sh.execute("INSERT INTO shop.t VALUES (7, 'g', 0)").await;
    pair.stop(StopCode::MissingPrivilege, &["shop.t", "grant-replay"]).await;
    bj.execute("SET sql_log_bin = 0; DROP TRIGGER shop.bump").await;
    wait_rows(bj, "SELECT n FROM shop.t WHERE id = 7", &["1"]).await;

    let config = deployment.config().display().to_string();
    let (status, out, err) = run_program(&["uninstall", "--config", &config, "--instance", "bj.main"]);
    let privilege = if flavour.is_mariadb() { "BINLOG ADMIN" } else { "SESSION_VARIABLES_ADMIN" };
    assert!(status != Some(0) && err.contains(privilege), "{status:?} {out}{err}");
}

/// The instance sh.main with all nodes of the cluster, and bj.main.
fn with_cluster(cluster: &GaleraCluster, bj: &Server, channels: &str) -> Deployment {
    let deployment = Deployment::new(&["sh", "bj"], &[&cluster.nodes[0], bj], "", channels);
    let urls = Vec::from_iter(cluster.nodes.iter().map(Server::url));
    edit(&deployment, &format!("url = \"{}\"", urls[0]), &format!("urls = {urls:?}"));
    deployment
}

#[tokio::test]
async fn a_galera_cluster_loses_the_node_that_is_read_and_nothing_is_lost_or_repeated() {
    let (mut cluster, bj) =
        tokio::join!(GaleraCluster::start(&[11, 13, 14], TABLES_SQL), Server::start(ServerOptions::new(12)));
    bj.execute(TABLES_SQL).await;
    let mut deployment = with_cluster(&cluster, &bj, BOTH_WAYS);
    deployment.start_all().await;
    let servers = cluster.nodes.iter().chain([&bj]);
    let writers = Vec::from_iter(
        servers.zip(1..).map(|(server, number)| WorkloadWriter::start(server, number, u64::from(number))),
    );
    let busy_writers =
        "SELECT COUNT(*) FROM (SELECT 1 FROM shop.log GROUP BY id DIV 10000000 HAVING COUNT(*) > 30) w";
    for server in [&cluster.nodes[2], &bj] {
        wait_rows(server, busy_writers, &["4"]).await;
    }
    assert_eq!(cluster.nodes[1].text("SELECT server_id FROM weft.capture").await, ["11"]);

    cluster.nodes[0].kill9();
    wait_metric(&deployment, SH, "weft_binlog_source_switches_total", |count| count >= 1.0).await;
    let left = [&cluster.nodes[1], &cluster.nodes[2], &bj];
    for (server, id) in left.into_iter().zip(1..) {
        server.execute(&format!("INSERT INTO shop.log VALUES ({id}, 'after the loss')")).await;
    }
    for server in left {
        wait_rows(server, "SELECT COUNT(*) FROM shop.log WHERE id < 10", &["3"]).await;
    }
    let journals = finish(writers).await;
    wait_equal(&left, &TABLES).await;
    for server in left {
        oracle::assert_holds(server, &journals).await;
        oracle::assert_logged_once(server).await;
    }
    weft(&deployment, "verify", 0).await;
}

#[tokio::test]
async fn a_galera_cluster_is_checked_filled_altered_and_repaired() {
    let (cluster, bj) = tokio::join!(
        GaleraCluster::start(&[11, 13], "CREATE DATABASE shop"),
        Server::start(ServerOptions::new(12))
    );
    let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
    bj.execute(
        "CREATE DATABASE shop; CREATE TABLE shop.t (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(9)); \
         INSERT INTO shop.t VALUES (1, 'a'), (2, 'b')",
    )
    .await;
    let channel = "[channels.orders]\nbetween = ['bj.main', 'sh.main']\ntables = ['shop.*']\nddl = 'replicate'\nstart = 'copy'\n";
    let mut deployment = with_cluster(&cluster, &bj, channel);
    let number = |offset: u32| {
        format!("SET GLOBAL auto_increment_increment = 3, GLOBAL auto_increment_offset = {offset}")
    };
    bj.execute(&number(3)).await;
    let found = findings(&deployment, 1).await;
    let fix = assert_found(&found, "error", "auto-increment")["fix"].to_string();
    assert!(fix.contains("wsrep_auto_increment_control"), "{fix}");
    for (node, offset) in [(first, 1), (second, 2)] {
        node.execute(&format!("SET GLOBAL wsrep_auto_increment_control = OFF; {}", number(offset))).await;
    }
    let found = findings(&deployment, 0).await;
    assert_found(&found, "note", "galera");
    assert!(found.iter().all(|finding| finding["code"] != "standby-writable"), "{found:#?}");

    deployment.start_all().await;
    ended(&deployment).await;
    wait_equal(&[first, second, &bj], &["shop.t"]).await;
    second.execute("ALTER TABLE shop.t ADD n INT; INSERT INTO shop.t (v, n) VALUES ('c', 1)").await;
    wait_rows(&bj, "SELECT COUNT(*) FROM shop.t", &["3"]).await;
    bj.execute("ALTER TABLE shop.t ADD m INT; UPDATE shop.t SET m = 2 WHERE id = 1").await;
    wait_rows(second, "SELECT * FROM shop.t WHERE id = 1", &["1|a|NULL|2"]).await;

    bj.execute("SET sql_log_bin = 0; UPDATE shop.t SET v = 'right' WHERE id = 2").await;
    weft(&deployment, "verify", 1).await;
    weft(&deployment, "repair orders --right bj.main --apply", 0).await;
    wait_rows(second, "SELECT v FROM shop.t WHERE id = 2", &["right"]).await;
}

/// The proxy runs on other threads than the test, which waits for programs.
#[tokio::test(flavor = "multi_thread")]
async fn an_sql_proxy_is_recognized_and_works_if_it_passes_sessions_through() {
    let mut pair = Pair::servers("CREATE TABLE t (id INT PRIMARY KEY)", "", BOTH_WAYS).await;
    let port = SQL_PROXY.before(&pair.bj).await;
    edit(&pair.deployment, &pair.bj.url(), &format!("mysql://root@127.0.0.1:{port}"));
    let found = findings(&pair.deployment, 0).await;
    assert_eq!(assert_found(&found, "warning", "sql-proxy")["instance"], "bj.main");
    pair.deployment.start_all().await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
    pair.deployment.kill9(BJ);
    pair.sh.execute("INSERT INTO shop.t VALUES (2)").await;
    pair.bj.execute("INSERT INTO shop.t VALUES (3)").await;
    pair.deployment.start(BJ);
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT id FROM shop.t ORDER BY id", &["1", "2", "3"]).await;
    }
}
