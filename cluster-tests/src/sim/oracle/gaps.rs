//! Checks the writes that capture missed in a gap. They have no version, so they lose to other sites'
//! changes, but each such loss must be recorded in the conflict log.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use weft_core::transport::filter::verdict::Verdict;

use super::{Failure, Violation};
use crate::sim::coverage::{Situation, saw};
use crate::sim::database::{BinlogEvent, LoggedTransaction};
use crate::sim::row::{self, ModelRowId, REPEATABLE_VALUES_FROM, Row, TableId};

/// The rows that the site's applications changed while they had a value that another site may have set as well.
pub fn common_rows_changed(binlog: &[LoggedTransaction]) -> impl Iterator<Item = (TableId, Row)> {
    binlog.iter().filter(|logged| !logged.foreign).flat_map(|logged| &logged.events).filter_map(|event| {
        match *event {
            BinlogEvent::Row { table, before: Some(before), .. }
                if before.value >= REPEATABLE_VALUES_FROM =>
            {
                Some((table, before))
            }
            _ => None,
        }
    })
}

/// Looks at a binlog of which the transactions in `gap` were never captured. Nothing is lost to a change that was made
/// `elsewhere` upon a row just like the one here.
///
/// # Errors
/// A row that was written there is gone without a word.
pub fn losses_are_on_record(
    instance: &str,
    binlog: &[LoggedTransaction],
    gap: Range<usize>,
    elsewhere: &BTreeSet<(TableId, Row)>,
) -> Result<(), Failure> {
    let mut unversioned: BTreeMap<ModelRowId, Row> = BTreeMap::new();
    for (at, logged) in binlog.iter().enumerate().skip(gap.start) {
        for (place, row) in logged.changes() {
            if let Some(was) = unversioned.remove(&place).filter(|_| logged.foreign) {
                saw(Situation::GapWriteReplaced);
                if !has_record(logged, place) && !elsewhere.contains(&(place.0, was)) {
                    let what =
                        format!("{place:?} was {was:?} in the gap of {instance}, until {:?}", logged.end);
                    return Err(Failure::new(Violation::NotRecorded, what));
                }
            }
            unversioned.extend(row.filter(|_| gap.contains(&at) && !logged.foreign).map(|row| (place, row)));
        }
        // Another site has set the same, which leaves no event: the row is that site's now, and has its version.
        unversioned.retain(|place, row| row.value < REPEATABLE_VALUES_FROM || !names(logged, *place));
    }
    Ok(())
}

fn names(logged: &LoggedTransaction, (table, id): ModelRowId) -> bool {
    let key = row::key(table, id);
    logged.events.iter().any(|event| {
        matches!(event, BinlogEvent::Mark { mark, .. } if mark.named.iter().any(|named| named.keys.contains(&key)))
    })
}

/// The record of a row that was evicted has the key of the row that took its value.
fn has_record(logged: &LoggedTransaction, (table, id): ModelRowId) -> bool {
    logged.events.iter().any(|event| {
        matches!(*event, BinlogEvent::Conflict { key, verdict, .. }
            if key == row::key(table, id) || verdict == Verdict::LocalEvicted)
    })
}
