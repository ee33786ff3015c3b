//! Tests that each DDL statement runs once, although nodes and databases are killed while statements run and
//! tables are held or released.

use std::time::Duration;

use cluster_tests::nodes::Deployment;
use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::support::{Application, ONE_WAY, TABLES, TWO_WAYS, held, logged, wait_alike};
use crate::pair::{BJ, Pair, SH};

on_both_flavours! {
    two_ways_each_statement_happens_once_though_node_and_database_are_killed
    one_way_each_statement_happens_once_though_node_and_database_are_killed
}

async fn two_ways_each_statement_happens_once_though_node_and_database_are_killed(flavour: Flavour) {
    statements_and_kills(flavour, TWO_WAYS).await;
}

/// Nobody reads the target's binlog: only its tables tell what ran.
async fn one_way_each_statement_happens_once_though_node_and_database_are_killed(flavour: Flavour) {
    statements_and_kills(flavour, &format!("{ONE_WAY}fuse = {{ rows = 0 }}\n")).await;
}

async fn statements_and_kills(flavour: Flavour, channel: &str) {
    let start = |id| Server::start(ServerOptions::of(flavour, id).durable());
    let (sh, bj) = tokio::join!(start(11), start(12));
    for server in [&sh, &bj] {
        server.execute(&format!("CREATE DATABASE shop; USE shop; {TABLES}")).await;
    }
    let deployment = Deployment::new(&["sh", "bj"], &[&sh, &bj], "", channel);
    let mut pair = Pair { sh, bj, deployment };
    pair.deployment.start_all().await;
    let (seed, rounds) = (rand::random(), if is_quick_profile() { 3 } else { 25 });
    println!("the moments of the kills are those of seed {seed}");
    let (mut moments, application) =
        (StdRng::seed_from_u64(seed), Application::start(&pair.sh, &["t", "free"]));
    for round in 0..rounds {
        // An index without a name could be added twice.
        pair.sh.execute(&format!(
            "USE shop; CREATE TABLE r{round}x (id INT PRIMARY KEY); INSERT INTO r{round}x VALUES (1); ALTER TABLE t ADD c{round}x INT; \
             ALTER TABLE r{round}x ADD INDEX (id) COMMENT 'i{round}x'; DROP TABLE r{round}x; CREATE TABLE r{round}x (again INT PRIMARY KEY); \
             INSERT INTO r{round}x VALUES (2); ALTER TABLE t DROP c{round}x"
        ))
        .await;
        kill(&mut pair, round % 2 == 0, moments.random_range(0..120)).await;
        pass_the_drop(&pair, round).await;
        kill(&mut pair, round % 2 == 1, moments.random_range(0..if round % 3 == 0 { 1_200 } else { 80 }))
            .await;
    }
    wait_until(PATIENCE, "the last table", async || {
        let made = pair.bj.text(&format!("SHOW COLUMNS IN shop.t LIKE 'c{}x'", rounds - 1)).await;
        made.is_empty().then_some(()).ok_or("the column is there".to_owned())
    })
    .await;
    application.finish(&[&pair.bj]).await;
    wait_alike(&pair.deployment, &[&pair.sh, &pair.bj]).await;
    for round in 0..rounds {
        for words in ["r?x (id", "ADD c?x", "'i?x'", "r?x (again", "DROP c?x", "`r?x`"] {
            let words = words.replace('?', &round.to_string());
            assert_eq!([logged(&pair.sh, &words).await, logged(&pair.bj, &words).await], [1, 1], "{words}");
        }
    }
}

async fn kill(pair: &mut Pair, node: bool, after_ms: u64) {
    tokio::time::sleep(Duration::from_millis(after_ms)).await;
    if node {
        pair.deployment.kill9(BJ);
        pair.deployment.start(BJ);
    } else {
        pair.bj.kill9();
        pair.bj.restart().await;
    }
}

/// What the other site has heard may be from before the kill.
async fn pass_the_drop(pair: &Pair, round: u32) {
    wait_until(PATIENCE, "a DROP that can be passed", async || {
        let all = held(&pair.deployment).await?;
        let is_it = |text: &String| text.contains(&format!("DROP TABLE `r{round}x`"));
        let number =
            all.iter().find_map(|(_, one)| one.number.filter(|_| one.statement.as_ref().is_some_and(is_it)));
        let url =
            format!("{}/v1/held/{}/pass", pair.deployment.admin_url(SH), number.ok_or(format!("{all:?}"))?);
        let answer = pair.deployment.client.post(url).send().await.map_err(|error| error.to_string())?;
        answer.error_for_status().map(drop).map_err(|error| error.to_string())
    })
    .await;
}
