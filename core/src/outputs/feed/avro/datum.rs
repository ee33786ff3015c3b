//! Writes values in Avro's binary encoding, with the types that [`schema`](super::schema) gives their columns. Source: the
//! Avro specification, "Binary Encoding".
//!
//! Every field is a union of null and one other type, so each function writes the union's branch first.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use num_bigint::BigInt;

use crate::apply::applier::printed;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::value::Value;
use crate::capture::binlog::{column_text, decimal, image, json};
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;
use crate::common::time::days_since_1970;
use crate::outputs::feed::value::{clock_s, datetime_number, nearest_text, timestamp_text, unpacked};

pub(super) const NULL: u8 = 0;
/// The second branch of a union.
pub(super) const PRESENT: u8 = 2;

fn zigzag(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// An `int` or a `long`.
pub(super) fn long(out: &mut Vec<u8>, number: i64) {
    out.push(PRESENT);
    zigzag(out, number);
}

/// A `string` or `bytes`.
pub(in crate::outputs::feed) fn bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}

pub(super) fn text_or_null(out: &mut Vec<u8>, text: Option<&str>) {
    match text {
        Some(text) => bytes(out, text.as_bytes()),
        None => out.push(NULL),
    }
}

/// A decimal without its scale, in as few bytes as its two's complement needs.
fn unscaled(out: &mut Vec<u8>, number: i128) {
    let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
    bytes(out, &number.to_be_bytes()[(sign_bits as usize - 1) / 8..]);
}

/// Appends a value of the column. Avro has no form for an invalid date, or for text that cannot be converted reliably. In a
/// primary key, such values are written in a way that keeps keys distinct.
pub(super) fn write(
    out: &mut Vec<u8>,
    value: &Value<'_>,
    column: &Column,
    form: BytesForm,
    is_key: bool,
) -> Result<(), Malformed> {
    let packed_date =
        |year: u16, month: u8, day: u8| i64::from(year) * 10_000 + i64::from(month) * 100 + i64::from(day);
    let date = |out: &mut Vec<u8>, valid: Option<i64>, in_key: i64| match valid.or(is_key.then_some(in_key)) {
        Some(number) => long(out, number),
        None => out.push(NULL),
    };
    match *value {
        Value::Null => out.push(NULL),
        Value::Int(int) => long(out, int),
        Value::UInt(int) if column.type_code == image::LONGLONG => unscaled(out, int.into()),
        Value::UInt(int) => long(out, int.cast_signed()),
        Value::Year(year) => long(out, year.into()),
        Value::Float(float) => {
            out.push(PRESENT);
            out.extend_from_slice(&float.to_le_bytes());
        }
        Value::Double(double) => {
            out.push(PRESENT);
            out.extend_from_slice(&double.to_le_bytes());
        }
        Value::Decimal { packed, precision, scale } => {
            let mut digits = String::new();
            decimal::write_text(&mut digits, packed, precision, scale)?;
            digits.retain(|c| c != '.');
            match digits.parse() {
                Ok(small) => unscaled(out, small),
                Err(_) => {
                    let large: BigInt = digits.parse().map_err(|_| Malformed::Short { what: "DECIMAL" })?;
                    bytes(out, &large.to_signed_bytes_be());
                }
            }
        }
        Value::Date { year, month, day } => {
            date(out, days_since_1970(year, month, day), i64::from(i32::MIN) + packed_date(year, month, day));
        }
        Value::Time { negative, hours, minutes, seconds, micros, .. } => {
            let size = clock_s(hours, minutes, seconds) * 1_000_000 + i64::from(micros);
            long(out, if negative { -size } else { size });
        }
        Value::DateTime { year, month, day, hour, minute, second, micros, decimals } => {
            let clock_us = clock_s(hour.into(), minute, second) * 1_000_000 + i64::from(micros);
            let valid =
                days_since_1970(year, month, day).map(|days| datetime_number(days, clock_us, decimals));
            date(out, valid, i64::MIN + packed_date(year, month, day) * 86_400_000_000 + clock_us);
        }
        Value::Timestamp { seconds: 0, micros: 0, .. } if !is_key => out.push(NULL),
        Value::Timestamp { seconds, micros, decimals } => {
            out.extend_from_slice(&[PRESENT, 0]);
            let began = out.len();
            timestamp_text(out, seconds, micros, decimals);
            // The text is shorter than 64 bytes, so its length takes one byte.
            out[began - 1] = (out.len() - began) as u8 * 2;
        }
        Value::Enum(_) | Value::Set(_) => text_or_null(out, printed::text(value, column).as_deref()),
        Value::Bit(bits) if column.meta == 1 => out.extend_from_slice(&[PRESENT, u8::from(bits != [0])]),
        Value::Bit(bits) => {
            long(out, bits.len() as i64);
            out.extend(bits.iter().rev());
        }
        Value::Bytes(_) if matches!(form, BytesForm::Address(_)) => {
            text_or_null(out, printed::text(value, column).as_deref());
        }
        Value::Bytes(stored) => of_bytes(out, &unpacked(stored, column)?, form, is_key)?,
    }
    Ok(())
}

fn of_bytes(out: &mut Vec<u8>, stored: &[u8], form: BytesForm, is_key: bool) -> Result<(), Malformed> {
    match form {
        BytesForm::Text(collation) if is_key => {
            let text =
                column_text::of_value(collation, stored).unwrap_or_else(|| STANDARD.encode(stored).into());
            bytes(out, text.as_bytes());
        }
        BytesForm::Text(collation) => bytes(out, nearest_text(collation, stored).as_bytes()),
        BytesForm::Binary(length) if length > stored.len() => {
            long(out, length as i64);
            out.extend_from_slice(stored);
            out.resize(out.len() + length - stored.len(), 0);
        }
        BytesForm::Binary(_) | BytesForm::Address(_) => bytes(out, stored),
        BytesForm::Document => bytes(out, json::text(stored)?.as_bytes()),
        BytesForm::Geometry | BytesForm::Point => {
            let (srid, wkb) = stored.split_first_chunk().unwrap_or((&[0; 4], &[]));
            out.push(PRESENT);
            bytes(out, wkb);
            match i32::from_le_bytes(*srid) {
                0 => out.push(NULL),
                srid => long(out, srid.into()),
            }
        }
        BytesForm::Vector => {
            // An array is a block of items and then an empty block. Servers store floats as Avro does.
            let floats = stored.as_chunks::<4>().0;
            long(out, floats.len() as i64);
            if !floats.is_empty() {
                out.extend_from_slice(floats.as_flattened());
                out.push(0);
            }
        }
    }
    Ok(())
}
