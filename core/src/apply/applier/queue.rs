//! The queue of units that wait in one shard, and the rules for taking a batch from it.

use std::collections::VecDeque;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

use crate::common::catalog::CatalogId;
use crate::transport::delivery::Unit;

/// Fewer tables than this cost little in one transaction, however few rows each of them gets.
pub const MANY_TABLES: usize = 64;
/// With this many rows for each table, a batch costs little more than if it had only one table.
const ROWS_EACH: usize = 64;
/// A larger batch than this saves little more, unless it has many tables.
pub const ROWS_ENOUGH: usize = 10_000;

/// A first-in, first-out queue, so the changes of one key are applied in the order in which they were given.
#[derive(Default)]
pub struct Queue {
    units: VecDeque<Unit>,
    /// The number of rows in all units.
    rows: usize,
    /// The number of units for each table.
    of_table: HashMap<CatalogId, usize>,
}

impl Queue {
    pub fn push(&mut self, units: Vec<Unit>) {
        units.iter().for_each(|unit| self.count(unit));
        self.units.extend(units);
    }

    /// Puts units back before all others, in their order.
    pub fn put_back(&mut self, units: Vec<Unit>) {
        units.iter().for_each(|unit| self.count(unit));
        units.into_iter().rev().for_each(|unit| self.units.push_front(unit));
    }

    fn count(&mut self, unit: &Unit) {
        self.rows += unit.rows.len();
        if let Some(table) = unit.table() {
            *self.of_table.entry(table).or_default() += 1;
        }
    }

    fn uncount(&mut self, unit: &Unit) {
        self.rows -= unit.rows.len();
        if let Some(table) = unit.table()
            && let Entry::Occupied(mut units) = self.of_table.entry(table)
        {
            *units.get_mut() -= 1;
            if *units.get() == 0 {
                units.remove();
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.units.is_empty()
    }

    /// How many rows are worth committing together, up to `rows_max`.
    pub fn batch_rows(&self, rows_max: usize) -> usize {
        rows_max.min(ROWS_ENOUGH.max(ROWS_EACH * self.of_table.len()))
    }

    /// Whether the waiting units fill a batch, so that waiting for more would not make it larger.
    pub fn has_whole_batch(&self, rows_max: usize) -> bool {
        self.rows >= self.batch_rows(rows_max) && self.units.front().is_some_and(|unit| unit.part().is_none())
    }

    /// Whether the next batch would write only a few rows to each of many tables. Each table has a fixed cost
    /// at the target.
    pub fn is_thin(&self, rows_max: usize) -> bool {
        let tables = self.of_table.len();
        tables >= MANY_TABLES && self.rows < rows_max.min(ROWS_EACH * tables)
    }

    /// The number of waiting rows.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The unit that is taken next.
    pub fn first(&self) -> Option<&Unit> {
        self.units.front()
    }

    /// Takes units from the front, up to a total of `rows_max` rows, but at least one unit. A part of a large
    /// transaction or a chunk of a copy is taken alone. All rows of tables without a primary key must have
    /// the same origin, because the mark gives them one version.
    pub fn take(&mut self, rows_max: usize) -> Vec<Unit> {
        let mut batch: Vec<Unit> = Vec::with_capacity(rows_max.min(self.units.len()));
        let (mut taken, mut origin) = (0, None);
        while let Some(next) = self.units.front() {
            let alone = next.part().is_some() || next.chunk().is_some();
            let is_of_another = next.keyless_origin().is_some_and(|own| own != *origin.get_or_insert(own));
            if !batch.is_empty() && (alone || is_of_another || taken + next.rows.len() > rows_max) {
                break;
            }
            taken += next.rows.len();
            let next = self.units.pop_front().expect("just seen");
            self.uncount(&next);
            batch.push(next);
            if alone {
                break;
            }
        }
        batch
    }
}
