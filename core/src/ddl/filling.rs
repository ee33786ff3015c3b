//! What a new column holds in rows that were written without it.
//!
//! Until an `ALTER` reaches the other site, that one inserts rows without the new column. There they get what the `ALTER`
//! gives to all rows; so they must get the same here, which is not the column's default where that is the time, or was
//! changed since.

use super::clause::{default_of, is_now};
use crate::binlog::sql::{SqlToken, Words};
use crate::paste::is_one_expression;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filling {
    /// As SQL.
    Literal(String),
    /// The time of the statement, to so many digits of a second.
    Now { decimals: usize },
    /// It named no default, and took no NULL: the least value of its type.
    Zero,
    /// It named no default.
    Null,
    /// By this expression, for each row.
    Computed(String),
}

impl Filling {
    /// Of a column's definition, from its type on; None: it has the rows numbered.
    pub(super) fn read(definition: Words<'_>) -> Option<Filling> {
        if definition.behind("AUTO_INCREMENT").is_some() || definition.begins(&["SERIAL"]) {
            return None;
        }
        let Some(mut default) = default_of(definition) else {
            let takes_no_null = definition.behind("NOT").is_some_and(|rest| rest.begins(&["NULL"]));
            return Some(if takes_no_null { Filling::Zero } else { Filling::Null });
        };
        if is_now(default) {
            default.take(1);
            let decimals = default.group().and_then(|digits| digits.text().parse().ok());
            return Some(Filling::Now { decimals: decimals.unwrap_or(0) });
        }
        let is_of_literal = |word: Words<'_>| match word.tokens().next() {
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
        Some(if is_literal { Filling::Literal(text) } else { Filling::Computed(text) })
    }
}

/// [`Filling::Zero`] of a type, as SQL.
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
