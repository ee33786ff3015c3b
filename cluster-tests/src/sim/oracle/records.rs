//! What is lost is on record: a write that no later writer has seen is the newest of its row, or some site has it as the
//! loser of a conflict.

use std::collections::{BTreeMap, BTreeSet};

use weft_core::filter::verdict::Verdict;
use weft_core::key_hash::KeyHash;
use weft_core::version::Version;

use super::{Broken, Failure};
use crate::sim::database::{BinlogEvent, Database, Logged};
use crate::sim::row::{self, RowPlace};

/// Looks at what applications write in one group of instances.
#[derive(Debug, Default)]
pub struct RecordOracle {
    /// Versions that applications gave to rows, and whether one has written upon that.
    writes: BTreeMap<(RowPlace, Version), bool>,
}

impl RecordOracle {
    /// An application changed a row that had the version `upon` at its site.
    pub fn written(&mut self, place: RowPlace, version: Version, upon: Option<Version>) {
        self.writes.entry((place, version)).or_insert(false);
        self.writes.extend(upon.filter(|upon| *upon != version).map(|upon| ((place, upon), true)));
    }

    /// Everything is quiet. `newest`: the greatest version of a row.
    ///
    /// # Errors
    /// A write is gone without a word.
    pub fn settled(
        &self,
        databases: &[&Database],
        newest: impl Fn(RowPlace) -> Option<Version>,
    ) -> Result<(), Failure> {
        let logged = databases.iter().flat_map(|database| &database.binlog);
        let losers: BTreeSet<_> =
            logged.clone().flat_map(|logged| &logged.events).filter_map(loser).collect();
        let forgotten: BTreeSet<RowPlace> = logged.flat_map(evicted_without_version).collect();
        let unseen = self.writes.iter().filter(|(_, is_seen)| !**is_seen).map(|(write, _)| *write);
        let is_on_record = |((table, id), version): &(RowPlace, Version)| {
            [Some(row::key(*table, *id)), None].iter().any(|key| losers.contains(&(*key, *version)))
                || forgotten.contains(&(*table, *id))
        };
        let mut lost = unseen.filter(|(place, version)| newest(*place) != Some(*version));
        match lost.find(|write| !is_on_record(write)) {
            Some((place, version)) => {
                Err(Failure::new(Broken::NotOnRecord, format!("{place:?} of {version:?}")))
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
        Verdict::Merged => None,
    }
}

/// The record of an evicted row has no version if the ledger has forgotten it: the row is one that its transaction deleted.
fn evicted_without_version(logged: &Logged) -> Vec<RowPlace> {
    let has_one = logged.events.iter().any(|event| {
        matches!(event, BinlogEvent::Conflict { verdict: Verdict::LocalEvicted, local: None, .. })
    });
    let deleted = logged.changes().into_iter().filter(|(_, row)| has_one && row.is_none());
    deleted.map(|(place, _)| place).collect()
}
