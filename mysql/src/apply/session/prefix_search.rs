//! Whether the holders of a prefix key's values are looked up in the index, or by a scan of the table.
//!
//! The index finds nearly all of them (see [`KeyMatch::Prefix`]), and a scan locks the whole table. A table is therefore
//! scanned only after a write has met a duplicate that the index did not show.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use weft_core::common::tables::TableName;

use crate::apply::errors::StepFailure;
use crate::apply::sql::KeyColumn;
use crate::key_match::KeyMatch;

/// If a duplicate remains after a scan, it has another cause. The table is then left alone for so long.
const REST: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextSearch {
    Scan,
    NoScanUntil(Instant),
}

/// Shared by the sessions of a direction, because a large transaction is retried in a new session.
#[derive(Debug, Clone, Default)]
pub(in crate::apply) struct HolderScans(Arc<Mutex<HashMap<TableName, NextSearch>>>);

impl HolderScans {
    fn lock(&self) -> MutexGuard<'_, HashMap<TableName, NextSearch>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The searches of one session's transaction.
#[derive(Debug)]
pub(super) struct HolderSearch {
    shared: HolderScans,
    /// The tables that were searched since the last write, and whether by a scan.
    searched: HashMap<TableName, bool>,
    scanned: HashSet<TableName>,
}

impl HolderSearch {
    pub(super) fn new(shared: HolderScans) -> HolderSearch {
        HolderSearch { shared, searched: HashMap::new(), scanned: HashSet::new() }
    }

    /// Sets how the prefixes among these columns are searched. The choice holds until the next write has ended.
    pub(super) fn choose(&mut self, table: &TableName, key: &mut [KeyColumn]) {
        // For binary strings the index is exact.
        if !key.iter().any(|column| column.collation.is_some() && column.matching.prefix().is_some()) {
            return;
        }
        let is_due = self.shared.lock().get(table) == Some(&NextSearch::Scan);
        let is_scanned = *self.searched.entry(table.clone()).or_insert(is_due);
        self.scanned.extend(is_scanned.then(|| table.clone()));
        for column in key {
            if let KeyMatch::Prefix { scans, .. } = &mut column.matching {
                *scans = is_scanned;
            }
        }
    }

    /// A write has ended, with this failure or without one.
    pub(super) fn written(&mut self, failure: Option<&StepFailure>) {
        let searched = std::mem::take(&mut self.searched);
        if !matches!(failure, Some(StepFailure::DuplicateKey)) {
            return;
        }
        let (mut shared, now) = (self.shared.lock(), Instant::now());
        for (table, was_scanned) in searched {
            if was_scanned {
                shared.insert(table, NextSearch::NoScanUntil(now + REST));
            } else if !matches!(shared.get(&table), Some(NextSearch::NoScanUntil(end)) if *end > now) {
                shared.insert(table, NextSearch::Scan);
            }
        }
    }

    pub(super) fn committed(&mut self) {
        for table in self.scanned.drain() {
            self.shared.lock().remove(&table);
        }
    }

    pub(super) fn transaction_ended(&mut self) {
        self.searched.clear();
        self.scanned.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_scanned_after_the_index_has_missed_a_duplicate_and_not_again_if_that_did_not_help() {
        let shared = HolderScans::default();
        // Each try is in a session of its own.
        let scans = |failure: Option<StepFailure>| {
            let mut search = HolderSearch::new(shared.clone());
            let (name, collation) = ("v".to_owned(), Some("utf8mb4_unicode_ci".to_owned()));
            let mut key = [KeyColumn { name, collation, date: None, matching: KeyMatch::of_part(Some(3)) }];
            search.choose(&TableName::new("shop", "t"), &mut key);
            search.written(failure.as_ref());
            if failure.is_none() {
                search.committed();
            }
            key[0].matching != KeyMatch::of_part(Some(3))
        };
        let duplicate = || Some(StepFailure::DuplicateKey);
        let tries =
            [duplicate(), Some(StepFailure::Deadlock), None, duplicate(), duplicate(), duplicate(), None];
        assert_eq!(tries.map(scans), [false, true, true, false, true, false, false]);
    }
}
