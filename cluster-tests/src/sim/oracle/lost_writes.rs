//! Checks that no write is lost silently. A write that no later writer has seen must be the newest of its
//! row, or be recorded at some site as the loser of a conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use weft_core::common::key_hash::KeyHash;
use weft_core::common::version::Version;
use weft_core::transport::filter::verdict::Verdict;

use super::{Failure, Violation};
use crate::sim::database::{BinlogEvent, Database, LoggedTransaction};
use crate::sim::row::{self, ModelRowId};

/// Looks at what applications write in one group of instances.
#[derive(Debug, Default)]
pub struct RecordOracle {
    /// Versions that applications gave to rows, and whether one has written upon that.
    writes: BTreeMap<(ModelRowId, Version), bool>,
    /// Versions with which a row is not there: of deletes, and of evictions.
    absences: BTreeSet<(ModelRowId, Version)>,
}

impl RecordOracle {
    /// An application changed a row that had the version `upon` at its site.
    pub fn written(&mut self, place: ModelRowId, version: Version, upon: Option<Version>) {
        self.writes.entry((place, version)).or_insert(false);
        self.writes.extend(upon.filter(|upon| *upon != version).map(|upon| ((place, upon), true)));
    }

    pub fn absent(&mut self, place: ModelRowId, version: Version) {
        self.absences.insert((place, version));
    }

    /// A delete loses nothing to an eviction. Where the row is not there, no lock makes one see the other.
    fn is_delete_before_eviction(&self, write: &(ModelRowId, Version)) -> bool {
        let later = (Bound::Excluded(write), Bound::Unbounded);
        let next = self
            .writes
            .range(later)
            .map(|(write, _)| write)
            .take(1)
            .chain(self.absences.range(later).take(1));
        self.absences.contains(write)
            && next.min().is_some_and(|(place, next)| *place == write.0 && next.removed)
    }

    /// Everything is quiet. `newest`: the greatest version of a row.
    ///
    /// # Errors
    /// A write is gone without a word.
    pub fn settled(
        &self,
        databases: &[&Database],
        newest: impl Fn(ModelRowId) -> Option<Version>,
    ) -> Result<(), Failure> {
        let logged = databases.iter().flat_map(|database| &database.binlog);
        let losers: BTreeSet<_> =
            logged.clone().flat_map(|logged| &logged.events).filter_map(loser).collect();
        let forgotten: BTreeSet<ModelRowId> = logged.flat_map(evicted_without_version).collect();
        let unseen = self.writes.iter().filter(|(_, is_seen)| !**is_seen).map(|(write, _)| *write);
        let is_on_record = |((table, id), version): &(ModelRowId, Version)| {
            [Some(row::key(*table, *id)), None].iter().any(|key| losers.contains(&(*key, *version)))
                || forgotten.contains(&(*table, *id))
        };
        let mut lost = unseen.filter(|(place, version)| newest(*place) != Some(*version));
        match lost.find(|write| !is_on_record(write) && !self.is_delete_before_eviction(write)) {
            Some((place, version)) => {
                Err(Failure::new(Violation::NotRecorded, format!("{place:?} of {version:?}")))
            }
            None => Ok(()),
        }
    }
}

/// The record of a row that was evicted here has the key of the row that took its value.
fn loser(event: &BinlogEvent) -> Option<(Option<KeyHash>, Version)> {
    let BinlogEvent::Conflict { key, incoming, local, verdict } = *event else { return None };
    match verdict {
        Verdict::LocalWon | Verdict::IncomingEvicted => Some((Some(key), incoming)),
        Verdict::IncomingWon => Some((Some(key), local?)),
        Verdict::LocalEvicted => Some((None, local?)),
        Verdict::Merged | Verdict::ParentDeleted | Verdict::Restricted => None,
    }
}

/// The record of an evicted row has no version if the ledger has forgotten it: the row is one that its transaction deleted.
fn evicted_without_version(logged: &LoggedTransaction) -> Vec<ModelRowId> {
    let has_one = logged.events.iter().any(|event| {
        matches!(event, BinlogEvent::Conflict { verdict: Verdict::LocalEvicted, local: None, .. })
    });
    let deleted = logged.changes().into_iter().filter(|(_, row)| has_one && row.is_none());
    deleted.map(|(place, _)| place).collect()
}

#[cfg(test)]
mod tests {
    use weft_core::common::instance::InstanceId;
    use weft_core::common::time::Micros;

    use super::*;

    #[test]
    fn only_a_delete_that_an_eviction_follows_needs_no_record() {
        let (place, at) = ((1, 20), |time| Version::new(Micros(time), InstanceId(1)));
        for (is_delete, is_written_between, holds) in
            [(true, false, true), (false, false, false), (true, true, false)]
        {
            let mut oracle = RecordOracle::default();
            oracle.written(place, at(1), None);
            if is_delete {
                oracle.absent(place, at(1));
            }
            oracle.absent(place, at(3).evicted());
            oracle.written(place, at(4), is_written_between.then(|| at(2)));
            assert_eq!(
                oracle.settled(&[], |_| Some(at(4))).is_ok(),
                holds,
                "{is_delete} {is_written_between}"
            );
        }
    }
}
