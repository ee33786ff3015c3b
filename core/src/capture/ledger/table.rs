//! The hash table for one sub-map of the ledger. It uses open addressing, with entries of 28 bytes that are
//! sorted by key.
//!
//! Keys are hashes already, so their bits give an entry's home position, and a greater key never has an
//! earlier one. An entry is at or after its home position, with no empty slot in between. Because entries are
//! sorted, a lookup of an absent key, as for every new row, ends after a step or two. Otherwise it would run
//! to the next empty slot, which is about twenty entries away in a full table.
//!
//! The table grows by a quarter instead of doubling. At ten million keys, a doubling map is on average a
//! third empty, and all sub-maps would double at nearly the same time.

use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::time::Micros;
use crate::common::version::Version;

/// The size of an entry in memory, in bytes.
pub const ENTRY_BYTES: usize = 28;

/// Allocators map blocks of this size separately, and return them to the system as soon as they are freed.
pub const OWN_BLOCK_BYTES: usize = 1 << 20;
/// A table of this size gets a separately mapped block, although it writes to only part of it. All sub-maps
/// grow at nearly the same time, and on the allocator's heap they would leave holes of half the ledger's
/// size.
const LARGE_BYTES: usize = 64 << 10;

/// Set in the packed time of a version that was evicted. Times are below 2^62.
const REMOVED: u64 = 1 << 63;

/// An entry, or an empty slot if the key is zero. With an alignment of sixteen instead of four, it would take
/// 32 bytes.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed(4))]
struct LedgerSlot {
    /// The upper half of the key.
    high: u64,
    low: u64,
    /// The time, with the `REMOVED` bit.
    time: u64,
    origin: u32,
}

const _: () = assert!(size_of::<LedgerSlot>() == ENTRY_BYTES);

const EMPTY: LedgerSlot = LedgerSlot { high: 0, low: 0, time: 0, origin: 0 };

impl LedgerSlot {
    fn new(key: KeyHash, version: Version) -> LedgerSlot {
        debug_assert!(version.time.0 < REMOVED, "a version's time is below 2^62");
        let time = version.time.0 & !REMOVED | if version.removed { REMOVED } else { 0 };
        LedgerSlot { high: (key.0 >> 64) as u64, low: key.0 as u64, time, origin: version.origin.0 }
    }

    fn is_empty(&self) -> bool {
        self.high | self.low == 0
    }

    fn key(&self) -> KeyHash {
        KeyHash(u128::from(self.high) << 64 | u128::from(self.low))
    }

    fn version(&self) -> Version {
        let (time, removed) = (Micros(self.time & !REMOVED), self.time & REMOVED != 0);
        Version { time, origin: InstanceId(self.origin), removed }
    }
}

/// Key -> version.
#[derive(Debug, Default)]
pub struct VersionTable {
    /// There can be more slots than home positions, because entries near the end overflow.
    slots: Vec<LedgerSlot>,
    places: usize,
    len: usize,
}

impl Clone for VersionTable {
    fn clone(&self) -> VersionTable {
        let mut slots = room_for(self.slots.len() + behind(self.places));
        slots.extend_from_slice(&self.slots);
        VersionTable { slots, ..*self }
    }
}

impl VersionTable {
    /// Room for `entries` without growing.
    pub fn with_room_for(entries: usize) -> VersionTable {
        VersionTable::of(places_for(entries), std::iter::empty())
    }

    /// A table with so many places, and these entries in the order of their keys.
    fn of<'a>(places: usize, entries: impl Iterator<Item = &'a LedgerSlot>) -> VersionTable {
        let mut slots = room_for(places + behind(places));
        slots.resize(places, EMPTY);
        let mut table = VersionTable { slots, places, len: 0 };
        let mut next = 0;
        for slot in entries {
            let at = next.max(table.place(slot.high));
            table.reach(at);
            table.slots[at] = *slot;
            (next, table.len) = (at + 1, table.len + 1);
        }
        table
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Bytes that are written to.
    pub fn size_bytes(&self) -> usize {
        self.slots.len() * ENTRY_BYTES
    }

    pub fn get(&self, key: KeyHash) -> Option<Version> {
        self.find(key).ok().map(|at| self.slots[at].version())
    }

    /// Reads the slot where the search for the key begins, for [`super::Ledger::fetch`].
    pub fn touch(&self, key: KeyHash) -> u32 {
        self.slots.get(self.place((key.0 >> 64) as u64)).map_or(0, |slot| slot.origin)
    }

    /// Stores the greater of the two versions, and returns the previous one.
    pub fn record(&mut self, key: KeyHash, version: Version) -> Option<Version> {
        if (self.len + 1) * 7 > self.places * 6 {
            *self = VersionTable::of(self.places * 5 / 4 + 8, self.entries());
        }
        let at = match self.find(key) {
            Ok(at) => at,
            Err(at) => {
                self.insert(at, LedgerSlot::new(key, version));
                return None;
            }
        };
        let before = self.slots[at].version();
        if before < version {
            self.slots[at] = LedgerSlot::new(key, version);
        }
        Some(before)
    }

    /// Returns a copy without the stale entries, in an allocation that fits the rest.
    pub fn without(&self, is_stale: impl Fn(KeyHash, Version) -> bool) -> VersionTable {
        let kept = || self.entries().filter(|slot| !is_stale(slot.key(), slot.version()));
        VersionTable::of(places_for(kept().count()), kept())
    }

    pub fn iter(&self) -> impl Iterator<Item = (KeyHash, Version)> {
        self.entries().map(|slot| (slot.key(), slot.version()))
    }

    fn entries(&self) -> impl Iterator<Item = &LedgerSlot> {
        self.slots.iter().filter(|slot| !slot.is_empty())
    }

    /// Where the search for a key with this upper half begins.
    fn place(&self, high: u64) -> usize {
        // The first byte chose the sub-map; the bits after it choose the place.
        let bits = high >> 24 & 0xffff_ffff;
        ((bits * self.places as u64) >> 32) as usize
    }

    /// Returns the slot that holds the key, or else the slot where it belongs. That slot may be occupied, or
    /// beyond the end.
    fn find(&self, key: KeyHash) -> Result<usize, usize> {
        let from = self.place((key.0 >> 64) as u64);
        let Some(slots) = self.slots.get(from..) else { return Err(from) };
        for (at, slot) in (from..).zip(slots) {
            // An empty slot must not match, although its key equals that of rows without a primary key.
            if slot.is_empty() || slot.key() > key {
                return Err(at);
            }
            if slot.key() == key {
                return Ok(at);
            }
        }
        Err(self.slots.len())
    }

    /// Inserts an entry at this slot, and shifts the following entries up to the next empty slot.
    fn insert(&mut self, at: usize, entry: LedgerSlot) {
        let behind = self.slots.get(at..).unwrap_or_default();
        let gap = at + behind.iter().position(LedgerSlot::is_empty).unwrap_or(behind.len());
        self.reach(gap);
        self.slots.copy_within(at..gap, at + 1);
        self.slots[at] = entry;
        self.len += 1;
    }

    /// Extends the table so that it has this slot.
    fn reach(&mut self, at: usize) {
        if at >= self.slots.len() {
            // Avoid doubling the allocation for one slot.
            self.slots.reserve_exact(at + 1 - self.slots.len());
            self.slots.resize(at + 1, EMPTY);
        }
    }
}

/// An empty vector with capacity for this many slots.
fn room_for(slots: usize) -> Vec<LedgerSlot> {
    let is_large = slots * ENTRY_BYTES >= LARGE_BYTES;
    Vec::with_capacity(if is_large { slots.max(OWN_BLOCK_BYTES.div_ceil(ENTRY_BYTES)) } else { slots })
}

fn places_for(entries: usize) -> usize {
    if entries == 0 { 0 } else { entries * 7 / 6 + 2 }
}

/// The number of overflow slots that are reserved after the last home position.
fn behind(places: usize) -> usize {
    (places / 8).min(64)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_large_table_has_a_block_of_its_own_and_so_has_its_copy() {
        let mut table = VersionTable::default();
        for key in 1..=10_000_u128 {
            table.record(KeyHash((key * 0xfff1) << 88), Version::new(Micros(1), InstanceId(1)));
        }
        for table in [&table.clone(), &table.without(|_, _| false), &table] {
            assert_eq!(table.len(), 10_000);
            assert!(table.slots.capacity() * ENTRY_BYTES >= OWN_BLOCK_BYTES);
            assert!(table.size_bytes() < OWN_BLOCK_BYTES / 2);
        }
    }

    proptest! {
        /// Keys that fall on few places push each other on, over the end too.
        #[test]
        fn a_table_holds_what_a_map_of_greatest_versions_holds(
            changes in vec((1..60_u128, any::<bool>(), 0..50_u64, 0..3_u32, any::<bool>()), 0..300),
            horizon in 0..50_u64,
        ) {
            let mut table = VersionTable::default();
            let mut model: HashMap<KeyHash, Version> = HashMap::new();
            for (key, high, time, origin, removed) in changes {
                let key = KeyHash(if high { key | 0xffff << 88 } else { key });
                let version = Version { time: Micros(time), origin: InstanceId(origin), removed };
                let before = table.record(key, version);
                prop_assert_eq!(before, model.get(&key).copied());
                let newest = model.entry(key).or_insert(version);
                *newest = version.max(*newest);
            }
            prop_assert_eq!(table.len(), model.len());
            prop_assert!(model.iter().all(|(key, version)| table.get(*key) == Some(*version)));
            prop_assert_eq!(table.get(KeyHash(9 << 100)), None);
            prop_assert_eq!(table.get(KeyHash::NONE), None);
            let swept = table.without(|_, version| version.time < Micros(horizon));
            model.retain(|_, version| version.time >= Micros(horizon));
            prop_assert_eq!(swept.iter().collect::<HashMap<_, _>>(), model);
        }
    }
}
