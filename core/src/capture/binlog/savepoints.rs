//! Tracks the savepoints of a transaction that is being read, so that rolled-back rows can be dropped.
//!
//! MariaDB normally removes rolled-back rows from its binlog. It cannot do so if the transaction also did
//! something irreversible, such as a write to a non-transactional table. It then logs the rows, followed by
//! `ROLLBACK TO`.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use hashbrown::HashMap;
use xxhash_rust::xxh3::xxh3_64;

/// The maximum number of savepoints that are remembered, which takes about 70 MiB. Their release is not
/// logged, and some frameworks set one for each row that they save.
const SAVEPOINTS_MAX: usize = 1 << 20;

/// A place between two events of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChunkOffset {
    pub chunk: u32,
    pub bytes: usize,
}

/// A place that a transaction can roll back to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Savepoint {
    pub at: ChunkOffset,
    /// An earlier place has the same name. A new savepoint usually replaces the old one, but one that a trigger or
    /// function sets ends with that call, and the binlog does not show the difference.
    pub is_ambiguous: bool,
}

/// Savepoints by the hashes of their names. Of two with one name the later counts.
#[derive(Debug, Default)]
pub(super) struct Savepoints {
    /// The oldest first.
    all: VecDeque<(u64, Savepoint)>,
    /// How many of them have each name.
    counts: HashMap<u64, u32>,
}

impl Savepoints {
    pub fn set(&mut self, name: &str, at: ChunkOffset) {
        let name = hash(name);
        if let Some((_, last)) = self.all.back_mut().filter(|(last, _)| *last == name) {
            *last = Savepoint { at, is_ambiguous: last.is_ambiguous || last.at != at };
            return;
        }
        if self.all.len() == SAVEPOINTS_MAX {
            self.all.pop_front().into_iter().for_each(|(oldest, _)| forget(&mut self.counts, oldest));
        }
        let count = self.counts.entry(name).or_default();
        *count += 1;
        self.all.push_back((name, Savepoint { at, is_ambiguous: *count > 1 }));
    }

    /// Returns the latest savepoint of this name, if there is one, and forgets those after it.
    pub fn roll_back_to(&mut self, name: &str) -> Option<Savepoint> {
        let name = hash(name);
        let index = self.all.iter().rposition(|(known, _)| *known == name)?;
        self.all.drain(index + 1..).for_each(|(later, _)| forget(&mut self.counts, later));
        Some(self.all[index].1)
    }
}

fn forget(counts: &mut HashMap<u64, u32>, name: u64) {
    match counts.get_mut(&name) {
        Some(count) if *count > 1 => *count -= 1,
        _ => _ = counts.remove(&name),
    }
}

fn hash(name: &str) -> u64 {
    xxh3_64(name.to_uppercase().as_bytes())
}

/// The rolled-back ranges of chunks that were already emitted. The ranges are ascending, and each ends at the
/// start of a chunk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RolledBack(Vec<Range<ChunkOffset>>);

impl RolledBack {
    /// Marks everything from `from` to the end of the `chunks` so far as rolled back.
    pub(super) fn add(&mut self, from: ChunkOffset, chunks: u32) {
        self.0.truncate(self.0.partition_point(|earlier| earlier.start < from));
        self.0.push(from..ChunkOffset { chunk: chunks, bytes: 0 });
    }

    /// The part of this chunk that was not rolled back.
    pub fn rest_of(&self, chunk: u32, mut events: Bytes) -> Bytes {
        let next = self.0.partition_point(|range| range.end.chunk <= chunk);
        if let Some(Range { start, .. }) = self.0.get(next).filter(|range| range.start.chunk <= chunk) {
            events.truncate(if start.chunk == chunk { start.bytes } else { 0 });
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(bytes: usize) -> ChunkOffset {
        ChunkOffset { chunk: 0, bytes }
    }

    #[test]
    fn only_the_oldest_is_forgotten_and_a_name_that_is_set_again_and_again_takes_no_room() {
        let mut savepoints = Savepoints::default();
        (0..SAVEPOINTS_MAX).for_each(|number| savepoints.set(&format!("s{number}"), at(number)));
        (0..10).for_each(|bytes| savepoints.set("Étape", at(bytes)));
        assert_eq!(savepoints.roll_back_to("éTAPE"), Some(Savepoint { at: at(9), is_ambiguous: true }));
        assert_eq!(savepoints.roll_back_to("s0"), None);
        assert_eq!(savepoints.roll_back_to("s1"), Some(Savepoint { at: at(1), is_ambiguous: false }));
        assert_eq!(savepoints.roll_back_to("s2"), None);
    }
}
