//! Tests how the direction actor recovers, pauses, resumes and rewinds, with mock targets and on paused time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use metrics_exporter_prometheus::PrometheusBuilder;
use ractor::rpc::CallResult;
use ractor::{Actor, ActorRef};
use tokio::sync::watch;
use weft_core::apply::applier::batch::{ApplyConfig, row_events};
use weft_core::apply::applier::merge::Merging;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::LogPosition;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::StoredWatermark;
use weft_core::transport::channel::schedule::ScheduleConfig;
use weft_core::transport::channel::throttle::RateLimit;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::transform::Transforms;

use super::actor::Direction;
use super::args::{DirectionArgs, PullFrom, StartPull};
use super::message::{Command, DirectionMessage};
use crate::direction_report::metrics::DirectionMetrics;
use crate::direction_report::status::DirectionStatus;
use crate::direction_report::status::Phase;
use crate::link::puller::{PullControl, PullHandle};
use crate::node::direction::RunningDirection;
use crate::ports::{Recovered, Session, Target, TargetError, WatermarkStore};
use crate::pulled::Pulled;
use crate::shared_cell::SharedCell;
use crate::testing::clock::ModelClock;
use crate::testing::transactions::{one_row, scn};
use crate::trace::direction::DirectionTrace;

/// A target that never answers.
#[derive(Default)]
struct Unreachable {
    recoveries: AtomicU64,
}

impl Target for Unreachable {
    fn recover(&self, _shards: u16, _start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>> {
        self.recoveries.fetch_add(1, Ordering::Relaxed);
        async { Err(TargetError::Unreachable("bj.main: connection refused".into())) }.boxed()
    }

    fn session(&self, _shard: u16, _epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>> {
        unreachable!("nothing recovers")
    }

    fn record_skip<'a>(&'a self, _scn: Scn, _what: &'a str) -> BoxFuture<'a, Result<(), TargetError>> {
        unreachable!("nothing is stopped at a change")
    }

    fn may_rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        unreachable!("nothing recovers, so nothing is owned")
    }
}

/// The position that a direction into [`Stuck`] has reached before.
const APPLIED: Scn = Scn::of_transaction(1, 1, 900);

/// A target that recovers, and then never finishes a write.
#[derive(Default)]
struct Stuck {
    recoveries: AtomicU64,
    renews_to: Option<Scn>,
}

impl Target for Stuck {
    fn recover(&self, _shards: u16, _start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>> {
        let epoch = Epoch(self.recoveries.fetch_add(1, Ordering::Relaxed) + 1);
        let mark = Mark::at(InstanceId(1), Scn::ZERO, Micros::ZERO);
        let (before, marks) = (Epoch(epoch.0 - 1), Some(vec![(0, mark)]));
        let position = LogPosition::default();
        let (skipped, renews_to) = (Vec::new(), self.renews_to);
        let recovered = Recovered {
            epoch,
            before,
            server_id: 2,
            marks,
            skipped,
            renews_to,
            position,
            lines: Default::default(),
        };
        async { Ok(recovered) }.boxed()
    }

    fn session(&self, _shard: u16, _epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>> {
        std::future::pending().boxed()
    }

    fn record_skip<'a>(&'a self, _scn: Scn, _what: &'a str) -> BoxFuture<'a, Result<(), TargetError>> {
        unreachable!("nothing is stopped at a change")
    }

    fn may_rewind(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        let done = if to < APPLIED {
            Ok(())
        } else {
            Err(TargetError::Refused(StopCode::StartInvalid.because("nothing behind that")))
        };
        async { done }.boxed()
    }

    fn rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        async { Ok(()) }.boxed()
    }

    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        async { Ok(false) }.boxed()
    }
}

/// A pull that brings one transaction.
fn one_transaction(_from: PullFrom) -> PullHandle {
    PullHandle::of(vec![Pulled::Begins { after: Scn::ZERO, server_id: 1 }, Pulled::Delivery(one_row(1), 100)])
}

struct NoWatermarks;

impl WatermarkStore for NoWatermarks {
    fn load(&self, _direction: &str) -> Option<StoredWatermark> {
        None
    }

    fn save(&self, _direction: &str, _stored: StoredWatermark) {}
}

fn args(target: Arc<dyn Target>, paused: &watch::Sender<bool>) -> Arc<DirectionArgs> {
    args_pulling(target, paused, Arc::new(|_| unreachable!("nothing recovers, so nothing is pulled")))
}

pub(super) fn args_pulling(
    target: Arc<dyn Target>,
    paused: &watch::Sender<bool>,
    pulls: StartPull,
) -> Arc<DirectionArgs> {
    Arc::new(DirectionArgs {
        channel: "orders".into(),
        source: "sh.main".into(),
        target_name: "bj.main".into(),
        limit: RateLimit::default(),
        replica_lag_max: None,
        copy: Arc::default(),
        holding: None,
        check_start: None,
        schedule: ScheduleConfig {
            consistency: Consistency::Transaction,
            shards: 2,
            window_units_max: 100,
            window_rows_max: 100,
            window_bytes_max: 1 << 20,
            enough_rows: 200,
            above_watermark_max: 100,
            many_tables: 3,
            tables: TableFilter::new(["shop.*"]),
        },
        transforms: Transforms::default(),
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
        batch_rows_max: 100,
        fence_timeout: Duration::from_millis(200),
        target,
        ledger: None,
        pulls,
        is_relayed: false,
        paused: paused.subscribe(),
        watermarks: Arc::new(NoWatermarks),
        clock: Arc::new(ModelClock::default()),
        status_cell: SharedCell::default(),
        metrics: DirectionMetrics::new("orders", "sh.main", "bj.main"),
        trace: DirectionTrace::default(),
    })
}

async fn resume(channel: &ActorRef<DirectionMessage>) {
    command(channel, Command::Resume(None)).await;
}

pub(super) async fn command(channel: &ActorRef<DirectionMessage>, command: Command) {
    let answer = channel.call(|reply| DirectionMessage::Command(command, reply), None).await;
    assert!(matches!(answer, Ok(CallResult::Success(Ok(())))));
}

/// The target is down, so the direction stops and sets its retry timer. Each resume fails at once and sets
/// another timer. Every one of these timers once kept retrying forever.
#[tokio::test(start_paused = true)]
async fn resuming_a_stopped_direction_often_does_not_make_it_retry_more_often() {
    let target = Arc::new(Unreachable::default());
    let args = args(target.clone(), &watch::Sender::new(false));
    let (channel, ended) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    for _ in 0..20 {
        resume(&channel).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(args.status_cell.get().phase, Phase::Stopped);
    let before = target.recoveries.load(Ordering::Relaxed);
    assert!(before >= 20, "the operator's word is heard at once, {before} times");
    tokio::time::sleep(Duration::from_secs(30)).await;
    let tries = target.recoveries.load(Ordering::Relaxed) - before;
    assert!((9..=11).contains(&tries), "{tries} tries in 30 s");
    channel.stop(None);
    ended.await.expect("it stops");
}

/// A target at which the previous owner's session is slow to end.
#[derive(Default)]
struct SlowTakeOver {
    begun: AtomicU64,
    taken_over: AtomicU64,
}

impl Target for SlowTakeOver {
    fn recover(&self, _shards: u16, _start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>> {
        async {
            self.begun.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_secs(10)).await;
            self.taken_over.fetch_add(1, Ordering::Relaxed);
            Err(TargetError::Unreachable("bj.main: connection refused".into()))
        }
        .boxed()
    }

    fn session(&self, _shard: u16, _epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>> {
        unreachable!("nothing recovers")
    }

    fn record_skip<'a>(&'a self, _scn: Scn, _what: &'a str) -> BoxFuture<'a, Result<(), TargetError>> {
        unreachable!("nothing is stopped at a change")
    }

    fn may_rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        unreachable!("nothing recovers, so nothing is owned")
    }
}

/// The node lost its lease during a recovery, and another node got the direction. The first once finished its
/// recovery, and fenced off the second.
#[tokio::test(start_paused = true)]
async fn a_direction_that_is_given_up_does_not_go_on_to_take_over() {
    let target = Arc::new(SlowTakeOver::default());
    let args = args(target.clone(), &watch::Sender::new(false));
    let (channel, ended) = Actor::spawn(None, Direction, args).await.expect("it starts");
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(target.begun.load(Ordering::Relaxed), 1);
    channel.stop(None);
    ended.await.expect("it stops");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(target.taken_over.load(Ordering::Relaxed), 0);
}

/// The node began to serve the instance while the direction was paused, and its new actor was not notified.
#[tokio::test(start_paused = true)]
async fn a_direction_that_the_site_paused_does_nothing_until_the_site_resumes_it() {
    let (target, paused) = (Arc::new(Unreachable::default()), watch::Sender::new(true));
    let args = args(target.clone(), &paused);
    let (channel, ended) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!((args.status_cell.get().phase, target.recoveries.load(Ordering::Relaxed)), (Phase::Paused, 0));
    paused.send_replace(false);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(target.recoveries.load(Ordering::Relaxed) > 0);
    paused.send_replace(true);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(args.status_cell.get().phase, Phase::Paused);
    channel.stop(None);
    ended.await.expect("it stops");
}

/// The node stopped serving the target while the direction was stopped. Its metrics once showed the direction
/// as stopped forever.
#[test]
fn a_node_that_gave_a_direction_up_shows_no_state_and_no_lag_of_it() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let shows = |line: &str| {
        let text = recorder.handle().render();
        assert!(text.lines().any(|shown| shown == line), "no {line} in {text}");
    };
    ::metrics::with_local_recorder(&recorder, || {
        let paused = watch::Sender::new(false);
        let args =
            Arc::into_inner(args(Arc::new(Unreachable::default()), &paused)).expect("nobody else has it");
        let metrics = args.metrics.clone();
        let direction = RunningDirection::new(args, paused);
        let status =
            DirectionStatus { phase: Phase::Stopped, lag_us: 7_000_000, ..DirectionStatus::default() };
        metrics.show(&status, Micros::from_secs(9));
        let of = "channel=\"orders\",source=\"sh.main\",target=\"bj.main\"";
        shows(&format!("weft_channel_lag_seconds{{{of}}} 7"));
        shows(&format!("weft_channel_state{{{of},state=\"stopped\"}} 1"));
        direction.stopped();
        shows(&format!("weft_channel_lag_seconds{{{of}}} NaN"));
        shows(&format!("weft_channel_state{{{of},state=\"stopped\"}} 0"));
    });
}

/// A pause was waiting for a transaction in flight. The resume once found a running incarnation and left it
/// alone, so that it stayed paused forever.
#[tokio::test(start_paused = true)]
async fn a_direction_that_is_resumed_before_the_pause_has_drained_it_begins_anew() {
    let target = Arc::new(Stuck::default());
    let args = args_pulling(target.clone(), &watch::Sender::new(false), Arc::new(one_transaction));
    let (channel, ended) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    tokio::time::sleep(Duration::from_secs(1)).await;
    let lives = || target.recoveries.load(Ordering::Relaxed);
    assert_eq!((args.status_cell.get().phase, lives()), (Phase::Running, 1));
    command(&channel, Command::Pause).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(args.status_cell.get().phase, Phase::Running, "a transaction is under way");
    resume(&channel).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!((args.status_cell.get().phase, lives()), (Phase::Running, 2));
    channel.stop(None);
    ended.await.expect("it stops");
}

/// A refused rewind once ended the direction's sessions anyway, together with the work in flight.
#[tokio::test(start_paused = true)]
async fn a_direction_is_interrupted_only_to_go_back_where_it_can() {
    let target = Arc::new(Stuck::default());
    let args = args_pulling(target.clone(), &watch::Sender::new(false), Arc::new(one_transaction));
    let (channel, ended) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    let lives = async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        (args.status_cell.get().phase, target.recoveries.load(Ordering::Relaxed))
    };
    assert_eq!(lives().await, (Phase::Running, 1));
    for refused in [Command::Rewind(APPLIED), Command::MayRewind(APPLIED)] {
        let answer = channel.call(|reply| DirectionMessage::Command(refused, reply), None).await;
        let Ok(CallResult::Success(Err(reason))) = answer else { panic!("{refused:?} is not refused") };
        assert!(reason.contains("nothing behind that"), "{reason}");
        assert_eq!(lives().await, (Phase::Running, 1), "{refused:?}");
    }
    command(&channel, Command::MayRewind(scn(1))).await;
    assert_eq!(lives().await, (Phase::Running, 1), "it was only asked");
    command(&channel, Command::Rewind(scn(1))).await;
    assert_eq!(lives().await, (Phase::Running, 2));
    channel.stop(None);
    ended.await.expect("it stops");
}

/// A link with high latency is fully used only if more may be in transit than the target needs at the moment.
#[tokio::test(start_paused = true)]
async fn more_is_asked_for_once_the_source_s_node_stands_still_while_a_shard_has_nothing_to_do() {
    for stands_still in [true, false] {
        let control = Arc::new(OnceLock::new());
        let seen = control.clone();
        let pull = move |_| {
            let delivery = Pulled::Delivery(one_row(1), 100);
            let all = [delivery].into_iter().chain(stands_still.then_some(Pulled::OutOfCredit));
            let handle = PullHandle::of(all.collect());
            seen.set(handle.control.clone()).expect("one life");
            handle
        };
        let args = args_pulling(Arc::new(Stuck::default()), &watch::Sender::new(false), Arc::new(pull));
        let (channel, ended) = Actor::spawn(None, Direction, args).await.expect("it starts");
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(control.get().map(PullControl::is_to_widen), Some(stands_still));
        channel.stop(None);
        ended.await.expect("it stops");
    }
}

/// The status once reported a rewind for half a second after all changes had been applied again.
#[tokio::test(start_paused = true)]
async fn a_direction_that_is_where_it_was_before_does_not_say_that_it_began_again() {
    let target = Arc::new(Stuck { renews_to: Some(APPLIED), ..Stuck::default() });
    let pull = |_| {
        let progress = Pulled::Progress {
            scn: APPLIED,
            source_time: Micros::ZERO,
            sent_at: Micros::ZERO,
            behind_bytes: 0,
        };
        PullHandle::of(vec![progress])
    };
    let args = args_pulling(target, &watch::Sender::new(false), Arc::new(pull));
    let (channel, ended) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    tokio::time::sleep(Duration::from_millis(1)).await;
    let status = args.status_cell.get();
    assert_eq!((status.watermark, status.phase, status.reason), (Some(APPLIED), Phase::Running, None));
    channel.stop(None);
    ended.await.expect("it stops");
}
