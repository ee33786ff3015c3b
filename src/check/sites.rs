//! Warns about a site with an even number of nodes.

use super::finding::{Finding, Level};

/// An even number of nodes tolerates no more failures than one node fewer, and can split into halves that
/// both stop. Returns `None` for an odd number.
pub(super) fn even(site: &str, nodes: usize) -> Option<Finding> {
    if nodes == 0 || !nodes.is_multiple_of(2) {
        return None;
    }
    let (what, fix) = match nodes {
        2 => (
            format!(
                "site {site} has 2 nodes. If either fails, the other has no majority and stops replicating"
            ),
            format!("add a third node to site {site}, or run only one"),
        ),
        _ => (
            format!(
                "site {site} has {nodes} nodes, which survive no more failures than {} would. The site \
                 also stops replicating if a network partition leaves {} nodes on each side",
                nodes - 1,
                nodes / 2
            ),
            format!("run {} or {} nodes at site {site}", nodes - 1, nodes + 1),
        ),
    };
    Some(Finding {
        level: Level::Warning,
        code: "even-site",
        instance: None,
        channel: None,
        table: None,
        what,
        fix,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_that_an_even_split_stops_is_named_with_what_to_do() {
        assert!([1, 3, 5].iter().all(|nodes| even("sh", *nodes).is_none()));
        let two = even("sh", 2).expect("either stops the other");
        assert_eq!((two.level, two.code), (Level::Warning, "even-site"));
        assert!(two.what.contains("site sh"), "{two}");
        let four = even("sh", 4).expect("two and two");
        assert!(four.what.contains("site sh") && four.fix.contains("3 or 5"), "{four}");
    }
}
