//! Parses the JSON text that a server prints into MySQL's binary JSON. A general parser would not distinguish
//! the DECIMAL 1.50 from the double 1.5.

use super::*;
use crate::capture::binlog::decimal;
use crate::capture::binlog::image::NEWDECIMAL;

/// Parses the value at the start of `rest`, advances past it, and returns its type and content.
pub(super) fn value(rest: &mut &str, depth: usize) -> Option<(u8, Vec<u8>)> {
    if depth > DEPTH_MAX {
        return None;
    }
    let (end, small, large) = if skip(rest, "{") {
        ("}", SMALL_OBJECT, LARGE_OBJECT)
    } else if skip(rest, "[") {
        ("]", SMALL_ARRAY, LARGE_ARRAY)
    } else {
        return scalar(rest);
    };
    let (mut keys, mut values) = (Vec::new(), Vec::new());
    while !skip(rest, end) {
        skip(rest, ", ");
        if small == SMALL_OBJECT {
            keys.push(quoted(rest)?);
            skip(rest, ": ");
        }
        values.push(value(rest, depth + 1)?);
    }
    write::container(small, large, &keys.iter().map(String::as_bytes).collect::<Vec<_>>(), &values).ok()
}

fn skip(rest: &mut &str, token: &str) -> bool {
    rest.strip_prefix(token).map(|behind| *rest = behind).is_some()
}

fn quoted(rest: &mut &str) -> Option<String> {
    let mut texts = serde_json::Deserializer::from_str(rest).into_iter::<String>();
    let text = texts.next()?.ok()?;
    *rest = rest.get(texts.byte_offset()..)?;
    Some(text)
}

fn scalar(rest: &mut &str) -> Option<(u8, Vec<u8>)> {
    if rest.starts_with('"') {
        return write::value(&Json::Text(quoted(rest)?.as_bytes())).ok();
    }
    let (word, behind) = rest.split_at(rest.find([',', ']', '}']).unwrap_or(rest.len()));
    *rest = behind;
    let packed;
    let json = match word {
        "null" => Json::Null,
        _ if let Ok(truth) = word.parse() => Json::Bool(truth),
        _ if let Ok(number) = word.parse() => Json::Int(number),
        _ if let Ok(number) = word.parse() => Json::UInt(number),
        _ if let Some(double) = double(word) => double,
        _ => {
            packed = packed_decimal(word)?;
            Json::Opaque { column_type: NEWDECIMAL, content: &packed }
        }
    };
    write::value(&json).ok()
}

/// The double that the server prints as `word`, if there is one.
fn double(word: &str) -> Option<Json<'static>> {
    let (double, mut printed) = (Json::Double(word.parse().ok()?), String::new());
    text::write(&mut printed, &double).ok()?;
    (printed == word).then_some(double)
}

/// Precision, scale and digits.
fn packed_decimal(word: &str) -> Option<Vec<u8>> {
    let precision = word.bytes().filter(u8::is_ascii_digit).count();
    let scale = word.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let mut packed = vec![precision.try_into().ok()?, scale.try_into().ok()?];
    decimal::pack(&mut packed, word, precision, scale)?;
    Some(packed)
}

#[cfg(test)]
mod tests {
    use super::super::from_text;

    #[test]
    fn what_a_server_prints_has_a_document_and_other_texts_have_none() {
        let numbers = "[-1, 18446744073709551615, 1.5, 1.50, -0.0, 1e300, 123456789012345678901234567890]";
        for printed in [numbers, r#"{"": [], "a": {"b\"]": "é\n, }"}, "cc": null}"#] {
            assert!(from_text(printed).is_some(), "{printed}");
        }
        for other in ["", "[1,2]", "[1", "1 1", "{1: 2}", &"[".repeat(100_000)] {
            assert_eq!(from_text(other), None);
        }
    }
}
