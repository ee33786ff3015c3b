//! Tests a rolling upgrade from the released build to this one, at sites with several nodes.

use cluster_tests::nodes::{PATIENCE, program, released, tail};
use cluster_tests::wait::wait_until;

use crate::support::{Cluster, NODES};

impl Cluster {
    /// Stops a node, and starts it as what its program is now once another one leads its site.
    async fn restart(&mut self, node: usize) {
        self.arrival().await;
        assert_eq!(self.deployment.terminate(node), Some(0), "{}", tail(&self.deployment.log(node)));
        let neighbour = node / NODES * NODES + (node + 1) % NODES;
        wait_until(PATIENCE, "another node leads the site", async || {
            let leader = self.leader(neighbour).await;
            if leader == node { Err(self.logs()) } else { Ok(()) }
        })
        .await;
        self.arrival().await;
        self.deployment.start(node);
        self.deployment.wait_ready(node).await;
    }
}

#[tokio::test]
async fn nodes_go_over_in_turn_and_old_ones_follow_new_ones() {
    let Some(released) = released("nodes_go_over_in_turn") else { return };
    let mut cluster = Cluster::prepare("").await;
    cluster.deployment.sites.iter_mut().for_each(|site| site.program.clone_from(&released));
    cluster.deployment.start_all().await;
    cluster.write(11);
    let last = [NODES - 1, 2 * NODES - 1];
    for node in (0..2 * NODES).filter(|node| !last.contains(node)) {
        cluster.deployment.sites[node].program = program();
        cluster.restart(node).await;
    }
    // If an old node still leads or serves, a new one does so from now on, and has the old one agree to what is new.
    for node in last {
        cluster.restart(node).await;
    }
    let text = std::fs::read_to_string(cluster.deployment.config()).expect("readable");
    cluster.apply(0, &text.replace("[\"shop.*\"]", "[\"shop.*\", \"crm.*\"]"));
    cluster.arrival().await;
    for node in last {
        cluster.deployment.sites[node].program = program();
        cluster.restart(node).await;
    }
    cluster.assert_whole().await;
}
