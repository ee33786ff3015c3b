//! Tests a site in which two of three nodes lose their data, while only the third still has changes that are
//! purged from the binlog.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE, run_program};
use cluster_tests::wait::wait_until;
use weft_actors::status::SourceRole;
use weft_core::common::scn::Scn;

use crate::pair::{ONE_WAY, Pair, wait_rows};
use crate::refill::purge;

const NODES: usize = 3;
const ROWS: &str = "SELECT * FROM shop.t ORDER BY id";

#[tokio::test]
async fn the_third_node_gives_it_where_two_lost_their_buffers() {
    let (pair, _) = two_nodes_lose(|data| data.join("buffer")).await;
    assert_arrives(pair).await;
}

/// Each said that a majority must run, while all did.
#[tokio::test]
async fn two_that_lost_their_disks_say_how_the_site_goes_on() {
    let (mut pair, third) = two_nodes_lose(Path::to_owned).await;
    let (nodes, empty) = (&mut pair.deployment, (third + 1) % NODES);
    let advice = format!("copy the file raft from the data directory of {} into", nodes.sites[third].node);
    wait_until(PATIENCE, "the node says what to do", async || {
        let (_, out, err) = run_program(&["ready", "--admin", &nodes.admin_url(empty)]);
        if out.contains(&advice) || err.contains(&advice) { Ok(()) } else { Err(out + &err) }
    })
    .await;
    (0..NODES).for_each(|node| assert_eq!(nodes.terminate(node), Some(0)));
    let raft = |node: usize| nodes.sites[node].data.join("raft");
    for node in (0..NODES).filter(|node| *node != third) {
        fs::copy(raft(third), raft(node)).expect("all are down");
    }
    (0..NODES).for_each(|node| nodes.start(node));
    assert_arrives(pair).await;
}

/// The one that served is among them. The third, whose number is given, stands still meanwhile, so that it misses nobody.
async fn two_nodes_lose(part_of: fn(&Path) -> PathBuf) -> (Pair, usize) {
    let Pair { sh, bj, .. } = Pair::servers("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)", "", ONE_WAY).await;
    let mut nodes = Deployment::clustered(&["sh", "bj"], NODES, &[&sh, &bj], "", ONE_WAY);
    nodes.start_all().await;
    sh.execute("INSERT INTO shop.t VALUES (1, 'seen')").await;
    wait_rows(&bj, ROWS, &["1|seen"]).await;
    (NODES..2 * NODES).for_each(|node| nodes.kill9(node));
    sh.execute("INSERT INTO shop.t VALUES (2, 'purged'); FLUSH BINARY LOGS").await;
    let serving = wait_all_in_file(&nodes, sh.binlog_files().await.len()).await;

    let (empty, third) = ([serving, (serving + 1) % NODES], (serving + 2) % NODES);
    nodes.process(third).freeze();
    for node in empty {
        nodes.kill9(node);
        fs::remove_dir_all(part_of(&nodes.sites[node].data)).expect("the node is down");
    }
    purge(&sh).await;
    empty.into_iter().for_each(|node| nodes.start(node));
    tokio::time::sleep(Duration::from_millis(500)).await;
    nodes.process(third).thaw();
    (Pair { sh, bj, deployment: nodes }, third)
}

async fn assert_arrives(Pair { sh, bj, deployment: mut nodes }: Pair) {
    for node in 0..NODES {
        nodes.wait_ready(node).await;
    }
    (NODES..2 * NODES).for_each(|node| nodes.start(node));
    sh.execute("INSERT INTO shop.t VALUES (3, 'behind it')").await;
    wait_rows(&bj, ROWS, &["1|seen", "2|purged", "3|behind it"]).await;
}

/// Waits until each node of sh has heard that all have come into this binlog file, and says which one serves.
async fn wait_all_in_file(nodes: &Deployment, file: usize) -> usize {
    let is_there = |scn: &str| scn.parse().is_ok_and(|scn: Scn| scn.log_index as usize >= file);
    wait_until(PATIENCE, "all nodes have come into the new file", async || {
        let mut serving = None;
        for asked in 0..NODES {
            let mut sources = nodes.status(asked).await?.sources;
            sources.retain(|one| one.instance == "sh.main" && one.scn.as_deref().is_some_and(is_there));
            if sources.len() < NODES {
                return Err(format!("{sources:?}"));
            }
            serving = sources.into_iter().find(|one| one.role == SourceRole::Master).map(|one| one.node);
        }
        nodes.sites.iter().position(|site| Some(&site.node) == serving.as_ref()).ok_or("nobody serves".into())
    })
    .await
}
