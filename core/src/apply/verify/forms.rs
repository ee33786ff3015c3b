//! How a column is compared whose type differs between two instances.
//!
//! Replication stores the same value in both, but the servers print it differently: `1.50` and `1.5000`, for example.
//! Each side therefore gets an expression that leaves out what only the type adds.

use std::collections::BTreeSet;

use super::Side;
use crate::common::catalog::sql_type::SqlType;

const MOMENT: &str = "'%Y-%m-%d %H:%i:%s.%f'";
const UTC: &str = "'+00:00'";
const SERVER_ZONE: &str = "@@global.time_zone";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TypeFamily {
    ExactNumber,
    Floating,
    Labels,
    Dated,
    Time,
    Text,
    Bytes,
    /// MariaDB's UUID, INET4 and INET6.
    Address,
    Other,
}

fn family(of: SqlType<'_>) -> TypeFamily {
    match of.name {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "year" | "bit" => {
            TypeFamily::ExactNumber
        }
        "float" | "double" => TypeFamily::Floating,
        "enum" | "set" => TypeFamily::Labels,
        "date" | "datetime" | "timestamp" => TypeFamily::Dated,
        "time" => TypeFamily::Time,
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => TypeFamily::Text,
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => TypeFamily::Bytes,
        "uuid" | "inet4" | "inet6" => TypeFamily::Address,
        _ => TypeFamily::Other,
    }
}

/// A column at one side of a comparison, and its counterpart. Types are as the information schema prints them.
#[derive(Debug, Clone, Copy)]
pub struct TypePair<'a> {
    pub side: Side,
    pub own: &'a str,
    pub other: &'a str,
    pub has_same_charset: bool,
}

impl TypePair<'_> {
    /// SQL over `column` that gives the same bytes at both sides if they have the same value. It is None, at both sides,
    /// if the two types need no special care. The session's time zone is UTC.
    pub fn common_form(&self, column: &str) -> Option<String> {
        use TypeFamily::{Address, Bytes, Dated, ExactNumber, Floating, Labels, Text, Time};
        if self.own == self.other {
            return None;
        }
        let (own, other) = (SqlType::read(self.own), SqlType::read(self.other));
        let count = |name: &str| usize::from(own.name == name) + usize::from(other.name == name);
        Some(match (family(own), family(other)) {
            (ExactNumber, ExactNumber | Labels) | (Labels, ExactNumber) => {
                let digits = format!("CAST({column}+0 AS CHAR)");
                if own.name == "decimal" && own.number(1) > Some(0) {
                    format!("TRIM(TRAILING '.' FROM TRIM(TRAILING '0' FROM {digits}))")
                } else {
                    digits
                }
            }
            (ExactNumber, Floating) | (Floating, ExactNumber) => {
                let width = if count("float") > 0 { "FLOAT" } else { "DOUBLE" };
                format!("HEX(POINT(CAST({column}+0 AS {width})+0e0,0))")
            }
            (Dated, Dated) => {
                let plain = format!("DATE_FORMAT({column},{MOMENT})");
                if count("timestamp") != 1 || self.side == Side::Left {
                    return Some(plain);
                }
                // This undoes the conversion that the target made. A zero date has no time zone, and gives NULL.
                let (from, to) =
                    if own.name == "timestamp" { (UTC, SERVER_ZONE) } else { (SERVER_ZONE, UTC) };
                format!("COALESCE(DATE_FORMAT(CONVERT_TZ({column},{from},{to}),{MOMENT}),{plain})")
            }
            (Time, Time) => {
                let decimals = own.number(0).unwrap_or(0).min(6);
                let point = if decimals == 0 { "." } else { "" };
                format!("CONCAT(CAST({column} AS CHAR),'{point}{}')", "0".repeat(6 - decimals))
            }
            (Labels, Labels) if count("set") == 2 => members(column, &own.labels(), &other.labels())?,
            // A CHAR column does not keep trailing spaces.
            (Text, Text) if count("char") == 1 && self.has_same_charset => {
                format!("CAST(RTRIM({column}) AS BINARY)")
            }
            (Text, Text) if count("char") == 1 => format!("RTRIM(CONVERT({column} USING utf8mb4))"),
            (Address, Text) | (Text, Address) if count("uuid") == 1 => {
                format!("LOWER(REPLACE(CAST({column} AS CHAR),'-',''))")
            }
            (Bytes, Bytes | Text | Address) | (Text | Address, Bytes) => {
                let bytes = format!("CAST({column} AS BINARY)");
                // A BINARY column is padded with zeros.
                if count("binary") > 0 { format!("TRIM(TRAILING X'00' FROM {bytes})") } else { bytes }
            }
            _ => return None,
        })
    }
}

/// One digit for each member that either SET has. A server prints the members in the order of its own definition.
fn members(column: &str, own: &[String], other: &[String]) -> Option<String> {
    let all: BTreeSet<&String> = own.iter().chain(other).collect();
    // The information schema cannot print every character.
    if all.iter().any(|label| label.contains(['?', char::REPLACEMENT_CHARACTER])) {
        return None;
    }
    let digit = |label: &String| match own.iter().position(|one| one == label) {
        Some(bit) => format!("CAST({column} AS UNSIGNED)>>{bit}&1"),
        None => "0".to_owned(),
    };
    Some(format!("CONCAT('',{})", all.into_iter().map(digit).collect::<Vec<_>>().join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(side: Side, own: &str, other: &str) -> Option<String> {
        TypePair { side, own, other, has_same_charset: true }.common_form("c")
    }

    #[test]
    fn both_sides_get_a_common_form_or_neither_does() {
        let types = "int;int(11);decimal(8,2);year;bit(9);float;double;enum('a');set('a','b');set('b','a');set('?');date;\
                     datetime(3);timestamp;time;time(6);char(4);varchar(9);text;binary(4);blob;uuid;inet6;json;point";
        for left in types.split(';') {
            assert_eq!(form(Side::Left, left, left), None);
            for right in types.split(';') {
                let forms = [form(Side::Left, left, right), form(Side::Right, right, left)];
                assert_eq!(forms[0].is_some(), forms[1].is_some(), "{left} and {right}");
            }
        }
    }

    #[test]
    fn members_of_sets_are_listed_in_one_order_and_no_label_becomes_sql() {
        let expected = "CONCAT('',CAST(c AS UNSIGNED)>>1&1,CAST(c AS UNSIGNED)>>0&1,0)";
        assert_eq!(form(Side::Left, "set('b''--','a')", "set('a','b''--','c')").as_deref(), Some(expected));
    }
}
