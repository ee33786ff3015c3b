//! Savepoints of a transaction that is being read.
//!
//! MariaDB takes what is rolled back out of its binlog, unless the transaction also did what cannot be, such as a write to
//! a table without transactions. Then it logs the rows, and `ROLLBACK TO` behind them.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// Most that are remembered, in 24 MiB. Their release is not logged, and frameworks set one for each row that they save.
const SAVEPOINTS_MAX: usize = 1 << 20;

/// A place between two events of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChunkOffset {
    pub chunk: u32,
    pub bytes: usize,
}

/// By the hashes of their names, the oldest first. Of two with one name the later counts.
#[derive(Debug, Default)]
pub(super) struct Savepoints(VecDeque<(u64, ChunkOffset)>);

impl Savepoints {
    pub fn set(&mut self, name: &str, at: ChunkOffset) {
        let name = hash(name);
        if self.0.back().is_some_and(|(last, _)| *last == name) {
            self.0.pop_back();
        } else if self.0.len() == SAVEPOINTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((name, at));
    }

    /// Where it was set; later ones are forgotten. None: it is not known.
    pub fn roll_back_to(&mut self, name: &str) -> Option<ChunkOffset> {
        let name = hash(name);
        let index = self.0.iter().rposition(|(known, _)| *known == name)?;
        self.0.truncate(index + 1);
        Some(self.0[index].1)
    }
}

fn hash(name: &str) -> u64 {
    xxh3_64(name.to_uppercase().as_bytes())
}

/// What was rolled back of chunks that had been handed out already. The ranges rise, and each ends where a chunk begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RolledBack(Vec<Range<ChunkOffset>>);

impl RolledBack {
    /// Everything from there on, of the `chunks` that there are so far.
    pub(super) fn add(&mut self, from: ChunkOffset, chunks: u32) {
        self.0.truncate(self.0.partition_point(|earlier| earlier.start < from));
        self.0.push(from..ChunkOffset { chunk: chunks, bytes: 0 });
    }

    /// What counts of the chunk with this index.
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
        assert_eq!(savepoints.roll_back_to("éTAPE"), Some(at(9)));
        assert_eq!(savepoints.roll_back_to("s0"), None);
        assert_eq!(savepoints.roll_back_to("s1"), Some(at(1)));
        assert_eq!(savepoints.roll_back_to("s2"), None);
    }
}
