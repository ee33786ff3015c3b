//! The mass-delete guard (the setting named "fuse"), which holds a table that loses too many rows within a
//! minute of its source's time.
//!
//! An insert makes up for a delete, so a table that is used as a queue loses nothing. A table's rows are
//! counted only once its losses exceed the guard's row limit, and only as far as the decision needs.

mod cascades;

use std::collections::{BTreeMap, VecDeque};

use super::queue::GuardTrip;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{RowKind, Rows};
pub use cascades::CascadeDeleteGuard;

/// Deletes are added up over this period, in microseconds.
pub const MINUTE_US: u64 = 60_000_000;
const SECOND_US: u64 = 1_000_000;

/// A table is held if its losses exceed both limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeleteGuardLimit {
    /// A percentage of its rows, from 1 to 99.
    pub percent: u64,
    pub rows: u64,
}

/// A table's losses that exceed the row limit. Whether they also exceed the percentage depends on the table's
/// size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteCount {
    pub at: GuardTrip,
    /// The rows lost, including those of the current transaction.
    pub lost: u64,
    /// How many of those deletes the target has committed.
    gone: u64,
    /// Counting the table's rows may stop at this number.
    pub count_to: u64,
}

#[derive(Debug, Clone)]
pub struct Fuse {
    limit: DeleteGuardLimit,
    tables: BTreeMap<TableName, TableLosses>,
    /// Changes up to this SCN (inclusive) have been counted, and are ignored if they are pulled again.
    counted_to: Scn,
    /// The latest commit time so far. Commit times do not always rise.
    now: Micros,
}

#[derive(Debug, Clone, Default)]
struct TableLosses {
    /// The rows lost in each second, the oldest first.
    seconds: VecDeque<(Micros, u64)>,
    /// How many rows its size allows it to lose, and until when that number is valid.
    allowed: (u64, Micros),
    /// The current transaction, and how many rows its parts have deleted so far.
    open: (Scn, u64),
}

impl TableLosses {
    fn lost(&mut self, now: Micros) -> u64 {
        while self.seconds.front().is_some_and(|(time, _)| now.since(*time) > MINUTE_US) {
            self.seconds.pop_front();
        }
        self.seconds.iter().map(|(_, rows)| rows).sum()
    }

    fn lose(&mut self, rows: u64, scn: Scn, now: Micros) {
        match self.seconds.back_mut().filter(|(time, _)| now.since(*time) < SECOND_US) {
            Some((_, lost)) => *lost += rows,
            None => self.seconds.push_back((now, rows)),
        }
        self.open = (scn, rows + self.open_in(scn));
    }

    fn gain(&mut self, mut rows: u64) {
        while let Some((_, lost)) = self.seconds.back_mut().filter(|_| rows > 0) {
            let made_up = rows.min(*lost);
            (rows, *lost) = (rows - made_up, *lost - made_up);
            if *lost == 0 {
                self.seconds.pop_back();
            }
        }
    }

    fn open_in(&self, scn: Scn) -> u64 {
        if self.open.0 == scn { self.open.1 } else { 0 }
    }
}

impl Fuse {
    pub fn new(limit: DeleteGuardLimit) -> Fuse {
        Fuse { limit, tables: BTreeMap::new(), counted_to: Scn::ZERO, now: Micros::ZERO }
    }

    /// Forgets the tables that now belong to another queue.
    pub fn keep(&mut self, is_own: impl Fn(&TableName) -> bool) {
        self.tables.retain(|table, _| is_own(table));
    }

    /// Counts the rows of the tables that `counts` accepts. If a table's size must be known first, this
    /// counts nothing and returns that table's losses.
    pub fn admit(
        &mut self,
        rows: &Rows,
        (scn, time): (Scn, Micros),
        counts: impl Fn(&TableName) -> bool,
    ) -> Option<DeleteCount> {
        if scn <= self.counted_to {
            return None;
        }
        self.now = self.now.max(time);
        let changed = || rows.tables.iter().map(|table| &table.name).zip(net_losses(rows));
        for (name, more) in changed().filter(|(name, net)| *net > 0 && counts(name)) {
            if let Some(losses) = self.exceeding(name, more.unsigned_abs(), (scn.transaction(), time)) {
                return Some(losses);
            }
        }
        for (name, net) in changed().filter(|(name, _)| counts(name)) {
            self.count(name, net, scn.transaction());
        }
        self.counted_to = scn;
        None
    }

    /// Returns `None` if the table may lose `more` rows in this transaction, whatever its size.
    fn exceeding(&mut self, name: &TableName, more: u64, (scn, time): (Scn, Micros)) -> Option<DeleteCount> {
        let table = self.tables.entry(name.clone()).or_default();
        let before = table.lost(self.now);
        let lost = before + more;
        let allowed = if self.now <= table.allowed.1 { table.allowed.0 } else { 0 };
        (lost > self.limit.rows.max(allowed)).then(|| DeleteCount {
            at: GuardTrip { table: name.clone(), scn, time, cascades_into: None },
            lost,
            gone: before.saturating_sub(table.open_in(scn)),
            count_to: 2 * lost * 100 / self.limit.percent,
        })
    }

    /// `net` is the number of deletes minus the number of inserts in this transaction.
    fn count(&mut self, name: &TableName, net: i64, scn: Scn) {
        if net > 0 {
            self.tables.entry(name.clone()).or_default().lose(net.unsigned_abs(), scn, self.now);
        } else if let Some(table) = self.tables.get_mut(name) {
            table.gain(net.unsigned_abs());
        }
    }

    /// Whether the losses trip the guard, given that the table now has this many rows at the target.
    pub fn blows(&mut self, losses: &DeleteCount, rows: u64) -> bool {
        let allowed = (rows + losses.gone) * self.limit.percent / 100;
        self.tables.entry(losses.at.table.clone()).or_default().allowed = (allowed, self.now.plus(MINUTE_US));
        losses.lost > allowed
    }
}

/// For each table, the number of deletes minus the number of inserts.
fn net_losses(rows: &Rows) -> impl Iterator<Item = i64> {
    let mut net: smallvec::SmallVec<[i64; 4]> = smallvec::smallvec![0; rows.tables.len()];
    // The site that makes a correction has counted it.
    for row in rows.rows.iter().filter(|row| rows.is_of_application(row)) {
        net[usize::from(row.table)] +=
            i64::from(row.kind == RowKind::Delete) - i64::from(row.kind == RowKind::Insert);
    }
    net.into_iter()
}

/// How many rows of the table these delete.
pub fn deletes(rows: &Rows, table: &TableName) -> u64 {
    let is_of = |at: u16| rows.tables[usize::from(at)].name == *table;
    rows.rows
        .iter()
        .filter(|row| row.kind == RowKind::Delete && is_of(row.table) && rows.is_of_application(row))
        .count() as u64
}
