//! Computes a direction's watermark. Shards finish units in any order, so this remembers the order of pulling
//! and advances the watermark over the finished transactions at its front.

use std::collections::VecDeque;

use crate::capture::mark::gtids::AppliedGtids;
use crate::common::scn::Scn;
use crate::common::time::Micros;

/// How far a direction has come. Everything that its source committed up to `scn` (inclusive) is applied or
/// skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Watermark {
    pub scn: Scn,
    /// Source time of `scn`.
    pub time: Micros,
}

/// The progress of a direction, which every shard includes in its marks.
#[derive(Debug, Clone)]
pub struct AllApplied {
    pub watermark: Watermark,
    /// The GTIDs up to the watermark, and those that the marks had at the last recovery.
    pub gtids: AppliedGtids,
}

/// The order of pulling. Its memory is bounded by what is pulled and not yet below the watermark,
/// which the scheduler bounds in turn.
#[derive(Debug)]
pub struct WatermarkTracker {
    watermark: Watermark,
    /// What is not below the watermark yet, in the order of pulling. The first is never complete.
    open: VecDeque<Pulled>,
    next_sequence: u64,
    /// The upper limit for the watermark's time.
    latest: Micros,
}

/// A transaction, or a stretch of history without units.
#[derive(Debug)]
struct Pulled {
    scn: Scn,
    time: Micros,
    /// The sequence number of its first unit. The others follow consecutively.
    first: u64,
    units: u32,
    /// Units that are not applied yet.
    left: u32,
    bytes: u64,
}

impl WatermarkTracker {
    pub fn new(watermark: Watermark) -> WatermarkTracker {
        WatermarkTracker { watermark, open: VecDeque::new(), next_sequence: 0, latest: Micros(u64::MAX) }
    }

    /// Limits the watermark's time. Otherwise a source whose clock is ahead, or a session that sets its own
    /// time, would make the direction seem up to date until that time.
    pub fn no_later_than(&mut self, latest: Micros) {
        self.latest = latest;
    }

    /// Notes a transaction with this many units (at least one), and gives the sequence of the first.
    /// `bytes` come back from [`WatermarkTracker::applied`] with the last of the units.
    pub fn pulled(&mut self, scn: Scn, time: Micros, units: u32, bytes: u64) -> u64 {
        assert!(units > 0, "what has no units is skipped");
        let first = self.next_sequence;
        self.next_sequence += u64::from(units);
        self.open.push_back(Pulled { scn, time, first, units, left: units, bytes });
        first
    }

    /// Notes that the history up to `scn` holds nothing more to apply.
    pub fn passed(&mut self, scn: Scn, time: Micros) {
        match self.open.back_mut() {
            None => self.raise(scn, time),
            // Idle sources report every second: one entry stands for all of them.
            Some(last) if last.units == 0 => {
                last.scn = scn;
                last.time = last.time.max(time);
            }
            Some(_) => {
                let first = self.next_sequence;
                self.open.push_back(Pulled { scn, time, first, units: 0, left: 0, bytes: 0 });
            }
        }
    }

    /// Skips this many sequence numbers.
    pub fn leave_gap(&mut self, sequences: u64) {
        self.next_sequence += sequences;
    }

    pub fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// Notes that the unit is applied. Returns the bytes of its transaction if that is now complete, and
    /// otherwise 0.
    pub fn applied(&mut self, sequence: u64) -> u64 {
        let at = self.place_of(sequence);
        let pulled = &mut self.open[at];
        assert!(pulled.left > 0 && sequence < pulled.first + u64::from(pulled.units), "applied once");
        pulled.left -= 1;
        let freed = if pulled.left == 0 { pulled.bytes } else { 0 };
        while self.open.front().is_some_and(|pulled| pulled.left == 0) {
            let passed = self.open.pop_front().expect("just seen");
            self.raise(passed.scn, passed.time);
        }
        freed
    }

    /// The entry of the transaction with this unit.
    fn place_of(&self, sequence: u64) -> usize {
        // Usually each transaction has one unit, so the difference of the sequence numbers is the index.
        let guess = sequence.saturating_sub(self.oldest_open()) as usize;
        if self.open.get(guess).is_some_and(|pulled| pulled.first == sequence && pulled.units > 0) {
            return guess;
        }
        let after = self.open.partition_point(|pulled| pulled.first <= sequence);
        // An entry without units shares its `first` with the one that follows it.
        let found = self.open.range(..after).rposition(|pulled| pulled.units > 0);
        found.expect("only units that are above the watermark are applied")
    }

    pub fn watermark(&self) -> Watermark {
        self.watermark
    }

    /// Sequence of the oldest unit that is not below the watermark; the next one to be given where
    /// there is none.
    pub fn oldest_open(&self) -> u64 {
        self.open.front().map_or(self.next_sequence, |pulled| pulled.first)
    }

    fn raise(&mut self, scn: Scn, time: Micros) {
        self.watermark.scn = self.watermark.scn.max(scn);
        self.watermark.time = self.watermark.time.max(time).min(self.latest);
    }
}
