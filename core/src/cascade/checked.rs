//! Which changes of a transaction foreign keys were checked for, as a two-way channel needs to know it.

use std::collections::HashSet;

use thin_vec::ThinVec;

use crate::binlog::rows_index::RowsEventIndex;
use crate::transaction::note::{NoteStamp, RowNote};
use crate::transaction::{RowKind, RowStamp, Rows};

/// The notes of the rows, and [`RowNote::Checked`] for each further one that is `wanted` and was checked. The raw bytes must
/// be as they were captured.
///
/// A server that logs cascades flags the cascaded rows as unchecked, and logs them before the change that causes them. So its
/// rows count as checked up to the last one that is. It logs a `REPLACE` as a delete and an insert but keeps the children, so
/// its deletes count only if their key stays absent.
pub(super) fn notes(rows: &Rows, raw: &[u8], wanted: impl Fn(&RowStamp) -> bool) -> ThinVec<NoteStamp> {
    let events = RowsEventIndex::of(raw);
    let (mut notes, mut inserted, mut precedes_checked) = (ThinVec::new(), HashSet::new(), false);
    // The insert of a REPLACE may be the first row of the next part.
    let mut may_return = rows.part.is_some_and(|part| !part.last);
    for row in rows.rows.iter().rev() {
        let image = if row.kind == RowKind::Insert { row.after } else { row.before };
        let mut is_checked = events.is_checked(image);
        if events.logs_cascades(image) {
            precedes_checked |= is_checked;
            let is_replaced = row.kind == RowKind::Delete && (may_return || inserted.contains(&row.key));
            is_checked = precedes_checked && !is_replaced;
            inserted.extend((row.kind == RowKind::Insert).then_some(row.key));
        }
        may_return = false;
        let own = (is_checked && row.kind != RowKind::Evict && wanted(row)).then_some(RowNote::Checked);
        notes.extend(rows.note(row).or(own).map(|note| NoteStamp { row: row.row, note }));
    }
    notes.reverse();
    notes
}
