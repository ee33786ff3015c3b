//! Decides how a node without stored Raft state enters its site's group. It either bootstraps a new group
//! with other new nodes, or asks to join the existing one.
//!
//! Two groups at one site would both assign its instances. A group is therefore bootstrapped only when all
//! configured nodes have reported that they are new. After a waiting period a majority is enough, because a
//! node that has the site's state and is only restarting has replied by then.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::member::{GroupId, Member, NodeId};

/// The state that a node reports about itself during bootstrap.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BootstrapState {
    /// It has no stored state, and its configuration lists these nodes of the site.
    New { listed: Vec<Member> },
    /// It has bootstrapped a group with these members, which has not had a leader yet.
    Founding { members: Vec<Member> },
    /// It is in a group that has or had a leader. `voters` is empty if the node has just joined and does not
    /// know them yet.
    Settled { group: GroupId, voters: Vec<NodeId> },
}

/// What a new node does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootstrapStep {
    /// Bootstrap a group with these members. All nodes that bootstrap it use the same list.
    Found(Vec<Member>),
    /// Ask the group's leader to add this node.
    Join,
    /// Resume as a voter, which the other nodes already consider it to be.
    Return(GroupId),
    /// Ask again later. The text is the reason, for the log.
    Wait(String),
}

/// Decides the next step from the other nodes' `answers`, which omit nodes that did not reply.
///
/// `listed` has the configured nodes of the site. If it does not include `own`, the node only joins and never
/// bootstraps, and `listed` has the nodes that it has heard of. `new_beside` has the nodes that were new at
/// some time since this process started. `patient` means that the waiting period is over.
pub fn next_step(
    own: NodeId,
    listed: &[Member],
    answers: &BTreeMap<NodeId, BootstrapState>,
    new_beside: &BTreeSet<NodeId>,
    patient: bool,
) -> BootstrapStep {
    let mut entering = false;
    for standing in answers.values() {
        if let BootstrapState::Settled { group, voters } = standing {
            if voters.is_empty() {
                entering = true;
                continue;
            }
            // With two voters, each has everything that was ever committed, and the other has no majority to
            // add this node.
            let one_of_two = voters.len() == 2;
            // The others bootstrapped the group while this process was running, so it cannot have lost any
            // state.
            let founded_beside = voters.iter().all(|voter| *voter == own || new_beside.contains(voter));
            let returns = voters.contains(&own) && (one_of_two || founded_beside);
            return if returns { BootstrapStep::Return(*group) } else { BootstrapStep::Join };
        }
    }
    if entering {
        return BootstrapStep::Wait("another node is joining the group".into());
    }
    if !listed.iter().any(|member| member.id() == own) {
        let none = "no node that is already a member of the site responds";
        return BootstrapStep::Wait(format!(
            "{none}; start those nodes, or add the peer address of one of them to this node's \
             configuration file"
        ));
    }
    let founding = answers.values().find_map(|standing| match standing {
        BootstrapState::Founding { members } if members.iter().any(|member| member.id() == own) => {
            Some(members)
        }
        _ => None,
    });
    let members = founding.map_or(listed, Vec::as_slice);
    let mut missing = Vec::new();
    for member in members.iter().filter(|member| member.id() != own) {
        match answers.get(&member.id()) {
            Some(BootstrapState::New { listed } | BootstrapState::Founding { members: listed }) => {
                if !same(listed, members) {
                    return BootstrapStep::Wait(format!(
                        "the configuration of node {} lists different nodes or addresses for this site; \
                         give all nodes the same configuration file",
                        member.name
                    ));
                }
            }
            Some(BootstrapState::Settled { .. }) | None => missing.push(member.name.as_str()),
        }
    }
    let majority = 2 * (members.len() - missing.len()) > members.len();
    if missing.is_empty() || patient && majority {
        return BootstrapStep::Found(members.to_vec());
    }
    BootstrapStep::Wait(format!("no response from {}; start all nodes of the site", missing.join(", ")))
}

/// Explains why the group can never add this node, and what to do. Returns `None` if it still may.
///
/// The remedy undoes whatever only the lost nodes had committed, such as a pause, so it is left to an
/// operator. Bootstrapping again would also lose the positions of feeds.
pub fn lost_majority(
    own: NodeId,
    listed: &[Member],
    answers: &BTreeMap<NodeId, BootstrapState>,
) -> Option<String> {
    let is_new = |id: &NodeId| *id == own || matches!(answers.get(id), Some(BootstrapState::New { .. }));
    let mut holder = None;
    for member in listed {
        let Some(BootstrapState::Settled { voters, .. }) = answers.get(&member.id()) else { continue };
        let with_past = voters.iter().filter(|voter| !is_new(voter)).count();
        if !voters.contains(&own) || 2 * with_past > voters.len() {
            return None;
        }
        holder = holder.or(Some(&member.name));
    }
    Some(format!(
        "too many nodes of the site have lost their data to form a majority; stop all nodes of the site, \
         copy the file raft from the data directory of {} into the data directories of the others, and \
         start them again",
        holder?
    ))
}

fn same(a: &[Member], b: &[Member]) -> bool {
    let sorted = |members: &[Member]| {
        let mut members = members.to_vec();
        members.sort_unstable();
        members
    };
    sorted(a) == sorted(b)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str) -> Member {
        Member { name: name.into(), peer: format!("{name}:7400"), zone: String::new() }
    }

    fn members(names: &[&str]) -> Vec<Member> {
        names.iter().map(|name| member(name)).collect()
    }

    /// Returns the step of node `a`, when a, b and c are configured and the others give these replies.
    fn step_of_a(answers: &[(&str, BootstrapState)], patient: bool) -> BootstrapStep {
        let answers = answers.iter().map(|(name, standing)| (NodeId::of(name), standing.clone())).collect();
        next_step(NodeId::of("a"), &members(&["a", "b", "c"]), &answers, &BTreeSet::new(), patient)
    }

    fn new() -> BootstrapState {
        BootstrapState::New { listed: members(&["c", "b", "a"]) }
    }

    fn settled(voters: &[&str]) -> BootstrapState {
        let voters = voters.iter().map(|name| NodeId::of(name)).collect();
        BootstrapState::Settled { group: GroupId(7), voters }
    }

    #[test]
    fn a_group_is_founded_once_all_are_new_or_a_majority_was_for_long() {
        let all = members(&["a", "b", "c"]);
        assert_eq!(step_of_a(&[("b", new()), ("c", new())], false), BootstrapStep::Found(all.clone()));
        assert!(matches!(step_of_a(&[("b", new())], false), BootstrapStep::Wait(why) if why.contains(
                "response from c")));
        assert_eq!(step_of_a(&[("b", new())], true), BootstrapStep::Found(all));
        assert!(matches!(step_of_a(&[], true), BootstrapStep::Wait(_)));
    }

    #[test]
    fn a_node_alone_founds_at_once() {
        let alone = members(&["a"]);
        assert_eq!(
            next_step(NodeId::of("a"), &alone, &BTreeMap::new(), &BTreeSet::new(), false),
            BootstrapStep::Found(alone)
        );
    }

    #[test]
    fn a_node_that_comes_to_join_founds_nothing_however_long_it_waits() {
        let step = |heard: &[&str], answers: &[(&str, BootstrapState)]| {
            let answers =
                answers.iter().map(|(name, standing)| (NodeId::of(name), standing.clone())).collect();
            next_step(NodeId::of("a"), &members(heard), &answers, &BTreeSet::new(), true)
        };
        assert!(matches!(step(&[], &[]), BootstrapStep::Wait(_)));
        assert!(matches!(step(&["b"], &[]), BootstrapStep::Wait(_)));
        assert!(matches!(step(&["b"], &[("b", new())]), BootstrapStep::Wait(_)));
        assert_eq!(step(&["b"], &[("b", settled(&["b"]))]), BootstrapStep::Join);
    }

    #[test]
    fn a_group_that_is_there_is_joined_and_no_other_founded() {
        assert_eq!(step_of_a(&[("b", new()), ("c", settled(&["c"]))], true), BootstrapStep::Join);
        assert_eq!(step_of_a(&[("b", settled(&["a", "b", "c"]))], true), BootstrapStep::Join);
        assert_eq!(step_of_a(&[("b", settled(&["a", "b"]))], false), BootstrapStep::Return(GroupId(7)));
        assert_eq!(step_of_a(&[("b", settled(&[])), ("c", settled(&["c"]))], false), BootstrapStep::Join);
        // It may be bootstrapping the group in which a is a voter.
        assert!(matches!(step_of_a(&[("b", settled(&[])), ("c", new())], true), BootstrapStep::Wait(_)));
    }

    #[test]
    fn one_that_the_others_founded_the_group_with_is_a_voter_and_one_that_may_have_voted_before_is_not() {
        let ids = |names: &[&str]| names.iter().map(|name| NodeId::of(name)).collect();
        let answers = BTreeMap::from([(NodeId::of("b"), settled(&["a", "b", "c"]))]);
        let step = |new_beside: &[&str]| {
            next_step(NodeId::of("a"), &members(&["a", "b", "c"]), &answers, &ids(new_beside), false)
        };
        assert_eq!(step(&["b", "c"]), BootstrapStep::Return(GroupId(7)));
        // It may have voted for b, and lost its disk before c asked.
        assert_eq!(step(&["c"]), BootstrapStep::Join);
    }

    #[test]
    fn a_group_whose_majority_is_without_its_past_says_whose_to_take() {
        let advice = |all: &[&str], answers: &[(&str, BootstrapState)]| {
            let answers =
                answers.iter().map(|(name, standing)| (NodeId::of(name), standing.clone())).collect();
            lost_majority(NodeId::of("a"), &members(all), &answers)
        };
        let (three, five) = (["a", "b", "c"], ["a", "b", "c", "d", "e"]);
        let of_three = advice(&three, &[("b", new()), ("c", settled(&three))]);
        assert!(of_three.is_some_and(|advice| advice.contains("directory of c into")));
        let of_five = advice(&five, &[("b", new()), ("c", new()), ("d", settled(&five))]);
        assert!(of_five.is_some_and(|advice| advice.contains("directory of d into")));

        // A node that is down may return with its state, and one that lags may list voters that have been
        // removed.
        assert_eq!(advice(&three, &[("c", settled(&three))]), None);
        assert_eq!(advice(&five, &[("b", new()), ("c", settled(&five))]), None);
        assert_eq!(advice(&five, &[("b", new()), ("c", settled(&three)), ("d", settled(&five))]), None);
        assert_eq!(advice(&three, &[("b", new()), ("c", settled(&["c"]))]), None);
        assert_eq!(advice(&three, &[("b", new()), ("c", new())]), None);
    }

    #[test]
    fn what_another_founds_is_founded_alike() {
        let founding = BootstrapState::Founding { members: members(&["a", "b", "c"]) };
        let found = BootstrapStep::Found(members(&["a", "b", "c"]));
        assert_eq!(step_of_a(&[("b", founding), ("c", new())], false), found);
    }

    #[test]
    fn nodes_whose_files_differ_found_nothing() {
        let other = BootstrapState::New { listed: members(&["a", "b"]) };
        let step = step_of_a(&[("b", other), ("c", new())], true);
        assert!(
            matches!(&step, BootstrapStep::Wait(why) if why.contains("configuration of node b")),
            "{step:?}"
        );
    }
}
