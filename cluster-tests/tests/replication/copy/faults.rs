//! Tests copies during which nodes and servers die, tables are altered, or other sessions hold locks.

use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE, has_small_disks, wait_equal};
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use weft_core::common::stop::StopCode;

use super::{COPY, Churn, USERS, beyond, edit, ended, make_users, one_side, wait_copies, waits_for, weft};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

const RATE: u64 = 1_000;

fn slow(channel: &str) -> String {
    format!("{channel}limit.rows = {RATE}\n")
}

/// Lets the rest go at full speed.
pub(super) async fn hurry(deployment: &Deployment) {
    edit(deployment, "limit.rows", "# limit.rows");
    weft(deployment, "apply", 0).await;
}

async fn durable_servers(rows: u64) -> (Server, Server) {
    let start = |id| Server::start(ServerOptions::new(id).durable());
    let (sh, bj) = tokio::join!(start(11), start(12));
    make_users(&sh, rows).await;
    (sh, bj)
}

#[tokio::test]
async fn a_copy_goes_on_where_it_was_whoever_is_killed() {
    let rounds = if is_quick_profile() { 1 } else { 10 };
    let (mut sh, mut bj) = durable_servers(20_000 * rounds).await;
    let mut deployment = Deployment::new(&["sh", "bj"], &[&sh, &bj], "", &(slow(BOTH_WAYS) + COPY));
    deployment.accept(&["auto-increment"]);
    let (churn, mut rows) = (Churn::start(&sh, 20_000 * rounds), 2 * RATE);
    deployment.start_all().await;
    for turn in 0..4 * rounds {
        rows = beyond(&deployment, rows + RATE / 2).await;
        match turn as usize % 4 {
            node @ (SH | BJ) => {
                deployment.kill9(node);
                deployment.start(node);
            }
            2 => bj.restart().await,
            _ => sh.restart().await,
        }
        let stored: Vec<u64> =
            bj.query("SELECT JSON_VALUE(body, '$.rows_filled') FROM weft.copy WHERE table_name > ''").await;
        assert!(stored[0] + 2 * RATE >= rows, "it had {rows} rows, and continues after {stored:?}");
    }
    beyond(&deployment, rows + RATE / 2).await;
    hurry(&deployment).await;
    assert_eq!(ended(&deployment).await["tables"][0]["rows_compared"], 0);
    churn.finish().await;
    weft(&deployment, "verify", 0).await;
}

#[tokio::test]
async fn another_node_goes_on_where_one_is_gone_or_its_disk_is_full() {
    if !has_small_disks("a copy with three nodes a site") {
        return;
    }
    let (sh, bj) = &durable_servers(25_000).await;
    let small = "buffer = '256MiB'\nsegment = '1MiB'";
    let mut deployment = Deployment::clustered(&["sh", "bj"], 3, &[sh, bj], small, &(slow(BOTH_WAYS) + COPY));
    deployment.accept(&["auto-increment"]);
    (0..6).for_each(|node| deployment.start_on_small_disk(node, 400));
    let churn = Churn::start(sh, 25_000);
    let serving = async |deployment: &Deployment, to: &str| {
        wait_until(PATIENCE, "a node serves it", async || {
            let channels = deployment.status(SH).await?.channels;
            let serves = |node: &String| channels.iter().any(|one| one.to == to && one.node == *node);
            deployment
                .sites
                .iter()
                .position(|place| serves(&place.node))
                .ok_or_else(|| format!("{channels:?}"))
        })
        .await
    };
    let rows = beyond(&deployment, RATE).await;
    let victim = serving(&deployment, "bj.main").await;
    deployment.kill9(victim);
    beyond(&deployment, rows + RATE).await;

    let victim = serving(&deployment, "sh.main").await;
    let _full = deployment.fill_disk(victim);
    // More than the segment that is open has room for.
    let large = "CREATE TABLE shop.large (id INT PRIMARY KEY, v LONGBLOB)";
    bj.execute(large).await;
    sh.execute(&format!("{large}; INSERT INTO shop.large VALUES (1, REPEAT('x', 3000000))")).await;
    churn.finish().await;
    ended(&deployment).await;
    wait_equal(&[sh, bj], &["shop.users", "shop.large"]).await;
    assert_ne!(serving(&deployment, "sh.main").await, victim);
}

/// The target's replica lacks the last chunks.
#[tokio::test]
async fn a_replica_is_promoted_at_either_side() {
    let mut pair = one_side(Flavour::MariaDb, &slow(ONE_WAY), 20_000).await;
    let start = |id, domain| Server::start(ServerOptions::new(id).gtid_domain(domain).arg("--read-only=ON"));
    let (next_sh, next_bj) = tokio::join!(start(21, 11), start(22, 12));
    for (replica, primary) in [(&next_sh, &pair.sh), (&next_bj, &pair.bj)] {
        crate::switch::replicate(replica, primary).await;
        edit(
            &pair.deployment,
            &format!("url = {:?}", primary.url()),
            &format!("urls = {:?}", [primary.url(), replica.url()]),
        );
    }
    let promote = "STOP SLAVE; RESET SLAVE ALL; SET GLOBAL read_only = OFF";
    let churn = Churn::start(&pair.sh, 20_000);
    pair.deployment.start_all().await;
    let rows = beyond(&pair.deployment, RATE).await;
    next_bj.execute("STOP SLAVE").await;
    let rows = beyond(&pair.deployment, rows + RATE).await;
    pair.bj.kill9();
    next_bj.execute(promote).await;
    let rows = beyond(&pair.deployment, rows + RATE).await;

    churn.finish().await;
    pair.sh.execute("SET GLOBAL read_only = ON").await;
    waits_for(&pair.deployment, "read-only").await;
    wait_rows(&next_sh, "SELECT @@gtid_slave_pos", &[&pair.sh.text("SELECT @@gtid_binlog_pos").await[0]])
        .await;
    next_sh.execute(promote).await;
    let churn = Churn::start(&next_sh, 20_000);
    beyond(&pair.deployment, rows + 2 * RATE).await;
    hurry(&pair.deployment).await;
    assert_eq!(ended(&pair.deployment).await["tables"][0]["rows_compared"], 0);
    churn.finish().await;
    wait_equal(&[&next_sh, &next_bj], &["shop.users"]).await;
}

#[tokio::test]
async fn tables_are_altered_truncated_and_dropped_under_their_copy() {
    let mut pair = one_side(Flavour::MariaDb, &slow(ONE_WAY), 20_000).await;
    pair.sh.execute("USE shop; CREATE TABLE other LIKE users; INSERT INTO other SELECT * FROM users").await;
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    let at_both = async |statement: &str| {
        sh.execute(statement).await;
        pair.stop(StopCode::DdlNotReplicated, &[statement]).await;
        bj.execute(statement).await;
    };
    beyond(deployment, RATE / 2).await;
    at_both("DROP TABLE `shop`.`other`").await;
    let has_one_table = |all: &[Value]| all[0]["tables"].as_array().is_some_and(|tables| tables.len() == 1);
    wait_copies(deployment, "the dropped table is forgotten", has_one_table).await;

    // The rows are in another order from then on.
    let alter = "ALTER TABLE shop.users MODIFY id VARCHAR(9), ADD w INT DEFAULT 7";
    sh.execute(&format!("{alter}; SET sql_log_bin = 0; UPDATE shop.users SET w = 8 WHERE id = '13000'"))
        .await;
    waits_for(deployment, "continues automatically").await;
    bj.execute(alter).await;
    wait_rows(bj, "SELECT w FROM shop.users WHERE id = '13000'", &["8"]).await;
    bj.execute("TRUNCATE shop.users").await;
    hurry(deployment).await;
    ended(deployment).await;
    weft(deployment, "verify", 0).await;

    edit(deployment, "# limit.rows", "limit.rows");
    weft(deployment, "apply", 0).await;
    weft(deployment, "copy start orders --to bj.main --anew", 0).await;
    waits_for(deployment, "\"copying\"").await;
    at_both("TRUNCATE TABLE `shop`.`users`").await;
    sh.execute("INSERT INTO shop.users (id, v) VALUES (1, 'new'), (9, 'new')").await;
    ended(deployment).await;
    wait_rows(bj, "SELECT v FROM shop.users", &["new", "new"]).await;
}

#[tokio::test]
async fn a_long_transaction_at_the_target_holds_up_the_copy_of_its_table_alone() {
    let mut pair = one_side(Flavour::MariaDb, BOTH_WAYS, 1_000).await;
    pair.sh.execute("CREATE TABLE shop.other (id INT PRIMARY KEY) SELECT 1 id").await;
    pair.bj.execute(USERS).await;
    let mut session = pair.bj.conn().await;
    session.query_drop("BEGIN; INSERT INTO shop.users VALUES (500, 'bj', NULL)").await.expect("it is free");
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    waits_for(deployment, "another session holds locks at the target").await;
    sh.execute("INSERT INTO shop.other VALUES (2)").await;
    wait_rows(bj, "SELECT id FROM shop.other", &["1", "2"]).await;
    session.query_drop("COMMIT").await.expect("nobody has ended it");
    ended(deployment).await;
    for server in [sh, bj] {
        wait_rows(server, "SELECT COUNT(*), SUM(v = 'bj') FROM shop.users", &["1000|1"]).await;
    }
}

/// A script may start a copy right after `weft apply`, while the nodes are still restarting their work.
#[tokio::test]
async fn an_order_waits_for_a_node_and_a_capture_that_are_just_beginning() {
    let mut pair = one_side(Flavour::MariaDb, ONE_WAY, 10).await;
    pair.deployment.start_all().await;
    ended(&pair.deployment).await;
    pair.deployment.kill9(SH);
    let mut session = pair.sh.conn().await;
    session.query_drop("LOCK TABLES weft.start WRITE").await.expect("it is free");
    pair.deployment.start(SH);
    let Pair { bj, deployment, .. } = &pair;
    bj.execute("TRUNCATE shop.users").await;
    let answers = async || {
        let answer = deployment.client.get(format!("{}/v1/copies", deployment.admin_url(SH))).send().await;
        answer.map(drop).map_err(|error| error.to_string())
    };
    wait_until(PATIENCE, "the node at sh answers", answers).await;
    tokio::join!(weft(deployment, "copy start orders --to bj.main", 0), async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        session.query_drop("UNLOCK TABLES").await.expect("nobody has ended it");
    });
    wait_rows(bj, "SELECT COUNT(*) FROM shop.users", &["10"]).await;
}
