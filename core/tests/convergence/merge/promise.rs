//! Checks the guarantees of the rule `merge` for one row, from what applications wrote and had seen.
//!
//! Sums are exact and each column has its latest write, unless a delete, key change or eviction of that key
//! was concurrent with another change, or a loss is recorded in the conflict log.
//!
//! A delete that its row has survived is such a loss. The sum is still exact then, unless the delete was made
//! before a merge had reached its site, or was forgotten by the site that inserted the row again.

use weft_core::apply::applier::merge::{Loss, LossCause};
use weft_core::transport::filter::verdict::Verdict;

use crate::mesh::site::WINDOW_US;
use crate::mesh::table::Row;
use crate::mesh::world::{World, Written};

/// What a transaction of an application did to one key.
#[derive(Debug, Clone, Copy)]
struct Op<'a> {
    of: &'a Written,
    /// Counts all of the key, in the order in which they were made.
    number: usize,
    before: Option<Row>,
    after: Option<Row>,
}

impl Op<'_> {
    fn has_seen(&self, other: &Op<'_>) -> bool {
        other.number < self.number && self.of.seen[other.of.site] > other.of.frame
    }

    /// Whether this delete is concurrent with another change. A merge is one too: one that crosses the delete shows the row
    /// again for a moment, and somebody may write it.
    fn meets_another(&self, ops: &[Op<'_>]) -> bool {
        let inserts = || ops.iter().filter(|op| op.before.is_none() && op.has_seen(self));
        ops.iter().filter(|op| op.number != self.number).any(|op| match op.has_seen(self) {
            true => op.before.is_some() && !inserts().any(|insert| op.has_seen(insert)),
            false => !self.has_seen(op),
        })
    }

    /// Whether an insert follows this delete by more than the conflict window.
    fn is_forgotten(&self, ops: &[Op<'_>]) -> bool {
        ops.iter().any(|op| op.before.is_none() && op.of.version.time.since(self.of.version.time) > WINDOW_US)
    }
}

fn n(row: Option<Row>) -> i64 {
    row.map_or(0, |row| row.n)
}

/// Panics where a promise is broken. False: none is made of this key.
pub fn holds(world: &World, id: i64) -> bool {
    let key = Row { id, p: 0, q: 0, a: 0, b: 0, n: 0 }.key();
    let frames = world.sites.iter().flat_map(|site| &site.frames).filter_map(|frame| frame.rows());
    if frames.flat_map(|rows| &rows.rows).any(|row| row.key == key && row.version.removed) {
        return false;
    }
    let of_key = |row: Option<Row>| row.filter(|row| row.id == id);
    let events = world
        .written
        .iter()
        .flat_map(|of| of.events.iter().map(move |(before, after)| (of, of_key(*before), of_key(*after))));
    let events = events.filter(|(_, before, after)| before.or(*after).is_some());
    let ops: Vec<Op<'_>> =
        events.zip(0..).map(|((of, before, after), number)| Op { of, number, before, after }).collect();
    let is_outlived = world
        .conflicts()
        .iter()
        .any(|one| one.key == key && one.incoming.is_none() && one.verdict == Verdict::LocalWon);
    let mut sum = n(world.first.iter().find(|row| row.id == id).copied());
    for op in &ops {
        if op.after.is_none()
            && (op.meets_another(&ops) || is_outlived && (n(op.before) != sum || op.is_forgotten(&ops)))
        {
            return false;
        }
        sum = op.after.map_or(0, |after| sum + after.n - n(op.before));
    }
    let last_delete = ops.iter().rposition(|op| op.after.is_none());
    let first = world.first.iter().find(|row| row.id == id).filter(|_| last_delete.is_none());
    let ops = &ops[last_delete.map_or(0, |at| at + 1)..];
    let row = world.row(0, id);
    assert_eq!(
        row.is_some(),
        first.is_some() || !ops.is_empty(),
        "a row is missing, or a deleted one is back"
    );
    let Some(row) = row else { return true };
    let accounts =
        world.conflicts().iter().filter(|one| one.key == key).filter_map(|one| one.merged.as_ref());
    let unfit: Vec<&Loss> = accounts
        .flat_map(|account| &account.lost)
        .filter(|loss| loss.cause != LossCause::LaterWrite)
        .collect();
    if !unfit.is_empty() && last_delete.is_some() {
        return false;
    }
    let amount =
        |loss: &&Loss| loss.value.as_deref().and_then(|value| value.parse::<i64>().ok()).expect("a number");
    let left_out: i64 = unfit.iter().filter(|loss| loss.column == "n").map(amount).sum();
    let added: i64 = ops.iter().map(|op| n(op.after) - n(op.before)).sum();
    assert_eq!(row.n, n(first.copied()) + added - left_out, "the sum is wrong");
    if unfit.iter().all(|loss| loss.column == "n") {
        for column in [(|row| (row.p, row.q)) as fn(Row) -> (i64, i64), |row| (row.a, 0), |row| (row.b, 0)] {
            let wrote = ops.iter().filter(|op| op.before.map(column) != op.after.map(column));
            let latest = wrote.max_by_key(|op| (op.of.version, op.number)).and_then(|op| op.after);
            assert_eq!(
                Some(column(row)),
                latest.or(first.copied()).map(column),
                "a column lost its latest write"
            );
        }
    }
    true
}
