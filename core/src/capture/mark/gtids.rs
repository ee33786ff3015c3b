//! Tracks by GTID which transactions a direction has applied, so that none is applied twice after a failover
//! at the source.
//!
//! An SCN is a position in the binlog of one server. If the source site loses frames that it has already
//! sent, it reads them again from a promoted replica. They then arrive with other SCNs, and only their GTIDs
//! are the same.

use super::receipts::Receipts;
pub use super::series::{GtidSeries, PulledGtid};
use crate::common::gtid::{Interval, Intervals};
use crate::common::time::Micros;

/// The transactions that a direction, or one of its held-table queues, has applied or skipped. The set may be
/// incomplete. But if it contains a transaction, it also contains all earlier ones that changed the same
/// rows. Otherwise a repeated transaction could undo one that is skipped.
///
/// No server is ever forgotten. Like a server's own GTID state, this grows with the number of servers that
/// have been the primary, and not with the number of switches.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppliedGtids {
    /// `all` has no entries for the epochs before this one.
    pub(super) from_epoch: u32,
    pub(super) all: Vec<SeriesApplied>,
    /// Transactions that may have been applied, in whole or in part. If they come again they are applied again.
    pub(super) doubted: Vec<SeriesApplied>,
    /// The commit time of the first transaction that was received.
    pub(super) first_commit: Option<Micros>,
    pub receipts: Receipts,
}

/// The applied GTID numbers of one series in one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SeriesApplied {
    pub epoch: u32,
    pub series: GtidSeries,
    /// The latest commit time among them. It is needed because a server that has lost commits reuses their
    /// numbers.
    pub newest: Micros,
    pub numbers: Intervals,
    /// The greater numbers were heartbeats. A server may lose those without any harm, and use their numbers again.
    pub last_change: u64,
}

impl SeriesApplied {
    fn of(gtid: &PulledGtid) -> SeriesApplied {
        let PulledGtid { epoch, series, commit_time, last_change, .. } = *gtid;
        SeriesApplied { epoch, series, newest: commit_time, numbers: Intervals::default(), last_change }
    }

    /// The greatest of its numbers.
    pub(super) fn top(&self) -> u64 {
        self.numbers.iter().map(|interval| interval.last).max().unwrap_or(0)
    }

    fn is_before(&self, gtid: &PulledGtid) -> bool {
        self.epoch < gtid.epoch && self.series == gtid.series
    }

    fn shared_with(&self, other: &SeriesApplied) -> SeriesApplied {
        let (mut only_here, mut numbers) = (self.numbers.clone(), self.numbers.clone());
        other.numbers.iter().for_each(|interval| only_here.remove(interval));
        only_here.iter().for_each(|interval| numbers.remove(interval));
        let (epoch, newest) = (self.epoch.max(other.epoch), self.newest.min(other.newest));
        let last_change = self.last_change.max(other.last_change);
        SeriesApplied { epoch, series: self.series, newest, numbers, last_change }
    }
}

impl AppliedGtids {
    /// Whether the transaction was already applied in an earlier epoch. Within one epoch, SCNs decide that.
    pub fn had_before(&self, gtid: &PulledGtid) -> bool {
        let has = |one: &SeriesApplied| gtid.commit_time <= one.newest && one.numbers.contains(gtid.alone());
        self.all.iter().any(|one| one.is_before(gtid) && has(one))
    }

    /// Whether a change may have come with its GTID in an earlier epoch, at whatever commit time.
    pub fn may_have_had(&self, gtid: &PulledGtid) -> bool {
        self.earlier_of(gtid).any(|one| one.numbers.contains(gtid.alone()))
            && gtid.number <= self.last_change_before(gtid)
    }

    /// Whether its GTID is known to have come in an earlier epoch, at whatever commit time.
    pub fn had_number(&self, gtid: &PulledGtid) -> bool {
        self.all.iter().any(|one| one.is_before(gtid) && one.numbers.contains(gtid.alone()))
    }

    /// The greatest number in the GTID's series that arrived as a change in an earlier epoch, or 0 if there
    /// is none.
    pub fn last_change_before(&self, gtid: &PulledGtid) -> u64 {
        self.earlier_of(gtid).map(|one| one.last_change).max().unwrap_or(0)
    }

    /// Whether the transaction seems to be from before replication began, and to have been read again after a
    /// failover.
    pub fn is_before_start(&self, gtid: &PulledGtid) -> bool {
        self.first_commit.is_some_and(|first| gtid.commit_time < first) && self.may_repeat_in(gtid.epoch)
    }

    /// Whether this epoch may still bring transactions of earlier ones. They come before anything newer.
    fn may_repeat_in(&self, epoch: u32) -> bool {
        let newest = |is_earlier: bool| {
            self.entries().filter(|one| (one.epoch < epoch) == is_earlier).map(|one| one.newest).max()
        };
        newest(true).is_some_and(|earlier| newest(false) <= Some(earlier))
    }

    /// Whether this epoch may still bring a change that is applied in this set but not in `other`. If the two
    /// were [joined](AppliedGtids::joined_with) now, that change could be neither applied nor skipped.
    pub fn is_ahead_of(&self, other: &AppliedGtids, epoch: u32) -> bool {
        let lacks = |ours: &SeriesApplied| {
            let of_series = other.entries().filter(|theirs| theirs.series == ours.series);
            of_series.map(SeriesApplied::top).max().unwrap_or(0) < ours.last_change
        };
        self.may_repeat_in(epoch) && self.entries().filter(|one| one.epoch < epoch).any(lacks)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &SeriesApplied> {
        self.all.iter().chain(&self.doubted)
    }

    /// Whether anything of its series came in an earlier epoch.
    pub fn knows_series(&self, gtid: &PulledGtid) -> bool {
        self.earlier_of(gtid).next().is_some()
    }

    fn earlier_of(&self, gtid: &PulledGtid) -> impl Iterator<Item = &SeriesApplied> {
        self.entries().filter(|one| one.is_before(gtid))
    }

    /// Adds this one transaction.
    pub fn add(&mut self, gtid: &PulledGtid) {
        self.take(&SeriesApplied::of(gtid), [gtid.alone()]);
    }

    /// Adds the transaction and all earlier ones of its series, including those that were never pulled.
    pub fn add_up_to(&mut self, gtid: &PulledGtid) {
        self.take(&SeriesApplied::of(gtid), [gtid.and_all_before()]);
    }

    /// Like [`AppliedGtids::add_up_to`], for transactions in the order of pulling. The target had everything before the
    /// first one from the start, and any of that may have been a change.
    pub fn add_in_turn(&mut self, gtid: &PulledGtid) {
        let mut last_change = gtid.last_change;
        if self.first_commit.is_none() {
            self.first_commit = Some(gtid.commit_time);
            last_change = last_change.max(gtid.number - 1);
        }
        self.add_up_to(&PulledGtid { last_change, ..*gtid });
    }

    /// Notes that some rows of the transaction, and of those before it, may be applied.
    pub fn doubt_up_to(&mut self, gtid: &PulledGtid) {
        take_into(&mut self.doubted, &SeriesApplied::of(gtid), [gtid.and_all_before()]);
        self.settle_doubts();
    }

    pub fn unite(&mut self, other: &AppliedGtids) {
        self.forget_before(other.from_epoch);
        other.all.iter().for_each(|one| self.take(one, one.numbers.iter()));
        other.doubted.iter().for_each(|one| self.doubt(one));
        self.first_commit = self.first_commit.max(other.first_commit);
        self.receipts.unite(&other.receipts);
    }

    /// The combined set for two queues that are at the same watermark in this epoch. In an earlier epoch, one
    /// may have received transactions that the other has yet to receive in this epoch. Those become doubted.
    pub fn joined_with(&self, other: &AppliedGtids, epoch: u32) -> AppliedGtids {
        let mut joined = AppliedGtids { all: Vec::new(), ..self.clone() };
        joined.unite(&AppliedGtids { all: Vec::new(), ..other.clone() });
        for one in self.all.iter().chain(&other.all) {
            if one.epoch < epoch { joined.doubt(one) } else { joined.take(one, one.numbers.iter()) }
        }
        for ours in self.all.iter().filter(|ours| ours.epoch < epoch) {
            for theirs in other.all.iter().filter(|one| one.epoch < epoch && one.series == ours.series) {
                let both = ours.shared_with(theirs);
                joined.take(&both, both.numbers.iter());
            }
        }
        joined
    }

    /// Treats all transactions of earlier epochs as doubted, including those that are added later.
    pub fn forget_before(&mut self, epoch: u32) {
        if epoch > self.from_epoch {
            self.from_epoch = epoch;
            let forgotten: Vec<_> = self.all.extract_if(.., |one| one.epoch < epoch).collect();
            forgotten.iter().for_each(|one| self.doubt(one));
        }
    }

    fn doubt(&mut self, one: &SeriesApplied) {
        take_into(&mut self.doubted, one, one.numbers.iter());
        self.settle_doubts();
    }

    /// Adds these numbers under the epoch, series and time of `of`.
    fn take(&mut self, of: &SeriesApplied, numbers: impl IntoIterator<Item = Interval>) {
        take_into(if of.epoch < self.from_epoch { &mut self.doubted } else { &mut self.all }, of, numbers);
        self.settle_doubts();
    }

    /// Removes from the doubted numbers those that are known to be applied. The newest epoch removes no
    /// doubts of an earlier one, because a replica that commits out of order may still send lower numbers in
    /// it.
    fn settle_doubts(&mut self) {
        let newest_epoch = self.all.iter().map(|one| one.epoch).max().unwrap_or(0);
        for doubted in &mut self.doubted {
            let (epoch, series) = (doubted.epoch, doubted.series);
            let settles = |known: &&SeriesApplied| {
                known.series == series && (known.epoch <= epoch || known.epoch < newest_epoch)
            };
            for known in self.all.iter().filter(settles) {
                known.numbers.iter().for_each(|interval| doubted.numbers.remove(interval));
            }
        }
        self.doubted.retain(|one| !one.numbers.is_empty());
    }
}

fn take_into(list: &mut Vec<SeriesApplied>, of: &SeriesApplied, numbers: impl IntoIterator<Item = Interval>) {
    let known = list.iter().position(|one| (one.epoch, one.series) == (of.epoch, of.series));
    let at = known.unwrap_or_else(|| {
        list.push(SeriesApplied { numbers: Intervals::default(), ..*of });
        list.len() - 1
    });
    let one = &mut list[at];
    one.newest = one.newest.max(of.newest);
    one.last_change = one.last_change.max(of.last_change);
    numbers.into_iter().for_each(|interval| one.numbers.add(interval));
    absorb(list, of.series);
    list.retain(|one| !one.numbers.is_empty());
}

/// Removes from the earlier epochs of a series the numbers that its last finished epoch covers. The newest
/// epoch is not used for this, because a replica that commits out of order may still send lower numbers in
/// it.
fn absorb(list: &mut [SeriesApplied], series: GtidSeries) {
    let newest_epoch = list.iter().map(|one| one.epoch).max().unwrap_or(0);
    let finished =
        list.iter().enumerate().filter(|(_, one)| one.series == series && one.epoch < newest_epoch);
    let Some((at, last)) = finished.max_by_key(|(_, one)| one.epoch) else { return };
    let Some(begun) = last.numbers.iter().next().filter(|interval| interval.first == 1) else { return };
    let (epoch, mut newest, mut last_change) = (last.epoch, last.newest, last.last_change);
    for earlier in list.iter_mut().filter(|one| one.series == series && one.epoch < epoch) {
        earlier.numbers.remove(begun);
        newest = newest.max(earlier.newest);
        last_change = last_change.max(earlier.last_change);
    }
    (list[at].newest, list[at].last_change) = (newest, last_change);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gtid(epoch: u32, series: u64, number: u64) -> PulledGtid {
        PulledGtid {
            epoch,
            series: GtidSeries(series),
            number,
            commit_time: Micros(number),
            last_change: number,
        }
    }

    /// All up to 100 of the first series, and 102.
    fn applied() -> AppliedGtids {
        let mut applied = AppliedGtids::default();
        applied.add_up_to(&gtid(1, 1, 100));
        applied.add(&gtid(1, 1, 102));
        applied
    }

    #[test]
    fn a_gtid_counts_only_in_later_epochs_and_in_its_series() {
        let had = |epoch, series, number| applied().had_before(&gtid(epoch, series, number));
        assert!(had(2, 1, 7) && had(2, 1, 100) && had(5, 1, 102));
        assert!(!had(2, 1, 101) && !had(2, 1, 103) && !had(2, 2, 100) && !had(1, 1, 100));
    }

    #[test]
    fn a_number_that_was_given_again_later_is_another_transaction() {
        assert!(!applied().had_before(&PulledGtid { commit_time: Micros(103), ..gtid(2, 1, 100) }));
    }

    #[test]
    fn what_a_finished_later_epoch_has_passed_is_said_once() {
        let mut applied = applied();
        applied.add_up_to(&gtid(2, 1, 101));
        assert!(applied.had_before(&gtid(2, 1, 102)));
        // It was begun before those that were committed before it.
        applied.add_up_to(&PulledGtid { commit_time: Micros(1), ..gtid(2, 1, 102) });
        assert!(applied.had_before(&gtid(2, 1, 7)), "it may still come out of order");
        applied.add_up_to(&gtid(3, 2, 103));
        applied.unite(&self::applied());
        assert_eq!(applied.all.len(), 2, "{applied:?}");
        assert!(applied.had_before(&gtid(3, 1, 102)));
    }

    #[test]
    fn what_is_forgotten_does_not_come_back_from_another_mark() {
        let mut forgot = applied();
        forgot.forget_before(2);
        let mut other = applied();
        other.unite(&forgot);
        forgot.unite(&applied());
        assert!(other.all.is_empty() && forgot.all.is_empty());
        assert!(other.may_have_had(&gtid(2, 1, 7)) && !other.may_have_had(&gtid(2, 1, 101)));
    }

    const MONTH_US: u64 = 30 * 86_400_000_000;

    #[test]
    fn every_server_is_known_however_many_switches_and_days_ago_it_was_the_primary() {
        let of_primary = |epoch: u32| PulledGtid {
            commit_time: Micros(u64::from(epoch) * MONTH_US),
            ..gtid(epoch, epoch.into(), 5)
        };
        let (mut applied, mut recovered) = (AppliedGtids::default(), AppliedGtids::default());
        (1..100).for_each(|epoch| applied.add_up_to(&of_primary(epoch)));
        recovered.unite(&applied);
        assert!((1..100).all(|epoch| recovered.had_before(&PulledGtid { epoch: 100, ..of_primary(epoch) })));
    }

    #[test]
    fn switches_between_the_same_servers_take_no_more_room() {
        let mut applied = AppliedGtids::default();
        (1..1_000).for_each(|epoch| applied.add_up_to(&gtid(epoch, u64::from(epoch % 3), epoch.into())));
        assert!(applied.all.len() <= 6, "{applied:?}");
        assert!((1..1_000).all(|number| applied.had_before(&gtid(1_000, number % 3, number))));
    }

    #[test]
    fn rows_ahead_of_the_watermark_are_doubted_until_it_passes_them() {
        let mut applied = applied();
        applied.doubt_up_to(&gtid(1, 1, 104));
        assert!(applied.may_have_had(&gtid(2, 1, 103)) && !applied.had_before(&gtid(2, 1, 103)));
        assert!(!applied.may_have_had(&gtid(1, 1, 103)), "within an epoch SCNs tell");
        applied.add_up_to(&gtid(1, 1, 104));
        assert!(applied.doubted.is_empty());
    }

    #[test]
    fn joined_lines_keep_what_both_had_of_earlier_epochs_and_doubt_the_rest() {
        let (mut main, mut side) = (AppliedGtids::default(), AppliedGtids::default());
        main.add_up_to(&gtid(1, 1, 100));
        side.add_up_to(&gtid(1, 1, 60));
        for joined in [main.joined_with(&side, 2), side.joined_with(&main, 2)] {
            let knows =
                |number| (joined.had_before(&gtid(2, 1, number)), joined.may_have_had(&gtid(2, 1, number)));
            assert_eq!([60, 61, 101].map(knows), [(true, true), (false, true), (false, false)]);
        }
        assert_eq!(main.joined_with(&main, 2), main);
    }

    #[test]
    fn a_line_is_ahead_until_the_other_has_its_changes_or_the_repeats_are_over() {
        let (mut main, mut side) = (AppliedGtids::default(), AppliedGtids::default());
        main.add_up_to(&gtid(1, 1, 100));
        side.add_up_to(&gtid(1, 1, 60));
        assert!(!main.is_ahead_of(&side, 1), "within an epoch SCNs tell");
        for line in [&mut main, &mut side] {
            line.add_up_to(&gtid(2, 1, 70));
        }
        assert!(main.is_ahead_of(&side, 2) && !side.is_ahead_of(&main, 2));
        let mut caught_up = side.clone();
        caught_up.add_up_to(&gtid(2, 1, 100));
        assert!(!main.is_ahead_of(&caught_up, 2));
        main.add_up_to(&gtid(2, 2, 101));
        assert!(!main.is_ahead_of(&side, 2));
    }
}
