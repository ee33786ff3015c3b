//! Encodes column values as JSON for feeds. The encoding follows the defaults of Debezium's MySQL connector,
//! but never loses precision. `docs/reference/types.md` lists each type.

use std::borrow::Cow;
use std::io::Write as _;

use base64::engine::general_purpose::STANDARD;
use base64::write::EncoderWriter;

use crate::apply::applier::literal::unpack_column;
use crate::apply::applier::printed;
use crate::capture::binlog::address;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::image;
use crate::capture::binlog::value::Value;
use crate::capture::binlog::{column_text, decimal, json};
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;
use crate::common::time::{civil_date, days_since_1970};

const WRITTEN: &str = "writing to memory does not fail";
const SECONDS_A_DAY: i64 = 86_400;

pub(super) fn number(out: &mut Vec<u8>, number: impl itoa::Integer) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

pub(super) fn json(out: &mut Vec<u8>, value: &(impl serde::Serialize + ?Sized)) {
    serde_json::to_writer(out, value).expect(WRITTEN);
}

/// Appends a member, with a comma before it. The name must need no escaping.
pub(super) fn member(out: &mut Vec<u8>, name: &str, value: &(impl serde::Serialize + ?Sized)) {
    write!(out, ",\"{name}\":").expect(WRITTEN);
    json(out, value);
}

/// The bytes of a value, which MariaDB stores compressed in some columns.
#[inline]
pub(super) fn unpacked<'a>(stored: &'a [u8], column: &Column) -> Result<Cow<'a, [u8]>, Malformed> {
    if !matches!(column.type_code, image::BLOB_COMPRESSED | image::VARCHAR_COMPRESSED) {
        return Ok(Cow::Borrowed(stored));
    }
    unpack_column(stored).map(Cow::from).ok_or(Malformed::Short { what: "compressed value" })
}

/// The text, with U+FFFD for the characters that cannot be converted. It is for formats that have no other form for them.
pub(super) fn nearest_text(collation: u16, bytes: &[u8]) -> Cow<'_, str> {
    column_text::of_value(collation, bytes).unwrap_or_else(|| column_text::approximate(collation, bytes))
}

/// A DATETIME as milliseconds since 1970, or as microseconds if its column has more than three decimals.
pub(super) fn datetime_number(days: i64, clock_us: i64, decimals: u8) -> i64 {
    let us = days * SECONDS_A_DAY * 1_000_000 + clock_us;
    if decimals <= 3 { us.div_euclid(1_000) } else { us }
}

/// Appends a value of the column, whose bytes have this form.
pub(super) fn write(
    out: &mut Vec<u8>,
    value: &Value<'_>,
    column: &Column,
    form: BytesForm,
) -> Result<(), Malformed> {
    let as_printed = |out: &mut Vec<u8>| json(out, &printed::text(value, column));
    match *value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Int(int) => number(out, int),
        Value::UInt(int) => number(out, int),
        Value::Year(year) => number(out, year),
        Value::Float(float) => json(out, &float),
        Value::Double(double) => json(out, &double),
        Value::Decimal { packed, precision, scale } => {
            let mut digits = String::new();
            decimal::write_text(&mut digits, packed, precision, scale)?;
            json(out, &digits);
        }
        Value::Date { year, month, day } => match days_since_1970(year, month, day) {
            Some(days) => number(out, days),
            None => as_printed(out),
        },
        Value::Time { negative, hours, minutes, seconds, micros, .. } => {
            let size = clock_s(hours, minutes, seconds) * 1_000_000 + i64::from(micros);
            number(out, if negative { -size } else { size });
        }
        Value::DateTime { year, month, day, hour, minute, second, micros, decimals } => {
            match days_since_1970(year, month, day) {
                Some(days) => {
                    let clock_us = clock_s(hour.into(), minute, second) * 1_000_000 + i64::from(micros);
                    number(out, datetime_number(days, clock_us, decimals));
                }
                None => as_printed(out),
            }
        }
        Value::Timestamp { seconds: 0, micros: 0, .. } | Value::Enum(_) | Value::Set(_) => as_printed(out),
        Value::Timestamp { seconds, micros, decimals } => {
            out.push(b'"');
            timestamp_text(out, seconds, micros, decimals);
            out.push(b'"');
        }
        Value::Bit(bits) if column.meta == 1 => json(out, &(bits != [0])),
        Value::Bit(bits) => base64(out, &bits.iter().rev().copied().collect::<Vec<_>>(), 0),
        Value::Bytes(stored) => bytes(out, &unpacked(stored, column)?, form)?,
    }
    Ok(())
}

fn bytes(out: &mut Vec<u8>, bytes: &[u8], form: BytesForm) -> Result<(), Malformed> {
    match form {
        BytesForm::Text(collation) => match column_text::of_value(collation, bytes) {
            Some(text) => string(out, &text),
            None => {
                out.extend_from_slice(b"{\"charset\":");
                json(out, &crate::common::charset::of_collation(collation));
                out.extend_from_slice(b",\"base64\":");
                base64(out, bytes, 0);
                out.push(b'}');
            }
        },
        BytesForm::Binary(length) => base64(out, bytes, length.saturating_sub(bytes.len())),
        BytesForm::Document => json(out, &json::text(bytes)?),
        BytesForm::Geometry | BytesForm::Point => geometry(out, bytes, form == BytesForm::Point),
        BytesForm::Vector => {
            json(
                out,
                &bytes.as_chunks().0.iter().map(|float| f32::from_le_bytes(*float)).collect::<Vec<_>>(),
            );
        }
        BytesForm::Address(kind) => {
            let too_long = Malformed::Invalid { what: "the length of an address", found: bytes.len() as u64 };
            json(out, &address::text(kind, bytes).ok_or(too_long)?);
        }
    }
    Ok(())
}

/// Appends a JSON string. Most strings need no escaping, which a vectorized check detects quickly.
pub(super) fn string(out: &mut Vec<u8>, text: &str) {
    if text.bytes().fold(false, |any, byte| any | (byte < b' ') | (byte == b'"') | (byte == b'\\')) {
        return json(out, text);
    }
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

fn base64(out: &mut Vec<u8>, bytes: &[u8], zeros: usize) {
    out.push(b'"');
    let mut encoder = EncoderWriter::new(&mut *out, &STANDARD);
    encoder.write_all(bytes).and_then(|()| encoder.write_all(&vec![0; zeros])).expect(WRITTEN);
    encoder.finish().expect(WRITTEN).push(b'"');
}

/// Servers keep the SRID in front of the well-known binary.
fn geometry(out: &mut Vec<u8>, bytes: &[u8], is_point: bool) {
    let (srid, wkb) = bytes.split_first_chunk().unwrap_or((&[0; 4], &[]));
    out.push(b'{');
    // The coordinates follow the byte order flag, which servers store as little-endian, and the type.
    if let Some(([x, y], [])) = wkb.get(5..).filter(|_| is_point).map(<[u8]>::as_chunks) {
        for (name, coordinate) in [("\"x\":", x), ("\"y\":", y)] {
            out.extend_from_slice(name.as_bytes());
            json(out, &f64::from_le_bytes(*coordinate));
            out.push(b',');
        }
    }
    out.extend_from_slice(b"\"wkb\":");
    base64(out, wkb, 0);
    out.extend_from_slice(b",\"srid\":");
    json(out, &Some(u32::from_le_bytes(*srid)).filter(|srid| *srid != 0));
    out.push(b'}');
}

pub(super) fn clock_s(hours: u16, minutes: u8, seconds: u8) -> i64 {
    i64::from(hours) * 3_600 + i64::from(minutes) * 60 + i64::from(seconds)
}

/// Appends the time in ISO 8601, without quotes.
pub(super) fn timestamp_text(out: &mut Vec<u8>, seconds: u32, micros: u32, decimals: u8) {
    let ((year, month, day), clock) = (civil_date(seconds / 86_400), seconds % 86_400);
    let (hour, minute, second) = (clock / 3_600, clock / 60 % 60, clock % 60);
    write!(out, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}").expect(WRITTEN);
    if (1..=6).contains(&decimals) {
        let (digits, width) = (micros / 10_u32.pow(6 - u32::from(decimals)), usize::from(decimals));
        write!(out, ".{digits:0width$}").expect(WRITTEN);
    }
    out.push(b'Z');
}
