//! What is applied, by GTID. An SCN is a place in the files of one server: where a site loses frames that it had sent, and
//! reads them again from a promoted replica, they come under other SCNs, and only their GTIDs are the same.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::gtid::{Gtid, Interval, Intervals, NUMBER_MAX};
use crate::time::Micros;
use crate::transaction::TransactionHeader;

/// So many epochs are remembered however old they are. Each server that ever was a primary would else stay in every mark.
const EPOCHS: u32 = 16;

/// And any number that lie within a day. What a node loses, or lags by, is a stretch of time, and a primary that flaps is
/// switched many times in it.
const RECENT_US: u64 = 86_400_000_000;

/// GTIDs whose numbers rise: those that one server gives in one domain, or under one UUID and tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GtidSeries(pub u64);

/// A transaction as it is known at any server, and the epoch of SCNs that it came in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PulledGtid {
    pub epoch: u32,
    pub series: GtidSeries,
    pub number: u64,
    pub commit_time: Micros,
}

impl PulledGtid {
    /// None: it has no GTID.
    pub fn of(header: &TransactionHeader) -> Option<PulledGtid> {
        let (series, number) = match header.gtid.as_ref()? {
            Gtid::MariaDb(gtid) => (u64::from(gtid.domain) << 32 | u64::from(gtid.server_id), gtid.sequence),
            // The members of a group share a UUID, and each takes its numbers from a block of its own.
            Gtid::MySql(gtid) => {
                let of_server = xxh3_64_with_seed(&gtid.source.uuid.0, u64::from(header.server_id));
                (xxh3_64_with_seed(gtid.source.tag.as_str().as_bytes(), of_server), gtid.number)
            }
        };
        let (epoch, series, commit_time) = (header.scn.epoch, GtidSeries(series), header.commit_time);
        (1..=NUMBER_MAX).contains(&number).then_some(PulledGtid { epoch, series, number, commit_time })
    }
}

/// The transactions that a line has applied or skipped. It may say less, but with a transaction it has all that this
/// followed in any row: one that came again would else undo one that does not.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppliedGtids {
    /// Nothing is said of the epochs before this one.
    pub(super) from_epoch: u32,
    pub(super) all: Vec<SeriesApplied>,
}

/// Of one series, in one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SeriesApplied {
    pub epoch: u32,
    pub series: GtidSeries,
    /// None of them was committed later. A server that has lost commits gives their numbers to later ones.
    pub newest: Micros,
    pub numbers: Intervals,
}

impl AppliedGtids {
    /// Whether the transaction came in an earlier epoch too. Within one, SCNs tell.
    pub fn had_before(&self, gtid: &PulledGtid) -> bool {
        self.all.iter().any(|one| {
            (one.epoch < gtid.epoch && one.series == gtid.series && gtid.commit_time <= one.newest)
                && one.numbers.contains(Interval { first: gtid.number, last: gtid.number })
        })
    }

    /// Takes this one transaction in.
    pub fn add(&mut self, gtid: &PulledGtid) {
        let alone = Interval { first: gtid.number, last: gtid.number };
        self.take(gtid.epoch, gtid.series, gtid.commit_time, [alone]);
    }

    /// Takes it in with all of its series before it, also those that no pull has brought.
    pub fn add_up_to(&mut self, gtid: &PulledGtid) {
        self.take(gtid.epoch, gtid.series, gtid.commit_time, [Interval { first: 1, last: gtid.number }]);
    }

    pub fn unite(&mut self, other: &AppliedGtids) {
        self.forget_before(other.from_epoch);
        for one in &other.all {
            self.take(one.epoch, one.series, one.newest, one.numbers.iter());
        }
    }

    /// Says nothing of the epochs before this one, now or later.
    pub fn forget_before(&mut self, epoch: u32) {
        if epoch > self.from_epoch {
            self.from_epoch = epoch;
            self.all.retain(|one| one.epoch >= epoch);
        }
    }

    /// Old as seen from a commit at `time` in `epoch`. What a clock far ahead has dated is not recent either: it would keep
    /// all that follows it.
    fn forget_old(&mut self, epoch: u32, time: Micros) {
        let recent = self.all.iter().filter(|one| one.newest.0.abs_diff(time.0) <= RECENT_US);
        let kept = recent.map(|one| one.epoch).fold(epoch.saturating_sub(EPOCHS), u32::min);
        // No further than what is known to be old: a shard that is ahead has yet to hear of the epochs between.
        if let Some(old) = self.all.iter().map(|one| one.epoch).filter(|epoch| *epoch < kept).max() {
            self.forget_before(old + 1);
        }
    }

    fn take(
        &mut self,
        epoch: u32,
        series: GtidSeries,
        time: Micros,
        numbers: impl IntoIterator<Item = Interval>,
    ) {
        self.forget_old(epoch, time);
        if epoch < self.from_epoch {
            return;
        }
        let known = self.all.iter().position(|one| (one.epoch, one.series) == (epoch, series));
        let at = known.unwrap_or_else(|| {
            self.all.push(SeriesApplied { epoch, series, newest: time, numbers: Intervals::default() });
            self.all.len() - 1
        });
        let one = &mut self.all[at];
        one.newest = one.newest.max(time);
        numbers.into_iter().for_each(|interval| one.numbers.add(interval));
        self.absorb(series);
    }

    /// Leaves to the earlier epochs of a series only what its last has not come to.
    fn absorb(&mut self, series: GtidSeries) {
        let of_series = self.all.iter().enumerate().filter(|(_, one)| one.series == series);
        let Some((at, last)) = of_series.max_by_key(|(_, one)| one.epoch) else { return };
        let Some(begun) = last.numbers.iter().next().filter(|interval| interval.first == 1) else { return };
        let (epoch, mut newest) = (last.epoch, last.newest);
        for earlier in self.all.iter_mut().filter(|one| one.series == series && one.epoch < epoch) {
            earlier.numbers.remove(begun);
            newest = newest.max(earlier.newest);
        }
        self.all[at].newest = newest;
        self.all.retain(|one| !one.numbers.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gtid(epoch: u32, series: u64, number: u64) -> PulledGtid {
        PulledGtid { epoch, series: GtidSeries(series), number, commit_time: Micros(number) }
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
    fn what_a_later_epoch_has_passed_is_said_once() {
        let mut applied = applied();
        applied.add_up_to(&gtid(2, 1, 101));
        assert!(applied.had_before(&gtid(2, 1, 102)));
        // It was begun before those that were committed before it.
        applied.add_up_to(&PulledGtid { commit_time: Micros(1), ..gtid(2, 1, 102) });
        applied.unite(&self::applied());
        assert_eq!(applied.all.len(), 1, "{applied:?}");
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
    }

    /// Transaction 5 of the server of this epoch, each of which is primary for so long.
    fn of_primary(epoch: u32, term_us: u64) -> PulledGtid {
        PulledGtid { commit_time: Micros(u64::from(epoch) * term_us), ..gtid(epoch, epoch.into(), 5) }
    }

    /// The epochs of 99 such servers whose transaction is known when it comes again, and the room that they take.
    fn known_of(mut applied: AppliedGtids, term_us: u64) -> (Vec<u32>, usize) {
        (1..100).for_each(|epoch| applied.add_up_to(&of_primary(epoch, term_us)));
        let mut recovered = AppliedGtids::default();
        recovered.unite(&applied);
        assert_eq!(recovered, applied);
        let is_known =
            |epoch: &u32| applied.had_before(&PulledGtid { epoch: 100, ..of_primary(*epoch, term_us) });
        ((1..100).filter(is_known).collect(), applied.all.len())
    }

    #[test]
    fn servers_of_long_ago_take_no_room() {
        assert_eq!(known_of(AppliedGtids::default(), 30 * RECENT_US), ((83..100).collect(), 17));
    }

    #[test]
    fn all_servers_of_the_last_day_are_known_however_many() {
        assert_eq!(known_of(AppliedGtids::default(), 500_000), ((1..100).collect(), 99));
        assert_eq!(known_of(AppliedGtids::default(), RECENT_US / 48), ((51..100).collect(), 49));
    }

    #[test]
    fn a_shard_that_is_many_epochs_ahead_has_nobody_forget_them() {
        let mut ahead = AppliedGtids::default();
        ahead.add(&gtid(40, 40, 5));
        let mut other = applied();
        other.unite(&ahead);
        ahead.unite(&applied());
        assert!(ahead.had_before(&gtid(41, 1, 7)) && other.had_before(&gtid(41, 1, 7)));
    }

    #[test]
    fn a_server_whose_clock_was_years_ahead_keeps_none_from_being_forgotten() {
        let mut applied = AppliedGtids::default();
        applied.add_up_to(&PulledGtid { commit_time: Micros(9_000 * RECENT_US), ..gtid(0, 0, 5) });
        assert_eq!(known_of(applied, 30 * RECENT_US), ((83..100).collect(), 17));
    }
}
