//! Tests the continuous comparison, which finds differing rows in the background.

mod marks;

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use weft_actors::status::VerifyStatus;

use super::support::{Application, ONE_WAY, TABLES, assert_goes_on, both, weft};
use crate::mesh::{SITES, mesh};
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, insert_many, wait_metric, wait_rows};
use crate::repair::assert_says;
use crate::switch::replicate;

async fn wait_found(deployment: &Deployment, what: &str, is: impl Fn(&VerifyStatus) -> bool) -> VerifyStatus {
    wait_until(PATIENCE, what, async || {
        let mut channels = deployment.status(SH).await?.channels;
        channels.retain(|one| ["orders", "sh-bj"].contains(&&*one.name));
        let found = channels.into_iter().find_map(|one| one.verify);
        found.clone().filter(&is).ok_or(format!("{found:?}"))
    })
    .await
}

#[tokio::test]
async fn rows_that_are_changed_without_a_log_at_one_of_three_sites_are_found_under_load_and_repaired() {
    let start = |id| Server::start(ServerOptions::new(id));
    let servers: [Server; 3] = tokio::join!(start(11), start(12), start(13)).into();
    let rows = insert_many(Flavour::MariaDb, "t", "seq, seq", 3_000);
    for server in &servers {
        server.execute(&format!("CREATE DATABASE shop; USE shop; {TABLES}; {rows}")).await;
    }
    let channels = mesh().replacen("tables =", "verify = { load = '50%', every = '8s' }\ntables =", 1);
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &channels);
    deployment.start_all().await;
    let applications = servers.each_ref().map(|server| Application::start(server, &["t", "free"]));
    let first = wait_found(&deployment, "a whole round", |found| found.equal_ms.is_some()).await;
    assert_eq!((first.tables, first.different), (2, 0), "what is under way is no difference");
    assert!(first.round_rows > Some(3_000) && first.round_ms.is_some(), "{first:?}");

    servers[2].execute("SET sql_log_bin = 0; USE shop; UPDATE t SET v = 0 WHERE id = 1; DELETE FROM t WHERE id = 2000; INSERT INTO t VALUES (4000, 0)").await;
    wait_found(&deployment, "the differences", |found| (found.different, found.tables_unequal) == (3, 1))
        .await;
    wait_metric(
        &deployment,
        BJ,
        "weft_verify_table_different_keys{channel=\"sh-bj\",table=\"shop.t\"}",
        |keys| keys == 3.0,
    )
    .await;
    assert_says(
        &weft(&deployment, "status", 0).await,
        &["sh-bj: 1 of 2 tables not found equal, 3 different keys", "one pass over"],
    );
    assert_says(
        &weft(&deployment, "status --tables", 0).await,
        &["shop.free", "weft repair sh-bj --table shop.t\n"],
    );
    assert_says(
        &weft(&deployment, "repair sh-bj --table shop.t", 1).await,
        &["(id = 1)", "(id = 2000)", "(id = 4000)"],
    );
    weft(&deployment, "repair sh-bj --table shop.t --right sh.main --apply", 0).await;
    wait_found(&deployment, "equal tables", |found| {
        found.tables_unequal == 0 && found.equal_ms > first.equal_ms
    })
    .await;
    for application in applications {
        application.finish(&servers.each_ref()).await;
    }
}

#[tokio::test]
async fn a_round_that_is_too_slow_says_which_load_it_needs_and_goes_on_where_it_was() {
    let create = format!(
        "CREATE TABLE t (id INT PRIMARY KEY, v INT); {}",
        insert_many(Flavour::MariaDb, "t", "seq, seq", 120_000)
    );
    let mut pair =
        Pair::start(&create, &format!("{ONE_WAY}verify = {{ load = '1%', every = '1s' }}\n")).await;
    wait_found(&pair.deployment, "a forecast", |found| {
        found.load_needed > Some(1) && found.compared_ms.is_none()
    })
    .await;
    assert_says(
        &weft(&pair.deployment, "status", 0).await,
        &["longer than verify.every, which would require load ="],
    );
    let walked = "SELECT JSON_VALUE(body, '$.walk.rows') >= 100000 OR JSON_VALUE(body, '$.round') > 0 FROM weft.verify";
    pair.deployment.kill9(BJ);
    pair.bj.execute("DELETE FROM shop.t WHERE id = 1").await;
    pair.deployment.start(BJ);
    wait_rows(&pair.bj, walked, &["1"]).await;
    assert_eq!(
        pair.bj.text("SELECT JSON_VALUE(body, '$.walk.different') FROM weft.verify").await,
        ["0"],
        "it began anew"
    );
}

#[tokio::test]
async fn rows_that_met_are_looked_at_before_their_turn_whatever_their_key() {
    let create = format!(
        "{TABLES}; ALTER TABLE t ADD b BINARY(3) DEFAULT X'FF', ADD w VARBINARY(3) DEFAULT X'FF00', \
         ADD u UUID DEFAULT '123e4567-e89b-12d3-a456-426614174000', ADD i INET6 DEFAULT '2001:db8::', \
         ADD e ENUM('x', 'y') DEFAULT 'y', ADD s SET('x', 'y') DEFAULT 'x,y', \
         DROP PRIMARY KEY, ADD PRIMARY KEY (id, b, w, u, i, e, s)"
    );
    let pair = Pair::start(&create, &format!("{BOTH_WAYS}verify = {{}}\n")).await;
    let Pair { sh, bj, deployment } = &pair;
    let first = wait_found(deployment, "a whole round", |found| found.equal_ms.is_some()).await;
    both(&pair, "pause").await;
    for server in [sh, bj] {
        server.execute("UPDATE shop.t SET v = @@server_id WHERE id = -1").await;
    }
    both(&pair, "resume").await;
    assert_goes_on(sh, bj).await;
    wait_rows(bj, "SELECT COUNT(*) FROM weft.conflict", &["1"]).await;
    bj.execute("SET sql_log_bin = 0; UPDATE shop.t SET v = 0").await;
    let found = wait_found(deployment, "the difference", |found| found.different > 0).await;
    // A machine that is slow enough gets to the next round first.
    assert!(found.different == 1 || found.compared_ms > first.compared_ms, "{found:?}");
}

#[tokio::test]
async fn a_replica_that_is_not_behind_is_read_in_the_place_of_its_primary_each_second_round() {
    let channel = format!("{BOTH_WAYS}verify = {{ load = '100%', every = '4s' }}\n");
    let mut pair = Pair::servers(TABLES, "", &channel).await;
    let replica = Server::start(ServerOptions::new(13).arg("--read-only").arg("--userstat")).await;
    replicate(&replica, &pair.sh).await;
    let text = std::fs::read_to_string(pair.deployment.config()).expect("it is there");
    let urls = format!("urls = {:?}", [replica.url(), pair.sh.url()]);
    std::fs::write(pair.deployment.config(), text.replace(&format!("url = {:?}", pair.sh.url()), &urls))
        .expect("it is written");
    pair.deployment.start_all().await;
    let read =
        "SELECT COUNT(*) FROM information_schema.TABLE_STATISTICS WHERE TABLE_NAME = 't' AND ROWS_READ > 0";
    wait_rows(&replica, read, &["1"]).await;
    pair.sh.execute("SET sql_log_bin = 0; DELETE FROM shop.t WHERE id = -1").await;
    wait_found(&pair.deployment, "what the replica does not show", |found| found.different == 1).await;
}
