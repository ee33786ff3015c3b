//! Polls every other node for its status once a second, or every two seconds through a message broker. The
//! replies let any node show the status of the whole
//! cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinHandle, JoinSet};
use tokio::time::timeout;
use weft_actors::ports::{Clock, PeerError, PeerStream, Peers};
use weft_actors::task;
use weft_core::cluster::gossip::relayed::RELAYED_EVERY;
use weft_core::common::time::Micros;
use weft_core::transport::link::broker::CONNECT_ROUND_TRIPS;
use weft_core::transport::link::message::{FromClient, FromServer, Hello, PROTOCOL, Purpose};

use crate::node::neighbours::reports::{NodeReport, ReportTime};
use crate::node::view::status::NodeState;
use crate::node::wall_clock::WallClock;

const INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for connecting to another node, and for its reply. It is short, so that every node soon
/// notices when a network partition has healed.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Starts polling, until the handle is aborted. Nodes that join are polled as soon as they are known.
pub fn start(state: Arc<NodeState>, peers: Arc<dyn Peers>) -> JoinHandle<()> {
    task::spawn(task::vital("asking other nodes for their status", async move {
        let mut asked: BTreeMap<String, (String, AbortHandle)> = BTreeMap::new();
        let mut asking = JoinSet::new();
        loop {
            let all = state.current.get().neighbours.all();
            asked.retain(|id, (_, asking)| {
                let is_there = all.contains_key(id);
                if !is_there {
                    asking.abort();
                }
                is_there
            });
            for (id, address) in all {
                match asked.get(&id) {
                    Some((known, _)) if *known == address => continue,
                    Some((_, moved)) => moved.abort(),
                    None => {}
                }
                let ask = ask_for_ever(state.clone(), peers.clone(), id.clone(), address.clone());
                asked.insert(id, (address, task::spawn_in(&mut asking, ask)));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }))
}

async fn ask_for_ever(state: Arc<NodeState>, peers: Arc<dyn Peers>, id: String, address: String) {
    loop {
        if let Err(error) = ask(&state, peers.as_ref(), &id, &address).await {
            tracing::debug!(node = id, %error, "did not answer");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Polls on one connection until it fails.
async fn ask(state: &NodeState, peers: &dyn Peers, id: &str, address: &str) -> Result<(), PeerError> {
    let hello = Hello {
        protocol: PROTOCOL,
        cluster: state.current.get().neighbours.deployment.cluster.clone(),
        node: state.node.id.clone(),
        purpose: Purpose::Status,
    };
    let late = |_| PeerError::Unreachable(format!("{address} did not answer in time"));
    let delay_max = peers.delay_max(address);
    let is_brokered = !delay_max.is_zero();
    let connect_max = ANSWER_MAX + CONNECT_ROUND_TRIPS * delay_max;
    let mut stream = timeout(connect_max, peers.connect(address.to_owned(), hello)).await.map_err(late)??;
    loop {
        let asked = WallClock.now();
        stream.send(FromClient::StatusRequest).await?;
        let answered = timeout(ANSWER_MAX + delay_max, answer(stream.as_mut())).await;
        let NodeReport { report, clock_us, news, members } = answered.map_err(late)??;
        state.clocks.measured(id, asked, WallClock.now(), Micros(clock_us));
        state.news.heard(id, news);
        let at = ReportTime::now(delay_max);
        if is_brokered {
            state.brokers.record_members(id, &report.site, members, at.lifetime);
        }
        state.heard(id, report, at);
        tokio::time::sleep(if is_brokered { RELAYED_EVERY } else { INTERVAL }).await;
    }
}

async fn answer(stream: &mut dyn PeerStream) -> Result<NodeReport, PeerError> {
    loop {
        match stream.receive().await? {
            FromServer::Status(json) => {
                return serde_json::from_str(&json)
                    .map_err(|error| PeerError::Refused(format!("its status cannot be read: {error}")));
            }
            FromServer::Refused { reason, .. } => return Err(PeerError::Refused(reason)),
            _ => {}
        }
    }
}
