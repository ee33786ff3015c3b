//! The shard actor, which owns one session at the target and applies one batch after another.
//!
//! Each batch runs in its own task, so that the shard can receive more units and prepare the next batch
//! meanwhile. After any error that a retry cannot fix, the shard reports the cause and is never used again.
//! The direction then recovers from the marks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batch, Batcher, MarkBase, StaleTables};
use weft_core::apply::applier::defer::{Deferral, GATHER_EVERY, longest};
use weft_core::apply::applier::queue::Queue;
use weft_core::apply::applier::step::{Outcome, Report, RetryCause};
use weft_core::capture::mark::Epoch;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::common::tables::TableName;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::channel::watermark::AllApplied;
use weft_core::transport::delivery::Unit;

use super::batch::{self, BatchContext, BatchEnd};
use super::message::ShardMessage;
use crate::panics::{Panicked, catch_panic};
use crate::ports::{Clock, Session, Target, TargetError};
use crate::shared_cell::SharedCell;
use crate::task;
use crate::timing::Backoff;

/// The pause between two tries of a batch.
const RETRY: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_secs(1));
/// The longest wait for the ledger with rows locked, after shorter waits have timed out.
const PATIENCE_MAX: Duration = Duration::from_secs(10);
/// How often an idle session is checked. This notices a target that was replaced or has lost its last
/// commits, even while the source writes nothing.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// What a shard tells its direction.
#[derive(Debug)]
pub enum FromShard {
    /// These units are committed, or skipped.
    Applied { shard: u16, units: Arc<Vec<Unit>>, report: Report, took: Duration },
    /// These parts of a large transaction are written, but not committed: their bytes may be freed.
    /// The last part is reported as applied.
    Written { shard: u16, units: Arc<Vec<Unit>> },
    /// This chunk of a copy was committed, or failed entirely with this error. Replication continues in both
    /// cases.
    Chunk { shard: u16, unit: Unit, result: Result<Report, String> },
    /// The shard cannot continue. `tables` are those of the change at which it stopped.
    Stopped { shard: u16, stop: Stop, tables: Vec<TableName> },
}

/// The arguments of a shard actor.
pub struct ShardArgs {
    pub shard: u16,
    pub epoch: Epoch,
    pub target: Arc<dyn Target>,
    pub context: Arc<BatchContext>,
    pub apply: ApplyConfig,
    pub stale: SharedCell<StaleTables>,
    pub batch_rows_max: usize,
    /// The direction's current watermark and GTIDs.
    pub applied: watch::Receiver<AllApplied>,
    /// The applied ranges that this shard's mark had at the recovery.
    pub runs: ShardRuns,
    /// A shard has panicked on an unknown change, so units are applied one at a time to find it.
    pub finds_broken: bool,
    pub clock: Arc<dyn Clock>,
    /// Sends the shard's reports to its direction.
    pub report: Arc<dyn Fn(FromShard) + Send + Sync>,
}

pub struct Shard;

pub struct ShardState {
    args: ShardArgs,
    queue: Queue,
    batcher: Batcher,
    /// The next batch, prepared while the current one runs.
    ahead: Option<Batch>,
    runs: ShardRuns,
    /// Set while the next batch is deferred, with the time when that began.
    deferral: Option<(Deferral, Instant)>,
    work: Work,
    tries: u32,
    /// The number of consecutive retries because another session inserted or deleted a row.
    races: u32,
    /// The number of retries of this batch because the ledger was behind.
    late_ledgers: u32,
    /// This many units are applied one at a time, to find the one that the target refuses.
    one_by_one: usize,
    /// The next batch would have evicted a row, and has already waited for later changes.
    has_gathered: bool,
    /// Parts of the open transaction were written and dropped.
    in_parts: bool,
    began: Instant,
}

/// What the shard is doing.
enum Work {
    /// The session is being opened.
    Opening,
    Idle(Box<dyn Session>),
    /// The idle session is being checked.
    Looking,
    /// A batch runs in its own task.
    Running {
        units: Arc<Vec<Unit>>,
    },
    /// A large transaction is open at the target and waits for its next part.
    BetweenParts {
        session: Box<dyn Session>,
        apply: Box<Apply>,
    },
    /// The next batch would evict a row, and waits for later changes first.
    Gathering(Box<dyn Session>),
    /// Waiting to try the batch again.
    BackingOff {
        session: Box<dyn Session>,
        units: Arc<Vec<Unit>>,
    },
    /// The shard has reported its stop, and does nothing more.
    Stopped,
}

impl Actor for Shard {
    type Msg = ShardMessage;
    type State = ShardState;
    type Arguments = ShardArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<ShardMessage>,
        args: ShardArgs,
    ) -> Result<ShardState, ActorProcessingErr> {
        // The timer ends with the actor.
        drop(myself.send_interval(LOOK_EVERY, || ShardMessage::Look));
        open_session(&myself, &args);
        let runs = args.runs.clone();
        // This covers the batch that caused the panic, and the one that was being prepared.
        let one_by_one = if args.finds_broken { 2 * args.batch_rows_max } else { 0 };
        Ok(ShardState {
            batcher: Batcher::new(args.apply.clone()),
            args,
            queue: Queue::default(),
            ahead: None,
            runs,
            deferral: None,
            work: Work::Opening,
            tries: 0,
            races: 0,
            late_ledgers: 0,
            one_by_one,
            has_gathered: false,
            in_parts: false,
            began: Instant::now(),
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<ShardMessage>,
        message: ShardMessage,
        state: &mut ShardState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ShardMessage::Work(units) => state.queue.push(units),
            ShardMessage::Session(opened) => state.opened(opened),
            ShardMessage::Ended { session, apply, end } => state.ended(&myself, session, apply, end),
            ShardMessage::Again => state.again(&myself),
            ShardMessage::Gathered => state.gathered(&myself),
            ShardMessage::Look => state.look(&myself),
            ShardMessage::Looked(session, outcome) => state.looked(session, outcome),
            ShardMessage::Broken(panicked) => return Err(state.broke(panicked).into()),
        }
        state.go_on(&myself);
        Ok(())
    }
}

impl ShardState {
    fn opened(&mut self, opened: Result<Box<dyn Session>, TargetError>) {
        match opened {
            Ok(session) => {
                self.args.context.progress.done();
                self.work = Work::Idle(session);
            }
            Err(error) => self.stop(error.into()),
        }
    }

    /// Starts the next batch, or feeds the next part, if there is one and the shard is free.
    fn go_on(&mut self, myself: &ActorRef<ShardMessage>) {
        if self.queue.is_empty() && self.ahead.is_none() {
            return;
        }
        match std::mem::replace(&mut self.work, Work::Stopped) {
            Work::Idle(session) if self.defers(myself) => self.work = Work::Idle(session),
            Work::Idle(session) => {
                self.deferral = None;
                let batch = self.ahead.take().unwrap_or_else(|| self.next_batch());
                (self.tries, self.races, self.late_ledgers) = (0, 0, 0);
                self.args.context.progress.takes();
                self.began = Instant::now();
                self.start(myself, session, batch);
            }
            Work::BetweenParts { session, apply } => {
                let part = self.queue.take(1);
                let next = part.first().cloned().expect("the queue is not empty");
                self.args.context.progress.takes();
                self.run(myself, session, apply, Some(next), Arc::new(part));
            }
            other => self.work = other,
        }
        self.look_ahead();
    }

    /// Whether the next batch is to wait for more rows to its tables.
    fn defers(&mut self, myself: &ActorRef<ShardMessage>) -> bool {
        let is_thin = self.queue.is_thin(self.args.batch_rows_max);
        if self.ahead.is_some() || self.one_by_one > 0 || !is_thin {
            return false;
        }
        let (rows, late) = (self.queue.rows(), self.late(self.queue.first()));
        let (deferral, _) = self.deferral.get_or_insert_with(|| {
            let deferral = Deferral::begin(rows, late);
            if !deferral.is_over() {
                drop(myself.send_after(GATHER_EVERY, || ShardMessage::Gathered));
            }
            (deferral, Instant::now())
        });
        !deferral.is_over()
    }

    /// How long ago the source committed the unit.
    fn late(&self, unit: Option<&Unit>) -> Duration {
        let committed = unit.map(|unit| unit.delivery.transaction.header.commit_time);
        Duration::from_micros(committed.map_or(0, |time| self.args.clock.now().since(time)))
    }

    /// Whether a batch that would evict a row may wait for later changes. It must have room for more rows,
    /// and lag so much that the extra delay goes unnoticed.
    fn may_gather(&self, units: &[Unit]) -> bool {
        let rows: usize = units.iter().map(|unit| unit.rows.len()).sum();
        let has_room = self.one_by_one == 0 && rows < self.args.batch_rows_max;
        has_room && !self.has_gathered && longest(self.late(units.first())) >= GATHER_EVERY
    }

    fn gathered(&mut self, myself: &ActorRef<ShardMessage>) {
        let (rows, late) = (self.queue.rows(), self.late(self.queue.first()));
        let Some((deferral, since)) = &mut self.deferral else { return };
        deferral.look(rows, since.elapsed(), late);
        if !deferral.is_over() {
            drop(myself.send_after(GATHER_EVERY, || ShardMessage::Gathered));
        }
    }

    fn next_batch(&mut self) -> Batch {
        // A limit of one row yields a single unit, so a refused change can be identified by its SCN.
        let rows_max = if self.one_by_one > 0 { 1 } else { self.queue.batch_rows(self.args.batch_rows_max) };
        let (units, progress) = (self.queue.take(rows_max), &self.args.context.progress);
        progress.risks(&units);
        let batch = self.batcher.batch(units);
        progress.survived();
        batch
    }

    /// Prepares the next batch while the target is busy with the current one.
    fn look_ahead(&mut self) {
        let is_busy = matches!(self.work, Work::Running { .. }) && self.one_by_one == 0;
        if is_busy && self.ahead.is_none() && self.queue.has_whole_batch(self.args.batch_rows_max) {
            self.ahead = Some(self.next_batch());
        }
    }

    fn mark_base(&self) -> MarkBase {
        let (applied, mut runs) = (self.args.applied.borrow(), self.runs.clone());
        runs.follow(&applied.gtids);
        MarkBase { watermark: applied.watermark.scn, watermark_time: applied.watermark.time, runs }
    }

    fn start(&mut self, myself: &ActorRef<ShardMessage>, session: Box<dyn Session>, batch: Batch) {
        let units = batch.units();
        self.args.context.trace.begins(&units);
        let apply =
            Apply::new(batch, self.mark_base()).after_races(self.races).over_stale(self.args.stale.get());
        let apply = self.args.context.cascades.given_to(apply);
        let apply = Box::new(if self.may_gather(&units) { apply.asking_for_more() } else { apply });
        self.run(myself, session, apply, None, units);
    }

    fn run(
        &mut self,
        myself: &ActorRef<ShardMessage>,
        mut session: Box<dyn Session>,
        mut apply: Box<Apply>,
        part: Option<Unit>,
        units: Arc<Vec<Unit>>,
    ) {
        self.work = Work::Running { units };
        let (context, patience) = (self.args.context.clone(), self.patience());
        spawn_for_shard(myself, async move {
            let end = batch::run(&context, &mut *session, &mut apply, part, patience).await;
            ShardMessage::Ended { session, apply, end }
        });
    }

    /// How long the batch may wait for the ledger. The time grows after each timeout, or a batch could never
    /// be applied to a target whose capture always lags by more than the usual limit.
    fn patience(&self) -> Duration {
        Backoff::new(self.args.context.fence_timeout, PATIENCE_MAX).after(self.late_ledgers)
    }

    fn ended(
        &mut self,
        myself: &ActorRef<ShardMessage>,
        session: Box<dyn Session>,
        apply: Box<Apply>,
        end: BatchEnd,
    ) {
        let Work::Running { units } = std::mem::replace(&mut self.work, Work::Stopped) else { return };
        if let Some(result) = end.of_chunk(&units) {
            return self.chunk_ended(myself, session, units[0].clone(), result);
        }
        match end {
            BatchEnd::Done(report) => {
                self.args.context.progress.done();
                self.runs = apply.runs().clone();
                self.work = Work::Idle(session);
                (self.in_parts, self.has_gathered) = (false, false);
                self.one_by_one = self.one_by_one.saturating_sub(units.len());
                let took = self.began.elapsed();
                (self.args.report)(FromShard::Applied { shard: self.args.shard, units, report, took });
            }
            BatchEnd::NeedPart => {
                self.args.context.progress.done();
                self.in_parts = true;
                self.work = Work::BetweenParts { session, apply };
                (self.args.report)(FromShard::Written { shard: self.args.shard, units });
            }
            // The parts before are not kept: a large transaction is pulled again from its start.
            BatchEnd::Retry(cause) if self.in_parts => self.stop(large_again(&units, cause)),
            BatchEnd::Retry(RetryCause::Contested) => {
                self.args.context.metrics.retried(RetryCause::Contested);
                self.args.context.progress.retried(RetryCause::Contested);
                self.has_gathered = true;
                drop(myself.send_after(longest(self.late(units.first())), || ShardMessage::Again));
                self.put_back(units);
                self.work = Work::Gathering(session);
            }
            BatchEnd::Retry(cause) => {
                self.args.context.metrics.retried(cause);
                self.args.context.progress.retried(cause);
                self.races = if cause == RetryCause::Raced { self.races + 1 } else { 0 };
                self.late_ledgers += u32::from(cause == RetryCause::FenceTimedOut);
                self.back_off(myself);
                self.work = Work::BackingOff { session, units };
            }
            BatchEnd::Stop(stop)
                if stop.kind == StopKind::DoesNotFit && stop.scn.is_none() && units.len() > 1 =>
            {
                self.one_by_one = units.len();
                self.put_back(units);
                self.work = Work::Idle(session);
            }
            BatchEnd::Stop(stop) => {
                let at = stop.scn.map(Scn::transaction);
                let units = units.iter().filter(|unit| Some(unit.scn.transaction()) == at);
                let rows = units.filter_map(|unit| unit.delivery.transaction.rows());
                let tables = rows.flat_map(|rows| &rows.tables).map(|table| table.name.clone()).collect();
                (self.args.report)(FromShard::Stopped { shard: self.args.shard, stop, tables });
            }
        }
    }

    fn chunk_ended(
        &mut self,
        myself: &ActorRef<ShardMessage>,
        session: Box<dyn Session>,
        unit: Unit,
        result: Result<Report, String>,
    ) {
        self.opened(Ok(session));
        // A setting or privilege that an operator changes to fix the error takes effect only in new sessions.
        if result.is_err() {
            self.work = Work::Opening;
            open_session(myself, &self.args);
        }
        (self.args.report)(FromShard::Chunk { shard: self.args.shard, unit, result });
    }

    /// Returns the units of this batch and of the prepared one to the queue.
    fn put_back(&mut self, units: Arc<Vec<Unit>>) {
        let ahead = self.ahead.take();
        ahead.into_iter().for_each(|batch| self.queue.put_back(batch.into_units()));
        self.queue.put_back(Arc::unwrap_or_clone(units));
    }

    fn back_off(&mut self, myself: &ActorRef<ShardMessage>) {
        let wait = RETRY.after(self.tries);
        self.tries += 1;
        let myself = myself.clone();
        task::spawn(async move {
            tokio::time::sleep(wait).await;
            let _ = myself.cast(ShardMessage::Again);
        });
    }

    fn again(&mut self, myself: &ActorRef<ShardMessage>) {
        match std::mem::replace(&mut self.work, Work::Stopped) {
            Work::BackingOff { session, units } => {
                let batch = self.batcher.batch(Arc::unwrap_or_clone(units));
                self.start(myself, session, batch);
            }
            Work::Gathering(session) => self.work = Work::Idle(session),
            other => self.work = other,
        }
    }

    fn look(&mut self, myself: &ActorRef<ShardMessage>) {
        match std::mem::replace(&mut self.work, Work::Looking) {
            Work::Idle(mut session) => spawn_for_shard(myself, async move {
                let outcome = session.look().await;
                ShardMessage::Looked(session, outcome)
            }),
            busy => self.work = busy,
        }
    }

    fn looked(&mut self, session: Box<dyn Session>, outcome: Outcome) {
        match outcome {
            Outcome::Ok => self.work = Work::Idle(session),
            Outcome::Refused(stop) => self.stop(stop),
            _ => self.stop(Stop::connection_lost()),
        }
    }

    /// Handles a panic in one of the shard's tasks, which has dropped the session. Returns the reason why the
    /// actor ends. Only the marks show whether the batch was committed.
    fn broke(&mut self, panicked: Panicked) -> String {
        if let Work::Running { units } = &self.work {
            self.args.context.progress.risks(units);
        }
        panicked.to_string()
    }

    /// Drops the session, which rolls back its transaction, and reports the stop.
    fn stop(&mut self, stop: Stop) {
        self.work = Work::Stopped;
        (self.args.report)(FromShard::Stopped { shard: self.args.shard, stop, tables: Vec::new() });
    }
}

fn open_session(myself: &ActorRef<ShardMessage>, args: &ShardArgs) {
    let (target, shard, epoch) = (args.target.clone(), args.shard, args.epoch);
    args.context.progress.connects();
    // A shard that is gone needs no session: dropping it closes the connection.
    spawn_for_shard(myself, async move { ShardMessage::Session(target.session(shard, epoch).await) });
}

/// Runs work in a separate task, and sends its result to the shard as a message.
fn spawn_for_shard(
    shard: &ActorRef<ShardMessage>,
    work: impl Future<Output = ShardMessage> + Send + 'static,
) {
    let shard = shard.clone();
    task::spawn(async move {
        let _ = shard.cast(catch_panic(work).await.unwrap_or_else(ShardMessage::Broken));
    });
}

fn large_again(units: &[Unit], cause: RetryCause) -> Stop {
    let met = match cause {
        RetryCause::Deadlock => "another session's locks or an ALTER",
        RetryCause::Raced | RetryCause::Contested => "other writes to its rows",
        RetryCause::AheadOfRemoval => "a wait for a third site's change of a parent row",
        RetryCause::FenceTimedOut => "commits that Weft has not yet read from the binlog",
    };
    let reason = StopCode::TransactionRestarted.because(format!(
        "a large transaction was interrupted at the target by {met}. Weft applies it again from its start"
    ));
    Stop { scn: units.first().map(|unit| unit.scn), reason, kind: StopKind::ConnectionLost }
}

#[cfg(test)]
#[path = "shard_tests.rs"]
mod tests;
