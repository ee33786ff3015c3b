//! Decides how long the command that applies a configuration waits for the nodes to run it.

use std::collections::BTreeMap;
use std::time::Duration;

/// How long the nodes may take to switch to a new configuration.
const RUN_WITHIN: Duration = Duration::from_secs(30);
/// A healthy node is blocked for at most this long, by an election, its first lease or a late report.
const PASSES_WITHIN: Duration = Duration::from_secs(6);

/// A node that does not run the new configuration yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LateNode {
    pub id: String,
    /// The node is silent, or reports why it is blocked. Otherwise it is making progress.
    pub is_hindered: bool,
}

/// The wait for one configuration.
#[derive(Debug, Default)]
pub struct Rollout {
    /// When each node was last seen making progress, measured from the start of the wait.
    on_its_way_at: BTreeMap<String, Duration>,
}

impl Rollout {
    /// Takes the nodes that are still late, and returns whether any of them is worth waiting for.
    pub fn goes_on<'a>(&mut self, late: impl IntoIterator<Item = &'a LateNode>, waited: Duration) -> bool {
        let mut may_come = false;
        for node in late {
            let on_its_way_at = self.on_its_way_at.entry(node.id.clone()).or_default();
            if !node.is_hindered {
                *on_its_way_at = waited;
            }
            may_come |= waited < *on_its_way_at + PASSES_WITHIN;
        }
        may_come && waited < RUN_WITHIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after how many seconds the wait ends. Each node has a letter for each second: `w` for making
    /// progress and `h` for blocked. After its last letter it runs the configuration.
    fn ends_after(nodes: &[&str]) -> u64 {
        let mut rollout = Rollout::default();
        let ends = |second: &u64| {
            let late = |(id, course): (usize, &&str)| {
                let letter = course.chars().nth(usize::try_from(*second).ok()?)?;
                Some(LateNode { id: id.to_string(), is_hindered: letter == 'h' })
            };
            let late: Vec<LateNode> = nodes.iter().enumerate().filter_map(late).collect();
            !rollout.goes_on(&late, Duration::from_secs(*second))
        };
        (0..100).find(ends).expect("every wait ends")
    }

    #[test]
    fn it_ends_as_soon_as_all_run_the_configuration() {
        assert_eq!(ends_after(&[]), 0);
        assert_eq!(ends_after(&["w", "hhw", "ww"]), 3);
    }

    /// This happens to a removed node that is configured again. It asks every five seconds, and has no lease
    /// at first.
    #[test]
    fn a_node_that_is_hindered_for_a_moment_is_waited_for_however_late_that_is() {
        assert_eq!(ends_after(&["wwwwwwhw"]), 8);
        assert_eq!(ends_after(&["wwwwwwhhhhhwhh", &"h".repeat(99)]), 14);
    }

    #[test]
    fn a_node_that_stays_hindered_is_given_up_whenever_the_others_came() {
        let dead = "h".repeat(99);
        assert_eq!(ends_after(&[&dead, "wwww"]), 6);
        assert_eq!(ends_after(&[&dead, "wwwwwwww"]), 8);
        assert_eq!(ends_after(&[&format!("www{dead}")]), 8);
    }

    #[test]
    fn nobody_is_waited_for_without_end() {
        assert_eq!(ends_after(&[&"w".repeat(99)]), 30);
        assert_eq!(ends_after(&[&"wh".repeat(49)]), 30);
    }
}
