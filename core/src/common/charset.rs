//! Maps collation ids to character sets, and decodes text in the character sets that Weft knows. The binlog
//! identifies the character set of a column or a statement only by a collation id.

/// Collation id of binary strings.
pub const BINARY: u16 = 63;

/// Collation ids from the first to the second, both inclusive, and their character set, rising.
/// Source: `information_schema.COLLATION_CHARACTER_SET_APPLICABILITY` of MariaDB 10.11 and
/// `information_schema.COLLATIONS` of MySQL 8.0.
const RANGES: &[(u16, u16, &str)] = &[
    (1, 1, "big5"),
    (2, 2, "latin2"),
    (3, 3, "dec8"),
    (4, 4, "cp850"),
    (5, 5, "latin1"),
    (6, 6, "hp8"),
    (7, 7, "koi8r"),
    (8, 8, "latin1"),
    (9, 9, "latin2"),
    (10, 10, "swe7"),
    (11, 11, "ascii"),
    (12, 12, "ujis"),
    (13, 13, "sjis"),
    (14, 14, "cp1251"),
    (15, 15, "latin1"),
    (16, 16, "hebrew"),
    (18, 18, "tis620"),
    (19, 19, "euckr"),
    (20, 20, "latin7"),
    (21, 21, "latin2"),
    (22, 22, "koi8u"),
    (23, 23, "cp1251"),
    (24, 24, "gb2312"),
    (25, 25, "greek"),
    (26, 26, "cp1250"),
    (27, 27, "latin2"),
    (28, 28, "gbk"),
    (29, 29, "cp1257"),
    (30, 30, "latin5"),
    (31, 31, "latin1"),
    (32, 32, "armscii8"),
    (33, 33, "utf8mb3"),
    (34, 34, "cp1250"),
    (35, 35, "ucs2"),
    (36, 36, "cp866"),
    (37, 37, "keybcs2"),
    (38, 38, "macce"),
    (39, 39, "macroman"),
    (40, 40, "cp852"),
    (41, 42, "latin7"),
    (43, 43, "macce"),
    (44, 44, "cp1250"),
    (45, 46, "utf8mb4"),
    (47, 49, "latin1"),
    (50, 52, "cp1251"),
    (53, 53, "macroman"),
    (54, 55, "utf16"),
    (56, 56, "utf16le"),
    (57, 57, "cp1256"),
    (58, 59, "cp1257"),
    (60, 61, "utf32"),
    (62, 62, "utf16le"),
    (63, 63, "binary"),
    (64, 64, "armscii8"),
    (65, 65, "ascii"),
    (66, 66, "cp1250"),
    (67, 67, "cp1256"),
    (68, 68, "cp866"),
    (69, 69, "dec8"),
    (70, 70, "greek"),
    (71, 71, "hebrew"),
    (72, 72, "hp8"),
    (73, 73, "keybcs2"),
    (74, 74, "koi8r"),
    (75, 75, "koi8u"),
    (76, 76, "utf8mb3"),
    (77, 77, "latin2"),
    (78, 78, "latin5"),
    (79, 79, "latin7"),
    (80, 80, "cp850"),
    (81, 81, "cp852"),
    (82, 82, "swe7"),
    (83, 83, "utf8mb3"),
    (84, 84, "big5"),
    (85, 85, "euckr"),
    (86, 86, "gb2312"),
    (87, 87, "gbk"),
    (88, 88, "sjis"),
    (89, 89, "tis620"),
    (90, 90, "ucs2"),
    (91, 91, "ujis"),
    (92, 93, "geostd8"),
    (94, 94, "latin1"),
    (95, 96, "cp932"),
    (97, 98, "eucjpms"),
    (99, 99, "cp1250"),
    (101, 124, "utf16"),
    (128, 151, "ucs2"),
    (159, 159, "ucs2"),
    (160, 183, "utf32"),
    (192, 215, "utf8mb3"),
    (223, 223, "utf8mb3"),
    (224, 247, "utf8mb4"),
    (248, 250, "gb18030"),
    (255, 323, "utf8mb4"),
    (576, 578, "utf8mb3"),
    (608, 610, "utf8mb4"),
    (640, 642, "ucs2"),
    (672, 674, "utf16"),
    (736, 738, "utf32"),
    // MariaDB's UCA 14 collations.
    (2048, 2303, "utf8mb3"),
    (2304, 2559, "utf8mb4"),
    (2560, 2815, "ucs2"),
    (2816, 3071, "utf16"),
    (3072, 3327, "utf32"),
];

/// The id of a MariaDB NO PAD collation is 1024 more than that of the same collation with padding.
const NO_PAD: std::ops::Range<u16> = 1024..2048;

/// The name of the collation's character set, or `None` for an id that this release does not know.
pub(crate) fn of_collation(id: u16) -> Option<&'static str> {
    let id = if NO_PAD.contains(&id) { id - NO_PAD.start } else { id };
    let index = RANGES.partition_point(|&(_, last, _)| last < id);
    RANGES.get(index).filter(|&&(first, ..)| first <= id).map(|&(.., name)| name)
}

/// Decodes text in a Unicode character set or in latin1. In any other character set, only ASCII text is
/// decoded.
pub(crate) fn text(collation: u16, bytes: &[u8]) -> Option<String> {
    match of_collation(collation) {
        Some("utf8mb3" | "utf8mb4") => Some(String::from_utf8_lossy(bytes).into_owned()),
        Some("latin1") => Some(bytes.iter().map(|&byte| latin1(byte)).collect()),
        Some("ucs2" | "utf16") => utf16(bytes, u16::from_be_bytes),
        Some("utf16le") => utf16(bytes, u16::from_le_bytes),
        Some("utf32") => whole(bytes)?.iter().map(|unit| char::from_u32(u32::from_be_bytes(*unit))).collect(),
        _ => bytes.is_ascii().then(|| String::from_utf8_lossy(bytes).into_owned()),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    char::decode_utf16(whole(bytes)?.iter().copied().map(unit)).map(Result::ok).collect()
}

/// Splits bytes into code units. Returns `None` if the last unit is truncated.
fn whole<const WIDTH: usize>(bytes: &[u8]) -> Option<&[[u8; WIDTH]]> {
    let (units, rest) = bytes.as_chunks();
    rest.is_empty().then_some(units)
}

/// What servers call latin1 is Windows' code page 1252.
fn latin1(byte: u8) -> char {
    const FROM_0X80: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}',
        '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
    ];
    match byte {
        0x80..=0x9f => FROM_0X80[usize::from(byte - 0x80)],
        _ => char::from(byte),
    }
}

/// The length in bytes of the longest character in the collation's character set, if that is known.
pub(crate) fn character_bytes_max(collation: u16) -> Option<usize> {
    Some(match of_collation(collation)? {
        "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030" => 4,
        "utf8mb3" | "ujis" | "eucjpms" => 3,
        "ucs2" | "big5" | "gbk" | "gb2312" | "sjis" | "cp932" | "euckr" => 2,
        _ => 1,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_read_where_that_is_certain() {
        assert_eq!(text(8, b"caf\xe9 \x80").as_deref(), Some("café €"));
        assert_eq!(text(45, "Größe".as_bytes()).as_deref(), Some("Größe"));
        assert_eq!(text(28, b"open").as_deref(), Some("open"));
        for (wide, bytes) in
            [(54, &b"\0a\xd8\x3d\xde\0"[..]), (56, b"a\0\x3d\xd8\0\xde"), (60, b"\0\0\0a\0\x01\xf6\0")]
        {
            assert_eq!(text(wide, bytes).as_deref(), Some("a😀"), "{wide}");
            assert_eq!(text(wide, &bytes[1..]), None);
        }
        assert_eq!((text(28, b"\xc4\xe3"), text(35, b"\xd8\x3d")), (None, None));
    }

    #[test]
    fn ids_rise_and_known_ones_are_found() {
        assert!(RANGES.windows(2).all(|pair| pair[0].1 < pair[1].0));
        assert_eq!(of_collation(45), Some("utf8mb4"));
        assert_eq!(of_collation(1024 + 224), Some("utf8mb4"));
        assert_eq!(of_collation(2304), Some("utf8mb4"));
        assert_eq!(of_collation(8), Some("latin1"));
        assert_eq!(of_collation(BINARY), Some("binary"));
        assert_eq!((of_collation(0), of_collation(17), of_collation(5000)), (None, None, None));
    }
}
