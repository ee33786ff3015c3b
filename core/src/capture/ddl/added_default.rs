//! Computes the default that a column had when it was added, which is sent to targets in place of its current
//! default.
//!
//! While only one site has a column, a value need not be replicated if the other site's rows will get it from
//! the same `ADD COLUMN`. The column's current default cannot be used to decide that, because migrations
//! often add a column with one default, and then drop or change it.

use std::borrow::Borrow;

use super::initial_value::{InitialValue, zero};
use crate::capture::binlog::resume::captured_flavour;
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{CatalogEntry, Column};
use crate::common::flavour::Flavour;

const NUMBERS: [&str; 8] =
    ["tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double"];

/// The value for [`Column::default`], in the form that MariaDB prints. A default in parentheses is not known
/// to equal any value. Without the `filling` of the statement that added the column, the current default is
/// used.
pub fn default_as_added<E: Borrow<CatalogEntry>>(
    catalog: &[E],
    filling: Option<InitialValue>,
    column: &Column,
) -> Option<String> {
    let present = column.default.as_deref();
    // A server may give a TIMESTAMP this default implicitly.
    if present.is_some_and(|default| default.to_ascii_lowercase().starts_with("current_timestamp")) {
        return column.default.clone();
    }
    let Some(filling) = filling else {
        // MySQL prints texts without quotes.
        return present.map(|default| {
            let misleads = default == "NULL" || default.starts_with('\'');
            let is_text = misleads && captured_flavour(catalog) == Some(Flavour::MySql);
            if is_text { format!("'{}'", default.replace('\'', "''")) } else { default.to_owned() }
        });
    };
    let kind = SqlType::read(column.column_type.as_deref().unwrap_or_default());
    match filling {
        InitialValue::Null => None,
        InitialValue::Literal(literal) => as_printed(&literal, column, kind.name),
        InitialValue::Zero
            if NUMBERS.contains(&kind.name) || ["char", "varchar", "bit"].contains(&kind.name) =>
        {
            as_printed(zero(kind.name)?, column, kind.name)
        }
        // Strict servers refuse some of these values as defaults. Without a default, only NULL would match.
        InitialValue::Zero => column.nullable.then(|| format!("({})", zero(kind.name).unwrap_or("''"))),
        InitialValue::Now { decimals } => Some(format!("(NOW({decimals}))")),
        InitialValue::Computed(expression) => Some(format!("({expression})")),
    }
}

fn as_printed(literal: &str, column: &Column, type_name: &str) -> Option<String> {
    let literal = match literal.to_ascii_uppercase().as_str() {
        "NULL" => return None,
        "FALSE" => "0",
        "TRUE" => "1",
        _ => literal,
    };
    let plain = match (unquoted(literal), type_name) {
        (_, "bit") => bits(literal).or(literal.parse().ok()).map(|bits| format!("b'{bits:b}'")),
        // The literal is in its session's time zone, but values and the server's default are in UTC.
        (Some(text), "timestamp")
            if !column.default.as_ref().is_some_and(|default| default.contains(&text)) =>
        {
            None
        }
        (Some(text), _) => Some(format!("'{}'", text.replace('\'', "''"))),
        (None, "year") => (literal.len() == 4 && digits(literal).is_some()).then(|| literal.to_owned()),
        (None, _) => (NUMBERS.contains(&type_name) && digits(literal).is_some()).then(|| literal.to_owned()),
    };
    Some(plain.unwrap_or_else(|| format!("({literal})")))
}

/// The contents of a single quoted string. Returns `None` if it has a backslash, whose meaning depends on the
/// session.
pub(crate) fn unquoted(literal: &str) -> Option<String> {
    let quote = literal.get(..1).filter(|first| ["'", "\""].contains(first))?;
    let (inside, doubled) = (literal[1..].strip_suffix(quote)?, quote.repeat(2));
    let is_one = !inside.contains('\\') && !inside.replace(&doubled, "").contains(quote);
    is_one.then(|| inside.replace(&doubled, quote))
}

pub(crate) fn bits(literal: &str) -> Option<u64> {
    u64::from_str_radix(literal.strip_prefix("b'")?.strip_suffix('\'')?, 2).ok()
}

/// Splits a number into whether it is negative, and its significant digits before and after the point.
pub(crate) fn digits(number: &str) -> Option<(bool, &str, &str)> {
    let size = number.strip_prefix('-').unwrap_or(number);
    let (whole, fraction) = size.split_once('.').unwrap_or((size, ""));
    let is_number =
        !size.is_empty() && whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    is_number.then(|| (size != number, whole.trim_start_matches('0'), fraction.trim_end_matches('0')))
}
