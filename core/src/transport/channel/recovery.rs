//! Decides where a direction resumes after a recovery, from its marks at the target and the watermark that its node has
//! stored.

pub mod legacy;

use rkyv::{Archive, Deserialize, Serialize};

use crate::capture::mark::gtids::AppliedGtids;
use crate::capture::mark::runs::AppliedSet;
use crate::capture::mark::{Epoch, Mark, ScnRange};
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::transport::channel::watermark::Watermark;

/// A direction's position as its node stores it. It can be ahead of the marks, because skipped and foreign transactions
/// advance it without a write to the target.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredWatermark {
    pub watermark: Scn,
    pub time: Micros,
    /// The epoch under which this was stored, and each shard's last commit in it. If the marks have another epoch or lack
    /// one of these commits, the target has lost commits or has had another owner, and this watermark is invalid.
    pub epoch: Epoch,
    pub committed: Vec<Scn>,
    /// The GTIDs up to the watermark. Those transactions are not pulled again, so the marks would never learn of them.
    pub gtids: AppliedGtids,
}

impl StoredWatermark {
    /// A watermark without GTIDs.
    pub fn new(watermark: Scn, time: Micros, epoch: Epoch, committed: Vec<Scn>) -> StoredWatermark {
        StoredWatermark { watermark, time, epoch, committed, gtids: AppliedGtids::default() }
    }
}

/// A [`StoredWatermark`] with the name of its direction, as it is saved in a file and sent to followers.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct WatermarkRecord {
    direction: String,
    watermark: Scn,
    time: Micros,
    epoch: u64,
    committed: Vec<Scn>,
    /// Encoded as in a mark.
    gtids: Vec<u8>,
}

impl WatermarkRecord {
    pub fn new(direction: &str, stored: &StoredWatermark) -> WatermarkRecord {
        WatermarkRecord {
            direction: direction.to_owned(),
            watermark: stored.watermark,
            time: stored.time,
            epoch: stored.epoch.0,
            committed: stored.committed.clone(),
            gtids: stored.gtids.encode(),
        }
    }

    /// The direction and its watermark. GTIDs that cannot be read are left out.
    pub fn into_stored(self) -> (String, StoredWatermark) {
        let WatermarkRecord { direction, watermark, time, epoch, committed, gtids } = self;
        let gtids = AppliedGtids::decode(&gtids).unwrap_or_default();
        (
            direction,
            StoredWatermark { gtids, ..StoredWatermark::new(watermark, time, Epoch(epoch), committed) },
        )
    }
}

/// Where a direction begins, as its recovery found it.
#[derive(Debug, Clone)]
pub struct ScheduleStart {
    pub watermark: Watermark,
    /// What the marks of all shards show as applied. It is skipped when it is pulled again.
    pub applied: AppliedSet,
    pub gtids: AppliedGtids,
}

/// Decides where the direction resumes. `before` is the epoch that this recovery found in the marks, `marks`
/// are those of all shards as they were then, and `skipped` are the changes that an operator skipped.
pub fn start_after(
    before: Epoch,
    marks: &[(u16, Mark)],
    skipped: &[Scn],
    stored: Option<&StoredWatermark>,
) -> ScheduleStart {
    let highest = marks.iter().map(|(_, mark)| (mark.watermark, mark.watermark_time)).max();
    let (scn, time) = highest.unwrap_or((Scn::ZERO, Micros::ZERO));
    let mut watermark = Watermark { scn, time };
    let runs = || marks.iter().flat_map(|(_, mark)| mark.runs.iter().copied());
    let in_marks = AppliedSet::new(scn, runs());
    // The stored watermark counts only if the target has lost nothing since: neither the recovery that set
    // this epoch, nor the commits after it.
    let still_true = |stored: &&StoredWatermark| {
        before == stored.epoch && stored.committed.iter().all(|scn| in_marks.contains(*scn))
    };
    let mut gtids = gtids_of(marks);
    if let Some(stored) = stored.filter(still_true).filter(|stored| stored.watermark > scn) {
        watermark = Watermark { scn: stored.watermark, time: stored.time };
        gtids.unite(&stored.gtids);
    }
    let skipped = skipped.iter().map(|scn| ScnRange { first: *scn, last: *scn });
    let applied = AppliedSet::new(watermark.scn, runs().chain(skipped));
    ScheduleStart { watermark, applied, gtids }
}

/// The applied GTIDs of all shards together.
pub fn gtids_of(marks: &[(u16, Mark)]) -> AppliedGtids {
    let mut gtids = AppliedGtids::default();
    marks.iter().for_each(|(_, mark)| gtids.unite(&mark.gtids));
    gtids
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::mark::gtids::{GtidSeries, PulledGtid};
    use crate::common::instance::InstanceId;

    fn scn(n: u64) -> Scn {
        Scn::of_transaction(1, 1, n)
    }

    fn mark(watermark: u64, runs: &[u64]) -> Mark {
        Mark {
            runs: runs.iter().map(|n| ScnRange::of(scn(*n))).collect(),
            ..Mark::at(InstanceId(1), scn(watermark), Micros(watermark))
        }
    }

    /// The watermark that a recovery begins with that finds epoch 7.
    fn watermark(marks: [Mark; 2], stored: &StoredWatermark) -> Scn {
        let marks: Vec<(u16, Mark)> = (0..).zip(marks).collect();
        start_after(Epoch(7), &marks, &[], Some(stored)).watermark.scn
    }

    fn stored(watermark: u64, epoch: u64, committed: &[u64]) -> StoredWatermark {
        let committed = committed.iter().map(|n| scn(*n)).collect();
        StoredWatermark::new(scn(watermark), Micros(watermark), Epoch(epoch), committed)
    }

    fn with_gtids(mut stored: StoredWatermark, count: u64) -> StoredWatermark {
        for series in (0..count).map(GtidSeries) {
            stored.gtids.add_up_to(&PulledGtid {
                epoch: 1,
                series,
                number: 900,
                commit_time: Micros(9),
                last_change: 800,
            });
        }
        stored
    }

    #[test]
    fn gtids_count_only_together_with_their_watermark() {
        let gtids = |stored| start_after(Epoch(7), &[(0, mark(100, &[105]))], &[], Some(stored)).gtids;
        let (sound, void) = (with_gtids(stored(110, 7, &[105]), 1), with_gtids(stored(110, 7, &[107]), 1));
        assert_eq!((gtids(&sound), gtids(&void)), (sound.gtids.clone(), AppliedGtids::default()));
    }

    #[test]
    fn a_watermark_keeps_its_gtids_in_both_kinds_of_record() {
        for count in 0..12 {
            let stored = with_gtids(stored(900, 7, &[99, 105]), count);
            let record = WatermarkRecord::new("orders", &stored);
            let unpacked = WatermarkRecord::from(legacy::PackedWatermark::from(record.clone()));
            let expected = ("orders".to_owned(), stored);
            assert_eq!(record.into_stored(), expected);
            assert_eq!(unpacked.into_stored(), expected);
        }
    }

    #[test]
    fn what_was_skipped_without_a_mark_is_not_read_again() {
        let marks = [mark(100, &[105]), mark(90, &[])];
        assert_eq!(watermark(marks, &stored(900, 7, &[105])), scn(900));
    }

    /// The target crashed with relaxed durability: shard 1 applied 107 and the node stored a
    /// watermark above it; then the last commits were gone. The marks' watermark alone does not show
    /// it, as both commits had the same one.
    #[test]
    fn a_watermark_above_commits_that_the_target_lost_is_void() {
        let marks = || [mark(100, &[105]), mark(90, &[])];
        assert_eq!(watermark(marks(), &stored(110, 7, &[105, 107])), scn(100));
        let before_recovery = stored(110, 8, &[]);
        assert_eq!(watermark(marks(), &before_recovery), scn(100), "it lost the last recovery too");
    }

    /// What was stored at a target that then lost the recovery of epoch 6, and was recovered again.
    #[test]
    fn a_watermark_of_another_epoch_is_void_though_the_marks_went_past_that() {
        let marks = [mark(100, &[]), mark(90, &[])];
        assert_eq!(watermark(marks, &stored(110, 6, &[])), scn(100));
    }

    #[test]
    fn no_two_recoveries_raise_the_same_epoch_and_each_raises_it() {
        let found = Epoch(3);
        assert_ne!(found.raised(Micros(1_000)), found.raised(Micros(1_001)), "at two servers");
        assert_eq!(Epoch(5_000).raised(Micros(1_000)), Epoch(5_001), "a clock that was set back");
    }

    #[test]
    fn a_commit_below_a_later_mark_is_there() {
        let marks = [mark(100, &[]), mark(120, &[130])];
        assert_eq!(watermark(marks, &stored(140, 7, &[99, 130])), scn(140));
    }
}
