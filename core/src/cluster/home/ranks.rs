//! The conflict rule `home`: the write of the site that opened the bucket most recently wins.

use std::collections::{BTreeMap, BTreeSet};

use super::claims::BucketState;
use super::rule::BucketRule;
use crate::common::catalog::is_same_column;
use crate::common::instance::InstanceId;
use crate::transport::filter::resolver::{ConflictCase, Entry, PureRule, Ruling};

/// How long a conflict waits for a writer's map, in microseconds. After that the last write wins.
const MAP_WAIT_US: u64 = 60_000_000;

fn open_entries(case: &ConflictCase) -> impl DoubleEndedIterator<Item = &Entry> {
    case.entries.iter().filter(|entry| entry.ruling == Ruling::Open)
}

/// The bucket of the stored row, or of the newest row in conflict if none is stored. `None` if that row has no bucket.
pub fn bucket_of_case(case: &ConflictCase, column: &str, rule: &BucketRule) -> Option<u16> {
    let in_conflict = open_entries(case).rev().flat_map(|entry| [&entry.incoming.row, &entry.local.row]);
    let row = std::iter::once(&case.row).chain(in_conflict).flatten().next()?;
    let (_, key) = row.iter().find(|(name, _)| is_same_column(name, column))?;
    rule.bucket_of(key.as_deref())
}

/// The instances whose writes are in conflict. Their maps must be fetched before the ruling.
pub fn writers_of_case(case: &ConflictCase) -> BTreeSet<InstanceId> {
    let versions = open_entries(case).flat_map(|entry| [entry.incoming.version, entry.local.version]);
    versions.map(|version| case.verdicts.get(&version).unwrap_or(&version).origin).collect()
}

/// Whether the conflicts have waited too long for a map.
pub fn is_overdue(case: &ConflictCase) -> bool {
    open_entries(case).any(|entry| entry.age_us >= MAP_WAIT_US)
}

/// The rule for the rows of one bucket. `instances` has the instance of each site.
pub fn rule_for(state: &BucketState, instances: &BTreeMap<String, InstanceId>) -> PureRule {
    let mut latest_first: Vec<(u64, &String)> =
        state.opened.iter().map(|(site, generation)| (*generation, site)).collect();
    latest_first.sort_unstable_by(|a, b| b.cmp(a));
    let ids = latest_first.into_iter().filter_map(|(_, site)| instances.get(site).copied());
    PureRule::Home(ids.zip(0..).collect())
}
