//! Scores how well a node could serve an instance, by whether it can use its disk and reach the database and
//! the other sites. The leader moves an instance to a node with a higher score.

use std::fmt;
use std::str::FromStr;

/// How well a node can serve an instance. Greater is better. The serving node always reports it, and other
/// nodes only if they cannot serve or their score differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reach(u32);

impl Reach {
    /// The node cannot serve at all, because its disk is failing or it cannot reach the database.
    pub const NOTHING: Reach = Reach(0);
    /// The node reaches the database, but the binlog that it needs next has been purged. Only a node that had
    /// read further can continue.
    pub const LACKS_HISTORY: Reach = Reach(1);

    /// The node reaches the database, and this many of the sites that send changes to it.
    pub fn database_and(sites: usize) -> Reach {
        Reach(u32::try_from(sites).unwrap_or(u32::MAX).saturating_add(2))
    }
}

/// The observations from which a node computes its score for an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReachObservation {
    pub serves: bool,
    /// The node's own disk is failing.
    pub fails_here: bool,
    /// Capture cannot continue, because the binlog that it needs next has been purged.
    pub lacks_history: bool,
    /// The node reaches the database. [`DependencyHealth::counts`](super::health::DependencyHealth::counts) decides this and
    /// `heard`.
    pub database: bool,
    /// How many of the sites that send changes to the instance the node reaches.
    pub heard: usize,
    /// The score that the serving node reports.
    pub served_with: Option<Reach>,
}

impl ReachObservation {
    /// Returns the score to announce, if any. The serving node always announces one. Another node announces
    /// that it cannot serve, so that it is not chosen, and otherwise only a score that differs from the
    /// serving node's.
    pub fn judge(&self) -> Option<Reach> {
        if self.serves && self.lacks_history && !self.fails_here {
            return Some(Reach::LACKS_HISTORY);
        }
        if self.fails_here || !self.database {
            return Some(Reach::NOTHING);
        }
        let best = Reach::database_and(self.heard);
        let differs = self.served_with.is_some_and(|served| served != best);
        (self.serves || differs).then_some(best)
    }
}

impl fmt::Display for Reach {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

impl FromStr for Reach {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Reach, Self::Err> {
        text.parse().map(Reach)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that does not serve and hears both other sites, while the one that serves hears one.
    fn follower() -> ReachObservation {
        let served_with = Some(Reach::database_and(1));
        ReachObservation {
            serves: false,
            fails_here: false,
            lacks_history: false,
            database: true,
            heard: 2,
            served_with,
        }
    }

    #[test]
    fn a_node_that_hears_more_than_the_serving_one_says_so_if_it_gets_to_the_database() {
        assert_eq!(follower().judge(), Some(Reach::database_and(2)));
        assert_eq!(ReachObservation { database: false, ..follower() }.judge(), Some(Reach::NOTHING));
        assert_eq!(ReachObservation { heard: 1, ..follower() }.judge(), None, "it would do as well");
        assert_eq!(ReachObservation { served_with: None, ..follower() }.judge(), None);
    }

    #[test]
    fn the_serving_node_always_says_how_well_it_does() {
        let serving = ReachObservation { serves: true, served_with: None, ..follower() };
        assert_eq!(serving.judge(), Some(Reach::database_and(2)));
        assert_eq!(ReachObservation { heard: 0, ..serving }.judge(), Some(Reach::database_and(0)));
        assert_eq!(ReachObservation { database: false, ..serving }.judge(), Some(Reach::NOTHING));
        let gap = ReachObservation { lacks_history: true, ..serving };
        assert_eq!(gap.judge(), Some(Reach::LACKS_HISTORY));
        assert_eq!(ReachObservation { fails_here: true, ..gap }.judge(), Some(Reach::NOTHING));
    }

    /// Load balancing moves work to nodes that announce no score. A node that was restarted while a site was
    /// cut off from all nodes is as good as the others.
    #[test]
    fn a_node_that_hears_less_than_the_serving_one_says_so_and_one_that_hears_as_little_does_not() {
        assert_eq!(ReachObservation { heard: 0, ..follower() }.judge(), Some(Reach::database_and(0)));
        let served_with = Some(Reach::database_and(0));
        assert_eq!(ReachObservation { heard: 0, served_with, ..follower() }.judge(), None);
        assert_eq!(ReachObservation { fails_here: true, ..follower() }.judge(), Some(Reach::NOTHING));
    }
}
