//! The units that wait in a shard, and how they are gathered into batches.

use std::collections::VecDeque;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

use crate::catalog::CatalogId;
use crate::delivery::Unit;

/// So few tables cost little, however few rows each of them gets.
pub const MANY_TABLES: usize = 64;
/// So many rows a table cost little more than if all were of one.
const ROWS_EACH: usize = 64;
/// So many rows cost little more than if others were committed with them, unless they are of many tables.
pub const ROWS_ENOUGH: usize = 10_000;

/// First in, first out: the order in which keys were given is the order in which they are applied.
#[derive(Default)]
pub struct Queue {
    units: VecDeque<Unit>,
    /// In all of them.
    rows: usize,
    /// Units of each table.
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

    /// How many rows are worth committing together, of the `rows_max` that may be.
    pub fn batch_rows(&self, rows_max: usize) -> usize {
        rows_max.min(ROWS_ENOUGH.max(ROWS_EACH * self.of_table.len()))
    }

    /// Whether what waits makes a whole batch, so that what is still to come would not make it larger.
    pub fn has_whole_batch(&self, rows_max: usize) -> bool {
        self.rows >= self.batch_rows(rows_max) && self.units.front().is_some_and(|unit| unit.part().is_none())
    }

    /// Whether the next batch would write a few rows to each of many tables: each costs the target something.
    pub fn is_thin(&self, rows_max: usize) -> bool {
        let tables = self.of_table.len();
        tables >= MANY_TABLES && self.rows < rows_max.min(ROWS_EACH * tables)
    }

    /// Rows that wait.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The unit that is taken next.
    pub fn first(&self) -> Option<&Unit> {
        self.units.front()
    }

    /// Takes units from the front while they hold no more than `rows_max` rows together; at least
    /// one. A part of a large transaction comes alone, and so does a chunk. The rows of tables without a key are all of one origin, because
    /// the mark gives them one version.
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
