//! One value of a row, as an image has it. The cells of a merged row are from two sites, whose types may differ while a
//! table is altered: each knows its own.

use std::borrow::Cow;

use super::amount::Amount;
use super::readings::readings;
use crate::binlog::image::{self, BLOB_COMPRESSED, JSON, Places, STRING, VARCHAR_COMPRESSED};
use crate::binlog::pack;
use crate::binlog::value::Value;
use crate::catalog::{Column, TableVersion};
use crate::cursor::Malformed;
use crate::sink::literal::write_literal;
use crate::sink::printed::text;

#[derive(Debug, Clone)]
pub(in crate::sink) struct Cell<'a> {
    pub(super) column: &'a Column,
    /// With their length in front, where the type has one; None: NULL.
    bytes: Option<Cow<'a, [u8]>>,
}

impl<'a> Cell<'a> {
    /// All of an image.
    pub(super) fn all(columns: &'a [Column], image: &'a [u8]) -> Result<Vec<Cell<'a>>, Malformed> {
        let places = columns.iter().zip(Places::new(columns, image));
        places
            .map(|(column, at)| Ok(Cell { column, bytes: at?.map(|at| Cow::Borrowed(&image[at])) }))
            .collect()
    }

    /// As much of the amount as the column holds, and how much that is.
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

    /// As a server prints it; None: NULL.
    pub(super) fn text(&self) -> Option<String> {
        text(&self.value()?, self.column)
    }

    /// Whether two cells of one image's layout have other bytes: the server saw a write then.
    pub(super) fn was_written(&self, before: &Cell<'_>) -> bool {
        self.bytes != before.bytes
    }

    /// Whether both are of one type, so that a server which holds the one sees whether it gets another.
    pub(super) fn is_typed_as(&self, other: &Cell<'_>) -> bool {
        is_typed_alike(self.column, other.column)
    }

    /// Whether it is the same value. Where that cannot be told, it is not.
    pub(super) fn is(&self, other: &Cell<'_>) -> bool {
        if self.is_typed_as(other) {
            // Values of these have more than one form.
            let has_forms =
                matches!(self.column.type_code, JSON | STRING | BLOB_COMPRESSED | VARCHAR_COMPRESSED);
            if self.bytes == other.bytes || !has_forms {
                return self.bytes == other.bytes;
            }
        }
        if let (Some(own), Some(other)) = (self.amount(), other.amount()) {
            return own == other;
        }
        // A zoned one's literal is in UTC, and another's in the server's zone.
        self.is_zoned() == other.is_zoned() && self.literal().is_some_and(|own| Some(own) == other.literal())
    }

    fn is_zoned(&self) -> bool {
        matches!(self.value(), Some(Value::Timestamp { .. }))
    }

    /// Whether it is the same value, or what an `ALTER` makes of it at one of these offsets from UTC. For the conflict log
    /// alone: see [`readings`].
    pub(super) fn reads_as(&self, other: &Cell<'_>, utc_offsets_s: [i32; 2]) -> bool {
        let share_one = |offset_s| {
            let [own, other] = [self.readings(offset_s), other.readings(offset_s)];
            own.iter().any(|own| other.contains(own))
        };
        self.is(other) || !self.is_typed_as(other) && utc_offsets_s.into_iter().any(share_one)
    }

    fn readings(&self, utc_offset_s: i32) -> Vec<String> {
        let Some(mut value) = self.value() else { return Vec::new() };
        // Zero is no time, in any zone.
        if let Value::Timestamp { seconds: seconds @ 1.., .. } = &mut value {
            *seconds = seconds.saturating_add_signed(utc_offset_s);
        }
        readings(&value, self.column)
    }

    /// Times have all six digits, however many their column has.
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

/// The image of a row whose cells are parallel to the columns of `source`; and its layout, where that is another one.
pub(in crate::sink) fn compose(source: &TableVersion, cells: &[Cell<'_>]) -> (Option<TableVersion>, Vec<u8>) {
    let mut image = vec![0; cells.len().div_ceil(8)];
    let mut layout: Option<TableVersion> = None;
    for (at, (cell, column)) in cells.iter().zip(&source.columns).enumerate() {
        match &cell.bytes {
            Some(bytes) => image.extend_from_slice(bytes),
            None => image[at / 8] |= 1 << (at % 8),
        }
        if !is_typed_alike(cell.column, column) || cell.column.nullable != column.nullable {
            // The default has the column's history, without which its name may be taken for another's.
            layout.get_or_insert_with(|| source.clone()).columns[at] =
                Column { name: column.name.clone(), default: column.default.clone(), ..cell.column.clone() };
        }
    }
    (layout, image)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binlog::image::{DATETIME2, TIME2, TIMESTAMP2};
    use crate::binlog::testing::column;

    /// While one site had widened the column, rows that nobody else wrote were on record as merged.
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
