//! Classifies the columns whose values are byte strings in a row image: text, binary, JSON, geometry, vector
//! or address. Code that outputs such values needs to know how to interpret the bytes.

use super::image::{self, real_type, string_max_bytes};
use crate::common::catalog::Column;
use crate::common::catalog::sql_type::SqlType;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BytesForm {
    Text(u16),
    /// A binary string. For BINARY(n), it is padded with zero bytes to this length.
    Binary(usize),
    Document,
    Geometry,
    /// A POINT, whose coordinates are output too.
    Point,
    Vector,
    /// A UUID, INET4 or INET6, with the name of its type.
    Address(&'static str),
}

impl BytesForm {
    pub fn of(column: &Column) -> BytesForm {
        let name = SqlType::read(column.column_type.as_deref().unwrap_or_default()).name;
        match (real_type(column.type_code, column.meta), name, column.text_collation()) {
            (image::JSON, ..) => BytesForm::Document,
            (image::GEOMETRY, "point", _) => BytesForm::Point,
            (image::GEOMETRY, ..) => BytesForm::Geometry,
            (image::VECTOR, ..) | (_, "vector", _) => BytesForm::Vector,
            (_, "uuid", _) => BytesForm::Address("uuid"),
            (_, "inet4", _) => BytesForm::Address("inet4"),
            (_, "inet6", _) => BytesForm::Address("inet6"),
            (.., Some(collation)) => BytesForm::Text(collation),
            (image::STRING, ..) => BytesForm::Binary(string_max_bytes(column.meta)),
            _ => BytesForm::Binary(0),
        }
    }
}
