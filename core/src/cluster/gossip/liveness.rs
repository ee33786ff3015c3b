//! The failure detector. It decides which nodes are alive from the heartbeat counters that gossip delivers,
//! and detects two running nodes with the same id.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use super::announcement::NodeAnnouncement;

/// A node whose heartbeat counter has not increased for this long is dead. This is longer than a busy machine
/// makes a process wait.
pub const ALIVE_FOR: Duration = Duration::from_millis(1700);
/// At most this much of the time between two updates counts as silence, because this node itself may have
/// been paused.
const LOOK_MAX: Duration = Duration::from_millis(250);
/// Heartbeats of a dead node may still arrive through other nodes. One that arrives this long after the node
/// was first seen proves that it is running.
const PROVEN_AFTER: Duration = Duration::from_secs(3);
/// Dead nodes are forgotten after this.
const FORGET_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Identifies one run of a node process.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeRun {
    pub id: String,
    /// Increases with each start of the node.
    pub generation: u64,
    /// The address on which the node listens for gossip.
    pub address: SocketAddr,
}

/// What gossip currently reports about one run of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeObservation {
    pub run: NodeRun,
    /// The heartbeat counter, which increases while the node runs.
    pub beat: u64,
    /// The node has announced that it is shutting down.
    pub leaving: bool,
    pub place: NodeLocation,
    pub announcement: NodeAnnouncement,
}

/// A node's site, zone and addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeLocation {
    pub site: String,
    /// The failure domain within the site. It is empty if none is configured.
    pub zone: String,
    /// The `host:port` on which the node listens for other nodes.
    pub peer: String,
    /// The `host:port` of the admin HTTP server, as the node itself sees it.
    pub admin: String,
}

/// A node of any site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipMember {
    pub run: NodeRun,
    pub place: NodeLocation,
    pub alive: bool,
    /// For a dead node, this is its last announcement.
    pub announcement: NodeAnnouncement,
}

/// All nodes that were heard of within a day, this one included, by id.
pub type Members = BTreeMap<String, GossipMember>;

/// Two running nodes have the same id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DuplicateNodeId {
    pub own: NodeRun,
    /// The node that started first.
    pub other: NodeRun,
}

impl fmt::Display for DuplicateNodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DuplicateNodeId { own, other } = self;
        write!(
            f,
            "node {} is already running at {}, and this process at {} started later; stop one of them, or \
             start it with another --node",
            own.id, other.address, own.address
        )
    }
}

/// Tracks which nodes are alive. `now` is monotonic, as in [`super::exchange::DatagramExchange`].
#[derive(Debug)]
pub struct FailureDetector {
    own: NodeRun,
    runs: BTreeMap<NodeRun, HeardMember>,
    looked_at: Option<Duration>,
}

#[derive(Debug)]
struct HeardMember {
    sighting: NodeObservation,
    /// When the heartbeat counter last increased, or when the node was first seen.
    heard_at: Duration,
    /// The time since the node was first seen. `rose_at` is the value that this had when the heartbeat
    /// counter last increased, or `None` if it never did. The first heartbeat proves nothing, because it may
    /// be a relayed one of a dead node.
    known_for: Duration,
    rose_at: Option<Duration>,
    /// The node was in the latest update.
    is_sighted: bool,
}

impl HeardMember {
    fn silent_for(&self) -> Duration {
        self.known_for - self.rose_at.unwrap_or_default()
    }

    fn is_alive(&self) -> bool {
        self.rose_at.is_some() && self.silent_for() < ALIVE_FOR && !self.sighting.leaving
    }
}

impl FailureDetector {
    /// Creates the failure detector of the node `own`.
    pub fn new(own: NodeRun) -> FailureDetector {
        FailureDetector { own, runs: BTreeMap::new(), looked_at: None }
    }

    /// Takes everything that gossip knows now, and returns the members with their liveness. Call it several
    /// times a second.
    pub fn look(&mut self, now: Duration, sightings: Vec<NodeObservation>) -> Members {
        let passed = now.saturating_sub(self.looked_at.replace(now).unwrap_or(now)).min(LOOK_MAX);
        for heard in self.runs.values_mut() {
            heard.known_for += passed;
            heard.is_sighted = false;
        }
        for sighting in sightings {
            match self.runs.get_mut(&sighting.run) {
                Some(heard) => {
                    if sighting.beat > heard.sighting.beat {
                        (heard.heard_at, heard.rose_at) = (now, Some(heard.known_for));
                    }
                    heard.sighting = sighting;
                    heard.is_sighted = true;
                }
                None => {
                    let heard = HeardMember {
                        sighting,
                        heard_at: now,
                        known_for: Duration::ZERO,
                        rose_at: None,
                        is_sighted: true,
                    };
                    self.runs.insert(heard.sighting.run.clone(), heard);
                }
            }
        }
        self.forget(now);
        self.members()
    }

    /// Forgets nodes that have long been dead, and earlier runs that gossip no longer reports. A node in a
    /// crash loop would otherwise fill the memory.
    fn forget(&mut self, now: Duration) {
        let followed = self.runs.keys().zip(self.runs.keys().skip(1)).filter(|(run, next)| run.id == next.id);
        let followed: BTreeSet<NodeRun> = followed.map(|(run, _)| run.clone()).collect();
        self.runs.retain(|run, heard| {
            let is_wanted = heard.is_sighted || !followed.contains(run);
            *run == self.own || (is_wanted && now.saturating_sub(heard.heard_at) < FORGET_AFTER)
        });
    }

    /// Returns a live node that has this node's id and started earlier. The node that started later must
    /// exit.
    pub fn conflict(&self) -> Option<DuplicateNodeId> {
        let order = |run: &NodeRun| (run.generation, run.address);
        self.runs.iter().find_map(|(run, heard)| {
            let first = run.id == self.own.id && order(run) < order(&self.own);
            let proven = heard.is_alive() && heard.rose_at >= Some(PROVEN_AFTER);
            (first && proven).then(|| DuplicateNodeId { own: self.own.clone(), other: run.clone() })
        })
    }

    /// How many runs are remembered.
    #[cfg(test)]
    pub(super) fn known(&self) -> usize {
        self.runs.len()
    }

    fn members(&self) -> Members {
        let mut members = Members::new();
        for (run, heard) in &self.runs {
            let alive = heard.is_alive() || *run == self.own;
            if members.get(&run.id).is_some_and(|known| !self.replaces(run, alive, known)) {
                continue;
            }
            let NodeObservation { run, place, announcement, .. } = heard.sighting.clone();
            members.insert(run.id.clone(), GossipMember { run, place, alive, announcement });
        }
        members
    }

    /// Returns whether a later run with the same id replaces the known member. Runs are passed in the order
    /// of their generations.
    fn replaces(&self, run: &NodeRun, alive: bool, known: &GossipMember) -> bool {
        if *run == self.own || known.run == self.own {
            return *run == self.own;
        }
        if alive != known.alive {
            return alive;
        }
        // If two live runs have different addresses, the first keeps the id until it is gone.
        !alive || run.address == known.run.address
    }
}
