//! Tracks which versions the marks of one transaction assign to its rows. A mark *names* a row by listing its
//! key with a version. Rows that no mark names are local changes.

use std::collections::{HashMap, HashSet};

use crate::capture::ledger::{Ledger, LedgerView};
use crate::capture::mark::{Mark, NotedKeys};
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::time::Micros;
use crate::common::transaction::SilentKey;
use crate::common::transaction::note::RowNote;
use crate::common::version::Version;

/// A mark and its position in the transaction.
#[derive(Debug, Clone, PartialEq)]
pub struct PlacedMark {
    /// How many rows of the scanned events come before it.
    pub rows_before: usize,
    pub mark: Mark,
}

/// The versions that the marks assign to the following rows, by key.
///
/// Consecutive marks without a row between them open a *window*. They name the rows up to the next mark, and
/// none after it. A transaction that was applied in parts, each with its own mark, therefore needs only the
/// memory for one part.
///
/// If several changes of a key were applied together, one window names it more than once. All its rows then
/// get the greatest version, because the changes arrived in ascending order and the last one wins.
#[derive(Debug, Clone, Default)]
pub struct MarkVersions {
    window: KeyMap<NamedVersion>,
    /// The notes of the current window, by key and version.
    notes: HashMap<(KeyHash, Version), RowNote>,
    /// Whether the window has had a row. If so, the next mark opens a new window.
    has_rows: bool,
    /// The greatest time that earlier windows named.
    closed: Option<Micros>,
    /// The transaction's versions that the ledger does not store, because they are older than its horizon.
    below_horizon: KeyMap<Version>,
    /// The keys that got a version from a window without having a row in it, each with its previous version.
    rowless: KeyMap<Option<Version>>,
}

#[derive(Debug, Clone, Copy)]
struct NamedVersion {
    version: Version,
    /// Whether a row with this key has been seen.
    has_row: bool,
}

impl MarkVersions {
    /// Adds a mark. If that ends a window, returns the keys that had no row in it. The keys in `carried`
    /// count as having a row, because the marks carry their events.
    pub(super) fn mark(&mut self, mark: &Mark, carried: &HashSet<KeyHash>) -> Vec<SilentKey> {
        let silent = if self.has_rows { self.close() } else { Vec::new() };
        self.window.reserve(mark.named.iter().map(|named| named.keys.len()).sum());
        for named in &mark.named {
            named.keys.iter().for_each(|key| self.name(*key, named.version, carried));
        }
        self.notes.extend(mark.notes.iter().flat_map(NotedKeys::entries));
        for eviction in &mark.evictions {
            self.name(eviction.key, eviction.version.evicted(), carried);
        }
        silent
    }

    fn name(&mut self, key: KeyHash, version: Version, carried: &HashSet<KeyHash>) {
        let name = NamedVersion { version, has_row: carried.contains(&key) };
        let known = self.window.entry(key).or_insert(name);
        known.version = version.max(known.version);
    }

    /// Ends the window, and returns the keys that had no row in it. They are sorted, so that rereading the
    /// transaction gives the same frame.
    pub fn close(&mut self) -> Vec<SilentKey> {
        self.has_rows = false;
        self.notes.clear();
        let greatest = self.window.values().map(|name| name.version.time).max();
        self.closed = self.closed.max(greatest);
        let window = std::mem::take(&mut self.window).into_iter();
        let silent = window.filter(|(_, name)| !name.has_row);
        let mut silent: Vec<SilentKey> =
            silent.map(|(key, name)| SilentKey { key, version: name.version }).collect();
        silent.sort_unstable_by_key(|silent| silent.key);
        silent
    }

    /// Notes that a row with this key was seen, and returns its named version. Returns `None` for a local
    /// change.
    pub(super) fn row(&mut self, key: KeyHash) -> Option<Version> {
        self.has_rows = true;
        let name = self.window.get_mut(&key)?;
        name.has_row = true;
        Some(name.version)
    }

    /// Like [`Ledger::record`], but also remembers versions below the horizon. The horizon follows what was
    /// applied, which may not be captured yet. If a second change of a row lacked the first as its base, it
    /// would be mistaken for a repeat.
    pub(super) fn record(&mut self, key: KeyHash, version: Version, ledger: &mut Ledger) -> Option<Version> {
        let before = ledger.record(key, version).or_else(|| self.below_horizon.get(&key).copied());
        if version.time < ledger.horizon() && key != KeyHash::NONE {
            self.below_horizon.insert(key, before.map_or(version, |before| before.max(version)));
        }
        before
    }

    /// Records a key that a window named without a row, when more of the transaction follows.
    pub(super) fn record_rowless(&mut self, silent: SilentKey, ledger: &mut Ledger) {
        let before = self.record(silent.key, silent.version, ledger);
        if before < Some(silent.version) {
            self.rowless.insert(silent.key, before);
        }
    }

    /// The base of a row whose key currently has the version `newest`. A row may be its own base only after a
    /// change that its readers also receive, because they treat such a row as neither a repeat nor a
    /// conflict.
    pub(super) fn base(
        &mut self,
        key: KeyHash,
        version: Version,
        newest: Option<Version>,
    ) -> Option<Version> {
        self.rowless.remove(&key).filter(|_| newest == Some(version)).unwrap_or(newest)
    }

    /// [`LedgerView::newest`], also below the horizon.
    pub(super) fn newest(&self, key: KeyHash, ledger: &Ledger) -> Option<Version> {
        ledger.newest(&key).or_else(|| self.below_horizon.get(&key).copied())
    }

    /// The note that the window has for this change.
    pub(super) fn note(&self, key: KeyHash, version: Version) -> Option<RowNote> {
        self.notes.get(&(key, version)).copied()
    }

    /// Whether the key is named for the rows that come next.
    pub(super) fn names(&self, key: KeyHash) -> bool {
        self.window.contains_key(&key)
    }

    /// The greatest time of the versions named by windows that have ended.
    pub(super) fn closed(&self) -> Option<Micros> {
        self.closed
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::capture::mark::NamedKeys;
    use crate::common::instance::InstanceId;
    use crate::common::scn::Scn;

    impl MarkVersions {
        /// Names held, and names there is memory for.
        fn held(&self) -> (usize, usize) {
            (self.window.len(), self.window.capacity())
        }
    }

    fn mark(keys: impl Iterator<Item = u128>) -> Mark {
        let version = Version::new(Micros(7), InstanceId(2));
        Mark {
            named: vec![NamedKeys { version, keys: keys.map(KeyHash).collect() }],
            ..Mark::at(InstanceId(2), Scn::ZERO, Micros::ZERO)
        }
    }

    proptest! {
        /// A transaction that was applied in any number of parts, each of which names its own keys (one
        /// or some marks), of which some leave no row: what is held is the names of one part, and what
        /// all parts named is accounted for.
        #[test]
        fn the_names_held_are_those_of_one_window(
            parts in prop::collection::vec((1..4_usize, 1..40_usize, 1..40_usize), 1..60),
        ) {
            let mut mark_versions = MarkVersions::default();
            let (mut next, mut silent, mut rows) = (0_u128, 0, 0);
            let window_max = parts.iter().map(|(marks, keys, _)| marks * keys).max().unwrap_or(0);
            for (marks, keys, rows_wanted) in &parts {
                let first = next;
                for _ in 0..*marks {
                    silent += mark_versions.mark(&mark(next..next + *keys as u128), &HashSet::new()).len();
                    next += *keys as u128;
                }
                let (held, room) = mark_versions.held();
                prop_assert_eq!(held, marks * keys, "the names of this part alone");
                prop_assert!(room <= 4 * window_max + 8, "room for {} names, windows of {}", room, window_max);
                for key in (first..next).take(*rows_wanted) {
                    prop_assert!(mark_versions.row(KeyHash(key)).is_some());
                    rows += 1;
                }
            }
            silent += mark_versions.close().len();
            prop_assert_eq!(rows + silent, next as usize);
            prop_assert_eq!(mark_versions.held(), (0, 0));
        }
    }
}
