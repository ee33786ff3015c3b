//! Tests of gossip between several nodes. Most use an in-memory network and tokio's paused clock, and some
//! use real sockets.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use weft_core::cluster::gossip::announcement::{InstanceHolding, NodeAnnouncement, Role};
use weft_core::cluster::gossip::key::GossipKey;
use weft_core::cluster::gossip::liveness::{Members, NodeLocation};
use weft_core::common::formats::Formats;
use weft_core::common::scn::Scn;

use self::net::Net;
use super::keys::SharedKey;
use super::{Gossip, GossipConfig};

mod faults;
mod net;
mod sockets;

fn at(n: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 7000 + n))
}

/// The `n`-th node, of the first site if `n` is odd; its seeds are the nodes of these numbers.
fn config(n: u16, seeds: &[u16]) -> GossipConfig {
    let place = NodeLocation {
        site: if n % 2 == 1 { "sh" } else { "bj" }.into(),
        zone: String::new(),
        peer: at(n).to_string(),
        admin: format!("127.0.0.1:{n}"),
    };
    GossipConfig {
        cluster: "shop".into(),
        node: format!("n{n}"),
        place,
        generation: 1,
        listen: at(n),
        listen_key: format!("sites.sh.nodes.n{n}.peer"),
        seeds: seeds.iter().map(|&seed| at(seed).to_string()).collect(),
        brokered_sites: Default::default(),
        keys: Arc::new(SharedKey::new(GossipKey::from_token(b"secret", "shop"))),
    }
}

fn start(net: &Net, config: GossipConfig) -> Gossip {
    Gossip::over(net.host(config.listen), config.listen, config)
}

/// Nodes 1 to `count`, of which each knows all others.
fn start_all(net: &Net, count: u16) -> Vec<Gossip> {
    let all: Vec<u16> = (1..=count).collect();
    all.iter().map(|&n| start(net, config(n, &all))).collect()
}

fn alive(members: &Members) -> Vec<&str> {
    members.values().filter(|member| member.alive).map(|member| &member.run.id[..]).collect()
}

/// Waits until a node sees what is wanted, and says how long that took.
async fn until(gossip: &Gossip, what: &str, is_so: impl Fn(&Members) -> bool) -> Duration {
    let began = Instant::now();
    let mut members = gossip.members();
    let waited = timeout(Duration::from_secs(60), members.wait_for(|members| is_so(members))).await;
    match waited {
        Ok(seen) => drop(seen.expect("it runs")),
        Err(_) => panic!("not {what}: {:#?}", gossip.members().borrow()),
    }
    began.elapsed()
}

async fn until_all_see(nodes: &[Gossip], ids: &[&str]) {
    for gossip in nodes {
        until(gossip, "complete", |members| alive(members) == ids).await;
    }
}

fn holding(log_pos: u64) -> NodeAnnouncement {
    let (newest, oldest) = (Scn::of_transaction(1, 2, log_pos), Scn::of_transaction(1, 1, 4));
    let holding = InstanceHolding { role: Role::Master, newest, oldest, reach: None };
    NodeAnnouncement {
        sources: [("sh.main".to_owned(), holding)].into(),
        load_percent: 12,
        config: 3,
        formats: Formats::Current,
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_of_two_sites_find_each_other_by_one_seed() {
    let net = Net::new(1);
    let nodes: Vec<Gossip> = (1..=6).map(|n| start(&net, config(n, &[1]))).collect();
    until_all_see(&nodes, &["n1", "n2", "n3", "n4", "n5", "n6"]).await;
    let members = nodes[5].members().borrow().clone();
    let (sh, bj) = (&members["n3"].place, &members["n4"].place);
    assert_eq!((&sh.site[..], &sh.peer[..], &sh.admin[..]), ("sh", "10.0.0.1:7003", "127.0.0.1:3"));
    assert_eq!((&bj.site[..], &bj.peer[..], &bj.admin[..]), ("bj", "10.0.0.1:7004", "127.0.0.1:4"));
}

#[tokio::test(start_paused = true)]
async fn what_a_node_says_reaches_all_and_what_it_takes_back_is_gone() {
    let net = Net::new(2);
    let nodes = start_all(&net, 4);
    for announcement in [holding(7), holding(8), NodeAnnouncement::default()] {
        nodes[0].say(announcement.clone());
        for other in &nodes {
            until(other, "told", |members| {
                members.get("n1").is_some_and(|n1| n1.announcement == announcement)
            })
            .await;
        }
    }
}

/// The state is larger than one chitchat message.
#[tokio::test(start_paused = true)]
async fn a_newcomer_learns_all_of_much() {
    let net = Net::new(3);
    let mut nodes = start_all(&net, 2);
    let mut announcement = NodeAnnouncement::default();
    for n in 0..2500u64 {
        // Digits that do not compress away.
        let digits = n.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let scn = |part: u64| Scn::of_transaction(1, part as u32, part % Scn::LOG_POS_MAX);
        let holding = InstanceHolding {
            role: Role::Follower,
            newest: scn(digits),
            oldest: scn(digits.rotate_left(32)),
            reach: None,
        };
        announcement.sources.insert(format!("{digits:x}.{n}"), holding);
    }
    nodes[0].say(announcement.clone());
    nodes.push(start(&net, config(3, &[2])));
    for node in &nodes {
        until(node, "told", |members| members.get("n1").is_some_and(|n1| n1.announcement == announcement))
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_is_gone_for_all_at_once() {
    let net = Net::new(4);
    let mut nodes = start_all(&net, 5);
    until_all_see(&nodes, &["n1", "n2", "n3", "n4", "n5"]).await;
    let last = nodes.pop().expect("five were started");
    let began = Instant::now();
    last.stop().await;
    until_all_see(&nodes, &["n1", "n2", "n3", "n4"]).await;
    assert!(began.elapsed() < Duration::from_millis(700), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_is_back_with_what_it_says_now() {
    let net = Net::new(5);
    let mut nodes = start_all(&net, 3);
    nodes[2].say(holding(7));
    until(&nodes[0], "told", |members| members.get("n3").is_some_and(|n3| n3.announcement == holding(7)))
        .await;
    drop(nodes.pop());
    let again = start(&net, GossipConfig { generation: 2, ..config(3, &[1, 2]) });
    for node in nodes.iter().chain([&again]) {
        let is_back = |members: &Members| {
            members
                .get("n3")
                .is_some_and(|n3| (n3.run.generation, &n3.announcement) == (2, &NodeAnnouncement::default()))
        };
        until(node, "back", is_back).await;
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(*again.conflicts().borrow(), None);
    until_all_see(&nodes, &["n1", "n2", "n3"]).await;
}

#[tokio::test(start_paused = true)]
async fn of_two_nodes_under_one_id_the_later_learns_it() {
    let net = Net::new(6);
    let nodes = start_all(&net, 3);
    until_all_see(&nodes, &["n1", "n2", "n3"]).await;
    let twin = config(9, &[1]);
    let twin = start(&net, GossipConfig { node: "n3".into(), generation: 2, ..twin });
    let mut conflicts = twin.conflicts();
    let learned = timeout(Duration::from_secs(10), conflicts.wait_for(Option::is_some)).await;
    let line = learned.expect("in time").expect("it runs").as_ref().map(ToString::to_string);
    let line = line.expect("one was waited for");
    assert!(
        line.contains("n3 is already running at 10.0.0.1:7003, and this process at 10.0.0.1:7009"),
        "{line}"
    );
    assert_eq!(*nodes[2].conflicts().borrow(), None, "who was first stays");
    assert_eq!(nodes[0].members().borrow()["n3"].run.address, at(3));
}
