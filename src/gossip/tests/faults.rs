//! Tests of gossip under faults: lost and forged datagrams, partitions, and killed or paused nodes.

use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::cluster::gossip::key::GossipKey;

use super::net::Net;
use super::{alive, at, config, holding, start, start_all, until, until_all_see};
use crate::gossip::keys::{LearnedKeys, SharedKey};
use crate::gossip::{Gossip, GossipConfig};

const ALL: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "n6"];

/// Checks for the given time that every node sees all six as alive.
async fn nobody_is_missed(nodes: &[Gossip], time: Duration) {
    let watch = nodes.iter().map(|node| async {
        let mut members = node.members();
        let missed = members.wait_for(|members| alive(members) != ALL).await;
        panic!("{} missed some: {:#?}", node.address(), missed.expect("it runs"));
    });
    tokio::select! {
        () = tokio::time::sleep(time) => {}
        _ = futures::future::join_all(watch) => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_node_is_not_alive_after_some_two_seconds() {
    for seed in 0..5 {
        let net = Net::new(seed);
        let mut nodes = start_all(&net, 6);
        until_all_see(&nodes, &ALL).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        drop(nodes.pop());
        for node in &nodes {
            let took = until(node, "noticed", |members| alive(members) == ALL[..5]).await;
            assert!(took < Duration::from_millis(2300), "seed {seed}: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stands_still_for_a_second_stays_alive_and_declares_nobody_dead() {
    for seed in 0..5 {
        let net = Net::new(seed);
        let nodes = start_all(&net, 6);
        until_all_see(&nodes, &ALL).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        tokio::join!(
            net.set_stop_reason(at(3), Duration::from_secs(1)),
            nobody_is_missed(&nodes, Duration::from_secs(5))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_is_missed_where_a_fifth_is_lost_and_a_fifth_repeated() {
    let net = Net::new(7);
    net.lose(20);
    let nodes = start_all(&net, 6);
    until_all_see(&nodes, &ALL).await;
    nobody_is_missed(&nodes, Duration::from_secs(60)).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_hear_each_other_only_by_way_of_others_are_alive_to_each_other() {
    let net = Net::new(8);
    net.cut(at(1), at(2));
    for to in 3..=5 {
        net.cut(at(6), at(to));
        net.cut(at(to), at(6));
    }
    let nodes = start_all(&net, 6);
    until_all_see(&nodes, &ALL).await;
    nobody_is_missed(&nodes, Duration::from_secs(60)).await;
}

#[tokio::test(start_paused = true)]
async fn sites_that_were_cut_off_for_longer_than_chitchat_remembers_the_dead_find_each_other_again() {
    let net = Net::new(13);
    let nodes = start_all(&net, 2);
    nodes[0].say(holding(7));
    until_all_see(&nodes, &ALL[..2]).await;
    net.cut(at(1), at(2));
    net.cut(at(2), at(1));
    tokio::time::sleep(Duration::from_secs(11 * 60)).await;
    let members = nodes[1].members().borrow().clone();
    assert_eq!((members["n1"].alive, &members["n1"].announcement), (false, &holding(7)), "it is still shown");
    net.heal();
    nodes[0].say(holding(8));
    until_all_see(&nodes, &ALL[..2]).await;
    until(&nodes[1], "told", |members| members["n1"].announcement == holding(8)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_token_is_not_heard_and_counted() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let net = Net::new(9);
    let nodes = start_all(&net, 2);
    let keys = Arc::new(SharedKey::new(GossipKey::from_token(b"wrong", "shop")));
    let stranger = start(&net, GossipConfig { keys, ..config(3, &[1, 2]) });
    until_all_see(&nodes, &ALL[..2]).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(nodes[0].members().borrow().len(), 2);
    assert_eq!(alive(&stranger.members().borrow()), ["n3"]);
    let counted = recorder.handle().render();
    let forged =
        counted.lines().find(|line| line.contains("weft_gossip_refused_packets_total{reason=\"forged\"}"));
    assert!(forged.is_some_and(|line| !line.ends_with(" 0")), "{counted}");
}

#[tokio::test(start_paused = true)]
async fn nodes_with_keys_of_their_own_hear_each_other_once_they_told() {
    let net = Net::new(10);
    let keys = [Arc::new(LearnedKeys::draw()), Arc::new(LearnedKeys::draw())];
    let nodes: Vec<Gossip> = [(1, &keys[0]), (2, &keys[1])]
        .map(|(n, keys)| start(&net, GossipConfig { keys: keys.clone(), ..config(n, &[1, 2]) }))
        .into();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(alive(&nodes[0].members().borrow()), ["n1"]);
    keys[0].learn("n2", keys[1].secret());
    keys[1].learn("n1", keys[0].secret());
    until_all_see(&nodes, &ALL[..2]).await;
}

#[tokio::test(start_paused = true)]
async fn garbage_changes_nothing() {
    let net = Net::new(11);
    let nodes = start_all(&net, 6);
    until_all_see(&nodes, &ALL).await;
    let mut chance = StdRng::seed_from_u64(11);
    let noise = async {
        loop {
            let mut bytes = vec![0; chance.random_range(0..3000)];
            chance.fill(&mut bytes[..]);
            // Half of the garbage starts with the current version byte.
            bytes.iter_mut().take(1).filter(|byte| **byte % 2 == 0).for_each(|byte| *byte = 1);
            net.post(at(99), at(chance.random_range(1..=6)), &bytes);
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::select! {
        () = noise => {}
        () = nobody_is_missed(&nodes, Duration::from_secs(6)) => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_recording_of_dead_nodes_does_not_make_them_look_alive() {
    let net = Net::new(12);
    let nodes = start_all(&net, 3);
    net.record();
    until_all_see(&nodes, &ALL[..3]).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let recorded = net.recorded();
    drop(nodes);
    // The new node has no memory of earlier messages, and no live node to ask.
    let alone = start(&net, GossipConfig { generation: 2, ..config(2, &[1, 3]) });
    until(&alone, "there", |members| alive(members) == ["n2"]).await;
    for (from, to, bytes) in &recorded {
        net.post(*from, *to, bytes);
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert_eq!(alive(&alone.members().borrow()), ["n2"]);
    }
}

/// n1 and n2 are behind a broker from each other, and n3 reaches both directly.
#[tokio::test(start_paused = true)]
async fn a_node_behind_a_broker_gets_no_gossip_although_a_third_site_names_it() {
    let net = Net::new(1);
    let behind =
        |n: u16, site: &str| GossipConfig { brokered_sites: [site.to_owned()].into(), ..config(n, &[3]) };
    let mut third = config(3, &[1, 2]);
    third.place.site = "gz".to_owned();
    let nodes = [behind(1, "bj"), behind(2, "sh"), third].map(|config| start(&net, config));
    until_all_see(&nodes, &["n1", "n2", "n3"]).await;
    net.record();
    tokio::time::sleep(Duration::from_secs(10)).await;
    let sent = net.recorded();
    assert!(!sent.is_empty() && sent.iter().all(|(from, to, _)| [*from, *to].contains(&at(3))));
    assert_eq!(alive(&nodes[0].members().borrow()), ["n1", "n2", "n3"]);
}
