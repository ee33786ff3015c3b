//! The state that one instance stores about a home map, and every change to that state.
//!
//! Besides the claims that all sites share, it records which buckets applications may write at this site, and
//! how far the binlog has been checked for misrouted writes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::buckets::BucketSet;
use super::claims::{AtRisk, HomeClaim, SharedMap};
use crate::common::scn::Scn;
use crate::common::time::Micros;

/// A map as one site knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteMap {
    pub site: String,
    /// Increases whenever `shared` changes.
    pub version: u64,
    pub shared: SharedMap,
    /// The buckets that the guard lets applications write. A bucket that moves away stays here until it is closed.
    pub writable: BucketSet,
    /// The instance's writes up to this SCN have been checked.
    pub scanned: Scn,
    /// The changes of `writable` after `scanned`, oldest first.
    history: Vec<GuardChange>,
    /// What remains to be searched for late writes, oldest first.
    late: Vec<LateWindow>,
}

/// These buckets were opened or closed for the transactions after this SCN.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct GuardChange {
    after: Scn,
    buckets: BucketSet,
    was_writable: bool,
}

/// A forced move took these buckets from the site without its writes after this SCN.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateWindow {
    pub buckets: BucketSet,
    pub after: Scn,
    /// The SCN at which the site closed the buckets, or `None` while they are open.
    pub until: Option<Scn>,
}

/// One atomic change of a [`SiteMap`]. Each may be repeated without harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MapChange {
    /// Merges what another site knows.
    Merge(SharedMap),
    /// Starts a move to this site. `without` has what was received from each site that a forced move leaves out.
    Claim { buckets: BucketSet, without: BTreeMap<String, Option<(Scn, Micros)>> },
    /// Stops writes to buckets that have moved away.
    Close(BucketSet),
    /// Finishes the move of this claim.
    Open(HomeClaim),
    /// The writes up to this SCN have been checked.
    Scanned(Scn),
    /// This window has been searched up to this SCN.
    ScannedLate(LateWindow, Scn),
}

impl SiteMap {
    /// `position` is the current end of the instance's binlog. Earlier writes are not checked.
    pub fn new(site: &str, shared: SharedMap, position: Scn) -> SiteMap {
        SiteMap {
            site: site.to_owned(),
            version: 1,
            writable: shared.open_at(site),
            shared,
            scanned: position,
            history: Vec::new(),
            late: Vec::new(),
        }
    }

    /// The buckets that have moved away and are still writable.
    pub fn closing(&self) -> BucketSet {
        self.writable.difference(&self.shared.open_at(&self.site))
    }

    /// Whether routers get time to react before the close. They get none once a forced move has opened a bucket elsewhere.
    pub fn may_drain(&self) -> bool {
        !self.closing().overlaps(&self.shared.select(|state| state.is_open()))
    }

    /// The claims of the moves to this site that have not finished.
    pub fn pending_claims(&self) -> BTreeSet<HomeClaim> {
        let states = self.shared.runs().map(|(_, _, state)| state);
        let pending = states.filter(|state| state.claim.site == self.site && !state.is_open());
        pending.map(|state| state.claim.clone()).collect()
    }

    /// Whether the bucket was writable for the transaction with this SCN, which must be after `scanned`.
    pub fn was_writable(&self, bucket: u16, scn: Scn) -> bool {
        let next = self.history.iter().find(|change| change.after >= scn && change.buckets.contains(bucket));
        next.map_or_else(|| self.writable.contains(bucket), |change| change.was_writable)
    }

    pub fn has_late_windows(&self) -> bool {
        !self.late.is_empty()
    }

    /// Returns the next window to search, and the SCN to search up to. It never passes the ordinary scan, so
    /// that a misrouted write is not listed as late.
    pub fn next_late(&self) -> Option<(&LateWindow, Scn)> {
        let end = |window: &LateWindow| window.until.map_or(self.scanned, |until| until.min(self.scanned));
        self.late.iter().map(|window| (window, end(window))).find(|(window, end)| window.after < *end)
    }

    /// The buckets whose guard rows the change would write, and their new value.
    pub fn guard_rows(&self, change: &MapChange) -> Option<(BucketSet, bool)> {
        match change {
            MapChange::Close(buckets) => Some((buckets.intersection(&self.closing()), false)),
            MapChange::Open(claim) => Some((self.shared.moving_under(claim), true)),
            _ => None,
        }
    }

    /// `position` is the end of the instance's binlog, read while the [guard rows](SiteMap::guard_rows) are locked.
    pub fn apply(&mut self, change: &MapChange, position: Scn) {
        let before = self.shared.clone();
        if let Some((buckets, is_writable)) = self.guard_rows(change) {
            self.set_writable(&buckets, is_writable, position);
        }
        match change {
            MapChange::Merge(other) => {
                self.shared.merge(other);
                self.note_forced_moves(&before);
            }
            MapChange::Claim { buckets, without } => self.claim(buckets, without),
            MapChange::Close(_) => {}
            MapChange::Open(claim) => self.shared.update(&before.moving_under(claim), |state| {
                state.opened.insert(claim.site.clone(), claim.generation);
            }),
            MapChange::Scanned(scn) => {
                self.scanned = self.scanned.max(*scn);
                self.history.retain(|change| change.after > *scn);
            }
            MapChange::ScannedLate(searched, scn) => {
                self.late
                    .iter_mut()
                    .filter(|window| **window == *searched)
                    .for_each(|window| window.after = *scn);
            }
        }
        for window in self.late.iter_mut().filter(|window| !window.buckets.overlaps(&self.writable)) {
            window.until.get_or_insert(position);
        }
        self.late.retain(|window| window.until.is_none_or(|until| window.after < until));
        self.version += u64::from(self.shared != before);
    }

    fn set_writable(&mut self, buckets: &BucketSet, is_writable: bool, after: Scn) {
        let (changed, writable) = match is_writable {
            true => (buckets.difference(&self.writable), self.writable.union(buckets)),
            false => (buckets.intersection(&self.writable), self.writable.difference(buckets)),
        };
        self.writable = writable;
        if !changed.is_empty() {
            self.history.push(GuardChange { after, buckets: changed, was_writable: !is_writable });
        }
    }

    fn claim(&mut self, wanted: &BucketSet, without: &BTreeMap<String, Option<(Scn, Micros)>>) {
        let claim = self.shared.next_claim(&self.site);
        let buckets = self.shared.to_claim(&self.site, wanted, &without.keys().cloned().collect());
        self.shared.update(&buckets, |state| {
            state.claim = claim.clone();
            for (site, received) in without {
                let (scn, committed) = received.unzip();
                state.at_risk.insert(site.clone(), AtRisk { claim: claim.clone(), scn, committed });
            }
        });
    }

    /// Adds a window for each forced move that left this site out and that it has only now heard of.
    fn note_forced_moves(&mut self, before: &SharedMap) {
        let mut windows: BTreeMap<Scn, Vec<u16>> = BTreeMap::new();
        for (first, last, state) in self.shared.runs() {
            let Some(risk) = state.at_risk.get(&self.site) else { continue };
            let is_new = |bucket: &u16| {
                before.state(*bucket).and_then(|old| old.at_risk.get(&self.site)) != Some(risk)
            };
            windows.entry(risk.scn.unwrap_or(Scn::ZERO)).or_default().extend((first..=last).filter(is_new));
        }
        for (after, buckets) in windows.into_iter().filter(|(_, buckets)| !buckets.is_empty()) {
            self.late.push(LateWindow { buckets: buckets.into_iter().collect(), after, until: None });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::home::BucketRule;

    fn at(position: u64) -> Scn {
        Scn::of_transaction(1, 1, position)
    }

    fn set(text: &str) -> BucketSet {
        text.parse().expect("a list of buckets")
    }

    fn sites() -> [SiteMap; 2] {
        let initial = BTreeMap::from([("sh".to_owned(), set("0-3")), ("bj".to_owned(), set("4-7"))]);
        ["sh", "bj"].map(|site| SiteMap::new(site, SharedMap::new(BucketRule::Modulo(8), &initial), at(0)))
    }

    fn claim(map: &mut SiteMap, buckets: &str, without: &[(&str, u64)]) -> HomeClaim {
        let without = without.iter().map(|(site, scn)| (site.to_string(), Some((at(*scn), Micros(1)))));
        map.apply(&MapChange::Claim { buckets: set(buckets), without: without.collect() }, at(0));
        map.pending_claims().pop_last().expect("a move has started")
    }

    #[test]
    fn writes_are_judged_by_what_was_writable_at_their_position() {
        let [mut sh, mut bj] = sites();
        let moving = claim(&mut bj, "1-2,5", &[]);
        sh.apply(&MapChange::Merge(bj.shared.clone()), at(10));
        assert_eq!((sh.closing(), sh.may_drain(), sh.version), (set("1-2"), true, 2));
        sh.apply(&MapChange::Close(set("0-7")), at(20));
        bj.apply(&MapChange::Open(moving), at(30));
        assert_eq!((&sh.writable, &bj.writable), (&set("0,3"), &set("1-2,4-7")));
        assert_eq!([15, 20, 21].map(|scn| sh.was_writable(1, at(scn))), [true, true, false]);
        assert_eq!([30, 31].map(|scn| bj.was_writable(1, at(scn))), [false, true]);
        sh.apply(&MapChange::Scanned(at(19)), at(40));
        assert!(sh.was_writable(1, at(20)));
        let stored = serde_json::to_string(&sh).expect("plain data");
        assert_eq!(serde_json::from_str::<SiteMap>(&stored).expect("it is read back"), sh);
    }

    #[test]
    fn repeating_a_claim_changes_nothing_unless_it_leaves_out_another_site() {
        let [_, mut bj] = sites();
        let planned = claim(&mut bj, "0", &[]);
        assert_eq!(claim(&mut bj, "0", &[]), planned);
        let forced = claim(&mut bj, "0", &[("sh", 5)]);
        assert!(forced > planned);
        assert_eq!([claim(&mut bj, "0", &[("sh", 6)]), claim(&mut bj, "0", &[])], [forced.clone(), forced]);
        bj.apply(&MapChange::Open(planned), at(1));
        assert!(!bj.writable.contains(0), "the replaced move must open nothing");
    }

    #[test]
    fn a_site_that_was_left_out_searches_its_writes_up_to_its_close_once() {
        let [mut sh, mut bj] = sites();
        let forced = claim(&mut bj, "0-1", &[("sh", 5)]);
        bj.apply(&MapChange::Open(forced), at(1));
        sh.apply(&MapChange::Merge(bj.shared.clone()), at(10));
        assert!(!sh.may_drain());
        sh.apply(&MapChange::Close(sh.closing()), at(20));
        assert_eq!(sh.next_late(), None, "the ordinary scan comes first");
        sh.apply(&MapChange::Scanned(at(25)), at(25));
        let window = LateWindow { buckets: set("0-1"), after: at(5), until: Some(at(20)) };
        assert_eq!(sh.next_late(), Some((&window, at(20))));
        sh.apply(&MapChange::ScannedLate(window, at(20)), at(30));
        sh.apply(&MapChange::Merge(bj.shared.clone()), at(30));
        assert_eq!(sh.late, []);
    }
}
