//! Represents text keys that Unicode cannot distinguish, such as `0x8790` and `0x81E0` in cp932, in a
//! comparison.
//!
//! A text in a [`RowKey`](super::RowKey) is normally its UTF-8 in hexadecimal. If converting that back would
//! not give the stored bytes, it is an SQL literal of those bytes instead, such as `_cp932 0x8790`.

use super::from_hex;

/// Returns the character set and the hexadecimal digits of such a literal, or `None` for any other text.
pub fn stored_form(text: &str) -> Option<(&str, &str)> {
    let (charset, digits) = text.strip_prefix('_')?.split_once(" 0x")?;
    let is_name = !charset.is_empty() && charset.bytes().all(|byte| byte.is_ascii_alphanumeric());
    (is_name && !digits.is_empty() && from_hex(digits).is_some()).then_some((charset, digits))
}

/// Whether every text in this character set survives a conversion to UTF-8 and back.
pub fn is_unicode(charset: &str) -> bool {
    charset.starts_with("utf") || charset == "ucs2"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_literal_is_taken_for_stored_bytes() {
        assert_eq!(stored_form("_cp932 0x8790"), Some(("cp932", "8790")));
        for other in ["E28992", "", "_cp932 0x", "_cp932 0x879", "_cp932 0x87 OR 1", "_a,b 0x87", "_ 0x87"] {
            assert_eq!(stored_form(other), None, "{other}");
        }
    }
}
