//! Tracks the units that shards have not yet committed and the keys that they use, so that the scheduler can
//! send a dependent unit to the same shard.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::BuildHasherDefault;

use super::ShardId;
use crate::common::key_hash::{AlreadyHashed, KeyHash, KeyMap, spread};
use crate::transport::channel::key_uses::KeyUse;
use crate::transport::delivery::ChunkId;

/// At least this many keys are recorded before the free ones are removed.
const KEYS_MIN: usize = 4096;

/// The units that each shard has, and the keys that they use.
///
/// A shard mostly finishes units in the order in which it got them. A key is therefore recorded with the
/// number of its last unit, and is free once the shard has finished that unit and all before it. This saves
/// removing each key of each row.
#[derive(Debug)]
pub(super) struct InFlight {
    shards: Vec<Shard>,
    /// Keyed by half of the key hash, to save memory. Two keys that share that half merely stay in order too.
    rows: HashMap<u64, RowsInFlight, BuildHasherDefault<AlreadyHashed>>,
    /// By the key of a parent: the shards in which rows begin or cease to refer to it, and the last unit of each.
    children: KeyMap<Vec<(ShardId, u64)>>,
    /// When more keys than this are recorded, the free ones are removed.
    keys_max: usize,
}

/// What a shard has.
#[derive(Debug, Clone, Default)]
struct Shard {
    /// The shard has finished all units up to this number (inclusive).
    done: u64,
    /// The sequence number and row count of each later unit, in the order in which the shard got them.
    units: VecDeque<(u64, u32)>,
    /// The total number of rows in those units.
    rows: u64,
    /// How many of them are chunks.
    chunks: u32,
    /// The units that it has finished out of turn, because it sorts each batch into the order of pulling.
    early: HashSet<u64>,
}

impl Shard {
    /// Whether the unit with this number, or an earlier one, is unfinished.
    fn has(&self, unit: u64) -> bool {
        self.done < unit
    }

    /// Removes the first unit if `is_done` accepts it. Returns whether it did.
    fn pop_if(&mut self, is_done: impl FnOnce(&mut HashSet<u64>, u64) -> bool) -> bool {
        let Some((sequence, rows)) = self.units.front().copied() else { return false };
        let pops = is_done(&mut self.early, sequence);
        if pops {
            self.units.pop_front();
            self.rows -= u64::from(rows);
            self.chunks -= u32::from(ChunkId::of_sequence(sequence).is_some());
            self.done += 1;
        }
        pops
    }
}

/// The rows with a key, which are all in one shard.
#[derive(Debug, Clone, Copy)]
struct RowsInFlight {
    shard: ShardId,
    /// The last unit with one of them.
    last: u64,
    /// The last unit that inserts or deletes such a row, or 0 if there is none.
    last_change: u64,
}

impl InFlight {
    pub fn new(shards: u16) -> InFlight {
        InFlight {
            shards: vec![Shard::default(); usize::from(shards)],
            rows: HashMap::default(),
            children: KeyMap::default(),
            keys_max: KEYS_MIN,
        }
    }

    /// Notes that the shard gets a unit. Returns the unit's number in that shard, counted from 1.
    pub fn give(&mut self, shard: ShardId, sequence: u64, rows: usize) -> u64 {
        let shard = &mut self.shards[usize::from(shard.0)];
        let rows = rows as u32;
        shard.rows += u64::from(rows);
        shard.chunks += u32::from(ChunkId::of_sequence(sequence).is_some());
        shard.units.push_back((sequence, rows));
        shard.done + shard.units.len() as u64
    }

    /// Notes that the shard has finished the units with these sequence numbers. Returns true if units that it
    /// finished out of turn are now released too, so that more keys are free than these units used.
    pub fn done(&mut self, shard: ShardId, sequences: impl Iterator<Item = u64>) -> bool {
        let shard = &mut self.shards[usize::from(shard.0)];
        for sequence in sequences {
            if !shard.pop_if(|_, first| first == sequence) {
                let is_new = shard.early.insert(sequence);
                assert!(is_new, "acknowledged by the shard that it was given to, once");
            }
        }
        let before = shard.done;
        while !shard.early.is_empty() && shard.pop_if(|early, first| early.remove(&first)) {}
        shard.done > before
    }

    /// Whether no shard has anything.
    pub fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| shard.units.is_empty())
    }

    /// Number of shards that have something.
    pub fn busy(&self) -> usize {
        self.shards.iter().filter(|shard| !shard.units.is_empty()).count()
    }

    /// Whether each shard has so many rows, or more.
    pub fn all_have(&self, rows: u64) -> bool {
        self.shards.iter().all(|shard| shard.rows >= rows)
    }

    /// The shard with the fewest chunks, and then the fewest units, so that changes do not needlessly wait
    /// for a chunk.
    pub fn least_busy(&self) -> ShardId {
        let busy = self.shards.iter().map(|shard| (shard.chunks, shard.units.len())).zip(0..);
        ShardId(busy.min().map_or(0, |(_, shard)| shard))
    }

    /// Notes a use of a key by a unit that was given to the shard.
    pub fn note(&mut self, key: KeyHash, of: KeyUse, shard: ShardId, unit: u64) {
        if of == KeyUse::Refers {
            let shards = self.children.entry(key).or_default();
            match shards.iter_mut().find(|(there, _)| *there == shard) {
                Some((_, last)) => *last = unit,
                None => shards.push((shard, unit)),
            }
            return;
        }
        let last_change = if of == KeyUse::Changes { unit } else { 0 };
        match self.rows.entry(spread(key)) {
            Entry::Vacant(free) => {
                free.insert(RowsInFlight { shard, last: unit, last_change });
            }
            Entry::Occupied(mut there) => {
                let there = there.get_mut();
                let has = self.shards[usize::from(there.shard.0)].has(there.last);
                debug_assert!(
                    !has || there.shard == shard,
                    "rows with a key are in flight in one shard only"
                );
                let before = if has { there.last_change } else { 0 };
                *there = RowsInFlight { shard, last: unit, last_change: before.max(last_change) };
            }
        }
    }

    /// The shard with rows that this use of the key must stay in order with.
    pub fn rows(&self, key: KeyHash, of: KeyUse) -> Option<ShardId> {
        let there = self.rows.get(&spread(key))?;
        let last = if of == KeyUse::Refers { there.last_change } else { there.last };
        self.has(there.shard, last).then_some(there.shard)
    }

    /// The shards with unfinished changes of references to the parent row with this key.
    pub fn children(&self, key: KeyHash) -> impl Iterator<Item = ShardId> {
        let noted = self.children.get(&key).into_iter().flatten();
        noted.filter(|(shard, last)| self.has(*shard, *last)).map(|(shard, _)| *shard)
    }

    /// Whether finishing a unit with this use of the key has freed it, either entirely or for the children of
    /// its row.
    pub fn is_freed(&self, key: KeyHash, of: KeyUse) -> bool {
        if of == KeyUse::Refers {
            return self.children.get(&key).is_none_or(|noted| noted.len() > self.children(key).count());
        }
        self.rows(key, KeyUse::Holds).is_none()
            || (of == KeyUse::Changes && self.rows(key, KeyUse::Refers).is_none())
    }

    /// Removes the free keys whenever the number of recorded keys has doubled.
    pub fn tidy(&mut self) {
        if self.rows.len() + self.children.len() <= self.keys_max {
            return;
        }
        let has = |shard: ShardId, last: u64| self.shards[usize::from(shard.0)].has(last);
        self.rows.retain(|_, there| has(there.shard, there.last));
        self.children.retain(|_, shards| {
            shards.retain(|(shard, last)| has(*shard, *last));
            !shards.is_empty()
        });
        self.keys_max = (2 * (self.rows.len() + self.children.len())).max(KEYS_MIN);
    }

    fn has(&self, shard: ShardId, unit: u64) -> bool {
        self.shards[usize::from(shard.0)].has(unit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This happens when a shard retries a failed batch one unit at a time, in the order of pulling.
    #[test]
    fn a_key_is_held_until_its_own_unit_is_done_whatever_the_order() {
        let (shard, [late, early]) = (ShardId(1), [KeyHash(1), KeyHash(2)]);
        let mut in_flight = InFlight::new(2);
        for (key, sequence) in [(late, 20), (early, 5)] {
            let number = in_flight.give(shard, sequence, 1);
            in_flight.note(key, KeyUse::Holds, shard, number);
        }
        assert!(!in_flight.done(shard, [5].into_iter()));
        assert_eq!(in_flight.rows(late, KeyUse::Holds), Some(shard));
        assert!(in_flight.done(shard, [20].into_iter()), "more is free than what that unit used");
        assert_eq!([late, early].map(|key| in_flight.rows(key, KeyUse::Holds)), [None, None]);
        assert!(in_flight.is_empty());
    }
}
