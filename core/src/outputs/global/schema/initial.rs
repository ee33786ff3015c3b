//! Computes the value that existing rows get when a column is added, in the form that
//! [`pack::image`](crate::capture::binlog::pack::image) takes.

use serde::{Deserialize, Serialize};

use super::column_type::INTEGERS;
use super::server::charset_of;
use crate::capture::ddl::added_default::{bits, digits, unquoted};
use crate::common::catalog::sql_type::SqlType;

/// The value of a column in rows that were written without it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum AddedValue {
    Null,
    Constant(String),
    /// It depends on the row, the time or the session, or only the server can compute it.
    Unknown,
}

impl AddedValue {
    /// `default` is the SQL after `DEFAULT`.
    pub fn of(
        column_type: &str,
        collation: Option<&str>,
        nullable: bool,
        default: Option<&str>,
    ) -> AddedValue {
        let kind = SqlType::read(column_type);
        let constant = match default {
            Some(null) if null.eq_ignore_ascii_case("NULL") => return AddedValue::Null,
            None if nullable => return AddedValue::Null,
            None => zero(kind).map(str::to_owned),
            Some(literal) => constant(kind, literal),
        };
        // Only these character sets store the text as it is in the statement.
        let is_stored_so = |text: &String| match collation.map(charset_of) {
            _ if text.is_empty() || kind.is_labelled() => true,
            Some("utf8mb3" | "utf8mb4") => true,
            Some("ucs2" | "utf16" | "utf16le" | "utf32" | "swe7") => false,
            _ => text.is_ascii(),
        };
        constant.filter(is_stored_so).map_or(AddedValue::Unknown, AddedValue::Constant)
    }
}

/// The value of a NOT NULL column that has no default.
pub(super) fn zero(kind: SqlType<'_>) -> Option<&'static str> {
    Some(match kind.name {
        "date" => "0000-00-00",
        "datetime" | "timestamp" => "0000-00-00 00:00:00",
        "time" => "00:00:00",
        "enum" => "1",
        "json" => "null",
        "decimal" | "float" | "double" | "bit" | "year" | "set" => "0",
        name if INTEGERS.contains(&name) => "0",
        _ if is_string(kind) => "",
        _ => return None,
    })
}

fn is_string(kind: SqlType<'_>) -> bool {
    ["char", "text", "binary", "blob"].iter().any(|end| kind.name.ends_with(end))
}

fn constant(kind: SqlType<'_>, literal: &str) -> Option<String> {
    let literal = match literal.to_ascii_uppercase().as_str() {
        "FALSE" => "0",
        "TRUE" => "1",
        _ => literal,
    };
    let quoted = unquoted(literal);
    let label = |text: &str| kind.labels().iter().position(|label| label == text);
    match kind.name {
        "bit" => bits(literal).or(literal.parse().ok()).map(|bits| bits.to_string()),
        "enum" => label(&quoted?).map(|at| (at + 1).to_string()),
        "set" => {
            let text = quoted?;
            let mut labels = text.split(',').filter(|label| !label.is_empty());
            labels
                .try_fold(0_u64, |all, one| Some(all | 1_u64.checked_shl(label(one)? as u32)?))
                .map(|all| all.to_string())
        }
        "date" => quoted.filter(|text| has_shape(text, "0000-00-00")),
        "time" => quoted.filter(|text| has_shape(text, "00:00:00")),
        "datetime" => match quoted? {
            day if has_shape(&day, "0000-00-00") => Some(format!("{day} 00:00:00")),
            text => Some(text).filter(|text| has_shape(text, "0000-00-00 00:00:00")),
        },
        "year" => Some(quoted.unwrap_or_else(|| literal.to_owned())).filter(|text| has_shape(text, "0000")),
        "char" => Some(quoted?.trim_end_matches(' ').to_owned()),
        _ if is_string(kind) => quoted.or_else(|| number(literal, 0).filter(|text| text == literal)),
        "float" | "double" => {
            number(quoted.as_deref().unwrap_or(literal), kind.number(1).unwrap_or(usize::MAX))
        }
        "decimal" => number(quoted.as_deref().unwrap_or(literal), kind.number(1).unwrap_or(0)),
        name if INTEGERS.contains(&name) => number(quoted.as_deref().unwrap_or(literal), 0),
        _ => None,
    }
}

/// Whether the text equals `shape`, in which `0` stands for any digit.
fn has_shape(text: &str, shape: &str) -> bool {
    text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(shape.bytes())
}

/// The number without needless zeros, unless the server would round it.
fn number(text: &str, scale: usize) -> Option<String> {
    let (is_negative, whole, fraction) = digits(text).filter(|(.., fraction)| fraction.len() <= scale)?;
    let sign = if is_negative && !(whole.is_empty() && fraction.is_empty()) { "-" } else { "" };
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole:0>1}{point}{fraction}"))
}
