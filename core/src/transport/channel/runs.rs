//! Tracks the *runs* that a shard reports in its marks. A run is a range of SCNs above the watermark that the
//! shard has applied, and that a recovery must therefore skip.

use crate::capture::mark::ScnRange;
use crate::capture::mark::gtids::{AppliedGtids, PulledGtid};
use crate::capture::mark::receipts::Receipt;
use crate::common::scn::Scn;
use crate::transport::delivery::{Consistency, Unit};

/// What one shard has applied above the watermark, for its next mark. Units that were pulled one after
/// another form one run, so a shard that applies everything has a single run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ShardRuns {
    /// In ascending order, without overlaps.
    runs: Vec<Numbered>,
    /// The GTIDs of these units, and those that the direction's watermark has passed.
    gtids: AppliedGtids,
    /// Rows are applied one by one, so an earlier transaction may be applied only in part. That one must be
    /// received again, and so must all after it. Only the watermark's GTIDs then count as applied, and the
    /// others are in doubt.
    splits: bool,
}

/// A run with the sequence numbers of its first and last unit. A run that was read from a mark has none, so
/// its neighbours are unknown.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Numbered {
    run: ScnRange,
    sequences: Option<(u64, u64)>,
}

impl ShardRuns {
    /// The runs that the shard's mark held when the direction was recovered. They stay in its marks
    /// until the watermark has passed them.
    pub fn recovered(mut runs: Vec<ScnRange>, consistency: Consistency) -> ShardRuns {
        runs.sort_by_key(|run| run.first);
        let runs = runs.into_iter().map(|run| Numbered { run, sequences: None }).collect();
        ShardRuns { runs, gtids: AppliedGtids::default(), splits: consistency == Consistency::Row }
    }

    /// Adds the GTIDs that the direction's watermark has passed.
    pub fn follow(&mut self, passed: &AppliedGtids) {
        self.gtids.unite(passed);
    }

    /// Forgets the runs at or below the watermark.
    pub fn trim(&mut self, watermark: Scn) {
        self.runs.retain(|numbered| numbered.run.last.transaction() > watermark);
    }

    /// Adds applied units, in any order.
    pub fn extend<'a>(&mut self, units: impl IntoIterator<Item = &'a Unit>) {
        let known = self.runs.len();
        // Most units follow each other and can be merged at once. But a run from a mark may lie between two
        // of them.
        let all_numbered = self.runs.iter().all(|numbered| numbered.sequences.is_some());
        for unit in units {
            let header = &unit.delivery.transaction.header;
            if let Some(gtid) = PulledGtid::of(header) {
                if self.splits {
                    self.gtids.doubt_up_to(&gtid)
                } else {
                    self.gtids.add(&gtid)
                }
                self.gtids.receipts.note(Receipt::of(header));
            }
            let next = Numbered::of(unit);
            let before =
                self.runs[known..].last_mut().filter(|before| all_numbered && before.is_followed_by(&next));
            if !before.is_some_and(|before| before.absorb(&next)) {
                self.runs.push(next);
            }
        }
        self.runs.sort_by_key(|numbered| numbered.run.first);
        self.runs.dedup_by(|later, earlier| earlier.absorb(later));
    }

    pub fn gtids(&self) -> &AppliedGtids {
        &self.gtids
    }

    /// The runs as a mark stores them.
    pub fn to_vec(&self) -> Vec<ScnRange> {
        self.runs.iter().map(|numbered| numbered.run).collect()
    }
}

impl Numbered {
    fn of(unit: &Unit) -> Numbered {
        Numbered { run: ScnRange::of(unit.scn), sequences: Some((unit.sequence, unit.sequence)) }
    }

    /// Whether `later` starts with the unit right after this run's last one.
    fn is_followed_by(&self, later: &Numbered) -> bool {
        let (Some((_, last)), Some((first, _))) = (self.sequences, later.sequences) else { return false };
        first == last + 1
    }

    /// Merges `later` into this run if it follows without a gap or overlaps it. Returns whether it did.
    fn absorb(&mut self, later: &Numbered) -> bool {
        let (Some((first, last)), Some((later_first, later_last))) = (self.sequences, later.sequences) else {
            return self.run == later.run;
        };
        if later_first > last + 1 {
            return false;
        }
        if later_last > last {
            self.run.last = later.run.last;
            self.sequences = Some((first, later_last));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::common::catalog::CatalogId;
    use crate::common::time::Micros;
    use crate::common::transaction::{Body, Rows, Transaction, TransactionHeader};
    use crate::transport::delivery::Delivery;
    use crate::transport::delivery::TableVersions;

    fn scn(n: u64) -> Scn {
        Scn::of_transaction(1, 1, n)
    }

    fn unit(n: u64, sequence: u64) -> Unit {
        let header = TransactionHeader {
            scn: scn(n),
            server_id: 1,
            gtid: None,
            commit_time: Micros(n),
            format: CatalogId(0),
            body: Body::Rows(Rows::default()),
        };
        let transaction = Transaction { header, raw: Bytes::new() };
        let (tables, format) = (TableVersions::new(), Arc::from(&[][..]));
        let delivery = Arc::new(Delivery { transaction, tables, format, refused: None, merged: false });
        Unit::new(delivery, 0..0, scn(n), sequence)
    }

    fn run(first: u64, last: u64) -> ScnRange {
        ScnRange { first: scn(first), last: scn(last) }
    }

    #[test]
    fn neighbours_become_one_run_in_whatever_order_they_come() {
        let mut runs = ShardRuns::default();
        runs.extend(&[unit(50, 5), unit(10, 1), unit(20, 2)]);
        assert_eq!(runs.to_vec(), [run(10, 20), run(50, 50)]);
        runs.extend(&[unit(40, 4), unit(30, 3)]);
        assert_eq!(runs.to_vec(), [run(10, 50)]);
        runs.extend(&[unit(20, 2)]);
        assert_eq!(runs.to_vec(), [run(10, 50)], "a repeat adds nothing");
    }

    proptest! {
        #[test]
        fn runs_are_the_gapless_stretches_of_what_was_applied(batches in vec(vec(0..40_u64, 0..12), 0..8)) {
            let mut runs = ShardRuns::default();
            for batch in &batches {
                runs.extend(&batch.iter().map(|n| unit(10 * n, *n)).collect::<Vec<_>>());
            }
            let applied: BTreeSet<u64> = batches.into_iter().flatten().collect();
            let applied: Vec<u64> = applied.into_iter().collect();
            let stretches = applied.chunk_by(|a, b| a + 1 == *b);
            let expected: Vec<ScnRange> = stretches.map(|all| run(10 * all[0], 10 * all[all.len() - 1])).collect();
            prop_assert_eq!(runs.to_vec(), expected);
        }
    }

    #[test]
    fn what_a_mark_held_at_the_recovery_stays_until_the_watermark_passes_it() {
        let mut runs = ShardRuns::recovered(vec![run(30, 40), run(10, 20)], Consistency::Transaction);
        runs.extend(&[unit(25, 0), unit(50, 1)]);
        assert_eq!(runs.to_vec(), [run(10, 20), run(25, 25), run(30, 40), run(50, 50)]);
        runs.trim(scn(35));
        assert_eq!(runs.to_vec(), [run(30, 40), run(50, 50)]);
    }
}
