//! Deployments that mix direct links and brokers.

use std::time::Duration;

use cluster_tests::brokers::{BrokerProcess, section};
use cluster_tests::nodes::wait_equal;
use cluster_tests::workload::TABLES_SQL;

use crate::support::{BJ, BROKER_HOST, IsolatedHosts, NAMES, PLAIN_TABLE, SH};

const GZ: usize = 2;

fn channel(one: &str, other: &str) -> String {
    format!("[channels.{one}-{other}]\nbetween = [\"{one}.main\", \"{other}.main\"]\ntables = [\"shop.*\"]\n")
}

#[tokio::test]
async fn three_sites_converge_although_two_nodes_have_the_same_address() {
    let Some(hosts) = IsolatedHosts::lay(3, &[(0, 2), (1, 2)]) else { return };
    let nats = BrokerProcess::nats(BROKER_HOST, &[]).await;
    let second = section(&nats.keys, &["bj", "gz"]).replace("brokers.bus", "brokers.ferry");
    let channels = [channel("sh", "bj"), channel("sh", "gz"), channel("bj", "gz")].concat();
    let mut sites =
        hosts.sites(1, TABLES_SQL, &(section(&nats.keys, &["sh", "gz"]) + &second + &channels)).await;
    let peer =
        |site: usize| format!("\"{}:{}\"", hosts.hosts[site].address, sites.deployment.peer_port(site));
    hosts.hosts[GZ].add_address(hosts.hosts[SH].address);
    sites.edit_config(|text| text.replace(&peer(GZ), &peer(SH)));
    sites.deployment.start_all().await;
    sites.wait_healthy().await;
    sites.write_conflicts_for(Duration::from_secs(5)).await;
    assert!(sites.metric(SH, "weft_link_peers", "").await > 0.0, "bj-1 connects directly");
    assert_eq!(sites.metric(GZ, "weft_link_peers", "").await, 0.0);
    assert_eq!(sites.deployment.status(GZ).await.expect("it runs").nodes[0].brokers.len(), 2);
}

#[tokio::test]
async fn a_change_crosses_a_chain_although_its_ends_never_run_together() {
    let Some(hosts) = IsolatedHosts::lay(3, &[(0, 1), (0, 2), (1, 2)]) else { return };
    let nats = BrokerProcess::nats(BROKER_HOST, &[]).await;
    let more = section(&nats.keys, &NAMES) + &channel("sh", "bj") + &channel("bj", "gz");
    let mut sites = hosts.sites(1, PLAIN_TABLE, &more).await;
    sites.deployment.start(BJ);
    for (id, end) in [(1, GZ), (2, SH), (3, GZ), (4, SH)] {
        sites.deployment.start(end);
        let (from, to) = (format!("{}.main", NAMES[end]), "bj.main");
        sites
            .wait_status(BJ, "the direction from the end has started", |status| {
                status.channels.iter().any(|one| one.from == from && one.to == to && one.watermark.is_some())
            })
            .await;
        // Nothing is written until both ends have started their channel once.
        if id > 1 {
            sites.servers[end].execute(&format!("INSERT INTO shop.t VALUES ({id}, '')")).await;
        }
        wait_equal(&[&sites.servers[end], &sites.servers[BJ]], &["shop.t"]).await;
        sites
            .wait_status(end, "the direction to the end has started", |status| {
                status.channels.iter().any(|one| one.to == from && one.watermark.is_some())
            })
            .await;
        assert_eq!(sites.deployment.terminate(end), Some(0));
    }
    assert_eq!(sites.servers[GZ].text("SELECT id FROM shop.t ORDER BY id").await, ["2", "3"]);
    assert_eq!(sites.servers[SH].text("SELECT id FROM shop.t ORDER BY id").await, ["2", "3", "4"]);
}
