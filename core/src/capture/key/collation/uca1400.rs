//! MariaDB's collations by version 14.0.0 of the Unicode collation algorithm, which are its defaults since 11.5:
//! those of no single language, for all character sets that have them. Their ids say what they are:
//!
//! | bits of the id | what |
//! |---|---|
//! | 11 | set |
//! | 8 to 10 | character set: utf8mb3, utf8mb4, ucs2, utf16, utf32 |
//! | 3 to 7 | language; 0: none |
//! | 2 | spaces at the end count |
//! | 1, 0 | accents count, case counts |
//!
//! Weights were read from a MariaDB 11.8 server with `WEIGHT_STRING`: those of each character, in the format of
//! [`super::uca`], and of the characters that it weighs together where they meet (found by asking for every pair of
//! characters that have weights of their own in the table). Raw DEFLATE of an entry for each of those, rising:
//!
//! | bytes | what |
//! |---|---|
//! | 1 | number of characters |
//! | 4 each | the characters, big-endian |
//! | … | the entry, as for one character |

use std::sync::LazyLock;

use smallvec::SmallVec;

use super::uca::{WeightTable, entry_bytes, put_entry};
use super::{put, put_ill_formed, unpack};

pub(super) const FIRST_ID: u16 = 1 << 11;

macro_rules! names {
    ($($charset:literal $id:literal),*) => {
        [$(
            ($id, concat!($charset, "_uca1400_ai_ci")),
            ($id + 1, concat!($charset, "_uca1400_ai_cs")),
            ($id + 2, concat!($charset, "_uca1400_as_ci")),
            ($id + 3, concat!($charset, "_uca1400_as_cs")),
            ($id + 4, concat!($charset, "_uca1400_nopad_ai_ci")),
            ($id + 5, concat!($charset, "_uca1400_nopad_ai_cs")),
            ($id + 6, concat!($charset, "_uca1400_nopad_as_ci")),
            ($id + 7, concat!($charset, "_uca1400_nopad_as_cs")),
        )*]
    };
}

/// Ids and names.
pub(super) static NAMES: [(u16, &str); 40] =
    names!("utf8mb3" 2048, "utf8mb4" 2304, "ucs2" 2560, "utf16" 2816, "utf32" 3072);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Utf8,
    /// Big-endian; ucs2 has no surrogates.
    Utf16,
    /// Big-endian.
    Utf32,
}

/// One of the collations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Uca1400 {
    encoding: Encoding,
    pads: bool,
    /// The levels of the algorithm that are compared, counted from 0.
    levels: &'static [usize],
}

impl Uca1400 {
    /// Returns `None` for any other collation, including the language-specific ones.
    pub(super) fn of(collation: u16) -> Option<Uca1400> {
        let kind = collation.checked_sub(FIRST_ID)?;
        let encoding = match kind >> 3 {
            0x00 | 0x20 => Encoding::Utf8,
            0x40 | 0x60 => Encoding::Utf16,
            0x80 => Encoding::Utf32,
            _ => return None,
        };
        let levels: &[usize] = match kind & 3 {
            0 => &[0],
            1 => &[0, 2],
            2 => &[0, 1],
            _ => &[0, 1, 2],
        };
        Some(Uca1400 { encoding, pads: kind & 4 == 0, levels })
    }

    /// Whether both collations encode their common characters alike, and give them the same weights.
    pub(super) fn is_alike(self, other: Uca1400) -> bool {
        self == other && self.encoding == Encoding::Utf8
    }

    /// For each level that counts, what the shorter of two texts is filled up with.
    pub(super) fn paddings(self) -> impl Iterator<Item = Vec<u8>> {
        let padding =
            move |level: &usize| (self.pads || *level > 0).then(|| SPACE[*level].to_be_bytes().to_vec());
        self.levels.iter().map(padding).map(Option::unwrap_or_default)
    }

    /// Writes the weights of a string, level by level, separated by a zero. After the first level, the server
    /// pads the shorter of two strings with spaces even in a NO PAD collation, so a trailing accent has no
    /// case.
    pub(super) fn write_collation_key(self, out: &mut Vec<u8>, text: &[u8]) {
        let characters = self.encoding.characters(text);
        for (index, &level) in self.levels.iter().enumerate() {
            if index > 0 {
                put(out, 0);
            }
            let from = out.len();
            put_level(out, &characters, level);
            let (pads, space) = (self.pads || level > 0, SPACE[level].to_be_bytes());
            while pads && out.len() > from && out.ends_with(&space) {
                out.truncate(out.len() - space.len());
            }
        }
    }
}

/// The weight of a space on each level.
const SPACE: [u16; 3] = [0x0209, 0x0020, 0x0002];

/// A character's code point, or a byte that belongs to none.
type Character = Result<u32, u8>;

impl Encoding {
    fn characters(self, text: &[u8]) -> SmallVec<[Character; 64]> {
        let mut characters = SmallVec::new();
        match self {
            Encoding::Utf8 => super::each_character(text, |character| characters.push(character)),
            Encoding::Utf16 => {
                let (units, rest) = text.as_chunks::<2>();
                let units = units.iter().map(|unit| u16::from_be_bytes(*unit));
                characters.extend(char::decode_utf16(units).map(|character| {
                    Ok(character.map_or_else(|lone| u32::from(lone.unpaired_surrogate()), u32::from))
                }));
                characters.extend(rest.iter().map(|byte| Err(*byte)));
            }
            Encoding::Utf32 => {
                let (units, rest) = text.as_chunks::<4>();
                characters.extend(units.iter().map(|unit| Ok(u32::from_be_bytes(*unit))));
                characters.extend(rest.iter().map(|byte| Err(*byte)));
            }
        }
        characters
    }
}

fn put_level(out: &mut Vec<u8>, characters: &[Character], level: usize) {
    let mut rest = characters;
    while let [first, behind @ ..] = rest {
        rest = behind;
        match *first {
            Ok(code) => match contraction(code, behind) {
                Some(contraction) => {
                    put_entry(out, &CONTRACTIONS.entries[contraction.entry..], level);
                    rest = &behind[contraction.characters.len() - 1..];
                }
                None => TABLE.put(out, code, level),
            },
            Err(byte) if level == 0 => put_ill_formed(out, byte),
            Err(_) => {}
        }
    }
}

/// A contraction, which is a sequence of characters that have one set of weights.
struct Contraction {
    characters: SmallVec<[u32; 3]>,
    /// Where the entry with their weights begins.
    entry: usize,
}

struct Contractions {
    /// Rising by their characters.
    all: Vec<Contraction>,
    entries: Vec<u8>,
}

static TABLE: LazyLock<WeightTable> = LazyLock::new(|| WeightTable::of(include_bytes!("uca_1400.deflate")));
static CONTRACTIONS: LazyLock<Contractions> = LazyLock::new(|| {
    let entries = unpack(include_bytes!("uca_1400_joined.deflate"));
    let mut all = Vec::new();
    let mut at = 0;
    while at < entries.len() {
        let entry = at + 1 + 4 * usize::from(entries[at]);
        let (codes, _) = entries[at + 1..entry].as_chunks::<4>();
        let characters = codes.iter().map(|code| u32::from_be_bytes(*code)).collect();
        all.push(Contraction { characters, entry });
        at = entry + entry_bytes(&entries[entry..]);
    }
    Contractions { all, entries }
});

/// The longest contraction that starts with `first`, if there is one.
fn contraction(first: u32, behind: &[Character]) -> Option<&'static Contraction> {
    let all = &CONTRACTIONS.all;
    let from = all.partition_point(|contraction| contraction.characters[0] < first);
    let of_first = all[from..].iter().take_while(|contraction| contraction.characters[0] == first);
    let meets = |contraction: &&Contraction| {
        let others = &contraction.characters[1..];
        others.len() <= behind.len() && others.iter().zip(behind).all(|(code, next)| *next == Ok(*code))
    };
    of_first.filter(meets).max_by_key(|contraction| contraction.characters.len())
}

#[cfg(test)]
mod tests {
    use crate::capture::key::collation::{alike, collation_key, id_of, supported, supported_names};

    fn weights(name: &str, text: &[u8]) -> String {
        let id = id_of(name).expect("a supported collation");
        collation_key(id, text).expect("it is weighed").iter().map(|byte| format!("{byte:02X}")).collect()
    }

    /// What `HEX(WEIGHT_STRING(…))` answers on MariaDB 11.8, level by level.
    #[test]
    fn weights_are_those_of_the_server() {
        let text = "aÄ b".as_bytes();
        assert_eq!(weights("utf8mb4_uca1400_nopad_ai_ci", text), "207520750209208F");
        // The weight of a trailing space is omitted.
        assert_eq!(weights("utf8mb4_uca1400_nopad_as_ci", text), "207520750209208F000000200020002B");
        assert_eq!(weights("utf8mb4_uca1400_nopad_ai_cs", text), "207520750209208F000000020008");
        assert_eq!(weights("utf8mb4_uca1400_nopad_ai_ci", "漢가".as_bytes()), "FB40EF22FBC1AC00");
    }

    #[test]
    fn characters_that_meet_are_weighed_together() {
        let ai_ci = |text: &str| weights("utf8mb4_uca1400_ai_ci", text.as_bytes());
        // A vowel that Thai writes before its consonant is sorted after it.
        assert_eq!(ai_ci("เก"), "33393373");
        assert_eq!(ai_ci("เก"), ai_ci("กเ"));
        assert_ne!(ai_ci("เ\u{1}ก"), ai_ci("เก"));
        assert_eq!(ai_ci("l·"), "21B0");
        assert_eq!(ai_ci("\u{438}\u{306}"), ai_ci("й"));
    }

    #[test]
    fn spaces_at_the_end_count_on_no_level_or_on_all() {
        for name in ["utf8mb4_uca1400_ai_ci", "utf8mb4_uca1400_as_cs"] {
            assert_eq!(weights(name, b"a  "), weights(name, b"a"));
        }
        for name in ["utf8mb4_uca1400_nopad_ai_ci", "utf8mb4_uca1400_nopad_as_cs"] {
            assert_ne!(weights(name, b"a "), weights(name, b"a"));
        }
        for name in ["utf8mb4_uca1400_ai_cs", "utf8mb4_uca1400_nopad_ai_cs"] {
            assert_eq!(weights(name, "a\u{300}".as_bytes()), weights(name, b"a"));
        }
    }

    #[test]
    fn a_text_weighs_the_same_in_every_character_set() {
        let utf8 = weights("utf8mb4_uca1400_as_cs", "é𐐀".as_bytes());
        assert_eq!(weights("utf16_uca1400_as_cs", &[0, 0xE9, 0xD8, 0x01, 0xDC, 0]), utf8);
        assert_eq!(weights("utf32_uca1400_as_cs", &[0, 0, 0, 0xE9, 0, 1, 4, 0]), utf8);
        assert!(alike(2048, 2304) && !alike(2304, 2308) && !alike(2304, 2816));
    }

    #[test]
    fn those_of_languages_are_refused() {
        // utf8mb4_uca1400_icelandic_ai_ci, and ids of no collation.
        for id in [2312, 2047, 3080, 3328, u16::MAX] {
            assert!(!supported(id), "{id}");
        }
        let names = supported_names().iter().filter(|name| name.contains("uca1400"));
        assert_eq!(names.filter(|name| id_of(name).is_some_and(supported)).count(), 40);
    }
}
