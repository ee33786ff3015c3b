//! Recognizes by their GTIDs the transactions that arrive a second time after a failover of the source, when
//! they have the SCNs of a new epoch. See [`crate::capture::mark::gtids`].

use std::collections::VecDeque;

use super::repeat_doubt::{RepeatCause, RepeatDoubt};
use crate::capture::mark::ScnRange;
use crate::capture::mark::gtids::{AppliedGtids, PulledGtid};
use crate::capture::mark::receipts::{Receipt, is_change};
use crate::common::scn::Scn;
use crate::common::transaction::TransactionHeader;

/// What is known of a transaction that arrives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RepeatVerdict {
    /// It has arrived before, and is not applied again.
    pub is_repeat: bool,
    /// Set if it may have arrived before.
    pub doubt: Option<RepeatDoubt>,
    /// It shows that an earlier change, which was taken for a new one, is probably a repeat.
    pub doubts_earlier: bool,
}

impl RepeatVerdict {
    /// Whether a change may be applied a second time, so that the tables must be compared.
    pub fn needs_comparison(&self) -> bool {
        self.doubt.is_some() || self.doubts_earlier
    }
}

/// Tracks the GTIDs of one queue of changes, from one recovery to the next.
#[derive(Debug)]
pub struct Repeats {
    /// The GTIDs from the marks, and all that have arrived since. Those are applied in turn, unless the queue
    /// recovers first.
    arrived: AppliedGtids,
    /// The newest transaction that has arrived.
    newest: Scn,
    /// The greatest number of each series in its epoch.
    last: Vec<PulledGtid>,
    /// The SCNs of the repeats, in ascending order.
    repeats: Vec<ScnRange>,
    /// The transactions in the scheduler, each with the sequence number that the watermark must reach to pass
    /// it.
    open: VecDeque<(u64, PulledGtid)>,
    /// The same transactions as receipts, also those without a GTID.
    open_receipts: VecDeque<(u64, Receipt)>,
    /// The epoch in which, since the last repeat, a change has arrived from a server that no earlier epoch
    /// knows.
    unknown_in: Option<u32>,
    /// The epoch in which GTID numbers decreased. Until it ends, `arrived` still recognizes the repeats of
    /// earlier epochs.
    fell_in: Option<u32>,
    /// The GTIDs from the marks, and all that the watermark has passed since.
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
            open_receipts: VecDeque::new(),
            unknown_in: None,
            fell_in: None,
            passed: recovered,
        }
    }

    /// Classifies each pulled transaction, in order. Only the first part of a large transaction gets a
    /// verdict.
    pub fn arrives(&mut self, header: &TransactionHeader) -> RepeatVerdict {
        let (scn, before) = (header.scn.transaction(), self.newest);
        if scn <= before {
            return RepeatVerdict::default();
        }
        self.newest = scn;
        let Some(gtid) = PulledGtid::of(header) else { return RepeatVerdict::default() };
        if let Some(epoch) = self.fell_in.take_if(|epoch| *epoch < gtid.epoch) {
            self.arrived.forget_before(epoch + 1);
        }
        let is_repeat = self.arrived.had_before(&gtid);
        let is_unknown = is_change(header) && !self.arrived.knows_series(&gtid);
        let cause = if is_repeat { None } else { self.cause_of_doubt(&gtid, is_unknown) };
        if is_repeat {
            match self.repeats.last_mut().filter(|run| run.last == before) {
                Some(run) => run.last = scn,
                None => self.repeats.push(ScnRange::of(scn)),
            }
        } else if is_unknown && cause.is_none() {
            self.unknown_in = Some(gtid.epoch);
        }
        // Whatever precedes an old transaction in the binlog is old too, even if no mark knows its server.
        let is_old = is_repeat || matches!(cause, Some(RepeatCause::LaterTime { .. }));
        let doubts_earlier = is_old && self.unknown_in.take() == Some(gtid.epoch);
        // If numbers decrease, a number no longer implies all lower ones. A replica may be configured to
        // commit in any order. This does not matter for a repeat, which has been applied.
        if self.follow(gtid) >= Some(gtid.number) && !is_repeat {
            self.fell_in = Some(gtid.epoch);
            self.passed.forget_before(gtid.epoch + 1);
        }
        self.arrived.add_in_turn(&gtid);
        let doubt = cause.map(|cause| RepeatDoubt { epoch: gtid.epoch, series: gtid.series, cause });
        RepeatVerdict { is_repeat, doubt, doubts_earlier }
    }

    /// For a transaction that is not known to be a repeat. `is_unknown`: it is a change of a server that no earlier epoch knows.
    fn cause_of_doubt(&self, gtid: &PulledGtid, is_unknown: bool) -> Option<RepeatCause> {
        if !self.arrived.may_have_had(gtid) {
            return (is_unknown && self.arrived.is_before_start(gtid)).then_some(RepeatCause::BeforeStart);
        }
        let last = self.arrived.last_change_before(gtid);
        Some(if self.arrived.had_number(gtid) {
            RepeatCause::LaterTime { last }
        } else {
            RepeatCause::Unrecorded { last }
        })
    }

    /// Treats the transaction that arrived last as a repeat, because an operator says that it is one.
    pub fn skip_last(&mut self) {
        self.repeats.push(ScnRange::of(self.newest));
    }

    /// Notes the GTID, and returns the greatest earlier number of its series in this epoch.
    fn follow(&mut self, gtid: PulledGtid) -> Option<u64> {
        self.last.retain(|last| last.epoch == gtid.epoch);
        match self.last.iter_mut().find(|last| last.series == gtid.series) {
            Some(last) => {
                let before = last.number;
                last.number = before.max(gtid.number);
                Some(before)
            }
            None => {
                self.last.push(gtid);
                None
            }
        }
    }

    /// Whether the change, or the whole transaction, has arrived as a repeat.
    pub fn contains(&self, scn: Scn) -> bool {
        let after = self.repeats.partition_point(|run| run.first <= scn);
        after > 0 && self.repeats[after - 1].covers(scn)
    }

    /// Notes that the scheduler has the whole transaction. The watermark passes it once all units before
    /// `sequence` are applied.
    pub fn scheduled(&mut self, header: &TransactionHeader, sequence: u64) {
        let receipt = Receipt::of(header);
        match self.open_receipts.back_mut() {
            Some((at, last)) if *at == sequence && receipt.replaces(last) => *last = receipt,
            _ => self.open_receipts.push_back((sequence, receipt)),
        }
        let Some(gtid) = PulledGtid::of(header) else { return };
        // Any number of transactions without units may follow a waiting one, so they share an entry.
        let mut together = self.open.iter_mut().rev().take_while(|(at, _)| *at == sequence);
        match together.find(|(_, open)| (open.epoch, open.series) == (gtid.epoch, gtid.series)) {
            Some((_, open)) => {
                open.commit_time = open.commit_time.max(gtid.commit_time);
                open.number = open.number.max(gtid.number);
                open.last_change = open.last_change.max(gtid.last_change);
            }
            None => self.open.push_back((sequence, gtid)),
        }
    }

    /// The GTIDs up to the watermark. `oldest_open` is the first unit after the watermark.
    pub fn passed(&self, oldest_open: u64) -> AppliedGtids {
        let mut passed = self.passed.clone();
        self.open
            .iter()
            .take_while(|(at, _)| *at <= oldest_open)
            .for_each(|(_, gtid)| passed.add_in_turn(gtid));
        let receipts = self.open_receipts.iter().take_while(|(at, _)| *at <= oldest_open);
        receipts.for_each(|(_, receipt)| passed.receipts.note(*receipt));
        passed
    }

    /// Like [`Repeats::passed`], and also drops the entries that the watermark has passed.
    pub fn pass(&mut self, oldest_open: u64) -> AppliedGtids {
        self.passed = self.passed(oldest_open);
        self.open.drain(..self.open.partition_point(|(at, _)| *at <= oldest_open));
        self.open_receipts.drain(..self.open_receipts.partition_point(|(at, _)| *at <= oldest_open));
        self.passed.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::catalog::CatalogId;
    use crate::common::gtid::Gtid;
    use crate::common::time::Micros;
    use crate::common::transaction::{Body, Part, Rows};

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Outcome {
        Applied,
        Skipped,
        InDoubt(RepeatCause),
        /// It is skipped, and what was applied before it is in doubt.
        DoubtsEarlier,
    }
    use Outcome::*;
    use RepeatCause::*;

    /// A change, given by its server, number and commit second.
    fn change(scn: Scn, (server_id, number, second): (u32, u64, u64)) -> TransactionHeader {
        TransactionHeader {
            scn,
            server_id,
            gtid: Some(Gtid::mariadb(0, server_id, number)),
            commit_time: Micros::from_secs(second),
            format: CatalogId(0),
            body: Body::Rows(Rows { part: Some(Part { index: 0, last: true }), ..Rows::default() }),
        }
    }

    /// What becomes of changes that arrive in this epoch. The watermark passes each at once.
    fn arrive(repeats: &mut Repeats, epoch: u32, changes: &[(u32, u64, u64)]) -> Vec<Outcome> {
        let outcome = |(one, position): (&(u32, u64, u64), u64)| {
            let header = change(Scn::of_transaction(epoch, 1, position), *one);
            let verdict = repeats.arrives(&header);
            assert_eq!(verdict.is_repeat, repeats.contains(header.scn));
            repeats.scheduled(&header, 0);
            repeats.pass(0);
            match verdict.doubt {
                Some(doubt) => InDoubt(doubt.cause),
                None if verdict.doubts_earlier => DoubtsEarlier,
                None if verdict.is_repeat => Skipped,
                None => Applied,
            }
        };
        changes.iter().zip(1..).map(outcome).collect()
    }

    /// A queue that has received transactions 11 to 14 of server 1.
    fn after_first_epoch() -> Repeats {
        let mut repeats = Repeats::new(AppliedGtids::default());
        assert_eq!(arrive(&mut repeats, 1, &[(1, 11, 5), (1, 12, 5), (1, 13, 5), (1, 14, 5)]), [Applied; 4]);
        repeats
    }

    /// The same queue after a recovery, when it knows only what the marks say.
    fn recovered(repeats: &Repeats) -> Repeats {
        Repeats::new(repeats.passed(0))
    }

    #[test]
    fn an_ordinary_promotion_raises_no_doubt_even_if_the_new_clock_is_behind() {
        let again = [(1, 13, 5), (1, 14, 5), (1, 15, 6), (2, 16, 2), (2, 17, 7)];
        assert_eq!(
            arrive(&mut after_first_epoch(), 2, &again),
            [Skipped, Skipped, Applied, Applied, Applied]
        );
        let mut repeats = Repeats::new(AppliedGtids::default());
        assert_eq!(arrive(&mut repeats, 1, &[(1, 11, 5), (1, 12, 900), (3, 13, 1)]), [Applied; 3]);
        assert_eq!(arrive(&mut repeats, 2, &[(2, 14, 840), (2, 15, 901), (2, 16, 1)]), [Applied; 3]);
    }

    /// The old primary crashed with heartbeats that no replica had, and became the primary again later.
    #[test]
    fn the_numbers_of_lost_heartbeats_may_be_used_again() {
        let mut repeats = after_first_epoch();
        let body = Body::Heartbeat { written: Micros::ZERO };
        let heartbeat = TransactionHeader { body, ..change(Scn::of_transaction(1, 1, 9), (1, 16, 6)) };
        repeats.arrives(&heartbeat);
        repeats.scheduled(&heartbeat, 0);
        for mut life in [recovered(&repeats), repeats] {
            assert_eq!(arrive(&mut life, 2, &[(2, 1, 7)]), [Applied]);
            assert_eq!(arrive(&mut life, 3, &[(1, 15, 8), (1, 16, 8)]), [Applied; 2]);
        }
    }

    #[test]
    fn repeats_are_skipped_in_whatever_order_the_replica_committed_them() {
        let again = [(1, 13, 5), (1, 11, 5), (1, 16, 5), (1, 15, 5), (1, 14, 5), (1, 12, 5)];
        let outcomes = arrive(&mut after_first_epoch(), 2, &again);
        assert_eq!(outcomes, [Skipped, Skipped, Applied, Applied, Skipped, Skipped]);
    }

    #[test]
    fn all_that_comes_again_of_an_epoch_whose_numbers_fell_is_in_doubt() {
        let mut repeats = Repeats::new(AppliedGtids::default());
        assert_eq!(arrive(&mut repeats, 1, &[(1, 12, 5), (1, 11, 5), (1, 14, 5)]), [Applied; 3]);
        let in_doubt = InDoubt(Unrecorded { last: 14 });
        for mut life in [recovered(&repeats), repeats] {
            let again = [(1, 12, 5), (1, 11, 5), (1, 14, 5), (1, 15, 5)];
            assert_eq!(arrive(&mut life, 2, &again), [in_doubt, in_doubt, in_doubt, Applied]);
        }
    }

    /// The replica logs its own times, or the number was given to another transaction.
    #[test]
    fn a_known_gtid_with_a_later_commit_time_is_in_doubt() {
        let outcomes = arrive(&mut after_first_epoch(), 2, &[(1, 13, 5), (1, 14, 6), (1, 15, 6)]);
        assert_eq!(outcomes, [Skipped, InDoubt(LaterTime { last: 14 }), Applied]);
    }

    /// Server 9 was the primary before the direction began.
    #[test]
    fn a_change_from_before_the_start_is_in_doubt_before_it_is_applied_if_its_time_shows_that() {
        let outcomes = |second| {
            arrive(&mut recovered(&after_first_epoch()), 2, &[(9, 10, second), (1, 11, 5), (1, 12, 5)])
        };
        assert_eq!(outcomes(4), [InDoubt(BeforeStart), Skipped, Skipped]);
        assert_eq!(outcomes(5), [Applied, DoubtsEarlier, Skipped]);
    }

    #[test]
    fn a_change_that_an_operator_skips_counts_as_a_repeat() {
        let (mut repeats, scn) = (after_first_epoch(), Scn::of_transaction(2, 1, 1));
        assert!(repeats.arrives(&change(scn, (1, 14, 6))).needs_comparison());
        assert!(!repeats.contains(scn));
        repeats.skip_last();
        assert!(repeats.contains(scn));
    }
}
