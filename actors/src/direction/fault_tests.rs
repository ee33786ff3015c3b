//! Tests the status that a direction shows while a fault keeps its changes from the target. They run on
//! paused time.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use ractor::{Actor, ActorRef};
use tokio::sync::watch;
use weft_core::apply::applier::merge::{Merging, Sums};
use weft_core::apply::applier::step::{Outcome, Step};
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::gtid::Gtid;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::LogPosition;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;
use weft_core::transport::channel::repeat_doubt::RepeatDecision;
use weft_core::transport::channel::statement::RemovedByStatement;
use weft_core::transport::delivery::Delivery;

use super::actor::Direction;
use super::args::{DirectionArgs, PullFrom};
use super::message::{Command, DirectionMessage};
use super::tests::{args_pulling, command};
use crate::direction_report::status::{DirectionStatus, Phase};
use crate::link::addresses::Addresses;
use crate::link::puller::{self, PullHandle, PullerConfig};
use crate::node::direction::RunningDirection;
use crate::node::supervisor::Supervisor;
use crate::ports::{Recovered, Session, Target, TargetError};
use crate::pulled::Pulled;
use crate::shared_cell::SharedCell;
use crate::testing::peers::BreakingPeers;
use crate::testing::transactions::{one_row, scn, truncate};

/// What is wrong with a target, or with Weft's own work on it.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// In this and the next four variants, the named operation panics.
    Recovering,
    Opening,
    Writing(Scn),
    Judging,
    Pacing,
    /// Every write ends with a lock wait timeout.
    Locked,
    /// Every write takes this long.
    Slow(Duration),
}

/// A target that accepts every change, unless its fault prevents that.
struct Faulty {
    fault: watch::Sender<Fault>,
    epoch: AtomicU64,
    skipped: Mutex<Vec<Scn>>,
    committed: Arc<Mutex<Vec<Scn>>>,
}

impl Faulty {
    fn new(fault: Fault) -> Arc<Faulty> {
        let fault = watch::Sender::new(fault);
        Arc::new(Faulty {
            fault,
            epoch: AtomicU64::new(1),
            skipped: Mutex::default(),
            committed: Arc::default(),
        })
    }

    fn breaks_if(&self, fault: Fault) {
        assert_ne!(*self.fault.borrow(), fault, "an invariant\nis broken");
    }

    fn committed(&self) -> Vec<Scn> {
        let mut committed = self.committed.lock().expect("no holder of it panics").clone();
        committed.sort();
        committed
    }
}

impl Target for Faulty {
    fn recover(&self, shards: u16, _start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>> {
        async move {
            self.breaks_if(Fault::Recovering);
            let epoch = self.epoch.fetch_add(1, Ordering::Relaxed);
            let mark = Mark::at(InstanceId(1), Scn::ZERO, Micros::ZERO);
            Ok(Recovered {
                lines: Default::default(),
                epoch: Epoch(epoch + 1),
                before: Epoch(epoch),
                server_id: 2,
                marks: Some((0..shards).map(|shard| (shard, mark.clone())).collect()),
                skipped: self.skipped.lock().expect("no holder of it panics").clone(),
                renews_to: None,
                position: LogPosition::default(),
            })
        }
        .boxed()
    }

    fn session(&self, _shard: u16, _epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>> {
        async {
            self.breaks_if(Fault::Opening);
            let (fault, committed) = (self.fault.subscribe(), self.committed.clone());
            Ok(Box::new(FaultySession { fault, committed, written: Vec::new() }) as Box<dyn Session>)
        }
        .boxed()
    }

    fn record_skip<'a>(&'a self, scn: Scn, _what: &'a str) -> BoxFuture<'a, Result<(), TargetError>> {
        self.skipped.lock().expect("no holder of it panics").push(scn);
        async { Ok(()) }.boxed()
    }

    fn has_any<'a>(&'a self, _taken: &'a RemovedByStatement) -> BoxFuture<'a, Result<bool, TargetError>> {
        self.breaks_if(Fault::Judging);
        async { Ok(false) }.boxed()
    }

    fn lagging_replica(&self, _lag_max: Duration) -> BoxFuture<'_, Option<String>> {
        self.breaks_if(Fault::Pacing);
        async { None }.boxed()
    }

    fn may_rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn rewind(&self, _to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        async { Ok(false) }.boxed()
    }
}

struct FaultySession {
    fault: watch::Receiver<Fault>,
    committed: Arc<Mutex<Vec<Scn>>>,
    written: Vec<Scn>,
}

impl Session for FaultySession {
    fn run(&mut self, step: Step) -> BoxFuture<'_, Outcome> {
        async move {
            match step {
                Step::Write(rows) => {
                    self.written = rows.iter().map(|row| row.delivery.transaction.header.scn).collect();
                    let fault = *self.fault.borrow();
                    match fault {
                        Fault::Writing(scn) => {
                            assert!(!self.written.contains(&scn), "an invariant\nis broken");
                        }
                        Fault::Locked => return Outcome::LockTimedOut,
                        Fault::Slow(long) => tokio::time::sleep(long).await,
                        Fault::None | Fault::Recovering | Fault::Opening | Fault::Judging | Fault::Pacing => {
                        }
                    }
                }
                Step::Commit => {
                    self.committed.lock().expect("no holder of it panics").append(&mut self.written);
                }
                _ => {}
            }
            Outcome::Ok
        }
        .boxed()
    }

    fn look(&mut self) -> BoxFuture<'_, Outcome> {
        async { Outcome::Ok }.boxed()
    }
}

/// Starts a direction that brings this many transactions to the target.
async fn start(target: &Arc<Faulty>, transactions: u64) -> (Arc<DirectionArgs>, ActorRef<DirectionMessage>) {
    let pull = move |_: PullFrom| {
        let begins = Pulled::Begins { after: Scn::ZERO, server_id: 1 };
        let brings = (1..=transactions).map(|n| Pulled::Delivery(one_row(n), 100));
        PullHandle::of([begins].into_iter().chain(brings).collect())
    };
    let args = args_pulling(target.clone(), &watch::Sender::new(false), Arc::new(pull));
    let (channel, _) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    (args, channel)
}

/// Waits until the direction is in this phase.
async fn becomes(status_cell: &SharedCell<DirectionStatus>, phase: Phase) {
    for _ in 0..200 {
        if status_cell.get().phase == phase {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("it is not {phase:?} after 10 s: {:?}", status_cell.get());
}

/// Asserts that the direction stops, and shows the reason for half a minute without interruption.
async fn stays_broken(status_cell: &SharedCell<DirectionStatus>, what: &str) {
    becomes(status_cell, Phase::Stopped).await;
    for _ in 0..600 {
        let status = status_cell.get();
        let tells = status.reason.as_ref().is_some_and(|why| {
            why.code == StopCode::InternalError && why.text.contains("an invariant is broken")
        });
        assert!(status.phase == Phase::Stopped && tells, "{what}: {status:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A writer that panicked was once waited for in vain, and one that died was restarted every few seconds.
/// Both appeared to be running.
#[tokio::test(start_paused = true)]
async fn what_breaks_again_and_again_is_stopped_all_the_time_and_says_why() {
    for fault in [Fault::Recovering, Fault::Opening, Fault::Writing(scn(2)), Fault::Judging, Fault::Pacing] {
        let target = Faulty::new(fault);
        let pull = |_: PullFrom| {
            let begins = Pulled::Begins { after: Scn::ZERO, server_id: 1 };
            PullHandle::of(vec![
                begins,
                Pulled::Delivery(truncate(1), 100),
                Pulled::Delivery(one_row(2), 100),
            ])
        };
        let mut args = args_pulling(target.clone(), &watch::Sender::new(false), Arc::new(pull));
        Arc::get_mut(&mut args).expect("nobody has it yet").replica_lag_max = Some(Duration::from_secs(10));
        let (channel, _) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
        stays_broken(&args.status_cell, &format!("{fault:?}")).await;
        target.fault.send_replace(Fault::None);
        becomes(&args.status_cell, Phase::Running).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = args.status_cell.get();
        assert_eq!((status.reason, status.stopped_at), (None, None), "{fault:?}");
        assert_eq!(target.committed(), [scn(2)], "{fault:?}");
        channel.stop(None);
    }
}

/// One idle second was once taken for the end of the fault, so the direction was shown as running most of the
/// time.
#[tokio::test(start_paused = true)]
async fn a_pull_that_breaks_late_each_time_is_stopped_until_the_source_has_nothing_more() {
    let is_fixed = Arc::new(AtomicBool::new(false));
    let fixed = is_fixed.clone();
    let pull = move |from: PullFrom| {
        if fixed.load(Ordering::Relaxed) {
            let (source_time, sent_at) = (Micros::ZERO, Micros::ZERO);
            return PullHandle::of(vec![Pulled::Progress {
                scn: scn(1),
                source_time,
                sent_at,
                behind_bytes: 0,
            }]);
        }
        let config = PullerConfig {
            addresses: Addresses::fixed(vec!["sh-1".into()]),
            cluster: "shop".into(),
            node: "bj-1".into(),
            source: "sh.main".into(),
            channel: "orders".into(),
            filter: RowFilter { tables: Default::default(), target: InstanceId(2), direct: Vec::new() },
            after: from.after,
            renews_to: None,
            receipts: from.receipts,
            window_bytes: 1000,
            packed: false,
        };
        puller::spawn(Arc::new(BreakingPeers), config)
    };
    let args = args_pulling(Faulty::new(Fault::None), &watch::Sender::new(false), Arc::new(pull));
    let (channel, _) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    stays_broken(&args.status_cell, "the pull").await;
    is_fixed.store(true, Ordering::Relaxed);
    becomes(&args.status_cell, Phase::Running).await;
    channel.stop(None);
}

#[tokio::test(start_paused = true)]
async fn a_direction_whose_actor_dies_again_and_again_is_stopped_all_the_time() {
    let pull = |_: PullFrom| panic!("an invariant is broken");
    let paused = watch::Sender::new(false);
    let args = Arc::into_inner(args_pulling(Faulty::new(Fault::None), &paused, Arc::new(pull)));
    let direction = RunningDirection::new(args.expect("nobody has it yet"), paused);
    let (supervisor, _) = Actor::spawn(None, Supervisor, vec![direction.child()]).await.expect("it starts");
    stays_broken(&direction.status_cell, "the actor").await;
    supervisor.stop(None);
}

/// The direction once kept reporting that it would retry the change, although the source needed an operator.
#[tokio::test(start_paused = true)]
async fn a_refusal_of_the_source_is_not_hidden_by_the_stop_before_it() {
    let (target, is_refused) = (Faulty::new(Fault::Writing(scn(1))), Arc::new(AtomicBool::new(false)));
    let refuses = is_refused.clone();
    let pull = move |_: PullFrom| {
        let then = match refuses.load(Ordering::Relaxed) {
            true => Pulled::Refused { reason: StopCode::BinlogPurged.because("that is purged"), retry: true },
            false => Pulled::Delivery(one_row(1), 100),
        };
        PullHandle::of(vec![Pulled::Begins { after: Scn::ZERO, server_id: 1 }, then])
    };
    let args = args_pulling(target, &watch::Sender::new(false), Arc::new(pull));
    let (channel, _) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    becomes(&args.status_cell, Phase::Stopped).await;
    is_refused.store(true, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_secs(60)).await;
    let why = args.status_cell.get().reason.expect("it has a reason");
    assert_eq!(why.code, StopCode::BinlogPurged);
    assert!(why.text.contains("an invariant is broken") && why.text.ends_with("that is purged"), "{why}");
    channel.stop(None);
}

/// A source that fails at the same position each time must not be reported as a network problem.
#[tokio::test(start_paused = true)]
async fn a_large_transaction_that_a_refusal_cuts_off_has_that_as_its_reason() {
    let pull = |_: PullFrom| {
        let refused = Pulled::Refused {
            reason: StopCode::BinlogUnreadable.because("the binlog is damaged"),
            retry: true,
        };
        PullHandle::of(vec![refused, Pulled::Restarted { after: Scn::ZERO }])
    };
    let args = args_pulling(Faulty::new(Fault::None), &watch::Sender::new(false), Arc::new(pull));
    let (channel, _) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
    tokio::time::sleep(Duration::from_secs(2)).await;
    let why = args.status_cell.get().reason.expect("it has a reason");
    assert_eq!(why.code, StopCode::BinlogUnreadable);
    assert!(why.text.contains("large transaction") && why.text.ends_with("the binlog is damaged"), "{why}");
    channel.stop(None);
}

/// The status once did not name which of a hundred changes had caused the crash, so it could not be skipped.
#[tokio::test(start_paused = true)]
async fn the_one_change_that_breaks_a_shard_is_found_and_can_be_skipped() {
    let target = Faulty::new(Fault::Writing(scn(30)));
    let (args, channel) = start(&target, 50).await;
    for tries in 0.. {
        if args.status_cell.get().stopped_at.is_some() {
            break;
        }
        assert!(tries < 30, "it is not found: {:?}", args.status_cell.get());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(args.status_cell.get().stopped_at.map(Scn::transaction), Some(scn(30)));
    command(&channel, Command::Skip(scn(30))).await;
    becomes(&args.status_cell, Phase::Running).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut committed = target.committed();
    committed.dedup();
    assert_eq!(committed, (1..=50).filter(|n| *n != 30).map(scn).collect::<Vec<_>>());
    channel.stop(None);
}

/// The promoted server logs its own commit times. The changes are statements, because this target merges no
/// rows.
#[tokio::test(start_paused = true)]
async fn a_direction_with_sums_stops_before_what_may_be_a_repeat_until_an_operator_decides() {
    let at = |epoch, n| Scn { epoch, ..scn(n) };
    let change = move |(epoch, n, number): (u32, u64, u64)| {
        let mut delivery = Delivery::clone(&truncate(n));
        let header = &mut delivery.transaction.header;
        (header.scn, header.gtid) = (at(epoch, n), Some(Gtid::mariadb(0, 1, number)));
        Pulled::Delivery(Arc::new(delivery), 100)
    };
    for decision in [Command::Skip(at(2, 3)), Command::Decide(at(2, 3), RepeatDecision::Apply)] {
        let pull = move |_: PullFrom| {
            PullHandle::of([(1, 1, 7), (1, 2, 8), (2, 3, 7), (2, 4, 8), (2, 5, 9)].map(change).into())
        };
        let mut args = args_pulling(Faulty::new(Fault::None), &watch::Sender::new(false), Arc::new(pull));
        Arc::get_mut(&mut args).expect("nobody has it yet").apply.merging =
            Merging::Here(InstanceId(2), Arc::new(Sums::new(["shop.t.n"])));
        let (channel, _) = Actor::spawn(None, Direction, args.clone()).await.expect("it starts");
        becomes(&args.status_cell, Phase::Stopped).await;
        command(&channel, Command::Resume(Some(at(2, 3)))).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let status = args.status_cell.get();
        assert_eq!(status.reason.map(|reason| reason.code), Some(StopCode::MergeInDoubt));
        assert_eq!((status.stopped_at, status.watermark), (Some(at(2, 3)), Some(scn(2))));
        command(&channel, decision).await;
        becomes(&args.status_cell, Phase::Running).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(args.status_cell.get().watermark, Some(at(2, 5)), "one decision is enough: {decision:?}");
        channel.stop(None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_tried_for_ever_is_stopped_and_one_that_takes_long_says_so() {
    let target = Faulty::new(Fault::Locked);
    let (args, channel) = start(&target, 1).await;
    // An application may hold locks for some seconds.
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert!(args.status_cell.get().phase == Phase::Running && args.status_cell.get().reason.is_some());
    becomes(&args.status_cell, Phase::Stopped).await;
    let why = args.status_cell.get().reason.expect("it has a reason");
    assert!(
        why.code == StopCode::TargetBusy && why.text.contains("bj.main") && why.text.contains("locks"),
        "{why}"
    );
    target.fault.send_replace(Fault::Slow(Duration::from_secs(90)));
    tokio::time::sleep(Duration::from_secs(60)).await;
    let status = args.status_cell.get();
    let why = status.reason.expect("it has a reason");
    assert!(
        status.phase == Phase::Running && why.code == StopCode::TargetBusy && why.text.contains("writing"),
        "{why}"
    );
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!((args.status_cell.get().phase, args.status_cell.get().reason), (Phase::Running, None));
    assert_eq!(target.committed(), [scn(1)]);
    channel.stop(None);
}
