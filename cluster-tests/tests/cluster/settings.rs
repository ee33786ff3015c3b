//! Tests configuration changes that go wrong: a node cannot use the agreed configuration, or two sites apply
//! different ones.

use cluster_tests::nodes::{Deployment, PATIENCE, run_program, wait_equal};
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::wait::wait_until;

use crate::support::Cluster;

const CHANNEL: &str = "[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.*\"]\n";

/// Applies the deployment's configuration with so many shards, at the node's site.
fn apply(deployment: &Deployment, shards: u32, node: usize) -> (Option<i32>, String, String) {
    let text = std::fs::read_to_string(deployment.config()).expect("readable");
    let file = deployment.directory.path().join(format!("{shards}-shards.toml"));
    std::fs::write(&file, format!("{text}shards = {shards}\n")).expect("writable");
    run_program(&["apply", "--config", &file.display().to_string(), "--admin", &deployment.admin_url(node)])
}

/// All nodes run one configuration; says which.
async fn one_configuration(deployment: &Deployment) -> String {
    wait_until(PATIENCE, "both sites run one configuration", async || {
        let mut run = Vec::new();
        for node in 0..2 {
            let report = deployment.status(node).await?;
            run.push(report.nodes.into_iter().next().and_then(|node| node.config));
        }
        match run.as_slice() {
            [Some(a), Some(b)] if a == b => Ok(a.clone()),
            run => Err(format!("{run:?}")),
        }
    })
    .await
}

/// One site does not hear of what was applied at the other, and something else is applied there.
#[tokio::test]
async fn of_two_configurations_that_were_applied_at_two_sites_the_later_one_holds_at_both() {
    let servers = [Server::start(ServerOptions::new(11)).await, Server::start(ServerOptions::new(12)).await];
    for server in &servers {
        server.execute("CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY)").await;
    }
    let mut deployment = Deployment::new(&["sh", "bj"], &[&servers[0], &servers[1]], "", CHANNEL);
    deployment.start_all().await;
    let first = one_configuration(&deployment).await;
    for (deaf, shards) in [(1, 2), (0, 3)] {
        deployment.process(deaf).freeze();
        // What was said to this site while it was deaf may come in at this very moment: then it refuses.
        let applied = wait_until(PATIENCE, "the site takes a configuration", async || {
            let (status, out, err) = apply(&deployment, shards, 1 - deaf);
            if out.ends_with("applied\n") { Ok((status, err)) } else { Err(format!("{out}{err}")) }
        });
        let (status, err) = applied.await;
        assert_eq!(status, Some(1), "the other site is missed: {err}");
        // It must not hear of this one before something else is applied to it.
        deployment.process(1 - deaf).freeze();
        deployment.process(deaf).thaw();
    }
    deployment.process(1).thaw();
    let held = one_configuration(&deployment).await;
    let (status, out, err) = apply(&deployment, 3, 0);
    assert_eq!((status, out.as_str()), (Some(0), "nothing changes\n"), "{err}");
    assert!(held != first && held == one_configuration(&deployment).await);
    let log = deployment.log(0);
    assert!(log.contains("applied at site bj replaces"), "who looks after sh is not told: {log}");

    // And at the very same time.
    let (here, there) = std::thread::scope(|scope| {
        let here = scope.spawn(|| apply(&deployment, 4, 0));
        (apply(&deployment, 5, 1), here.join().expect("it does not panic"))
    });
    one_configuration(&deployment).await;
    let all = [&here, &there];
    assert!(all.iter().any(|(status, ..)| *status == Some(0)), "somebody's holds: {all:?}");
    wait_equal(&[&servers[0], &servers[1]], &["shop.t"]).await;
}

/// Regression test: such a node kept its old configuration and never retried. When it served, it skipped the
/// changes of tables that it did not know.
#[tokio::test]
async fn a_node_that_cannot_use_what_was_agreed_leaves_its_work_to_others_until_it_can() {
    let mut cluster = Cluster::start().await;
    for server in &cluster.servers {
        server.execute("CREATE DATABASE crm; CREATE TABLE crm.t (id INT PRIMARY KEY)").await;
    }
    cluster.write(9);
    cluster.arrival().await;
    let victim = cluster.serving(0, 0).await;
    let buffer = cluster.deployment.sites[victim].data.join("buffer");
    let away = cluster.deployment.directory.path().join("away");
    std::fs::rename(&buffer, &away).expect("it is there");
    std::fs::write(&buffer, "no directory").expect("writable");

    let old = std::fs::read_to_string(cluster.deployment.config()).expect("readable");
    let new = cluster.deployment.directory.path().join("new.toml");
    std::fs::write(&new, old.replace("[\"shop.*\"]", "[\"shop.*\", \"crm.*\"]")).expect("writable");
    let (config, admin) = (new.display().to_string(), cluster.deployment.admin_url(victim));
    let apply = || run_program(&["apply", "--config", &config, "--admin", &admin]);
    let (status, out, err) = apply();
    let node = cluster.deployment.sites[victim].node.clone();
    assert_eq!(status, Some(1), "{out}{err}");
    assert!(err.contains(&format!("node {node}")), "{err}");
    cluster.replacement(0, 0, victim).await;
    for (server, id) in cluster.servers.iter().zip(1..) {
        server.execute(&format!("INSERT INTO crm.t VALUES ({id})")).await;
    }
    wait_until(PATIENCE, "rows of the new table arrive", async || {
        let rows: Vec<u64> = cluster.servers[0].query("SELECT COUNT(*) FROM crm.t").await;
        if rows == [2] { Ok(()) } else { Err(format!("{rows:?}")) }
    })
    .await;
    wait_equal(&cluster.servers.iter().collect::<Vec<_>>(), &["crm.t"]).await;

    std::fs::remove_file(&buffer).expect("it is there");
    std::fs::rename(&away, &buffer).expect("it is there");
    cluster.deployment.wait_ready(victim).await;
    let (status, out, err) = apply();
    assert_eq!((status, out.as_str()), (Some(0), "nothing changes\n"), "{err}");
    cluster.assert_whole().await;
}
