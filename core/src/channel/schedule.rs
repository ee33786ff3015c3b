//! The scheduler of a direction: what is pulled goes in, what each shard is to apply comes out.
//!
//! Two units that share a key are applied in the order of pulling, always: they are in one group, or
//! in one shard's queue (first in, first out), or the later one waits. So are a unit in which a row
//! comes or goes and one in which a child of that row does. All others may pass each other. Statements are barriers; the parts of a large transaction go alone.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::channel::keys::Uses;
use crate::channel::recovery::{ScheduleStart, StoredWatermark};
use crate::channel::repeats::{RepeatVerdict, Repeats};
use crate::channel::throttle::Throttle;
use crate::channel::track::{AllApplied, Tracker, Watermark};
use crate::delivery::Consistency;
use crate::delivery::Delivery;
use crate::delivery::Unit;
use crate::key_hash::KeyMap;
use crate::mark::Epoch;
use crate::mark::runs::AppliedSet;
use crate::scn::Scn;
use crate::tables::TableFilter;
use crate::time::JUMP_MAX_US;
use crate::time::Micros;
use crate::transaction::{Body, Transaction, TransactionHeader};

mod by_table;
mod handout;
mod in_flight;

use handout::Handout;
use in_flight::InFlight;

/// Where a backlog is spread over many tables, shards get so many times as much: each table costs the target something
/// in every transaction, so more is committed together.
const SPREAD_TIMES: u64 = 4;

/// A shard of a direction, counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

/// How a direction schedules. All limits are at least 1.
#[derive(Debug, Clone)]
pub struct ScheduleConfig {
    pub consistency: Consistency,
    /// Shards of the direction, 1 to 256.
    pub shards: u16,
    /// Most units that are joined at a time.
    pub window_units_max: usize,
    /// Most rows in them; a single transaction may have more.
    pub window_rows_max: usize,
    /// Most bytes of raw rows in them; a single transaction may have more.
    pub window_bytes_max: usize,
    /// Once every shard has so many rows, no more are handed out: the keys of what is with the shards are looked up for
    /// each row, which is quick only while they are few. Four times as many where they are spread over many tables.
    pub enough_rows: u64,
    /// Most units handed out above the watermark, or four times as many likewise. Bounds the runs that marks carry.
    pub above_watermark_max: u64,
    /// With so many tables in a window, each shard gets tables of its own.
    pub many_tables: usize,
    /// The tables that the channel replicates: whose destructive statements stop it.
    pub tables: TableFilter,
}

/// Units for a shard, to be applied in this order.
#[derive(Debug, Clone)]
pub struct ShardUnits {
    pub shard: ShardId,
    pub units: Vec<Unit>,
}

/// Whether a delivery was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pushed {
    Taken,
    /// It does not rise above what was pushed before: a link delivered it again. Its bytes are
    /// free at once.
    Repeated,
    /// A part of a large transaction without the parts before it, or something else amid its parts.
    /// Not taken: pull again from the watermark, with a new scheduler.
    Broken,
}

#[derive(Debug)]
pub struct Scheduler {
    /// Open, unless it is given a limit or shut.
    pub throttle: Throttle,
    config: ScheduleConfig,
    tracker: Tracker,
    recovered: AppliedSet,
    repeats: Repeats,
    /// SCN of the newest delivery or progress.
    newest: Scn,
    pending: VecDeque<Pending>,
    /// Groups whose keys are in flight in several shards or wanted by an older waiting group.
    waiting: VecDeque<Vec<Unit>>,
    /// How often the waiting groups use each key.
    waiting_keys: KeyMap<Uses>,
    /// Alone takes groups that have waited, while many do. Spread over the shards, they would each time have the next
    /// ones wait again, and a backlog with hot rows be committed ten transactions at a time.
    untangler: Option<ShardId>,
    /// A key that a waiting group has was released.
    look_again: bool,
    in_flight: InFlight,
    /// The last window with more behind it was spread over many tables.
    is_spread: bool,
    /// Sequence of the large transaction whose parts are with a shard: nothing else is, until all of
    /// them are acknowledged.
    alone: Option<u64>,
    /// Bytes of the parts with the shard, in order: they are freed as each part is acknowledged,
    /// before the transaction is.
    part_bytes: VecDeque<u64>,
    /// The large transaction whose parts are being pushed.
    large: Option<Large>,
    /// At the statement at the head of what is pending.
    stopped: bool,
    freed_bytes: u64,
    /// The source's node stands still for want of credit, and nothing came since.
    source_waits: bool,
}

/// What is pulled and not yet handed out, with the sequence of its first unit.
#[derive(Debug)]
enum Pending {
    Whole(Arc<Delivery>, u64),
    /// One part of a large transaction, and its bytes.
    Part(Arc<Delivery>, u64, u64),
    Statement(Arc<Delivery>, u64),
    Chunk(Unit),
}

#[derive(Debug, Clone, Copy)]
struct Large {
    scn: Scn,
    /// Index of the part that comes next.
    next: u32,
    /// None: the transaction is applied already, its parts are skipped.
    sequence: Option<u64>,
}

impl Scheduler {
    pub fn new(config: ScheduleConfig, start: ScheduleStart) -> Scheduler {
        Scheduler {
            in_flight: InFlight::new(config.shards),
            throttle: Throttle::default(),
            config,
            tracker: Tracker::new(start.watermark),
            recovered: start.applied,
            repeats: Repeats::new(start.gtids),
            newest: start.watermark.scn,
            pending: VecDeque::new(),
            waiting: VecDeque::new(),
            waiting_keys: KeyMap::default(),
            untangler: None,
            look_again: false,
            is_spread: false,
            alone: None,
            part_bytes: VecDeque::new(),
            large: None,
            stopped: false,
            freed_bytes: 0,
            source_waits: false,
        }
    }

    /// Is told of each delivery as the link brings it, before anybody asks whether it [was applied](Scheduler::was_applied).
    pub fn arrives(&mut self, header: &TransactionHeader) -> RepeatVerdict {
        self.repeats.arrives(header)
    }

    /// Leaves out the transaction that arrived last, because an operator says that the target has it already.
    pub fn skip_as_repeat(&mut self) {
        self.repeats.skip_last();
    }

    /// Takes what the link delivered. Its `bytes` of credit are freed once all of it is
    /// acknowledged (a part of a large transaction: once the part is).
    pub fn push(&mut self, delivery: Arc<Delivery>, bytes: u64) -> Pushed {
        self.source_waits = false;
        let header = &delivery.transaction.header;
        let (scn, time) = (header.scn, header.commit_time);
        if scn <= self.newest {
            self.freed_bytes += bytes;
            return Pushed::Repeated;
        }
        if self.large.is_some() && delivery.transaction.rows().is_none_or(|rows| rows.part.is_none()) {
            return Pushed::Broken;
        }
        self.enter_epoch_of(scn);
        match &header.body {
            Body::Heartbeat { written } => self.pass(scn, *written, bytes),
            // An operator skipped it.
            Body::Ddl(_) if self.was_applied(scn) => self.pass(scn, time, bytes),
            Body::Ddl(_) => {
                let sequence = self.tracker.pulled(scn, time, 1, bytes);
                self.pending.push_back(Pending::Statement(delivery.clone(), sequence));
            }
            Body::Rows(rows) if rows.part.is_some() => return self.push_part(&delivery, bytes),
            Body::Rows(rows) => {
                let by_row = self.splits(rows, scn);
                let is_done = if by_row { self.repeats.contains(scn) } else { self.was_applied(scn) };
                if rows.rows.is_empty() || is_done {
                    self.pass(scn, time, bytes);
                } else {
                    let units = if by_row { rows.rows.len() as u32 } else { 1 };
                    let sequence = self.tracker.pulled(scn, time, units, bytes);
                    self.pending.push_back(Pending::Whole(delivery.clone(), sequence));
                }
            }
        }
        self.took(&delivery.transaction);
        Pushed::Taken
    }

    /// An overtaken node may have more of the epoch before, and send it after a recovery: that would be applied twice, or
    /// not at all where a run spans it. So nothing of an epoch is applied until the watermark is at its beginning.
    fn enter_epoch_of(&mut self, scn: Scn) {
        // Without a watermark it is not known where in its epoch the direction begins.
        if scn.epoch > self.newest.epoch && self.newest != Scn::ZERO {
            self.tracker.passed(scn.epoch_start(), Micros::ZERO);
            self.wait_for_watermark();
        }
    }

    /// What is pushed from now on is too far until the watermark is here.
    fn wait_for_watermark(&mut self) {
        self.tracker.leave_gap(self.config.above_watermark_max * SPREAD_TIMES);
    }

    fn took(&mut self, transaction: &Transaction) {
        self.newest = transaction.header.scn;
        let Some(scn) = transaction.completes() else { return };
        // What it repeats may be with a shard still, and in no mark. A recovery would else take this for applied by a
        // run that spans it, or apply it behind later changes.
        if self.repeats.contains(scn) {
            self.wait_for_watermark();
        }
        self.repeats.scheduled(&transaction.header, self.tracker.next_sequence());
    }

    /// Takes a statement that is nothing to the shards. While one `is_open`, the watermark stays below it.
    pub fn push_statement(&mut self, delivery: &Delivery, bytes: u64, is_open: bool) {
        let header = &delivery.transaction.header;
        self.freed_bytes += bytes;
        if header.scn <= self.newest {
            return;
        }
        self.enter_epoch_of(header.scn);
        if is_open {
            self.tracker.pulled(header.scn, header.commit_time, 1, 0);
        } else {
            self.tracker.passed(header.scn, header.commit_time);
        }
        self.took(&delivery.transaction);
    }

    /// The newest transaction of which anything was applied in an earlier life of the direction.
    pub fn applied_before(&self) -> Scn {
        self.recovered.newest().transaction()
    }

    /// The SCN behind which a chunk would go now; None: amid a large transaction.
    pub fn pushed_to(&self) -> Option<Scn> {
        self.large.is_none().then_some(self.newest.transaction())
    }

    /// Takes a chunk of a copy. It stays in order with the changes of its keys, as a transaction does.
    pub fn push_chunk(&mut self, chunk: Unit) {
        assert!(self.large.is_none(), "a chunk goes between two transactions");
        self.pending.push_back(Pending::Chunk(chunk));
    }

    /// Says what the target's node takes the time for. A source may be ahead of it by no more than a commit may be of
    /// its own clock.
    pub fn clock_reads(&mut self, now: Micros) {
        self.tracker.no_later_than(now.plus(JUMP_MAX_US));
    }

    /// Notes that the source's history up to `scn` holds nothing more for this direction.
    pub fn progress(&mut self, scn: Scn, source_time: Micros) {
        if scn > self.newest && self.large.is_none() {
            self.enter_epoch_of(scn);
            self.newest = scn;
            self.tracker.passed(scn, source_time);
        }
    }

    /// Notes that the shard is done with these units of an assignment. A part of a large transaction
    /// is acknowledged when the next one may come, the last one when the transaction is committed.
    pub fn acked(&mut self, shard: ShardId, units: &[Unit]) {
        let frees_more = self.in_flight.done(shard, units.iter().map(|unit| unit.sequence));
        self.look_again |= frees_more && !self.waiting.is_empty();
        for unit in units {
            if let Some(part) = unit.part() {
                self.freed_bytes += self.part_bytes.pop_front().expect("noted when it was handed out");
                if !part.last {
                    continue;
                }
            }
            if unit.chunk().is_none() {
                self.freed_bytes += self.tracker.applied(unit.sequence);
            }
            if !self.waiting.is_empty() && !self.look_again {
                self.look_again = self.frees_a_waiting_group(unit);
            }
        }
    }

    /// All units go to one shard, first in, first out: their order needs no further care.
    fn has_one_queue(&self) -> bool {
        self.config.consistency == Consistency::Ordered || self.config.shards == 1
    }

    /// How many times as much as usual the shards may have.
    fn times(&self) -> u64 {
        if self.is_spread { SPREAD_TIMES } else { 1 }
    }

    /// The sequence from which on units are too far above the watermark.
    fn too_far(&self) -> u64 {
        self.tracker.oldest_open() + self.config.above_watermark_max * self.times()
    }

    /// What may be handed to the shards now. A shard that has nothing need not wait until it is worked out what it and
    /// the others get besides.
    pub fn poll(&mut self) -> impl Iterator<Item = ShardUnits> {
        std::iter::from_fn(|| Some(self.hand_out_some()).filter(|some| !some.is_empty())).flatten()
    }

    /// What may be handed out, or what a shard gets that had nothing; empty: no more may be.
    pub fn hand_out_some(&mut self) -> Vec<ShardUnits> {
        let mut out = Handout::default();
        let busy = self.in_flight.busy();
        self.hand_out_waiting(&mut out);
        while let Some(head) = self.pending.front() {
            if self.stopped
                || self.is_throttled()
                || !self.may_follow_large(head)
                || self.in_flight.busy() > busy
            {
                break;
            }
            match head {
                Pending::Whole(_, sequence) => {
                    let have_enough = self.in_flight.all_have(self.config.enough_rows * self.times());
                    if *sequence >= self.too_far() || have_enough {
                        break;
                    }
                    self.alone = None;
                    let window = self.cut_window();
                    self.schedule(window, &mut out);
                }
                Pending::Part(_, sequence, _) if self.alone == Some(*sequence) || self.drained() => {
                    self.hand_out_part(&mut out);
                }
                Pending::Chunk(_) => self.hand_out_chunk(&mut out),
                Pending::Statement(..) if self.drained() => self.pass_statement(),
                Pending::Part(..) | Pending::Statement(..) => break,
            }
        }
        out.assignments
    }

    /// Whether the next rows wait for the throttle. Those of a transaction that is begun never do: it holds locks.
    pub fn is_throttled(&self) -> bool {
        !self.throttle.is_open()
            && match self.pending.front() {
                Some(Pending::Whole(..) | Pending::Chunk(_)) => true,
                Some(Pending::Part(_, sequence, _)) => self.alone != Some(*sequence),
                Some(Pending::Statement(..)) | None => false,
            }
    }

    /// The statement that the direction stands at, once everything before it is applied.
    pub fn stopped(&self) -> Option<&Arc<Delivery>> {
        match self.pending.front() {
            Some(Pending::Statement(delivery, _)) if self.stopped => Some(delivery),
            _ => None,
        }
    }

    pub fn watermark(&self) -> Watermark {
        self.tracker.watermark()
    }

    pub fn all_applied(&mut self) -> AllApplied {
        let gtids = self.repeats.pass(self.tracker.oldest_open());
        AllApplied { watermark: self.watermark(), gtids }
    }

    /// What the node keeps of this life, in which the shards have `committed` these last.
    pub fn stored_watermark(&self, epoch: Epoch, committed: Vec<Scn>) -> StoredWatermark {
        let Watermark { scn: watermark, time } = self.watermark();
        StoredWatermark {
            watermark,
            time,
            epoch,
            committed,
            gtids: self.repeats.passed(self.tracker.oldest_open()),
        }
    }

    /// Whether a large transaction is with a shard.
    pub fn is_amid_large(&self) -> bool {
        self.alone.is_some() && (self.large.is_some() || !self.idle())
    }

    /// Whether no shard has anything of the direction.
    pub fn nothing_in_flight(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Whether nothing is handed out or waiting for other units.
    pub fn drained(&self) -> bool {
        self.nothing_in_flight() && self.waiting.is_empty()
    }

    /// Whether everything pushed is applied.
    pub fn idle(&self) -> bool {
        self.drained() && self.pending.is_empty()
    }

    /// Notes that the source's node stands still until it gets credit.
    pub fn source_waits(&mut self) {
        self.source_waits = true;
    }

    /// Whether more should be on its way than may be now: the source's node waits for credit while a shard has less to do
    /// than it could commit together. Said once each time.
    pub fn take_wants_more(&mut self) -> bool {
        let half = (self.config.enough_rows * self.times() / 2).max(1);
        let is_short = self.pending.is_empty() && !self.in_flight.all_have(half);
        let wants = self.source_waits && is_short;
        self.source_waits &= !wants;
        wants
    }

    /// Bytes of credit freed since the last call.
    pub fn take_freed_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.freed_bytes)
    }
}
