//! The types and texts in which clients get column values. Snapshots, changes and writes all use these functions on
//! row images, so a value has the same text everywhere.

use std::fmt;

use xxhash_rust::xxh3::Xxh3Default;

use crate::apply::applier::printed;
use crate::capture::binlog::image::{self, Values, real_type};
use crate::capture::binlog::value::Value;
use crate::capture::binlog::{column_text, pack};
use crate::common::catalog::Column;

/// How a client parses a value. The names are PostgreSQL's, which Electric's client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WireType {
    Bool,
    Int4,
    Int8,
    Float8,
    Json,
    Text,
}

impl WireType {
    /// A key column is never a boolean, because different keys would have the same text. MariaDB's JSON columns are
    /// [`WireType::Text`] here, since only their constraint shows what they are.
    pub fn of(column: &Column, is_key: bool) -> WireType {
        let is_tinyint_1 = column.column_type.as_deref().is_some_and(|name| name.starts_with("tinyint(1)"));
        match real_type(column.type_code, column.meta) {
            image::TINY if is_tinyint_1 && !is_key => WireType::Bool,
            image::BIT if column.meta == 1 => WireType::Bool,
            image::TINY | image::SHORT | image::INT24 | image::LONG | image::YEAR => WireType::Int4,
            image::LONGLONG => WireType::Int8,
            image::FLOAT | image::DOUBLE => WireType::Float8,
            image::JSON => WireType::Json,
            _ => WireType::Text,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            WireType::Bool => "bool",
            WireType::Int4 => "int4",
            WireType::Int8 => "int8",
            WireType::Float8 => "float8",
            WireType::Json => "json",
            WireType::Text => "text",
        }
    }
}

/// Appends the text of a value. NULL has none.
pub(super) fn write_text(out: &mut String, value: &Value<'_>, column: &Column, wire: WireType) {
    let flag = |is_true| if is_true { "true" } else { "false" };
    let is_plain =
        matches!(column.type_code, image::VARCHAR | image::VAR_STRING | image::STRING | image::BLOB);
    let characters = |bytes| column_text::of_value(column.text_collation().filter(|_| is_plain)?, bytes);
    match *value {
        Value::Int(number) if wire == WireType::Bool => out.push_str(flag(number != 0)),
        Value::UInt(number) if wire == WireType::Bool => out.push_str(flag(number != 0)),
        Value::Bit(bits) if wire == WireType::Bool => out.push_str(flag(bits != [0])),
        Value::Int(number) => out.push_str(itoa::Buffer::new().format(number)),
        Value::UInt(number) => out.push_str(itoa::Buffer::new().format(number)),
        Value::Bytes(bytes) => match characters(bytes) {
            Some(text) if column.type_code == image::STRING => out.push_str(text.trim_end_matches(' ')),
            Some(text) => out.push_str(&text),
            None => out.extend(printed::text(value, column)),
        },
        // A query prints a negative zero without its sign.
        Value::Float(number) => out.push_str(&(number + 0.0).to_string()),
        Value::Double(number) => out.push_str(&(number + 0.0).to_string()),
        _ => out.extend(printed::text(value, column)),
    }
}

/// The text of a value that a query selected with [`pack::printed`]. Returns `None` if it does not fit the column.
pub fn text_of_selected(column: &Column, is_key: bool, selected: &[u8]) -> Option<String> {
    let columns = std::slice::from_ref(column);
    let image = pack::image(columns, &[Some(selected.to_vec())], |_| false).ok()?;
    let mut text = String::new();
    write_text(&mut text, &Values::new(columns, &image).next()?.ok()?, column, WireType::of(column, is_key));
    Some(text)
}

/// A digest of a row's exposed columns, for compare-and-set. It is printed as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShapeRowHash(pub u64);

impl fmt::Display for ShapeRowHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Hashes the texts of the exposed columns, in their configured order.
pub fn row_hash<'a>(texts: impl Iterator<Item = Option<&'a str>>) -> ShapeRowHash {
    let mut hasher = Xxh3Default::new();
    for text in texts {
        hasher.update(&text.map_or(u32::MAX, |text| text.len() as u32).to_le_bytes());
        hasher.update(text.unwrap_or_default().as_bytes());
    }
    ShapeRowHash(hasher.digest())
}
