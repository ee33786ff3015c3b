//! Converts a column's text to Unicode exactly as the server would, or reports that the exact result is not
//! known. A few server character sets differ from the standard encodings of the same name, and those
//! differences are listed here.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use super::statement_text::{UNREADABLE, decode, knows};
use crate::common::charset;

/// How a server's character set differs from the standard encoding of the same name.
struct Deviation {
    set: &'static str,
    /// The codes that the server converts differently, to the corresponding `characters`.
    codes: &'static [u32],
    characters: &'static str,
    /// Codes whose conversion is not known. They are mostly control and private-use characters.
    unsure: &'static [RangeInclusive<u32>],
}

const fn deviation(
    set: &'static str,
    codes: &'static [u32],
    characters: &'static str,
    unsure: &'static [RangeInclusive<u32>],
) -> Deviation {
    Deviation { set, codes, characters, unsure }
}

const JIS: &str = "\\\u{301c}\u{2016}\u{2212}¢£¬~";

/// A test tries every code of one and two bytes on real servers.
const DEVIATIONS: &[Deviation] = &[
    deviation("armscii8", &[0xa2, 0xad], "§\u{55f}", &[]),
    deviation(
        "big5",
        &[0xa145, 0xa14e, 0xa1c2, 0xa1e3, 0xa1f2, 0xa1f3, 0xa241, 0xa242, 0xa244, 0xa246, 0xa247],
        "•\u{ff64}\u{203e}\u{223c}♁☉\u{ff0f}\u{ff3c}¥¢£",
        &[
            0xa15a..=0xa15a,
            0xa1c3..=0xa1c3,
            0xa1c5..=0xa1c5,
            0xa1fe..=0xa240,
            0xa2cc..=0xa2cc,
            0xa2ce..=0xa2ce,
            0xc6a1..=0xc8fe,
        ],
    ),
    deviation("cp866", &[0xfc, 0xfd], "ⁿ²", &[]),
    deviation("eucjpms", &[0x8f_a2c3], "\u{ffe4}", &[0xf9a1..=0xfcfe]),
    deviation(
        "gb18030",
        &[],
        "",
        &[0xa3a0..=0xa3a0, 0xa6d9..=0xa6df, 0xa6ec..=0xa6ed, 0xa6f3..=0xa6f3, 0xfe59..=0xfea0],
    ),
    deviation("gb2312", &[0xa1a4, 0xa1aa], "\u{30fb}\u{2015}", &[]),
    deviation("greek", &[0xa1, 0xa2], "\u{2bd}\u{2bc}", &[]),
    deviation("hebrew", &[0xaf], "\u{203e}", &[]),
    deviation("koi8u", &[0x95, 0xae, 0xbe], "•╝╬", &[]),
    deviation("latin5", &[], "", &[0x80..=0x9f]),
    deviation("sjis", &[0x815f, 0x8160, 0x8161, 0x817c, 0x8191, 0x8192, 0x81ca], JIS, &[]),
    deviation("tis620", &[], "", &[0x80..=0xa0]),
    deviation(
        "ujis",
        &[0xa1c0, 0xa1c1, 0xa1c2, 0xa1dd, 0xa1f1, 0xa1f2, 0xa2cc, 0x8f_a2b7],
        JIS,
        &[0xf9a1..=0xfcfe],
    ),
];

/// Returns `None` if the exact characters are not known.
pub(crate) fn of_value(collation: u16, bytes: &[u8]) -> Option<Cow<'_, str>> {
    let set = charset::of_collation(collation)?;
    match set {
        "utf8mb3" | "utf8mb4" => std::str::from_utf8(bytes).ok().map(Cow::Borrowed),
        "ucs2" | "utf16" | "utf16le" | "utf32" => charset::text(collation, bytes).map(Cow::Owned),
        // In swe7, these ASCII codes are letters.
        "swe7" if bytes.iter().any(|byte| b"@[\\]^`{|}~\x7f".contains(byte)) => None,
        _ if bytes.is_ascii() => std::str::from_utf8(bytes).ok().map(Cow::Borrowed),
        _ if !knows(set) => None,
        _ => match DEVIATIONS.iter().find(|deviation| deviation.set == set) {
            Some(deviation) => deviation.text(collation, bytes).map(Cow::Owned),
            None => by_encoding(set, collation, bytes),
        },
    }
}

/// The nearest text where [`of_value`] gives none. What cannot be read at all is [`UNREADABLE`].
pub(crate) fn approximate(collation: u16, bytes: &[u8]) -> Cow<'_, str> {
    let units = |width: usize, is_little_endian: bool| {
        bytes.chunks(width).map(move |unit| {
            let unit = unit.iter().fold(0, |code, byte| code << 8 | u32::from(*byte));
            if is_little_endian { u32::from((unit as u16).swap_bytes()) } else { unit }
        })
    };
    match charset::of_collation(collation) {
        Some("utf32") => units(4, false).map(|code| char::from_u32(code).unwrap_or(UNREADABLE)).collect(),
        Some(set @ ("ucs2" | "utf16" | "utf16le")) => {
            let units: Vec<u16> = units(2, set == "utf16le").map(|unit| unit as u16).collect();
            Cow::Owned(String::from_utf16_lossy(&units))
        }
        _ => decode(Some(collation), bytes),
    }
}

fn by_encoding<'a>(set: &str, collation: u16, bytes: &'a [u8]) -> Option<Cow<'a, str>> {
    let text = decode(Some(collation), bytes);
    // Unassigned codes are control characters in the encodings, and question marks in Weft's own tables.
    let is_filler = |c: char| c == UNREADABLE || set != "latin1" && ('\u{80}'..'\u{a0}').contains(&c);
    let marks = bytes.iter().filter(|byte| **byte == b'?').count();
    (!text.contains(is_filler) && text.matches('?').count() == marks).then_some(text)
}

impl Deviation {
    fn text(&self, collation: u16, mut rest: &[u8]) -> Option<String> {
        let mut text = String::with_capacity(rest.len() * 2);
        while !rest.is_empty() {
            let one = rest.split_off(..self.width(rest))?;
            let code = one.iter().fold(0, |code, byte| code << 8 | u32::from(*byte));
            match self.codes.iter().position(|other| *other == code) {
                Some(at) => text.push(self.characters.chars().nth(at)?),
                None if self.unsure.iter().any(|codes| codes.contains(&code)) => return None,
                None => text.push_str(&by_encoding(self.set, collation, one)?),
            }
        }
        Some(text)
    }

    /// The length of the first character, in bytes.
    fn width(&self, bytes: &[u8]) -> usize {
        match (self.set, bytes) {
            (_, [..0x80, ..]) | ("sjis", [0xa1..=0xdf, ..]) => 1,
            ("ujis" | "eucjpms", [0x8f, ..]) => 3,
            ("gb18030", [_, b'0'..=b'9', ..]) => 4,
            ("big5" | "eucjpms" | "gb18030" | "gb2312" | "sjis" | "ujis", _) => 2,
            _ => 1,
        }
    }
}
