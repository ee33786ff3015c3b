//! A table without a key is a multiset. A model direction applies random changes with several shards, crashes, and copies
//! the table meanwhile. The oracle: the target ends with exactly the source's rows, each as often.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase};
use weft_core::apply::applier::queue::Queue;
use weft_core::apply::applier::step::{Found, Outcome, Report, RowWrite, Step, WriteOp};
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::apply::copy::reload::{Reload, ReloadEnd, ReloadWrite, SnapshotPart};
use weft_core::capture::ledger::Ledger;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::capture::stamp::{self, PlacedMark, UNSTAMPED};
use weft_core::common::catalog::{TableVersion, UNLISTED};
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Ddl, DdlKind};
use weft_core::common::version::Version;
use weft_core::transport::channel::recovery::start_after;
use weft_core::transport::channel::rewind::RewindFilter;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::channel::schedule::{Pushed, Scheduler, ShardId};
use weft_core::transport::delivery::{ChunkId, Consistency, Delivery, Unit};
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::transform::Transforms;

use super::paths::{self, row};
use super::schedule;
use super::support::{Builder, Change, Row, SOURCE, TARGET, scn, unit, version};

const SHARDS: u16 = 3;

/// How often a table has each row.
type Multiset = BTreeMap<Row, u32>;

fn table() -> TableName {
    TableName::new("shop", "t")
}

fn keyless(builder: Builder) -> Delivery {
    let mut delivery = Arc::unwrap_or_clone(builder.build());
    let table = TableVersion { primary_key: Vec::new(), ..TableVersion::clone(&delivery.tables[0]) };
    delivery.tables = [Arc::new(table)].into();
    if let Body::Rows(rows) = &mut delivery.transaction.header.body {
        rows.rows.iter_mut().for_each(|row| (row.key, row.moved) = (KeyHash::NONE, None));
    }
    delivery
}

/// False: there is no such row.
fn remove_one(rows: &mut Multiset, row: Row) -> bool {
    let Some(count) = rows.remove(&row) else { return false };
    rows.extend((count > 1).then_some((row, count - 1)));
    true
}

/// A target with one table. It does what a session does with rows that it does not find.
#[derive(Debug, Clone, Default)]
struct MultisetTarget {
    rows: Multiset,
    marks: BTreeMap<u16, Mark>,
    missed: u32,
}

impl MultisetTarget {
    fn write(&mut self, write: &RowWrite) {
        let (before, after) = match write.op {
            WriteOp::Insert { after } => (None, Some(after)),
            WriteOp::Update { before, after } => (Some(before), Some(after)),
            WriteOp::Delete { before } => (Some(before), None),
            other => panic!("a table without a key gets no {other:?}"),
        };
        let read = |image| Row::read(write.delivery.transaction.bytes(image));
        self.missed += u32::from(before.is_some_and(|image| !remove_one(&mut self.rows, read(image))));
        after.into_iter().for_each(|image| *self.rows.entry(read(image)).or_default() += 1);
    }

    /// Runs a batch in one transaction. Its first write ends in a deadlock if it is `unlucky`, and it returns None.
    fn run(&mut self, shard: u16, apply: &mut Apply, unlucky: bool) -> Option<Result<Report, Stop>> {
        let (mut open, mut step, ledger) = (self.clone(), apply.start(), Ledger::default());
        loop {
            let mut outcome = Outcome::Ok;
            match step {
                Step::Begin(_) | Step::RollBack => open = self.clone(),
                Step::Lock(rows) => outcome = Outcome::Locked(vec![Found::No; rows.len()]),
                Step::ReadPosition => outcome = Outcome::Position(LogPosition { log_index: 1, log_pos: 4 }),
                Step::AwaitLedger(_) => {}
                Step::WriteMark(mark) => drop(open.marks.insert(shard, *mark)),
                Step::Write(writes) => {
                    writes.iter().for_each(|write| open.write(write));
                    outcome = if unlucky { Outcome::Deadlock } else { Outcome::Ok };
                }
                Step::DeleteSome(_) => {
                    outcome = Outcome::Deleted(open.rows.pop_first().map_or(0, |(_, count)| count.into()));
                }
                Step::Commit => *self = open.clone(),
                Step::Done(report) => return Some(Ok(report)),
                Step::Retry(_) => return None,
                Step::Stop(stop) => return Some(Err(stop)),
                other => panic!("a table without a key needs no {other:?}"),
            }
            step = apply.next(outcome, &ledger);
        }
    }
}

/// A copy that is under way, with the parts of its snapshot that the direction does not have yet.
struct RunningCopy {
    reload: Reload,
    /// None: the snapshot is not taken yet.
    parts: Option<Vec<SnapshotPart>>,
    awaited: Option<ChunkId>,
}

/// What a crash loses.
struct ModelLife {
    scheduler: Scheduler,
    shards: Vec<(Queue, ShardRuns)>,
    /// Index of the next transaction to pull.
    pulled: usize,
    copy: Option<RunningCopy>,
}

impl ModelLife {
    fn recover(target: &MultisetTarget, log: &[Arc<Delivery>], consistency: Consistency) -> ModelLife {
        let marks: Vec<(u16, Mark)> = target.marks.clone().into_iter().collect();
        let start = start_after(Epoch(1), &marks, &[], None);
        let shard = |shard| {
            let runs = target.marks.get(&shard).map(|mark| mark.runs.clone()).unwrap_or_default();
            (Queue::default(), ShardRuns::recovered(runs, consistency))
        };
        ModelLife {
            pulled: log.partition_point(|one| one.transaction.header.scn <= start.watermark.scn),
            scheduler: Scheduler::new(schedule::config(consistency, SHARDS), start),
            shards: (0..SHARDS).map(shard).collect(),
            copy: None,
        }
    }
}

struct KeylessWorld {
    rng: StdRng,
    consistency: Consistency,
    source: Multiset,
    log: Vec<Arc<Delivery>>,
    target: MultisetTarget,
    life: ModelLife,
    /// What the copy's job says at the target.
    needs_copy: bool,
    chunks: u64,
}

impl KeylessWorld {
    fn new(seed: u64) -> KeylessWorld {
        let mut rng = StdRng::seed_from_u64(seed);
        let consistency =
            [Consistency::Ordered, Consistency::Transaction, Consistency::Row][rng.random_range(0..3)];
        let target = MultisetTarget::default();
        let life = ModelLife::recover(&target, &[], consistency);
        let (source, log) = Default::default();
        KeylessWorld { rng, consistency, source, log, target, life, needs_copy: false, chunks: 0 }
    }

    /// Of so few that most have duplicates.
    fn any_row(&mut self) -> Row {
        row(self.rng.random_range(0..3), self.rng.random_range(0..2))
    }

    fn commit_at_source(&mut self) {
        let number = self.log.len() as u64 + 1;
        let mut builder = Builder::new(number);
        for _ in 0..self.rng.random_range(0..4) {
            let (old, new) = (self.any_row(), self.any_row());
            let before = (self.rng.random_bool(0.6) && remove_one(&mut self.source, old)).then_some(old);
            let after = (before.is_none() || self.rng.random_bool(0.5)).then_some(new);
            after.into_iter().for_each(|row| *self.source.entry(row).or_default() += 1);
            builder = builder.change(Change::of(before, after, version(number), None));
        }
        self.log.push(if builder.changes.is_empty() {
            builder.heartbeat()
        } else {
            Arc::new(keyless(builder))
        });
    }

    fn pull(&mut self) {
        let Some(mut delivery) = self.log.get(self.life.pulled).cloned() else { return };
        self.life.pulled += 1;
        if let Some(copy) = &mut self.life.copy {
            delivery = copy.reload.divert(delivery);
        }
        assert_eq!(self.life.scheduler.push(delivery, 1), Pushed::Taken);
    }

    /// The last part comes first.
    fn snapshot(&self) -> Vec<SnapshotPart> {
        let rows: Vec<Row> =
            self.source.iter().flat_map(|(row, count)| vec![*row; *count as usize]).collect();
        let part = |rows: &[Row], is_last| {
            let builder =
                rows.iter().fold(Builder::new(self.log.len() as u64), |all, row| all.insert(*row, 1));
            let mut rows = keyless(builder);
            rows.transaction.header.format = UNLISTED;
            SnapshotPart { rows, is_last }
        };
        std::iter::once(part(&[], true)).chain(rows.chunks(3).map(|rows| part(rows, false))).collect()
    }

    /// One step of the copy, as the copier and the direction take it.
    fn copy(&mut self) {
        let Some(mut copy) = self.life.copy.take() else {
            let reload = Reload::new(table(), table(), ChunkSize { rows: 3, bytes: 1 << 20 });
            self.life.copy = self.needs_copy.then_some(RunningCopy { reload, parts: None, awaited: None });
            return;
        };
        if let Some(end) = copy.reload.end() {
            assert_eq!(end, ReloadEnd::Complete);
            self.needs_copy = false;
            return;
        }
        match &mut copy.parts {
            None => copy.parts = Some(self.snapshot()),
            Some(parts) if copy.reload.wants_part() => {
                copy.reload.arrived(parts.pop().expect("one is the last"))
            }
            Some(_) => {}
        }
        let scheduler = &mut self.life.scheduler;
        let pushed_to = scheduler.pushed_to().expect("no transaction is large");
        if let Some(write) = copy.reload.next_write(pushed_to, scheduler.watermark().scn) {
            self.chunks += 1;
            let id = ChunkId(self.chunks);
            copy.awaited = Some(id);
            scheduler.push_chunk(match write {
                ReloadWrite::Rows(rows) => Unit::of_chunk(id, rows),
                ReloadWrite::Task(task) => Unit::of_task(id, task),
            });
        }
        self.life.copy = Some(copy);
    }

    fn apply(&mut self, shard: u16, has_faults: bool) {
        let ModelLife { scheduler, shards, copy, .. } = &mut self.life;
        for handed in scheduler.poll() {
            shards[usize::from(handed.shard.0)].0.push(handed.units);
        }
        let (queue, runs) = &mut shards[usize::from(shard)];
        if queue.is_empty() {
            return;
        }
        let (units, watermark) = (queue.take(self.rng.random_range(1..8)), scheduler.watermark());
        let base = MarkBase { watermark: watermark.scn, watermark_time: watermark.time, runs: runs.clone() };
        let mut apply =
            Apply::new(Batcher::new(paths::config(ConflictRule::None, false)).batch(units.clone()), base);
        let Some(report) = self.target.run(shard, &mut apply, has_faults && self.rng.random_bool(0.1)) else {
            return queue.put_back(units);
        };
        let report = report.expect("nothing stops one way");
        *runs = apply.runs().clone();
        scheduler.acked(ShardId(shard), &units);
        if let Some(copy) =
            copy.as_mut().filter(|copy| copy.awaited.is_some() && copy.awaited == units[0].chunk())
        {
            copy.reload.written(report.rows_applied);
        }
    }

    fn crash(&mut self) {
        self.life = ModelLife::recover(&self.target, &self.log, self.consistency);
    }

    fn run(&mut self) {
        for _ in 0..600 {
            let was_copying = self.needs_copy;
            match self.rng.random_range(0..200) {
                0 => self.crash(),
                // The copier fails, while what it has handed over may still be with a shard.
                1 => self.life.copy = None,
                2..20 => self.commit_at_source(),
                20..50 => self.pull(),
                50..100 => self.copy(),
                shard => self.apply(shard % SHARDS, true),
            }
            // The moment at which the marks must already say which changes the copy has brought.
            if was_copying && !self.needs_copy && self.rng.random_bool(0.5) {
                self.crash();
            }
        }
        for _ in 0..2_000 {
            self.pull();
            self.copy();
            (0..SHARDS).for_each(|shard| self.apply(shard, false));
            if !self.needs_copy && self.life.pulled == self.log.len() && self.life.scheduler.idle() {
                return;
            }
        }
        panic!("the direction does not come to rest");
    }
}

#[test]
fn every_change_is_applied_once_and_in_order_whatever_crashes() {
    for seed in 0..200 {
        let mut world = KeylessWorld::new(seed);
        world.run();
        assert_eq!((&world.target.rows, world.target.missed), (&world.source, 0), "seed {seed}");
    }
}

#[test]
fn a_copy_ends_with_the_rows_of_the_source_whatever_the_target_had_and_whatever_crashes() {
    for seed in 0..300 {
        let mut world = KeylessWorld::new(seed);
        for _ in 0..10 {
            let (old, stale) = (world.any_row(), world.any_row());
            *world.source.entry(old).or_default() += 1;
            *world.target.rows.entry(stale).or_default() += 1;
        }
        world.log.push(Builder::new(1).heartbeat());
        world.needs_copy = true;
        world.run();
        assert_eq!(world.target.rows, world.source, "seed {seed}");
    }
}

#[test]
fn a_statement_about_the_table_or_a_failover_voids_its_copy() {
    let copying = || {
        let mut reload = Reload::new(table(), table(), ChunkSize { rows: 3, bytes: 1 << 20 });
        reload.arrived(SnapshotPart { rows: keyless(Builder::new(5)), is_last: true });
        reload
    };
    let ddl = |table: &str| Ddl {
        kind: DdlKind::Other,
        schema: "shop".into(),
        statement: format!("ALTER TABLE {table} ADD c INT"),
        tables: vec![TableName::new("shop", table)],
    };
    let mut reload = copying();
    reload.altered(&ddl("other"));
    assert_eq!(reload.end(), None);
    reload.altered(&ddl("t"));
    assert_eq!(reload.end(), Some(ReloadEnd::Void));

    let (mut reload, mut promoted) = (copying(), scn(1));
    promoted.epoch += 1;
    assert!(reload.next_write(promoted, scn(1)).is_none());
    assert_eq!(reload.end(), Some(ReloadEnd::Void));

    // The table has got a key by a statement that was not logged.
    let mut reload = copying();
    reload.divert(Builder::new(6).insert(row(1, 1), 6).build());
    assert_eq!(reload.end(), Some(ReloadEnd::Void));
}

#[test]
fn a_rewind_leaves_out_the_keyless_changes_that_may_have_been_applied() {
    let mut rewind = RewindFilter::new(Some(scn(11)), Transforms::default());
    let mut filtered = |delivery: Delivery| {
        let mut delivery = Arc::new(delivery);
        let tables = rewind.filter(&mut delivery);
        (tables, delivery.transaction.rows().map(|rows| rows.rows.len()))
    };
    let insert = |number| Builder::new(number).insert(row(1, 1), number);
    assert_eq!(filtered(Arc::unwrap_or_clone(insert(9).build())), (vec![], Some(1)));
    assert_eq!(filtered(keyless(insert(10))), (vec![table()], Some(0)));
    assert_eq!(filtered(keyless(insert(11))), (vec![], Some(0)));
    assert_eq!(filtered(keyless(insert(12))), (vec![], Some(1)));
}

fn two_way(target: &mut MultisetTarget, units: Vec<Unit>) -> Result<Report, Stop> {
    let config: ApplyConfig = paths::config(ConflictRule::LastWriteWins, false);
    let base = MarkBase { watermark: scn(1), watermark_time: Micros(1), runs: ShardRuns::default() };
    target
        .run(0, &mut Apply::new(Batcher::new(config).batch(units), base), false)
        .expect("nothing is retried")
}

/// An insert that the target's capture took for a local one, or for another site's, would be sent back or never sent on.
#[test]
fn two_ways_equal_inserts_all_arrive_and_keep_their_origin() {
    let origins = [SOURCE, SOURCE, InstanceId(7), SOURCE];
    let insert = |(origin, number): (InstanceId, u64)| {
        let change = Change::of(None, Some(row(1, 1)), Version::new(Micros(number), origin), None);
        unit(&Arc::new(keyless(Builder::new(number).change(change))), number)
    };
    let (mut queue, mut target, mut captured) = (Queue::default(), MultisetTarget::default(), Vec::new());
    queue.push(origins.into_iter().zip(10..).map(insert).collect());
    while !queue.is_empty() {
        let units = queue.take(100);
        let logged = units.iter().fold(Builder::new(99), |all, _| all.insert(row(1, 1), 0));
        two_way(&mut target, units).expect("inserts are applied");

        let Body::Rows(mut rows) = keyless(logged).transaction.header.body else { panic!("it has rows") };
        rows.rows.iter_mut().for_each(|row| row.version = UNSTAMPED);
        let marks = [PlacedMark { rows_before: 0, mark: target.marks[&0].clone() }];
        stamp::stamp(&mut rows, &marks, &mut Ledger::default(), TARGET, Micros(99));
        captured.extend(rows.rows.iter().map(|row| row.version.origin));
    }
    assert_eq!(target.rows, Multiset::from([(row(1, 1), 4)]));
    assert_eq!(captured, origins);
}

#[test]
fn two_ways_an_update_or_a_delete_stops_at_its_change_and_writes_nothing() {
    for after in [None, Some(row(1, 2))] {
        let insert = Arc::new(keyless(Builder::new(10).insert(row(1, 1), 10)));
        let change = Change::of(Some(row(1, 1)), after, version(11), None);
        let change = Arc::new(keyless(Builder::new(11).change(change)));
        let mut target = MultisetTarget::default();
        // Without an SCN the shard takes the batch apart, so that the insert before the change is applied.
        let stop = two_way(&mut target, vec![unit(&insert, 0), unit(&change, 1)]).expect_err("it stops");
        assert_eq!((stop.kind, stop.scn), (StopKind::DoesNotFit, None));
        let stop = two_way(&mut target, vec![unit(&change, 1)]).expect_err("it stops");
        assert_eq!(stop.scn, Some(scn(11)));
        assert_eq!((stop.reason.code, stop.reason.tables), (StopCode::NoPrimaryKey, [table()].into()));
        assert!(target.rows.is_empty() && target.marks.is_empty());
    }
}
