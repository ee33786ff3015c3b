//! The conflict rules, and the comparison of two rows under those that need only the rows and their versions:
//! `column`, `site-priority` and `home`.

use std::collections::BTreeMap;

use super::{Row, column};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::version::Version;
use crate::transport::filter::resolver::ruling_reason::RulingReason;

/// The rule by which the resolver decides a channel's conflicts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rule {
    Pure(PureRule),
    /// A user's program chooses the winner. If it fails, `fallback` decides.
    Webhook {
        fallback: PureRule,
    },
}

/// A rule that is a function of both rows and their versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PureRule {
    /// The greater version wins, so nothing changes.
    LastWriteWins,
    /// The greater value in this column wins. A row without a value (NULL, no such column, or deleted) loses
    /// to one that has a value. With equal values, the greater version wins.
    Column(String),
    /// The row whose origin has the lower rank wins. With equal ranks, the greater version wins. An instance
    /// that is not listed ranks last.
    SitePriority(BTreeMap<InstanceId, u32>),
    /// Like `SitePriority`, with the ranks of the row's bucket in a home map.
    Home(BTreeMap<InstanceId, u32>),
}

/// One of the two rows in a contest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The version in the ledger.
    pub version: Version,
    /// The change that first wrote this row. It differs from `version` if the resolver has written the row
    /// again.
    pub stands_for: Version,
    /// Orders the changes that one transaction made to the row, which share a version. It is the id of the
    /// record in which this change arrived and lost. `None` means that it was applied, and so preceded all
    /// those. `u64::MAX` means that a compensating write brought it, which has the last state.
    pub lost_in: Option<u64>,
    /// `None` if the row was deleted.
    pub row: Option<Row>,
}

/// Two rows with the same key, of which the rule must choose one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contest {
    /// The record in which the challenger lost.
    pub entry: u64,
    /// The SCN of that record's incoming change.
    pub scn: Scn,
    /// The challenger was that record's incoming row, and not its local one.
    pub challenger_came_in: bool,
    /// The current winner, which is at first the row that last-write-wins left in the table.
    pub standing: Claim,
    pub challenger: Claim,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Winner {
    Standing,
    Challenger,
}

impl PureRule {
    /// Returns the winner and the reason.
    pub(super) fn judge(&self, contest: &Contest) -> (Winner, RulingReason) {
        let (standing, challenger) = (&contest.standing, &contest.challenger);
        let order = match self {
            PureRule::LastWriteWins => return (Winner::Standing, RulingReason::LastWriteWins),
            PureRule::Column(name) => {
                let value =
                    |claim: &Claim| claim.row.as_ref().and_then(|row| row.get(name).cloned().flatten());
                match (value(standing), value(challenger)) {
                    (Some(standing), Some(challenger)) => column::compare(&challenger, &standing),
                    (standing, challenger) => Some(challenger.is_some().cmp(&standing.is_some())),
                }
            }
            PureRule::SitePriority(ranks) | PureRule::Home(ranks) => {
                let rank = |claim: &Claim| ranks.get(&claim.stands_for.origin).copied().unwrap_or(u32::MAX);
                Some(rank(standing).cmp(&rank(challenger)))
            }
        };
        match order {
            Some(std::cmp::Ordering::Greater) => (Winner::Challenger, self.why()),
            Some(std::cmp::Ordering::Less) => (Winner::Standing, self.why()),
            // The standing row is the one with the greater version.
            Some(std::cmp::Ordering::Equal) | None => (Winner::Standing, RulingReason::Equal),
        }
    }

    fn why(&self) -> RulingReason {
        match self {
            PureRule::LastWriteWins => RulingReason::LastWriteWins,
            PureRule::Column(_) => RulingReason::Column,
            PureRule::SitePriority(_) => RulingReason::SitePriority,
            PureRule::Home(_) => RulingReason::Home,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::time::Micros;

    fn claim(origin: u32, value: Option<&str>, there: bool) -> Claim {
        let version = Version::new(Micros(1), InstanceId(origin));
        let row = Row::from([("at".to_owned(), value.map(str::to_owned))]);
        Claim { version, stands_for: version, lost_in: None, row: there.then_some(row) }
    }

    fn winner(rule: &PureRule, standing: Claim, challenger: Claim) -> Winner {
        rule.judge(&Contest { entry: 1, scn: Scn::ZERO, challenger_came_in: true, standing, challenger }).0
    }

    #[test]
    fn the_greater_value_wins_none_loses_and_equal_leaves_the_last_write() {
        use Winner::{Challenger, Standing};
        let rule = PureRule::Column("at".to_owned());
        // standing, challenger; None: the row is deleted.
        let table = [
            (Some(Some("5")), Some(Some("10")), Challenger),
            (Some(Some("10")), Some(Some("5")), Standing),
            (Some(Some("5")), Some(Some("5.0")), Standing),
            (Some(None), Some(Some("1")), Challenger),
            (Some(Some("1")), Some(None), Standing),
            (Some(None), Some(None), Standing),
            (None, Some(Some("1")), Challenger),
            (Some(Some("1")), None, Standing),
            (None, Some(None), Standing),
            (Some(None), None, Standing),
            (Some(Some("x")), Some(Some("y")), Standing),
        ];
        for (standing, challenger, expected) in table {
            let of = |side: Option<Option<&str>>| claim(1, side.flatten(), side.is_some());
            assert_eq!(winner(&rule, of(standing), of(challenger)), expected, "{standing:?} {challenger:?}");
        }
        let absent = PureRule::Column("gone".to_owned());
        assert_eq!(winner(&absent, claim(1, Some("1"), true), claim(2, Some("2"), true)), Standing);
    }

    #[test]
    fn the_row_of_the_site_that_is_named_first_wins_whether_it_is_there_or_not() {
        let rule = PureRule::SitePriority(BTreeMap::from([(InstanceId(7), 0), (InstanceId(8), 1)]));
        let of = |origin, there| claim(origin, None, there);
        assert_eq!(winner(&rule, of(8, true), of(7, true)), Winner::Challenger);
        assert_eq!(winner(&rule, of(8, true), of(7, false)), Winner::Challenger);
        assert_eq!(winner(&rule, of(7, true), of(8, true)), Winner::Standing);
        assert_eq!(winner(&rule, of(7, true), of(7, true)), Winner::Standing);
        assert_eq!(
            winner(&rule, of(9, true), of(8, true)),
            Winner::Challenger,
            "an instance not named is last"
        );
    }
}
