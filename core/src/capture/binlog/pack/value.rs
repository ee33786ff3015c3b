//! Converts one value from the text that a server prints to the bytes that [`image`](crate::capture::binlog::image)
//! decodes.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::capture::binlog::image::*;
use crate::capture::binlog::{decimal, json};
use crate::common::catalog::ADDRESSES;
use crate::common::catalog::Column;
use crate::common::catalog::sql_type::SqlType;
use crate::common::time::Utc;

/// SQL that prints the column, which `name` stands for, without loss. The session's time zone must be UTC.
pub fn printed(column: &Column, name: &str) -> String {
    match (real_type(column.type_code, column.meta), type_name(column)) {
        (VECTOR | GEOMETRY, _) | (_, "vector") => name.to_owned(),
        (_, kind) if ADDRESSES.contains(&kind) => format!("CAST({name} AS CHAR)"),
        // `+ 0` would make a floating-point number of it, which has no room for a SET of 64 labels.
        (ENUM | SET | BIT, _) => format!("CAST({name} AS UNSIGNED)"),
        (STRING | VARCHAR | BLOB | VARCHAR_COMPRESSED | BLOB_COMPRESSED, _) => {
            format!("CAST({name} AS BINARY)")
        }
        // Without the cast, the server prints fewer digits than it stores.
        (FLOAT | DOUBLE, _) => format!("CAST({name} AS DOUBLE)"),
        _ => format!("CAST({name} AS CHAR)"),
    }
}

fn type_name(column: &Column) -> &str {
    SqlType::read(column.column_type.as_deref().unwrap_or_default()).name
}

/// Appends the value. Returns `None` if it is not valid for the column, in which case `image` may contain
/// part of it.
pub(super) fn pack(image: &mut Vec<u8>, column: &Column, bytes: &[u8]) -> Option<()> {
    let text = || std::str::from_utf8(bytes).ok();
    let [low, high] = column.meta.to_le_bytes();
    let width = |bytes_max: usize| if bytes_max > 255 { 2 } else { 1 };
    // In a COMPRESSED column, method 0 means that the value is not compressed. An empty value has no method
    // byte.
    let stored = || if bytes.is_empty() { Vec::new() } else { [&[0], bytes].concat() };
    match real_type(column.type_code, column.meta) {
        TINY => integer(image, text()?, 1)?,
        SHORT => integer(image, text()?, 2)?,
        INT24 => integer(image, text()?, 3)?,
        LONG => integer(image, text()?, 4)?,
        LONGLONG => integer(image, text()?, 8)?,
        FLOAT => image.extend((text()?.parse::<f64>().ok()? as f32).to_le_bytes()),
        DOUBLE => image.extend(text()?.parse::<f64>().ok()?.to_le_bytes()),
        YEAR => image.push(text()?.parse::<u16>().ok()?.saturating_sub(1900).try_into().ok()?),
        NEWDECIMAL => decimal::pack(image, text()?, low.into(), high.into())?,
        DATE => {
            let [year, month, day] = fields(text()?, '-')?;
            image.extend(&(year << 9 | month << 5 | day).to_le_bytes()[..3]);
        }
        DATETIME2 => datetime(image, text()?, low)?,
        TIME2 => time(image, text()?, low)?,
        TIMESTAMP2 => timestamp(image, text()?, low)?,
        BIT => {
            let len = usize::from(high) + usize::from(low > 0);
            image.extend(&text()?.parse::<u64>().ok()?.to_be_bytes()[8usize.checked_sub(len)?..]);
        }
        ENUM | SET => integer(image, text()?, high.into())?,
        VARCHAR => prefixed(image, bytes, width(column.meta.into()))?,
        VARCHAR_COMPRESSED => prefixed(image, &stored(), width(column.meta.into()))?,
        BLOB | GEOMETRY | VECTOR => prefixed(image, bytes, low.into())?,
        BLOB_COMPRESSED => prefixed(image, &stored(), low.into())?,
        JSON => prefixed(image, &json::from_text(text()?)?, low.into())?,
        STRING => match type_name(column) {
            "char" | "binary" => prefixed(image, bytes, width(string_max_bytes(column.meta)))?,
            "uuid" => {
                prefixed(image, &u128::from_str_radix(&text()?.replace('-', ""), 16).ok()?.to_be_bytes(), 1)?
            }
            "inet4" => prefixed(image, &text()?.parse::<Ipv4Addr>().ok()?.octets(), 1)?,
            "inet6" => prefixed(image, &text()?.parse::<Ipv6Addr>().ok()?.octets(), 1)?,
            _ => return None,
        },
        _ => return None,
    }
    Some(())
}

fn timestamp(image: &mut Vec<u8>, text: &str, decimals: u8) -> Option<()> {
    let (whole, micros) = split_fraction(text)?;
    let seconds = match whole {
        "0000-00-00 00:00:00" => 0,
        _ => whole.parse::<Utc>().ok()?.0.0 / 1_000_000,
    };
    image.extend(u32::try_from(seconds).ok()?.to_be_bytes());
    fraction(image, micros, decimals);
    Some(())
}

fn prefixed(image: &mut Vec<u8>, bytes: &[u8], width: usize) -> Option<()> {
    let len = (bytes.len() as u64).to_le_bytes();
    (width <= 4 && len[width..].iter().all(|byte| *byte == 0)).then_some(())?;
    image.extend(&len[..width]);
    image.extend(bytes);
    Some(())
}

fn integer(image: &mut Vec<u8>, text: &str, width: usize) -> Option<()> {
    let number: i128 = text.parse().ok()?;
    image.extend(number.to_le_bytes().get(..width)?);
    Some(())
}

/// Splits off the fraction, as microseconds.
fn split_fraction(text: &str) -> Option<(&str, u32)> {
    let Some((whole, digits)) = text.split_once('.') else { return Some((text, 0)) };
    let micros = format!("{digits:0<6}");
    Some((whole, micros.get(..6)?.parse().ok()?))
}

/// Numbers between separators.
fn fields<const N: usize>(text: &str, separator: char) -> Option<[u32; N]> {
    let number = |part: &str| part.parse::<u16>().ok().map(u32::from);
    let numbers: Vec<u32> = text.split(separator).map(number).collect::<Option<_>>()?;
    numbers.try_into().ok()
}

/// Fraction bytes of `decimals` digits: 1 byte for two digits, 2 for four, 3 for six.
fn fraction_bytes(micros: u32, decimals: u8) -> (u32, u32) {
    match decimals {
        0 => (0, 0),
        1 | 2 => (micros / 10_000, 1),
        3 | 4 => (micros / 100, 2),
        _ => (micros, 3),
    }
}

fn fraction(image: &mut Vec<u8>, micros: u32, decimals: u8) {
    let (value, width) = fraction_bytes(micros, decimals);
    image.extend(&value.to_be_bytes()[4 - width as usize..]);
}

fn datetime(image: &mut Vec<u8>, text: &str, decimals: u8) -> Option<()> {
    let (whole, micros) = split_fraction(text)?;
    let (date, clock) = whole.split_once(' ')?;
    let [year, month, day] = fields(date, '-')?.map(u64::from);
    let [hour, minute, second] = fields(clock, ':')?.map(u64::from);
    let packed = ((year * 13 + month) << 5 | day) << 17 | hour << 12 | minute << 6 | second;
    image.extend(&(packed + 0x80_0000_0000).to_be_bytes()[3..]);
    fraction(image, micros, decimals);
    Some(())
}

/// Seconds and fraction are one number of `3 + fraction` bytes, negated as a whole and offset.
fn time(image: &mut Vec<u8>, text: &str, decimals: u8) -> Option<()> {
    let (whole, micros) = split_fraction(text.trim_start_matches('-'))?;
    let [hours, minutes, seconds] = fields(whole, ':')?.map(i64::from);
    let (value, width) = fraction_bytes(micros, decimals);
    let bits = width * 8;
    let packed = (hours << 12 | minutes << 6 | seconds) << bits | i64::from(value);
    let signed = if text.starts_with('-') { -packed } else { packed };
    let stored = signed + (0x80_0000 << bits);
    image.extend(&stored.to_be_bytes()[8 - (3 + width as usize)..]);
    Some(())
}
