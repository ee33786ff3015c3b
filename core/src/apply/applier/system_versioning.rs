//! The times of changes to tables `WITH SYSTEM VERSIONING`.
//!
//! The target's server writes the history itself, and takes the time from each statement. One way, no change of such a table
//! is folded, and each statement runs with the time that the change had at the source. The histories are then equal.

use crate::apply::applier::step::{RowWrite, WriteOp};
use crate::capture::binlog::image::Values;
use crate::common::catalog::Column;
use crate::common::key_hash::time_ended;
use crate::common::time::Micros;
use crate::common::transaction::{RowKind, Span};

/// When the source made the change. None: its table is not versioned, or the write is no change that the source logged.
pub fn changed_at(write: &RowWrite) -> Option<Micros> {
    let (delivery, transaction) = (&write.delivery, &write.delivery.transaction);
    if !delivery.is_logged() || matches!(write.op, WriteOp::DeleteHolder { .. }) {
        return None;
    }
    let columns = &delivery.tables[usize::from(write.table)].columns;
    let start = columns.iter().position(Column::is_row_start)?;
    let started = |image: Span| Values::new(columns, transaction.bytes(image)).nth(start)?.ok()?.moment();
    let rows = transaction.rows()?;
    let stamp = rows.rows.get(write.row as usize)?;
    if matches!(stamp.kind, RowKind::Insert | RowKind::Update) {
        return started(stamp.after);
    }
    let first = rows.unique.partition_point(|unique| unique.row < write.row);
    let mut values = rows.unique[first..].iter().take_while(|unique| unique.row == write.row);
    // Release e7a59f37 did not keep the time. The commit time has whole seconds, and the row's last state must not vanish.
    let estimate = || Some(transaction.header.commit_time.max(started(stamp.before)?.plus(1)));
    values.find_map(|unique| time_ended(unique.hash)).or_else(estimate)
}
