//! Corrects the column defaults that `SHOW CREATE TABLE` prints inexactly, so that a copied table gets the
//! exact ones.
//!
//! Servers print a `FLOAT` with six digits. They print strings in utf8mb3, which turns emoji into `?`,
//! damages binary strings, and merges characters that a character set such as cp932 has twice.

use std::ops::Range;

use super::definition::{Element, PrintedTable};
use crate::apply::applier::literal::hex;
use crate::capture::binlog::sql::SqlToken;
use crate::common::tables::{TableName, quote};

/// The defaults of one table whose exact values must be read from the server.
#[derive(Debug)]
pub struct InexactDefaults<'a> {
    table: &'a PrintedTable<'a>,
    defaults: Vec<PrintedDefault<'a>>,
}

#[derive(Debug)]
struct PrintedDefault<'a> {
    column: &'a str,
    is_float: bool,
    /// The byte range of the literal in the definition.
    place: Range<usize>,
}

impl<'a> InexactDefaults<'a> {
    /// Returns `None` if all defaults are printed exactly.
    pub fn of(table: &'a PrintedTable<'a>) -> Option<InexactDefaults<'a>> {
        let defaults: Vec<_> = table.elements().filter_map(|element| inexact(table.text, element)).collect();
        (!defaults.is_empty()).then_some(InexactDefaults { table, defaults })
    }

    /// A query that returns one row with the exact values, even if the table is empty. The derived table is needed because
    /// `DEFAULT()` of a `NOT NULL` column is NULL on the empty side of an outer join.
    pub fn query(&self, name: &TableName) -> String {
        let (mut values, mut columns) = (Vec::new(), Vec::new());
        for PrintedDefault { column, is_float, .. } in &self.defaults {
            let column = quote(column);
            values.push(match is_float {
                true => format!("CAST(DEFAULT({column}) AS DOUBLE)"),
                false => format!("CAST(DEFAULT({column}) AS BINARY)"),
            });
            columns.push(format!("t.{column}"));
        }
        let (values, columns, name) = (values.join(", "), columns.join(", "), name.quoted());
        format!(
            "SELECT {values} FROM (SELECT {columns} FROM (SELECT 1) one LEFT JOIN {name} t ON FALSE LIMIT 1) d"
        )
    }

    /// The definition with the `values` that the query returned. Defaults that were printed exactly stay as they are.
    pub fn corrected(&self, values: &[Option<Vec<u8>>]) -> String {
        self.table.edited(self.defaults.iter().zip(values).filter_map(|(default, value)| {
            let printed = self.table.text[default.place.clone()].trim_matches('\'');
            let literal = if default.is_float { exact_float } else { exact_string };
            Some((default.place.clone(), literal(printed, value.as_deref()?)?))
        }))
    }
}

fn inexact<'a>(text: &str, element: Element<'a>) -> Option<PrintedDefault<'a>> {
    let (column, (kind, _)) = (element.column()?, element.tokens.get(1)?);
    let literal = &element.starting_at(&["DEFAULT"])?[1..];
    let (first, mut place) = literal.first()?.clone();
    let printed = &text[place.clone()];
    let is_float = kind.is("float");
    if is_float && printed.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
        // A number is several tokens with nothing between them.
        for (_, next) in &literal[1..] {
            place.end = if next.start == place.end { next.end } else { place.end };
        }
        return Some(PrintedDefault { column, is_float, place });
    }
    let is_string = ["char", "varchar", "binary", "varbinary"].iter().any(|name| kind.is(name));
    let is_doubtful = is_float || is_string && (printed.contains('?') || !printed.is_ascii());
    (first == SqlToken::Text && is_doubtful).then_some(PrintedDefault { column, is_float, place })
}

fn exact_float(printed: &str, value: &[u8]) -> Option<String> {
    let exact: f32 = std::str::from_utf8(value).ok()?.parse().ok()?;
    // As a double, because the shortest digits of the greatest FLOAT are out of range.
    (printed.parse() != Ok(exact)).then(|| format!("{:e}", f64::from(exact)))
}

fn exact_string(printed: &str, value: &[u8]) -> Option<String> {
    // A real question mark is replaced too, so that any that remains in a definition stands for something else.
    (printed.as_bytes() != value || printed.contains(['?', char::REPLACEMENT_CHARACTER])).then(|| {
        let mut literal = String::new();
        hex(&mut literal, "", value, 0);
        literal
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The column's definition once the server has returned this value. None: the server is not asked.
    fn corrected(column: &str, value: &[u8]) -> Option<String> {
        let text = format!("CREATE TABLE `t` (`c` {column}, `d` int DEFAULT 1)");
        let table = PrintedTable::read(&text).expect("it is a table");
        let text = InexactDefaults::of(&table)?.corrected(&[Some(value.to_vec())]);
        Some(text.strip_prefix("CREATE TABLE `t` (`c` ")?.strip_suffix(", `d` int DEFAULT 1)")?.to_owned())
    }

    #[test]
    fn only_defaults_that_were_printed_inexactly_are_replaced() {
        for (column, value, exact) in [
            (
                "float NOT NULL DEFAULT 1234.57",
                &b"1234.5677490234375"[..],
                "float NOT NULL DEFAULT 1.2345677490234375e3",
            ),
            ("float DEFAULT '16777200' COMMENT 'a'", b"16777216", "float DEFAULT 1.6777216e7 COMMENT 'a'"),
            ("float DEFAULT -3.40282e38", b"-3.4028234663852886e38", "float DEFAULT -3.4028234663852886e38"),
            ("float DEFAULT 0.1", b"0.10000000149011612", "float DEFAULT 0.1"),
            ("char(2) DEFAULT '?'", "😀".as_bytes(), "char(2) DEFAULT X'F09F9880'"),
            ("char(2) DEFAULT '≒'", b"\x87\x90", "char(2) DEFAULT X'8790'"),
            ("char(2) DEFAULT 'é'", "é".as_bytes(), "char(2) DEFAULT 'é'"),
        ] {
            assert_eq!(corrected(column, value).as_deref(), Some(exact));
        }
        for column in [
            "float DEFAULT NULL",
            "float DEFAULT (1.5 + `d`)",
            "char(2) DEFAULT 'a'",
            "float COMMENT 'DEFAULT 1'",
        ] {
            assert_eq!(corrected(column, b"7"), None, "{column}");
        }
    }
}
