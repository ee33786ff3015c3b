//! Computes the routes by which an instance's changes are relayed to instances that have no channel with it.
//!
//! Each instance takes the changes of an origin from exactly one neighbour: its predecessor on the shortest
//! path from that origin. Among equal paths, the first neighbour in sort order is chosen. Each change
//! therefore arrives once and never loops, and every node can derive all routes from the configuration.

use std::collections::{BTreeMap, BTreeSet};

/// The routes between instances that replicate the same tables over two-way channels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes<N> {
    edges: BTreeSet<(N, N)>,
    /// Maps an origin and a target to the neighbour from which the target gets that origin's changes.
    before: BTreeMap<(N, N), N>,
}

impl<N: Ord + Copy> Routes<N> {
    /// Computes the routes from all directions, each given as (from, to).
    pub fn new(directions: impl IntoIterator<Item = (N, N)>) -> Routes<N> {
        let edges: BTreeSet<(N, N)> = directions.into_iter().collect();
        let mut before = BTreeMap::new();
        let origins: BTreeSet<N> = edges.iter().map(|(from, _)| *from).collect();
        for origin in origins {
            let mut reached = BTreeSet::from([origin]);
            let mut level = reached.clone();
            while !level.is_empty() {
                let mut next = BTreeSet::new();
                // Edges are sorted by their sender, so the first sender gets the target.
                for (from, to) in edges.iter().filter(|(from, _)| level.contains(from)) {
                    if reached.insert(*to) {
                        before.insert((origin, *to), *from);
                        next.insert(*to);
                    }
                }
                level = next;
            }
        }
        Routes { edges, before }
    }

    /// The neighbour that sends the changes of `origin` to `target`, or `None` if they do not reach it.
    pub fn before(&self, origin: N, target: N) -> Option<N> {
        self.before.get(&(origin, target)).copied()
    }

    /// The origins whose changes reach `to` from another neighbour than `from`.
    pub fn elsewhere(&self, from: N, to: N) -> impl Iterator<Item = N> {
        let into = self.before.iter().filter(move |((_, target), _)| *target == to);
        into.filter(move |(_, before)| **before != from).map(|((origin, _), _)| *origin)
    }

    /// Whether the instance relays the changes of others.
    pub fn passes_on(&self, instance: N) -> bool {
        self.before.iter().any(|((origin, _), before)| *before == instance && *origin != instance)
    }

    /// The neighbours of `from` whose changes, own or relayed, it relays to `to`.
    pub fn behind(&self, from: N, to: N) -> BTreeSet<N> {
        let onward = self.before.iter().filter(|((_, target), before)| *target == to && **before == from);
        onward.filter_map(|((origin, _), _)| self.before(*origin, from)).collect()
    }

    /// Finds a direction whose progress depends on itself. A direction's progress depends on the directions
    /// whose changes it relays. If that dependency forms a cycle, no node can tell what is still in transit.
    pub fn ring(&self) -> Option<(N, N)> {
        // Repeatedly remove the directions that depend on no remaining one. What is left depends on a cycle.
        let mut waiting = self.edges.clone();
        loop {
            let waits = |(from, to): &(N, N)| {
                self.behind(*from, *to).into_iter().any(|behind| waiting.contains(&(behind, *from)))
            };
            let left: BTreeSet<(N, N)> = waiting.iter().copied().filter(waits).collect();
            if left.len() == waiting.len() {
                return left.into_iter().next();
            }
            waiting = left;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Both ways over each link.
    fn routes(links: &[(u8, u8)]) -> Routes<u8> {
        Routes::new(links.iter().flat_map(|(a, b)| [(*a, *b), (*b, *a)]))
    }

    #[test]
    fn in_a_chain_the_middle_passes_on_what_the_ends_change() {
        let chain = routes(&[(1, 2), (2, 3)]);
        assert_eq!((chain.before(1, 3), chain.before(3, 1), chain.before(2, 3)), (Some(2), Some(2), Some(2)));
        assert!(chain.passes_on(2) && !chain.passes_on(1) && !chain.passes_on(3));
        assert_eq!(chain.behind(2, 3), BTreeSet::from([1]));
        assert_eq!(chain.behind(3, 2), BTreeSet::new());
        assert_eq!(chain.ring(), None);
    }

    #[test]
    fn in_a_mesh_nobody_passes_anything_on() {
        let mesh = routes(&[(1, 2), (2, 3), (1, 3)]);
        assert!((1..=3).all(|instance| !mesh.passes_on(instance)));
        assert_eq!(mesh.elsewhere(1, 2).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn a_tail_of_a_mesh_is_reached_by_way_of_its_neighbour_alone() {
        let tail = routes(&[(1, 2), (2, 3), (1, 3), (3, 4)]);
        assert_eq!((1..=4).filter(|instance| tail.passes_on(*instance)).collect::<Vec<_>>(), [3]);
        assert_eq!(tail.behind(3, 4), BTreeSet::from([1, 2]));
        assert_eq!(tail.behind(3, 1), BTreeSet::from([4]));
        assert_eq!(tail.ring(), None);
    }

    #[test]
    fn a_ring_of_four_has_ways_and_waits_for_nobody_and_one_of_six_waits_for_itself() {
        assert_eq!(routes(&[(1, 2), (2, 3), (3, 4), (4, 1)]).before(1, 3), Some(2), "the first by order");
        let six = routes(&[(1, 2), (2, 3), (3, 4), (4, 5), (5, 6), (6, 1)]);
        assert!(six.ring().is_some());
    }

    proptest! {
        /// Whatever the links: every change comes to every instance that can be reached, from one
        /// neighbour, by a way on which everyone hands it on.
        #[test]
        fn every_change_comes_everywhere_by_one_way(
            links in prop::collection::vec((0..7_u8, 0..7_u8), 1..14),
        ) {
            let links: Vec<(u8, u8)> = links.into_iter().filter(|(a, b)| a != b).collect();
            let routes = routes(&links);
            for ((origin, target), before) in &routes.before {
                prop_assert!(routes.edges.contains(&(*before, *target)));
                let taken = routes.edges.iter().filter(|(_, to)| to == target);
                let senders: Vec<u8> = taken
                    .map(|(from, _)| *from)
                    .filter(|from| !routes.elsewhere(*from, *target).any(|other| other == *origin))
                    .collect();
                prop_assert_eq!(senders, [*before]);
                // The way leads back to the origin.
                let (mut at, mut steps) = (*target, 0);
                while at != *origin {
                    at = routes.before(*origin, at).expect("who hands on has it from someone");
                    steps += 1;
                    prop_assert!(steps <= 7);
                }
            }
        }

        /// A tree never waits for itself.
        #[test]
        fn a_tree_has_no_ring(parents in prop::collection::vec(any::<prop::sample::Index>(), 1..8)) {
            let links: Vec<(u8, u8)> = parents
                .iter()
                .zip(1_u8..)
                .map(|(parent, child)| (parent.index(usize::from(child)) as u8, child))
                .collect();
            prop_assert_eq!(routes(&links).ring(), None);
        }
    }
}
