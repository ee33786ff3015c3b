//! Truncates a string to the part that an index on a column prefix contains, so that such keys can be hashed.

use crate::capture::binlog::value::Value;
use crate::common::catalog::Column;
use crate::common::charset;

/// How a character set lays out its characters.
enum CharacterWidth {
    Bytes(usize),
    Utf8,
}

/// None: Weft does not know where the characters end.
fn width_of(column: &Column) -> Option<CharacterWidth> {
    let Some(collation) = column.text_collation() else { return Some(CharacterWidth::Bytes(1)) };
    match charset::of_collation(collation)? {
        "utf8mb3" | "utf8mb4" => Some(CharacterWidth::Utf8),
        "ucs2" => Some(CharacterWidth::Bytes(2)),
        "utf32" => Some(CharacterWidth::Bytes(4)),
        _ => (charset::character_bytes_max(collation)? == 1).then_some(CharacterWidth::Bytes(1)),
    }
}

pub(super) fn can_truncate(column: &Column) -> bool {
    width_of(column).is_some()
}

/// The first `prefix` characters of a string. The value stays whole if there is no prefix, or if Weft does not know where the
/// column's characters end.
pub fn truncate<'a>(column: &Column, value: Value<'a>, prefix: Option<u32>) -> Value<'a> {
    let (Value::Bytes(bytes), Some(length)) = (value, prefix) else { return value };
    let end = match width_of(column) {
        Some(CharacterWidth::Bytes(width)) => width.saturating_mul(length as usize),
        Some(CharacterWidth::Utf8) => {
            let mut starts = (0..bytes.len()).filter(|at| bytes[*at] & 0xC0 != 0x80);
            starts.nth(length as usize).unwrap_or(bytes.len())
        }
        None => bytes.len(),
    };
    Value::Bytes(&bytes[..end.min(bytes.len())])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;

    #[test]
    fn a_prefix_counts_characters_of_texts_and_bytes_of_binary_strings() {
        let cases: [(u16, &[u8], &[u8]); 6] = [
            (45, "ä😀c".as_bytes(), "ä😀".as_bytes()),
            (45, b"a", b"a"),
            (63, "ä😀".as_bytes(), "ä".as_bytes()),
            (8, b"\xe4bc", b"\xe4b"),
            (35, b"\0a\0b\0c", b"\0a\0b"),
            // In sjis, characters have one or two bytes.
            (88, b"abc", b"abc"),
        ];
        for (collation, value, prefix) in cases {
            let truncated = truncate(&column("v", 15, 40, collation), Value::Bytes(value), Some(2));
            assert_eq!(truncated, Value::Bytes(prefix), "{collation}");
        }
    }
}
