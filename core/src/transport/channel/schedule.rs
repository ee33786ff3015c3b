//! The scheduler of a direction. It takes the pulled transactions, and decides which shard applies each unit
//! and when.
//!
//! Two units that share a key are always applied in the order in which they were pulled. They are in one
//! group, or in one shard's queue, or the later one waits. The same holds for a unit that inserts or deletes
//! a parent row and a unit that changes a reference to that row. All other units may overtake each other. A
//! DDL statement is a barrier, and the parts of a large transaction are applied alone.
//!
//! Units are scheduled in *windows*, which are slices from the front of the pending transactions.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::capture::mark::Epoch;
use crate::capture::mark::runs::AppliedSet;
use crate::common::key_hash::KeyMap;
use crate::common::scn::Scn;
use crate::common::tables::TableFilter;
use crate::common::time::JUMP_MAX_US;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Transaction, TransactionHeader};
use crate::transport::channel::key_uses::KeyUseCounts;
use crate::transport::channel::recovery::{ScheduleStart, StoredWatermark};
use crate::transport::channel::repeats::{RepeatVerdict, Repeats};
use crate::transport::channel::throttle::Throttle;
use crate::transport::channel::watermark::{AllApplied, Watermark, WatermarkTracker};
use crate::transport::delivery::Consistency;
use crate::transport::delivery::Delivery;
use crate::transport::delivery::Unit;

mod by_table;
mod handout;
mod in_flight;

use handout::Handout;
use in_flight::InFlight;

/// If a backlog is spread over many tables, the limits for the shards are multiplied by this. Each table has
/// a fixed cost in every transaction at the target, so larger batches pay off.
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
    /// The maximum number of units in a window.
    pub window_units_max: usize,
    /// The maximum number of rows in a window. A single transaction may have more.
    pub window_rows_max: usize,
    /// The maximum number of raw row bytes in a window. A single transaction may have more.
    pub window_bytes_max: usize,
    /// No more rows are handed out once every shard has this many, or four times as many if they are spread
    /// over many tables. Each new row is looked up among the keys in flight, which is fast only while those
    /// are few.
    pub enough_rows: u64,
    /// The maximum number of units that are handed out above the watermark, or four times as many if they are
    /// spread over many tables. This limits the runs in a mark.
    pub above_watermark_max: u64,
    /// If a window has this many tables, each shard gets its own tables.
    pub many_tables: usize,
    /// The tables that the channel replicates. A destructive statement on one of them stops the direction.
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
    /// Its SCN is not above the last one, so the link has delivered it again. Its credit is freed at once.
    Repeated,
    /// It is a part of a large transaction whose earlier parts are missing, or it interrupts such parts. The
    /// caller must pull again from the watermark, with a new scheduler.
    Broken,
}

#[derive(Debug)]
pub struct Scheduler {
    /// It is open until the caller sets a limit or shuts it.
    pub throttle: Throttle,
    config: ScheduleConfig,
    tracker: WatermarkTracker,
    recovered: AppliedSet,
    repeats: Repeats,
    /// SCN of the newest delivery or progress.
    newest: Scn,
    pending: VecDeque<Pending>,
    /// Groups whose keys are in flight in several shards or wanted by an older waiting group.
    waiting: VecDeque<Vec<Unit>>,
    /// How often the waiting groups use each key.
    waiting_keys: KeyMap<KeyUseCounts>,
    /// While many groups are waiting, only this shard takes them. Spreading them over all shards would make
    /// the next ones wait again, and a backlog with hot rows would be committed about ten transactions at a
    /// time.
    hot_rows_shard: Option<ShardId>,
    /// A key that a waiting group needs has been released.
    look_again: bool,
    in_flight: InFlight,
    /// The last window of a backlog was spread over many tables.
    is_spread: bool,
    /// The sequence number of the large transaction that a shard is applying. Nothing else is handed out
    /// until all its parts are acknowledged.
    alone: Option<u64>,
    /// The sizes of the parts that the shard has, in order. Each is freed when its part is acknowledged,
    /// before the transaction commits.
    part_bytes: VecDeque<u64>,
    /// The large transaction whose parts are being pushed.
    large: Option<Large>,
    /// The direction has stopped at the first pending item, which is a statement.
    stopped: bool,
    freed_bytes: u64,
    /// The source's node is waiting for flow-control credit, and nothing has arrived since.
    source_waits: bool,
}

/// Something that was pulled and is not yet handed out, with the sequence number of its first unit.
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
    /// `None` if the transaction is applied already, so that its parts are skipped.
    sequence: Option<u64>,
}

impl Scheduler {
    pub fn new(config: ScheduleConfig, start: ScheduleStart) -> Scheduler {
        Scheduler {
            in_flight: InFlight::new(config.shards),
            throttle: Throttle::default(),
            config,
            tracker: WatermarkTracker::new(start.watermark),
            recovered: start.applied,
            repeats: Repeats::new(start.gtids),
            newest: start.watermark.scn,
            pending: VecDeque::new(),
            waiting: VecDeque::new(),
            waiting_keys: KeyMap::default(),
            hot_rows_shard: None,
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

    /// Call this for each delivery as it arrives from the link, before asking whether it [was
    /// applied](Scheduler::was_applied).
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

    /// Makes a new epoch wait until the watermark has reached its start. A replaced node may have more
    /// changes of the previous epoch, and send them after a recovery. They would otherwise be applied twice,
    /// or not at all if a run spans them.
    fn enter_epoch_of(&mut self, scn: Scn) {
        // Without a watermark, it is not known where in its epoch the direction starts.
        if scn.epoch > self.newest.epoch && self.newest != Scn::ZERO {
            self.tracker.passed(scn.epoch_start(), Micros::ZERO);
            self.wait_for_watermark();
        }
    }

    /// Holds back everything that is pushed from now on until the watermark has reached this point.
    fn wait_for_watermark(&mut self) {
        self.tracker.leave_gap(self.config.above_watermark_max * SPREAD_TIMES);
    }

    fn took(&mut self, transaction: &Transaction) {
        self.newest = transaction.header.scn;
        let Some(scn) = transaction.completes() else { return };
        // The original of this repeat may still be with a shard, and in no mark. Without the wait, a recovery
        // could take the repeat for applied because a run spans it, or apply it after later changes.
        if self.repeats.contains(scn) {
            self.wait_for_watermark();
        }
        self.repeats.scheduled(&transaction.header, self.tracker.next_sequence());
    }

    /// Takes a statement that the shards have nothing to do with. If it `is_open`, the watermark stays below
    /// it.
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

    /// The newest transaction of which anything was applied before the last recovery.
    pub fn applied_before(&self) -> Scn {
        self.recovered.newest().transaction()
    }

    /// The SCN after which a chunk would be placed now, or `None` in the middle of a large transaction.
    pub fn pushed_to(&self) -> Option<Scn> {
        self.large.is_none().then_some(self.newest.transaction())
    }

    /// Takes a chunk of a copy. It stays in order with the changes of its keys, as a transaction does.
    pub fn push_chunk(&mut self, chunk: Unit) {
        assert!(self.large.is_none(), "a chunk goes between two transactions");
        self.pending.push_back(Pending::Chunk(chunk));
    }

    /// Sets the current time of the target's node. A source's time may be ahead of it only as far as a commit
    /// may be ahead of its own server's clock.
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

    /// Whether all units go to one shard's queue, which keeps them in order by itself.
    fn has_one_queue(&self) -> bool {
        self.config.consistency == Consistency::Ordered || self.config.shards == 1
    }

    /// The factor by which the limits for the shards are multiplied.
    fn times(&self) -> u64 {
        if self.is_spread { SPREAD_TIMES } else { 1 }
    }

    /// The first sequence number that is too far above the watermark.
    fn too_far(&self) -> u64 {
        self.tracker.oldest_open() + self.config.above_watermark_max * self.times()
    }

    /// The units that may be handed to the shards now. They are computed lazily, so that an idle shard can
    /// start before the rest is scheduled.
    pub fn poll(&mut self) -> impl Iterator<Item = ShardUnits> {
        std::iter::from_fn(|| Some(self.hand_out_some()).filter(|some| !some.is_empty())).flatten()
    }

    /// Schedules units until an idle shard has got some, or no more may be handed out. An empty result means
    /// the latter.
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

    /// Whether the next rows wait for the throttle. The parts of a transaction that has started never do,
    /// because it holds locks.
    pub fn is_throttled(&self) -> bool {
        !self.throttle.is_open()
            && match self.pending.front() {
                Some(Pending::Whole(..) | Pending::Chunk(_)) => true,
                Some(Pending::Part(_, sequence, _)) => self.alone != Some(*sequence),
                Some(Pending::Statement(..)) | None => false,
            }
    }

    /// The statement at which the direction has stopped, once everything before it is applied.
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

    /// The position for the node to store. `committed` has each shard's last commit since the recovery.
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

    /// Notes that the source's node is waiting for flow-control credit.
    pub fn source_waits(&mut self) {
        self.source_waits = true;
    }

    /// Whether the source should get a larger credit window, because it is waiting for credit while a shard
    /// has too little for a full batch. This returns true only once for each wait.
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
