//! Tests of gossip over real UDP sockets on loopback addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Instant;

use super::{alive, config, until, until_all_see};
use crate::gossip::{Gossip, GossipConfig, GossipError};

/// A port that is free now.
fn free(ip: IpAddr) -> SocketAddr {
    let socket = std::net::UdpSocket::bind((ip, 0)).expect("a free port");
    socket.local_addr().expect("it is bound")
}

/// The `n`-th node at this address, which others know by `host`.
fn over_udp(n: u16, listen: SocketAddr, host: &str, seeds: &[String]) -> Gossip {
    let mut config = config(n, &[]);
    config.place.peer = format!("{host}:{}", listen.port());
    Gossip::start(GossipConfig { listen, seeds: seeds.to_vec(), ..config }).expect("a free port")
}

/// With `--nocapture`, this prints the measured times.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn six_nodes_find_each_other_and_miss_the_one_that_is_killed() {
    let listen: Vec<SocketAddr> = (0..6).map(|_| free(Ipv4Addr::LOCALHOST.into())).collect();
    let seeds: Vec<String> = listen.iter().map(ToString::to_string).collect();
    let began = Instant::now();
    let mut nodes: Vec<Gossip> =
        (1..).zip(&listen).map(|(n, listen)| over_udp(n, *listen, "127.0.0.1", &seeds)).collect();
    until_all_see(&nodes, &["n1", "n2", "n3", "n4", "n5", "n6"]).await;
    eprintln!("all see all after {:?}", began.elapsed());
    let killed = Instant::now();
    drop(nodes.pop());
    for node in &nodes {
        until(node, "noticed", |members| !alive(members).contains(&"n6")).await;
        eprintln!("{} misses the killed one after {:?}", node.address(), killed.elapsed());
    }
    let back = Instant::now();
    let mut again = GossipConfig { generation: 2, listen: listen[5], seeds, ..config(6, &[]) };
    again.place.peer = listen[5].to_string();
    nodes.push(Gossip::start(again).expect("its port is free again"));
    until_all_see(&nodes, &["n1", "n2", "n3", "n4", "n5", "n6"]).await;
    eprintln!("all see it back after {:?}", back.elapsed());
}

#[tokio::test]
async fn nodes_are_found_by_name_and_by_both_kinds_of_addresses() {
    // One node listens on all IPv4 and IPv6 addresses.
    let wide = free(Ipv6Addr::UNSPECIFIED.into());
    let (four, six) = (free(Ipv4Addr::LOCALHOST.into()), free(Ipv6Addr::LOCALHOST.into()));
    let seed = |host: &str| [format!("{host}:{}", wide.port())];
    let nodes = [
        over_udp(1, wide, "localhost", &[]),
        over_udp(2, four, "localhost", &seed("localhost")),
        over_udp(3, six, "[::1]", &seed("[::1]")),
    ];
    for (node, other) in [(0, "n2"), (0, "n3"), (1, "n1"), (2, "n1"), (1, "n3")] {
        until(&nodes[node], "found", |members| alive(members).contains(&other)).await;
    }
}

#[tokio::test]
async fn a_port_in_use_and_a_foreign_address_are_told_in_one_line() {
    let taken = std::net::UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let listen = taken.local_addr().expect("it is bound");
    let in_use = Gossip::start(GossipConfig { listen, ..config(1, &[]) }).expect_err("it is taken");
    assert!(matches!(in_use, GossipError::InUse { .. }));
    assert_eq!(
        in_use.to_string(),
        format!(
            "config key sites.sh.nodes.n1.peer: the UDP port of {listen} is in use; stop the program that uses it, \
             or choose another port"
        )
    );
    let foreign = Gossip::start(GossipConfig {
        listen: "192.0.2.1:7400".parse().expect("an address"),
        ..config(1, &[])
    });
    let line = foreign.expect_err("it is for documentation only").to_string();
    assert!(line.contains("192.0.2.1:7400") && line.ends_with("choose an address of this machine"), "{line}");
}
