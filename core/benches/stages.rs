//! Benchmarks the cost per row of the decisions in `core`, without any I/O. Run it with `cargo bench -p
//! weft-core`.

#[path = "../tests/apply/support.rs"]
#[expect(dead_code, reason = "the tests of applying need more of it")]
mod support;

use std::hint::black_box;
use std::sync::Arc;

use bytes::Bytes;
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use support::{Builder, Row, SOURCE, TARGET, scn, unit};
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase, row_events};
use weft_core::apply::applier::merge::Merging;
use weft_core::apply::applier::step::{Found, Outcome, Step};
use weft_core::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::capture::binlog::write::ReplayBuilder;
use weft_core::capture::binlog::write::mysql_format;
use weft_core::capture::binlog::write::row_event;
use weft_core::capture::buffer::frame;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::mark::gtids::AppliedGtids;
use weft_core::capture::mark::runs::AppliedSet;
use weft_core::capture::stamp::{self, Resolved, Scanner};
use weft_core::common::catalog::{CatalogId, Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::scn::LogPosition;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::ScheduleStart;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::channel::schedule::{ScheduleConfig, Scheduler};
use weft_core::transport::channel::watermark::Watermark;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::delivery::Unit;
use weft_core::transport::filter::decide::ConflictRule;

/// Rows, each in a transaction of its own.
const ROWS: u64 = 1_000;

/// A table map event of `shop.t (id BIGINT PRIMARY KEY, v BIGINT)`, without metadata: its columns are given apart.
fn table_map() -> Vec<u8> {
    const BIGINT: u8 = 8;
    let body = [&[1, 0, 0, 0, 0, 0, 1, 0][..], b"\x04shop\0\x01t\0", &[2, BIGINT, BIGINT, 0, 0]].concat();
    let header = EventHeader {
        timestamp: 1_000,
        kind: EventType::TableMap,
        server_id: 7,
        event_size: (HEADER_BYTES + body.len()) as u32,
        log_pos: 0,
        flags: 0,
    };
    [&header.to_bytes()[..], &body].concat()
}

fn table() -> Arc<TableVersion> {
    let column = |name: &str| Column {
        name: name.into(),
        type_code: 8,
        meta: 0,
        nullable: false,
        unsigned: false,
        collation: 0,
        column_type: None,
        default: None,
        generated: false,
        labels: Vec::new(),
    };
    Arc::new(TableVersion {
        name: TableName::new("shop", "t"),
        columns: vec![column("id"), column("v")],
        primary_key: vec![0],
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    })
}

fn image(id: u64) -> Vec<u8> {
    [&[0][..], &id.to_le_bytes(), &(id * 7).to_le_bytes()].concat()
}

fn stamping(criterion: &mut Criterion) {
    let format = Format::parse(&mysql_format()).expect("it is one");
    let event = |id| row_event(RowsKind::Write, &table_map(), &image(id), Flavour::MySql).expect("it is one");
    let transactions: Vec<Bytes> = (0..ROWS).map(|id| event(id).into()).collect();
    let table = table();
    let mut scanner = Scanner::new("sh.main");
    let mut group = criterion.benchmark_group("stamping");
    group.throughput(Throughput::Elements(ROWS));
    group.bench_function("single-row transactions", |bencher| {
        bencher.iter_batched_ref(
            Ledger::default,
            |ledger| {
                for (at, events) in transactions.iter().enumerate() {
                    let mut resolve = |_: &TableMap<'_>| Resolved::Wanted(CatalogId(1), table.clone());
                    let mut scanned = scanner.scan(events, &format, 0, &mut resolve).expect("sound events");
                    stamp::stamp(&mut scanned.rows, &scanned.marks, ledger, SOURCE, Micros(at as u64));
                    black_box(scanned);
                }
            },
            BatchSize::LargeInput,
        );
    });
}

fn deliveries() -> Vec<Arc<Delivery>> {
    let row = |id| Row { id, unique: 0, value: id };
    (0..ROWS).map(|id| Builder::new(id + 1).insert(row(id), id + 1).build()).collect()
}

fn scheduling(criterion: &mut Criterion) {
    let deliveries = deliveries();
    let config = ScheduleConfig {
        consistency: Consistency::Transaction,
        shards: 8,
        window_units_max: 4_096,
        window_rows_max: 16_384,
        window_bytes_max: 16 << 20,
        enough_rows: 40_000,
        above_watermark_max: 65_536,
        many_tables: 64,
        tables: TableFilter::new(["shop.*"]),
    };
    let start = || {
        let watermark = Watermark { scn: scn(0), time: Micros::ZERO };
        ScheduleStart {
            watermark,
            applied: AppliedSet::new(watermark.scn, Vec::new()),
            gtids: AppliedGtids::default(),
        }
    };
    let mut group = criterion.benchmark_group("scheduling");
    group.throughput(Throughput::Elements(ROWS));
    group.bench_function("push, hand out, acknowledge", |bencher| {
        bencher.iter_batched_ref(
            || Scheduler::new(config.clone(), start()),
            |scheduler| {
                for delivery in &deliveries {
                    scheduler.push(delivery.clone(), 100);
                }
                for given in scheduler.poll().collect::<Vec<_>>() {
                    scheduler.acked(given.shard, &given.units);
                }
                assert!(scheduler.nothing_in_flight());
            },
            BatchSize::LargeInput,
        );
    });
}

/// Runs a batch of inserts to its end, against a target at which every step succeeds.
fn decide(rule: ConflictRule, units: Vec<Unit>, ledger: &Ledger) {
    let config = ApplyConfig {
        rule,
        names_versions: false,
        source: SOURCE,
        target: TARGET,
        began_with_different_rows: false,
        decides: false,
        merging: Merging::No,
        passes_on: false,
        row_events,
    };
    let base = MarkBase { watermark: scn(0), watermark_time: Micros::ZERO, runs: ShardRuns::default() };
    let mut apply = Apply::new(Batcher::new(config).batch(units), base);
    let mut step = apply.start();
    loop {
        let outcome = match step {
            Step::Done(report) => return drop(black_box(report)),
            Step::Lock(rows) => Outcome::Locked(vec![Found::No; rows.len()]),
            Step::ReadPosition => Outcome::Position(LogPosition::default()),
            other => {
                black_box(other);
                Outcome::Ok
            }
        };
        step = apply.next(outcome, ledger);
    }
}

fn deciding(criterion: &mut Criterion) {
    let deliveries = deliveries();
    let units: Vec<Unit> = deliveries.iter().zip(1..).map(|(delivery, at)| unit(delivery, at)).collect();
    let ledger = Ledger::default();
    let mut group = criterion.benchmark_group("deciding");
    group.throughput(Throughput::Elements(ROWS));
    for (name, rule) in [("one way", ConflictRule::None), ("last-write-wins", ConflictRule::LastWriteWins)] {
        group.bench_function(name, |bencher| {
            bencher.iter_batched(
                || units.clone(),
                |units| decide(rule, units, &ledger),
                BatchSize::LargeInput,
            );
        });
    }
}

fn encoding(criterion: &mut Criterion) {
    let (table_map, images) = (table_map(), (0..ROWS).map(image).collect::<Vec<_>>());
    let deliveries = deliveries();
    let mut group = criterion.benchmark_group("encoding");
    group.throughput(Throughput::Elements(ROWS));
    group.bench_function("rows for a replay", |bencher| {
        bencher.iter(|| {
            let mut builder = ReplayBuilder::new(8 << 20, Flavour::MariaDb);
            let images = images.iter().map(Vec::as_slice);
            builder.rows(RowsKind::Write, &table_map, None, images).expect("sound images");
            builder.statements()
        });
    });
    group.bench_function("frames", |bencher| {
        let mut bytes = Vec::new();
        bencher.iter(|| {
            for delivery in &deliveries {
                bytes.clear();
                frame::encode_into(&delivery.transaction, &mut bytes).expect("it fits");
                black_box(&bytes);
            }
        });
    });
}

criterion_group!(stages, stamping, scheduling, deciding, encoding);
criterion_main!(stages);
