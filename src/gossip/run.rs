//! The task behind gossip. It runs chitchat, publishes this node's state through it, and turns what it
//! receives into the list of members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chitchat::{
    ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState, Serializable,
    spawn_chitchat,
};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;
use weft_actors::metrics;
use weft_core::cluster::gossip::announcement::NodeAnnouncement;
use weft_core::cluster::gossip::liveness::{
    DuplicateNodeId, FailureDetector, Members, NodeLocation, NodeObservation, NodeRun,
};

use super::GossipConfig;
use super::fence::FencedWire;
use super::seeds::{SeedAddresses, look_up, look_up_for_ever};
use super::socket::SealedTransport;

/// The interval between gossip rounds, in each of which a node contacts a few others.
const ROUND_EVERY: Duration = Duration::from_millis(200);
/// How often the node decides which members are alive.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How often configured nodes that seem dead are contacted, in case they are back or a partition has healed.
const SEEDS_EVERY: Duration = Duration::from_millis(500);
/// Long enough for the announcement that this node is leaving to reach other sites.
const LAST_WORD_FOR: Duration = Duration::from_millis(400);
/// The pause before failed gossip is restarted, or the lookup of the node's own name is retried.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// chitchat tells new nodes about dead incarnations for half of this time. That is long enough for all nodes
/// to learn of the death, and short enough for a node that crashes at each start. The roll decides how long
/// dead nodes are shown.
const DEAD_TOLD_FOR: Duration = Duration::from_secs(10 * 60);

const SITE: &str = "site";
const ZONE: &str = "zone";
const PEER: &str = "peer";
const ADMIN: &str = "admin";
const LEAVING: &str = "leaving";

/// The task behind [`super::Gossip`].
pub(super) struct GossipTask {
    pub(super) config: GossipConfig,
    /// The address on which the node listens.
    pub(super) address: SocketAddr,
    pub(super) wire: Arc<FencedWire>,
    pub(super) to_say: watch::Receiver<NodeAnnouncement>,
    /// The ids of the removed nodes.
    pub(super) to_leave_out: watch::Receiver<BTreeSet<String>>,
    pub(super) members: watch::Sender<Arc<Members>>,
    pub(super) conflicts: watch::Sender<Option<DuplicateNodeId>>,
    pub(super) stopping: CancellationToken,
}

impl GossipTask {
    pub(super) async fn run(mut self) {
        let (found, seeds) = watch::channel(SeedAddresses::new());
        let looking_up = look_up_for_ever(self.config.seeds.clone(), found);
        let stopping = self.stopping.clone();
        let speaking = async {
            let address = self.own_address().await;
            // After a failure, gossip restarts with the next generation, so that other nodes accept its state
            // as new.
            for generation in self.config.generation.. {
                let run = NodeRun { id: self.config.node.clone(), generation, address };
                match self.speak(run, &seeds).await {
                    Ok(()) => return,
                    Err(cause) => {
                        tracing::error!(%cause, "gossip, by which nodes detect each other, failed and is restarting")
                    }
                }
                sleep(AGAIN_AFTER).await;
            }
        };
        tokio::select! {
            () = speaking => {}
            // The lookup ends early if all seeds are IP addresses, which must not end gossip.
            () = async { looking_up.await; std::future::pending().await } => {}
            () = async { stopping.cancelled().await; sleep(2 * LAST_WORD_FOR).await } => {}
        }
    }

    /// Resolves this node's announced peer address to an IP address of the version on which it listens.
    async fn own_address(&self) -> SocketAddr {
        let peer = &self.config.place.peer;
        let mut is_told = false;
        loop {
            let cause = match look_up(peer).await {
                Ok(addresses) => match best_of(&addresses, self.address) {
                    Some(address) => {
                        if address.ip().is_loopback() && !self.address.ip().is_loopback() {
                            tracing::warn!(
                                "{peer} resolves to the loopback address {address} on this machine, which other \
                                 nodes cannot reach; remove the name from the line that begins with 127. in /etc/hosts"
                            );
                        }
                        return address;
                    }
                    None => "the name has no address of the IP version on which this node listens".to_owned(),
                },
                Err(cause) => cause,
            };
            if !std::mem::replace(&mut is_told, true) {
                tracing::warn!(
                    address = %peer, %cause,
                    "cannot resolve this node's own peer address, so it cannot detect other nodes; retrying"
                );
            }
            sleep(AGAIN_AFTER).await;
        }
    }

    /// Runs gossip until the node stops. The errors come from chitchat, which has no error type of its own.
    async fn speak(
        &mut self,
        run: NodeRun,
        seeds: &watch::Receiver<SeedAddresses>,
    ) -> Result<(), anyhow::Error> {
        let transport = SealedTransport { wire: self.wire.clone(), keys: self.config.keys.clone() };
        let pairs = place_pairs(&self.config.place);
        let chitchat = spawn_chitchat(self.chitchat(&run), pairs, &transport).await?;
        let broken = chitchat.termination_watcher();
        tokio::pin!(broken);
        let mut roll = FailureDetector::new(run.clone());
        let mut looks = interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let began = Instant::now();
        let mut seeds_due = began;
        let mut told: BTreeMap<String, String> = BTreeMap::new();
        loop {
            tokio::select! {
                _ = looks.tick() => {}
                ended = &mut broken => return ended.and(Err(anyhow::anyhow!("the gossip task ended unexpectedly"))),
                () = self.stopping.cancelled() => {
                    self.say_goodbye(&chitchat).await?;
                    return chitchat.shutdown().await;
                }
            }
            let pairs = self.to_say.borrow_and_update().to_pairs();
            let sightings = chitchat
                .with_chitchat(|chitchat| {
                    tell(chitchat.self_node_state(), &mut told, &pairs);
                    chitchat.node_states().values().filter_map(sighting).collect()
                })
                .await;
            self.publish(roll.look(began.elapsed(), sightings), roll.conflict());
            if Instant::now() >= seeds_due {
                seeds_due = Instant::now() + SEEDS_EVERY;
                for address in self.silent_seeds(&seeds.borrow()) {
                    chitchat.gossip(address)?;
                }
            }
        }
    }

    fn chitchat(&self, run: &NodeRun) -> ChitchatConfig {
        ChitchatConfig {
            chitchat_id: ChitchatId::new(run.id.as_str(), run.generation, run.address),
            cluster_id: self.config.cluster.clone(),
            gossip_interval: ROUND_EVERY,
            listen_addr: self.address,
            // This module resolves and contacts the seeds itself, because chitchat resolves names only once a
            // minute.
            seed_nodes: Vec::new(),
            // This only affects which nodes chitchat contacts first. The roll decides which nodes are alive.
            failure_detector_config: FailureDetectorConfig {
                initial_interval: Duration::from_millis(500),
                dead_node_grace_period: DEAD_TOLD_FOR,
                ..FailureDetectorConfig::default()
            },
            marked_for_deletion_grace_period: DEAD_TOLD_FOR,
            catchup_callback: None,
            extra_liveness_predicate: None,
        }
    }

    fn publish(&self, mut members: Members, conflict: Option<DuplicateNodeId>) {
        self.wire.update(&members);
        let left_out = self.to_leave_out.borrow().clone();
        members.retain(|id, _| *id == self.config.node || !left_out.contains(id));
        let alive = members.values().filter(|member| member.alive).count();
        metrics::GOSSIP_MEMBERS.gauge(&[("state", "alive")]).set(alive as f64);
        metrics::GOSSIP_MEMBERS.gauge(&[("state", "dead")]).set((members.len() - alive) as f64);
        self.members.send_if_modified(|known| {
            let is_new = **known != members;
            if is_new {
                *known = Arc::new(members);
            }
            is_new
        });
        self.conflicts.send_if_modified(|known| {
            let is_new = *known != conflict;
            *known = conflict;
            is_new
        });
    }

    /// Returns the addresses of configured nodes that no live member announces.
    fn silent_seeds(&self, found: &SeedAddresses) -> Vec<SocketAddr> {
        let members = self.members.borrow();
        let alive: Vec<_> = members.values().filter(|member| member.alive).collect();
        // A node may announce an address that is unreachable from this one. It then stays in contact only as
        // a seed.
        let is_silent =
            |addresses: &[SocketAddr]| !alive.iter().any(|member| addresses.contains(&member.run.address));
        let silent = found.iter().filter(|(_, addresses)| is_silent(addresses));
        silent.flat_map(|(_, addresses)| addresses).copied().filter(|to| reaches(self.address, *to)).collect()
    }

    /// Announces that this node is leaving, so that the others need not wait for a timeout.
    async fn say_goodbye(&self, chitchat: &ChitchatHandle) -> Result<(), anyhow::Error> {
        chitchat.with_chitchat(|chitchat| chitchat.self_node_state().set(LEAVING, "yes")).await;
        let members = self.members.borrow().clone();
        for member in members.values().filter(|member| member.alive && member.run.id != self.config.node) {
            chitchat.gossip(member.run.address)?;
        }
        sleep(LAST_WORD_FOR).await;
        Ok(())
    }
}

/// Chooses the address to announce, preferring one that is not a loopback address.
fn best_of(addresses: &[SocketAddr], from: SocketAddr) -> Option<SocketAddr> {
    let reached = addresses.iter().copied().filter(|to| reaches(from, *to));
    reached.min_by_key(|to| to.ip().is_loopback())
}

/// Returns whether a socket at `from` can send to `to`. A socket on the IPv6 wildcard address also reaches
/// IPv4.
fn reaches(from: SocketAddr, to: SocketAddr) -> bool {
    from.is_ipv6() == to.is_ipv6() || from.ip() == Ipv6Addr::UNSPECIFIED
}

fn place_pairs(place: &NodeLocation) -> Vec<(String, String)> {
    let NodeLocation { site, zone, peer, admin } = place;
    [(SITE, site), (ZONE, zone), (PEER, peer), (ADMIN, admin)]
        .map(|(key, value)| (key.to_owned(), value.clone()))
        .into()
}

/// Updates this node's state in chitchat: sets the current keys, and deletes the obsolete ones.
fn tell(own: &mut NodeState, told: &mut BTreeMap<String, String>, pairs: &BTreeMap<String, String>) {
    if told == pairs {
        return;
    }
    for (key, value) in pairs {
        own.set(key, value);
    }
    for key in told.keys().filter(|key| !pairs.contains_key(*key)) {
        own.delete(key);
    }
    told.clone_from(pairs);
}

/// Returns what chitchat knows of one incarnation of a node, or `None` until its site and address have
/// arrived.
fn sighting(state: &NodeState) -> Option<NodeObservation> {
    let id = state.chitchat_id();
    let text = |key: &str| state.get(key).map(str::to_owned);
    let place = NodeLocation {
        site: text(SITE)?,
        zone: text(ZONE).unwrap_or_default(),
        peer: text(PEER)?,
        admin: text(ADMIN).unwrap_or_default(),
    };
    Some(NodeObservation {
        run: NodeRun {
            id: id.node_id.to_string(),
            generation: id.generation_id,
            address: id.gossip_advertise_addr,
        },
        beat: beat(state)?,
        leaving: state.get(LEAVING).is_some(),
        place,
        announcement: NodeAnnouncement::from_pairs(state.key_values()),
    })
}

/// Returns the heartbeat counter. chitchat exposes only its encoding, which is eight bytes in little-endian
/// order.
fn beat(state: &NodeState) -> Option<u64> {
    let bytes = state.heartbeat().serialize_to_vec();
    bytes.try_into().ok().map(u64::from_le_bytes)
}
