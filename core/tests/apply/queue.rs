//! Compares a shard's queue of units with a plain list, under random operations.

use proptest::prelude::*;
use weft_core::apply::applier::queue::Queue;
use weft_core::common::catalog::CatalogId;
use weft_core::common::scn::Scn;
use weft_core::common::transaction::Part;
use weft_core::transport::delivery::Unit;

use super::support::{Builder, Row, scn};

#[derive(Debug, Clone)]
enum Act {
    /// Of so many rows; true: they are a part of a large transaction.
    Push(Vec<(u32, bool)>),
    Take(usize),
    /// What was taken last.
    PutBack,
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        proptest::collection::vec((1u32..6, proptest::bool::weighted(0.1)), 0..6).prop_map(Act::Push),
        (0usize..12).prop_map(Act::Take),
        Just(Act::PutBack),
    ]
}

fn unit(n: u64, rows: u32, is_part: bool) -> Unit {
    let mut builder = Builder::new(n);
    builder.part = is_part.then_some(Part { index: 0, last: true });
    let row = |id| Row { id, unique: 0, value: n };
    let delivery = (0..rows).fold(builder, |builder, id| builder.insert(row(u64::from(id)), n)).build();
    Unit::new(delivery, 0..rows, scn(n), n)
}

fn scns(units: &[Unit]) -> Vec<Scn> {
    units.iter().map(|unit| unit.scn).collect()
}

/// One row of each of so many tables, again and again.
fn of_tables(tables: u64, rows: u64) -> Queue {
    let unit = |n: u64| {
        let mut builder = Builder::new(n).insert(Row { id: n, unique: 0, value: n }, n);
        builder.table = CatalogId((n % tables) as u32);
        Unit::new(builder.build(), 0..1, scn(n), n)
    };
    let mut queue = Queue::default();
    queue.push((0..rows).map(unit).collect());
    queue
}

#[test]
fn a_batch_is_thin_that_has_a_few_rows_for_each_of_many_tables() {
    let thin = |tables, rows| of_tables(tables, rows).is_thin(5_000);
    assert!(thin(64, 64) && thin(64, 4_095) && thin(1_000, 4_999));
    assert!(!thin(63, 63), "few tables");
    assert!(!thin(64, 4_096), "64 rows each");
    assert!(!thin(1_000, 5_000), "more would not fit");
    let mut queue = of_tables(64, 128);
    queue.take(65);
    assert!(!queue.is_thin(5_000), "one of the tables has no rows any more");
}

#[test]
fn more_rows_are_worth_committing_together_where_they_are_of_many_tables() {
    let worth = |tables, rows_max| of_tables(tables, tables).batch_rows(rows_max);
    assert_eq!((worth(1, 5_000), worth(1, 40_000), worth(100, 40_000)), (5_000, 10_000, 10_000));
    assert_eq!((worth(500, 40_000), worth(500, 20_000)), (32_000, 20_000));
}

proptest! {
    #[test]
    fn batches_are_what_was_pushed_in_order_and_as_large_as_they_may_be(acts in proptest::collection::vec(act(), 0..40)) {
        let (mut queue, mut model, mut taken, mut n) = (Queue::default(), Vec::new(), Vec::new(), 0);
        let rows = |units: &[Unit]| units.iter().map(|unit| unit.rows.len()).sum::<usize>();
        for act in acts {
            match act {
                Act::Push(pushed) => {
                    let units: Vec<Unit> = pushed.into_iter().map(|(rows, is_part)| { n += 1; unit(n, rows, is_part) }).collect();
                    model.extend(units.clone());
                    queue.push(units);
                }
                Act::Take(rows_max) => {
                    taken = queue.take(rows_max);
                    prop_assert_eq!(scns(&taken), scns(&model[..taken.len()]));
                    prop_assert!(taken.len() <= 1 || rows(&taken) <= rows_max && taken.iter().all(|unit| unit.part().is_none()));
                    let rest = model.split_off(taken.len());
                    if let Some(next) = rest.first() {
                        let is_full = rows(&taken) + next.rows.len() > rows_max;
                        let alone = [taken.first(), Some(next)].into_iter().flatten().any(|unit| unit.part().is_some());
                        prop_assert!(!taken.is_empty() && (is_full || alone));
                    }
                    model = rest;
                }
                Act::PutBack => {
                    model.splice(..0, taken.clone());
                    queue.put_back(std::mem::take(&mut taken));
                }
            }
            prop_assert_eq!((queue.rows(), queue.is_empty()), (rows(&model), model.is_empty()));
            prop_assert_eq!(queue.first().map(|unit| unit.scn), model.first().map(|unit| unit.scn));
        }
    }
}
