//! Sends a simulated node's gossip. Only the transport is a model, and the product's own failure detector
//! decides which nodes are alive.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rand::seq::IndexedRandom;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use weft_actors::node::facts::holdings;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_core::cluster::gossip::announcement::NodeAnnouncement;
use weft_core::cluster::gossip::liveness::{
    FailureDetector, Members, NodeLocation, NodeObservation, NodeRun,
};
use weft_core::common::formats::Formats;

use crate::sim::net::{Net, site_of};

/// As the real ones do.
const ROUND_EVERY: Duration = Duration::from_millis(200);
const LOOKS_A_ROUND: u32 = 2;
/// How many others a node speaks to each time.
const SPOKEN_TO: usize = 3;

/// Where a host's others find it.
pub fn peer_address(host: &str) -> String {
    format!("{host}:7400")
}

/// Gossips for a node for ever. `started` increases with each start of the node.
pub async fn speak(
    net: Net,
    node: String,
    started: u64,
    everyone: Vec<String>,
    workers: Vec<Arc<InstanceWorker>>,
    members: watch::Sender<Arc<Members>>,
) {
    let others: Vec<String> = everyone.into_iter().filter(|other| *other != node).collect();
    let own = NodeRun { id: node.clone(), generation: started, address: address(&node) };
    let place = NodeLocation {
        site: site_of(&node).to_owned(),
        peer: peer_address(&node),
        ..NodeLocation::default()
    };
    let mut roll = FailureDetector::new(own.clone());
    let mut known: BTreeMap<NodeRun, NodeObservation> = BTreeMap::new();
    let began = Instant::now();
    for look in 0_u64.. {
        for heard in net.heard(&node) {
            let newest = known.get(&heard.run).map_or(0, |known| known.beat);
            if heard.beat > newest && heard.run != own {
                known.insert(heard.run.clone(), heard);
            }
        }
        let announcement = NodeAnnouncement {
            sources: holdings(&workers),
            load_percent: 0,
            config: 0,
            formats: Formats::Current,
        };
        let (run, place) = (own.clone(), place.clone());
        known.insert(
            own.clone(),
            NodeObservation { run, beat: look + 1, leaving: false, place, announcement },
        );
        let seen = roll.look(began.elapsed(), known.values().cloned().collect());
        members.send_if_modified(|members| {
            let is_new = **members != seen;
            *members = Arc::new(seen);
            is_new
        });
        if look % u64::from(LOOKS_A_ROUND) == 0 {
            for other in others.choose_multiple(&mut rand::rng(), SPOKEN_TO) {
                net.gossip(&node, other, known.values().cloned().collect());
            }
        }
        sleep(ROUND_EVERY / LOOKS_A_ROUND).await;
    }
}

/// Returns a stable dummy address, to which nothing is sent. One id at two addresses would count as two
/// nodes.
fn address(node: &str) -> SocketAddr {
    let port = node.bytes().fold(7u16, |port, byte| port.wrapping_mul(31).wrapping_add(u16::from(byte)));
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}
