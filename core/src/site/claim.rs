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

use super::plan::{Facts, assign, best_copy};
use super::state::{SiteCommand, SiteState};

/// After it starts, a node waits this long for the others to announce what they hold.
const HEARD_WITHIN: Duration = Duration::from_secs(5);

/// How a node without history responds to its assignment. `tried` has the nodes that it has yielded to. Each
/// gets the instance only once, because it may be dead or empty too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SeatClaim {
    /// The instance is assigned to another node, or this node does not know yet whether another has a copy.
    Open { tried: BTreeSet<String> },
    /// The node declines the assignment with this epoch, and proposes another.
    Yielded { epoch: u64, command: SiteCommand, tried: BTreeSet<String> },
    /// The node follows the site's assignments.
    Settled,
}

/// What a node with a lease knows about an instance at its site.
#[derive(Debug, Clone, Copy)]
pub struct Hearsay<'a> {
    pub node: &'a str,
    pub state: &'a SiteState,
    /// All members. Here `alive` means that a node has announced what it holds. The leader judges whether it
    /// is still running.
    pub facts: &'a Facts,
    pub runs_for: Duration,
    pub holds_nothing: bool,
}

impl SeatClaim {
    /// The state of a node that has just started.
    pub const OPEN: SeatClaim = SeatClaim::Open { tried: BTreeSet::new() };

    /// Returns the next state, given what the node knows now.
    pub fn next(&self, instance: &str, hearsay: Hearsay<'_>) -> SeatClaim {
        let Hearsay { node, state, facts, runs_for, holds_nothing } = hearsay;
        let mut tried = match self {
            _ if !holds_nothing => return SeatClaim::Settled,
            SeatClaim::Settled => return SeatClaim::Settled,
            SeatClaim::Yielded { epoch, .. } if *epoch == state.epoch_of(instance) => return self.clone(),
            SeatClaim::Open { tried } | SeatClaim::Yielded { tried, .. } => tried.clone(),
        };
        // A group that was bootstrapped again has assigned nothing yet, but its nodes may still have copies.
        let Some(assigned) = state.instances.get(instance).filter(|assigned| assigned.node == node) else {
            return SeatClaim::Open { tried };
        };
        let all_spoke = facts.nodes.iter().all(|(name, other)| other.alive || name == node);
        match best_copy(instance, |name| name != node && !tried.contains(name), facts, state) {
            Some(holder) => {
                let command = assign(instance, &holder, state);
                tried.insert(holder);
                SeatClaim::Yielded { epoch: assigned.epoch, command, tried }
            }
            None if all_spoke || runs_for >= HEARD_WITHIN => SeatClaim::Settled,
            None => SeatClaim::Open { tried },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scn::Scn;
    use crate::site::{NodeFacts, Reach};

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
    fn next(claim: &SeatClaim, state: &SiteState, [b, c]: [NodeFacts; 2], runs_for: Duration) -> SeatClaim {
        let nodes = [("a".into(), holds(900)), ("b".into(), b), ("c".into(), c)].into();
        let facts = Facts { nodes, ..Facts::default() };
        claim.next(MAIN, Hearsay { node: "a", state, facts: &facts, runs_for, holds_nothing: true })
    }

    #[test]
    fn an_empty_node_yields_to_the_best_copy() {
        let to = |node: &str| SeatClaim::Yielded {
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
            ([empty(), empty()], Duration::ZERO, SeatClaim::Settled),
            ([empty(), silent()], Duration::ZERO, SeatClaim::OPEN),
            ([empty(), silent()], HEARD_WITHIN, SeatClaim::Settled),
        ] {
            let state = served_in_turn_by(&["a"]);
            assert_eq!(next(&SeatClaim::OPEN, &state, others.clone(), runs_for), claim, "{others:?}");
        }
    }

    /// Returns the node to which "a" yields after each assignment, if any.
    fn yields(assigned: &[&str], others: &[NodeFacts; 2]) -> (Vec<Option<String>>, SeatClaim) {
        let mut claim = SeatClaim::OPEN;
        let look = |count| {
            claim = next(&claim, &served_in_turn_by(&assigned[..count]), others.clone(), HEARD_WITHIN);
            let SeatClaim::Yielded { command: SiteCommand::Assign { node, .. }, .. } = &claim else {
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
            (vec![to("b"), None, None], SeatClaim::Settled)
        );
        assert_eq!(
            yields(&["a", "b", "a", "c", "a"], &[holds(6), holds(5)]),
            (vec![to("b"), None, to("c"), None, None], SeatClaim::Settled)
        );
    }

    #[test]
    fn it_proposes_the_same_until_the_site_agrees() {
        let state = served_in_turn_by(&["a"]);
        let yielded = next(&SeatClaim::OPEN, &state, [holds(6), holds(5)], HEARD_WITHIN);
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
        let unassigned = next(&SeatClaim::OPEN, &SiteState::default(), others.clone(), HEARD_WITHIN);
        let assigned = next(&unassigned, &served_in_turn_by(&["a"]), others, HEARD_WITHIN);
        assert!(matches!(assigned, SeatClaim::Yielded { command, .. } if command == assign("c", 1)));
    }

    #[test]
    fn once_it_holds_something_it_does_as_the_site_says() {
        let (state, facts) = (
            &served_in_turn_by(&["b", "a"]),
            &Facts { nodes: [("b".into(), holds(5))].into(), ..Facts::default() },
        );
        let claim = |holds_nothing| {
            SeatClaim::OPEN
                .next(MAIN, Hearsay { node: "a", state, facts, runs_for: HEARD_WITHIN, holds_nothing })
        };
        assert!(matches!(claim(true), SeatClaim::Yielded { .. }));
        assert_eq!(claim(false), SeatClaim::Settled);
    }
}
