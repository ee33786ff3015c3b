//! What the nodes of a site are worth together, by their number alone.

use super::finding::{Finding, Level};

/// An even number of nodes bears no more failures than one less, and can split into halves that both stand still;
/// None: it is odd.
pub(super) fn even(site: &str, nodes: usize) -> Option<Finding> {
    if nodes == 0 || !nodes.is_multiple_of(2) {
        return None;
    }
    let (what, fix) = match nodes {
        2 => (
            format!(
                "site {site} has 2 nodes: when either dies, the other cannot know whether it lives, and serves nothing"
            ),
            "name a third node of the site, or only one".to_owned(),
        ),
        _ => (
            format!(
                "site {site} has {nodes} nodes: it bears no more failures than with {}, and serves nothing when a cut \
                 leaves {} on each side",
                nodes - 1,
                nodes / 2
            ),
            format!("name {} or {} nodes of the site", nodes - 1, nodes + 1),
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
        let two = even("sh", 2).expect("either stops the other").to_string();
        assert!(
            two.starts_with("warning  site sh has 2 nodes") && two.contains("fix: name a third"),
            "{two}"
        );
        let four = even("sh", 4).expect("two and two").to_string();
        assert!(four.contains("leaves 2 on each side") && four.contains("name 3 or 5 nodes"), "{four}");
    }
}
