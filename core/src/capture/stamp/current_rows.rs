//! Separates the current rows of a table `WITH SYSTEM VERSIONING` from its history rows.
//!
//! Such a table stores both kinds, and distinguishes them by their end time:
//!
//! | statement | in the binlog |
//! |---|---|
//! | `INSERT` | a write of a current row |
//! | `UPDATE` | an update of the current row, and a write of a history row |
//! | `DELETE` | an update that ends the row |
//! | `DELETE HISTORY` | deletes of history rows |
//!
//! Only changes of current rows are replicated. Each server writes its own history from them, and a one-way
//! target does so [with the source's times](crate::apply::applier::system_versioning).

use std::ops::Range;

use crate::capture::binlog::image::Values;
use crate::capture::binlog::rows::RowImages;
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{Column, TableVersion};
use crate::common::time::Micros;

/// The end time of a current row, in seconds since 1970. It is the greatest timestamp that the server
/// supports, which MariaDB 11.5 raised. The microseconds are 999,999.
const NEVER_S: [u32; 2] = [i32::MAX as u32, u32::MAX];
const NEVER_US: u32 = 999_999;

/// Distinguishes the current rows of a table from its history rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct CurrentRows<'a> {
    columns: &'a [Column],
    /// The index of the `ROW END` column, or `None` if the table is not system-versioned.
    end: Option<usize>,
}

impl<'a> CurrentRows<'a> {
    pub(super) fn of(table: &'a TableVersion) -> CurrentRows<'a> {
        CurrentRows { columns: &table.columns, end: table.columns.iter().position(Column::is_row_end) }
    }

    /// Keeps only the images of current rows. Nothing is left of a change that affects only history.
    ///
    /// # Errors
    /// An image cannot be read.
    pub(super) fn images(&self, images: RowImages, event: &[u8]) -> Result<RowImages, Malformed> {
        let Some(end) = self.end else { return Ok(images) };
        let present = |image: Option<Range<usize>>| match image {
            Some(image) if self.is_current(end, &event[image.clone()])? => Ok(Some(image)),
            _ => Ok(None),
        };
        Ok(RowImages { before: present(images.before)?, after: present(images.after)? })
    }

    /// When the row ended, if the change is a delete that keeps it as history.
    ///
    /// # Errors
    /// An image cannot be read.
    pub(super) fn ended(&self, images: &RowImages, event: &[u8]) -> Result<Option<Micros>, Malformed> {
        let (Some(end), Some(before), Some(after)) = (self.end, &images.before, &images.after) else {
            return Ok(None);
        };
        let after = &event[after.clone()];
        if !self.is_current(end, &event[before.clone()])? || self.is_current(end, after)? {
            return Ok(None);
        }
        Ok(Values::new(self.columns, after).nth(end).transpose()?.and_then(|value| value.moment()))
    }

    fn is_current(&self, end: usize, image: &[u8]) -> Result<bool, Malformed> {
        Ok(match Values::new(self.columns, image).nth(end).transpose()? {
            Some(Value::Timestamp { seconds, micros, .. }) => {
                NEVER_S.contains(&seconds) && micros == NEVER_US
            }
            _ => true,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use crate::capture::binlog::event::EventType;
    use crate::capture::binlog::format::tests::mariadb;
    use crate::capture::binlog::table_map::TableMap;
    use crate::capture::binlog::testing::{event, versioned_shape, versioned_table_map};
    use crate::capture::stamp::{Resolved, Scanned, Scanner};
    use crate::common::catalog::CatalogId;
    use crate::common::key_hash::time_ended;
    use crate::common::time::Micros;
    use crate::common::transaction::RowKind;

    /// Since 10.11, and since 11.5.
    const NEVER: [u32; 2] = [0x7fff_ffff, 0xffff_ffff];

    fn image(id: i32, ended_s: Option<u32>, never: u32) -> Vec<u8> {
        let end =
            |seconds: u32, micros: u32| [&seconds.to_be_bytes()[..], &micros.to_be_bytes()[1..]].concat();
        let ended = ended_s.map_or_else(|| end(never, 999_999), |at| end(at, 999_999));
        [&[0][..], &id.to_le_bytes(), &end(5, 7), &ended, &77u64.to_le_bytes()].concat()
    }

    fn rows(kind: EventType, images: &[Vec<u8>]) -> Vec<u8> {
        let bitmaps: &[u8] = if kind == EventType::UpdateRowsV1 { &[15, 15] } else { &[15] };
        event(kind, 0, &[&[9, 0, 0, 0, 0, 0, 1, 0, 4][..], bitmaps, &images.concat()].concat())
    }

    fn scan(changes: Vec<u8>) -> Scanned {
        let events = Bytes::from([versioned_table_map(9), changes].concat());
        let mut resolve = |map: &TableMap<'_>| {
            let version = map.to_table_version(Some(&versioned_shape())).expect("described");
            Resolved::Wanted(CatalogId(1), Arc::new(version))
        };
        Scanner::new("sh.main").scan(&events, &mariadb(), 0, &mut resolve).expect("readable")
    }

    #[test]
    fn a_delete_says_when_it_ended_its_row() {
        let (now, past) = (|id| image(id, None, NEVER[0]), |id| image(id, Some(6), NEVER[0]));
        let scanned =
            scan(rows(EventType::UpdateRowsV1, &[now(1), now(1), now(2), past(2), past(3), past(3)]));
        let times = scanned.rows.unique.iter().filter_map(|stamp| Some((stamp.row, time_ended(stamp.hash)?)));
        assert_eq!(Vec::from_iter(times), [(1, Micros(6_999_999))]);
    }

    #[test]
    fn changes_are_those_that_statements_made_and_the_past_stays_out() {
        for never in NEVER {
            let (now, past) = (|id| image(id, None, never), |id| image(id, Some(6), never));
            let found = |kind, images: &[Vec<u8>]| {
                let scanned = scan(rows(kind, images));
                scanned.rows.rows.iter().map(|row| (row.kind, row.key)).collect::<Vec<_>>()
            };
            let insert = found(EventType::WriteRowsV1, &[now(1), past(1), now(2)]);
            let [(RowKind::Insert, one), (RowKind::Insert, two)] = insert[..] else { panic!("{insert:?}") };
            assert_ne!(one, two);
            let changed = found(EventType::UpdateRowsV1, &[now(1), now(1), now(2), past(2)]);
            assert_eq!(changed, [(RowKind::Update, one), (RowKind::Delete, two)]);
            assert_eq!(found(EventType::DeleteRowsV1, &[past(1), now(2)]), [(RowKind::Delete, two)]);
        }
    }
}
