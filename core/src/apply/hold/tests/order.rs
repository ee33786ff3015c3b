//! Tests of the changes that must not overtake a held table: removals of its parent rows, and writes to
//! migration tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;

use super::{NOW, admitted, arrival, intake, lines, rows, rules, scn, statement, table};
use crate::apply::hold::intake::{Arrival, Dependence, Gate, Intake, IntakeRules};
use crate::apply::hold::limit::{QueuePositions, QueueProgress};
use crate::apply::hold::queue::QueueId;
use crate::apply::hold::ties::{ForeignKeyGraph, ForeignKeyLink, QueueTies};
use crate::capture::binlog::testing::column;
use crate::common::scn::Scn;
use crate::common::transaction::{Body, RowKind};

/// Each key is a child, its parent, the column that it refers to, and whether it cascades.
fn graph(keys: &[(&str, &str, &str, bool)]) -> ForeignKeyGraph {
    let link = |&(child, parent, column, cascades): &(&str, &str, &str, bool)| ForeignKeyLink {
        child: table(child),
        parent: table(parent),
        parent_columns: vec![column.to_owned()],
        cascades,
    };
    ForeignKeyGraph(keys.iter().map(link).collect())
}

fn shop() -> ForeignKeyGraph {
    graph(&[
        ("item", "orders", "id", false),
        ("orders", "orders", "id", false),
        ("orders", "customer", "id", false),
        ("orders", "coupon", "code", false),
        ("address", "customer", "id", false),
        ("customer", "tenant", "id", true),
        ("customer", "country", "id", false),
    ])
}

/// The gate at which the main queue stops for this change, while `orders` and `item` are held.
fn gate_of(body: Body) -> Option<Gate> {
    let held = lines(&["orders item"]);
    let rules = IntakeRules { parents: shop().held_parents(&held), ..rules(&held, None) };
    let Arrival::Delivery(mut delivery, bytes) = arrival(1, body) else { panic!("it is a delivery") };
    for version in Arc::make_mut(&mut delivery).tables.iter_mut().map(Arc::make_mut) {
        (version.columns, version.primary_key) = (vec![column("id", 3, 0, 0)], vec![0]);
    }
    let mut main = Intake::new(Some(rules), Scn::ZERO, None);
    main.push(Arrival::Delivery(delivery, bytes), NOW);
    admitted(&mut main, NOW);
    main.gate().cloned()
}

fn dependence(body: Body) -> Option<Dependence> {
    if let Some(Gate::Depends(change)) = gate_of(body) { Some(change.cause) } else { None }
}

#[test]
fn a_hold_takes_the_descendants_of_its_table_and_neither_parents_nor_siblings() {
    assert_eq!(shop().with_descendants([table("orders")]), BTreeSet::from(["item", "orders"].map(table)));
    let ties = shop().ties(&lines(&["orders item", "free", "customer address"]));
    assert_eq!(ties, QueueTies(BTreeSet::from([(QueueId(0), QueueId(2))])));
}

#[test]
fn only_removals_that_can_reach_a_held_table_wait_for_it() {
    for (name, kind, waits) in [
        ("customer", RowKind::Insert, false),
        ("customer", RowKind::Update, false),
        ("customer", RowKind::Delete, true),
        ("coupon", RowKind::Insert, false),
        ("coupon", RowKind::Update, true),
        ("tenant", RowKind::Delete, true),
        ("country", RowKind::Delete, false),
        ("address", RowKind::Delete, false),
        ("orders", RowKind::Delete, false),
    ] {
        let mut changed = rows(&[("free", -1), (name, 1)]);
        changed.rows[1].kind = kind;
        assert_eq!(
            dependence(Body::Rows(changed)),
            waits.then_some(Dependence::Removal),
            "{kind:?} in {name}"
        );
    }
    for (text, waits) in [
        ("ALTER TABLE customer ADD note TEXT", false),
        ("ALTER TABLE customer MODIFY id BIGINT", true),
        ("TRUNCATE customer", true),
        ("TRUNCATE address", false),
    ] {
        assert_eq!(dependence(statement(text)), waits.then_some(Dependence::Removal), "{text}");
    }
}

#[test]
fn bookkeeping_leaves_the_main_line_while_anything_is_held() {
    for name in ["django_migrations", "DATABASECHANGELOG", "crm._prisma_migrations"] {
        let written = || Body::Rows(rows(&[("free", 1), (name, 1)]));
        let Some(Gate::Depends(change)) = gate_of(written()) else { panic!("{name} does not wait") };
        assert_eq!((change.tables, change.cause), (vec![table(name)], Dependence::Bookkeeping));
        assert_eq!(admitted(&mut intake(&lines(&[]), None, [written()]), NOW).len(), 2);
    }
}

#[test]
fn bookkeeping_follows_each_statement_of_another_line_and_no_later_one() {
    let held = lines(&["a", "django_migrations"]);
    let bodies = || {
        let record = || Body::Rows(rows(&[("django_migrations", 1)]));
        [statement("TRUNCATE a"), record(), statement("DROP TABLE a"), record()]
    };
    let (mut statements, mut records) = (intake(&held, Some(0), bodies()), intake(&held, Some(1), bodies()));
    for expected in [vec![], vec![2], vec![4]] {
        admitted(&mut statements, NOW);
        records.migration_tables_until = Some(statements.applied_before(statements.admitted()));
        assert_eq!(Vec::from_iter(admitted(&mut records, NOW).into_iter().map(|(at, _)| at)), expected);
        assert_eq!(records.waits_at_migration_table(), expected != [4]);
        statements.open();
    }
}

#[test]
fn other_rows_pass_a_statement_that_is_tried_again_but_bookkeeping_does_not() {
    let row = |name| Body::Rows(rows(&[(name, 1)]));
    let bodies = [statement("ALTER TABLE a ADD UNIQUE (v)"), row("a"), row("django_migrations")];
    let mut line = intake(&lines(&["*.*"]), Some(0), bodies);
    assert_eq!(admitted(&mut line, NOW), []);
    line.defer();
    assert_eq!(admitted(&mut line, NOW), [(2, "a".to_owned())]);
}

/// The end of the history in the model below. Every position up to it is a transaction.
const END: u64 = 30;

/// A queue in that model: its watermark, the newest transaction that it has started, and its writes to a
/// migration table.
type ModelLine = (u64, u64, BTreeSet<u64>);

fn progress_of((watermark, reached, _): &ModelLine) -> QueueProgress {
    let (watermark, reached, applied_before) = (scn(*watermark), scn(*reached), scn(watermark + 1));
    QueueProgress { watermark, reached, applied_before, waits_at_migration_table: false }
}

proptest! {
    /// Queues advance one transaction at a time, in any order, and are joined when they meet.
    #[test]
    fn lines_never_block_each_other_and_nothing_overtakes_what_it_depends_on(
        starts in prop::collection::vec((0..20_u64, 0..4_u64, prop::collection::btree_set(1..=END, 0..3)), 2..6),
        pairs in prop::collection::vec((0..6_u64, 0..6_u64), 0..6),
        turns in prop::collection::vec(any::<prop::sample::Index>(), 160),
    ) {
        let started = starts.into_iter().map(|(at, ahead, records)| (at, at + ahead, records));
        let mut model: BTreeMap<QueueId, ModelLine> = (0..).map(QueueId).zip(started).collect();
        let pairs = pairs.into_iter().map(|(a, b)| (QueueId(a), QueueId(b)));
        let mut ties = QueueTies(pairs.filter(|(a, b)| a < b && model.contains_key(b)).collect());
        let mut held = lines(&vec!["t"; model.len()]);
        for turn in turns {
            let progress = model.iter().map(|(id, line)| (*id, progress_of(line))).collect();
            let positions = QueuePositions { lines: &held, ties: &ties, progress };
            if let Some((older, newer)) = positions.meeting() {
                let (_, _, records) = model.remove(&newer).expect("it met another line");
                model.get_mut(&older).expect("it met another line").2.extend(records);
                held.0.retain(|line| line.id != newer);
                let joined = |line: QueueId| if line == newer { older } else { line };
                let pairs = ties.0.iter().map(|(a, b)| (joined(*a), joined(*b))).filter(|(a, b)| a != b);
                ties = QueueTies(pairs.map(|(a, b)| (a.min(b), a.max(b))).collect());
                continue;
            }
            let may_advance = |(id, (at, _, records)): &(&QueueId, &ModelLine)| {
                let (limit, next) = (positions.limit(**id), at + 1);
                let allows = |until: Option<Scn>| until.is_none_or(|until| scn(next) <= until);
                next <= END && allows(limit.until) && (!records.contains(&next) || allows(limit.migration_tables_until))
            };
            let free: Vec<QueueId> = model.iter().filter(may_advance).map(|(id, _)| *id).collect();
            if free.is_empty() {
                break;
            }
            let id = *turn.get(&free);
            let next = model[&id].0 + 1;
            for (other, (at, ..)) in model.iter().filter(|(other, _)| **other != id) {
                prop_assert!(!ties.0.contains(&(id, *other)) || next <= *at, "a child passes its parent");
                prop_assert!(!model[&id].2.contains(&next) || next <= at + 1, "bookkeeping overtakes");
            }
            let line = model.get_mut(&id).expect("it is free");
            (line.0, line.1) = (next, line.1.max(next));
        }
        prop_assert!(ties.0.is_empty() && model.values().all(|(at, ..)| *at == END), "{:?} {:?}", model, ties);
    }
}
