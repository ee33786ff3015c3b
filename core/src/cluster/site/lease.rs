//! Leases, which limit how long a node may act on the site's shared state. They need no synchronized clocks.
//!
//! Each node measures time since its own start, on a monotonic clock. The leader's lease starts when it sent
//! a request that a quorum answered. A follower's lease starts at its last reply to the leader, and the grant
//! quotes the follower's own clock reading from that reply, so a delayed grant extends nothing. No lease
//! outlasts the leader's.
//!
//! Once the leader has not heard from a node for the length of a lease, that node's lease has therefore
//! expired, and its work can safely be given to another node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::member::NodeId;

/// The lease that a leader grants with each Raft append request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The receiver's own clock reading, from its last reply.
    pub stamp: Duration,
    /// How long the lease lasts from that reading.
    pub good_for: Duration,
}

/// Tracks when other nodes were last heard from, and derives this node's lease from that.
#[derive(Debug)]
pub struct LeaseTracker {
    own: NodeId,
    /// Length of a lease.
    lease: Duration,
    /// The lease is valid until this time (exclusive).
    until: Duration,
    leading: Option<Leading>,
    /// The last leader that this node heard from, and when.
    led_by: Option<(NodeId, Duration)>,
}

#[derive(Debug)]
struct Leading {
    term: u64,
    since: Duration,
    /// The sets of voters that must each have a majority. There are two during a membership change.
    voters: Vec<BTreeSet<NodeId>>,
    /// This node has applied everything that was committed before this term.
    caught_up: bool,
    heard: BTreeMap<NodeId, FollowerReply>,
}

#[derive(Debug, Clone, Copy)]
struct FollowerReply {
    /// When the newest request that the node answered was sent.
    asked: Duration,
    /// When the reply arrived.
    answered: Duration,
    /// The node's own clock reading in the reply.
    stamp: Duration,
    /// It was granted a lease in this term.
    granted: bool,
}

impl LeaseTracker {
    pub fn new(own: NodeId, lease: Duration) -> LeaseTracker {
        LeaseTracker { own, lease, until: Duration::ZERO, leading: None, led_by: None }
    }

    /// Records that this node leads in `term` with these sets of voters. Call it again whenever an argument
    /// changes.
    pub fn lead(&mut self, term: u64, voters: Vec<BTreeSet<NodeId>>, caught_up: bool, now: Duration) {
        match &mut self.leading {
            Some(leading) if leading.term == term => {
                leading.voters = voters;
                leading.caught_up |= caught_up;
            }
            leading => {
                let heard = BTreeMap::new();
                *leading = Some(Leading { term, since: now, voters, caught_up, heard });
            }
        }
    }

    /// Records that this node is not the leader. Its lease stays valid, because its work is not reassigned
    /// before the lease expires.
    pub fn follow(&mut self, now: Duration) {
        self.holds(now);
        self.leading = None;
    }

    /// Records a reply to an append request that this node sent at `asked` in `term`. `stamp` is the other
    /// node's clock reading.
    pub fn answered(&mut self, term: u64, by: NodeId, asked: Duration, stamp: Duration, now: Duration) {
        let Some(leading) = self.leading.as_mut().filter(|leading| leading.term == term) else { return };
        let news = FollowerReply { asked, answered: now, stamp, granted: false };
        let heard = leading.heard.entry(by).or_insert(news);
        if asked >= heard.asked {
            *heard = FollowerReply { granted: heard.granted, ..news };
        }
    }

    /// Returns the lease to grant with the next append request, or `None` if the node has not replied yet or
    /// this node has no lease.
    pub fn grant(&mut self, to: NodeId, now: Duration) -> Option<Grant> {
        if !self.holds(now) {
            return None;
        }
        let until = self.quorum_until(self.leading.as_ref()?, now);
        let leading = self.leading.as_mut().filter(|leading| leading.caught_up)?;
        let heard = leading.heard.get_mut(&to)?;
        let good_for = until.checked_sub(heard.answered)?;
        heard.granted = true;
        Some(Grant { stamp: heard.stamp, good_for: good_for.min(self.lease) })
    }

    /// Whether a node that answered has not been granted a lease in this term, and could be.
    pub fn owes_grant(&mut self, now: Duration) -> bool {
        self.holds(now)
            && self.leading.as_ref().is_some_and(|leading| {
                leading.caught_up && leading.heard.values().any(|heard| !heard.granted)
            })
    }

    /// Records an accepted append request from `leader`. `caught_up` means that this node has applied
    /// everything that the leader reported as committed. A node without a lease gets none until then.
    pub fn led(&mut self, leader: NodeId, grant: Option<Grant>, caught_up: bool, now: Duration) {
        self.led_by = Some((leader, now));
        if let Some(grant) = grant.filter(|grant| grant.stamp <= now)
            && (caught_up || now < self.until)
        {
            self.until = self.until.max(grant.stamp + grant.good_for.min(self.lease));
        }
    }

    /// Returns whether a leader was heard from within `time`.
    pub fn led_within(&self, time: Duration, now: Duration) -> bool {
        self.led_by.is_some_and(|(_, at)| now < at + time)
    }

    /// Gives up the lease, because this node is about to stop.
    pub fn give_up(&mut self) {
        self.leading = None;
        self.until = Duration::ZERO;
    }

    /// Whether this node has a lease now.
    pub fn holds(&mut self, now: Duration) -> bool {
        if let Some(leading) = &self.leading
            && (leading.caught_up || now < self.until)
        {
            self.until = self.until.max(self.quorum_until(leading, now));
        }
        now < self.until
    }

    /// Returns when the lease expires unless it is renewed.
    pub fn until(&self) -> Duration {
        self.until
    }

    /// Returns how long this node has been the leader, or `None` if it is not.
    pub fn leading_for(&self, now: Duration) -> Option<Duration> {
        self.leading.as_ref().map(|leading| now.saturating_sub(leading.since))
    }

    /// Returns how long a node has been silent, or `None` if this node is not the leader and cannot tell.
    pub fn silent_for(&self, node: NodeId, now: Duration) -> Option<Duration> {
        let leading = self.leading.as_ref()?;
        if node == self.own {
            return Some(Duration::ZERO);
        }
        let heard = leading.heard.get(&node).map(|heard| heard.answered);
        // The previous leader was last heard from while it led.
        let led = self.led_by.filter(|(leader, _)| *leader == node).map(|(_, at)| at);
        Some(now.saturating_sub(heard.or(led).unwrap_or(leading.since)))
    }

    /// Returns the end of the lease that the quorum's replies support.
    fn quorum_until(&self, leading: &Leading, now: Duration) -> Duration {
        let asked = |node: &NodeId| {
            if *node == self.own { Some(now) } else { leading.heard.get(node).map(|heard| heard.asked) }
        };
        let agreed = leading.voters.iter().map(|voters| {
            let mut asked: Vec<Option<Duration>> = voters.iter().map(asked).collect();
            asked.sort_unstable_by(|a, b| b.cmp(a));
            // A majority was asked at this moment or later.
            asked.get(voters.len() / 2).copied().flatten()
        });
        agreed.min().flatten().map_or(Duration::ZERO, |asked| asked + self.lease)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LEASE: Duration = Duration::from_millis(1200);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn voters(ids: &[u64]) -> Vec<BTreeSet<NodeId>> {
        vec![ids.iter().map(|id| NodeId(*id)).collect()]
    }

    fn leader_of(ids: &[u64]) -> LeaseTracker {
        let mut contacts = LeaseTracker::new(NodeId(1), LEASE);
        contacts.lead(1, voters(ids), true, ms(0));
        contacts
    }

    #[test]
    fn a_leader_has_a_lease_from_when_it_asked_a_majority_that_answered() {
        let mut leader = leader_of(&[1, 2, 3, 4, 5]);
        leader.answered(1, NodeId(2), ms(100), ms(0), ms(900));
        assert!(!leader.holds(ms(900)), "two of five");
        leader.answered(1, NodeId(3), ms(200), ms(0), ms(210));
        assert!(leader.holds(ms(1299)) && !leader.holds(ms(1300)));
    }

    #[test]
    fn a_leader_alone_always_has_one_and_one_that_has_not_caught_up_has_none() {
        assert!(leader_of(&[1]).holds(ms(1_000_000)));
        let mut behind = LeaseTracker::new(NodeId(1), LEASE);
        behind.lead(1, voters(&[1]), false, ms(0));
        assert!(!behind.holds(ms(10)));
    }

    #[test]
    fn while_members_change_both_sets_must_answer() {
        let mut leader = leader_of(&[1, 2]);
        leader.answered(1, NodeId(2), ms(100), ms(0), ms(100));
        let both = [voters(&[1, 2]), voters(&[1, 3, 4])].concat();
        leader.lead(1, both, true, ms(100));
        assert!(!leader.holds(ms(100)));
        leader.answered(1, NodeId(4), ms(110), ms(0), ms(110));
        assert!(leader.holds(ms(110)));
    }

    #[test]
    fn a_lease_outlives_the_term_but_not_its_time() {
        let mut leader = leader_of(&[1, 2, 3]);
        leader.answered(1, NodeId(2), ms(100), ms(0), ms(100));
        leader.follow(ms(200));
        assert!(leader.holds(ms(1299)) && !leader.holds(ms(1300)));
    }

    #[test]
    fn a_node_that_lost_its_lease_gets_one_only_with_all_that_was_agreed() {
        let grant = Some(Grant { stamp: ms(5000), good_for: LEASE });
        let mut node = LeaseTracker::new(NodeId(2), LEASE);
        node.led(NodeId(1), grant, false, ms(5100));
        assert!(!node.holds(ms(5100)));
        node.led(NodeId(1), grant, true, ms(5100));
        assert!(node.holds(ms(6199)) && !node.holds(ms(6200)));
    }

    #[test]
    fn the_leader_before_is_silent_since_it_led_and_others_since_the_election() {
        let mut contacts = LeaseTracker::new(NodeId(1), LEASE);
        contacts.led(NodeId(2), None, true, ms(100));
        contacts.lead(2, voters(&[1, 2, 3]), true, ms(900));
        let silent = |node| contacts.silent_for(NodeId(node), ms(1000));
        assert_eq!([silent(1), silent(2), silent(3)], [Some(ms(0)), Some(ms(900)), Some(ms(100))]);
    }

    #[derive(Debug, Clone)]
    enum Message {
        Append { asked: Duration, grant: Option<Grant> },
        Answer { asked: Duration, stamp: Duration },
    }

    proptest! {
        /// Despite any delay, loss, reordering or clock offset, a follower has a lease only if the leader has
        /// one too and has heard from it within the length of a lease.
        #[test]
        fn nobody_has_a_lease_whom_the_leader_has_not_heard_for_its_length(
            skew in 0..10_000_u64,
            delays in prop::collection::vec(prop_oneof![5 => 1..50_u64, 1 => 1..5000_u64], 60),
            lost in prop::collection::vec(prop::bool::weighted(0.3), 60),
        ) {
            let mut leader = leader_of(&[1, 2]);
            let mut follower = LeaseTracker::new(NodeId(2), LEASE);
            let mut under_way: Vec<(u64, Message)> = Vec::new();
            let mut chance = delays.iter().zip(&lost);
            let mut ever = false;
            for now in (0..6000_u64).step_by(5) {
                let (here, there) = (ms(now), ms(now + skew));
                let mut sent = Vec::new();
                if now % 150 == 0 {
                    sent.push(Message::Append { asked: here, grant: leader.grant(NodeId(2), here) });
                }
                let (due, later) = under_way.into_iter().partition(|(at, _)| *at <= now);
                under_way = later;
                for (_, message) in due {
                    match message {
                        Message::Append { asked, grant } => {
                            follower.led(NodeId(1), grant, true, there);
                            sent.push(Message::Answer { asked, stamp: there });
                        }
                        Message::Answer { asked, stamp } => {
                            leader.answered(1, NodeId(2), asked, stamp, here);
                        }
                    }
                }
                for message in sent {
                    if let Some((delay, false)) = chance.next().map(|(delay, lost)| (*delay, *lost)) {
                        under_way.push((now + delay, message));
                    }
                }
                if follower.holds(there) {
                    ever = true;
                    prop_assert!(leader.holds(here));
                    prop_assert!(leader.silent_for(NodeId(2), here).expect("it leads") < LEASE);
                }
            }
            prop_assert!(ever || lost[..8].contains(&true) || delays[..8].iter().any(|delay| *delay > 50));
        }
    }
}
