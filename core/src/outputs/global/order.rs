//! Decides in which order the members' transactions enter the log.
//!
//! Each member has a cursor, and a queue of the entries that were read beyond it. Of the entries that are ready, the one
//! with the earliest commit time goes first, but no decision depends on that time for its correctness.
//!
//! - A local transaction is written at once. An `XA PREPARE` or `XA ROLLBACK` is passed.
//! - Barrier k is passed once every cursor has reached barrier k − 1, unless a promotion lost that barrier.
//! - At an `XA COMMIT`, let j be the member's next barrier. Every `XA PREPARE` of the transaction came before the first
//!   commit, so before round j ended, so before every barrier j + 1. The branches are therefore all known once each
//!   member has been read up to barrier j + 1. They are written together, when each is decided and the cursors have
//!   passed their `XA PREPARE`. A branch holds its row locks until its commit, so nothing that it overtakes writes
//!   its rows.
//!
//! The queues are limited. If the next barrier or decision lies beyond a full queue, the members are *scouted*: they are
//! read on, but only barriers and the branches of known transactions are noted. That part is read again later.
//!
//! | Module | Contents |
//! |---|---|
//! | `lane` | One member's cursor and queue. |
//! | `branches` | The XA branches that are not written yet. |

mod branches;
mod lane;

use std::sync::Arc;

use smallvec::{SmallVec, smallvec};

use super::checkpoint::MemberProgress;
use crate::capture::pipeline::member::{BarrierRound, GlobalXid, MemberEvent};
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::Transaction;
use branches::{BranchDecision, OpenBranches};
use lane::{LaneStage, MemberLane, Queued};

/// How much each member's queue may hold.
#[derive(Debug, Clone, Copy)]
pub struct QueueLimits {
    /// While the log advances, a queue is filled up to this many entries.
    pub entries_usual: usize,
    pub entries_max: usize,
    pub bytes_max: usize,
}

impl QueueLimits {
    /// Limits that keep all queues together at about 150 MiB.
    pub fn shared_by(members: usize) -> QueueLimits {
        let members = members.max(1);
        QueueLimits {
            entries_usual: 256,
            entries_max: (300_000 / members).max(256),
            bytes_max: (96 << 20) / members,
        }
    }
}

/// A member's next transaction.
#[derive(Debug, Clone)]
pub struct MemberEntry {
    pub scn: Scn,
    pub time: Micros,
    /// `None` if it does not concern the log, as a heartbeat or the barrier of another global instance.
    pub event: Option<MemberEvent>,
    /// The frame of a commit, unless the transaction has several parts.
    pub frame: Option<Arc<Transaction>>,
    /// The memory that the frame uses.
    pub bytes: usize,
}

/// A commit at one member.
#[derive(Debug, Clone)]
pub struct MergeSource {
    /// The member's index.
    pub member: usize,
    pub scn: Scn,
    /// The SCN of the member's previous entry.
    pub after: Scn,
    pub time: Micros,
    /// If it is `None`, the transaction must be read again.
    pub frame: Option<Arc<Transaction>>,
}

/// The commits that form one transaction of the log.
#[derive(Debug, Clone)]
pub struct MergeGroup {
    /// The first is the one at its member's cursor.
    pub sources: SmallVec<[MergeSource; 2]>,
    pub xid: Option<GlobalXid>,
    /// Another branch of the XA transaction was rolled back.
    pub has_rollback: bool,
}

impl MergeGroup {
    pub fn members(&self) -> impl Iterator<Item = usize> {
        self.sources.iter().map(|source| source.member)
    }
}

#[derive(Debug)]
pub enum MergeStep {
    /// Write these commits, then call [`MergeOrder::written`]. Or else call [`MergeOrder::hold`].
    Write(MergeGroup),
    /// A member's cursor has passed this barrier.
    Barrier { member: usize, round: BarrierRound },
    /// Nothing is ready. See [`MergeOrder::waits`].
    Idle,
}

/// Why a member's cursor cannot move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergeWait {
    /// The barrier of this round has not been read from `member`.
    Barrier { member: usize, round: BarrierRound, xid: Option<GlobalXid> },
    /// A branch at `member` is neither committed nor rolled back.
    Decision { member: usize, xid: GlobalXid },
    /// The cursor of `member` must move first.
    Cursor { member: usize, xid: Option<GlobalXid> },
}

impl MergeWait {
    pub fn member(&self) -> usize {
        let (MergeWait::Barrier { member, .. }
        | MergeWait::Decision { member, .. }
        | MergeWait::Cursor { member, .. }) = self;
        *member
    }

    /// The XA transaction that waits.
    pub fn xid(&self) -> Option<&GlobalXid> {
        match self {
            MergeWait::Barrier { xid, .. } | MergeWait::Cursor { xid, .. } => xid.as_ref(),
            MergeWait::Decision { xid, .. } => Some(xid),
        }
    }

    /// Whether reading more of its member can end the wait.
    pub fn needs_reading(&self) -> bool {
        !matches!(self, MergeWait::Cursor { .. })
    }
}

/// The result of [`MergeOrder::look_further`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookahead {
    /// Wait until a member has more.
    Unchanged,
    /// Read on.
    Widened,
    /// Move each member's reader back to [`MergeOrder::read_to`].
    Rewound,
}

#[derive(Debug)]
pub struct MergeOrder {
    lanes: Vec<MemberLane>,
    branches: OpenBranches,
    limits: QueueLimits,
    is_scouting: bool,
    is_idle: bool,
    /// The member whose next XA commit is written without the branches that it waits for.
    forced: Option<usize>,
}

impl MergeOrder {
    /// Members are known by their index in `members`. Those that are not in `progress` must be [admitted](Self::admit).
    pub fn new(members: &[String], progress: &[MemberProgress], limits: QueueLimits) -> MergeOrder {
        let (mut lanes, mut branches) = (Vec::new(), OpenBranches::default());
        for (member, name) in members.iter().enumerate() {
            let known = progress.iter().find(|progress| progress.name == *name);
            for branch in known.into_iter().flat_map(|known| &known.open) {
                branches.prepare(member, branch.clone(), Scn::ZERO, BarrierRound(0));
            }
            lanes.push(known.map_or_else(|| MemberLane::new(name.clone()), MemberLane::restore));
        }
        MergeOrder { lanes, branches, limits, is_scouting: false, is_idle: false, forced: None }
    }

    /// Lets a new member join at its first barrier of this round or a later one. It is read from `after` (exclusive).
    pub fn admit(&mut self, member: usize, round: BarrierRound, after: Scn) {
        self.lanes[member].admit(round, after);
    }

    /// Whether the log has the member's changes from its cursor on.
    pub fn is_joined(&self, member: usize) -> bool {
        self.lanes[member].stage == LaneStage::Joined
    }

    /// Whether the log has everything that any member committed before this round.
    pub fn has_passed(&self, round: BarrierRound) -> bool {
        self.lanes.iter().all(|lane| lane.stage == LaneStage::Joined && lane.passed >= round)
    }

    /// The SCN of the member's last entry that is dealt with.
    pub fn cursor(&self, member: usize) -> Scn {
        self.lanes[member].cursor
    }

    /// The last barrier that the member's cursor has passed.
    pub fn passed(&self, member: usize) -> BarrierRound {
        self.lanes[member].passed
    }

    /// The next entry to [push](Self::push) is the member's first one after this SCN.
    pub fn read_to(&self, member: usize) -> Scn {
        self.lanes[member].read.0
    }

    /// Whether the member's next entry is wanted now.
    pub fn wants_more(&self, member: usize) -> bool {
        let lane = &self.lanes[member];
        match (lane.stage, self.is_scouting) {
            (LaneStage::Pending, _) => false,
            (_, true) => self.is_idle && (self.is_awaited(member) || lane.is_empty() && !lane.is_scouted()),
            (_, false) => {
                !lane.is_full(&self.limits) && (self.is_idle || lane.len() < self.limits.entries_usual)
            }
        }
    }

    fn is_awaited(&self, member: usize) -> bool {
        self.waits().any(|(_, wait)| wait.needs_reading() && wait.member() == member)
    }

    /// Accepts the member's next entry.
    pub fn push(&mut self, member: usize, entry: MemberEntry) {
        let (MemberEntry { scn, time, event, frame, bytes }, is_scouting) = (entry, self.is_scouting);
        let lane = &mut self.lanes[member];
        let (after, round) = (std::mem::replace(&mut lane.read.0, scn), lane.read.1);
        let source = MergeSource { member, scn, after, time, frame: frame.filter(|_| !is_scouting) };
        let queued = match event {
            // A new merger writes each row again without raising its round.
            Some(MemberEvent::Barrier(_, next)) if next > round => lane.note_barrier(next, is_scouting),
            _ if lane.first_barrier.is_none() => return lane.pass_before_joining(is_scouting),
            None | Some(MemberEvent::Barrier(..)) => Queued::Nothing,
            Some(MemberEvent::Local) if lane.has_written(scn) => Queued::Nothing,
            Some(MemberEvent::Local) => Queued::Local(source),
            Some(
                MemberEvent::Prepare(branch) | MemberEvent::Commit(branch) | MemberEvent::Rollback(branch),
            ) if is_scouting && !self.branches.knows(&branch.xid) => {
                return;
            }
            Some(MemberEvent::Prepare(branch)) => {
                self.branches.prepare(member, branch, scn, round);
                Queued::Nothing
            }
            Some(MemberEvent::Commit(branch)) if lane.has_written(scn) => {
                self.branches.forget(member, &branch);
                Queued::Nothing
            }
            Some(MemberEvent::Commit(branch)) => {
                let xid = branch.xid.clone();
                self.branches.commit(branch, source, (lane.first_barrier.unwrap_or_default(), round));
                Queued::Commit(xid)
            }
            Some(MemberEvent::Rollback(branch)) => {
                self.branches.roll_back(member, &branch, scn);
                Queued::Rollback(branch.xid)
            }
        };
        if !is_scouting {
            lane.enqueue(time, bytes, queued);
        }
    }

    /// Moves the cursors up to the next thing that the caller must do or know.
    pub fn step(&mut self) -> MergeStep {
        loop {
            self.lanes.iter_mut().for_each(|lane| lane.wait = None);
            let mut has_moved = false;
            while !has_moved && let Some(member) = self.earliest() {
                match self.advance(member) {
                    Ok(Some(step)) => {
                        self.is_idle = false;
                        return step;
                    }
                    Ok(None) => has_moved = true,
                    Err(wait) => self.lanes[member].wait = Some(wait),
                }
            }
            if !has_moved {
                self.is_idle = true;
                return MergeStep::Idle;
            }
        }
    }

    fn earliest(&self) -> Option<usize> {
        let ready = self.lanes.iter().enumerate().filter(|(_, lane)| lane.wait.is_none() && !lane.is_held);
        ready.filter_map(|(member, lane)| Some((lane.head()?.time, member))).min().map(|(_, member)| member)
    }

    /// Handles the entry at the member's cursor. `None` means that it was passed.
    fn advance(&mut self, member: usize) -> Result<Option<MergeStep>, MergeWait> {
        let lane = &self.lanes[member];
        let head = lane.head().expect("only a member with entries is chosen");
        let step = match &head.what {
            Queued::Local(source) => {
                let group = MergeGroup { sources: smallvec![source.clone()], xid: None, has_rollback: false };
                return Ok(Some(MergeStep::Write(group)));
            }
            Queued::Commit(xid) if !lane.has_written(head.scn) => {
                return self.group(member, head.scn, xid).map(|group| Some(MergeStep::Write(group)));
            }
            Queued::Barrier(round) => {
                self.require_reached(round.previous())?;
                Some(MergeStep::Barrier { member, round: *round })
            }
            Queued::Rollback(xid) => {
                self.branches.pass_rollback(member, xid, head.scn);
                None
            }
            Queued::Commit(_) | Queued::Nothing => None,
        };
        self.lanes[member].pop();
        Ok(step)
    }

    fn admitted(&self) -> impl Iterator<Item = (usize, &MemberLane)> {
        self.lanes.iter().enumerate().filter(|(_, lane)| lane.stage != LaneStage::Pending)
    }

    fn require_reached(&self, round: BarrierRound) -> Result<(), MergeWait> {
        let mut wait = None;
        for (member, lane) in self.admitted().filter(|(_, lane)| lane.passed < round) {
            match lane.next_barrier() {
                None => return Err(MergeWait::Barrier { member, round, xid: None }),
                Some(next) if next > round || next == round && lane.is_at_barrier() => {}
                Some(_) => wait = Some(MergeWait::Cursor { member, xid: None }),
            }
        }
        wait.map_or(Ok(()), Err)
    }

    /// Finds the committed branches of the XA transaction whose commit is at this member's cursor.
    fn group(&self, first: usize, scn: Scn, xid: &GlobalXid) -> Result<MergeGroup, MergeWait> {
        let (is_forced, own) = (self.forced == Some(first), &self.lanes[first]);
        let horizon = own.next_barrier().unwrap_or(own.read.1.next()).next();
        if !is_forced && let Some((member, _)) = self.admitted().find(|(_, lane)| lane.read.1 < horizon) {
            return Err(MergeWait::Barrier { member, round: horizon, xid: Some(xid.clone()) });
        }
        let has_rollback = self.branches.was_rolled_back(xid);
        let (mut group, mut wait) =
            (MergeGroup { sources: SmallVec::new(), xid: Some(xid.clone()), has_rollback }, None);
        for branch in self.branches.before(xid, horizon) {
            let member = branch.member;
            match &branch.decision {
                None if is_forced => {}
                None => return Err(MergeWait::Decision { member, xid: xid.clone() }),
                Some(BranchDecision::Rollback(_)) => group.has_rollback = true,
                Some(BranchDecision::Commit(source)) if (member, source.scn) == (first, scn) => {
                    group.sources.insert(0, source.clone());
                }
                Some(BranchDecision::Commit(_)) if branch.prepared_at > self.lanes[member].cursor => {
                    wait = Some(MergeWait::Cursor { member, xid: Some(xid.clone()) });
                }
                Some(BranchDecision::Commit(source)) => group.sources.push(source.clone()),
            }
        }
        wait.filter(|_| !is_forced).map_or(Ok(group), Err)
    }

    /// Records that the group of the last step is in the log, or needs no place in it.
    pub fn written(&mut self, group: &MergeGroup) {
        if let Some(xid) = &group.xid {
            self.branches.remove_written(xid, &group.sources);
        }
        let Some((first, others)) = group.sources.split_first() else { return };
        self.forced.take_if(|member| *member == first.member);
        for source in others {
            self.lanes[source.member].ahead.insert(source.scn);
        }
        let lane = &mut self.lanes[first.member];
        lane.written_to = lane.written_to.max(first.scn);
        lane.pop();
    }

    /// Stops the member's cursor, because its next transaction cannot be written.
    pub fn hold(&mut self, member: usize) {
        self.lanes[member].is_held = true;
    }

    /// Tries the transactions of held members again.
    pub fn release_holds(&mut self) {
        self.lanes.iter_mut().for_each(|lane| lane.is_held = false);
    }

    /// After an idle step, each member whose cursor waits, with the cause.
    pub fn waits(&self) -> impl Iterator<Item = (usize, &MergeWait)> {
        self.lanes.iter().enumerate().filter_map(|(member, lane)| Some((member, lane.wait.as_ref()?)))
    }

    /// The wait that the others follow from. If it is for a cursor, and no member is held, the waits are circular.
    pub fn main_wait(&self) -> Option<(usize, &MergeWait)> {
        let is_decision = |wait: &MergeWait| matches!(wait, MergeWait::Decision { .. });
        self.waits().min_by_key(|(_, wait)| (!is_decision(wait), !wait.needs_reading(), wait.xid().is_none()))
    }

    /// Makes the XA commit at the member's cursor go ahead without the branches that it waits for. Those become
    /// transactions of their own.
    pub fn separate(&mut self, member: usize) {
        self.forced = Some(member);
    }

    /// Call it after an idle step, if no member has an entry that is wanted.
    pub fn look_further(&mut self) -> Lookahead {
        if !self.is_scouting {
            let is_stuck =
                |(member, lane): (usize, &MemberLane)| lane.is_full(&self.limits) && self.is_awaited(member);
            let is_needed = self.lanes.iter().enumerate().any(is_stuck);
            self.is_scouting = is_needed;
            return if is_needed { Lookahead::Widened } else { Lookahead::Unchanged };
        }
        if !self.lanes.iter().any(|lane| lane.is_empty() && lane.is_scouted()) {
            return Lookahead::Unchanged;
        }
        self.is_scouting = false;
        self.lanes.iter_mut().for_each(MemberLane::rewind);
        self.branches.rewind(|member| self.lanes[member].read.0);
        Lookahead::Rewound
    }

    /// Forgets the member's written commits that reading has not found again, because the member has lost them.
    pub fn forget_lost(&mut self, member: usize) {
        self.lanes[member].forget_lost();
    }

    /// The state of the joined members, for a checkpoint.
    pub fn progress(&self) -> Vec<MemberProgress> {
        let mut all: Vec<MemberProgress> = self.lanes.iter().map(MemberLane::progress).collect();
        for (member, branch) in self.branches.open(|member| self.lanes[member].cursor) {
            all[member].open.push(branch);
        }
        let joined = all.into_iter().zip(&self.lanes).filter(|(_, lane)| lane.stage == LaneStage::Joined);
        joined.map(|(progress, _)| progress).collect()
    }
}
