//! The default that a column was added with.
//!
//! While only one site has a column, a value need not travel if the other site's rows will get it from the same `ADD COLUMN`.
//! The column's present default does not tell: migrations add a column with one default, and then drop or change it.

use std::borrow::Borrow;

use super::filling::{Filling, zero};
use crate::binlog::resume::captured_flavour;
use crate::catalog::sql_type::SqlType;
use crate::catalog::{CatalogEntry, Column};
use crate::flavour::Flavour;

const NUMBERS: [&str; 8] =
    ["tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double"];

/// For [`Column::default`], as MariaDB prints one; in parentheses what no value is known to equal. Without the `filling` of
/// a statement that added the column, its present default stands in.
pub fn default_as_added<E: Borrow<CatalogEntry>>(
    catalog: &[E],
    filling: Option<Filling>,
    column: &Column,
) -> Option<String> {
    let present = column.default.as_deref();
    // A server may give a TIMESTAMP this default unasked.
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
        Filling::Null => None,
        Filling::Literal(literal) => as_printed(&literal, column, kind.name),
        Filling::Zero if NUMBERS.contains(&kind.name) || ["char", "varchar", "bit"].contains(&kind.name) => {
            as_printed(zero(kind.name)?, column, kind.name)
        }
        // Strict servers refuse some of these as defaults. Without one, only NULL is taken for it.
        Filling::Zero => column.nullable.then(|| format!("({})", zero(kind.name).unwrap_or("''"))),
        Filling::Now { decimals } => Some(format!("(NOW({decimals}))")),
        Filling::Computed(expression) => Some(format!("({expression})")),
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
        // It was meant in the zone of its session, and the server's default is in UTC as values are.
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

/// Of one text between quotes. None also where it has a backslash, whose meaning is up to the session.
pub(crate) fn unquoted(literal: &str) -> Option<String> {
    let quote = literal.get(..1).filter(|first| ["'", "\""].contains(first))?;
    let (inside, doubled) = (literal[1..].strip_suffix(quote)?, quote.repeat(2));
    let is_one = !inside.contains('\\') && !inside.replace(&doubled, "").contains(quote);
    is_one.then(|| inside.replace(&doubled, quote))
}

pub(crate) fn bits(literal: &str) -> Option<u64> {
    u64::from_str_radix(literal.strip_prefix("b'")?.strip_suffix('\'')?, 2).ok()
}

/// Whether it is negative, and the digits that count before its point and behind it.
pub(crate) fn digits(number: &str) -> Option<(bool, &str, &str)> {
    let size = number.strip_prefix('-').unwrap_or(number);
    let (whole, fraction) = size.split_once('.').unwrap_or((size, ""));
    let is_number =
        !size.is_empty() && whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    is_number.then(|| (size != number, whole.trim_start_matches('0'), fraction.trim_end_matches('0')))
}
