//! Runs the real scheduler and applier against a model server. Shards, local writers, lost connections and
//! crashes are interleaved at random, step by step.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase, StaleTables};
use weft_core::apply::applier::merge::Merging;
use weft_core::apply::applier::step::{Outcome, RetryCause, RowSeen, RowWrite, Step};
use weft_core::capture::mark::gtids::AppliedGtids;
use weft_core::capture::mark::runs::AppliedSet;
use weft_core::common::catalog::{TableVersion, UniqueKey};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopKind;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::channel::ordered_tables::OrderedTables;
use weft_core::transport::channel::recovery::ScheduleStart;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::channel::schedule::{ScheduleConfig, Scheduler, ShardId};
use weft_core::transport::channel::watermark::Watermark;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::delivery::Unit;
use weft_core::transport::filter::decide::ConflictRule;

use super::server::Server;
use super::source::{IDS, Source, VALUES};
use super::support::{Row, SOURCE, TARGET, key, scn};

/// A shard's queue and the batch that it is at.
#[derive(Default)]
pub struct Shard {
    queue: VecDeque<Unit>,
    batch: Vec<Unit>,
    apply: Option<Apply>,
    step: Option<Step>,
    runs: ShardRuns,
    /// Rows of the present `Write` that are written.
    written: usize,
    waited: u32,
    races: u32,
    asks_for_more: bool,
}

pub struct World {
    rng: StdRng,
    pub server: Server,
    pub source: Source,
    rule: ConflictRule,
    pub consistency: Consistency,
    scheduler: Scheduler,
    pushed: usize,
    pub shards: Vec<Shard>,
    clock: u64,
    faults: bool,
    pub stale: StaleTables,
    ordered: OrderedTables,
    /// What happened, for the failure message.
    pub log: Vec<String>,
}

fn scheduler(consistency: Consistency, shards: u16, watermark: Watermark, applied: AppliedSet) -> Scheduler {
    let config = ScheduleConfig {
        consistency,
        shards,
        window_units_max: 6,
        window_rows_max: 12,
        window_bytes_max: 1 << 20,
        enough_rows: 8,
        above_watermark_max: 20,
        many_tables: 3,
        tables: TableFilter::new(["*"]),
    };
    Scheduler::new(config, ScheduleStart { watermark, applied, gtids: AppliedGtids::default() })
}

impl World {
    pub fn new(seed: u64, rule: ConflictRule, unique: bool) -> World {
        World::of(seed, rule, unique, Source::new(unique))
    }

    pub fn of(seed: u64, rule: ConflictRule, unique: bool, mut source: Source) -> World {
        let mut rng = StdRng::seed_from_u64(seed);
        let consistency =
            [Consistency::Ordered, Consistency::Transaction, Consistency::Row][rng.random_range(0..3)];
        let shards = rng.random_range(1..4);
        let start = Watermark { scn: scn(0), time: Micros::ZERO };
        let mut server = Server::new(unique);
        server.replicator.one_way = rule == ConflictRule::None;
        for _ in 0..rng.random_range(1..30) {
            source.transaction(&mut rng);
        }
        World {
            server,
            source,
            rule,
            consistency,
            scheduler: scheduler(consistency, shards, start, AppliedSet::new(scn(0), [])),
            pushed: 0,
            shards: (0..shards).map(|_| Shard::default()).collect(),
            clock: 0,
            faults: true,
            stale: StaleTables::default(),
            ordered: OrderedTables::default(),
            log: Vec::new(),
            rng,
        }
    }

    /// What every recovery does: nothing in memory is trusted, the marks tell.
    fn recover(&mut self) {
        self.log.push("recover".into());
        self.ordered.begin();
        for (index, shard) in self.shards.iter_mut().enumerate() {
            self.server.roll_back(index + 1);
            *shard = Shard::default();
            if let Some(mark) = self.server.marks.get(&index) {
                shard.runs = ShardRuns::recovered(mark.runs.clone(), self.consistency);
            }
        }
        let marks: Vec<_> = self.server.marks.values().collect();
        let newest = marks.iter().map(|mark| (mark.watermark, mark.watermark_time)).max();
        let (scn, time) = newest.unwrap_or((scn(0), Micros::ZERO));
        let runs = marks.iter().flat_map(|mark| mark.runs.iter().copied());
        let applied = AppliedSet::new(scn, runs);
        let shards = self.shards.len() as u16;
        self.scheduler = scheduler(self.consistency, shards, Watermark { scn, time }, applied);
        let after = |delivery: &Arc<Delivery>| delivery.transaction.header.scn.transaction() > scn;
        self.pushed = self.source.deliveries.iter().position(after).unwrap_or(self.source.deliveries.len());
    }

    pub fn local_write(&mut self) {
        let id = self.rng.random_range(0..IDS);
        let unique = if self.server.unique { self.rng.random_range(0..VALUES) } else { 0 };
        let value = 1_000_000 + self.clock;
        let row = self.rng.random_bool(0.6).then_some(Row { id, unique, value });
        if self.server.local_write(id, row, Micros(self.clock)) {
            self.log.push(format!("local {id} {row:?}"));
        }
    }

    fn config(&self) -> ApplyConfig {
        ApplyConfig {
            rule: self.rule,
            names_versions: true,
            source: SOURCE,
            target: TARGET,
            began_with_different_rows: false,
            decides: false,
            merging: Merging::No,
            passes_on: false,
            row_events: |delivery, _, image, _| Ok(delivery.transaction.bytes(image).to_vec()),
        }
    }

    /// One step of one shard.
    fn tick(&mut self, index: usize) {
        if self.shards[index].step.is_none() && !self.start_batch(index) {
            return;
        }
        let step = self.shards[index].step.take().expect("there");
        self.log.push(format!("{index}: {}", brief(&step)));
        if self.faults && self.rng.random_bool(0.004) {
            if matches!(step, Step::Commit) && self.rng.random_bool(0.5) {
                self.server.commit(index + 1, index, Micros(self.clock));
            }
            self.recover();
            return;
        }
        match step {
            Step::NeedPart => self.next_part(index),
            Step::Done(_) => self.finish(index),
            Step::Retry(cause) => {
                self.server.roll_back(index + 1);
                let large = self.shards[index].batch[0].part().is_some();
                if large {
                    return self.recover();
                }
                let raced = cause == RetryCause::Raced;
                let shard = &mut self.shards[index];
                shard.races = if raced { shard.races + 1 } else { 0 };
                if cause == RetryCause::Contested {
                    shard.asks_for_more = false;
                    shard.batch.extend(shard.queue.pop_front_if(|unit| unit.part().is_none()));
                }
                self.begin_batch(index);
            }
            Step::Stop(stop) => {
                let goes_on = matches!(stop.kind, StopKind::ConnectionLost | StopKind::Unordered);
                assert!(goes_on, "{}\n{}", stop.reason, self.log.join("\n"));
                self.recover();
            }
            step => self.run(index, step),
        }
    }

    fn start_batch(&mut self, index: usize) -> bool {
        let shard = &mut self.shards[index];
        let Some(first) = shard.queue.pop_front() else { return false };
        let large = first.part().is_some();
        shard.batch = vec![first];
        while !large && self.rng.random_bool(0.7) {
            let Some(unit) = shard.queue.pop_front_if(|unit| unit.part().is_none()) else { break };
            shard.batch.push(unit);
        }
        shard.races = 0;
        shard.asks_for_more = self.rng.random_bool(0.5);
        self.begin_batch(index);
        true
    }

    fn begin_batch(&mut self, index: usize) {
        let config = self.config();
        let watermark = self.scheduler.watermark();
        let shard = &mut self.shards[index];
        let base =
            MarkBase { watermark: watermark.scn, watermark_time: watermark.time, runs: shard.runs.clone() };
        let batch = Batcher::new(config).batch(shard.batch.clone());
        let mut apply = Apply::new(batch, base).after_races(shard.races).over_stale(self.stale.clone());
        if shard.asks_for_more {
            apply = apply.asking_for_more();
        }
        shard.step = Some(apply.start());
        shard.apply = Some(apply);
    }

    fn next_part(&mut self, index: usize) {
        let shard = &mut self.shards[index];
        // Each part is acknowledged once, when the next is asked for.
        let asked = std::mem::take(&mut shard.batch);
        if !asked.is_empty() {
            self.scheduler.acked(ShardId(index as u16), &asked);
        }
        match shard.queue.pop_front() {
            Some(unit) => {
                shard.batch = vec![unit.clone()];
                shard.step = Some(shard.apply.as_mut().expect("running").part(unit));
            }
            None => shard.step = Some(Step::NeedPart),
        }
    }

    fn finish(&mut self, index: usize) {
        let shard = &mut self.shards[index];
        let apply = shard.apply.take().expect("running");
        shard.runs = apply.runs().clone();
        let batch = std::mem::take(&mut shard.batch);
        self.scheduler.acked(ShardId(index as u16), &batch);
    }

    fn run(&mut self, index: usize, step: Step) {
        let session = index + 1;
        let outcome = match &step {
            Step::Begin(isolation) => {
                self.server.begin(session, *isolation);
                Some(Outcome::Ok)
            }
            Step::Lock(rows) => self.server.lock(session, rows).map(Outcome::Locked),
            Step::ReadPosition => Some(Outcome::Position(self.server.position())),
            Step::AwaitLedger(_) if self.faults && self.rng.random_bool(0.02) => Some(Outcome::FenceTimedOut),
            Step::AwaitLedger(position) => {
                self.server.replicate(position.log_pos);
                Some(Outcome::Ok)
            }
            Step::ReadRows(rows) => Some(Outcome::RowsRead(vec![RowSeen::There; rows.len()])),
            Step::WriteMark(mark) => {
                self.server.write_mark(session, (**mark).clone());
                Some(Outcome::Ok)
            }
            Step::Savepoint => {
                self.server.savepoint(session);
                Some(Outcome::Ok)
            }
            Step::RollBackToSavepoint => {
                self.server.roll_back_to_savepoint(session);
                self.shards[index].written = 0;
                Some(Outcome::Ok)
            }
            Step::Write(writes) => self.write(index, writes),
            Step::RecordConflicts(_) => Some(Outcome::Ok),
            Step::Commit => {
                self.server.commit(session, index, Micros(self.clock));
                self.check_evictions(index);
                Some(Outcome::Ok)
            }
            Step::RollBack => {
                self.server.roll_back(session);
                Some(Outcome::Ok)
            }
            Step::ReadCredits(_) | Step::WriteCredits(..) | Step::Rehearse(_) => {
                unreachable!("nothing is merged")
            }
            Step::DeleteSome(_) => unreachable!("all tables have a key"),
            Step::Cascade(_) => unreachable!("no foreign key cascades"),
            Step::NeedPart | Step::Done(_) | Step::Retry(_) | Step::Stop(_) => unreachable!("handled before"),
        };
        self.answer(index, step, outcome);
    }

    fn write(&mut self, index: usize, writes: &[RowWrite]) -> Option<Outcome> {
        if self.source.has_lost_key {
            let source = &*writes[0].delivery.tables[0];
            let unique_keys = vec![UniqueKey { name: "u".into(), columns: vec![1] }];
            if let Err(stop) = self.ordered.admit([(source, &TableVersion { unique_keys, ..source.clone() })])
            {
                return Some(Outcome::Refused(stop));
            }
        }
        self.server.write(index + 1, writes, &mut self.shards[index].written)
    }

    /// A row of the source that was evicted just now lost a value that it was committed with, and another row has
    /// it. (Rows that travel apart from their transaction are in states that were not.)
    fn check_evictions(&self, index: usize) {
        if self.consistency == Consistency::Row {
            return;
        }
        let applied: Vec<Scn> = self.shards[index].batch.iter().map(|unit| unit.scn.transaction()).collect();
        let is_applied =
            |delivery: &&Arc<Delivery>| applied.contains(&delivery.transaction.header.scn.transaction());
        let mut committed: BTreeMap<KeyHash, Row> = BTreeMap::new();
        for delivery in self.source.deliveries.iter().filter(is_applied) {
            let rows = delivery.transaction.rows().expect("a source of rows").rows.iter();
            let left = rows.filter(|row| row.after.len > 0);
            committed.extend(left.map(|row| (row.key, Row::read(delivery.transaction.bytes(row.after)))));
        }
        let marks = &self.server.binlog.last().expect("just committed").marks;
        let evictions = marks.iter().flat_map(|mark| &mark.evictions);
        for eviction in evictions.filter(|eviction| eviction.version.origin == SOURCE) {
            let Some(lost) = committed.get(&eviction.key) else { continue };
            let has_it = |row: &Row| row.id != lost.id && row.unique == lost.unique;
            assert!(
                self.server.rows.values().any(has_it),
                "{lost:?} was evicted for nobody\n{}",
                self.log.join("\n")
            );
        }
    }

    fn answer(&mut self, index: usize, step: Step, outcome: Option<Outcome>) {
        let shard = &mut self.shards[index];
        let outcome = match outcome {
            Some(outcome) => outcome,
            None if shard.waited > 30 => {
                self.server.roll_back(index + 1);
                Outcome::Deadlock
            }
            None => {
                shard.waited += 1;
                shard.step = Some(step);
                return;
            }
        };
        if !matches!(outcome, Outcome::Ok) {
            self.log
                .push(format!("{index}: -> {}", format!("{outcome:?}").chars().take(60).collect::<String>()));
        }
        (shard.waited, shard.written) = (0, 0);
        let apply = shard.apply.as_mut().expect("running");
        shard.step = Some(apply.next(outcome, &self.server.replicator));
    }

    pub fn play(&mut self, local_writers: bool) {
        let mut ticks = 0;
        while self.pushed < self.source.deliveries.len() || !self.scheduler.idle() {
            ticks += 1;
            assert!(ticks < 200_000, "no end\n{:?}", self.scheduler);
            self.faults = ticks < 3_000;
            self.clock += 1;
            if self.pushed < self.source.deliveries.len() && self.rng.random_bool(0.3) {
                let mut delivery = self.source.deliveries[self.pushed].clone();
                self.ordered.stamp(&mut delivery);
                self.scheduler.push(delivery, 1);
                self.pushed += 1;
            }
            for assignment in self.scheduler.poll() {
                self.shards[usize::from(assignment.shard.0)].queue.extend(assignment.units);
            }
            if local_writers && self.rng.random_bool(0.3) && ticks < 3_000 {
                self.local_write();
            }
            if self.rng.random_bool(0.1) {
                let up_to = self.server.binlog.len() as u64;
                self.server.replicate(up_to);
            }
            let index = self.rng.random_range(0..self.shards.len());
            self.tick(index);
        }
        let all = self.server.binlog.len() as u64;
        self.server.replicate(all);
    }

    /// Where the greatest version of each key puts it.
    pub fn expected(&self) -> BTreeMap<u64, Row> {
        let mut newest: BTreeMap<u64, (Version, Option<Row>)> = BTreeMap::new();
        let evictions = self.server.binlog.iter().flat_map(|committed| &committed.marks);
        let evictions = evictions.flat_map(|mark| &mark.evictions).map(|eviction| {
            let id = (0..IDS).find(|&id| key(id) == eviction.key).expect("one of ours");
            (id, eviction.version, None)
        });
        let seen = self.source.seen.iter().chain(&self.server.replicator.seen).copied();
        for (id, version, row) in seen.chain(evictions) {
            let entry = newest.entry(id).or_insert((version, row));
            // Of one transaction's changes of a key the last one counts.
            if version >= entry.0 {
                *entry = (version, row);
            }
        }
        newest.into_iter().filter_map(|(id, (_, row))| row.map(|row| (id, row))).collect()
    }
}

fn brief(step: &Step) -> String {
    match step {
        Step::WriteMark(mark) => format!("mark {:?} evict {:?}", mark.named, mark.evictions),
        Step::Write(writes) => {
            let read = |write: &RowWrite| format!("{:?}", write.op);
            format!("write {:?}", writes.iter().map(read).collect::<Vec<_>>())
        }
        other => format!("{other:?}").chars().take(50).collect(),
    }
}
