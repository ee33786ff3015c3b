//! One column's value in a row image, and the comparison of such values for merging.
//!
//! The cells of a merged row come from two sites, whose column types may differ while a table is being
//! altered. Each cell therefore knows its own type.

use std::borrow::Cow;

use super::amount::Amount;
use super::converted_texts::readings;
use crate::apply::applier::literal::write_literal;
use crate::apply::applier::printed::text;
use crate::capture::binlog::image::{self, BLOB_COMPRESSED, JSON, STRING, VARCHAR_COMPRESSED, ValueRanges};
use crate::capture::binlog::pack;
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{Column, TableVersion};

#[derive(Debug, Clone)]
pub(in crate::apply::applier) struct Cell<'a> {
    pub(super) column: &'a Column,
    /// The encoded value, including its length prefix if the type has one. `None` means NULL.
    bytes: Option<Cow<'a, [u8]>>,
}

impl<'a> Cell<'a> {
    /// Splits an image into its cells.
    pub(super) fn all(columns: &'a [Column], image: &'a [u8]) -> Result<Vec<Cell<'a>>, Malformed> {
        let places = columns.iter().zip(ValueRanges::new(columns, image));
        places
            .map(|(column, at)| Ok(Cell { column, bytes: at?.map(|at| Cow::Borrowed(&image[at])) }))
            .collect()
    }

    /// Returns a cell with as much of the amount as the column can store, and that amount.
    pub(super) fn holding(column: &'a Column, amount: &Amount) -> Option<(Cell<'a>, Amount)> {
        let held = amount.within(column)?;
        let printed = [Some(held.to_string().into_bytes())];
        let image = pack::image(std::slice::from_ref(column), &printed, |_| false).ok()?;
        Some((Cell { column, bytes: Some(Cow::Owned(image[1..].to_vec())) }, held))
    }

    fn value(&self) -> Option<Value<'_>> {
        match &self.bytes {
            Some(bytes) => image::value(self.column, bytes).ok(),
            None => Some(Value::Null),
        }
    }

    pub(super) fn amount(&self) -> Option<Amount> {
        Amount::of(&self.value()?)
    }

    /// The value as a server prints it, or `None` for NULL.
    pub(super) fn text(&self) -> Option<String> {
        text(&self.value()?, self.column)
    }

    /// Whether an update changed this cell. Both cells must be from images with the same layout.
    pub(super) fn was_written(&self, before: &Cell<'_>) -> bool {
        self.bytes != before.bytes
    }

    /// Whether both cells have the same type, so that a server which stores one notices if the other differs.
    pub(super) fn is_typed_as(&self, other: &Cell<'_>) -> bool {
        is_typed_alike(self.column, other.column)
    }

    /// Whether both cells have the same value. Returns false if that cannot be determined.
    pub(super) fn is(&self, other: &Cell<'_>) -> bool {
        if self.is_typed_as(other) {
            // These types can encode one value in several ways.
            let has_forms =
                matches!(self.column.type_code, JSON | STRING | BLOB_COMPRESSED | VARCHAR_COMPRESSED);
            if self.bytes == other.bytes || !has_forms {
                return self.bytes == other.bytes;
            }
        }
        if let (Some(own), Some(other)) = (self.amount(), other.amount()) {
            return own == other;
        }
        // The literal of a TIMESTAMP is in UTC, and that of other types is in the server's time zone.
        self.is_zoned() == other.is_zoned() && self.literal().is_some_and(|own| Some(own) == other.literal())
    }

    fn is_zoned(&self) -> bool {
        matches!(self.value(), Some(Value::Timestamp { .. }))
    }

    /// Whether both cells have the same value, or would have after an `ALTER` at one of these offsets from
    /// UTC. This is only for the conflict log. See [`readings`].
    pub(super) fn reads_as(&self, other: &Cell<'_>, utc_offsets_s: [i32; 2]) -> bool {
        let share_one = |offset_s| {
            let [own, other] = [self.readings(offset_s), other.readings(offset_s)];
            own.iter().any(|own| other.contains(own))
        };
        self.is(other) || !self.is_typed_as(other) && utc_offsets_s.into_iter().any(share_one)
    }

    fn readings(&self, utc_offset_s: i32) -> Vec<String> {
        let Some(mut value) = self.value() else { return Vec::new() };
        // The zero timestamp is not converted between time zones.
        if let Value::Timestamp { seconds: seconds @ 1.., .. } = &mut value {
            *seconds = seconds.saturating_add_signed(utc_offset_s);
        }
        readings(&value, self.column)
    }

    /// The literal for comparisons. Times get six fractional digits, whatever their column has.
    fn literal(&self) -> Option<String> {
        let (mut literal, mut value) = (String::new(), self.value()?);
        if let Value::Time { decimals, .. }
        | Value::DateTime { decimals, .. }
        | Value::Timestamp { decimals, .. } = &mut value
        {
            *decimals = 6;
        }
        write_literal(&mut literal, &value, self.column).ok()?;
        Some(literal)
    }
}

/// Whether equal bytes are equal values in the two columns.
pub(super) fn is_typed_alike(a: &Column, b: &Column) -> bool {
    (a.type_code, a.meta, a.unsigned, a.text_collation(), &a.labels)
        == (b.type_code, b.meta, b.unsigned, b.text_collation(), &b.labels)
}

/// Builds the image of a row whose cells are parallel to the columns of `source`. It also returns the row's
/// layout if that differs from the source's.
pub(in crate::apply::applier) fn compose(
    source: &TableVersion,
    cells: &[Cell<'_>],
) -> (Option<TableVersion>, Vec<u8>) {
    let mut image = vec![0; cells.len().div_ceil(8)];
    let mut layout: Option<TableVersion> = None;
    for (at, (cell, column)) in cells.iter().zip(&source.columns).enumerate() {
        match &cell.bytes {
            Some(bytes) => image.extend_from_slice(bytes),
            None => image[at / 8] |= 1 << (at % 8),
        }
        if !is_typed_alike(cell.column, column) || cell.column.nullable != column.nullable {
            // The default carries the column's history, without which the name might be matched to another
            // column.
            layout.get_or_insert_with(|| source.clone()).columns[at] =
                Column { name: column.name.clone(), default: column.default.clone(), ..cell.column.clone() };
        }
    }
    (layout, image)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::image::{DATETIME2, TIME2, TIMESTAMP2};
    use crate::capture::binlog::testing::column;

    /// While one site had widened the column, rows that no other site wrote were recorded as merged.
    #[test]
    fn a_time_is_the_same_with_more_digits_that_are_zero() {
        for (type_code, seconds) in [
            (TIMESTAMP2, &[0x65, 0, 0, 1][..]),
            (DATETIME2, &[0x99, 0xb2, 0x86, 0, 1]),
            (TIME2, &[0x80, 0, 1]),
        ] {
            let [narrow, wide] = [0, 3].map(|digits| column("at", type_code, digits, 0));
            let cell =
                |column, fraction: &[u8]| Cell { column, bytes: Some([seconds, fraction].concat().into()) };
            assert!(cell(&narrow, &[]).is(&cell(&wide, &[0, 0])), "{type_code}");
            assert!(!cell(&narrow, &[]).is(&cell(&wide, &[0, 10])), "{type_code}");
        }
    }
}
