//! Tests nodes whose disks fill up, or whose clocks jump by hours.

use cluster_tests::nodes::{DiskFiller, PATIENCE, has_small_disks};
use cluster_tests::wait::wait_until;

use crate::support::{Cluster, NODES, report, rounds};

/// Small segments, so that the event buffer soon wants another one.
const SMALL_BUFFER: &str = "buffer = \"256MiB\"\nsegment = \"1MiB\"";
/// Of a disk that a test fills.
const DISK_MIB: u32 = 400;

#[tokio::test]
async fn a_full_disk_costs_the_node_its_work_and_the_site_nothing() {
    if !has_small_disks("a full disk") {
        return;
    }
    let mut cluster = Cluster::prepare(SMALL_BUFFER).await;
    (0..2 * NODES).for_each(|node| cluster.deployment.start_on_small_disk(node, DISK_MIB));
    cluster.wait_ready().await;
    for server in &cluster.servers {
        server.execute("CREATE TABLE shop.large (id INT PRIMARY KEY, v LONGBLOB)").await;
    }
    cluster.write(31);
    let [mut serving, mut following] = [const { Vec::new() }; 2];
    for _ in 0..rounds() {
        cluster.arrival().await;
        let victim = cluster.serving(NODES, 0).await;
        let filled = cluster.fill_disk(victim).await;
        serving.push(cluster.replacement(NODES, 0, victim).await);
        drop(filled);
        cluster.deployment.wait_ready(victim).await;

        let victim = (cluster.serving(NODES, 0).await + 1) % NODES;
        let filled = cluster.fill_disk(victim).await;
        following.push(cluster.arrival().await);
        drop(filled);
        cluster.deployment.wait_ready(victim).await;
    }
    report("the disk of the serving node full", serving);
    report("the disk of a node that follows full", following);
    cluster.assert_whole().await;
}

impl Cluster {
    /// Fills the disk of a node of the first site, and has it want room.
    async fn fill_disk(&self, victim: usize) -> DiskFiller {
        let filled = self.deployment.fill_disk(victim);
        let rows: Vec<String> = (1..=3).map(|id| format!("({id}, REPEAT('x', 900000))")).collect();
        self.servers[0].execute(&format!("REPLACE INTO shop.large VALUES {}", rows.join(", "))).await;
        filled
    }

    /// Waits until the node that serves the site's instance has this clock: it writes the time there.
    async fn wait_clock(&self, site: usize, moved: &str) {
        let ahead =
            "SELECT (CAST(written DIV 1000000 AS SIGNED) - UNIX_TIMESTAMP()) DIV 3600 FROM weft.heartbeat";
        let hours = if moved == "+5h" { [4, 5] } else { [-5, -4] };
        let look = async || match self.servers[site].query::<i64>(ahead).await.as_slice() {
            [is] if hours.contains(is) => Ok(()),
            other => Err(format!("{other:?} hours")),
        };
        wait_until(PATIENCE, &format!("a clock moved by {moved}"), look).await;
    }
}

/// Clocks of nodes say nothing about who wrote last, nor who lives.
#[tokio::test]
async fn clocks_of_nodes_that_are_moved_by_hours_change_nothing() {
    let mut cluster = Cluster::prepare("").await;
    (0..2 * NODES).for_each(|node| cluster.deployment.start_with_clock(node));
    cluster.wait_ready().await;
    cluster.write(41);
    let mut times = Vec::new();
    for _ in 0..rounds() {
        for (site, moved) in [(0, "+5h"), (1, "-5h")] {
            let victim = cluster.serving((1 - site) * NODES, site).await;
            cluster.deployment.move_clock(victim, moved);
            cluster.wait_clock(site, moved).await;
            times.push(cluster.arrival().await);
            // Whoever takes over has the right time again.
            cluster.deployment.kill9(victim);
            cluster.arrival().await;
            cluster.deployment.start_with_clock(victim);
            cluster.deployment.wait_ready(victim).await;
            cluster.deployment.move_clock(victim, "+0");
        }
    }
    report("the clock of the serving node moved by five hours", times);
    cluster.assert_whole().await;
}
