//! The texts that a value may have after an `ALTER` has given its column another type.
//!
//! Two values that share such a text are most likely the same value before and after the `ALTER`. That is
//! enough to keep a row out of the conflict log, but never enough to skip a write.

use crate::apply::applier::literal::unpack_column;
use crate::apply::applier::printed;
use crate::capture::binlog::address;
use crate::capture::binlog::image::{BLOB_COMPRESSED, JSON, VARCHAR_COMPRESSED};
use crate::capture::binlog::json;
use crate::capture::binlog::value::Value;
use crate::common::catalog::{ADDRESSES, Column};
use crate::common::charset;

/// The possible texts of a value. A string's digits are never normalized, because `'1.0'` is not `'1'`.
pub(super) fn readings(value: &Value<'_>, column: &Column) -> Vec<String> {
    if let Value::Bytes(bytes) = value {
        let may_be = |kind: &&str| column.may_be_address() || column.column_type.as_deref() == Some(kind);
        let addresses = ADDRESSES.into_iter().filter(may_be).filter_map(|kind| address::text(kind, bytes));
        return addresses.chain(of_string(bytes, column)).collect();
    }
    let Some(printed) = printed::text(value, column) else { return Vec::new() };
    let short =
        if printed.contains('.') { printed.trim_end_matches('0').trim_end_matches('.') } else { &printed };
    let mut all = match value {
        Value::Float(number) => vec![f64::from(*number).to_string()],
        Value::Decimal { .. } | Value::Time { .. } => vec![short.to_owned()],
        Value::DateTime { .. } | Value::Timestamp { .. } => {
            vec![short.to_owned(), short.trim_end_matches(" 00:00:00").to_owned()]
        }
        Value::Set(_) => {
            let mut labels: Vec<&str> = printed.split(',').collect();
            labels.sort_unstable();
            vec![labels.join(",")]
        }
        _ => Vec::new(),
    };
    all.push(printed);
    all
}

fn of_string(bytes: &[u8], column: &Column) -> Option<String> {
    let bytes = match column.type_code {
        JSON => return json::text(bytes).ok(),
        BLOB_COMPRESSED | VARCHAR_COMPRESSED => unpack_column(bytes)?,
        _ => bytes.to_vec(),
    };
    match column.text_collation() {
        Some(collation) => charset::text(collation, &bytes),
        None => String::from_utf8(bytes).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::image::{DATETIME2, DOUBLE, VARCHAR};
    use crate::capture::binlog::testing::column;

    #[test]
    fn only_zeros_that_say_nothing_are_left_out() {
        let time = |hour, micros| {
            let value = Value::DateTime {
                year: 2020,
                month: 10,
                day: 10,
                hour,
                minute: 0,
                second: 0,
                micros,
                decimals: 3,
            };
            readings(&value, &column("c", DATETIME2, 3, 0)).into_iter().min_by_key(String::len)
        };
        assert_eq!(time(0, 0).as_deref(), Some("2020-10-10"));
        assert_eq!(time(10, 0).as_deref(), Some("2020-10-10 10:00:00"));
        assert_eq!(time(0, 100_000).as_deref(), Some("2020-10-10 00:00:00.1"));
        assert_eq!(readings(&Value::Double(100.0), &column("c", DOUBLE, 8, 0)), ["100"]);
        assert_eq!(readings(&Value::Bytes(b"1.0"), &column("c", VARCHAR, 9, 45)), ["1.0"]);
        assert_eq!(readings(&Value::Null, &column("c", VARCHAR, 9, 45)), [""; 0]);
    }
}
