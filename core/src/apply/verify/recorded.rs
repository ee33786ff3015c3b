//! Converts key values from the form in the conflict log to the form that a comparison uses. The two differ
//! for `ENUM`, `SET`, binary and address types.

use super::from_hex;
use crate::capture::binlog::address;
use crate::common::catalog::sql_type::SqlType;

/// Converts the recorded value of a key column of this type. Returns `None` if the column cannot hold that
/// value.
pub fn as_shown(recorded: &str, column_type: &str) -> Option<String> {
    let kind = SqlType::read(column_type);
    let place_of = |label: &str| kind.labels().iter().position(|known| known == label);
    Some(match (kind.name, recorded.strip_prefix("0x")) {
        ("enum" | "set", _) if recorded.is_empty() && place_of("").is_none() => "0".to_owned(),
        ("enum", _) => (place_of(recorded)? + 1).to_string(),
        ("set", _) => {
            recorded.split(',').try_fold(0u64, |bits, label| Some(bits | 1 << place_of(label)?))?.to_string()
        }
        // Values of a fixed length come from the binlog without the zero bytes at their end.
        ("binary", Some(digits)) => format!("{digits:0<width$}", width = 2 * kind.number(0)?),
        ("uuid" | "inet4" | "inet6", Some(digits)) => address::text(kind.name, &from_hex(digits)?)?,
        ("varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob", Some(digits)) => digits.to_owned(),
        _ => recorded.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_keys_are_shown_as_a_comparison_shows_them() {
        for (column_type, recorded, shown) in [
            ("int(11)", "-7", Some("-7")),
            ("varchar(9)", "0xAB", Some("0xAB")),
            ("varbinary(9)", "0xAB00", Some("AB00")),
            ("binary(3)", "0xAB", Some("AB0000")),
            ("uuid", "0x123E4567E89B12D3A4564266141740", Some("123e4567-e89b-12d3-a456-426614174000")),
            ("inet4", "0x0A01", Some("10.1.0.0")),
            ("inet4", "10.1.0.0", Some("10.1.0.0")),
            ("inet4", "0x0A01020304", None),
            ("inet6", "0x20010DB8", Some("2001:db8::")),
            ("enum('2','1')", "1", Some("2")),
            ("enum('a')", "", Some("0")),
            ("enum('a')", "b", None),
            ("set('a','b','c')", "a,c", Some("5")),
        ] {
            assert_eq!(as_shown(recorded, column_type).as_deref(), shown, "{recorded} of {column_type}");
        }
    }
}
