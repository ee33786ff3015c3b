//! Tests the spans of a transaction that passes every stage, on two nodes whose clocks differ.

use std::sync::{Arc, Mutex};

use weft_core::apply::applier::step::{Report, RetryCause, Step};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Part, Transaction};
use weft_core::outputs::trace::id::TraceSampler;
use weft_core::outputs::trace::times::ClockOffset;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::delivery::Unit;

use super::direction::{BatchTrace, DirectionTrace, DirectionTraceArgs};
use super::source::{SourceTrace, SourceTraceArgs};
use super::{Span, SpanValue, Spans};
use crate::pulled::Pulled;
use crate::testing::clock::ModelClock;
use crate::testing::transactions::{inserts, inserts_part, scn, truncate};

const SH: InstanceId = InstanceId(1);
const BJ: InstanceId = InstanceId(2);
/// The clock at bj is two seconds ahead.
const AHEAD_US: u64 = 2_000_000;
const START: Micros = Micros(1_700_000_000_250_000);

#[derive(Default)]
struct KeptSpans(Mutex<Vec<Span>>);

impl Spans for KeptSpans {
    fn take(&self, span: Span) {
        self.0.lock().expect("no test panics with it").push(span);
    }
}

/// Both ends of a direction, and what they told.
struct Ends {
    kept: Arc<KeptSpans>,
    clock: Arc<ModelClock>,
    source: SourceTrace,
    direction: DirectionTrace,
    shard: BatchTrace,
}

impl Ends {
    fn drawing_one_in(one_in: u32) -> Ends {
        let (kept, clock) = (Arc::new(KeptSpans::default()), Arc::new(ModelClock::at(START)));
        let draw = TraceSampler::new("shop", "sh.main", one_in.try_into().expect("not zero"));
        let source = SourceTrace::new(SourceTraceArgs {
            draw,
            spans: kept.clone(),
            clock: clock.clone(),
            instance: "sh.main".to_owned(),
            id: SH,
            passes_on: false,
            names: [(BJ, "bj.main".to_owned())].into(),
        });
        let direction = DirectionTrace::new(DirectionTraceArgs {
            draw,
            spans: kept.clone(),
            clock: clock.clone(),
            channel: "orders".to_owned(),
            source: "sh.main".to_owned(),
            target: "bj.main".to_owned(),
            apart: Arc::new(|| Some(ClockOffset { ahead_us: -(AHEAD_US as i64), within_us: 50 })),
        });
        let shard = direction.shard(3);
        Ends { kept, clock, source, direction, shard }
    }

    /// So many milliseconds after the start, by the source's clock.
    fn at_source(&self, ms: u64) {
        self.clock.set(START.plus(ms * 1_000));
    }

    fn at_target(&self, ms: u64) {
        self.clock.set(START.plus(ms * 1_000 + AHEAD_US));
    }

    /// The link needs 20 ms, as the progress before showed.
    fn pull(&self, transaction: Transaction) -> Vec<Unit> {
        let progress = Pulled::Progress {
            scn: Scn::ZERO,
            source_time: START,
            sent_at: crate::ports::Clock::now(&*self.clock).minus(AHEAD_US + 20_000),
            behind_bytes: 0,
        };
        let unit = unit(transaction);
        self.direction.pulled(&[progress, Pulled::Delivery(unit.delivery.clone(), 100)]);
        vec![unit]
    }

    fn told(&self) -> Vec<Span> {
        std::mem::take(&mut self.kept.0.lock().expect("no test panics with it"))
    }
}

fn change(n: u64, origin: InstanceId) -> Transaction {
    let mut change = inserts(scn(n), &[(1, TableName::new("shop", "t"), origin)], 8);
    change.header.commit_time = START.minus(1_500);
    change
}

fn unit(transaction: Transaction) -> Unit {
    let (scn, rows) = (transaction.header.scn.transaction(), transaction.rows().expect("rows").rows.len());
    let delivery = Delivery {
        transaction,
        tables: Default::default(),
        format: Arc::default(),
        refused: None,
        merged: false,
    };
    Unit::new(Arc::new(delivery), 0..rows as u32, scn, 0)
}

/// Names with their times in milliseconds since the start.
fn times(spans: &[Span]) -> Vec<(&str, i64, i64)> {
    let ms = |time: Micros| (time.0 as i64 - START.0 as i64).div_euclid(1_000);
    spans.iter().map(|span| (&*span.name, ms(span.from), ms(span.to))).collect()
}

#[test]
fn one_trace_tells_where_a_change_was_when_by_one_clock() {
    let ends = Ends::drawing_one_in(1);
    ends.source.read();
    ends.at_source(3);
    ends.source.stored(&change(1, SH), || 0);
    ends.at_source(5);
    ends.source.sent(scn(1), START, "orders", BJ);
    ends.at_target(25);
    let units = ends.pull(change(1, SH));
    ends.at_target(1_025);
    ends.direction.handed(&units);
    ends.at_target(1_030);
    ends.shard.begins(&units);
    ends.shard.step(&Step::Lock(Vec::new()));
    ends.at_target(4_000);
    ends.shard.step(&Step::Commit);
    ends.at_target(4_010);
    ends.shard.step(&Step::Done(Report { rows_applied: 1, ..Report::default() }));
    let told = ends.told();
    assert_eq!(
        times(&told),
        [
            ("change", -2, 3),
            ("read", -2, 0),
            ("store", 0, 3),
            ("buffer", 3, 5),
            ("link", 5, 25),
            ("keys", 25, 1_025),
            ("queue", 1_025, 1_030),
            ("batch", 1_030, 4_010),
            ("lock", 1_030, 4_000),
            ("commit", 4_000, 4_010),
            ("to bj.main", 5, 4_010),
        ]
    );
    let id = |name: &str| told.iter().find(|span| span.name == name).map(|span| span.id);
    let parents: Vec<_> = told.iter().map(|span| span.parent).collect();
    let (root, way, batch) = (id("change"), id("to bj.main"), id("batch"));
    assert_eq!(parents, [None, root, root, root, way, way, way, way, batch, batch, root]);
    assert!(told.iter().all(|span| Some(span.trace) == ends.direction.id(scn(1).with_row(1))));
    assert!(told[10].facts.contains(&("weft.scn", SpanValue::Text(scn(1).to_string()))));
}

#[test]
fn what_was_not_drawn_or_came_from_elsewhere_is_not_told_of() {
    let ends = Ends::drawing_one_in(1_000_000_000);
    ends.source.stored(&change(1, SH), || 0);
    let units = ends.pull(change(1, SH));
    ends.direction.handed(&units);
    ends.shard.begins(&units);
    ends.shard.step(&Step::Done(Report::default()));
    assert_eq!(ends.told(), []);
    let all = Ends::drawing_one_in(1);
    all.source.stored(&change(1, BJ), || 0);
    assert_eq!(all.told(), [], "it came to sh from bj");
}

/// A deadlock, a lost connection, and the change is pulled again: its way began with the first receipt.
#[test]
fn a_change_that_is_tried_again_shows_every_try_on_one_way() {
    let ends = Ends::drawing_one_in(1);
    ends.at_target(20);
    let units = ends.pull(change(1, SH));
    ends.direction.handed(&units);
    ends.shard.begins(&units);
    ends.at_target(30);
    ends.shard.step(&Step::Retry(RetryCause::Deadlock));
    ends.at_target(40);
    ends.shard.begins(&units);
    ends.shard.step(&Step::Stop(Stop::connection_lost()));
    let told = ends.told();
    assert_eq!(times(&told)[3..], [("batch", 20, 40)]);
    assert!(
        told[3].facts.contains(&("weft.batch.retries", SpanValue::Number(1))) && told[3].trouble.is_some()
    );
    ends.at_target(340);
    let again = ends.pull(change(1, SH));
    ends.direction.handed(&again);
    ends.shard.begins(&again);
    ends.at_target(350);
    ends.shard.step(&Step::Done(Report::default()));
    let later = ends.told();
    assert_eq!(
        times(&later),
        [("keys", 340, 340), ("queue", 340, 340), ("batch", 340, 350), ("to bj.main", 0, 350)]
    );
    assert_eq!(Some(later[3].id), told[3].parent);
}

#[test]
fn a_transaction_whose_rows_or_parts_are_applied_apart_has_arrived_with_the_last() {
    let ends = Ends::drawing_one_in(1);
    let row = |origin| (1, TableName::new("shop", "t"), origin);
    let whole = ends.pull(inserts(scn(1), &[row(SH), row(SH)], 8)).remove(0);
    let single = |index: u32| {
        Unit::new(whole.delivery.clone(), index..index + 1, scn(1).with_row(index + 1), whole.sequence)
    };
    for index in 0..2 {
        assert!(!times(&ends.told()).iter().any(|(name, ..)| *name == "to bj.main"));
        let units = [single(index)];
        ends.direction.handed(&units);
        ends.shard.begins(&units);
        ends.shard.step(&Step::Done(Report::default()));
    }
    assert_eq!(times(&ends.told()).last().map(|span| span.0), Some("to bj.main"));

    let part = |index, last| inserts_part(scn(2).with_row(index), &[row(SH)], 8, Some(Part { index, last }));
    let first = ends.pull(part(0, false));
    ends.direction.handed(&first);
    ends.shard.begins(&first);
    ends.shard.step(&Step::NeedPart);
    let last = ends.pull(part(1, true));
    ends.direction.handed(&last);
    ends.shard.step(&Step::Commit);
    ends.shard.step(&Step::Done(Report::default()));
    let told = ends.told();
    let names: Vec<&str> = told.iter().map(|span| &*span.name).collect();
    assert_eq!(names, ["link", "keys", "queue", "batch", "parts", "commit", "to bj.main"]);
}

/// An operator who finds the trace id in the log will search for it.
#[test]
fn a_change_that_a_direction_stops_at_is_told_of_even_if_it_was_not_drawn() {
    let ends = Ends::drawing_one_in(1_000_000_000);
    let stop = Stop {
        scn: Some(scn(1)),
        reason: StopCode::TableMissing.because("no such table"),
        kind: StopKind::DoesNotFit,
    };
    ends.direction.stopped(&stop);
    let told = ends.told();
    assert_eq!((told.len(), told[0].parent, told[0].trouble.as_deref()), (1, None, Some("no such table")));
    assert_eq!(Some(told[0].trace), ends.direction.id(scn(1)));
    DirectionTrace::default().stopped(&stop);
    assert_eq!(DirectionTrace::default().id(scn(1)), None);
}

#[test]
fn a_statement_about_wefts_own_tables_alone_is_no_change() {
    let ends = Ends::drawing_one_in(1);
    for (schemas, is_told) in [(&["weft"][..], false), (&["shop", "weft"], true), (&[], true)] {
        let mut statement = truncate(1).transaction.clone();
        let Body::Ddl(ddl) = &mut statement.header.body else { unreachable!("it is a statement") };
        ddl.tables = schemas.iter().map(|schema| TableName::new(*schema, "t")).collect();
        ends.source.stored(&statement, || 0);
        assert_eq!(!ends.told().is_empty(), is_told, "{schemas:?}");
    }
}
