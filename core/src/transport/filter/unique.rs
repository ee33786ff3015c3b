//! Decides between two different rows that need the same value in a secondary unique key.
//!
//! The row with the greater version keeps the value. The other one is *evicted*: it is deleted at all sites,
//! and its key gets its own version with `removed` set. That version beats the change that wrote the row, but
//! nothing newer (see [`contest`] for old rows). The outcome depends only on the two versions, so it is the
//! same at every site, whichever row arrived first.
//!
//! Only committed states of rows compete (see [`settle`]). A value that a row had only temporarily, within
//! its transaction or within a batch, was never visible to anyone.

use std::cmp::Reverse;

use crate::common::key_hash::KeyHash;
use crate::common::time::Micros;
use crate::common::version::Version;
use crate::transport::filter::verdict::Verdict;

/// Which of two rows is evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UniqueContest {
    /// The incoming row takes the value; the holder is deleted and named in the mark with this
    /// version.
    EvictHolder(Version),
    /// The holder keeps the value; the incoming row is not written (and, if an older state of it is
    /// there, deleted), and named in the mark with this version.
    EvictIncoming(Version),
}

impl UniqueContest {
    /// The verdict for the conflict log.
    pub const fn verdict(self) -> Verdict {
        match self {
            UniqueContest::EvictHolder(_) => Verdict::LocalEvicted,
            UniqueContest::EvictIncoming(_) => Verdict::IncomingEvicted,
        }
    }
}

/// Decides between the incoming row and a *different* row that now holds the value.
///
/// `holder` has the ledger's newest version of the holder's key. `None` means that the row has not changed
/// since the horizon, so it is older than any incoming change. Two rows have equal versions if they are from
/// one transaction, or from one instance in the same microsecond. The row with the greater key hash then
/// keeps the value at every site.
///
/// `floor` is a time that no site's horizon has reached: the last heartbeat minus half the conflict window.
/// An eviction is a new change of a row that may be old, and a site would refuse a version below its horizon.
/// If the row's own time is earlier, the eviction therefore gets the time `floor`. It then beats any other
/// change of that row in the older half of the window.
pub fn contest(
    incoming: (KeyHash, Version),
    holder: (KeyHash, Option<Version>),
    floor: Micros,
) -> UniqueContest {
    let evicted = |version: Version| Version { time: version.time.max(floor), ..version }.evicted();
    let Some(holder_version) = holder.1 else {
        return UniqueContest::EvictHolder(evicted(Version { time: floor, ..incoming.1 }));
    };
    if (incoming.1, incoming.0) > (holder_version, holder.0) {
        UniqueContest::EvictHolder(evicted(holder_version))
    } else {
        UniqueContest::EvictIncoming(evicted(incoming.1))
    }
}

/// The key and version of a row that claims unique values. The version is `None` if the row has not changed
/// since the horizon.
pub type Claimant = (KeyHash, Option<Version>);

/// A row that is evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loser {
    /// The indexes of this row and of the one that it loses to, among the claimants.
    pub row: usize,
    pub to: usize,
    /// The version that it is evicted with.
    pub version: Version,
}

/// Decides which rows are evicted. `rivals` are the pairs of indexes of rows that need the same value. Newer
/// rows are decided first, and a row that is evicted itself evicts no other.
pub fn settle(claimants: &[Claimant], rivals: &[(usize, usize)], floor: Micros) -> Vec<Loser> {
    let strength = |row: usize| (claimants[row].1, claimants[row].0);
    let mut by_strength: Vec<(usize, usize)> =
        rivals.iter().map(|&(a, b)| if strength(a) < strength(b) { (a, b) } else { (b, a) }).collect();
    // Sort by the weaker row and then by its rival, the strongest first in both cases.
    by_strength.sort_by_key(|&(weaker, stronger)| Reverse((strength(weaker), strength(stronger))));
    let mut losers: Vec<Loser> = Vec::new();
    let mut gone = vec![false; claimants.len()];
    for (weaker, stronger) in by_strength {
        if gone[weaker] || gone[stronger] {
            continue;
        }
        let (key, version) = claimants[stronger];
        let version = version.expect("two rows that nobody changed do not meet");
        match contest((key, version), claimants[weaker], floor) {
            UniqueContest::EvictHolder(version) | UniqueContest::EvictIncoming(version) => {
                gone[weaker] = true;
                losers.push(Loser { row: weaker, to: stronger, version });
            }
        }
    }
    losers
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::common::instance::InstanceId;

    const FLOOR: Micros = Micros(2);

    fn at(time: u64) -> Version {
        Version::new(Micros(time), InstanceId(1))
    }

    #[test]
    fn the_greater_version_keeps_the_value_and_the_other_row_is_evicted() {
        let (a, b) = (KeyHash(1), KeyHash(2));
        assert_eq!(contest((a, at(5)), (b, Some(at(4))), FLOOR), UniqueContest::EvictHolder(at(4).evicted()));
        assert_eq!(
            contest((a, at(5)), (b, Some(at(6))), FLOOR),
            UniqueContest::EvictIncoming(at(5).evicted())
        );
        assert_eq!(contest((a, at(5)), (b, None), FLOOR), UniqueContest::EvictHolder(at(2).evicted()));
        assert_eq!(
            contest((a, at(5)), (b, Some(at(5))), FLOOR),
            UniqueContest::EvictIncoming(at(5).evicted())
        );
    }

    #[test]
    fn an_eviction_is_never_older_than_the_floor() {
        let got = contest((KeyHash(1), at(5)), (KeyHash(2), Some(at(1))), FLOOR);
        assert_eq!(got, UniqueContest::EvictHolder(at(2).evicted()));
    }

    #[test]
    fn a_row_that_has_to_go_itself_evicts_nobody() {
        let rows = [(KeyHash(1), Some(at(9))), (KeyHash(2), Some(at(8))), (KeyHash(3), None)];
        let beaten = Loser { row: 1, to: 0, version: at(8).evicted() };
        assert_eq!(settle(&rows, &[(2, 1), (0, 1)], FLOOR), [beaten]);
        let both = [beaten, Loser { row: 2, to: 0, version: at(2).evicted() }];
        assert_eq!(settle(&rows, &[(2, 0), (1, 2), (1, 0)], FLOOR), both);
    }

    proptest! {
        /// Whoever goes has met one that stays, and of two rivals never both stay.
        #[test]
        fn what_is_settled_leaves_no_two_rivals(
            times in proptest::collection::vec(0..4_u64, 2..8),
            pairs in proptest::collection::vec(any::<(prop::sample::Index, prop::sample::Index)>(), 0..12),
        ) {
            let rows: Vec<Claimant> =
                times.iter().zip(1..).map(|(time, key)| (KeyHash(key), Some(at(*time)))).collect();
            let pairs = pairs.iter().map(|(a, b)| (a.index(rows.len()), b.index(rows.len())));
            let rivals: Vec<(usize, usize)> = pairs.filter(|(a, b)| a != b).collect();
            let losers = settle(&rows, &rivals, FLOOR);
            let goes = |row| losers.iter().any(|loser| loser.row == row);
            prop_assert!(rivals.iter().all(|&(a, b)| goes(a) || goes(b)));
            prop_assert!(losers.iter().all(|loser| !goes(loser.to)));
            prop_assert!(losers.iter().all(|loser| rows[loser.row] < rows[loser.to] || times[loser.row] <= times[loser.to]));
        }

        #[test]
        fn both_sides_of_a_contest_evict_the_same_row(a in 0..4_u64, b in 0..4_u64, swap in any::<bool>()) {
            let (one, two) = ((KeyHash(1), at(a)), (KeyHash(2), at(b)));
            let (one, two) = if swap { (two, one) } else { (one, two) };
            let here = contest(one, (two.0, Some(two.1)), FLOOR);
            let there = contest(two, (one.0, Some(one.1)), FLOOR);
            let same = match (here, there) {
                (UniqueContest::EvictHolder(x), UniqueContest::EvictIncoming(y))
                | (UniqueContest::EvictIncoming(x), UniqueContest::EvictHolder(y)) => x == y && x.removed,
                _ => false,
            };
            prop_assert!(same);
        }
    }
}
