//! Finds the cycles (*rings*) in the graph of instances and the channels between them. Links that share a
//! cycle form one set, which graph theory calls a biconnected component.

use std::collections::{BTreeMap, VecDeque};

/// For each link, given by its two ends, the number of its set: two links are in one set if, and only if, some ring has
/// both. A link that lies on no ring is alone.
pub fn rings<N: Ord + Copy>(links: &[(N, N)]) -> Vec<usize> {
    let tree = spanning_tree(links);
    let mut sets: Vec<usize> = (0..links.len()).collect();
    let in_tree = |link: usize| tree.values().any(|above| above.is_some_and(|above| above.link == link));
    for (number, (a, b)) in links.iter().enumerate().filter(|(number, _)| !in_tree(*number)) {
        // Each link outside the spanning tree closes one cycle, and those cycles determine all others.
        let (mut a, mut b) = (*a, *b);
        while a != b {
            let deeper = if depth(&tree, a) >= depth(&tree, b) { &mut a } else { &mut b };
            let Some(above) = tree[deeper] else { break };
            join(&mut sets, number, above.link);
            *deeper = above.node;
        }
    }
    (0..links.len()).map(|link| find(&sets, link)).collect()
}

/// The edge from a node toward the root of its tree.
#[derive(Clone, Copy)]
struct Above<N> {
    node: N,
    link: usize,
    depth: usize,
}

/// Maps each node to its edge toward the root, or to `None` for a root.
type ParentTree<N> = BTreeMap<N, Option<Above<N>>>;

fn depth<N: Ord>(tree: &ParentTree<N>, node: N) -> usize {
    tree.get(&node).and_then(|above| above.as_ref()).map_or(0, |above| above.depth)
}

fn spanning_tree<N: Ord + Copy>(links: &[(N, N)]) -> ParentTree<N> {
    let mut around: BTreeMap<N, Vec<(N, usize)>> = BTreeMap::new();
    for (link, (a, b)) in links.iter().enumerate() {
        around.entry(*a).or_default().push((*b, link));
        around.entry(*b).or_default().push((*a, link));
    }
    let mut tree: ParentTree<N> = BTreeMap::new();
    for root in around.keys() {
        if tree.contains_key(root) {
            continue;
        }
        tree.insert(*root, None);
        let mut next = VecDeque::from([(*root, 1)]);
        while let Some((node, depth)) = next.pop_front() {
            for (other, link) in &around[&node] {
                if !tree.contains_key(other) {
                    tree.insert(*other, Some(Above { node, link: *link, depth }));
                    next.push_back((*other, depth + 1));
                }
            }
        }
    }
    tree
}

fn find(sets: &[usize], mut link: usize) -> usize {
    while sets[link] != link {
        link = sets[link];
    }
    link
}

fn join(sets: &mut [usize], a: usize, b: usize) {
    let (a, b) = (find(sets, a), find(sets, b));
    sets[a.max(b)] = a.min(b);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn links_are_in_one_set_where_a_ring_has_both() {
        let chain = [(1, 2), (2, 3)];
        assert_eq!(rings(&chain), [0, 1]);
        assert_eq!(rings(&[(1, 2), (2, 3), (1, 3)]), [0, 0, 0]);
        assert_eq!(rings(&[(1, 2), (2, 1), (2, 3)]), [0, 0, 2], "two links between the same two");
        // Two triangles that meet in one instance.
        let both = [(1, 2), (2, 3), (3, 1), (3, 4), (4, 5), (5, 3)];
        assert_eq!(rings(&both), [0, 0, 0, 3, 3, 3]);
        assert_eq!(rings::<u8>(&[]), [0; 0]);
    }

    /// Whether one can get from a to b without this link, over these links and no node twice.
    fn simple_way(
        links: &[(u8, u8)],
        at: u8,
        to: u8,
        through: usize,
        used: &mut Vec<usize>,
        been: &mut Vec<u8>,
    ) -> bool {
        if at == to {
            return used.contains(&through);
        }
        been.push(at);
        for (link, (a, b)) in links.iter().enumerate() {
            let next = if *a == at {
                *b
            } else if *b == at {
                *a
            } else {
                continue;
            };
            if used.contains(&link) || been.contains(&next) {
                continue;
            }
            used.push(link);
            if simple_way(links, next, to, through, used, been) {
                return true;
            }
            used.pop();
        }
        been.pop();
        false
    }

    proptest! {
        #[test]
        fn sets_are_what_trying_all_ways_gives(links in prop::collection::vec((0..5_u8, 0..5_u8), 1..8)) {
            let links: Vec<(u8, u8)> = links.into_iter().filter(|(a, b)| a != b).collect();
            let sets = rings(&links);
            for a in 0..links.len() {
                for b in (0..links.len()).filter(|b| *b != a) {
                    let on_one = simple_way(&links, links[a].0, links[a].1, b, &mut vec![a], &mut Vec::new());
                    prop_assert_eq!(sets[a] == sets[b], on_one, "{:?}: {} and {}", &links, a, b);
                }
            }
        }
    }
}
