//! The membership of sites behind a message broker. Gossip does not reach them, so each of their nodes lists the members
//! of its site in its status report.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::announcement::NodeAnnouncement;
use super::liveness::{GossipMember, Members, NodeLocation, NodeRun};

/// How often a node behind a broker is asked for its status.
pub const RELAYED_EVERY: Duration = Duration::from_secs(2);
/// What a node reports about itself counts for more than another node's report that arrives up to this much later. A
/// node that is cut off from its site therefore cannot make the others seem dead.
const OWN_REPORT_LEADS_BY: Duration = Duration::from_secs(3);

/// A member of the reporting node's site, as it travels in a status report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayedMember {
    id: String,
    generation: u64,
    address: SocketAddr,
    zone: String,
    peer: String,
    admin: String,
    alive: bool,
    /// The pairs of [`NodeAnnouncement::to_pairs`].
    announcement: BTreeMap<String, String>,
}

impl RelayedMember {
    /// Lists the members of `site`.
    pub fn of_site(members: &Members, site: &str) -> Vec<RelayedMember> {
        let relayed = |member: &GossipMember| RelayedMember {
            id: member.run.id.clone(),
            generation: member.run.generation,
            address: member.run.address,
            zone: member.place.zone.clone(),
            peer: member.place.peer.clone(),
            admin: member.place.admin.clone(),
            alive: member.alive,
            announcement: member.announcement.to_pairs(),
        };
        members.values().filter(|member| member.place.site == site).map(relayed).collect()
    }

    fn into_member(self, site: &str) -> GossipMember {
        let pairs = self.announcement.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        GossipMember {
            announcement: NodeAnnouncement::from_pairs(pairs),
            run: NodeRun { id: self.id, generation: self.generation, address: self.address },
            place: NodeLocation {
                site: site.to_owned(),
                zone: self.zone,
                peer: self.peer,
                admin: self.admin,
            },
            alive: self.alive,
        }
    }
}

/// One node's list of the members of its site.
#[derive(Debug, Clone)]
pub struct MemberList {
    site: String,
    received: Duration,
    expires: Duration,
    members: Vec<GossipMember>,
}

impl MemberList {
    /// A list that arrived at `now`, on a monotonic clock, and that shows who is alive for `lifetime`.
    pub fn new(site: &str, members: Vec<RelayedMember>, now: Duration, lifetime: Duration) -> MemberList {
        let members = members.into_iter().map(|member| member.into_member(site)).collect();
        MemberList { site: site.to_owned(), received: now, expires: now + lifetime, members }
    }
}

/// The latest list of each node behind a broker.
#[derive(Debug, Clone, Default)]
pub struct RelayedMembers(BTreeMap<String, MemberList>);

impl RelayedMembers {
    /// Stores the list of the node `reporter`, and forgets the expired lists of its site.
    pub fn record(&mut self, reporter: &str, list: MemberList) {
        self.0.retain(|_, known| known.site != list.site || known.expires > list.received);
        self.0.insert(reporter.to_owned(), list);
    }

    /// Returns the members that gossip knows, together with the relayed ones. A member that only expired lists name is
    /// dead. Gossip may know a relayed member through a third site, and is then more recent.
    pub fn merged_with(&self, gossiped: &Members, now: Duration) -> Members {
        let mut best: BTreeMap<&str, ((bool, Duration), &GossipMember)> = BTreeMap::new();
        for (reporter, list) in &self.0 {
            for member in &list.members {
                let lead = if member.run.id == *reporter { OWN_REPORT_LEADS_BY } else { Duration::ZERO };
                let rank = (now < list.expires, list.received + lead);
                if best.get(member.run.id.as_str()).is_none_or(|(known, _)| *known < rank) {
                    best.insert(member.run.id.as_str(), (rank, member));
                }
            }
        }
        let mut members = gossiped.clone();
        for (id, ((is_current, _), member)) in best {
            if !gossiped.get(id).is_some_and(|known| known.alive) {
                let alive = member.alive && is_current;
                members.insert(id.to_owned(), GossipMember { alive, ..member.clone() });
            }
        }
        members
    }
}
