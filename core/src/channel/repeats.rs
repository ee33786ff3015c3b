//! Finds the transactions that come a second time, under the SCNs of another epoch: see [`crate::mark::gtids`].

use std::collections::VecDeque;

use crate::mark::ScnRange;
use crate::mark::gtids::{AppliedGtids, PulledGtid};
use crate::scn::Scn;
use crate::transaction::TransactionHeader;

/// Of one life of a line.
#[derive(Debug)]
pub struct Repeats {
    /// What the marks said, and all that has arrived since: that is applied in its turn, or the life ends.
    arrived: AppliedGtids,
    /// The newest transaction that has arrived.
    newest: Scn,
    /// The last of each series in its epoch.
    last: Vec<PulledGtid>,
    /// Rising.
    repeats: Vec<ScnRange>,
    /// What the scheduler has, each with the sequence that the watermark has to come to.
    open: VecDeque<(u64, PulledGtid)>,
    /// What the marks said, and all that the watermark has passed since.
    passed: AppliedGtids,
}

impl Repeats {
    pub fn new(recovered: AppliedGtids) -> Repeats {
        Repeats {
            arrived: recovered.clone(),
            newest: Scn::ZERO,
            last: Vec::new(),
            repeats: Vec::new(),
            open: VecDeque::new(),
            passed: recovered,
        }
    }

    /// Takes what the pull brings, in its order.
    pub fn arrives(&mut self, header: &TransactionHeader) {
        let (scn, before) = (header.scn.transaction(), self.newest);
        if scn <= before {
            return;
        }
        self.newest = scn;
        let Some(gtid) = PulledGtid::of(header) else { return };
        if self.arrived.had_before(&gtid) {
            match self.repeats.last_mut().filter(|run| run.last == before) {
                Some(run) => run.last = scn,
                None => self.repeats.push(ScnRange::of(scn)),
            }
        }
        // Where numbers fall, one does not stand for those below it: a replica may be told to commit in any order.
        if self.follow(gtid).is_some_and(|last| last.number >= gtid.number) {
            self.arrived.forget_before(gtid.epoch + 1);
            self.passed.forget_before(gtid.epoch + 1);
        }
        self.arrived.add_up_to(&gtid);
    }

    /// Gives the one before it in its series and epoch.
    fn follow(&mut self, gtid: PulledGtid) -> Option<PulledGtid> {
        self.last.retain(|last| last.epoch == gtid.epoch);
        match self.last.iter_mut().find(|last| last.series == gtid.series) {
            Some(last) => Some(std::mem::replace(last, gtid)),
            None => {
                self.last.push(gtid);
                None
            }
        }
    }

    /// Whether the change, or the whole transaction, has arrived and had come before.
    pub fn contains(&self, scn: Scn) -> bool {
        let after = self.repeats.partition_point(|run| run.first <= scn);
        after > 0 && self.repeats[after - 1].covers(scn)
    }

    /// The scheduler has all of the transaction: it is passed once no unit before `sequence` is open.
    pub fn scheduled(&mut self, header: &TransactionHeader, sequence: u64) {
        let Some(gtid) = PulledGtid::of(header) else { return };
        // Any number without units may follow one that waits.
        let mut together = self.open.iter_mut().rev().take_while(|(at, _)| *at == sequence);
        match together.find(|(_, open)| (open.epoch, open.series) == (gtid.epoch, gtid.series)) {
            Some((_, open)) => {
                *open = PulledGtid { commit_time: open.commit_time.max(gtid.commit_time), ..gtid }
            }
            None => self.open.push_back((sequence, gtid)),
        }
    }

    /// All up to the watermark, behind which the unit `oldest_open` is the first.
    pub fn passed(&self, oldest_open: u64) -> AppliedGtids {
        let mut passed = self.passed.clone();
        self.open
            .iter()
            .take_while(|(at, _)| *at <= oldest_open)
            .for_each(|(_, gtid)| passed.add_up_to(gtid));
        passed
    }

    /// The same, and keeps no more of them than that.
    pub fn pass(&mut self, oldest_open: u64) -> AppliedGtids {
        self.passed = self.passed(oldest_open);
        self.open.drain(..self.open.partition_point(|(at, _)| *at <= oldest_open));
        self.passed.clone()
    }
}
