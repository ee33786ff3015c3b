//! Determines for which changes of a transaction the source checked foreign keys. In a two-way channel, only
//! those changes cascade at the target and are checked for missing parents.

use std::collections::HashSet;

use thin_vec::ThinVec;

use crate::capture::binlog::rows_index::RowsEventIndex;
use crate::common::transaction::note::{NoteStamp, RowNote};
use crate::common::transaction::{RowKind, Rows};

/// The notes of the rows, and [`RowNote::Checked`] for each further one of a linked table that was checked. The raw bytes must
/// be as they were captured. The functions take indexes of tables.
///
/// A server that logs cascades flags the cascaded rows as unchecked, and logs them before the change that causes them. So its
/// deletes and updates count as checked if the next checked change can have cascaded to them. It logs a `REPLACE` as a delete
/// and an insert but keeps the children, so its deletes count only if their key stays absent.
pub(super) fn notes(
    rows: &Rows,
    raw: &[u8],
    is_linked: impl Fn(u16) -> bool,
    cascades: impl Fn(u16, u16) -> bool,
) -> ThinVec<NoteStamp> {
    let events = RowsEventIndex::of(raw);
    let (mut notes, mut inserted) = (ThinVec::new(), HashSet::new());
    // The table of the next checked change, unless that is an insert.
    let mut cause: Option<u16> = None;
    // The insert of a REPLACE may be the first row of the next part.
    let mut may_return = rows.part.is_some_and(|part| !part.last);
    for row in rows.rows.iter().rev() {
        let image = if row.kind == RowKind::Insert { row.after } else { row.before };
        let mut is_checked = events.is_checked(image);
        if events.logs_cascades(image) {
            let changed = (row.kind != RowKind::Insert).then_some(row.table);
            cause = if is_checked { changed } else { cause };
            let is_cascaded = cause.zip(changed).is_some_and(|(from, into)| cascades(from, into));
            let is_replaced = row.kind == RowKind::Delete && (may_return || inserted.contains(&row.key));
            is_checked = (is_checked || is_cascaded) && !is_replaced;
            inserted.extend((row.kind == RowKind::Insert).then_some(row.key));
        }
        may_return = false;
        let own =
            (is_checked && row.kind != RowKind::Evict && is_linked(row.table)).then_some(RowNote::Checked);
        notes.extend(rows.note(row).or(own).map(|note| NoteStamp { row: row.row, note }));
    }
    notes.reverse();
    notes
}
