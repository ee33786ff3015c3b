//! Whether a node that starts with nothing of an instance serves it, where the site says so.
//!
//! One that is back with an empty disk before it was missed still has what was assigned to it. It would read the history from
//! the binlog again, which lacks what is purged, and the versions of earlier epochs; and those who follow would give up their
//! whole copies for its own. The leader cannot tell it from a node that is opening its files, so it has to yield by itself.

use std::time::Duration;

use super::plan::{Facts, pass_to_copy};
use super::state::{SiteCommand, SiteState};

/// From its start a node waits so long for the others to say what they hold.
const HEARD_WITHIN: Duration = Duration::from_secs(5);

/// What a node makes of the assignment that it finds at its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SeatClaim {
    /// It holds nothing, and does not know yet whether another node does.
    Open,
    /// It does not serve under the assignment of this epoch, and proposes another.
    Yielded { epoch: u64, command: SiteCommand },
    /// It does as the site says. A later assignment was made by a leader that knew of nobody better.
    Settled,
}

/// What a node with a lease knows of its site.
#[derive(Debug, Clone, Copy)]
pub struct Hearsay<'a> {
    pub node: &'a str,
    pub state: &'a SiteState,
    /// All members; those are `alive` that have said what they hold. Whether they still live is left to the leader.
    pub facts: &'a Facts,
    pub runs_for: Duration,
}

impl SeatClaim {
    /// What it is with this knowledge.
    pub fn next(&self, instance: &str, Hearsay { node, state, facts, runs_for }: Hearsay<'_>) -> SeatClaim {
        let Some(assigned) = state.instances.get(instance).filter(|assigned| assigned.node == node) else {
            return SeatClaim::Settled;
        };
        let all_spoke = facts.nodes.iter().all(|(name, other)| other.alive || name == node);
        match self {
            SeatClaim::Open => match pass_to_copy(instance, node, facts, state) {
                Some(command) => SeatClaim::Yielded { epoch: assigned.epoch, command },
                None if all_spoke || runs_for >= HEARD_WITHIN => SeatClaim::Settled,
                None => SeatClaim::Open,
            },
            SeatClaim::Yielded { epoch, .. } if *epoch == assigned.epoch => self.clone(),
            SeatClaim::Yielded { .. } | SeatClaim::Settled => SeatClaim::Settled,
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

    /// Of "a", which may still hear what its last run said.
    fn next(claim: &SeatClaim, state: &SiteState, [b, c]: [NodeFacts; 2], runs_for: Duration) -> SeatClaim {
        let nodes = [("a".into(), holds(900)), ("b".into(), b), ("c".into(), c)].into();
        let facts = Facts { nodes, ..Facts::default() };
        claim.next(MAIN, Hearsay { node: "a", state, facts: &facts, runs_for })
    }

    #[test]
    fn an_empty_node_yields_to_the_best_copy() {
        let to = |node| SeatClaim::Yielded { epoch: 1, command: assign(node, 1) };
        let silent = NodeFacts::default;
        let cut_off = || NodeFacts { reach: [(MAIN.into(), Reach::NOTHING)].into(), ..holds(9) };
        for (others, runs_for, claim) in [
            ([holds(5), holds(6)], Duration::ZERO, to("c")),
            ([holds(5), silent()], Duration::ZERO, to("b")),
            ([holds(5), cut_off()], Duration::ZERO, to("b")),
            ([empty(), cut_off()], Duration::ZERO, to("c")),
            ([empty(), empty()], Duration::ZERO, SeatClaim::Settled),
            ([empty(), silent()], Duration::ZERO, SeatClaim::Open),
            ([empty(), silent()], HEARD_WITHIN, SeatClaim::Settled),
        ] {
            let state = served_in_turn_by(&["a"]);
            assert_eq!(next(&SeatClaim::Open, &state, others.clone(), runs_for), claim, "{others:?}");
        }
    }

    #[test]
    fn it_yields_once_and_serves_what_the_leader_gives_back() {
        let after = |claim, nodes| next(claim, &served_in_turn_by(nodes), [holds(5), empty()], HEARD_WITHIN);
        let yielded = after(&SeatClaim::Open, &["a"]);
        assert_eq!(after(&yielded, &["a"]), SeatClaim::Yielded { epoch: 1, command: assign("b", 1) });
        assert_eq!(after(&yielded, &["a", "b", "a"]), SeatClaim::Settled);
        assert_eq!(after(&SeatClaim::Open, &["b"]), SeatClaim::Settled);
        assert_eq!(after(&SeatClaim::Open, &[]), SeatClaim::Settled);
    }
}
