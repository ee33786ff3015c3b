//! Who lives, by the beats that arrive; and whether two nodes go by one id.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use super::said::NodeAnnouncement;

/// A node whose beat did not rise for so long is not alive. Longer than a busy machine keeps a process waiting.
pub const ALIVE_FOR: Duration = Duration::from_millis(1700);
/// Most of the time between two looks that counts as silence: if this node itself stood still, the others
/// did not.
const LOOK_MAX: Duration = Duration::from_millis(250);
/// Beats of a dead node may still arrive by way of others; those that do so long after it was first heard are
/// its own.
const PROVEN_AFTER: Duration = Duration::from_secs(3);
/// Dead nodes are forgotten after this.
const FORGET_AFTER: Duration = Duration::from_secs(24 * 3600);

/// One run of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeRun {
    pub id: String,
    /// Rises from start to start of a node.
    pub generation: u64,
    /// Where it hears gossip.
    pub address: SocketAddr,
}

/// What is known of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sighting {
    pub run: NodeRun,
    /// Rises while the run lives.
    pub beat: u64,
    /// It said that it ends.
    pub leaving: bool,
    pub place: Place,
    pub said: NodeAnnouncement,
}

/// Where a node is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Place {
    pub site: String,
    /// Failure domain within the site; empty: none is configured.
    pub zone: String,
    /// `host:port` for other nodes.
    pub peer: String,
    /// `host:port` of admin HTTP, as seen from the node itself.
    pub admin: String,
}

/// A node of any site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipMember {
    pub run: NodeRun,
    pub place: Place,
    pub alive: bool,
    /// Of a dead node, the last that it said.
    pub said: NodeAnnouncement,
}

/// All nodes that were heard of within a day, this one included, by id.
pub type Members = BTreeMap<String, GossipMember>;

/// Two nodes live under one id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    pub own: NodeRun,
    /// It began first.
    pub other: NodeRun,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Conflict { own, other } = self;
        write!(
            f,
            "node {} is already running at {}, and this process at {} started later; stop one of them, or \
             start it with another --node",
            own.id, other.address, own.address
        )
    }
}

/// Keeps the roll. `now` is as in [`super::exchange::Exchange`].
#[derive(Debug)]
pub struct Roll {
    own: NodeRun,
    runs: BTreeMap<NodeRun, HeardMember>,
    looked_at: Option<Duration>,
}

#[derive(Debug)]
struct HeardMember {
    sighting: Sighting,
    /// When its beat last rose, or it was first heard of.
    heard_at: Duration,
    /// Since it was first heard of, and until its beat last rose; None: it never did. A first beat proves
    /// nothing, as it may be told of the dead.
    known_for: Duration,
    rose_at: Option<Duration>,
    /// It was among the latest sightings.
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

impl Roll {
    /// The roll of this node, `own`.
    pub fn new(own: NodeRun) -> Roll {
        Roll { own, runs: BTreeMap::new(), looked_at: None }
    }

    /// Takes note of all that is known now, and says who lives. To be called several times a second.
    pub fn look(&mut self, now: Duration, sightings: Vec<Sighting>) -> Members {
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

    /// Forgets the long dead, and former runs of a node that nobody tells of any more: one that fails at
    /// each start would fill the memory with them.
    fn forget(&mut self, now: Duration) {
        let followed = self.runs.keys().zip(self.runs.keys().skip(1)).filter(|(run, next)| run.id == next.id);
        let followed: BTreeSet<NodeRun> = followed.map(|(run, _)| run.clone()).collect();
        self.runs.retain(|run, heard| {
            let is_wanted = heard.is_sighted || !followed.contains(run);
            *run == self.own || (is_wanted && now.saturating_sub(heard.heard_at) < FORGET_AFTER)
        });
    }

    /// Another node under this one's id that began first and lives; the one that began later has to go.
    pub fn conflict(&self) -> Option<Conflict> {
        let order = |run: &NodeRun| (run.generation, run.address);
        self.runs.iter().find_map(|(run, heard)| {
            let first = run.id == self.own.id && order(run) < order(&self.own);
            let proven = heard.is_alive() && heard.rose_at >= Some(PROVEN_AFTER);
            (first && proven).then(|| Conflict { own: self.own.clone(), other: run.clone() })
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
            let Sighting { run, place, said, .. } = heard.sighting.clone();
            members.insert(run.id.clone(), GossipMember { run, place, alive, said });
        }
        members
    }

    /// Whether a later run of the same id is the one to show. Runs come in the order of their generations.
    fn replaces(&self, run: &NodeRun, alive: bool, known: &GossipMember) -> bool {
        if *run == self.own || known.run == self.own {
            return *run == self.own;
        }
        if alive != known.alive {
            return alive;
        }
        // Of two that live at different addresses the first keeps the name until it is gone.
        !alive || run.address == known.run.address
    }
}
