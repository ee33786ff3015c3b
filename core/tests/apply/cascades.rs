//! A one-way target must end equal to a source whose server cascades without logging it.
//!
//! The source's events go through the real scanner, filter, graph, scheduler and applier, with several shards, large
//! transactions, failed steps and crashes. `WEFT_SEED=n` repeats one run, and `WEFT_SEEDS` sets how many there are.

mod database;
mod source;
mod target;
mod two_way;

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase};
use weft_core::apply::applier::queue::Queue;
use weft_core::apply::applier::step::Step;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::transaction::{Body, RowKind};
use weft_core::transport::cascade::CascadeGraph;
use weft_core::transport::channel::recovery::start_after;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::channel::schedule::{Pushed, Scheduler, ShardId};
use weft_core::transport::delivery::{Consistency, Delivery};
use weft_core::transport::filter::decide::ConflictRule;

use super::{paths, schedule};
use database::{EXCLUDED, TABLES, draw_keys, place_of};
use source::CascadingSource;
use target::{CascadeTarget, OpenTransaction};

const SHARDS: u16 = 4;
const SEEDS: u64 = 300;

struct ModelShard {
    queue: Queue,
    runs: ShardRuns,
    /// A large transaction that waits for its next part.
    between_parts: Option<(Apply, OpenTransaction)>,
}

/// What a crash loses.
struct DirectionLife {
    scheduler: Scheduler,
    shards: Vec<ModelShard>,
    /// Index of the next frame to pull.
    pulled: usize,
}

impl DirectionLife {
    fn recover(source: &CascadingSource, target: &CascadeTarget, consistency: Consistency) -> DirectionLife {
        let marks: Vec<(u16, Mark)> = target.marks.clone().into_iter().collect();
        let start = start_after(Epoch(1), &marks, &[], None);
        let shard = |shard: u16| {
            let runs = target.marks.get(&shard).map(|mark| mark.runs.clone()).unwrap_or_default();
            ModelShard {
                queue: Queue::default(),
                runs: ShardRuns::recovered(runs, consistency),
                between_parts: None,
            }
        };
        DirectionLife {
            pulled: source
                .log
                .partition_point(|one| one.transaction.header.scn.transaction() <= start.watermark.scn),
            scheduler: Scheduler::new(schedule::config(consistency, SHARDS), start),
            shards: (0..SHARDS).map(shard).collect(),
        }
    }
}

struct CascadeWorld {
    rng: StdRng,
    consistency: Consistency,
    config: ApplyConfig,
    graph: Arc<CascadeGraph>,
    source: CascadingSource,
    target: CascadeTarget,
    life: DirectionLife,
    /// What the mass-delete guard was told.
    net_deletes: BTreeMap<TableName, i64>,
}

impl CascadeWorld {
    fn new(seed: u64, logs_cascades: bool) -> CascadeWorld {
        let mut rng = StdRng::seed_from_u64(seed);
        let consistency =
            [Consistency::Ordered, Consistency::Transaction, Consistency::Row][rng.random_range(0..3)];
        let config =
            ApplyConfig { names_versions: rng.random_bool(0.5), ..paths::config(ConflictRule::None, false) };
        let keys = draw_keys(&mut rng);
        let graph = Arc::new(CascadeGraph::new(keys.clone(), NameCase::Matters));
        let source = CascadingSource::new(keys, logs_cascades);
        let target = CascadeTarget::new([1, 60, 1 << 20][rng.random_range(0..3)], config.names_versions);
        let life = DirectionLife::recover(&source, &target, consistency);
        CascadeWorld { rng, consistency, config, graph, source, target, life, net_deletes: BTreeMap::new() }
    }

    fn crash(&mut self) {
        self.life = DirectionLife::recover(&self.source, &self.target, self.consistency);
    }

    fn pull(&mut self) {
        let Some(delivery) = self.source.log.get(self.life.pulled).cloned() else { return };
        self.life.pulled += 1;
        let delivery = self.graph.stamped(delivery, std::convert::identity);
        assert_eq!(self.life.scheduler.push(delivery, 1), Pushed::Taken);
    }

    /// Has a shard apply one batch, or one part of a large transaction. Each write fails with the probability `faults`.
    fn apply(&mut self, number: u16, faults: f64) {
        let DirectionLife { scheduler, shards, .. } = &mut self.life;
        for handed in scheduler.poll() {
            shards[usize::from(handed.shard.0)].queue.push(handed.units);
        }
        let shard = &mut shards[usize::from(number)];
        if shard.queue.is_empty() {
            return;
        }
        let goes_on = shard.between_parts.is_some();
        let units = shard.queue.take(if goes_on { 1 } else { self.rng.random_range(1..30) });
        let (mut apply, mut open) = shard.between_parts.take().unwrap_or_else(|| {
            let (watermark, runs) = (scheduler.watermark(), shard.runs.clone());
            let base = MarkBase { watermark: watermark.scn, watermark_time: watermark.time, runs };
            let batch = Batcher::new(self.config.clone()).batch(units.clone());
            (Apply::new(batch, base).cascading(&self.graph, true), OpenTransaction::default())
        });
        let mut step = if goes_on { apply.part(units[0].clone()) } else { apply.start() };
        let ledger = Ledger::default();
        while !matches!(step, Step::Done(_) | Step::NeedPart | Step::Retry(_) | Step::Stop(_)) {
            let fault = self.rng.random_bool(faults).then(|| self.rng.random_range(0..3));
            step = apply.next(self.target.run(number, &mut open, step, fault), &ledger);
        }
        match step {
            Step::Done(report) => {
                assert_eq!(report.rows_adjusted, 0, "a row was not as the source had it");
                for (table, net) in report.net_deletes.tables {
                    *self.net_deletes.entry(table).or_default() += net;
                }
                shard.runs = apply.runs().clone();
            }
            Step::NeedPart => shard.between_parts = Some((apply, open)),
            Step::Retry(_) if goes_on => return self.crash(),
            Step::Retry(_) => return shard.queue.put_back(units),
            other => panic!("nothing stops one way: {other:?}"),
        }
        scheduler.acked(ShardId(number), &units);
    }

    fn run(&mut self) {
        for _ in 0..400 {
            match self.rng.random_range(0..200_u16) {
                0 => self.crash(),
                1..50 => self.source.commit(&mut self.rng),
                50..140 => self.pull(),
                shard => self.apply(shard % SHARDS, 0.03),
            }
        }
        for _ in 0..2_000 {
            self.pull();
            (0..SHARDS).for_each(|shard| self.apply(shard, 0.0));
            if self.life.pulled == self.source.log.len() && self.life.scheduler.idle() {
                return;
            }
        }
        panic!("the direction does not get to the end");
    }

    fn check(&self) {
        for (table, name) in TABLES.iter().map(|table| &table.version.name).enumerate() {
            let expected = if table == EXCLUDED { Vec::new() } else { self.source.database.sorted(table) };
            assert_eq!(self.target.database.sorted(table), expected, "{name}");
        }
        for child in self.graph.children() {
            let rows = self.target.database.sorted(place_of(child)).len() as i64;
            assert_eq!(
                self.net_deletes.get(child).copied().unwrap_or(0),
                -rows,
                "the guard's count of {child}"
            );
        }
    }
}

fn seeds(usual: u64) -> std::ops::Range<u64> {
    let number =
        |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("it is a number"));
    number("WEFT_SEED").map_or(0..number("WEFT_SEEDS").unwrap_or(usual), |seed| seed..seed + 1)
}

/// Returns how many rows the targets' cascades have changed.
fn run_all(usual: u64, logs_cascades: bool) -> u64 {
    let run = |seed: u64| {
        let ran = std::panic::catch_unwind(|| {
            let mut world = CascadeWorld::new(seed, logs_cascades);
            world.run();
            world.check();
            world.target.cascaded
        });
        ran.unwrap_or_else(|_| panic!("WEFT_SEED={seed}"))
    };
    seeds(usual).map(run).sum()
}

#[test]
fn a_target_ends_equal_to_a_source_that_cascades_silently() {
    assert!(run_all(SEEDS, false) > 0);
}

/// Random keys, each with the frames in which its source has cascaded silently.
fn frames_with_removals() -> Vec<(Arc<CascadeGraph>, Arc<Delivery>)> {
    let mut frames = Vec::new();
    for seed in 0..SEEDS / 10 {
        let mut rng = StdRng::seed_from_u64(seed);
        let keys = draw_keys(&mut rng);
        let graph = Arc::new(CascadeGraph::new(keys.clone(), NameCase::Matters));
        let mut source = CascadingSource::new(keys, false);
        (0..40).for_each(|_| source.commit(&mut rng));
        let cascading = source.log.into_iter().filter(|frame| !graph.removals(frame).is_empty());
        frames.extend(cascading.map(|frame| (Arc::clone(&graph), frame)));
    }
    assert!(!frames.is_empty());
    frames
}

#[test]
fn a_removal_without_the_head_of_its_event_puts_its_descendants_in_doubt() {
    for (graph, frame) in frames_with_removals() {
        assert!(graph.may_miss(&frame, TableName::clone).is_empty());
        let mut not_events = Delivery::clone(&frame);
        not_events.transaction.raw = [&frame.transaction.raw[..], &[0]].concat().into();
        assert!(!graph.may_miss(&not_events, TableName::clone).is_empty());
    }
}

#[test]
fn an_update_that_a_filter_turns_into_a_delete_does_not_cascade() {
    let leave_filter = |mut frame: Arc<Delivery>| {
        if let Body::Rows(rows) = &mut Arc::make_mut(&mut frame).transaction.header.body {
            for row in rows.rows.iter_mut().filter(|row| row.kind == RowKind::Update) {
                row.kind = RowKind::Delete;
            }
        }
        frame
    };
    for (graph, frame) in frames_with_removals() {
        let stamped = graph.stamped(Arc::clone(&frame), leave_filter);
        let [logged, rows] = [&frame, &stamped].map(|one| one.transaction.rows().expect("it has rows"));
        for (row, index) in logged.rows.iter().zip(0..).filter(|(row, _)| row.kind == RowKind::Update) {
            let table = graph.table(&frame.tables[usize::from(row.table)].name);
            assert!(!table.is_some_and(|table| table.is_removal(rows, index)));
        }
    }
}

#[test]
fn a_target_adds_nothing_to_the_cascades_that_its_source_logs() {
    assert_eq!(run_all(SEEDS / 10, true), 0);
}
