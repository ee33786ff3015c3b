//! Decides whether a node that has none of an instance's history accepts an assignment to serve it, or hands
//! it to a node with a copy.
//!
//! A node that returns with an empty disk before it was missed still has its assignments. It would rebuild
//! the history from the binlog, which lacks purged files and the versions of earlier epochs, and its
//! followers would discard their complete copies for that one. The leader cannot distinguish it from a node
//! that is still opening its files, so the node must yield by itself. It may also be assigned an instance
//! later, by a leader that only knows what it held in its previous run.

use std::collections::BTreeSet;
use std::time::Duration;

use super::plan::{SiteFacts, assign, best_copy};
use super::state::{SiteCommand, SiteState};

/// After it starts, a node waits this long for the others to announce what they hold.
const HEARD_WITHIN: Duration = Duration::from_secs(5);

/// How a node without history responds to its assignment. `tried` has the nodes that it has yielded to. Each
/// gets the instance only once, because it may be dead or empty too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AssignmentClaim {
    /// The instance is assigned to another node, or this node does not know yet whether another has a copy.
    Open { tried: BTreeSet<String> },
    /// The node declines the assignment with this epoch, and proposes another.
    Yielded { epoch: u64, command: SiteCommand, tried: BTreeSet<String> },
    /// The node follows the site's assignments.
    Settled,
}

/// What a node with a lease knows about an instance at its site.
#[derive(Debug, Clone, Copy)]
pub struct ClaimContext<'a> {
    pub node: &'a str,
    pub state: &'a SiteState,
    /// All members. Here `alive` means that a node has announced what it holds. The leader judges whether it
    /// is still running.
    pub facts: &'a SiteFacts,
    pub runs_for: Duration,
    pub holds_nothing: bool,
}

impl AssignmentClaim {
    /// The state of a node that has just started.
    pub const OPEN: AssignmentClaim = AssignmentClaim::Open { tried: BTreeSet::new() };

    /// Returns the next state, given what the node knows now.
    pub fn next(&self, instance: &str, context: ClaimContext<'_>) -> AssignmentClaim {
        let ClaimContext { node, state, facts, runs_for, holds_nothing } = context;
        let mut tried = match self {
            _ if !holds_nothing => return AssignmentClaim::Settled,
            AssignmentClaim::Settled => return AssignmentClaim::Settled,
            AssignmentClaim::Yielded { epoch, .. } if *epoch == state.epoch_of(instance) => {
                return self.clone();
            }
            AssignmentClaim::Open { tried } | AssignmentClaim::Yielded { tried, .. } => tried.clone(),
        };
        // A group that was bootstrapped again has assigned nothing yet, but its nodes may still have copies.
        let Some(assigned) = state.instances.get(instance).filter(|assigned| assigned.node == node) else {
            return AssignmentClaim::Open { tried };
        };
        let all_spoke = facts.nodes.iter().all(|(name, other)| other.alive || name == node);
        match best_copy(instance, |name| name != node && !tried.contains(name), facts, state) {
            Some(holder) => {
                let command = assign(instance, &holder, state);
                tried.insert(holder);
                AssignmentClaim::Yielded { epoch: assigned.epoch, command, tried }
            }
            None if all_spoke || runs_for >= HEARD_WITHIN => AssignmentClaim::Settled,
            None => AssignmentClaim::Open { tried },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::site::{NodeFacts, Reach};
    use crate::common::scn::Scn;

    const MAIN: &str = "sh.main";

    fn assign(node: &str, over: u64) -> SiteCommand {
        SiteCommand::Assign { instance: MAIN.into(), node: node.into(), over }
    }

    fn served_in_turn_by(nodes: &[&str]) -> SiteState {
        let mut state = SiteState::default();
        for node in nodes {
            state.apply(assign(node, state.epoch));
        }
        state
    }

    fn holds(log_pos: u64) -> NodeFacts {
        NodeFacts { copies: [(MAIN.into(), Scn::of_transaction(1, 1, log_pos))].into(), ..empty() }
    }

    fn empty() -> NodeFacts {
        NodeFacts { alive: true, ..NodeFacts::default() }
    }

    /// Returns the next state of node "a", which may still hear the announcements of its previous run.
    fn next(
        claim: &AssignmentClaim,
        state: &SiteState,
        [b, c]: [NodeFacts; 2],
        runs_for: Duration,
    ) -> AssignmentClaim {
        let nodes = [("a".into(), holds(900)), ("b".into(), b), ("c".into(), c)].into();
        let facts = SiteFacts { nodes, ..SiteFacts::default() };
        claim.next(MAIN, ClaimContext { node: "a", state, facts: &facts, runs_for, holds_nothing: true })
    }

    #[test]
    fn an_empty_node_yields_to_the_best_copy() {
        let to = |node: &str| AssignmentClaim::Yielded {
            epoch: 1,
            command: assign(node, 1),
            tried: [node.into()].into(),
        };
        let silent = NodeFacts::default;
        let cut_off = || NodeFacts { reach: [(MAIN.into(), Reach::NOTHING)].into(), ..holds(9) };
        for (others, runs_for, claim) in [
            ([holds(5), holds(6)], Duration::ZERO, to("c")),
            ([holds(5), silent()], Duration::ZERO, to("b")),
            ([holds(5), cut_off()], Duration::ZERO, to("b")),
            ([empty(), cut_off()], Duration::ZERO, to("c")),
            ([empty(), empty()], Duration::ZERO, AssignmentClaim::Settled),
            ([empty(), silent()], Duration::ZERO, AssignmentClaim::OPEN),
            ([empty(), silent()], HEARD_WITHIN, AssignmentClaim::Settled),
        ] {
            let state = served_in_turn_by(&["a"]);
            assert_eq!(next(&AssignmentClaim::OPEN, &state, others.clone(), runs_for), claim, "{others:?}");
        }
    }

    /// Returns the node to which "a" yields after each assignment, if any.
    fn yields(assigned: &[&str], others: &[NodeFacts; 2]) -> (Vec<Option<String>>, AssignmentClaim) {
        let mut claim = AssignmentClaim::OPEN;
        let look = |count| {
            claim = next(&claim, &served_in_turn_by(&assigned[..count]), others.clone(), HEARD_WITHIN);
            let AssignmentClaim::Yielded { command: SiteCommand::Assign { node, .. }, .. } = &claim else {
                return None;
            };
            Some(node.clone())
        };
        ((1..=assigned.len()).map(look).collect(), claim)
    }

    #[test]
    fn it_yields_once_to_each_and_serves_what_comes_back_from_all() {
        let to = |node: &str| Some(node.to_owned());
        assert_eq!(
            yields(&["a", "b", "a"], &[holds(5), empty()]),
            (vec![to("b"), None, None], AssignmentClaim::Settled)
        );
        assert_eq!(
            yields(&["a", "b", "a", "c", "a"], &[holds(6), holds(5)]),
            (vec![to("b"), None, to("c"), None, None], AssignmentClaim::Settled)
        );
    }

    #[test]
    fn it_proposes_the_same_until_the_site_agrees() {
        let state = served_in_turn_by(&["a"]);
        let yielded = next(&AssignmentClaim::OPEN, &state, [holds(6), holds(5)], HEARD_WITHIN);
        assert_eq!(next(&yielded, &state, [holds(6), holds(5)], HEARD_WITHIN), yielded);
    }

    /// Two of three nodes returned empty. The one that had served yielded to the other, based on that node's
    /// previous run. The other node then served, and the third discarded the only copy.
    #[test]
    fn it_yields_what_it_is_given_later_too() {
        assert_eq!(yields(&["b", "a"], &[empty(), holds(5)]).0, [None, Some("c".to_owned())]);
    }

    #[test]
    fn it_yields_the_first_assignment_of_a_group_that_was_founded_anew() {
        let others = [empty(), holds(5)];
        let unassigned = next(&AssignmentClaim::OPEN, &SiteState::default(), others.clone(), HEARD_WITHIN);
        let assigned = next(&unassigned, &served_in_turn_by(&["a"]), others, HEARD_WITHIN);
        assert!(matches!(assigned, AssignmentClaim::Yielded { command, .. } if command == assign("c", 1)));
    }

    #[test]
    fn once_it_holds_something_it_does_as_the_site_says() {
        let (state, facts) = (
            &served_in_turn_by(&["b", "a"]),
            &SiteFacts { nodes: [("b".into(), holds(5))].into(), ..SiteFacts::default() },
        );
        let claim = |holds_nothing| {
            AssignmentClaim::OPEN
                .next(MAIN, ClaimContext { node: "a", state, facts, runs_for: HEARD_WITHIN, holds_nothing })
        };
        assert!(matches!(claim(true), AssignmentClaim::Yielded { .. }));
        assert_eq!(claim(false), AssignmentClaim::Settled);
    }
}
