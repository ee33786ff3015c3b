//! The XA branches that were read, and are neither written nor rolled back before their member's cursor.

use std::collections::VecDeque;

use hashbrown::{HashMap, HashSet};

use super::MergeSource;
use crate::capture::pipeline::member::{BarrierRound, GlobalXid, XaBranch};
use crate::common::scn::Scn;

/// This many rollbacks are remembered, to notice a transaction of which another branch commits.
const ROLLBACKS_KEPT: usize = 4096;

#[derive(Debug)]
pub(super) enum BranchDecision {
    Commit(MergeSource),
    Rollback(Scn),
}

impl BranchDecision {
    fn scn(&self) -> Scn {
        match self {
            BranchDecision::Commit(source) => source.scn,
            BranchDecision::Rollback(scn) => *scn,
        }
    }
}

#[derive(Debug)]
pub(super) struct OpenBranch {
    pub member: usize,
    qualifier: u64,
    pub prepared_at: Scn,
    /// The last barrier before its `XA PREPARE`.
    round: BarrierRound,
    pub decision: Option<BranchDecision>,
}

impl OpenBranch {
    fn is_undecided(&self, member: usize, qualifier: u64) -> bool {
        self.member == member && self.qualifier == qualifier && self.decision.is_none()
    }

    fn is_decided_at(&self, member: usize, scn: Scn) -> bool {
        self.member == member && self.decision.as_ref().is_some_and(|decision| decision.scn() == scn)
    }
}

#[derive(Debug, Default)]
pub(super) struct OpenBranches {
    /// The branches of each member are in the order of its binlog.
    all: HashMap<GlobalXid, Vec<OpenBranch>>,
    rolled_back: HashSet<GlobalXid>,
    /// The same transactions, oldest first.
    rollback_order: VecDeque<GlobalXid>,
}

impl OpenBranches {
    pub fn knows(&self, xid: &GlobalXid) -> bool {
        self.all.contains_key(xid)
    }

    pub fn was_rolled_back(&self, xid: &GlobalXid) -> bool {
        self.rolled_back.contains(xid)
    }

    /// Returns the branch. It is known already if a new primary has logged its `XA PREPARE` again.
    fn undecided(
        &mut self,
        member: usize,
        branch: XaBranch,
        prepared: (Scn, BarrierRound),
    ) -> &mut OpenBranch {
        let XaBranch { xid, qualifier } = branch;
        let known = self.all.entry(xid).or_insert_with(|| Vec::with_capacity(2));
        let index = known.iter().position(|one| one.is_undecided(member, qualifier)).unwrap_or(known.len());
        if index == known.len() {
            known.push(OpenBranch {
                member,
                qualifier,
                prepared_at: prepared.0,
                round: prepared.1,
                decision: None,
            });
        }
        &mut known[index]
    }

    pub fn prepare(&mut self, member: usize, branch: XaBranch, scn: Scn, round: BarrierRound) {
        self.undecided(member, branch, (scn, round));
    }

    /// A branch that was prepared before its member joined counts as prepared at `otherwise`.
    pub fn commit(&mut self, branch: XaBranch, source: MergeSource, otherwise: (Scn, BarrierRound)) {
        let member = source.member;
        self.undecided(member, branch, otherwise).decision = Some(BranchDecision::Commit(source));
    }

    pub fn roll_back(&mut self, member: usize, branch: &XaBranch, scn: Scn) {
        let mut known = self.all.get_mut(&branch.xid).into_iter().flatten();
        if let Some(open) = known.find(|one| one.is_undecided(member, branch.qualifier)) {
            open.decision = Some(BranchDecision::Rollback(scn));
        }
    }

    /// Forgets a branch whose commit an earlier merger has written.
    pub fn forget(&mut self, member: usize, branch: &XaBranch) {
        self.remove(&branch.xid, |one| one.is_undecided(member, branch.qualifier));
    }

    pub fn pass_rollback(&mut self, member: usize, xid: &GlobalXid, scn: Scn) {
        self.remove(xid, |one| one.is_decided_at(member, scn));
        if self.rolled_back.insert(xid.clone()) {
            self.rollback_order.push_back(xid.clone());
        }
        if self.rollback_order.len() > ROLLBACKS_KEPT
            && let Some(oldest) = self.rollback_order.pop_front()
        {
            self.rolled_back.remove(&oldest);
        }
    }

    pub fn remove_written(&mut self, xid: &GlobalXid, sources: &[MergeSource]) {
        self.remove(xid, |one| sources.iter().any(|source| one.is_decided_at(source.member, source.scn)));
    }

    fn remove(&mut self, xid: &GlobalXid, is_done: impl Fn(&OpenBranch) -> bool) {
        let Some(known) = self.all.get_mut(xid) else { return };
        known.retain(|one| !is_done(one));
        if known.is_empty() {
            self.all.remove(xid);
        }
    }

    /// The transaction's branches that were prepared before this barrier. If an application has used the id again, the
    /// branches that follow a commit of the same name are left out.
    pub fn before(&self, xid: &GlobalXid, horizon: BarrierRound) -> impl Iterator<Item = &OpenBranch> {
        let known = self.all.get(xid).map_or(&[][..], Vec::as_slice);
        let is_first = move |index: usize, branch: &OpenBranch| {
            !known[..index].iter().rev().any(|earlier| {
                (earlier.member, earlier.qualifier) == (branch.member, branch.qualifier)
                    && matches!(earlier.decision, Some(BranchDecision::Commit(_)))
            })
        };
        let wanted =
            known.iter().enumerate().filter(move |(index, one)| one.round < horizon && is_first(*index, one));
        wanted.map(|(_, branch)| branch)
    }

    /// Forgets everything after the given SCN of each member.
    pub fn rewind(&mut self, read_to: impl Fn(usize) -> Scn) {
        self.all.retain(|_, known| {
            known.retain(|one| one.prepared_at <= read_to(one.member));
            for one in known.iter_mut() {
                let read_to = read_to(one.member);
                one.decision.take_if(|decision| decision.scn() > read_to);
            }
            !known.is_empty()
        });
    }

    /// The branches that were prepared up to their member's cursor, with that member.
    pub fn open(&self, cursor: impl Fn(usize) -> Scn) -> impl Iterator<Item = (usize, XaBranch)> {
        let all = self.all.iter().flat_map(|(xid, known)| known.iter().map(move |one| (xid, one)));
        all.filter(move |(_, one)| one.prepared_at <= cursor(one.member))
            .map(|(xid, one)| (one.member, XaBranch { xid: xid.clone(), qualifier: one.qualifier }))
    }
}
