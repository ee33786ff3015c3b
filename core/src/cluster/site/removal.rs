//! Decides when the leader takes nodes that were removed from the configuration out of the site's Raft group.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::SiteFacts;
use super::state::SiteState;

/// What the leader does about the members that were removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// No removed node is still a member.
    Done,
    /// Remove these nodes in one step. Removing them one by one could pass through a membership that has no
    /// live majority.
    Now(BTreeSet<String>),
    /// They stay members for now. The text tells an operator why, and what to do.
    Later(String),
}

/// `voters` has the members that count for a majority, each with whether it was heard from just now. A node
/// that merely has not been declared dead yet may fail right afterwards.
///
/// No node leaves before another has taken over its work, or while the remaining group would have no live
/// majority.
pub fn removal(facts: &SiteFacts, state: &SiteState, voters: &BTreeMap<String, bool>) -> Removal {
    let is_removed = |name: &&String| state.removed.contains(*name);
    let leaving: BTreeSet<String> = facts.nodes.keys().filter(is_removed).cloned().collect();
    if leaving.is_empty() {
        return Removal::Done;
    }
    let names = Vec::from_iter(leaving.iter().map(String::as_str)).join(", ");
    let staying: Vec<(&String, &bool)> = voters.iter().filter(|(name, _)| !is_removed(name)).collect();
    let silent = staying.iter().filter(|(_, is_heard)| !**is_heard);
    let silent: Vec<&str> = silent.map(|(name, _)| name.as_str()).collect();
    if staying.is_empty() {
        return Removal::Later(format!(
            "{names} cannot be removed until another node has joined the site: start the new node"
        ));
    }
    if 2 * silent.len() >= staying.len() {
        let silent = silent.join(", ");
        return Removal::Later(format!(
            "{names} cannot be removed yet, because the remaining nodes would have no majority without \
             {silent}: start {silent}, or remove it too"
        ));
    }
    let served = facts.instances.keys().find_map(|instance| {
        let assigned = state.instances.get(instance)?;
        leaving.contains(&assigned.node).then_some((&assigned.node, instance))
    });
    match served {
        Some((node, instance)) => Removal::Later(format!(
            "{node} keeps serving {instance} until another node has a copy of its history: wait for that, \
             or stop {node} to continue without a copy"
        )),
        None => Removal::Now(leaving),
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;
    use crate::cluster::site::{Assignment, NodeFacts};

    /// Returns the decision for a site whose instance is assigned to the node `serves`.
    fn of(members: &[&str], alive: &[&str], removed: &[&str], serves: &str) -> Removal {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<String>>();
        let node = |name: &&str| ((*name).to_owned(), NodeFacts::default());
        let facts = SiteFacts {
            nodes: members.iter().map(node).collect(),
            instances: [("sh.main".to_owned(), NonZeroU32::MIN)].into(),
        };
        let assigned = |instance: &str, node: &str| {
            (instance.to_owned(), Assignment { node: node.to_owned(), epoch: 1 })
        };
        // The assignment of an instance that is no longer configured is ignored.
        let instances = [assigned("sh.main", serves), assigned("sh.gone", removed.first().unwrap_or(&""))];
        let state = SiteState { removed: set(removed), instances: instances.into(), ..SiteState::default() };
        let voters = members.iter().map(|name| ((*name).to_owned(), alive.contains(name))).collect();
        removal(&facts, &state, &voters)
    }

    fn now(names: &[&str]) -> Removal {
        Removal::Now(names.iter().map(|name| (*name).to_owned()).collect())
    }

    fn is_later(removal: Removal, why: &str) -> bool {
        matches!(&removal, Removal::Later(said) if said.contains(why))
    }

    #[test]
    fn removed_nodes_leave_together_once_others_have_their_work() {
        assert_eq!(of(&["a", "b", "c"], &["a", "b", "c"], &["gone"], "a"), Removal::Done);
        assert_eq!(of(&["a", "b", "c"], &["a", "b", "c"], &["c"], "a"), now(&["c"]));
        assert!(is_later(of(&["a", "b", "c"], &["a", "b", "c"], &["c"], "c"), "c keeps serving sh.main"));
        assert_eq!(of(&["a", "b", "c"], &["a", "b"], &["b", "c"], "a"), now(&["b", "c"]));
    }

    #[test]
    fn nobody_leaves_a_group_that_could_not_decide_without_him() {
        assert!(is_later(of(&["a", "b", "c"], &["a", "c"], &["c"], "a"), "start b, or remove it too"));
        assert!(is_later(of(&["a"], &["a"], &["a"], "a"), "until another node has joined"));
    }
}
