//! Tests network partitions in one or both directions, within a site and between sites, while all sites take
//! writes.

use std::time::{Duration, Instant};

use cluster_tests::network::{Network, NetworkHost};

use crate::support::{Cluster, NODES, Places, report, rounds};

/// Longer than any lease, and than the time after which a silent connection counts as dead.
const LONG: Duration = Duration::from_secs(12);

/// What the serving node of the first site is cut off from.
struct Cut<'a> {
    fault: &'a str,
    /// Cuts the node, given its number.
    cut: &'a dyn Fn(&Places, &Network, usize),
}

#[tokio::test]
async fn a_serving_node_that_is_cut_off_from_its_site_is_replaced_whichever_way_the_cut_goes() {
    let Some(places) = Places::lay("cuts within a site", 2) else { return };
    let both = |places: &Places, network: &Network, node| {
        network.part(&[&places.nodes[node]], &places.neighbours(node));
    };
    let unheard = |places: &Places, network: &Network, node| {
        network.cut(&[&places.nodes[node]], &places.neighbours(node));
    };
    let deaf = |places: &Places, network: &Network, node| {
        network.cut(&places.neighbours(node), &[&places.nodes[node]]);
    };
    let cuts = [
        Cut { fault: "the serving node cut off from the other nodes of its site", cut: &both },
        Cut { fault: "the same one way: it still hears them", cut: &unheard },
        Cut { fault: "the same one way: they still hear it", cut: &deaf },
    ];
    run(&places, &cuts).await;
}

#[tokio::test]
async fn a_serving_node_without_its_database_or_the_other_site_gives_way_to_one_that_has_both() {
    let Some(places) = Places::lay("cuts around a serving node", 2) else { return };
    let database = |places: &Places, network: &Network, node: usize| {
        network.part(&[&places.nodes[node]], &[&places.servers[node / NODES]]);
    };
    let other_site = |places: &Places, network: &Network, node: usize| {
        network.part(&[&places.nodes[node]], &places.site(1 - node / NODES));
    };
    let cuts = [
        Cut { fault: "the serving node cut off from its database alone", cut: &database },
        Cut { fault: "the serving node cut off from the other site alone", cut: &other_site },
    ];
    run(&places, &cuts).await;
}

async fn run(places: &Places, cuts: &[Cut<'_>]) {
    let mut cluster = Cluster::start_in(places).await;
    cluster.write(1);
    for Cut { fault, cut } in cuts {
        let mut times = Vec::new();
        for _ in 0..rounds() {
            cluster.arrival().await;
            let victim = cluster.serving(NODES, 0).await;
            cut(places, &places.network, victim);
            times.push(cluster.replacement(NODES, 0, victim).await);
            places.network.heal();
            cluster.deployment.wait_ready(victim).await;
        }
        report(fault, times);
    }
    cluster.assert_whole().await;
}

/// The other two still agree, so that both may go on or one may be replaced; changes go on either way.
#[tokio::test]
async fn a_serving_node_that_is_cut_off_from_one_other_node_costs_no_more_than_its_work() {
    let Some(places) = Places::lay("a cut between two nodes", 2) else { return };
    let mut cluster = Cluster::start_in(&places).await;
    cluster.write(5);
    let mut times = Vec::new();
    for _ in 0..rounds() {
        cluster.arrival().await;
        let serving = cluster.serving(NODES, 0).await;
        let leader = cluster.leader(serving).await;
        let other = if leader == serving { (serving + 1) % NODES } else { leader };
        places.network.part(&[&places.nodes[serving]], &[&places.nodes[other]]);
        times.push(cluster.slowest_arrival(LONG / 2).await);
        places.network.heal();
        for node in [serving, other] {
            cluster.deployment.wait_ready(node).await;
        }
    }
    report("the serving node cut off from one other node, the leader if it can be", times);
    cluster.assert_whole().await;
}

/// Nothing within a site may depend on another site.
#[tokio::test]
async fn sites_that_were_cut_off_from_each_other_go_on_where_they_were_even_with_other_nodes() {
    let Some(places) = Places::lay("cuts between sites", 2) else { return };
    let mut cluster = Cluster::start_in(&places).await;
    cluster.write(3);
    let mut times = Vec::new();
    for round in 0..rounds() {
        cluster.arrival().await;
        let (here, there): (Vec<&NetworkHost>, Vec<&NetworkHost>) = (places.site(0), places.site(1));
        places.network.part(&here, &there);
        let began = Instant::now();
        // Nodes of both sites restart and know nothing of each other.
        for site in 0..2 {
            let victim = cluster.serving(site * NODES + round % NODES, site).await;
            cluster.deployment.kill9(victim);
            cluster.deployment.start(victim);
        }
        tokio::time::sleep(LONG.saturating_sub(began.elapsed())).await;
        places.network.heal();
        times.push(cluster.arrival().await);
    }
    report("both sites cut off from each other, from the end of that on", times);
    cluster.assert_whole().await;
}
