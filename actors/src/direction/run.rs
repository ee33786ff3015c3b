//! One incarnation of a direction, from a finished recovery until it stops. Pulled changes pass through the
//! intake, which stops at those that must be examined, and then through the scheduler to the shards.

mod cascades;
mod repeats;
mod start;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ractor::{ActorId, ActorRef};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use weft_core::apply::applier::delay_reason::{ApplyDelay, held_up};
use weft_core::apply::hold::delete_guard::Fuse;
use weft_core::apply::hold::intake::{Arrival, Gate, Intake};
use weft_core::apply::hold::limit::QueueProgress;
use weft_core::capture::mark::Epoch;
use weft_core::common::instance::require_distinct_ids;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, Stop, StopCode, StopKind};
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::Body;
use weft_core::transport::channel::ordered_tables::OrderedTables;
use weft_core::transport::channel::recovery::StoredWatermark;
use weft_core::transport::channel::schedule::{Pushed, Scheduler, ShardId};
use weft_core::transport::channel::watermark::AllApplied;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::transform::Transformer;
use weft_core::transport::link::floor::ReceivedFloor;

use super::chunks::{ChunkOutcome, OpenChunks};
use super::lag::Lag;
use super::pacer::Pacer;
use crate::applier::cascades::QueueCascades;
use crate::applier::message::ShardMessage;
use crate::applier::progress::{Broken, ShardProgress};
use crate::applier::rekey::Rekeyer;
use crate::applier::shard::FromShard;
use crate::direction_report::metrics::DirectionMetrics;
use crate::link::puller::PullControl;
use crate::pulled::Pulled;
use crate::shared_cell::SharedCell;
use crate::task;
use crate::trace::direction::DirectionTrace;

/// If an incarnation is idle for this long, the error that ended the previous one is considered fixed.
const PROVEN_AFTER: Duration = Duration::from_secs(1);
/// A held-table queue starts with one shard, as most only wait. It gets all if it is busy for this long.
const SHORT_AFTER: Duration = Duration::from_secs(3);

/// A running direction.
pub struct Run {
    pub(super) intake: Intake,
    /// The change at which the intake has stopped is being examined.
    is_at_gate: bool,
    /// A change does not fit the target, and a task is deciding how to hold its tables.
    has_given_up: bool,
    beside: JoinSet<()>,
    transformer: Transformer,
    pub(super) cascades: QueueCascades,
    ordered: SharedCell<OrderedTables>,
    scheduler: Scheduler,
    pub(super) chunks: OpenChunks,
    is_unplanned: SharedCell<bool>,
    pacer: Pacer,
    shards: Vec<RunningShard>,
    rekeyer: Option<Arc<Rekeyer>>,
    began: Instant,
    pull: JoinHandle<()>,
    control: PullControl,
    /// Why the source's node is sending nothing, if that is the case.
    trouble: Option<PullProblem>,
    applied: watch::Sender<AllApplied>,
    has_told_of_repeats: bool,
    /// It is `None` if the direction adds up no sums.
    sum_guard: Option<repeats::SumGuard>,
    lag: Lag,
    /// How far the relayed changes have arrived. It is `None` if the source relays none.
    floor: Option<ReceivedFloor>,
    /// Bytes pulled and not applied.
    held_bytes: u64,
    behind_bytes: u64,
    epoch: Epoch,
    /// The full names of the source and the target, and the id of the target's server.
    between: (String, String, u32),
    /// The source's server id was seen to differ from the target's.
    has_distinct_ids: bool,
    /// See [`RecoveredStart::renews_to`](super::recovery::RecoveredStart::renews_to).
    renews_to: Option<Scn>,
    /// The last SCN that each shard has committed in this incarnation.
    committed: BTreeMap<u16, Scn>,
    has_applied: bool,
    /// The source has reported in this incarnation that it had nothing more.
    has_all: bool,
    /// The statement at which the scheduler has stopped is being examined.
    is_asked: bool,
    /// The shards get no more work, because the direction is pausing or draining.
    holding: bool,
    metrics: DirectionMetrics,
    trace: DirectionTrace,
}

struct RunningShard {
    actor: ActorRef<ShardMessage>,
    progress: ShardProgress,
}

/// Why no changes are arriving from the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PullProblem {
    pub reason: Reason,
    /// The node is reachable but refuses the pull, so an operator is needed.
    pub refused: bool,
}

/// What a shard's report adds to the counts.
#[derive(Debug, Default, Clone, Copy)]
pub struct Applied {
    pub transactions: u64,
    pub rows: u64,
    pub skipped: u64,
    pub conflicts: u64,
}

impl Run {
    /// Processes the pulled items. If it returns a stop, the incarnation must end.
    pub fn pulled(&mut self, pulled: Vec<Pulled>, now: Micros) -> Option<Stop> {
        self.trace.pulled(&pulled);
        for one in pulled {
            match one {
                Pulled::Begins { server_id, .. } => {
                    let (from, to, own) = &self.between;
                    if let Err(same) = require_distinct_ids((from, server_id), (to, *own)) {
                        return Some(Stop {
                            scn: None,
                            reason: StopCode::ServerSetting.because(same.to_string()),
                            kind: StopKind::SameServer,
                        });
                    }
                    self.has_distinct_ids = true;
                }
                Pulled::OutOfCredit => self.scheduler.source_waits(),
                Pulled::Delivery(delivery, bytes) => {
                    self.trouble = None;
                    self.held_bytes += bytes;
                    self.look_for_repeat(&delivery.transaction.header);
                    let delivery = self.transformer.without_values(delivery);
                    self.intake.push(Arrival::Delivery(delivery, bytes), now);
                }
                Pulled::Progress { scn, source_time, behind_bytes, .. } => {
                    self.trouble = None;
                    self.behind_bytes = behind_bytes;
                    self.has_all |= behind_bytes == 0;
                    self.intake.push(Arrival::Progress(scn, source_time), now);
                }
                Pulled::Floor { scn, floor } => {
                    self.floor.iter_mut().for_each(|heard| heard.hear(scn, floor));
                }
                Pulled::Disconnected { reason } => {
                    self.trouble = Some(PullProblem { reason, refused: false })
                }
                Pulled::Refused { reason, .. } => self.trouble = Some(PullProblem { reason, refused: true }),
                Pulled::Restarted { after } => {
                    let cut = format!(
                        "the link was interrupted during a large transaction, which Weft fetches again \
                         from SCN {after}"
                    );
                    return again(match &self.trouble {
                        Some(PullProblem { reason, refused: true }) => reason.clone().context(cut),
                        _ => StopCode::TransactionRestarted.because(cut),
                    });
                }
            }
            if let Some(stop) = self.admit(now) {
                return Some(stop);
            }
        }
        None
    }

    fn tell_of_repeats(&mut self, first: Scn) {
        if !std::mem::replace(&mut self.has_told_of_repeats, true) {
            let (from, to, _) = &self.between;
            tracing::info!(from, to, %first, "a promoted server sends transactions again; they are not applied twice");
        }
    }

    /// Moves changes from the intake to the scheduler. If it returns a stop, the incarnation must end.
    pub fn admit(&mut self, now: Micros) -> Option<Stop> {
        while let Some(arrival) = self.intake.next(now, |scn| self.scheduler.was_applied(scn)) {
            match arrival {
                Arrival::Delivery(delivery, bytes) => {
                    let scn = delivery.transaction.header.scn;
                    if let Body::Heartbeat { written } = delivery.transaction.header.body {
                        self.lag.heartbeat(scn, written);
                    }
                    self.chunks.windows.pulled(&delivery.transaction, |scn| self.scheduler.was_applied(scn));
                    let delivery = self.chunks.reloads.divert(delivery);
                    let mut delivery =
                        self.cascades.graph.stamped(delivery, |rows| self.transformer.transform(rows));
                    self.ordered.update(|ordered| ordered.stamp(&mut delivery));
                    if self.scheduler.push(delivery, bytes) == Pushed::Broken {
                        return again(
                            StopCode::InternalError
                                .because(format!("SCN {scn} arrived before the end of a large transaction")),
                        );
                    }
                }
                Arrival::Progress(scn, source_time) => self.scheduler.progress(scn, source_time),
                Arrival::Settled(delivery, bytes) => self.scheduler.push_statement(&delivery, bytes, false),
                Arrival::Deferred(delivery, bytes) => self.scheduler.push_statement(&delivery, bytes, true),
            }
        }
        None
    }

    /// Returns the change at which the intake has stopped, once, after everything before it is applied.
    pub fn take_gate(&mut self) -> Option<Gate> {
        let mut gate = self.intake.gate().filter(|_| !self.is_at_gate && !self.holding)?.clone();
        if !self.scheduler.idle() || self.is_unplanned.get() {
            return None;
        }
        match &mut gate {
            Gate::Statement(statement) => self.chunks.altered(&statement.change.ddl),
            // The conflict log is at the target, so masks and filters apply to it.
            Gate::SkippedRows(discards) => {
                for delivery in &mut discards.deliveries {
                    *delivery = self.transformer.transform(delivery.clone());
                }
            }
            _ => {}
        }
        self.is_at_gate = true;
        Some(gate)
    }

    pub fn open_gate(&mut self) {
        self.is_at_gate = false;
        self.intake.open();
        self.rekeyer.iter().for_each(|rekeyer| rekeyer.forget());
    }

    pub fn defer_statement(&mut self) {
        self.is_at_gate = false;
        self.intake.defer();
    }

    /// Hands out no more work, because a shard has stopped. Returns false if another had stopped before.
    pub fn give_up(&mut self) -> bool {
        self.hold();
        !std::mem::replace(&mut self.has_given_up, true)
    }

    /// Runs a background task until the incarnation ends.
    pub fn beside(&mut self, work: impl Future<Output = ()> + Send + 'static) {
        task::spawn_in(&mut self.beside, work);
    }

    /// The newest transaction that was at least partly admitted, or applied in an earlier incarnation.
    pub fn reached(&self) -> Scn {
        self.intake.admitted().max(self.scheduler.applied_before())
    }

    /// The position of this held-table queue, as the other queues need to know it.
    pub fn progress(&self) -> QueueProgress {
        let watermark = self.watermark();
        QueueProgress {
            watermark,
            reached: self.reached(),
            applied_before: self.intake.applied_before(watermark),
            waits_at_migration_table: self.intake.waits_at_migration_table(),
        }
    }

    /// Whether the queue is neither pausing nor at a gate, so that it can be stopped for a join or restart.
    pub fn may_regroup(&self) -> bool {
        !self.holding && self.intake.gate().is_none()
    }

    /// Whether everything before the operator's end position is applied.
    pub fn is_at_its_end(&self) -> bool {
        self.intake.is_at_its_end() && self.scheduler.idle()
    }

    /// Whether it has fewer than `shards` shards, and has been running for a while with work to share.
    pub fn is_short_of(&self, shards: u16) -> bool {
        let has_work = !self.scheduler.idle() && !self.scheduler.is_amid_large();
        has_work && self.shards.len() < usize::from(shards) && self.began.elapsed() > SHORT_AFTER
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Hands out what may be applied now, and gives credit back.
    pub fn drive(&mut self, now: Micros) {
        self.scheduler.clock_reads(now);
        self.scheduler.throttle.clock_reads(self.began.elapsed());
        self.scheduler.throttle.is_shut = self.pacer.waits_for_replica();
        if !self.holding && !self.is_unplanned.get() {
            self.chunks.schedule(&mut self.scheduler, &mut self.transformer, &self.cascades.graph);
            self.hand_out();
            if self.scheduler.take_wants_more() {
                self.control.widen();
            }
        }
        let freed = self.scheduler.take_freed_bytes();
        if freed > 0 {
            self.held_bytes = self.held_bytes.saturating_sub(freed);
            self.control.credit(freed);
        }
        let watermark = self.scheduler.watermark();
        self.chunks.answer(watermark.scn);
        self.lag.passed(watermark.scn, now);
        self.floor.iter_mut().for_each(|heard| heard.passed(watermark.scn));
        self.tell_shards();
    }

    fn hand_out(&mut self) {
        while let Some(some) = Some(self.scheduler.hand_out_some()).filter(|some| !some.is_empty()) {
            // This comes first, so that a mark for these changes has the GTIDs of those they waited for.
            self.tell_shards();
            for assignment in some {
                self.trace.handed(&assignment.units);
                let shard = &self.shards[usize::from(assignment.shard.0)];
                // If a shard is gone, supervision notices it and ends this incarnation.
                let _ = shard.actor.cast(ShardMessage::Work(assignment.units));
            }
        }
    }

    fn tell_shards(&mut self) {
        if self.applied.borrow().watermark != self.scheduler.watermark() {
            self.applied.send_replace(self.scheduler.all_applied());
        }
    }

    /// Processes a shard's report.
    ///
    /// # Errors
    /// The shard has stopped. The error has the stop, and the tables of the change that caused it.
    pub fn shard(&mut self, report: FromShard) -> Result<Applied, (Stop, Vec<TableName>)> {
        match report {
            FromShard::Stopped { stop, tables, .. } => Err((stop, tables)),
            FromShard::Written { shard, units } => {
                self.scheduler.acked(ShardId(shard), &units);
                Ok(Applied::default())
            }
            FromShard::Chunk { shard, unit, result } => {
                let id = unit.chunk().expect("it is reported as one");
                self.chunks
                    .reloads
                    .written(id, result.as_ref().map(|report| report.rows_applied).map_err(Clone::clone));
                let outcome = result.map_or_else(ChunkOutcome::Refused, |report| ChunkOutcome::Written {
                    inserted: report.rows_applied,
                    in_doubt: report.rows_in_doubt,
                });
                self.chunks.ended(id, outcome);
                self.scheduler.acked(ShardId(shard), &[unit]);
                Ok(Applied::default())
            }
            FromShard::Applied { shard, units, report, took } => {
                self.has_applied = true;
                let transactions = units.iter().filter(|unit| unit.scn.row <= 1).count() as u64;
                self.metrics.applied(&report, transactions, took);
                if let Some(last) = units.last().filter(|_| report.committed) {
                    self.committed.insert(shard, last.scn);
                }
                self.scheduler.acked(ShardId(shard), &units);
                Ok(Applied {
                    transactions,
                    rows: report.rows_applied,
                    skipped: report.rows_skipped,
                    conflicts: report.conflicts.iter().map(|(_, count)| count).sum(),
                })
            }
        }
    }

    /// Microseconds that the direction is behind.
    pub fn lag_us(&self, now: Micros) -> u64 {
        self.lag.now(now)
    }

    pub fn trouble(&self) -> Option<&PullProblem> {
        self.trouble.as_ref()
    }

    /// The position that the direction had before a rewind, until it has reached it again.
    pub fn renews_to(&self) -> Option<Scn> {
        self.renews_to.filter(|to| *to > self.watermark())
    }

    /// Returns true once, when the direction reaches the position that it had before a rewind.
    pub fn take_renewed(&mut self) -> bool {
        let watermark = self.watermark();
        self.renews_to.take_if(|to| *to <= watermark).is_some()
    }

    /// Returns the statement at which the scheduler has stopped, once, after everything before it is applied.
    pub fn take_statement(&mut self) -> Option<Arc<Delivery>> {
        let statement = self.scheduler.stopped().filter(|_| self.scheduler.nothing_in_flight())?;
        (!std::mem::replace(&mut self.is_asked, true)).then(|| statement.clone())
    }

    /// Continues after that statement.
    pub fn pass_statement(&mut self) {
        self.is_asked = false;
        self.scheduler.skip_statement();
    }

    /// What delays changes: the throttle or a shard. A stall takes precedence over a slowdown.
    pub fn held_up(&self) -> Option<ApplyDelay> {
        let in_hand = self.shards.iter().filter_map(|shard| shard.progress.in_hand());
        let (_, target, _) = &self.between;
        let throttled = self.scheduler.is_throttled().then(|| self.pacer.held_up());
        throttled
            .into_iter()
            .chain(in_hand.filter_map(|in_hand| held_up(target, &in_hand)))
            .max_by_key(|held| held.is_stalled)
    }

    /// Whether the cause of the last stop is evidently gone: something was applied, or the direction was idle
    /// for a moment. After a crash it must also have caught up, as the next change may crash it again.
    pub fn is_past(&self, ended: StopKind) -> bool {
        let is_idle = self.is_drained() && self.began.elapsed() >= PROVEN_AFTER;
        self.has_applied || is_idle && (ended != StopKind::Broken || self.has_all)
    }

    /// Returns `None` unless the shard is of this incarnation, and else the changes it crashed on, if known.
    pub fn died(&self, actor: ActorId) -> Option<Option<Broken>> {
        let shard = self.shards.iter().find(|shard| shard.actor.get_id() == actor)?;
        Some(shard.progress.broke_at())
    }

    pub fn hold(&mut self) {
        self.holding = true;
    }

    /// Whether the shards have no work in flight.
    pub fn is_drained(&self) -> bool {
        self.scheduler.nothing_in_flight()
    }

    /// Whether the source's server id was seen to differ from the target's.
    pub fn has_distinct_ids(&self) -> bool {
        self.has_distinct_ids
    }

    pub fn watermark(&self) -> Scn {
        self.scheduler.watermark().scn
    }

    /// The time up to which the changes of all origins are applied.
    pub fn passed_time(&self) -> Micros {
        let time = self.scheduler.watermark().time;
        self.floor.as_ref().map_or(time, |heard| heard.cap(time))
    }

    /// The bytes that are pulled but not applied, plus those that are not pulled yet.
    pub fn lag_bytes(&self) -> u64 {
        self.behind_bytes + self.held_bytes
    }

    /// The bytes that are not pulled yet.
    pub fn behind_bytes(&self) -> u64 {
        self.behind_bytes
    }

    pub fn stored_watermark(&self) -> StoredWatermark {
        self.scheduler.stored_watermark(self.epoch, self.committed.values().copied().collect())
    }

    /// Ends the shards and the pull, and returns the mass-delete guard with its counts. A running batch may
    /// still commit, so the next recovery fences off its session before it reads the marks.
    pub fn end(self) -> Option<Fuse> {
        self.pull.abort();
        for shard in self.shards {
            shard.actor.stop(None);
        }
        self.intake.fuse
    }
}

fn again(reason: Reason) -> Option<Stop> {
    Some(Stop { scn: None, reason, kind: StopKind::ConnectionLost })
}
