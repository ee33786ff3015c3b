//! Tests three distant sites, whose links delay every packet and drop some, while nodes and a database fail.

use std::time::Duration;

use cluster_tests::network::NetworkHost;

use crate::support::{Cluster, NODES, Places, report, rounds};

const DELAY: Duration = Duration::from_millis(100);
const LOST_PER_MILLE: u64 = 20;

#[tokio::test]
async fn three_sites_far_apart_lose_nodes_a_database_and_each_other() {
    let Some(places) = Places::lay("three sites far apart", 3) else { return };
    places.network.line.set(DELAY, LOST_PER_MILLE);
    let mut cluster = Cluster::start_in(&places).await;
    cluster.write(21);
    cluster.arrival().await;
    let [mut usual, mut killed, mut database, mut alone] = [const { Vec::new() }; 4];
    for round in 0..rounds() {
        usual.push(cluster.arrival().await);

        let victim = cluster.serving((round + 1) % 3 * NODES, round % 3).await;
        cluster.deployment.kill9(victim);
        killed.push(cluster.arrival().await);
        cluster.deployment.start(victim);
        cluster.deployment.wait_ready(victim).await;

        cluster.servers[1].restart().await;
        database.push(cluster.arrival().await);

        // The other two do not hear the third, which hears them, and go on without it.
        let others: Vec<&NetworkHost> = [places.site(0), places.site(1)].concat();
        places.network.cut(&places.site(2), &others);
        cluster.arrival_among(&[0, 1]).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        cluster.arrival_among(&[0, 1]).await;
        places.network.heal();
        alone.push(cluster.arrival().await);
    }
    let far = "100 ms and 2 % loss between three sites";
    report(&format!("{far}: nothing else"), usual);
    report(&format!("{far}: a serving node killed"), killed);
    report(&format!("{far}: a database killed, from its return on"), database);
    report(&format!("{far}: one site not heard by the others, from the end of that on"), alone);
    cluster.assert_whole().await;
    // A line that long is worth a processor's time.
    let [plain, packed] = [sent(&cluster, "uncompressed").await, sent(&cluster, "compressed").await];
    assert!(0.0 < packed && packed < plain, "{plain} bytes went from site to site as {packed}");
}

/// Bytes that all nodes sent to other sites: `uncompressed` as they were, `compressed` as they went.
async fn sent(cluster: &Cluster, kind: &str) -> f64 {
    let name = format!("weft_link_{kind}_bytes_total");
    let mut bytes = 0.0;
    for node in 0..cluster.deployment.sites.len() {
        let metrics = cluster.deployment.metrics(node).await.expect("the node answers");
        let values = metrics.lines().filter(|line| line.starts_with(&name));
        bytes += values.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>();
    }
    bytes
}
