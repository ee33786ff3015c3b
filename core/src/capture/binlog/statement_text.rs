//! Decodes the text of a logged statement to UTF-8. The binlog has it in the client's character set, but the
//! names in it must be compared with table names.

use std::borrow::Cow;

use encoding_rs::{
    BIG5, EUC_JP, EUC_KR, Encoding, GB18030, GBK, IBM866, ISO_8859_2, ISO_8859_7, ISO_8859_8, ISO_8859_13,
    KOI8_R, KOI8_U, MACINTOSH, SHIFT_JIS, WINDOWS_874, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252,
    WINDOWS_1254, WINDOWS_1256, WINDOWS_1257,
};

use crate::common::charset;

/// Replaces bytes that cannot be decoded.
pub(crate) const UNREADABLE: char = char::REPLACEMENT_CHARACTER;

/// Character sets of clients, and the encoding that has their letters.
const ENCODINGS: &[(&str, &Encoding)] = &[
    ("big5", BIG5),
    ("cp1250", WINDOWS_1250),
    ("cp1251", WINDOWS_1251),
    ("cp1256", WINDOWS_1256),
    ("cp1257", WINDOWS_1257),
    ("cp866", IBM866),
    ("cp932", SHIFT_JIS),
    ("eucjpms", EUC_JP),
    ("euckr", EUC_KR),
    ("gb18030", GB18030),
    ("gb2312", GBK),
    ("gbk", GBK),
    ("greek", ISO_8859_7),
    ("hebrew", ISO_8859_8),
    ("koi8r", KOI8_R),
    ("koi8u", KOI8_U),
    ("latin1", WINDOWS_1252),
    ("latin2", ISO_8859_2),
    ("latin5", WINDOWS_1254),
    ("latin7", ISO_8859_13),
    ("macroman", MACINTOSH),
    ("sjis", SHIFT_JIS),
    ("tis620", WINDOWS_874),
    ("ujis", EUC_JP),
];

/// For character sets without a standard encoding: the characters of the bytes from `first` upwards, as
/// MariaDB 10.11 and MySQL 9.7 convert them.
const TABLES: &[(&str, u8, &str)] = &[
    (
        "armscii8",
        0xa2,
        "և։)(»«—.՝,-֊…՜՛՞ԱաԲբԳգԴդԵեԶզԷէԸըԹթԺժԻիԼլԽխԾծԿկՀհՁձՂղՃճՄմՅյՆնՇշՈոՉչՊպՋջՌռՍսՎվՏտՐրՑցՒւՓփՔքՕօՖֆ’'",
    ),
    (
        "cp850",
        0x80,
        "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑªº¿®¬½¼¡«»░▒▓│┤ÁÂÀ©╣║╗╝¢¥┐└┴┬├─┼ãÃ╚╔╩╦╠═╬¤ðÐÊËÈıÍÎÏ┘┌█▄¦Ì▀ÓßÔÒõÕµþÞÚÛÙýÝ",
    ),
    (
        "cp852",
        0x80,
        "ÇüéâäůćçłëŐőîŹÄĆÉĹĺôöĽľŚśÖÜŤťŁ×čáíóúĄąŽžĘę¬źČş«»░▒▓│┤ÁÂĚŞ╣║╗╝Żż┐└┴┬├─┼Ăă╚╔╩╦╠═╬¤đĐĎËďŇÍÎě┘┌█▄ŢŮ▀ÓßÔŃńňŠšŔÚŕŰýÝţ´\u{ad}˝˛ˇ˘§÷¸°¨˙űŘř",
    ),
    ("dec8", 0xc0, "ÀÁÂÃÄÅÆÇÈÉÊËÌÍÎÏ?ÑÒÓÔÕÖŒØÙÚÛÜŸ?ßàáâãäåæçèéêëìíîï?ñòóôõöœøùúûüÿ"),
    ("geostd8", 0xc0, "აბგდევზჱთიკლმნჲოპჟრსტჳუფქღყშჩცძწჭხჴჯჰჵ"),
    ("hp8", 0xa1, "ÀÂÈÊËÎÏ´ˋˆ¨˜ÙÛ₤¯Ýý°ÇçÑñ¡¿¤£¥§ƒ¢âêôûáéóúàèòùäëöüÅîØÆåíøæÄìÖÜÉïßÔÁÃãÐðÍÌÓÒÕõŠšÚŸÿÞþ"),
    ("keybcs2", 0x80, "ČüéďäĎŤčěĚĹÍľĺÄÁÉžŽôöÓůÚýÖÜŠĽÝŘťáíóúňŇŮÔšřŕŔ"),
    (
        "macce",
        0x80,
        "ÄĀāÉĄÖÜáąČäčĆćéŹźĎíďĒēĖóėôöõúĚěü†°Ę£§•¶ß®©™ę¨≠ģĮįĪ≤≥īĶ∂∑łĻļĽľĹĺŅņŃ¬√ńŇ∆«»…\u{a0}ňŐÕőŌ–—“”‘’÷◊ōŔŕŘ‹›řŖŗŠ‚„šŚśÁŤťÍŽžŪÓÔūŮÚůŰűŲųÝýķŻŁżĢˇ",
    ),
];

/// Decodes text in the character set of this collation. Without a collation, or in an unknown character set,
/// the bytes are read as UTF-8. Invalid bytes become [`UNREADABLE`].
pub(super) fn decode(collation: Option<u16>, bytes: &[u8]) -> Cow<'_, str> {
    let set = collation.and_then(charset::of_collation).unwrap_or_default();
    if bytes.is_ascii() {
        return String::from_utf8_lossy(bytes);
    }
    if let Some((_, encoding)) = ENCODINGS.iter().find(|(name, _)| *name == set) {
        return encoding.decode_without_bom_handling(bytes).0;
    }
    match TABLES.iter().find(|(name, ..)| *name == set) {
        Some((_, first, characters)) => {
            let character = |byte: u8| match byte.checked_sub(*first) {
                _ if byte.is_ascii() => char::from(byte),
                Some(index) => characters.chars().nth(usize::from(index)).unwrap_or(UNREADABLE),
                None => UNREADABLE,
            };
            bytes.iter().copied().map(character).collect()
        }
        None => String::from_utf8_lossy(bytes),
    }
}

/// Reinterprets a text that [`decode`] returned as if its bytes had been UTF-8. Returns `None` if they are
/// not valid UTF-8.
pub(crate) fn reread_as_utf8(collation: u16, text: &str) -> Option<String> {
    let set = charset::of_collation(collation)?;
    let (_, encoding) = ENCODINGS.iter().find(|(name, _)| *name == set)?;
    String::from_utf8(encoding.encode(text).0.into_owned()).ok()
}

/// Whether [`decode`] knows the letters of this character set.
pub(super) fn knows(set: &str) -> bool {
    ENCODINGS.iter().any(|(name, _)| *name == set) || TABLES.iter().any(|(name, ..)| *name == set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_in_the_character_set_of_their_client() {
        for (collation, bytes, text) in [
            (Some(8), &b"TRUNCATE cl\xe9"[..], "TRUNCATE clé"),
            (Some(33), "clé".as_bytes(), "clé"),
            (Some(45), "clé".as_bytes(), "clé"),
            // SET NAMES binary: the server takes names for what they are, and those are UTF-8.
            (Some(63), "clé".as_bytes(), "clé"),
            (None, "clé".as_bytes(), "clé"),
            (Some(51), b"\xea\xeb\xfe\xf7", "ключ"),
            (Some(28), b"\xb6\xa9\xb5\xa5", "订单"),
            // The second byte of a character may be that of a backslash or a backtick.
            (Some(13), b"\x95\x5c", "表"),
            (Some(28), b"\x81\x60", "乣"),
            (Some(4), b"cl\x82", "clé"),
            (Some(92), b"\xc0\xc1", "აბ"),
            (Some(32), b"\xb2\xb3\xa0", "Աա\u{fffd}"),
        ] {
            assert_eq!(decode(collation, bytes), text, "{collation:?}");
        }
    }

    #[test]
    fn tables_have_a_character_for_each_byte_at_most() {
        for (name, first, characters) in TABLES {
            assert!(usize::from(*first) + characters.chars().count() <= 256, "{name}");
            assert!(charset_known(name), "{name}");
        }
        assert!(ENCODINGS.iter().all(|(name, _)| charset_known(name)));
    }

    fn charset_known(name: &str) -> bool {
        (1..=255).any(|collation| charset::of_collation(collation) == Some(name))
    }
}
