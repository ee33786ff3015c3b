//! Reduces before images to the primary key, for row events that are applied at a target. The server needs
//! only the key to find the row, and reads and logs the other columns itself. Sending the whole image would
//! be wasted work.

use crate::capture::binlog::image::ValueRanges;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::TableVersion;

/// Cuts images of one table down to its primary key.
#[derive(Debug)]
pub struct KeyImage<'a> {
    table: &'a TableVersion,
    /// Which columns are kept, lowest bit first.
    columns: Vec<u8>,
    count: usize,
    /// Columns up to the last one of the key.
    needed: usize,
}

impl<'a> KeyImage<'a> {
    /// None if the table has no primary key, or generated columns: MySQL 9.7 logs those of a deleted row as NULL
    /// where the image does not have them.
    pub fn of(table: &'a TableVersion, has_generated: bool) -> Option<KeyImage<'a>> {
        let last = table.primary_key.iter().max().filter(|_| !has_generated)?;
        let mut columns = vec![0; table.columns.len().div_ceil(8)];
        for column in &table.primary_key {
            columns[usize::from(*column) / 8] |= 1 << (column % 8);
        }
        Some(KeyImage { table, columns, count: table.primary_key.len(), needed: usize::from(*last) + 1 })
    }

    /// The bitmap of the columns that are kept, as rows events have it.
    pub(super) fn columns(&self) -> &[u8] {
        &self.columns
    }

    /// Appends what is kept of a whole image.
    ///
    /// # Errors
    /// The image ends early, or has NULL in its key.
    pub(super) fn cut(&self, image: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
        let short = Malformed::Short { what: "key in a row image" };
        // No column of a primary key is NULL.
        out.resize(out.len() + self.count.div_ceil(8), 0);
        for (at, place) in ValueRanges::new(&self.table.columns, image).take(self.needed).enumerate() {
            let place = place?;
            if self.columns[at / 8] & (1 << (at % 8)) != 0 {
                out.extend_from_slice(&image[place.ok_or(short)?]);
            }
        }
        Ok(())
    }
}
