//! The value that a new column gets in rows that were written without it.
//!
//! Until an `ALTER` reaches another site, that site inserts rows without the new column. The `ALTER` later
//! gives those rows its initial value, so they must get the same value at every site. That is not the
//! column's current default if the default is the current time, or has been changed since.

use super::clause::{default_of, is_now};
use crate::capture::binlog::sql::{SqlToken, TokenCursor};
use crate::capture::quoting::is_one_expression;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InitialValue {
    /// A literal, as SQL.
    Literal(String),
    /// The time of the statement, with this many fractional digits.
    Now { decimals: usize },
    /// The column has no default and is NOT NULL, so it gets the implicit default of its type.
    Zero,
    /// The column has no default and is nullable.
    Null,
    /// This expression is evaluated for each row.
    Computed(String),
}

impl InitialValue {
    /// Parses a column definition that starts at its type. Returns `None` for an AUTO_INCREMENT column.
    pub(super) fn read(definition: TokenCursor<'_>) -> Option<InitialValue> {
        if definition.behind("AUTO_INCREMENT").is_some() || definition.begins(&["SERIAL"]) {
            return None;
        }
        let Some(mut default) = default_of(definition) else {
            let takes_no_null = definition.behind("NOT").is_some_and(|rest| rest.begins(&["NULL"]));
            return Some(if takes_no_null { InitialValue::Zero } else { InitialValue::Null });
        };
        if is_now(default) {
            default.take(1);
            let decimals = default.group().and_then(|digits| digits.text().parse().ok());
            return Some(InitialValue::Now { decimals: decimals.unwrap_or(0) });
        }
        let is_of_literal = |word: TokenCursor<'_>| match word.tokens().next() {
            Some(SqlToken::Word(name)) => {
                name.starts_with(|first: char| first.is_ascii_digit() || first == '_')
                    || word.begins(&["NULL", "TRUE", "FALSE", "b", "x", "n"])
            }
            Some(SqlToken::Mark(sign)) => matches!(sign, '-' | '+' | '.'),
            _ => !word.text().starts_with('`'),
        };
        // A name alone is that of another column.
        let is_name = default.tokens().count() == 1
            && (default.begins(&["b", "x", "n"]) || default.text().starts_with('_'));
        // A literal goes into Weft's own statements, where an open quote or comment would reach into what follows.
        let is_literal = !is_name && default.each().all(is_of_literal) && is_one_expression(default.text());
        let text = default.text().to_owned();
        Some(if is_literal { InitialValue::Literal(text) } else { InitialValue::Computed(text) })
    }
}

/// [`InitialValue::Zero`] of a type, as SQL.
pub fn zero(type_name: &str) -> Option<&'static str> {
    Some(match type_name {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float" | "double" | "bit"
        | "year" | "time" => "0",
        "date" | "datetime" | "timestamp" => "'0000-00-00'",
        "enum" => "1",
        "json" => "'null'",
        name if name == "set" || ["char", "text", "binary", "blob"].iter().any(|end| name.ends_with(end)) => {
            "''"
        }
        _ => return None,
    })
}
