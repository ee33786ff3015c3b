//! Completes rows events whose images lack columns. MariaDB 11.8 omits generated columns from updates and
//! deletes, whatever `binlog_row_image` is. A session whose `binlog_row_image` is not FULL omits other
//! columns too.
//!
//! Later stages need whole images, so the missing columns are filled with NULL. Whether that loses data is
//! decided once the table's definition is known. Generated columns are not lost, because servers that omit
//! them also compute them when they apply such rows.

use std::collections::BTreeSet;

use super::event::set_event_size;
use super::format::Format;
use super::image::image_len;
use super::rows::{RowsError, RowsEvent, all_columns, bitmaps};
use crate::common::byte_cursor::Cursor;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;

const WHAT: &str = "row image that lacks columns";

/// A rows event with whole images.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Filled {
    pub event: Vec<u8>,
    /// The indexes of the columns that an image lacked.
    pub left_out: BTreeSet<u16>,
}

/// Fills the missing columns with NULL. `columns` come from the event's table map, and only their types and
/// metadata are used.
///
/// # Errors
/// The event is truncated, or has a different number of columns.
pub(super) fn fill(event: &[u8], columns: &[Column], format: &Format) -> Result<Filled, RowsError> {
    let (rows, present) = RowsEvent::parse_any(event, format)?;
    if rows.columns != columns.len() {
        return Err(RowsError::ColumnCount { event: rows.columns, table: columns.len() });
    }
    let present = present.map(|bitmap| PresentColumns::new(bitmap, columns));
    let mut filled = event[..rows.rows_at].to_vec();
    filled.truncate(rows.rows_at - bitmaps(rows.kind) * columns.len().div_ceil(8));
    (0..bitmaps(rows.kind)).for_each(|_| filled.extend(all_columns(columns.len())));
    let mut cursor = Cursor::new(&event[rows.rows_at..], WHAT);
    for present in present.iter().cycle() {
        if cursor.is_empty() {
            break;
        }
        present.fill(&mut cursor, columns.len(), &mut filled)?;
    }
    set_event_size(&mut filled);
    let left_out = present.iter().flat_map(|present| present.left_out(columns.len())).collect();
    Ok(Filled { event: filled, left_out })
}

/// The columns that images have.
struct PresentColumns {
    places: Vec<usize>,
    columns: Vec<Column>,
}

impl PresentColumns {
    fn new(bitmap: &[u8], columns: &[Column]) -> PresentColumns {
        let is_there = |at: &usize| bitmap[at / 8] & (1 << (at % 8)) != 0;
        let places: Vec<usize> = (0..columns.len()).filter(is_there).collect();
        let columns = places.iter().map(|at| columns[*at].clone()).collect();
        PresentColumns { places, columns }
    }

    /// Takes an image, and appends it with a NULL for each column that it lacks.
    fn fill(&self, image: &mut Cursor<'_>, count: usize, filled: &mut Vec<u8>) -> Result<(), Malformed> {
        let len = image_len(&self.columns, image.rest())?;
        let (nulls, values) = image.take(len)?.split_at(self.columns.len().div_ceil(8));
        if nulls.is_empty() {
            return Err(Malformed::Short { what: WHAT });
        }
        let at = filled.len();
        filled.resize(at + count.div_ceil(8), 0xff);
        for (bit, place) in self.places.iter().enumerate() {
            if nulls[bit / 8] & (1 << (bit % 8)) == 0 {
                filled[at + place / 8] &= !(1 << (place % 8));
            }
        }
        filled.extend_from_slice(values);
        Ok(())
    }

    fn left_out(&self, count: usize) -> impl Iterator<Item = u16> {
        let lacks = |at: &usize| self.places.binary_search(at).is_err();
        (0..count).filter(lacks).filter_map(|at| u16::try_from(at).ok())
    }
}

#[cfg(test)]
#[path = "left_out_tests.rs"]
mod tests;
