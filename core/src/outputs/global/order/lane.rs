//! One member's cursor, and the queue of the entries that were read beyond it.

use std::collections::{BTreeSet, VecDeque};

use super::{MergeSource, MergeWait, QueueLimits};
use crate::capture::pipeline::member::{BarrierRound, GlobalXid};
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::outputs::global::checkpoint::MemberProgress;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LaneStage {
    /// The member's first round is not known yet. It is not read, and nothing waits for it.
    Pending,
    /// Its cursor has not passed its first barrier.
    Joining,
    Joined,
}

#[derive(Debug)]
pub(super) enum Queued {
    Nothing,
    Local(MergeSource),
    Barrier(BarrierRound),
    Commit(GlobalXid),
    Rollback(GlobalXid),
}

#[derive(Debug)]
pub(super) struct LaneEntry {
    pub scn: Scn,
    pub time: Micros,
    bytes: usize,
    pub what: Queued,
}

#[derive(Debug)]
pub(super) struct MemberLane {
    name: String,
    pub stage: LaneStage,
    /// Where the member joined. It is `None` until that barrier is read, and zero after a restart.
    pub first_barrier: Option<Scn>,
    pub cursor: Scn,
    /// The last barrier up to the cursor.
    pub passed: BarrierRound,
    /// All commits up to this one are written. It is beyond the cursor only after a restart.
    pub written_to: Scn,
    /// The branches beyond the cursor that are written already.
    pub ahead: BTreeSet<Scn>,
    /// The last entry and the last barrier that were read.
    pub read: (Scn, BarrierRound),
    /// The same, without what was only scouted.
    queued: (Scn, BarrierRound),
    queue: VecDeque<LaneEntry>,
    bytes: usize,
    /// The barriers in the queue, followed by the first one that was scouted.
    barriers: VecDeque<BarrierRound>,
    pub is_held: bool,
    pub wait: Option<MergeWait>,
}

impl MemberLane {
    pub fn new(name: String) -> MemberLane {
        MemberLane {
            name,
            stage: LaneStage::Pending,
            first_barrier: None,
            cursor: Scn::ZERO,
            passed: BarrierRound(0),
            written_to: Scn::ZERO,
            ahead: BTreeSet::new(),
            read: Default::default(),
            queued: Default::default(),
            queue: VecDeque::new(),
            bytes: 0,
            barriers: VecDeque::new(),
            is_held: false,
            wait: None,
        }
    }

    pub fn restore(progress: &MemberProgress) -> MemberLane {
        let mut lane = MemberLane::new(progress.name.clone());
        lane.start_at(progress.cursor, progress.round);
        (lane.stage, lane.first_barrier) = (LaneStage::Joined, Some(Scn::ZERO));
        (lane.written_to, lane.ahead) = (progress.written_to, progress.ahead.clone());
        lane
    }

    pub fn admit(&mut self, round: BarrierRound, after: Scn) {
        if self.stage == LaneStage::Pending {
            self.start_at(after, round.previous());
            self.stage = LaneStage::Joining;
        }
    }

    fn start_at(&mut self, cursor: Scn, passed: BarrierRound) {
        (self.cursor, self.passed) = (cursor, passed);
        (self.read, self.queued) = ((cursor, passed), (cursor, passed));
    }

    /// Its open branches are left empty.
    pub fn progress(&self) -> MemberProgress {
        MemberProgress {
            name: self.name.clone(),
            cursor: self.cursor,
            round: self.passed,
            written_to: self.written_to,
            ahead: self.ahead.clone(),
            open: Vec::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn is_full(&self, limits: &QueueLimits) -> bool {
        self.queue.len() >= limits.entries_max || self.bytes > limits.bytes_max
    }

    /// Whether entries were read that are not in the queue.
    pub fn is_scouted(&self) -> bool {
        self.read.0 > self.queued.0
    }

    pub fn head(&self) -> Option<&LaneEntry> {
        self.queue.front()
    }

    pub fn is_at_barrier(&self) -> bool {
        self.head().is_some_and(|head| matches!(head.what, Queued::Barrier(_)))
    }

    pub fn next_barrier(&self) -> Option<BarrierRound> {
        self.barriers.front().copied()
    }

    pub fn has_written(&self, scn: Scn) -> bool {
        scn <= self.written_to || self.ahead.contains(&scn)
    }

    /// Notes that the entry which was read last is a barrier.
    pub fn note_barrier(&mut self, round: BarrierRound, is_scouting: bool) -> Queued {
        if !is_scouting || self.read.1 == self.queued.1 {
            self.barriers.push_back(round);
        }
        self.first_barrier.get_or_insert(self.read.0);
        self.read.1 = round;
        Queued::Barrier(round)
    }

    /// Leaves out the entry that was read last, because it precedes the member's first barrier.
    pub fn pass_before_joining(&mut self, is_scouting: bool) {
        if !is_scouting {
            (self.cursor, self.queued) = (self.read.0, self.read);
        }
    }

    /// Queues the entry that was read last.
    pub fn enqueue(&mut self, time: Micros, bytes: usize, what: Queued) {
        self.queue.push_back(LaneEntry { scn: self.read.0, time, bytes, what });
        (self.bytes, self.queued) = (self.bytes + bytes, self.read);
    }

    /// Moves the cursor past the first entry.
    pub fn pop(&mut self) {
        let Some(entry) = self.queue.pop_front() else { return };
        (self.cursor, self.bytes) = (entry.scn, self.bytes - entry.bytes);
        if self.ahead.remove(&entry.scn) {
            self.written_to = self.written_to.max(entry.scn);
        }
        if let Queued::Barrier(round) = entry.what {
            self.barriers.pop_front();
            (self.passed, self.stage) = (round, LaneStage::Joined);
        }
    }

    /// Forgets what was only scouted.
    pub fn rewind(&mut self) {
        let (scn, round) = self.queued;
        self.read = self.queued;
        self.barriers.retain(|barrier| *barrier <= round);
        self.first_barrier.take_if(|first| *first > scn);
    }

    pub fn forget_lost(&mut self) {
        let read_to = self.read.0;
        self.ahead.retain(|scn| *scn <= read_to);
        self.written_to = match self.written_to.min(read_to) {
            written_to if written_to > self.cursor => written_to,
            _ => Scn::ZERO,
        };
    }
}
