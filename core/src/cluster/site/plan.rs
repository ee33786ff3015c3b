//! Decides how a site's leader assigns instances to nodes, given which nodes are alive and which copies of
//! history they hold. This covers takeover, draining and load balancing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use super::reach::Reach;
use super::state::{SiteCommand, SiteState};
use crate::common::scn::Scn;

/// For balance alone, an instance may move to a node whose copy is at most this many bytes of binlog behind.
/// Under load no copy is ever fully current, and this much is caught up in a moment.
pub const NEAR_BYTES: u64 = 4 << 20;

/// What the leader knows of its site.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SiteFacts {
    /// All members of the site's group by name, dead ones too.
    pub nodes: BTreeMap<String, NodeFacts>,
    /// The full names of the instances to serve, each with its relative weight.
    pub instances: BTreeMap<String, NonZeroU32>,
}

/// What the leader knows of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// The failure domain. If it is empty, the node is in a domain of its own.
    pub zone: String,
    pub alive: bool,
    /// The newest transaction that it holds of each instance.
    pub copies: BTreeMap<String, Scn>,
    /// How well the node can serve each instance, if it has reported that.
    pub reach: BTreeMap<String, Reach>,
    /// The instances that the node reports to be serving now.
    pub serving: BTreeSet<String>,
}

impl NodeFacts {
    /// Whether it could serve the instance better than the node that serves it, with as good a copy.
    fn reaches_more(&self, present: &NodeFacts, instance: &str) -> bool {
        // A report from before the node took over used the stricter test for nodes that do not serve.
        let has_begun = present.serving.contains(instance);
        let more = match (self.reach.get(instance), present.reach.get(instance)) {
            (Some(own), Some(present)) => has_begun && own > present,
            _ => false,
        };
        let (own, theirs) = (self.copies.get(instance), present.copies.get(instance));
        let is_good = match present.reach.get(instance) {
            Some(&Reach::LACKS_HISTORY) => own > theirs,
            _ => is_near(own, theirs),
        };
        more && is_good
    }
}

/// Returns the assignments to change. The result is empty if nothing is wrong, and once the changes have been
/// applied.
///
/// - If an instance's node is dead or draining, the instance moves at once to the live node with the newest
///   copy. Ties go to the zone, and then the node, with the least load.
/// - A draining node keeps an instance of which it has the only copy, until another node has one or it is
///   gone.
/// - If the node was removed or set aside, the instance moves once another node's copy is nearly current.
/// - If the node cannot reach the database, the next part of its binlog or another site, the instance moves
///   to a node that reports that it can.
/// - Other instances move only for balance, one at a time and to a nearly current copy. That happens only
///   while all nodes are alive and serve their instances, because a node that returns soon would cost two
///   moves.
pub fn plan(facts: &SiteFacts, state: &SiteState) -> Vec<SiteCommand> {
    let mut load = Load::new(facts, state);
    let mut commands = Vec::new();
    for (instance, weight) in &facts.instances {
        let present = state.instances.get(instance).map(|assignment| assignment.node.as_str());
        let Some(node) = replacement(instance, present, facts, state, &load) else { continue };
        load.add(node, weight.get());
        commands.push(assign(instance, node, state));
    }
    if commands.is_empty() && all_is_well(facts, state) {
        commands.extend(balancing_move(facts, state, &load));
    }
    commands
}

/// Returns the best of the chosen nodes that have a copy. That may be a node that reports that it cannot
/// serve, because all nodes report this for a few seconds after a start or a pause, and while the database is
/// down.
pub(super) fn best_copy(
    instance: &str,
    is_chosen: impl Fn(&str) -> bool,
    facts: &SiteFacts,
    state: &SiteState,
) -> Option<String> {
    let mut holders = facts.clone();
    holders.nodes.retain(|name, node| is_chosen(name) && node.copies.contains_key(instance));
    replacement(instance, None, &holders, state, &Load::new(&holders, state)).map(str::to_owned)
}

pub(super) fn assign(instance: &str, node: &str, state: &SiteState) -> SiteCommand {
    SiteCommand::Assign { instance: instance.into(), node: node.into(), over: state.epoch_of(instance) }
}

/// The load of nodes and zones, as the sum of their instances' weights.
struct Load<'a> {
    facts: &'a SiteFacts,
    nodes: BTreeMap<&'a str, u64>,
}

impl<'a> Load<'a> {
    /// Computes the load of the current assignments, without the instances that are about to leave their
    /// nodes.
    fn new(facts: &'a SiteFacts, state: &'a SiteState) -> Load<'a> {
        let mut load = Load { facts, nodes: BTreeMap::new() };
        for (instance, weight) in &facts.instances {
            if let Some(assignment) = state.instances.get(instance)
                && facts.nodes.get(&assignment.node).is_some_and(|node| node.alive)
                && !state.leaves(&assignment.node)
            {
                load.add(&assignment.node, weight.get());
            }
        }
        load
    }

    fn add(&mut self, node: &'a str, weight: u32) {
        *self.nodes.entry(node).or_default() += u64::from(weight);
    }

    fn of_node(&self, node: &str) -> u64 {
        self.nodes.get(node).copied().unwrap_or(0)
    }

    /// The work of all nodes in the failure domain of this one.
    fn of_zone(&self, node: &str) -> u64 {
        let zone = |name: &str| self.facts.nodes.get(name).map_or("", |facts| facts.zone.as_str());
        let own = zone(node);
        if own.is_empty() {
            return self.of_node(node);
        }
        self.nodes.iter().filter(|(name, _)| zone(name) == own).map(|(_, load)| load).sum()
    }
}

/// Returns the node that should take over the instance, or `None` if the instance stays or no node is alive.
fn replacement<'a>(
    instance: &str,
    present: Option<&str>,
    facts: &'a SiteFacts,
    state: &SiteState,
    load: &Load<'_>,
) -> Option<&'a str> {
    let living = || facts.nodes.iter().filter(|(_, node)| node.alive);
    let present_lives = living().any(|(name, _)| Some(name.as_str()) == present);
    let leaves = |name: &str| state.leaves(name);
    if present_lives && !present.is_some_and(leaves) {
        let present = &facts.nodes[present?];
        let better = living().filter(|(name, node)| !leaves(name) && node.reaches_more(present, instance));
        let best = better
            .max_by_key(|(name, node)| (node.reach.get(instance), node.copies.get(instance), Reverse(*name)));
        return best.map(|(name, _)| name.as_str());
    }
    // If all live nodes, or all that hold a copy, are draining, one of them must still serve.
    let holds = |node: &NodeFacts| node.copies.contains_key(instance);
    let is_held = living().any(|(_, node)| holds(node));
    let somebody_stays = living().any(|(name, node)| !leaves(name) && (holds(node) || !is_held));
    if present_lives && !somebody_stays {
        return None;
    }
    // A running node that was removed or set aside keeps serving until another can continue from its
    // position. It reports no position while it is still opening its files.
    let leaves_gradually = |name: &&str| present_lives && state.leaves_gradually(name);
    let unhurried = present.filter(leaves_gradually).and_then(|name| facts.nodes.get(name));
    if unhurried.is_some_and(|present| !present.serving.contains(instance)) {
        return None;
    }
    living()
        .filter(|(name, _)| !somebody_stays || !leaves(name))
        .filter(|(_, node)| {
            unhurried.is_none_or(|present| is_near(node.copies.get(instance), present.copies.get(instance)))
        })
        .min_by_key(|(name, node)| {
            let reaches_nothing = node.reach.get(instance) == Some(&Reach::NOTHING);
            (
                reaches_nothing,
                Reverse(node.copies.get(instance)),
                load.of_zone(name),
                load.of_node(name),
                *name,
            )
        })
        .map(|(name, _)| name.as_str())
}

/// Returns whether every node is alive and not leaving, and every instance is served by its assigned node.
fn all_is_well(facts: &SiteFacts, state: &SiteState) -> bool {
    let served = |instance: &String| {
        let node = state.instances.get(instance).and_then(|assignment| facts.nodes.get(&assignment.node));
        node.is_some_and(|node| node.serving.contains(instance))
    };
    facts.nodes.iter().all(|(name, node)| node.alive && !state.leaves(name))
        && facts.instances.keys().all(served)
}

/// Returns the move that improves the balance most, or `None` if no move improves it.
fn balancing_move(facts: &SiteFacts, state: &SiteState, load: &Load<'_>) -> Option<SiteCommand> {
    let moves = facts.instances.iter().flat_map(|(instance, weight)| {
        let from = state.instances.get(instance).map_or("", |assignment| assignment.node.as_str());
        let held = |node: &str| facts.nodes.get(node).and_then(|node| node.copies.get(instance));
        // Skip nodes that report their reach, because a node that does not serve reports it only if something
        // is amiss.
        let sound = facts.nodes.iter().filter(|(_, node)| !node.reach.contains_key(instance));
        sound.filter_map(move |(to, _)| {
            // The move must shrink the difference in load. Otherwise the nodes would only swap places.
            let difference = load.of_node(from).checked_sub(load.of_node(to))?;
            let gain = difference.checked_sub(u64::from(weight.get())).filter(|gain| *gain > 0)?;
            is_near(held(to), held(from)).then_some((Reverse(gain), load.of_zone(to), to, instance))
        })
    });
    moves.min().map(|(_, _, to, instance)| assign(instance, to, state))
}

/// Returns whether a copy is as current as the serving node's, or nearly so.
fn is_near(copy: Option<&Scn>, present: Option<&Scn>) -> bool {
    let (Some(copy), Some(present)) = (copy, present) else { return present.is_none() };
    let same_file = (copy.epoch, copy.log_index) == (present.epoch, present.log_index);
    copy >= present || same_file && present.log_pos - copy.log_pos <= NEAR_BYTES
}
