//! Tests of the conflict resolver's actor, against mock conflict logs whose conflicts cannot be closed at
//! once.

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use metrics_exporter_prometheus::PrometheusBuilder;
use ractor::Actor;
use tokio::sync::Semaphore;
use weft_core::capture::ledger::Ledger;
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::{KeyHash, compensated};
use weft_core::common::scn::LogPosition;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::{
    ConflictingRow, Contest, Entry, PureRule, ReplayRefusal, Resolution, Row, Rule, Ruling, RulingReason,
    Winner,
};
use weft_core::transport::filter::verdict::Verdict;

use super::actor::{Resolver, ResolverMetrics};
use super::args::{ChannelRule, ResolverArgs, WebhookSettings};
use super::ports::{
    ConflictBacklog, ConflictWebhook, ConflictWebhookError, LockedConflictRow, OpenCase, PendingConflicts,
};
use super::replay::replay;
use crate::binlog::ledger::SharedLedger;
use crate::ports::TargetError;

/// One conflict has waited for an hour.
struct Waiting;

impl PendingConflicts for Waiting {
    fn open(&self, _cases_max: usize) -> BoxFuture<'_, Result<Vec<OpenCase>, TargetError>> {
        ready(Ok(Vec::new())).boxed()
    }

    fn backlog(&self) -> BoxFuture<'_, Result<ConflictBacklog, TargetError>> {
        ready(Ok(ConflictBacklog { open: 1, oldest_age: Duration::from_secs(3600) })).boxed()
    }

    fn recorded(&self, _id: u64) -> BoxFuture<'_, Result<Option<OpenCase>, TargetError>> {
        ready(Ok(None)).boxed()
    }

    fn hold<'a>(
        &'a self,
        _case: &'a OpenCase,
    ) -> BoxFuture<'a, Result<Box<dyn LockedConflictRow>, TargetError>> {
        unreachable!("no case is taken in hand")
    }
}

/// After another node took over the instance, this node's metric showed the conflict as waiting for ever.
#[tokio::test(start_paused = true)]
async fn a_conflict_does_not_wait_at_a_referee_that_has_ended() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = ::metrics::set_default_local_recorder(&recorder);
    let args = ResolverArgs {
        instance: "sh.main".to_owned(),
        pending_conflicts: Arc::new(Waiting),
        ledger: Arc::new(SharedLedger::new(Ledger::default())),
        rules: BTreeMap::new(),
        metrics: ResolverMetrics::new("sh.main", iter::empty()),
        sessions: Semaphore::new(1),
        homes: Arc::default(),
    };
    let (resolver, ended) = Actor::spawn(None, Resolver, Arc::new(args)).await.expect("it starts");
    tokio::time::sleep(Duration::from_secs(1)).await;
    let age = "weft_referee_oldest_open_age_seconds{database=\"sh.main\"}";
    let text = recorder.handle().render();
    assert!(text.contains(&format!("{age} 3600\n")), "{text}");
    resolver.stop(None);
    ended.await.expect("it stops");
    let text = recorder.handle().render();
    assert!(text.contains(&format!("{age} 0\n")), "{text}");
}

const KEY: KeyHash = KeyHash(7);

fn change(time: u64, origin: u32) -> ConflictingRow {
    let row = Row::from([("v".to_owned(), Some(time.to_string()))]);
    ConflictingRow { version: Version::new(Micros(time), InstanceId(origin)), row: Some(row) }
}

fn case() -> OpenCase {
    OpenCase {
        key: KEY,
        channel: "orders".to_owned(),
        table: TableName::new("shop", "t"),
        row_key: vec![("id".to_owned(), "1".to_owned())],
    }
}

/// A log with one conflict that has this ruling. The first `refusals` attempts cannot write its row.
#[derive(Clone)]
struct Crowded {
    ruling: Ruling,
    refusals: usize,
    hearings: Arc<AtomicUsize>,
}

impl PendingConflicts for Crowded {
    fn open(&self, _cases_max: usize) -> BoxFuture<'_, Result<Vec<OpenCase>, TargetError>> {
        let closed = self.hearings.load(Ordering::SeqCst) > self.refusals;
        ready(Ok(if closed { Vec::new() } else { vec![case()] })).boxed()
    }

    fn backlog(&self) -> BoxFuture<'_, Result<ConflictBacklog, TargetError>> {
        ready(Ok(ConflictBacklog::default())).boxed()
    }

    fn recorded(&self, _id: u64) -> BoxFuture<'_, Result<Option<OpenCase>, TargetError>> {
        ready(Ok(Some(case()))).boxed()
    }

    fn hold<'a>(
        &'a self,
        _case: &'a OpenCase,
    ) -> BoxFuture<'a, Result<Box<dyn LockedConflictRow>, TargetError>> {
        ready(Ok(Box::new(self.clone()) as Box<dyn LockedConflictRow>)).boxed()
    }
}

impl LockedConflictRow for Crowded {
    fn fits(&self) -> bool {
        true
    }

    fn server_id(&self) -> u32 {
        1
    }

    fn position(&self) -> LogPosition {
        LogPosition::default()
    }

    fn position_now(&mut self) -> BoxFuture<'_, Result<LogPosition, TargetError>> {
        ready(Ok(LogPosition::default())).boxed()
    }

    fn entries(&mut self) -> BoxFuture<'_, Result<Vec<Entry>, TargetError>> {
        let entry = Entry {
            id: 1,
            scn: Scn::ZERO,
            age_us: 0,
            incoming: change(10, 2),
            base: None,
            local: change(20, 1),
            verdict: Verdict::LocalWon,
            ruling: self.ruling,
            stands_for: None,
        };
        ready(Ok(vec![entry])).boxed()
    }

    fn row(&self) -> Option<Row> {
        change(20, 1).row
    }

    fn write<'a>(
        &'a mut self,
        _ruled: &'a Resolution,
    ) -> BoxFuture<'a, Result<Result<(), RulingReason>, TargetError>> {
        let refused = self.hearings.load(Ordering::SeqCst) < self.refusals;
        ready(Ok(if refused { Err(RulingReason::DuplicateKey) } else { Ok(()) })).boxed()
    }

    fn commit(self: Box<Self>) -> BoxFuture<'static, Result<(), TargetError>> {
        self.hearings.fetch_add(1, Ordering::SeqCst);
        ready(Ok(())).boxed()
    }

    fn release(self: Box<Self>) -> BoxFuture<'static, ()> {
        self.hearings.fetch_add(1, Ordering::SeqCst);
        ready(()).boxed()
    }
}

/// Says that the incoming change wins, and counts how often it was asked.
#[derive(Default)]
struct Program(AtomicUsize);

impl ConflictWebhook for Program {
    fn ask<'a>(
        &'a self,
        _case: &'a OpenCase,
        _contest: &'a Contest,
    ) -> BoxFuture<'a, Result<Winner, ConflictWebhookError>> {
        self.0.fetch_add(1, Ordering::SeqCst);
        ready(Ok(Winner::Challenger)).boxed()
    }
}

fn ledger_of(newest: &[(KeyHash, Version)]) -> Arc<SharedLedger> {
    let mut ledger = Ledger::default();
    for (key, version) in newest {
        ledger.record(*key, *version);
    }
    let ledger = Arc::new(SharedLedger::new(ledger));
    ledger.follow(1, LogPosition::default());
    ledger
}

/// Counts the attempts at the conflict, and the requests to the webhook.
async fn hearings_and_questions(ledger: Arc<SharedLedger>, refusals: usize) -> (usize, usize) {
    let program = Arc::new(Program::default());
    let hearings = Arc::new(AtomicUsize::new(0));
    let asking =
        WebhookSettings { arbiter: program.clone(), retries: 0, permits: Arc::new(Semaphore::new(1)) };
    let rule = Rule::Webhook { fallback: PureRule::LastWriteWins };
    let args = ResolverArgs {
        instance: "sh.main".to_owned(),
        pending_conflicts: Arc::new(Crowded { ruling: Ruling::Open, refusals, hearings: hearings.clone() }),
        ledger,
        rules: BTreeMap::from([("orders".to_owned(), ChannelRule { rule, asking: Some(asking) })]),
        metrics: ResolverMetrics::new("sh.main", iter::once("orders")),
        sessions: Semaphore::new(1),
        homes: Arc::default(),
    };
    let (resolver, ended) = Actor::spawn(None, Resolver, Arc::new(args)).await.expect("it starts");
    tokio::time::sleep(Duration::from_secs(10)).await;
    resolver.stop(None);
    ended.await.expect("it stops");
    (hearings.load(Ordering::SeqCst), program.0.load(Ordering::SeqCst))
}

/// The program's answer may have cost a person's minute, and may have effects of its own.
#[tokio::test(start_paused = true)]
async fn a_program_is_not_asked_again_when_its_answer_could_not_be_written_at_once() {
    let ledger = ledger_of(&[(KEY, change(20, 1).version)]);
    assert_eq!(hearings_and_questions(ledger, 4).await, (5, 1), "to ask, thrice in vain, and once for good");
}

/// Two ledgers in which another site has written the winner's row again: once as an application, and once as
/// a compensating write.
fn written_and_compensated() -> [Arc<SharedLedger>; 2] {
    let (won, again) = (change(20, 1).version, change(20, 3).version);
    [ledger_of(&[(KEY, again)]), ledger_of(&[(KEY, again), (compensated(KEY, again.origin), won)])]
}

#[tokio::test(start_paused = true)]
async fn a_later_write_ends_a_conflict_unasked_and_a_kept_value_does_not() {
    let [written, compensated] = written_and_compensated();
    assert_eq!(hearings_and_questions(written, 0).await, (1, 0));
    assert_eq!(hearings_and_questions(compensated, 0).await, (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_later_write_forbids_a_replay_and_a_kept_value_does_not() {
    let pending_conflicts = Crowded { ruling: Ruling::Upheld, refusals: 0, hearings: Arc::default() };
    let [written, compensated] = written_and_compensated();
    assert_eq!(replay(&pending_conflicts, &written, 1).await, Err(ReplayRefusal::Changed.into()));
    assert_eq!(replay(&pending_conflicts, &compensated, 1).await, Ok(()));
}
