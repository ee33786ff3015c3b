//! The part of a home map that the sites exchange: which site has claimed and opened each bucket. Every field
//! only grows, so copies can be merged in any order.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::buckets::BucketSet;
use super::rule::BucketRule;
use crate::common::scn::Scn;
use crate::common::time::Micros;

/// A site's claim to be the home of a bucket. Of two claims, the greater one wins.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HomeClaim {
    pub generation: u64,
    pub site: String,
}

/// How much a forced move had received from a site that it left out.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AtRisk {
    /// The claim of that move. It is the first field, so that the record of the latest move is the greatest.
    pub claim: HomeClaim,
    /// The site's changes up to this SCN had been applied. `None` if that is not known.
    pub scn: Option<Scn>,
    /// The site's time at that SCN.
    pub committed: Option<Micros>,
}

/// What is known about one bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketState {
    pub claim: HomeClaim,
    /// For each site, the generation of the last claim under which it opened the bucket.
    pub opened: BTreeMap<String, u64>,
    /// For each site, the last forced move that left it out.
    pub at_risk: BTreeMap<String, AtRisk>,
}

impl BucketState {
    /// Whether the site of the claim has opened the bucket. Otherwise the bucket is moving there.
    pub fn is_open(&self) -> bool {
        self.opened.get(&self.claim.site) == Some(&self.claim.generation)
    }

    /// The sites that the move of the current claim leaves out.
    pub fn left_out(&self) -> impl Iterator<Item = (&String, &AtRisk)> {
        self.at_risk.iter().filter(|(_, risk)| risk.claim == self.claim)
    }

    fn merge(&mut self, other: &BucketState) {
        if other.claim > self.claim {
            self.claim = other.claim.clone();
        }
        keep_greatest(&mut self.opened, &other.opened);
        keep_greatest(&mut self.at_risk, &other.at_risk);
    }
}

fn keep_greatest<T: Ord + Clone>(own: &mut BTreeMap<String, T>, other: &BTreeMap<String, T>) {
    for (site, value) in other {
        if own.get(site).is_none_or(|known| known < value) {
            own.insert(site.clone(), value.clone());
        }
    }
}

/// The states of all buckets of a map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedMap {
    pub rule: BucketRule,
    /// Runs of buckets with the same state, by their first bucket. Neighbouring runs differ.
    runs: BTreeMap<u16, BucketState>,
}

impl SharedMap {
    /// A map in which each site has opened its initial buckets.
    pub fn new(rule: BucketRule, initial: &BTreeMap<String, BucketSet>) -> SharedMap {
        let mut map = SharedMap { rule, runs: BTreeMap::from([(0, BucketState::default())]) };
        for (site, buckets) in initial {
            map.update(buckets, |state| {
                state.claim = HomeClaim { generation: 1, site: site.clone() };
                state.opened.insert(site.clone(), 1);
            });
        }
        map
    }

    /// `None` if the map has no such bucket.
    pub fn state(&self, bucket: u16) -> Option<&BucketState> {
        let run = self.runs.range(..=bucket).next_back();
        run.filter(|_| bucket < self.rule.buckets()).map(|(_, state)| state)
    }

    /// The first bucket, the last bucket and the state of each run.
    pub fn runs(&self) -> impl Iterator<Item = (u16, u16, &BucketState)> {
        let ends = self.runs.keys().skip(1).copied().chain([self.rule.buckets()]);
        self.runs.iter().zip(ends).map(|((first, state), end)| (*first, end.saturating_sub(1), state))
    }

    /// The buckets whose state meets the condition.
    pub fn select(&self, condition: impl Fn(&BucketState) -> bool) -> BucketSet {
        self.runs()
            .filter(|(_, _, state)| condition(state))
            .flat_map(|(first, last, _)| first..=last)
            .collect()
    }

    pub fn open_at(&self, site: &str) -> BucketSet {
        self.select(|state| state.claim.site == site && state.is_open())
    }

    /// The buckets that wait to be opened under this claim.
    pub fn moving_under(&self, claim: &HomeClaim) -> BucketSet {
        self.select(|state| state.claim == *claim && !state.is_open())
    }

    /// The sites that the claims of these buckets leave out. If a site has several records, the earliest is returned.
    pub fn left_out(&self, buckets: &BucketSet) -> BTreeMap<String, AtRisk> {
        let runs = self.runs().filter(|(first, last, _)| (*first..=*last).any(|one| buckets.contains(one)));
        let mut all: Vec<(&String, &AtRisk)> = runs.flat_map(|(_, _, state)| state.left_out()).collect();
        all.sort_by_key(|(_, risk)| std::cmp::Reverse(risk.scn));
        all.into_iter().map(|(site, risk)| (site.clone(), risk.clone())).collect()
    }

    /// The wanted buckets that need a new claim: those of other sites, and those whose move to `site` still waits for
    /// one of the sites in `without`.
    pub fn to_claim(&self, site: &str, wanted: &BucketSet, without: &BTreeSet<String>) -> BucketSet {
        let waits = |state: &BucketState| {
            !state.is_open() && without.iter().any(|dead| state.left_out().all(|(other, _)| other != dead))
        };
        self.select(|state| state.claim.site != site || waits(state)).intersection(wanted)
    }

    /// A claim above all that the map has, so that it identifies one move.
    pub(super) fn next_claim(&self, site: &str) -> HomeClaim {
        let greatest = self.runs.values().map(|state| state.claim.generation).max().unwrap_or_default();
        HomeClaim { generation: greatest.saturating_add(1), site: site.to_owned() }
    }

    /// Merges what another site knows. A map with another rule is a different map, and is ignored.
    pub fn merge(&mut self, other: &SharedMap) {
        if other.rule != self.rule {
            return;
        }
        other.runs.keys().for_each(|first| self.split_at(*first));
        for (first, state) in &mut self.runs {
            if let Some(theirs) = other.state(*first) {
                state.merge(theirs);
            }
        }
        self.join_runs();
    }

    pub(super) fn update(&mut self, buckets: &BucketSet, change: impl Fn(&mut BucketState)) {
        for (first, last) in buckets.ranges() {
            self.split_at(first);
            self.split_at(last + 1);
            self.runs.range_mut(first..=last).for_each(|(_, state)| change(state));
        }
        self.join_runs();
    }

    fn split_at(&mut self, bucket: u16) {
        if let Some(state) = self.state(bucket).cloned() {
            self.runs.insert(bucket, state);
        }
    }

    fn join_runs(&mut self) {
        let mut runs: Vec<(u16, BucketState)> = std::mem::take(&mut self.runs).into_iter().collect();
        runs.dedup_by(|later, earlier| later.1 == earlier.1);
        self.runs = runs.into_iter().collect();
    }
}
