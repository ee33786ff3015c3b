//! Tests DDL replication among three or more sites, in chains, meshes and rings.

use cluster_tests::nodes::Deployment;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use weft_core::common::stop::StopCode;

use super::support::{
    Application, TABLES, logged, take, wait_alike, wait_held, wait_hold, wait_settled, weft,
};
use crate::mesh::{SITES, mesh};
use crate::relay::{chain, channel};

pub async fn sites_of(flavour: Flavour, channels: &str) -> ([Server; 3], Deployment) {
    let start = |id| Server::start(ServerOptions::of(flavour, id));
    let servers: [Server; 3] = tokio::join!(start(11), start(12), start(13)).into();
    let deployment = deploy(&SITES, &servers, channels).await;
    (servers, deployment)
}

async fn deploy(sites: &[&str], servers: &[Server], channels: &str) -> Deployment {
    for server in servers {
        server.execute(&format!("CREATE DATABASE shop; USE shop; {TABLES}; CREATE TABLE gone LIKE t; INSERT INTO gone VALUES (1, 1)")).await;
    }
    let channels = channels.replace("tables =", "ddl = 'replicate'\ntables =");
    let mut deployment = Deployment::new(sites, &Vec::from_iter(servers), "", &channels);
    deployment.start_all().await;
    deployment
}

async fn assert_once_everywhere(
    deployment: &Deployment,
    servers: &[Server; 3],
    applications: [Application; 3],
) {
    let all = servers.each_ref();
    for application in applications {
        application.finish(&all).await;
    }
    wait_alike(deployment, &all).await;
    for (server, words) in
        all.iter().flat_map(|server| ["ADD first", "ADD second", "`gone`"].map(|words| (server, words)))
    {
        assert_eq!(logged(server, words).await, 1, "{words} at server {}", server.server_id());
    }
}

#[tokio::test]
async fn in_a_chain_statements_go_to_the_far_end_and_never_back() {
    let (servers, deployment) = sites_of(Flavour::MariaDb, &chain()).await;
    let [sh, _, gz] = &servers;
    let applications = servers.each_ref().map(|server| Application::start(server, &["t", "free"]));
    sh.execute("ALTER TABLE shop.t ADD first DATETIME(6) DEFAULT NOW(6); DROP TABLE shop.gone").await;
    for to in ["bj.main", "gz.main"] {
        take(&deployment, "pass", &wait_held(&deployment, to, "gone").await).await;
    }
    wait_settled(gz, "ADD first", "ran").await;
    gz.execute("ALTER TABLE shop.t ADD second INT").await;
    wait_settled(sh, "ADD second", "ran").await;
    assert_once_everywhere(&deployment, &servers, applications).await;
}

#[tokio::test]
async fn in_a_mesh_a_statement_waits_for_the_one_that_it_was_made_upon() {
    let (servers, deployment) = sites_of(Flavour::MariaDb, &mesh()).await;
    let [sh, bj, gz] = &servers;
    let applications = servers.each_ref().map(|server| Application::start(server, &["t", "free"]));
    weft(&deployment, "channel pause sh-gz --to gz.main", 0).await;
    sh.execute("ALTER TABLE shop.t ADD first INT; DROP TABLE shop.gone").await;
    wait_settled(bj, "ADD first", "ran").await;
    bj.execute("ALTER TABLE shop.t ADD second INT; UPDATE shop.t SET first = 1, second = 2 WHERE id < 0")
        .await;
    wait_hold(&deployment, "gz.main", StopCode::DdlInProgress, "a third site").await;
    assert_eq!(logged(gz, "ADD second").await, 0);
    weft(&deployment, "channel resume sh-gz --to gz.main", 0).await;
    for (to, target) in [("gz.main", gz), ("bj.main", bj)] {
        take(
            &deployment,
            "pass",
            &wait_hold(&deployment, to, StopCode::DdlNeedsApproval, "rows written at").await,
        )
        .await;
        wait_settled(target, "gone", "ran").await;
    }
    wait_settled(gz, "ADD second", "ran").await;
    assert_once_everywhere(&deployment, &servers, applications).await;
}

/// sh.main and gz.main each run a statement of their own, and bj.main gets that of gz.main first: it tells sh.main of no other.
async fn alter_at_two(servers: &[Server; 3], deployment: &Deployment, [at_sh, at_gz]: [&str; 2]) {
    let [sh, bj, gz] = servers;
    let cut = ["sh-gz --to sh.main", "sh-gz --to gz.main", "sh-bj --to bj.main"];
    for direction in cut {
        weft(deployment, &format!("channel pause {direction}"), 0).await;
    }
    sh.execute(&format!("ALTER TABLE shop.t {at_sh}")).await;
    gz.execute(&format!("ALTER TABLE shop.t {at_gz}")).await;
    wait_settled(bj, at_gz, "ran").await;
    for direction in cut {
        weft(deployment, &format!("channel resume {direction}"), 0).await;
    }
    wait_settled(sh, at_gz, "echo").await;
    wait_alike(deployment, &servers.each_ref()).await;
}

#[tokio::test]
async fn in_a_mesh_what_two_sites_have_done_in_other_words_holds_no_statement_of_the_third() {
    let (servers, deployment) = sites_of(Flavour::MariaDb, &mesh()).await;
    let [sh, bj, _] = &servers;
    alter_at_two(&servers, &deployment, ["ADD w INTEGER NULL", "ADD w INT"]).await;
    bj.execute("ALTER TABLE shop.t ADD later INT").await;
    wait_settled(sh, "ADD later", "ran").await;
    wait_alike(&deployment, &servers.each_ref()).await;
}

#[tokio::test]
async fn in_a_mesh_a_statement_is_not_taken_for_one_that_its_site_has_run_before() {
    let (servers, deployment) = sites_of(Flavour::MariaDb, &mesh()).await;
    let [sh, bj, _] = &servers;
    alter_at_two(&servers, &deployment, ["ADD INDEX (v)"; 2]).await;
    bj.execute("ALTER TABLE shop.t ADD INDEX (v)").await;
    wait_settled(sh, "ADD INDEX", "ran").await;
    wait_alike(&deployment, &servers.each_ref()).await;
}

/// What sh.main changes comes to sz.main by way of bj.main, which passes on its own statement alone, and as an echo by gz.main.
#[tokio::test]
async fn in_a_ring_nothing_waits_for_a_statement_that_the_site_between_had_run_itself() {
    let start = |id| Server::start(ServerOptions::new(id));
    let servers: [Server; 4] = tokio::join!(start(11), start(12), start(13), start(14)).into();
    let [sh, bj, gz, sz] = &servers;
    let ring = [("sh", "bj"), ("sh", "gz"), ("bj", "sz"), ("gz", "sz")].map(|(a, b)| channel(a, b)).concat();
    let deployment = deploy(&["sh", "bj", "gz", "sz"], &servers, &ring).await;
    let cut = ["sh-bj --to sh.main", "sh-bj --to bj.main", "bj-sz --to sz.main"];
    for direction in cut {
        weft(&deployment, &format!("channel pause {direction}"), 0).await;
    }
    for server in [sh, bj] {
        server.execute("ALTER TABLE shop.t ADD w INT").await;
    }
    wait_settled(gz, "ADD w", "ran").await;
    gz.execute("INSERT INTO shop.t VALUES (1, 1, 1)").await;
    wait_hold(&deployment, "sz.main", StopCode::DdlInProgress, "a third site").await;
    for direction in cut {
        weft(&deployment, &format!("channel resume {direction}"), 0).await;
    }
    wait_alike(&deployment, &servers.each_ref()).await;
    gz.execute("ALTER TABLE shop.t ADD later INT").await;
    wait_settled(sz, "ADD later", "ran").await;
    wait_alike(&deployment, &servers.each_ref()).await;
}
