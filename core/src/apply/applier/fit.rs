//! Writes SQL literals for a column that has another type at the target, and refuses values that would be
//! silently altered.
//!
//! A strict server refuses a number that is out of range, a string that is too long, or a character that the
//! character set lacks. But it reports no error when it rounds decimals or fractional seconds, cuts trailing
//! spaces, takes an unknown label for a label's number, or reads a time as a date. This module detects those
//! cases. Any other value is written so that the target's column holds what the source's would hold after the
//! same `ALTER`.

use crate::apply::applier::literal::{ERROR_VALUE, LiteralError, hex, write_literal};
use crate::apply::applier::{printed, string_conversion};
use crate::capture::binlog::image::JSON;
use crate::capture::binlog::value::Value;
use crate::capture::ddl::column_history::ColumnHistory;
use crate::common::catalog::sql_type::{SqlType, is_printed_as};
use crate::common::catalog::{ADDRESSES, Column};
use crate::common::charset;
use crate::common::charset::character_bytes_max;

/// Why a value cannot go into the target's column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// The column would store a different value. The text completes the phrase "a row has".
    #[error("{0}")]
    Altered(String),
    #[error(transparent)]
    NoLiteral(#[from] LiteralError),
}

/// How much of a value a column of the target stores, if the server accepts the value.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ColumnCapacity {
    All,
    /// This many decimal places.
    Decimals(usize),
    /// As much as a `FLOAT` or `DOUBLE` can represent.
    Real {
        single: bool,
        decimals: Option<usize>,
    },
    /// A year of four digits.
    Year,
    Date,
    /// A time of day, with or without a date, with this many digits of fractional seconds.
    Time {
        dated: bool,
        zoned: bool,
        decimals: usize,
    },
    Labels(Vec<String>),
    /// This many characters.
    Text(usize),
    Bytes,
    Bits,
}

impl ColumnCapacity {
    fn is_number(&self) -> bool {
        matches!(self, ColumnCapacity::Decimals(_) | ColumnCapacity::Real { .. } | ColumnCapacity::Bits)
    }

    fn is_string(&self) -> bool {
        matches!(self, ColumnCapacity::Text(_) | ColumnCapacity::Bytes)
    }
}

/// How the values of a source's column are written to one column of the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnFit {
    keeps: ColumnCapacity,
    takes_null: bool,
    /// Its character set has no single-byte characters.
    is_wide: bool,
    /// A TEXT or a BLOB.
    is_long: bool,
    is_enum: bool,
    /// The target's type, if the column may soon be altered to the source's type.
    old_type: Option<String>,
}

impl ColumnFit {
    pub fn new(source: &Column, target: &Column) -> ColumnFit {
        let told = target.column_type.as_deref().unwrap_or_default();
        let kind = SqlType::read(told);
        let is_enum = kind.name == "enum";
        if source.column_type.as_deref() == Some(told) {
            return ColumnFit {
                keeps: ColumnCapacity::All,
                takes_null: target.nullable,
                is_wide: false,
                is_long: false,
                is_enum,
                old_type: None,
            };
        }
        let time =
            |dated, zoned| ColumnCapacity::Time { dated, zoned, decimals: kind.number(0).unwrap_or(0) };
        let keeps = match kind.name {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => ColumnCapacity::Decimals(0),
            "bit" => ColumnCapacity::Bits,
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => ColumnCapacity::Bytes,
            "decimal" => ColumnCapacity::Decimals(kind.number(1).unwrap_or(0)),
            "float" | "double" => {
                ColumnCapacity::Real { single: kind.name == "float", decimals: kind.number(1) }
            }
            "year" => ColumnCapacity::Year,
            "date" => ColumnCapacity::Date,
            "time" => time(false, false),
            "datetime" => time(true, false),
            "timestamp" => time(true, true),
            "enum" | "set" => ColumnCapacity::Labels(kind.labels()),
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => {
                ColumnCapacity::Text(kind.characters().unwrap_or(0))
            }
            _ => ColumnCapacity::All,
        };
        let to_come = ColumnHistory::told(source).1.retyped_to.filter(|name| name != kind.name);
        let old_type = to_come.map(|_| told.to_owned());
        let is_wide =
            matches!(charset::of_collation(target.collation), Some("ucs2" | "utf16" | "utf16le" | "utf32"));
        let is_long = kind.name.ends_with("text") || kind.name.ends_with("blob");
        ColumnFit { keeps, takes_null: target.nullable, is_wide, is_long, is_enum, old_type }
    }

    /// Whether [`ColumnFit::write_key`] may write another literal than the value's own.
    pub fn may_convert(&self, source: &Column) -> bool {
        match self.keeps {
            ColumnCapacity::Date | ColumnCapacity::Time { .. } => true,
            ColumnCapacity::Text(_) | ColumnCapacity::Bytes => source.text_collation().is_none(),
            _ => self.keeps.is_number() && (!source.labels.is_empty() || source.collation == charset::BINARY),
        }
    }

    /// Appends the literal of a value of the source's column.
    ///
    /// # Errors
    /// The target's column would hold another value, or there is no literal.
    pub fn write(&self, out: &mut String, value: &Value<'_>, source: &Column) -> Result<(), Unfit> {
        if self.is_enum && matches!(value, Value::Enum(0)) {
            out.push_str(ERROR_VALUE);
            return Ok(());
        }
        let from = out.len();
        self.write_compared(out, value, source)?;
        if let (Value::Timestamp { seconds: 1.., .. }, ColumnCapacity::Date) = (value, &self.keeps) {
            // Only the server knows when midnight is in its time zone. It would silently cut off a time of
            // day, but it refuses this text and quotes it in the error.
            let local = out.split_off(from);
            out.push_str(&format!("IF({local}=DATE({local}),{local},'a date with a time of day')"));
        }
        Ok(())
    }

    /// Appends the literal that the target's column equals if it holds the value.
    ///
    /// # Errors
    /// As [`ColumnFit::write`].
    pub fn write_compared(&self, out: &mut String, value: &Value<'_>, source: &Column) -> Result<(), Unfit> {
        if let Some(cause) = self.what_is_lost(value, source)? {
            return Err(Unfit::Altered(cause));
        }
        Ok(self.write_key(out, value, source)?)
    }

    /// Appends the literal under which the target would have stored the value. It is used to find rows.
    ///
    /// # Errors
    /// The value has no literal.
    pub fn write_key(
        &self,
        out: &mut String,
        value: &Value<'_>,
        source: &Column,
    ) -> Result<(), LiteralError> {
        if let (Value::Bytes(_), ColumnCapacity::Text(_), Some(kind)) = (value, &self.keeps, address(source))
        {
            out.push_str("CAST(CAST(");
            write_literal(out, value, source)?;
            out.push_str(&format!(" AS {kind}) AS CHAR)"));
            return Ok(());
        }
        if let Some(text) =
            self.keeps.is_string().then(|| string_conversion::of_number(value, source)).flatten()
        {
            out.push_str(&text);
            return Ok(());
        }
        let numeric = self.keeps.is_number();
        match (value, &self.keeps) {
            // An `ALTER` to a numeric type uses the number, and not the label.
            (Value::Enum(number), _) if numeric => out.push_str(&number.to_string()),
            (Value::Set(bits), _) if numeric => out.push_str(&bits.to_string()),
            // An `ALTER` gives a TEXT or BLOB the bytes, and shorter strings the digits.
            (Value::Bit(bits), _) if self.is_long => hex(out, "", bits, 0),
            // MySQL would read a bare hexadecimal literal as a binary number, and not as a string of digits.
            (
                Value::Bytes(_),
                ColumnCapacity::Decimals(_)
                | ColumnCapacity::Real { .. }
                | ColumnCapacity::Year
                | ColumnCapacity::Date
                | ColumnCapacity::Time { zoned: false, .. },
            ) if is_raw(value, source) => {
                out.push_str("_binary ");
                write_literal(out, value, source)?;
            }
            _ => match self.zones(value, source) {
                Some(zones) => in_zone(out, value, source, zones)?,
                None => write_literal(out, value, source)?,
            },
        }
        Ok(())
    }

    /// Whether the target's column stores this date and time in another time zone, so that only its server
    /// can convert it.
    pub fn changes_zone(&self, value: &Value<'_>, source: &Column) -> bool {
        self.zones(value, source).is_some()
    }

    /// The time zones to convert from and to, as SQL. A value without a zone is in the server's zone.
    fn zones(&self, value: &Value<'_>, source: &Column) -> Option<(&'static str, &'static str)> {
        match (value, &self.keeps) {
            (
                Value::Timestamp { seconds: 1.., .. },
                ColumnCapacity::Time { zoned: false, .. }
                | ColumnCapacity::Date
                | ColumnCapacity::Text(_)
                | ColumnCapacity::Bytes,
            ) => Some(("'+00:00'", "@@global.time_zone")),
            (_, ColumnCapacity::Time { zoned: true, .. }) if is_local_moment(value, source) => {
                Some(("@@global.time_zone", "'+00:00'"))
            }
            _ => None,
        }
    }

    /// Describes the value if the target would silently alter it. Returns `None` if the value is preserved,
    /// or if the server reports an error itself.
    fn what_is_lost(&self, value: &Value<'_>, source: &Column) -> Result<Option<String>, LiteralError> {
        if matches!(value, Value::Null) {
            // Some servers store the current time or the next AUTO_INCREMENT value instead of NULL.
            return Ok((!self.takes_null).then(|| "NULL".to_owned()));
        }
        let cause = match &self.keeps {
            ColumnCapacity::All => None,
            // Some string types give a BIT column their bytes, and others the number that they spell.
            ColumnCapacity::Bits if matches!(value, Value::Bytes(_)) => Some("a string".to_owned()),
            ColumnCapacity::Bits => too_fine(&number(value, source)?, 0),
            ColumnCapacity::Text(_) | ColumnCapacity::Bytes
                if string_conversion::is_rounded(value, source) =>
            {
                Some("a number that the server would print with fewer digits".to_owned())
            }
            ColumnCapacity::Bytes => None,
            // Any bytes may be an address: `ABCD` is 65.66.67.68.
            ColumnCapacity::Text(_) if source.may_be_address() => {
                Some("bytes that may be a UUID or an IP address".to_owned())
            }
            ColumnCapacity::Text(_) if self.is_wide && is_raw(value, source) => {
                Some("bytes that are not valid text".to_owned())
            }
            ColumnCapacity::Decimals(most) => too_fine(&number(value, source)?, *most),
            ColumnCapacity::Real { single, decimals } => {
                let text = number(value, source)?;
                match (*decimals).and_then(|most| too_fine(&text, most)) {
                    None if !has_room(*single, value, &text) => {
                        Some(format!("a number with {} digits", digits(&text)))
                    }
                    cause => cause,
                }
            }
            ColumnCapacity::Year => {
                let text = number(value, source)?;
                let whole = text == "0" || text.len() == 4;
                (!whole).then(|| "a value that is not a four-digit year".to_owned())
            }
            ColumnCapacity::Date if matches!(value, Value::Timestamp { seconds: 1.., .. }) => None,
            ColumnCapacity::Date => match clock(value, source)? {
                TimeOfDay::Alone => Some("a time without a date".to_owned()),
                TimeOfDay::Of { midnight: false, .. } => Some("a date with a time of day".to_owned()),
                TimeOfDay::Of { .. } | TimeOfDay::None => None,
            },
            ColumnCapacity::Time { dated, decimals, .. } => match (clock(value, source)?, dated) {
                (TimeOfDay::Alone, true) => Some("a time without a date".to_owned()),
                (TimeOfDay::Of { .. }, false) => Some("a date".to_owned()),
                _ => too_fine(&fraction(value, source)?, *decimals)
                    .map(|_| "a fraction of a second with more digits than the column stores".to_owned()),
            },
            ColumnCapacity::Labels(labels) => unlabelled(value, source, labels),
            ColumnCapacity::Text(most) => cut_spaces(value, source, *most),
        };
        Ok(cause.or_else(|| self.is_not_given_back(value, source).map(str::to_owned)))
    }

    /// Describes a value that the target's column accepts now, but that would change when the column is
    /// altered to the source's type.
    fn is_not_given_back(&self, value: &Value<'_>, source: &Column) -> Option<&'static str> {
        let old_type = self.old_type.as_deref()?;
        match (value, &self.keeps) {
            (Value::Bytes(bytes), _) => (!string_conversion::is_preserved(bytes, source, old_type))
                .then_some("a string that the column would store in another form"),
            (Value::Enum(_) | Value::Set(_), keeps) if keeps.is_number() => Some("an ENUM or SET label"),
            // MySQL stores the bytes of a BIT value in such a column, but reads them back as digits.
            (Value::Bit(_), _) if self.is_long => Some("a BIT value"),
            (_, ColumnCapacity::Date | ColumnCapacity::Time { .. }) if is_number(value) => Some("a number"),
            _ => None,
        }
    }
}

/// Whether an `ALTER` reinterprets the value's bytes as text, or the reverse.
fn is_raw(value: &Value<'_>, source: &Column) -> bool {
    match value {
        Value::Bytes(_) => {
            source.text_collation().is_none() && source.type_code != JSON && address(source).is_none()
        }
        _ => matches!(value, Value::Bit(_) | Value::Year(0)),
    }
}

fn is_number(value: &Value<'_>) -> bool {
    matches!(
        value,
        Value::Int(_) | Value::UInt(_) | Value::Decimal { .. } | Value::Float(_) | Value::Double(_)
    )
}

/// Whether a TIMESTAMP column reads the value in the server's time zone. The zero date has no zone.
fn is_local_moment(value: &Value<'_>, source: &Column) -> bool {
    let has_digit = |bytes: &[u8]| bytes.iter().any(|byte| matches!(byte, b'1'..=b'9'));
    match value {
        Value::Timestamp { .. } | Value::DateTime { year: 0, .. } => false,
        Value::Bytes(bytes) => has_digit(bytes),
        _ => printed::text(value, source).is_some_and(|text| has_digit(text.as_bytes())),
    }
}

/// The column's type, if it is one of MariaDB's types that store bytes and are read as text, such as UUID.
fn address(source: &Column) -> Option<&str> {
    source.column_type.as_deref().filter(|kind| ADDRESSES.contains(kind))
}

fn in_zone(
    out: &mut String,
    value: &Value<'_>,
    source: &Column,
    (from, to): (&str, &str),
) -> Result<(), LiteralError> {
    out.push_str("CONVERT_TZ(");
    write_literal(out, value, source)?;
    out.push_str(&format!(",{from},{to})"));
    Ok(())
}

/// The text of a string value, if it can be decoded. Servers also read numbers and dates from binary strings.
fn text(value: &Value<'_>, source: &Column) -> Option<String> {
    match value {
        Value::Bytes(bytes) if is_raw(value, source) => {
            bytes.is_ascii().then(|| String::from_utf8_lossy(bytes).into_owned())
        }
        Value::Bytes(bytes) => source.text_collation().and_then(|collation| charset::text(collation, bytes)),
        _ => None,
    }
}

/// A number as text, without trailing zeros in its fraction. It is empty if the value is not a number.
fn number(value: &Value<'_>, source: &Column) -> Result<String, LiteralError> {
    let text = match value {
        Value::Float(number) => number.to_string(),
        Value::Double(number) => number.to_string(),
        Value::Int(_) | Value::UInt(_) | Value::Decimal { .. } | Value::Year(_) => {
            let mut text = String::new();
            write_literal(&mut text, value, source)?;
            text
        }
        _ => text(value, source).map(|text| text.trim().to_owned()).unwrap_or_default(),
    };
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'.' | b'-'));
    let text = if is_plain { text } else { String::new() };
    Ok(match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text,
    })
}

/// Whether a floating-point column can represent this number exactly.
fn has_room(single: bool, value: &Value<'_>, text: &str) -> bool {
    match (value, single) {
        (Value::Double(number), true) => f64::from(*number as f32).to_bits() == number.to_bits(),
        (Value::Float(_) | Value::Double(_), _) => true,
        (_, true) => text.parse::<f32>().is_ok_and(|kept| kept.to_string() == text) || text.is_empty(),
        (_, false) => text.parse::<f64>().is_ok_and(|kept| kept.to_string() == text) || text.is_empty(),
    }
}

fn digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

/// Describes a number that has more than `most` decimal places.
fn too_fine(text: &str, most: usize) -> Option<String> {
    let has = text.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    (has > most).then(|| format!("a number with {has} decimal places"))
}

/// Whether a value has a time of day.
enum TimeOfDay {
    /// The value is not a date or a time.
    None,
    /// It is a time without a date.
    Alone,
    /// It has a date.
    Of { midnight: bool },
}

fn clock(value: &Value<'_>, source: &Column) -> Result<TimeOfDay, LiteralError> {
    Ok(match value {
        Value::Time { .. } => TimeOfDay::Alone,
        Value::Date { .. } => TimeOfDay::Of { midnight: true },
        Value::DateTime { .. } | Value::Timestamp { .. } => {
            let mut text = String::new();
            write_literal(&mut text, value, source)?;
            let time = text.split_once(' ').map_or("", |(_, time)| time);
            TimeOfDay::Of { midnight: time.bytes().all(|byte| !matches!(byte, b'1'..=b'9')) }
        }
        _ => match text(value, source) {
            Some(text) => match text.split_once(' ') {
                Some((_, time)) => {
                    TimeOfDay::Of { midnight: time.bytes().all(|byte| !matches!(byte, b'1'..=b'9')) }
                }
                None if text.contains(':') => TimeOfDay::Alone,
                None => TimeOfDay::None,
            },
            None => TimeOfDay::None,
        },
    })
}

/// The fractional seconds, with a leading point.
fn fraction(value: &Value<'_>, source: &Column) -> Result<String, LiteralError> {
    let digits = match value {
        Value::Time { micros, .. } | Value::DateTime { micros, .. } | Value::Timestamp { micros, .. } => {
            format!("{micros:06}")
        }
        _ => match text(value, source) {
            Some(text) => text.split_once('.').map(|(_, digits)| digits.to_owned()).unwrap_or_default(),
            None => String::new(),
        },
    };
    Ok(format!(".{}", digits.trim_end_matches('0')))
}

/// Describes a value that is not one of the target's labels. If it looks like a number, the server would
/// store the label with that number.
fn unlabelled(value: &Value<'_>, source: &Column, labels: &[String]) -> Option<String> {
    let is_there = |label: &str| {
        let label = label.trim_end_matches(' ').to_lowercase();
        // If a `?` stands for another character, the text is not a number, so the server itself refuses a
        // mismatch.
        labels.iter().map(|one| one.to_lowercase()).any(|one| one == label || is_printed_as(&label, &one))
    };
    let missing = |label: &str| (!is_there(label)).then(|| format!("the label '{label}'"));
    let unknown = || "an ENUM or SET label that is no longer known".to_owned();
    match value {
        Value::Enum(0) | Value::Set(0) => None,
        Value::Enum(number) => match source.labels.get(usize::from(*number) - 1) {
            Some(label) => missing(label),
            None => Some(unknown()),
        },
        Value::Set(bits) => {
            (0..64).filter(|bit| bits >> bit & 1 == 1).find_map(|bit| match source.labels.get(bit) {
                Some(label) => missing(label),
                None => Some(unknown()),
            })
        }
        _ if is_number(value) => Some("a number".to_owned()),
        _ => {
            let text = text(value, source).filter(|text| !is_there(text))?;
            text.split(',').filter(|label| !label.is_empty()).find_map(missing)
        }
    }
}

/// Describes a string whose trailing spaces exceed the column's length. The server would cut them without an
/// error.
fn cut_spaces(value: &Value<'_>, source: &Column, most: usize) -> Option<String> {
    let Value::Bytes(bytes) = value else { return None };
    let characters = match text(value, source) {
        Some(text) => text.chars().count(),
        None if character_bytes_max(source.collation) == Some(1) => bytes.len(),
        None => return None,
    };
    (bytes.ends_with(b" ") && characters > most).then(|| format!("a string of {characters} characters"))
}

#[cfg(test)]
#[path = "fit_tests.rs"]
mod tests;
