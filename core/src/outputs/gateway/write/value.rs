//! Converts a client's values to the parameters of a statement. This reverses the text forms that shapes send.

use super::{ClientValue, WriteError};
use crate::common::catalog::Column;
use crate::common::catalog::sql_type::SqlType;

/// A value that is bound to a statement. Only `Default` becomes part of the statement's text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BoundValue {
    Null,
    Default,
    Int(i64),
    UInt(u64),
    Text(String),
    Bytes(Vec<u8>),
}

const INTEGERS: [&str; 7] = ["tinyint", "smallint", "mediumint", "int", "bigint", "year", "bit"];
const FRACTIONS: [&str; 3] = ["decimal", "float", "double"];
const BYTES: [&str; 16] = [
    "binary",
    "varbinary",
    "tinyblob",
    "blob",
    "mediumblob",
    "longblob",
    "vector",
    "geometry",
    "point",
    "linestring",
    "polygon",
    "multipoint",
    "multilinestring",
    "multipolygon",
    "geometrycollection",
    "geomcollection",
];

impl BoundValue {
    /// Numbers are parsed here, because a server would compare the key `1 OR 2` as the number 1.
    pub(super) fn of(column: &Column, value: &ClientValue) -> Result<BoundValue, WriteError> {
        let kind = SqlType::read(column.column_type.as_deref().unwrap_or_default()).name;
        let text = match value {
            ClientValue::Null => return Ok(BoundValue::Null),
            ClientValue::Default => return Ok(BoundValue::Default),
            ClientValue::Bool(truth) => ["false", "true"][usize::from(*truth)],
            ClientValue::Text(text) => text.as_str(),
        };
        let (bound, expected) = if INTEGERS.contains(&kind) {
            (integer(text), "a whole number")
        } else if FRACTIONS.contains(&kind) {
            let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
            (is_number.then(|| BoundValue::Text(text.to_owned())), "a number")
        } else if BYTES.contains(&kind) {
            let bytes = text.strip_prefix("0x").and_then(|digits| hex::decode(digits).ok());
            (bytes.map(BoundValue::Bytes), "0x followed by hexadecimal digits")
        } else {
            return Ok(BoundValue::Text(text.to_owned()));
        };
        bound.ok_or_else(|| {
            WriteError::Invalid(format!("the value of column {} must be {expected}", column.name))
        })
    }
}

fn integer(text: &str) -> Option<BoundValue> {
    match text {
        "true" => Some(BoundValue::Int(1)),
        "false" => Some(BoundValue::Int(0)),
        _ => text.parse().map(BoundValue::Int).or_else(|_| text.parse().map(BoundValue::UInt)).ok(),
    }
}
