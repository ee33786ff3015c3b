//! Tests of the shard actor against a mock target that deadlocks or refuses some rows.

use std::collections::BTreeSet;
use std::sync::Mutex;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use weft_core::apply::applier::batch::row_events;
use weft_core::apply::applier::merge::Merging;
use weft_core::apply::applier::step::Step;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::mark::gtids::AppliedGtids;
use weft_core::common::catalog::CatalogId;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{StopCode, StopKind};
use weft_core::common::time::Micros;
use weft_core::common::transaction::Body;
use weft_core::transport::channel::watermark::Watermark;
use weft_core::transport::filter::decide::ConflictRule;

use super::*;
use crate::applier::cascades::QueueCascades;
use crate::applier::progress::ShardProgress;
use crate::binlog::ledger::SharedLedger;
use crate::direction_report::metrics::DirectionMetrics;
use crate::ports::Recovered;
use crate::testing::clock::ModelClock;
use crate::testing::transactions::{one_row, scn};
use crate::trace::direction::BatchTrace;

/// A target where one row never fits and some writes meet a deadlock first.
#[derive(Clone, Default)]
struct Awkward {
    never_fits: Option<Scn>,
    deadlocks: Arc<Mutex<BTreeSet<Scn>>>,
    /// What was committed, in this order.
    committed: Arc<Mutex<Vec<Scn>>>,
    written: Vec<Scn>,
}

impl Session for Awkward {
    fn run(&mut self, step: Step) -> BoxFuture<'_, Outcome> {
        let outcome = match step {
            Step::Write(rows) => {
                self.written = rows.iter().map(|row| row.delivery.transaction.header.scn).collect();
                let mut deadlocks = self.deadlocks.lock().expect("no test panics with it");
                if self.written.iter().any(|scn| Some(*scn) == self.never_fits) {
                    let reason = StopCode::ColumnMissing.because("no such column");
                    Outcome::Refused(Stop { scn: None, reason, kind: StopKind::DoesNotFit })
                } else if self.written.iter().any(|scn| deadlocks.remove(scn)) {
                    Outcome::Deadlock
                } else {
                    Outcome::Ok
                }
            }
            Step::Commit => {
                self.committed.lock().expect("no test panics with it").append(&mut self.written);
                Outcome::Ok
            }
            _ => Outcome::Ok,
        };
        // Others get their turn: more work comes while a batch is under way.
        async move {
            tokio::task::yield_now().await;
            outcome
        }
        .boxed()
    }

    fn look(&mut self) -> BoxFuture<'_, Outcome> {
        async { Outcome::Ok }.boxed()
    }
}

impl Target for Awkward {
    fn recover(&self, _shards: u16, _start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>> {
        unreachable!("the channel recovers, not the shard")
    }

    fn session(&self, _shard: u16, _epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>> {
        let session: Box<dyn Session> = Box::new(self.clone());
        async { Ok(session) }.boxed()
    }

    fn record_skip<'a>(&'a self, _scn: Scn, _what: &'a str) -> BoxFuture<'a, Result<(), TargetError>> {
        unreachable!("a shard skips nothing")
    }

    fn may_rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("a shard rewinds nothing")
    }

    fn rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("a shard rewinds nothing")
    }

    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        unreachable!("the channel asks, not the shard")
    }
}

fn unit(n: u64) -> Unit {
    Unit::new(one_row(n), 0..1, scn(n), n)
}

/// Starts a shard for the target, and returns it with a receiver for its reports. Its clock is fixed at
/// `now`.
async fn start(
    target: &Awkward,
    batch_rows_max: usize,
    now: Micros,
) -> (ActorRef<ShardMessage>, mpsc::UnboundedReceiver<FromShard>) {
    let (said, hears) = mpsc::unbounded_channel();
    let watermark = Watermark { scn: Scn::ZERO, time: Micros::ZERO };
    let (_applied, applied) = watch::channel(AllApplied { watermark, gtids: AppliedGtids::default() });
    let args = ShardArgs {
        shard: 0,
        epoch: Epoch(1),
        target: Arc::new(target.clone()),
        context: Arc::new(BatchContext {
            ledger: Arc::new(SharedLedger::new(Ledger::default())),
            server_id: 2,
            fence_timeout: Duration::from_secs(1),
            rekeyer: None,
            cascades: QueueCascades::default(),
            progress: ShardProgress::default(),
            metrics: DirectionMetrics::new("orders", "sh.main", "bj.main"),
            trace: BatchTrace::default(),
        }),
        apply: ApplyConfig {
            rule: ConflictRule::None,
            names_versions: false,
            source: InstanceId(1),
            target: InstanceId(2),
            began_with_different_rows: false,
            decides: false,
            merging: Merging::No,
            passes_on: false,
            row_events,
        },
        stale: SharedCell::default(),
        batch_rows_max,
        applied,
        runs: ShardRuns::default(),
        finds_broken: false,
        clock: Arc::new(ModelClock::at(now)),
        report: Arc::new(move |report| drop(said.send(report))),
    };
    let (shard, _) = Actor::spawn(None, Shard, args).await.expect("a shard starts");
    (shard, hears)
}

/// Gives a shard so many transactions of one row, a few at a time, and says what was committed and how it ended.
async fn apply(target: Awkward, transactions: u64, at_once: usize) -> (Vec<Scn>, Option<Stop>) {
    let (shard, mut hears) = start(&target, 10, Micros::ZERO).await;
    let units: Vec<Unit> = (1..=transactions).map(unit).collect();
    for some in units.chunks(at_once) {
        shard.cast(ShardMessage::Work(some.to_vec())).expect("the shard lives");
        tokio::task::yield_now().await;
    }
    let (mut reported, mut stopped) = (Vec::new(), None);
    while stopped.is_none() && reported.len() < units.len() {
        match hears.recv().await.expect("the shard lives") {
            FromShard::Applied { units, .. } => reported.extend(units.iter().map(|unit| unit.scn)),
            FromShard::Stopped { stop, .. } => stopped = Some(stop),
            FromShard::Written { .. } | FromShard::Chunk { .. } => unreachable!("all are small transactions"),
        }
    }
    shard.stop(None);
    let committed = target.committed.lock().expect("no test panics with it").clone();
    assert_eq!(reported, committed, "what is reported is what was committed");
    (committed, stopped)
}

#[tokio::test(start_paused = true)]
async fn batches_worked_out_ahead_are_applied_once_and_in_order_whatever_the_target_answers() {
    for at_once in [1, 3, 25, 200] {
        let deadlocks: BTreeSet<Scn> = [1, 11, 12, 57, 58, 199].map(scn).into();
        let target = Awkward { deadlocks: Arc::new(Mutex::new(deadlocks)), ..Awkward::default() };
        let (committed, stopped) = apply(target, 200, at_once).await;
        assert_eq!(committed, (1..=200).map(scn).collect::<Vec<_>>(), "{at_once} at once");
        assert_eq!(stopped, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_never_fits_is_named_and_nothing_behind_it_is_applied() {
    for (at_once, bad) in [(1, 5), (25, 1), (200, 34), (200, 200)] {
        let target = Awkward { never_fits: Some(scn(bad)), ..Awkward::default() };
        let (committed, stopped) = apply(target, 200, at_once).await;
        assert_eq!(committed, (1..bad).map(scn).collect::<Vec<_>>(), "{at_once} at once");
        assert_eq!(stopped.and_then(|stop| stop.scn), Some(scn(bad)));
    }
}

/// As [`unit`], of a table of its own.
fn unit_of_own_table(n: u64) -> Unit {
    let unit = unit(n);
    let mut delivery = (*unit.delivery).clone();
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { unreachable!("it has a row") };
    rows.tables[0].version = CatalogId(n as u32);
    Unit::new(Arc::new(delivery), unit.rows, unit.scn, unit.sequence)
}

#[tokio::test(start_paused = true)]
async fn a_batch_to_many_tables_waits_for_more_where_it_is_late_already() {
    for (late_s, first_batch) in [(0, 100), (3_600, 200)] {
        let committed = one_row(1).transaction.header.commit_time;
        let (shard, mut hears) = start(&Awkward::default(), 5_000, committed.plus(late_s * 1_000_000)).await;
        let units: Vec<Unit> = (1..=200).map(unit_of_own_table).collect();
        for some in units.chunks(100) {
            shard.cast(ShardMessage::Work(some.to_vec())).expect("the shard lives");
            tokio::time::sleep(GATHER_EVERY / 2).await;
        }
        let Some(FromShard::Applied { units, .. }) = hears.recv().await else { panic!("it applies them") };
        assert_eq!(units.len(), first_batch, "{late_s} s late");
        shard.stop(None);
    }
}
