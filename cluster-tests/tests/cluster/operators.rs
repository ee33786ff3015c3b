//! Tests operators' commands at sites with several nodes: draining, commands without a majority, and repairs
//! whose node dies.

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::wait::{wait_until, watch_for};

use crate::support::{Cluster, NODES};

#[tokio::test]
async fn a_drained_node_follows_across_restarts_until_it_is_taken_back_and_every_site_knows_who_did_it() {
    let mut cluster = Cluster::start().await;
    cluster.write(9);
    cluster.arrival().await;
    let victim = cluster.serving(0, 0).await;
    let node = cluster.deployment.sites[victim].node.clone();
    // Said to a node of the other site.
    let elsewhere = cluster.deployment.admin_url(cluster.deployment.sites.len() - 1);
    let (status, out, err) = run_program(&["drain", &node, "--admin", &elsewhere]);
    assert_eq!((status, err.as_str()), (Some(0), ""), "{out}");
    cluster.replacement(0, 0, victim).await;
    assert_eq!(cluster.deployment.terminate(victim), Some(0));
    cluster.deployment.start(victim);
    cluster.deployment.wait_ready(victim).await;
    let drained = format!("weft undrain {node}\n");
    // Nodes ask each other once a second.
    wait_until(PATIENCE, "the other site says that it is drained", async || {
        let (_, shown, _) = run_program(&["status", "--admin", &elsewhere]);
        if shown.contains(&drained) { Ok(()) } else { Err(shown) }
    })
    .await;
    assert_ne!(cluster.serving(victim, 0).await, victim, "{node} has come back, and serves nothing");

    let admin = cluster.deployment.admin_url(victim);
    let (status, out, err) = run_program(&["undrain", &node, "--admin", &admin]);
    assert_eq!((status, err.as_str()), (Some(0), ""), "{out}");
    for admin in [admin, elsewhere] {
        wait_until(PATIENCE, "the audit log has both", async || {
            let (_, log, err) = run_program(&["audit", "--admin", &admin]);
            let has = |verb: &str| {
                let line = log.lines().find(|line| line.contains(&format!(" {verb} node {node} ")));
                line.is_some_and(|line| line.contains("loopback") && line.ends_with("done"))
            };
            if has("drain") && has("undrain") { Ok(()) } else { Err(format!("{log}{err}")) }
        })
        .await;
    }
    cluster.assert_whole().await;
}

/// An operator who has only one of three nodes left must still be able to act.
#[tokio::test]
async fn a_node_without_a_majority_does_what_it_can_and_its_site_hears_of_it_once_one_runs() {
    let mut cluster = Cluster::start().await;
    let (alone, elsewhere) = (cluster.deployment.admin_url(0), cluster.deployment.admin_url(NODES));
    for lost in 1..NODES {
        cluster.deployment.kill9(lost);
    }
    // Its lease has ended.
    wait_until(PATIENCE, "the site has no majority", async || {
        let (status, out, err) = run_program(&["ready", "--admin", &alone]);
        if err.contains("not in contact with a majority") {
            Ok(())
        } else {
            Err(format!("{status:?} {out}{err}"))
        }
    })
    .await;
    for done in [
        &["log", "info,weft::node=debug", "--admin", &alone][..],
        &["channel", "pause", "sh-bj", "--to", "bj.main", "--admin", &alone],
    ] {
        let (status, out, err) = run_program(done);
        assert_eq!((status, err.as_str()), (Some(0), ""), "{done:?}: {out}");
    }
    // Nobody at the site writes to its database, so there is nothing to pause.
    let (status, _, err) = run_program(&["channel", "pause", "sh-bj", "--to", "sh.main", "--admin", &alone]);
    assert!(status == Some(1) && err.contains("no node serves sh.main"), "{status:?} {err}");
    let log = cluster.deployment.log(0);
    assert!(log.contains("is not in the audit log yet"), "{log}");

    for lost in 1..NODES {
        cluster.deployment.start(lost);
    }
    let wanted =
        [("log node", "done"), ("pause channel sh-bj", "done"), ("pause channel sh-bj", "refused: ")];
    for admin in [&alone, &elsewhere] {
        wait_until(PATIENCE, "the audit log has all three", async || {
            let (_, log, err) = run_program(&["audit", "--admin", admin]);
            let has = |(what, outcome): &(&str, &str)| {
                log.lines().any(|line| line.contains(what) && line.contains(&format!(" {outcome}")))
            };
            if wanted.iter().all(has) { Ok(()) } else { Err(format!("{log}{err}")) }
        })
        .await;
    }
}

#[tokio::test]
async fn a_repair_outlives_the_node_that_restates_its_rows() {
    let mut cluster = Cluster::prepare("").await;
    for server in &cluster.servers {
        server.execute("CREATE TABLE shop.lost (id INT PRIMARY KEY)").await;
    }
    cluster.servers[1].execute("INSERT INTO shop.lost SELECT seq FROM shop.seq_1_to_1200").await;
    cluster.deployment.start_all().await;
    cluster.write(3);
    let victim = cluster.serving(0, 1).await;
    let follower = (cluster.serving(0, 0).await + 1) % NODES;
    let line = format!(
        "repair sh-bj --table lost --right bj.main --apply --admin {}",
        cluster.deployment.admin_url(follower)
    );
    let repair = tokio::task::spawn_blocking(move || run_program(&line.split(' ').collect::<Vec<_>>()));
    let rows = "SELECT COUNT(*) FROM shop.lost";
    let has_begun =
        async || if cluster.servers[0].text(rows).await == ["0"] { Err("no row".to_owned()) } else { Ok(()) };
    watch_for(PATIENCE, "the repair has begun", has_begun).await;
    cluster.deployment.kill9(victim);

    let (status, out, err) = repair.await.expect("it ran");
    assert!(status == Some(0) && out.contains("1200 of 1200 keys repaired"), "{out}{err}");
    assert_eq!(cluster.servers[0].text(rows).await, ["1200"]);
    let records = "SELECT COUNT(*) FROM weft.conflict WHERE table_name = 'lost'";
    assert_eq!(cluster.servers[1].text(records).await, ["1200"], "each was restated once");
    cluster.deployment.start(victim);
    cluster.assert_whole().await;
}
