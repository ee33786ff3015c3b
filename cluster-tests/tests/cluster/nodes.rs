//! Tests takeover within a site when nodes are killed, frozen, restarted or added.

use std::time::{Duration, Instant};

use cluster_tests::nodes::{PATIENCE, run_program, tail, wait_equal};
use cluster_tests::wait::wait_until;
use weft_actors::status::{ChannelState, SourceRole};

use crate::support::{Cluster, NODES, report, rounds};

/// A killed node's work must go on within this on an idle machine; tests share theirs, and only fail when
/// nobody takes over.
const TAKE_OVER_GOAL: Duration = Duration::from_secs(5);

/// Each kill hits the node that has the role just then; a node that is back follows again before the next one goes.
#[tokio::test]
async fn whichever_node_dies_another_takes_over_and_nothing_is_lost() {
    let mut cluster = Cluster::start().await;
    cluster.write(1);
    let mut all = Vec::new();
    for role in ["the serving node", "the leader of the site", "a node that follows"] {
        let mut times = Vec::new();
        for site in (0..2).cycle().take(2 * rounds()) {
            cluster.arrival().await;
            // Somebody at the other site tells who serves, and one who serves who leads.
            let serving = cluster.serving((1 - site) * NODES, site).await;
            let leader = cluster.leader(serving).await;
            let victim = match role {
                "the serving node" => serving,
                "the leader of the site" => leader,
                _ => (site * NODES..).find(|node| ![serving, leader].contains(node)).expect("three nodes"),
            };
            cluster.deployment.kill9(victim);
            times.push(cluster.arrival().await);
            cluster.deployment.start(victim);
            cluster.deployment.wait_ready(victim).await;
        }
        all.extend_from_slice(&times);
        report(&format!("{role} killed (`kill -9`)"), times);
    }
    cluster.assert_whole().await;
    all.sort_unstable();
    assert!(all[all.len() / 2] < 3 * TAKE_OVER_GOAL, "{all:?}");
}

/// Without heartbeats a one-way channel has nothing captured before the first write, so there is no copy to go on from.
#[tokio::test]
async fn what_is_written_while_the_first_serving_node_is_dead_arrives_though_nobody_has_a_copy() {
    let mut cluster = Cluster::prepare("heartbeat = 'off'").await;
    let config = std::fs::read_to_string(cluster.deployment.config()).expect("readable");
    let one_way = "from = 'sh.main'\nto = 'bj.main'\nconflict = 'none'";
    let config = config.replace(r#"between = ["sh.main", "bj.main"]"#, one_way);
    std::fs::write(cluster.deployment.config(), config).expect("writable");
    (0..2 * NODES).for_each(|node| cluster.deployment.start(node));
    let serving = cluster.serving(0, 0).await;
    cluster.deployment.wait_ready(serving).await;
    cluster.deployment.kill9(serving);
    let was_copied = cluster.deployment.log(serving).contains("sending a follower a new copy");
    assert!(!was_copied, "{}", cluster.logs());
    cluster.servers[0].execute("INSERT INTO shop.probe VALUES (1)").await;
    wait_equal(&cluster.servers.iter().collect::<Vec<_>>(), &["shop.probe"]).await;
    cluster.deployment.start(serving);
    cluster.wait_ready().await;
}

/// The other nodes are frozen meanwhile, so that they do not notice its absence.
#[tokio::test]
async fn a_serving_node_that_is_back_at_once_with_an_empty_disk_yields_to_one_with_a_copy() {
    let mut cluster = Cluster::start().await;
    cluster.write(11);
    cluster.arrival().await;
    wait_until(PATIENCE, "all nodes of sh have a copy", async || {
        let sources = cluster.deployment.status(NODES).await?.sources;
        let copies = sources.iter().filter(|source| source.instance == "sh.main" && source.scn.is_some());
        if copies.count() == NODES { Ok(()) } else { Err(format!("{sources:?}")) }
    })
    .await;
    // Gossip spreads it.
    cluster.slowest_arrival(Duration::from_secs(2)).await;
    let victim = cluster.serving(NODES, 0).await;
    let others = (0..NODES).filter(|node| *node != victim);
    others.clone().for_each(|node| cluster.deployment.process(node).freeze());
    cluster.deployment.kill9(victim);
    std::fs::remove_dir_all(&cluster.deployment.sites[victim].data).expect("the node is down");
    cluster.deployment.start(victim);
    tokio::time::sleep(Duration::from_millis(500)).await;
    others.for_each(|node| cluster.deployment.process(node).thaw());
    cluster.replacement(NODES, 0, victim).await;
    cluster.deployment.wait_ready(victim).await;
    cluster.assert_whole().await;
}

/// A frozen node wakes with open connections and the belief that it still serves.
#[tokio::test]
async fn a_node_that_stood_still_longer_than_its_lease_does_no_harm() {
    let mut cluster = Cluster::start().await;
    cluster.write(3);
    let mut times = Vec::new();
    for site in (0..2).cycle().take(2 * rounds()) {
        let asked = (1 - site) * NODES;
        cluster.arrival().await;
        let victim = cluster.serving(asked, site).await;
        cluster.deployment.process(victim).freeze();
        times.push(cluster.arrival().await);
        cluster.deployment.process(victim).thaw();
        cluster.arrival().await;
        cluster.deployment.wait_ready(victim).await;
        // It does not take the instance back.
        cluster.replacement(asked, site, victim).await;
    }
    report("the serving node frozen (SIGSTOP)", times);
    cluster.assert_whole().await;
}

#[tokio::test]
async fn all_nodes_are_restarted_in_turn_under_load_and_hand_over_what_they_serve() {
    let mut cluster = Cluster::start().await;
    cluster.write(5);
    let mut times = Vec::new();
    for index in 0..2 * NODES {
        cluster.arrival().await;
        let began = Instant::now();
        assert_eq!(cluster.deployment.terminate(index), Some(0), "{}", tail(&cluster.deployment.log(index)));
        assert!(began.elapsed() < Duration::from_secs(10), "took {:?} to leave", began.elapsed());
        times.push(cluster.arrival().await);
        cluster.deployment.start(index);
        cluster.deployment.wait_ready(index).await;
    }
    report("each node in turn stopped (SIGTERM) and started", times);
    cluster.assert_whole().await;
}

/// An operator's command applies to the whole site, and not only to the node that received it.
#[tokio::test]
async fn a_pause_outlives_the_node_that_took_it_and_any_node_takes_the_resume() {
    let mut cluster = Cluster::start().await;
    let admin = cluster.deployment.admin_url(1);
    let command = |verb: &str, admin: &str| {
        let (status, out, err) =
            run_program(&["channel", verb, "sh-bj", "--to", "bj.main", "--admin", admin]);
        assert_eq!(status, Some(0), "{out}{err}");
    };
    command("pause", &admin);
    let state = async |cluster: &Cluster, wanted: ChannelState| {
        let look = async || {
            let report = cluster.deployment.status(0).await?;
            let into_bj = report.channels.iter().find(|channel| channel.to == "bj.main");
            if into_bj.is_some_and(|one| one.state == wanted) { Ok(()) } else { Err(format!("{into_bj:?}")) }
        };
        wait_until(PATIENCE, &format!("sh-bj into bj is {}", wanted.as_str()), look).await;
    };
    state(&cluster, ChannelState::Paused).await;
    let before = cluster.serving(0, 1).await;
    cluster.deployment.kill9(before);
    let after = wait_until(PATIENCE, "another node serves bj.main", async || {
        let now = cluster.serving(0, 1).await;
        if now == before { Err("the dead one".to_owned()) } else { Ok(now) }
    })
    .await;
    state(&cluster, ChannelState::Paused).await;
    cluster.servers[0].execute("INSERT INTO shop.probe VALUES (100)").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.servers[1].query::<u64>("SELECT COUNT(*) FROM shop.probe").await, [0], "it is paused");
    let third = (NODES..2 * NODES).find(|index| *index != before && *index != after).expect("three nodes");
    command("resume", &cluster.deployment.admin_url(third));
    cluster.arrival().await;
}

/// Half of a site's nodes cannot know whether the other half lives.
#[tokio::test]
async fn a_minority_serves_nothing_and_says_why() {
    let mut cluster = Cluster::start().await;
    cluster.arrival().await;
    cluster.deployment.kill9(0);
    cluster.deployment.kill9(1);
    let url = format!("{}/readyz", cluster.deployment.admin_url(2));
    let client = cluster.deployment.client.clone();
    let told = async || {
        let answer = client.get(&url).send().await.map_err(|error| error.to_string())?;
        let text = answer.text().await.map_err(|error| error.to_string())?;
        if text.contains("not in contact with a majority") { Ok(()) } else { Err(text) }
    };
    wait_until(PATIENCE, "the last node says that it is alone", told).await;
    cluster.deployment.start(1);
    cluster.arrival().await;
}

/// The tables of another schema join a running channel; a node that is restarted with its old file runs what
/// was agreed.
#[tokio::test]
async fn a_new_configuration_is_applied_to_all_sites_while_they_run() {
    let mut cluster = Cluster::start().await;
    for server in &cluster.servers {
        server.execute("CREATE DATABASE crm; CREATE TABLE crm.t (id INT PRIMARY KEY)").await;
    }
    cluster.write(7);
    cluster.arrival().await;
    let old = std::fs::read_to_string(cluster.deployment.config()).expect("readable");
    let new = cluster.deployment.directory.path().join("new.toml");
    std::fs::write(&new, old.replace("[\"shop.*\"]", "[\"shop.*\", \"crm.*\"]")).expect("writable");
    let apply = |more: &[&str]| {
        let (config, admin) = (new.display().to_string(), cluster.deployment.admin_url(1));
        let (status, out, err) =
            run_program(&[&["apply", "--config", &config, "--admin", &admin], more].concat());
        // The servers of a test are not set up as those of a site should be, and `shop.u` has a unique key.
        let is_finding = |line: &str| line.starts_with("warning ") || line.contains("[unique-keys]");
        let said: String = out.split_inclusive('\n').filter(|line| !is_finding(line)).collect();
        (status, said, err)
    };
    let (status, out, err) = apply(&["--dry-run"]);
    let change = "~ channels.sh-bj.tables = [\"shop.*\"] -> [\"shop.*\", \"crm.*\"]\n";
    assert_eq!(
        (status, out.as_str()),
        (Some(0), &*format!("{change}this would change; nothing was applied\n")),
        "{err}"
    );
    let (status, out, err) = apply(&[]);
    assert_eq!((status, out.as_str()), (Some(0), &*format!("{change}applied\n")), "{err}");
    cluster.servers[0].execute("INSERT INTO crm.t VALUES (1)").await;
    cluster.servers[1].execute("INSERT INTO crm.t VALUES (2)").await;
    wait_equal(&cluster.servers.iter().collect::<Vec<_>>(), &["crm.t"]).await;
    assert_eq!(
        cluster.servers[0].query::<u64>("SELECT COUNT(*) FROM crm.t").await,
        [2],
        "{}",
        cluster.logs()
    );
    // The file that the nodes were started with is the old one.
    let served = cluster.serving(0, 1).await;
    cluster.deployment.terminate(served);
    cluster.deployment.start(served);
    cluster.deployment.wait_ready(served).await;
    assert!(
        cluster.deployment.log(served).contains("differs from the configuration that the site is running")
    );
    cluster.servers[0].execute("INSERT INTO crm.t VALUES (3)").await;
    wait_equal(&cluster.servers.iter().collect::<Vec<_>>(), &["crm.t"]).await;
    cluster.assert_whole().await;
}

/// The only node that it knows is at the other site. Regression test: it bootstrapped a group of its own, and
/// also served the instance.
#[tokio::test]
async fn a_node_that_knows_one_other_joins_the_site_and_copies_what_it_serves() {
    let mut cluster = Cluster::start().await;
    cluster.arrival().await;
    let joined = cluster.deployment.join("sh", "sh-4", NODES);
    cluster.deployment.wait_ready(joined).await;
    assert!(
        !cluster.deployment.log(joined).contains("creating the site's Raft group"),
        "there is one already"
    );
    let copies = async || {
        let report = cluster.deployment.status(NODES).await?;
        let copy = report.sources.iter().find(|source| source.node == "sh-4" && source.instance == "sh.main");
        let copies = copy.is_some_and(|copy| copy.role == SourceRole::Follower && copy.scn.is_some());
        if copies { Ok(()) } else { Err(format!("{:?}", report.sources)) }
    };
    wait_until(PATIENCE, "the other site sees the new node's copy", copies).await;
    // Three of four are a majority.
    cluster.deployment.kill9(1);
    cluster.arrival().await;
}

#[tokio::test]
async fn a_second_node_of_one_name_ends_and_says_why() {
    let mut cluster = Cluster::start().await;
    let twin = cluster.deployment.join("sh", "sh-2", 0);
    assert_eq!(cluster.deployment.wait_end(twin), Some(1));
    // Both write to one log.
    let said = cluster.deployment.log(twin);
    assert!(said.contains("node sh-2 is already running at"), "{}", tail(&said));
    cluster.deployment.wait_ready(1).await;
    cluster.arrival().await;
}
