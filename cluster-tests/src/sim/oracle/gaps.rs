//! Writes in a gap have no version, and lose to other sites' changes: never without a record.

use std::collections::BTreeMap;
use std::ops::Range;

use weft_core::filter::verdict::Verdict;

use super::{Broken, Failure};
use crate::sim::coverage::{Situation, saw};
use crate::sim::database::{BinlogEvent, Logged};
use crate::sim::row::{self, RowPlace};

/// Looks at a binlog of which the transactions in `gap` were never captured.
///
/// # Errors
/// A row that was written there is gone without a word.
pub fn losses_are_on_record(instance: &str, binlog: &[Logged], gap: Range<usize>) -> Result<(), Failure> {
    let mut unversioned: BTreeMap<RowPlace, u64> = BTreeMap::new();
    for (at, logged) in binlog.iter().enumerate().skip(gap.start) {
        for (place, row) in logged.changes() {
            if let Some(value) = unversioned.remove(&place).filter(|_| logged.foreign) {
                saw(Situation::GapWriteReplaced);
                if !has_record(logged, place) {
                    let what =
                        format!("{place:?} was {value} in the gap of {instance}, until {:?}", logged.end);
                    return Err(Failure::new(Broken::NotOnRecord, what));
                }
            }
            unversioned
                .extend(row.filter(|_| gap.contains(&at) && !logged.foreign).map(|row| (place, row.value)));
        }
    }
    Ok(())
}

/// The record of a row that was evicted has the key of the row that took its value.
fn has_record(logged: &Logged, (table, id): RowPlace) -> bool {
    logged.events.iter().any(|event| {
        matches!(*event, BinlogEvent::Conflict { key, verdict, .. }
            if key == row::key(table, id) || verdict == Verdict::LocalEvicted)
    })
}
