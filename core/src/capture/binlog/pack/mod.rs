//! Converts rows that were read with SELECT into table map events and row images, as the binlog would have
//! them. Copies and repairs can thus be applied like captured rows.
//!
//! | file | contents |
//! |---|---|
//! | `map` | builds a table map event from the server's definition of a table |
//! | `value` | the SQL that prints a value without loss, and the encoding of that text in a row image |

mod map;
mod value;

pub use map::{MapHead, table_map, table_map_of_typed, typed};
pub use value::printed;

use crate::common::catalog::Column;

/// A column whose type or value cannot be converted to a row image. An operator must resolve this.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("column {column} ({column_type}) cannot be converted to its binlog representation")]
pub struct Unpackable {
    pub column: String,
    pub column_type: String,
}

impl Unpackable {
    fn of(column: &Column) -> Unpackable {
        let column_type = column.column_type.clone().unwrap_or_else(|| "of unknown type".to_owned());
        Unpackable { column: column.name.clone(), column_type }
    }
}

/// The image of a row. `values` are parallel to the columns, each as [`printed`] gives it; None: NULL.
///
/// # Errors
/// A value cannot be packed, unless `may_omit` says of its column's index that NULL will do.
pub fn image(
    columns: &[Column],
    values: &[Option<Vec<u8>>],
    may_omit: impl Fn(u16) -> bool,
) -> Result<Vec<u8>, Unpackable> {
    // Few values are packed into more than their text and a length.
    let mut image =
        Vec::with_capacity(values.iter().map(|value| value.as_ref().map_or(0, Vec::len) + 4).sum());
    image.resize(columns.len().div_ceil(8), 0);
    for (index, column) in columns.iter().enumerate() {
        let (start, value) = (image.len(), values.get(index).and_then(Option::as_deref));
        if value.and_then(|value| value::pack(&mut image, column, value)).is_none() {
            if (value.is_some() || !column.nullable) && !may_omit(index as u16) {
                return Err(Unpackable::of(column));
            }
            image.truncate(start);
            image[index / 8] |= 1 << (index % 8);
        }
    }
    Ok(image)
}

#[cfg(test)]
mod tests;
