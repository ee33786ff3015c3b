//! Prints the values of binlog rows as readable text, the way the server displays them. The conflict log uses
//! this form.

use std::borrow::Cow;

use crate::apply::applier::literal::{unpack_column, write_literal};
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::image::{BLOB_COMPRESSED, VARCHAR_COMPRESSED};
use crate::capture::binlog::value::Value;
use crate::capture::binlog::{address, column_text, json};
use crate::common::catalog::Column;

/// The value as the server prints it; None for NULL.
pub fn text(value: &Value<'_>, column: &Column) -> Option<String> {
    Some(match value {
        Value::Null => return None,
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Double(number) => number.to_string(),
        Value::Year(year) => format!("{year:04}"),
        Value::Enum(0) => String::new(),
        Value::Enum(number) => match column.labels.get(usize::from(*number) - 1) {
            Some(label) => label.clone(),
            None => number.to_string(),
        },
        Value::Set(bits) if !column.labels.is_empty() => {
            let set = column.labels.iter().zip(0..64).filter(|(_, bit)| bits >> bit & 1 == 1);
            set.map(|(label, _)| label.as_str()).collect::<Vec<_>>().join(",")
        }
        Value::Set(bits) => bits.to_string(),
        Value::Bit(bytes) => {
            bytes.iter().take(8).fold(0u64, |sum, byte| sum << 8 | u64::from(*byte)).to_string()
        }
        Value::Bytes(packed) if matches!(column.type_code, BLOB_COMPRESSED | VARCHAR_COMPRESSED) => {
            of_bytes(unpack_column(packed).as_deref().unwrap_or(packed), column)
        }
        Value::Bytes(bytes) => of_bytes(bytes, column),
        // The literal is the quoted text.
        Value::Decimal { .. }
        | Value::Date { .. }
        | Value::Time { .. }
        | Value::DateTime { .. }
        | Value::Timestamp { .. } => {
            let mut literal = String::new();
            write_literal(&mut literal, value, column).ok()?;
            literal.trim_matches('\'').to_owned()
        }
    })
}

/// Bytes that are not text, or that have a character which cannot be decoded reliably, are printed in
/// hexadecimal.
fn of_bytes(bytes: &[u8], column: &Column) -> String {
    let text = match BytesForm::of(column) {
        BytesForm::Text(collation) => column_text::of_value(collation, bytes).map(Cow::into_owned),
        BytesForm::Document => json::text(bytes).ok(),
        BytesForm::Address(kind) => address::text(kind, bytes),
        BytesForm::Binary(length) => Some(hex(bytes) + &"00".repeat(length.saturating_sub(bytes.len()))),
        BytesForm::Geometry | BytesForm::Point | BytesForm::Vector => None,
    };
    text.unwrap_or_else(|| hex(bytes))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode_upper(bytes))
}
