//! Tests database crashes and replica promotions at sites with several nodes.

use std::time::Duration;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::wait::wait_until;

use crate::support::{Cluster, report, rounds};

#[tokio::test]
async fn a_database_that_was_killed_gets_everything_once_it_is_back() {
    let mut cluster = Cluster::start().await;
    cluster.write(51);
    let mut times = Vec::new();
    for site in (0..2).cycle().take(2 * rounds()) {
        cluster.arrival().await;
        cluster.servers[site].kill9();
        tokio::time::sleep(Duration::from_secs(3)).await;
        cluster.servers[site].restart().await;
        times.push(cluster.arrival().await);
    }
    report("a database killed, from its return on", times);
    cluster.assert_whole().await;
}

/// Neither may write to a read-only server, as root may.
const ACCOUNTS: &str = "CREATE USER weft@'%'; CREATE USER app@'%'; \
    GRANT REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY, BINLOG ADMIN, SLAVE MONITOR ON *.* TO weft@'%'; \
    GRANT ALL ON weft.* TO weft@'%'; GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO weft@'%'; \
    GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO app@'%'";

#[tokio::test]
async fn a_replica_that_is_promoted_goes_on_for_its_dead_primary() {
    let mut cluster = Cluster::prepare("").await;
    let replica = Server::start(ServerOptions::new(13).gtid_domain(11).arg("--read-only=ON")).await;
    for server in &cluster.servers {
        server.execute(ACCOUNTS).await;
    }
    let primary = &cluster.servers[0];
    let follow = format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {}, MASTER_USER = 'root', \
         MASTER_USE_GTID = slave_pos; START SLAVE",
        primary.port()
    );
    replica.execute(&follow).await;
    let config = std::fs::read_to_string(cluster.deployment.config()).expect("readable");
    let both = format!("urls = [\"{}\", \"{}\"]", primary.url(), replica.url());
    let config = config.replace(&format!("url = \"{}\"", primary.url()), &both).replace("root@", "weft@");
    std::fs::write(cluster.deployment.config(), config).expect("writable");
    cluster.deployment.start_all().await;

    cluster.write_as("app", 61);
    cluster.arrival().await;
    cluster.servers[0].execute("SET GLOBAL read_only = ON").await;
    wait_replicated(&cluster.servers[0], &replica).await;
    let mut primary = std::mem::replace(&mut cluster.servers[0], replica);
    primary.kill9();
    cluster.servers[0].execute("STOP SLAVE; RESET SLAVE ALL; SET GLOBAL read_only = OFF").await;
    let took = cluster.arrival().await;
    cluster.write_as("app", 63);
    cluster.arrival().await;
    report("a primary killed, from the promotion of its replica on", vec![took]);
    cluster.assert_whole().await;
}

/// Waits until the replica has everything that the primary logged, and nothing more comes.
async fn wait_replicated(primary: &Server, replica: &Server) {
    let look = async || {
        let before = primary.text("SELECT @@gtid_binlog_pos").await;
        let there = replica.text("SELECT @@gtid_slave_pos").await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        let now = primary.text("SELECT @@gtid_binlog_pos").await;
        if before == now && now == there { Ok(()) } else { Err(format!("{before:?} {now:?} {there:?}")) }
    };
    wait_until(PATIENCE, "the replica has everything", look).await;
}
