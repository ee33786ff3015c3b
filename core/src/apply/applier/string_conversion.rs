//! Predicts the string that an `ALTER` makes of a value when its column becomes a string column.
//!
//! An INT accepts `'007'` without an error, and a CHAR accepts `'a '`. That is harmless if the source's
//! column is about to get the target's type. But if the target's column is about to become a string like the
//! source's, its `ALTER` turns those values into `'7'` and `'a'`.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::apply::applier::printed;
use crate::capture::binlog::image::{JSON, STRING};
use crate::capture::binlog::value::Value;
use crate::common::catalog::sql_type::{SqlType, is_printed_as};
use crate::common::catalog::{ADDRESSES, Column};
use crate::common::charset;

/// The literal of a number for a string column, if the number's ordinary literal would be stored with another
/// spelling.
pub(super) fn of_number(value: &Value<'_>, source: &Column) -> Option<String> {
    let told = source.column_type.as_deref().unwrap_or_default();
    let kind = SqlType::read(told);
    let has_point = kind.name == "decimal" && kind.number(1) > Some(0);
    let width =
        kind.number(0).filter(|_| told.ends_with("zerofill")).map(|digits| digits + usize::from(has_point));
    let text = match (value, kind.number(1)) {
        (Value::Float(number), None) => return Some(format!("{number:.5e}")),
        (Value::Float(number), Some(decimals)) => format!("{number:.decimals$}"),
        (Value::Double(number), Some(decimals)) => format!("{number:.decimals$}"),
        (Value::Year(_), _) => printed::text(value, source)?,
        _ => width.and_then(|_| printed::text(value, source))?,
    };
    Some(format!("'{text:0>width$}'", width = width.unwrap_or(0)))
}

/// Whether printing the value would lose digits. Servers print only six digits of a FLOAT.
pub(super) fn is_rounded(value: &Value<'_>, source: &Column) -> bool {
    let Value::Float(number) = value else { return false };
    let read = of_number(value, source).and_then(|text| text.trim_matches('\'').parse::<f32>().ok());
    read.map(f32::to_bits) != Some(number.to_bits())
}

/// Whether a column of this type returns the source's string unchanged. The result may also be true if the
/// column refuses the string.
pub(super) fn is_preserved(bytes: &[u8], source: &Column, column_type: &str) -> bool {
    let kind = SqlType::read(column_type);
    let text = source.text_collation().and_then(|collation| charset::text(collation, bytes));
    let text = text.as_deref();
    let is_padded = source.type_code == STRING && source.text_collation().is_none();
    let fraction = |place| {
        kind.number(place).filter(|digits| *digits > 0).map(|digits| format!(".{}", "0".repeat(digits)))
    };
    let is = |test: &dyn Fn(&str) -> bool| text.is_some_and(test);
    let is_time =
        |form: &str| is(&|text| has_form(text, &format!("{form}{}", fraction(0).unwrap_or_default())));
    match kind.name {
        _ if column_type.ends_with("zerofill") => false,
        name if is_padded && (name == "binary" || ADDRESSES.contains(&name)) => true,
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" => {
            is(&|text| is_number(text, &fraction(1).unwrap_or_default()))
        }
        // Longer ones are rounded, or get an exponent.
        "float" | "double" => {
            is(&|text| text.len() <= 6 && is_number(text, &fraction(1).unwrap_or_default()))
        }
        "year" => is(&|text| has_form(text, "0000") && !text.starts_with('0')),
        "date" => is_time("0000-00-00"),
        "time" => is_time("00:00:00"),
        "datetime" | "timestamp" => is_time("0000-00-00 00:00:00"),
        "enum" => is(&|text| kind.labels().iter().any(|label| is_printed_as(text, label))),
        "set" => is(&|text| {
            let mut labels = kind.labels().into_iter();
            text.is_empty() || text.split(',').all(|part| labels.any(|label| is_printed_as(part, &label)))
        }),
        "char" => !text.map_or(bytes, str::as_bytes).ends_with(b" "),
        "binary" => kind.number(0) == Some(bytes.len()),
        "uuid" => is(&|text| {
            has_form(&text.replace(|c| matches!(c, 'a'..='f'), "0"), "00000000-0000-0000-0000-000000000000")
        }),
        "inet4" => is(&|text| text.parse().is_ok_and(|address: Ipv4Addr| address.to_string() == text)),
        "inet6" => is(&|text| text.parse().is_ok_and(|address: Ipv6Addr| address.to_string() == text)),
        // MariaDB's JSON is a LONGTEXT, and stays one beside MySQL's.
        "json" => source.type_code == JSON || source.column_type.as_deref() == Some("longtext"),
        _ => true,
    }
}

/// Whether the text matches the form, in which `0` stands for any digit.
fn has_form(text: &str, form: &str) -> bool {
    text.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).eq(form.chars())
}

/// Whether the text is a number as a server prints it, with a fraction of this form.
fn is_number(text: &str, fraction: &str) -> bool {
    let (whole, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
    let is_small = whole == "-0" && rest.contains(|c| matches!(c, '1'..='9'));
    has_form(rest, fraction)
        && (is_small || whole.parse().is_ok_and(|number: i128| number.to_string() == whole))
}
