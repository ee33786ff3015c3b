//! The decisions of a repair: which site has the correct rows when sites differ, and with which version that
//! site restates them.
//!
//! To *restate* a row is to log its current contents, or its absence, with a new version. The row is then
//! replicated like any other change, so the sites converge for the usual reasons. Two rules prevent the loss
//! of a correct row:
//!
//! - Rows that hold the same unique value at different sites form a *group*, and are restated together. A row
//!   that was restated alone would collide with the other one, and one of them would be evicted at all sites.
//! - All rows of a group get one version, which is greater than their earlier versions and than the time used
//!   for evictions. Each row therefore wins against any row that holds its value, and against its own
//!   eviction, in whichever order they are relayed.

use std::collections::BTreeMap;

use crate::capture::ledger::{Ledger, LedgerView};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::version::Version;

/// The state of one key at one writable site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenRow<R> {
    /// Equal at two sites if they have the same row, or if both lack it.
    pub row: R,
    pub version: Option<Version>,
}

/// The time limits that the sites' ledgers impose on a repair.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LedgerTimes {
    /// At least one ledger has dropped versions older than this, so such versions are ignored.
    pub horizon: Micros,
    /// A time after that used for evictions, and before that of any new write.
    pub recent: Micros,
}

impl LedgerTimes {
    pub fn of(ledger: &Ledger) -> LedgerTimes {
        let floor = ledger.eviction_floor();
        let ahead_us = ledger.heartbeat().map_or(0, |heartbeat| heartbeat.since(floor));
        LedgerTimes { horizon: ledger.horizon(), recent: floor.plus(ahead_us / 2 + 1) }
    }

    /// Combines the limits of two sites.
    #[must_use]
    pub fn and(self, other: LedgerTimes) -> LedgerTimes {
        LedgerTimes { horizon: self.horizon.max(other.horizon), recent: self.recent.max(other.recent) }
    }
}

/// What the versions show about a group. Sites are given by their index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VersionOutcome {
    /// All sites have the same rows.
    Agreed,
    /// This site has the newest version of every row.
    Newest(usize),
    /// An operator must decide, because a row differs under the same version, or no site has the newest
    /// version of all rows.
    Undecided,
}

/// Compares the versions of a group that has no changes in flight. `group` has the state of each key at each
/// site.
pub fn judge<R: PartialEq>(group: &[Vec<SeenRow<R>>], times: LedgerTimes) -> VersionOutcome {
    if group.iter().all(|key| key.iter().all(|seen| seen.row == key[0].row)) {
        return VersionOutcome::Agreed;
    }
    let version = |seen: &SeenRow<R>| seen.version.filter(|version| version.time >= times.horizon);
    let has_newest = |site: usize, key: &[SeenRow<R>]| {
        let greatest = key.iter().filter_map(version).max();
        key.iter().filter(|seen| version(seen) == greatest).all(|seen| seen.row == key[site].row)
    };
    let right = (0..group[0].len()).find(|site| group.iter().all(|key| has_newest(*site, key)));
    right.map_or(VersionOutcome::Undecided, VersionOutcome::Newest)
}

/// Which site is correct if the versions do not decide. Sites are given by their index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authority {
    Nobody,
    /// The operator named this site. If another site has a newer change, the group is left alone, because
    /// either choice might undo thousands of rows.
    Named(usize),
    /// The operator named this site together with the rows, so it is correct whatever the versions are.
    Overruling(usize),
    /// For a copy: the first of these sites that has a row or a version of the group, or else the last.
    Ranked(Vec<usize>),
}

/// Why a site was chosen as correct.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChoiceReason {
    /// Only targets of one-way channels differ.
    Source,
    Newest,
    Authority,
}

/// Why no site could be chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Undecided {
    NoAuthority,
    NewerAt(usize),
}

impl Authority {
    /// Chooses the correct site for a group that has no changes in flight. `has_rows` returns whether a site
    /// has any row of the group.
    ///
    /// # Errors
    /// No site can be chosen.
    pub fn choose<R: PartialEq>(
        &self,
        group: &[Vec<SeenRow<R>>],
        times: LedgerTimes,
        has_rows: impl Fn(usize) -> bool,
    ) -> Result<(usize, ChoiceReason), Undecided> {
        let differ = |a: usize, b: usize| group.iter().any(|key| key[a].row != key[b].row);
        let knows = |site: &&usize| has_rows(**site) || group.iter().any(|key| key[**site].version.is_some());
        let right = match (judge(group, times), self) {
            (VersionOutcome::Agreed, _) => return Ok((0, ChoiceReason::Source)),
            (VersionOutcome::Newest(newest), Authority::Named(named)) if differ(*named, newest) => {
                return Err(Undecided::NewerAt(newest));
            }
            (VersionOutcome::Newest(newest), Authority::Overruling(named)) if differ(*named, newest) => {
                Some(named)
            }
            (VersionOutcome::Newest(newest), _) => return Ok((newest, ChoiceReason::Newest)),
            (VersionOutcome::Undecided, Authority::Nobody) => None,
            (VersionOutcome::Undecided, Authority::Named(named) | Authority::Overruling(named)) => {
                Some(named)
            }
            (VersionOutcome::Undecided, Authority::Ranked(ranks)) => {
                ranks.iter().find(knows).or(ranks.last())
            }
        };
        right.map(|right| (*right, ChoiceReason::Authority)).ok_or(Undecided::NoAuthority)
    }
}

/// The version with which the instance `by` restates the group. It is as old as possible, so that a
/// concurrent write wins.
pub fn restated_version<R>(group: &[Vec<SeenRow<R>>], times: LedgerTimes, by: InstanceId) -> Version {
    let above = group.iter().flatten().filter_map(|seen| Some(seen.version?.time.plus(1)));
    Version::new(above.fold(times.recent, Micros::max), by)
}

/// Whether a direction has applied everything that its source had committed at some moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BarrierState {
    Arrived,
    Behind,
    /// The source is in a later epoch. Changes up to the tip may come again there under greater SCNs, so the tip must be
    /// taken again.
    TipIsStale,
}

impl BarrierState {
    /// `tip` is the source's newest SCN at that moment, and `seen_before` a watermark that was read before it. If that
    /// was in the watermark's epoch already, then this epoch had no change yet.
    pub fn of(tip: Option<Scn>, seen_before: Option<Scn>, watermark: Option<Scn>) -> BarrierState {
        let epoch = |scn: Option<Scn>| scn.map(|scn| scn.epoch);
        if watermark < tip {
            BarrierState::Behind
        } else if tip.is_some() && epoch(watermark) > epoch(tip).max(epoch(seen_before)) {
            BarrierState::TipIsStale
        } else {
            BarrierState::Arrived
        }
    }
}

/// The state of a key's repair, judged by reading the key before and after a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyProgress {
    /// All sites have the same row, or an application has written it since, which replicates the whole row.
    Over,
    Open,
    /// The row was restated and that change has arrived, but the row still differs.
    Unrepaired,
}

impl KeyProgress {
    /// `restated` is the version with which the row was to be restated. `before` and `now` are its greatest
    /// version at the previous and the current reading. `before` is `None` at the first reading.
    pub fn of(
        differs: bool,
        restated: Option<Version>,
        before: Option<Option<Version>>,
        now: Option<Version>,
    ) -> KeyProgress {
        let is_ours = restated.is_some() && now == restated;
        if !differs || !is_ours && before.is_some_and(|before| now > before) {
            KeyProgress::Over
        } else if is_ours && before == Some(now) {
            // This cannot be concluded sooner, because a request that timed out may have committed after the
            // barrier.
            KeyProgress::Unrepaired
        } else {
            KeyProgress::Open
        }
    }
}

/// Divides the keys into groups. Each pair in `rivals` holds the same unique value at different sites, and
/// belongs to one group.
pub fn groups<K: Ord + Clone>(keys: &[K], rivals: &[(K, K)]) -> Vec<Vec<K>> {
    let mut left: BTreeMap<&K, Vec<&K>> = keys.iter().map(|key| (key, Vec::new())).collect();
    for (a, b) in rivals {
        left.entry(a).or_default().push(b);
        left.entry(b).or_default().push(a);
    }
    let group = |first| {
        let (mut group, mut next) = (Vec::new(), vec![first]);
        while let Some(key) = next.pop() {
            if let Some(others) = left.remove(key) {
                group.push(K::clone(key));
                next.extend(others);
            }
        }
        group.sort();
        group
    };
    keys.iter().map(group).filter(|group| !group.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMES: LedgerTimes = LedgerTimes { horizon: Micros(3), recent: Micros(5) };

    /// Parses keys separated by commas. For each site, a letter stands for the row and a digit for the time,
    /// with 0 for no version.
    fn group(text: &str) -> Vec<Vec<SeenRow<u8>>> {
        let seen = |word: &str| {
            let time = word[1..].parse().ok().filter(|time| *time > 0);
            SeenRow {
                row: word.as_bytes()[0],
                version: time.map(|time| Version::new(Micros(time), InstanceId(1))),
            }
        };
        text.split(", ").map(|key| key.split(' ').map(seen).collect()).collect()
    }

    #[test]
    fn versions_decide_only_where_they_tell_of_every_row() {
        for (text, judgement) in [
            ("a4 a7", VersionOutcome::Agreed),
            ("a4 b7", VersionOutcome::Newest(1)),
            ("a0 b4 b4", VersionOutcome::Newest(1)),
            ("a4 b7, c4 c4", VersionOutcome::Newest(1)),
            ("a4 b4", VersionOutcome::Undecided),
            // No majority: the damage may be at two sites.
            ("a0 a0 b0", VersionOutcome::Undecided),
            ("a4 b7 c7", VersionOutcome::Undecided),
            ("a4 b7, c4 d4", VersionOutcome::Undecided),
            ("a4 b7, c7 d4", VersionOutcome::Undecided),
            // One ledger has dropped it already.
            ("a0 b2", VersionOutcome::Undecided),
        ] {
            assert_eq!(judge(&group(text), TIMES), judgement, "{text}");
        }
    }

    #[test]
    fn an_authority_decides_where_versions_do_not() {
        use Authority::{Named, Nobody, Overruling, Ranked};
        for (text, authority, right) in [
            ("a0 b0", Nobody, Err(Undecided::NoAuthority)),
            ("a0 -0", Named(1), Ok(1)),
            ("a4 b7", Named(0), Err(Undecided::NewerAt(1))),
            ("a4 b7", Overruling(0), Ok(0)),
            ("a4 b7", Ranked(vec![0, 1]), Ok(1)),
            ("a0 b0", Ranked(vec![1, 0]), Ok(1)),
            // A row of one site alone stays, unless the first has deleted it, has its unique value, or is ranked alone.
            ("-0 b0", Ranked(vec![0, 1]), Ok(1)),
            ("-4 b4", Ranked(vec![0, 1]), Ok(0)),
            ("-0 b0, a0 -0", Ranked(vec![0, 1]), Ok(0)),
            ("-0 b0", Ranked(vec![0]), Ok(0)),
        ] {
            let group = group(text);
            let chosen =
                authority.choose(&group, TIMES, |site| group.iter().any(|key| key[site].row != b'-'));
            assert_eq!(chosen.map(|(site, _)| site), right, "{text} {authority:?}");
        }
    }

    #[test]
    fn a_group_is_restated_just_above_what_is_known_of_it() {
        let time = |text| restated_version(&group(text), TIMES, InstanceId(2)).time.0;
        assert_eq!(["a0 b0", "a3 b3", "a4 b4, c8 d0"].map(time), [5, 5, 9]);
    }

    #[test]
    fn a_restated_row_is_given_up_only_behind_a_barrier_that_it_was_seen_before() {
        use KeyProgress::{Open, Over, Unrepaired};
        let at = |time| (time > 0).then(|| Version::new(Micros(time), InstanceId(1)));
        for (differs, restated, before, now, progress) in [
            (true, 0, None, 4, Open),
            (true, 0, Some(0), 0, Open),
            (true, 0, Some(4), 7, Over),
            // Its row was locked, so that the order was not carried out.
            (true, 5, Some(4), 4, Open),
            (true, 5, Some(4), 5, Open),
            (true, 5, Some(0), 5, Open),
            (true, 5, Some(5), 5, Unrepaired),
            (false, 5, Some(4), 5, Over),
            (true, 5, Some(5), 7, Over),
        ] {
            let found = KeyProgress::of(differs, at(restated), before.map(at), at(now));
            assert_eq!(found, progress, "{differs} {restated} {before:?} {now}");
        }
    }

    #[test]
    fn rivals_of_rivals_are_of_the_group() {
        assert_eq!(groups(&[1, 2, 3], &[(5, 1), (3, 5), (8, 9)]), [vec![1, 3, 5], vec![2]]);
    }

    #[test]
    fn a_watermark_of_a_later_epoch_says_nothing_about_a_tip_that_was_taken_before() {
        let at = |epoch, offset| Some(Scn::of_transaction(epoch, 1, offset));
        assert_eq!(BarrierState::of(at(1, 90), None, at(1, 80)), BarrierState::Behind);
        assert_eq!(BarrierState::of(at(1, 90), None, at(1, 90)), BarrierState::Arrived);
        assert_eq!(BarrierState::of(at(1, 90), None, at(2, 4)), BarrierState::TipIsStale);
        assert_eq!(
            BarrierState::of(at(1, 90), at(2, 4), at(2, 4)),
            BarrierState::Arrived,
            "nothing was written since"
        );
        assert_eq!(BarrierState::of(at(2, 50), at(2, 4), at(3, 4)), BarrierState::TipIsStale);
        assert_eq!(BarrierState::of(None, None, at(1, 4)), BarrierState::Arrived, "nothing was ever written");
    }
}
