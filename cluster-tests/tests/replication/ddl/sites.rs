//! Statements among three sites.

use cluster_tests::nodes::Deployment;
use cluster_tests::servers::{Flavour, Server, ServerOptions};

use super::support::{Application, TABLES, logged, take, wait_alike, wait_held, wait_settled, weft};
use crate::mesh::{SITES, mesh};
use crate::relay::chain;

pub async fn sites_of(flavour: Flavour, channels: &str) -> ([Server; 3], Deployment) {
    let start = |id| Server::start(ServerOptions::of(flavour, id));
    let servers: [Server; 3] = tokio::join!(start(11), start(12), start(13)).into();
    for server in &servers {
        server.execute(&format!("CREATE DATABASE shop; USE shop; {TABLES}; CREATE TABLE gone LIKE t")).await;
    }
    let channels = channels.replace("tables =", "ddl = 'replicate'\ntables =");
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &channels);
    deployment.start_all().await;
    (servers, deployment)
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
    wait_held(&deployment, "gz.main", "for a third site").await;
    assert_eq!(logged(gz, "ADD second").await, 0);
    weft(&deployment, "channel resume sh-gz --to gz.main", 0).await;
    for (to, target) in [("gz.main", gz), ("bj.main", bj)] {
        take(&deployment, "pass", &wait_held(&deployment, to, "written here since").await).await;
        wait_settled(target, "gone", "ran").await;
    }
    wait_settled(gz, "ADD second", "ran").await;
    assert_once_everywhere(&deployment, &servers, applications).await;
}
