//! Compares a table without a key by the count of its rows and the sum of their hashes. Unlike an exclusive
//! or, a sum distinguishes a duplicated row from a missing one.
//!
//! A table that is being written never has the same totals at both sides. So its rows are divided into
//! *buckets* by their hashes, and a change in flight disturbs only its own buckets. A bucket is equal once
//! any scan has found it equal. Each scan reads the whole table.

use std::collections::BTreeMap;

use super::recheck::RecheckLimits;
use crate::common::time::Micros;

/// The rows of one bucket at one side.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BucketSum {
    pub rows: u64,
    pub hashes: u128,
}

impl BucketSum {
    /// Subtracts the other side's sums, with wrapping arithmetic.
    fn minus(self, other: BucketSum) -> BucketSum {
        BucketSum { rows: self.rows.wrapping_sub(other.rows), hashes: self.hashes.wrapping_sub(other.hashes) }
    }
}

/// The buckets of one side that have rows, by their numbers.
pub type BucketSums = BTreeMap<u16, BucketSum>;

/// How many rows the side has.
pub fn total_rows(sums: &BucketSums) -> u64 {
    sums.values().map(|sum| sum.rows).sum()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MultisetVerdict {
    Equal,
    /// At least this many rows are missing or extra at one of the sides.
    Different(u64),
    /// Some buckets differed in every scan, and changed for as long as they were watched.
    KeptChanging,
}

#[derive(Debug)]
pub struct MultisetComparison {
    patience: RecheckLimits,
    /// The time of the first scan.
    began: Option<Micros>,
    /// The buckets that no scan has found equal.
    suspects: BTreeMap<u16, SuspectBucket>,
}

#[derive(Debug)]
struct SuspectBucket {
    /// The sums of the left and right side in the last scan.
    sums: [BucketSum; 2],
    unchanged_since: Micros,
    /// Since this time the sides have differed by the same rows, although both may have been written.
    apart_since: Micros,
}

impl MultisetComparison {
    pub fn new(patience: RecheckLimits) -> MultisetComparison {
        MultisetComparison { patience, began: None, suspects: BTreeMap::new() }
    }

    /// Takes a scan of both sides. `busy` means that something was applied since the last scan. Returns
    /// `None` if another scan is needed.
    pub fn look(&mut self, sides: &[BucketSums; 2], busy: bool, now: Micros) -> Option<MultisetVerdict> {
        let sums_of =
            |bucket: &u16| sides.each_ref().map(|side| side.get(bucket).copied().unwrap_or_default());
        if self.began.is_none() {
            let suspect = |bucket: &u16| {
                (*bucket, SuspectBucket { sums: sums_of(bucket), unchanged_since: now, apart_since: now })
            };
            self.suspects = sides.iter().flat_map(BTreeMap::keys).map(suspect).collect();
        }
        let began = *self.began.get_or_insert(now);
        let needed_us = if busy { self.patience.busy_us } else { self.patience.quiet_us };
        let mut different = 0;
        self.suspects.retain(|bucket, suspect| {
            let [left, right] = sums_of(bucket);
            if left == right {
                return false;
            }
            if left.minus(right) != suspect.sums[0].minus(suspect.sums[1]) {
                suspect.apart_since = now;
            }
            if [left, right] != suspect.sums {
                (suspect.sums, suspect.unchanged_since) = ([left, right], now);
            }
            // A steady stream of equal rows can keep the sides equally far apart for a while, so that takes longer to count.
            if now.since(suspect.unchanged_since) >= needed_us
                || now.since(suspect.apart_since) >= needed_us.saturating_mul(3)
            {
                different += left.rows.abs_diff(right.rows).max(1);
            }
            true
        });
        if different > 0 {
            Some(MultisetVerdict::Different(different))
        } else if self.suspects.is_empty() {
            Some(MultisetVerdict::Equal)
        } else {
            (now.since(began) >= self.patience.give_up_us).then_some(MultisetVerdict::KeptChanging)
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    const PATIENCE: RecheckLimits = RecheckLimits { quiet_us: 2, busy_us: 2, give_up_us: 40 };

    /// Of rows that are their own hashes.
    fn sums(rows: &[u64]) -> BucketSums {
        let mut sums = BucketSums::new();
        for row in rows {
            let sum = sums.entry((row % 256) as u16).or_default();
            (sum.rows, sum.hashes) = (sum.rows + 1, sum.hashes + u128::from(*row));
        }
        sums
    }

    /// `sides` gives the rows of both sides at each look.
    fn verdict(mut sides: impl FnMut() -> [Vec<u64>; 2]) -> MultisetVerdict {
        let mut comparison = MultisetComparison::new(PATIENCE);
        let look = |now| comparison.look(&sides().map(|rows| sums(&rows)), true, Micros(now));
        (0..=PATIENCE.give_up_us).find_map(look).expect("it gives up in time")
    }

    #[test]
    fn duplicates_count() {
        assert_eq!(verdict(|| [vec![1, 1, 2], vec![2, 1, 1]]), MultisetVerdict::Equal);
        assert_eq!(verdict(|| [vec![], vec![]]), MultisetVerdict::Equal);
        assert_eq!(verdict(|| [vec![1, 1, 2], vec![2]]), MultisetVerdict::Different(2));
        assert_eq!(verdict(|| [vec![1, 1], vec![257, 257]]), MultisetVerdict::Different(1));
    }

    #[test]
    fn changes_in_flight_are_no_difference_and_hide_none() {
        for (seed, is_lost) in (0..100).zip([false, true].into_iter().cycle()) {
            let (mut rng, mut rows) = (StdRng::seed_from_u64(seed), vec![7]);
            let found = verdict(|| {
                // Nearly every bucket is written between two looks, and the last three rows have not arrived.
                rows.extend((0..600).map(|_| rng.random::<u64>()));
                [rows.clone(), rows[usize::from(is_lost)..rows.len() - 3].to_vec()]
            });
            assert_eq!(matches!(found, MultisetVerdict::Different(_)), is_lost, "seed {seed}");
            assert_ne!(found, MultisetVerdict::KeptChanging, "seed {seed}");
        }
    }

    #[test]
    fn a_bucket_that_never_rests_is_given_up() {
        let mut looks = 0;
        let found = verdict(|| {
            looks += 1;
            [vec![1; 2 * looks], vec![1; looks]]
        });
        assert_eq!(found, MultisetVerdict::KeptChanging);
    }
}
