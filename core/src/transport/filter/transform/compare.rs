//! Compares a column's values with a literal from a `where` condition, exactly as the server would.

use std::cmp::Ordering;
use std::net::{Ipv4Addr, Ipv6Addr};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::parse::{ConditionDialect, Literal};
use crate::capture::binlog::decimal;
use crate::capture::binlog::image::*;
use crate::capture::binlog::value::Value;
use crate::capture::key::collation;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{ADDRESSES, Column};
use crate::common::charset;
use crate::common::charset::BINARY;
use crate::common::gtid::Uuid;
use crate::common::time::{civil_date, days_since_1970};

/// Why a column cannot be compared with a literal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotComparable {
    #[error("its type is not supported in a condition")]
    Type,
    #[error("compare it with a number, written without quotes")]
    NumberWanted,
    #[error("compare it with a string in single quotes")]
    TextWanted,
    #[error("compare a YEAR column with a whole number from 1000 to 9999")]
    YearWanted,
    #[error("compare it with a value of the form {0}")]
    MomentWanted(&'static str),
    #[error("strings can be compared only with =, <> and IN")]
    TextIsNotOrdered,
    #[error("Weft cannot compare strings exactly in its collation (id {0})")]
    Collation(u16),
    #[error(
        "in its collation (id {0}), a string in a condition may contain only ASCII letters, digits, spaces \
         and the characters -_.,:"
    )]
    Characters(u16),
}

/// A literal, ready to be compared.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Comparand {
    Integer(i128),
    /// A number that has a fraction, or is too large for [`Comparand::Integer`].
    Number(ExactDecimal),
    Double(f64),
    /// The collation key of a string in the column's collation.
    Weights(Vec<u8>),
    /// The characters of a [`Literal::Exact`], which have the same bytes in the column's character set.
    Spelling(Vec<u8>),
    Bytes(Vec<u8>),
    /// Year, month, day, hour, minute, second, microsecond.
    Moment([u32; 7]),
    /// Microseconds.
    Span(i64),
}

/// An exact decimal number without needless zeros.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExactDecimal {
    negative: bool,
    whole: String,
    decimals: String,
}

impl ExactDecimal {
    /// Parses an optional minus sign, digits, and an optional fraction.
    fn new(text: &str) -> ExactDecimal {
        let (sign, digits) = text.strip_prefix('-').map_or((false, text), |digits| (true, digits));
        let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
        let (whole, decimals) = (whole.trim_start_matches('0'), decimals.trim_end_matches('0'));
        let zero = whole.is_empty() && decimals.is_empty();
        ExactDecimal { negative: sign && !zero, whole: whole.to_owned(), decimals: decimals.to_owned() }
    }
}

impl Ord for ExactDecimal {
    fn cmp(&self, other: &ExactDecimal) -> Ordering {
        let size = |number: &ExactDecimal| number.whole.len();
        let magnitude = size(self)
            .cmp(&size(other))
            .then_with(|| self.whole.cmp(&other.whole))
            .then_with(|| self.decimals.cmp(&other.decimals));
        match (self.negative, other.negative) {
            (false, true) => Ordering::Greater,
            (true, false) => Ordering::Less,
            (false, false) => magnitude,
            (true, true) => magnitude.reverse(),
        }
    }
}

impl PartialOrd for ExactDecimal {
    fn partial_cmp(&self, other: &ExactDecimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Comparand {
    /// Returns `None` for NULL, which compares with nothing. `ordered` means that the operator is not just a
    /// test for equality.
    pub fn new(
        column: &Column,
        literal: &Literal,
        ordered: bool,
        dialect: ConditionDialect,
    ) -> Result<Option<Comparand>, NotComparable> {
        let number = || match literal {
            Literal::Number(text) => Ok(text.as_str()),
            _ => Err(NotComparable::NumberWanted),
        };
        let text = || match literal {
            Literal::Text(text) | Literal::Exact(text) => Ok(text.as_str()),
            _ => Err(NotComparable::TextWanted),
        };
        let kind = ComparisonKind::of(column, dialect)?;
        if *literal == Literal::Null {
            return Ok(None);
        }
        Ok(Some(match kind {
            ComparisonKind::Exact => Comparand::number(number()?),
            ComparisonKind::Double => {
                Comparand::Double(number()?.parse().map_err(|_| NotComparable::NumberWanted)?)
            }
            ComparisonKind::Year => match number()?.parse::<u16>() {
                Ok(1000..=9999) => Comparand::number(number()?),
                _ => return Err(NotComparable::YearWanted),
            },
            ComparisonKind::Text | ComparisonKind::Address if ordered => {
                text()?;
                return Err(NotComparable::TextIsNotOrdered);
            }
            ComparisonKind::Text => match (weights(column.collation, text()?)?, literal) {
                (_, Literal::Exact(text)) => Comparand::Spelling(text.as_bytes().to_vec()),
                (weights, _) => Comparand::Weights(weights),
            },
            ComparisonKind::Bytes => {
                let text = text()?;
                // The gateway sends binary values in this form.
                let digits = text.strip_prefix("0x").filter(|_| dialect == ConditionDialect::Gateway);
                let decoded = digits.and_then(|digits| hex::decode(digits).ok());
                Comparand::Bytes(decoded.unwrap_or_else(|| text.as_bytes().to_vec()))
            }
            ComparisonKind::Address => Comparand::Bytes(
                address(column, text()?)
                    .ok_or(NotComparable::MomentWanted("in which the server prints it"))?,
            ),
            ComparisonKind::Moment => {
                const FORMS: &str = "'YYYY-MM-DD' or 'YYYY-MM-DD HH:MM:SS'";
                Comparand::Moment(moment(text()?).ok_or(NotComparable::MomentWanted(FORMS))?)
            }
            ComparisonKind::Span => {
                Comparand::Span(span(text()?).ok_or(NotComparable::MomentWanted("'HH:MM:SS'"))?)
            }
        }))
    }

    fn number(text: &str) -> Comparand {
        let whole = text.split_once('.').filter(|(_, decimals)| decimals.bytes().all(|digit| digit == b'0'));
        let integer = whole.map_or(text, |(whole, _)| whole).parse();
        integer.map_or_else(|_| Comparand::Number(ExactDecimal::new(text)), Comparand::Integer)
    }

    /// The comparand that is equal to every literal which equals the value. Returns `None` for NULL, and for a value
    /// that cannot be compared.
    pub fn of_value(column: &Column, value: &Value<'_>) -> Option<Comparand> {
        Some(match *value {
            Value::Null | Value::Set(_) => return None,
            Value::Int(_) | Value::UInt(_) | Value::Year(_) | Value::Bit(_) => {
                Comparand::Integer(integer(value)?)
            }
            Value::Decimal { packed, precision, scale } => {
                let mut text = String::new();
                decimal::write_text(&mut text, packed, precision, scale).ok()?;
                Comparand::number(&text)
            }
            Value::Float(_) | Value::Double(_) => Comparand::Double(double(value)?),
            Value::Date { .. } | Value::DateTime { .. } | Value::Timestamp { .. } => {
                Comparand::Moment(moment_of(value)?)
            }
            Value::Time { .. } => Comparand::Span(span_of(value)?),
            Value::Bytes(_) if column.text_collation().is_none() => {
                Comparand::Bytes(bytes_of(column, value)?)
            }
            Value::Bytes(_) | Value::Enum(_) => {
                Comparand::Weights(collation::collation_key(column.collation, text_of(column, value)?)?)
            }
        })
    }

    /// Whether this is a [`Comparand::Spelling`] of the value.
    pub fn spells(&self, column: &Column, value: &Value<'_>) -> bool {
        matches!(self, Comparand::Spelling(bytes) if text_of(column, value) == Some(bytes.as_slice()))
    }

    /// A hash that is the same for equal comparands.
    pub fn digest(&self, seed: u64) -> u64 {
        let hash = |bytes: &[u8]| xxh3_64_with_seed(bytes, seed);
        match self {
            Comparand::Integer(number) => hash(&number.to_le_bytes()),
            Comparand::Number(number) => hash(format!("{}.{}", number.whole, number.decimals).as_bytes()),
            // The addition turns -0 into 0.
            Comparand::Double(number) => hash(&(number + 0.0).to_le_bytes()),
            Comparand::Weights(bytes) | Comparand::Spelling(bytes) | Comparand::Bytes(bytes) => hash(bytes),
            Comparand::Moment(fields) => hash(fields.map(u32::to_le_bytes).as_flattened()),
            Comparand::Span(span) => hash(&span.to_le_bytes()),
        }
    }

    /// Compares the value with the literal. Returns `None` if the value is NULL.
    ///
    /// # Errors
    /// The value cannot be read.
    pub fn order(&self, column: &Column, value: &Value<'_>) -> Result<Option<Ordering>, Malformed> {
        if matches!(value, Value::Null) {
            return Ok(None);
        }
        let order = match self {
            Comparand::Integer(number) => match integer(value) {
                Some(value) => Some(value.cmp(number)),
                None => exact(value)?.map(|value| value.cmp(&ExactDecimal::new(&number.to_string()))),
            },
            Comparand::Number(number) => exact(value)?.map(|value| value.cmp(number)),
            Comparand::Double(number) => double(value).and_then(|value| value.partial_cmp(number)),
            Comparand::Weights(weights) => text_of(column, value)
                .and_then(|text| collation::collation_key(column.collation, text))
                .map(|value| value.cmp(weights)),
            Comparand::Spelling(bytes) => text_of(column, value).map(|text| text.cmp(bytes.as_slice())),
            Comparand::Bytes(bytes) => bytes_of(column, value).map(|value| value.as_slice().cmp(bytes)),
            Comparand::Moment(moment) => moment_of(value).map(|value| value.cmp(moment)),
            Comparand::Span(span) => span_of(value).map(|value| value.cmp(span)),
        };
        order.map(Some).ok_or(Malformed::Short { what: "value of a column in a condition" })
    }
}

/// How the values of a column are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ComparisonKind {
    Exact,
    Double,
    Year,
    Text,
    Bytes,
    Address,
    Moment,
    Span,
}

impl ComparisonKind {
    fn of(column: &Column, dialect: ConditionDialect) -> Result<ComparisonKind, NotComparable> {
        let is_gateway = dialect == ConditionDialect::Gateway;
        let told = column.column_type.as_deref().unwrap_or_default();
        Ok(match real_type(column.type_code, column.meta) {
            TINY | SHORT | INT24 | LONG | LONGLONG | NEWDECIMAL => ComparisonKind::Exact,
            FLOAT | DOUBLE => ComparisonKind::Double,
            YEAR => ComparisonKind::Year,
            DATE | NEWDATE | DATETIME | DATETIME2 => ComparisonKind::Moment,
            TIME | TIME2 => ComparisonKind::Span,
            BIT if is_gateway => ComparisonKind::Exact,
            TIMESTAMP | TIMESTAMP2 if is_gateway => ComparisonKind::Moment,
            STRING if is_gateway && ADDRESSES.contains(&told) => ComparisonKind::Address,
            // UUID and INET columns are logged as binary strings, but do not compare like those.
            STRING if column.collation == BINARY && !told.starts_with("binary") => {
                return Err(NotComparable::Type);
            }
            VARCHAR | VAR_STRING | STRING | TINY_BLOB | BLOB | MEDIUM_BLOB | LONG_BLOB => {
                match column.collation {
                    0 => return Err(NotComparable::Type),
                    BINARY => ComparisonKind::Bytes,
                    id if collation::supported(id) => ComparisonKind::Text,
                    id => return Err(NotComparable::Collation(id)),
                }
            }
            ENUM if !column.labels.is_empty() => match column.collation {
                0 | BINARY => return Err(NotComparable::Type),
                id if collation::supported(id) => ComparisonKind::Text,
                id => return Err(NotComparable::Collation(id)),
            },
            _ => return Err(NotComparable::Type),
        })
    }
}

/// The literal's collation key, provided that the text has the same bytes in the column's character set.
fn weights(id: u16, text: &str) -> Result<Vec<u8>, NotComparable> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b" -_.,:".contains(&byte);
    let taken = match charset::of_collation(id).unwrap_or_default() {
        "utf8mb4" => true,
        "utf8mb3" => text.chars().all(|c| c.len_utf8() < 4),
        "ucs2" | "utf16" | "utf16le" | "utf32" | "" => false,
        _ => text.bytes().all(plain),
    };
    if !taken {
        return Err(NotComparable::Characters(id));
    }
    collation::collation_key(id, text.as_bytes()).ok_or(NotComparable::Collation(id))
}

/// Whether the gateway compares the column with numbers, and not with strings.
pub(crate) fn takes_numbers(column: &Column) -> bool {
    let kind = ComparisonKind::of(column, ConditionDialect::Gateway);
    matches!(kind, Ok(ComparisonKind::Exact | ComparisonKind::Double | ComparisonKind::Year))
}

/// The bytes of a UUID, INET4 or INET6 value.
fn address(column: &Column, text: &str) -> Option<Vec<u8>> {
    match column.column_type.as_deref()? {
        "inet4" => text.parse::<Ipv4Addr>().ok().map(|address| address.octets().to_vec()),
        "inet6" => text.parse::<Ipv6Addr>().ok().map(|address| address.octets().to_vec()),
        _ => text.parse::<Uuid>().ok().map(|uuid| uuid.0.to_vec()),
    }
}

fn integer(value: &Value<'_>) -> Option<i128> {
    match *value {
        Value::Int(number) => Some(number.into()),
        Value::UInt(number) => Some(number.into()),
        Value::Year(year) => Some(year.into()),
        Value::Bit(bits) => Some(bits.iter().take(8).fold(0, |number, byte| number << 8 | i128::from(*byte))),
        _ => None,
    }
}

fn exact(value: &Value<'_>) -> Result<Option<ExactDecimal>, Malformed> {
    Ok(Some(ExactDecimal::new(&match *value {
        Value::Decimal { packed, precision, scale } => {
            let mut text = String::new();
            decimal::write_text(&mut text, packed, precision, scale)?;
            text
        }
        _ => match integer(value) {
            Some(number) => number.to_string(),
            None => return Ok(None),
        },
    })))
}

fn double(value: &Value<'_>) -> Option<f64> {
    match *value {
        Value::Float(number) => Some(f64::from(number)),
        Value::Double(number) => Some(number),
        _ => None,
    }
}

/// The text of a character or ENUM column, in its character set (labels of ENUMs are UTF-8).
fn text_of<'a>(column: &'a Column, value: &Value<'a>) -> Option<&'a [u8]> {
    match *value {
        Value::Bytes(bytes) if column.type_code == STRING => {
            // The trailing spaces of a CHAR are not part of its value, whatever its collation.
            let end = bytes.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1);
            Some(&bytes[..end])
        }
        Value::Bytes(bytes) => Some(bytes),
        Value::Enum(0) => Some(b""),
        Value::Enum(index) => column.labels.get(usize::from(index) - 1).map(String::as_bytes),
        _ => None,
    }
}

/// The bytes of a binary column, with the zeros that the server cuts off the end of a BINARY.
fn bytes_of(column: &Column, value: &Value<'_>) -> Option<Vec<u8>> {
    let Value::Bytes(bytes) = *value else { return None };
    let mut bytes = bytes.to_vec();
    if column.type_code == STRING {
        bytes.resize(bytes.len().max(string_max_bytes(column.meta)), 0);
    }
    Some(bytes)
}

fn moment_of(value: &Value<'_>) -> Option<[u32; 7]> {
    Some(match *value {
        Value::Date { year, month, day } => [year.into(), month.into(), day.into(), 0, 0, 0, 0],
        Value::DateTime { year, month, day, hour, minute, second, micros, .. } => {
            [year.into(), month.into(), day.into(), hour.into(), minute.into(), second.into(), micros]
        }
        Value::Timestamp { seconds: 0, micros: 0, .. } => [0; 7],
        Value::Timestamp { seconds, micros, .. } => {
            let ((year, month, day), clock) = (civil_date(seconds / 86_400), seconds % 86_400);
            [year.into(), month.into(), day.into(), clock / 3_600, clock / 60 % 60, clock % 60, micros]
        }
        _ => return None,
    })
}

fn span_of(value: &Value<'_>) -> Option<i64> {
    let Value::Time { negative, hours, minutes, seconds, micros, .. } = *value else { return None };
    let seconds = (i64::from(hours) * 60 + i64::from(minutes)) * 60 + i64::from(seconds);
    let total = seconds * 1_000_000 + i64::from(micros);
    Some(if negative { -total } else { total })
}

/// Reads `YYYY-MM-DD` with or without ` HH:MM:SS[.ffffff]`. Returns None for zero dates and invalid dates.
fn moment(text: &str) -> Option<[u32; 7]> {
    let (date, clock) = text.split_once(' ').unwrap_or((text, "00:00:00"));
    let [year, month, day] = fields(date, '-', [4, 2, 2])?;
    days_since_1970(year as u16, month as u8, day as u8)?;
    let (clock, micros) = fraction(clock)?;
    let [hour, minute, second] = fields(clock, ':', [2, 2, 2])?;
    let valid = year > 0 && hour < 24 && minute < 60 && second < 60;
    valid.then_some([year, month, day, hour, minute, second, micros])
}

/// Reads `[-]HH:MM:SS[.ffffff]`, up to 838 hours.
fn span(text: &str) -> Option<i64> {
    let (negative, text) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
    let (clock, micros) = fraction(text)?;
    let hour_digits = clock.find(':').filter(|digits| (2..=3).contains(digits))?;
    let [hours, minutes, seconds] = fields(clock, ':', [hour_digits, 2, 2])?;
    if hours > 838 || minutes > 59 || seconds > 59 {
        return None;
    }
    let total = i64::from((hours * 60 + minutes) * 60 + seconds) * 1_000_000 + i64::from(micros);
    Some(if negative { -total } else { total })
}

/// Splits off a fraction of one to six digits, as microseconds.
fn fraction(text: &str) -> Option<(&str, u32)> {
    let Some((whole, digits)) = text.split_once('.') else { return Some((text, 0)) };
    let valid = (1..=6).contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_digit());
    valid.then(|| format!("{digits:0<6}").parse().ok().map(|micros| (whole, micros)))?
}

/// Parses three numbers with exactly these numbers of digits.
fn fields(text: &str, between: char, lengths: [usize; 3]) -> Option<[u32; 3]> {
    let mut out = [0; 3];
    let mut parts = text.split(between);
    for (field, length) in out.iter_mut().zip(lengths) {
        let part = parts.next()?;
        if part.len() != length || !part.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        *field = part.parse().ok()?;
    }
    parts.next().is_none().then_some(out)
}
