//! Computes sort keys, so that Weft can order strings as the server's collation does.

use std::cmp::Ordering;

use super::list::{NO_PAD, Weights};
use super::uca1400::Uca1400;
use super::{BINARY, SINGLE_BYTES, UNICODE_520_SPACE, UNICODE_SPACE, collation_key, find};

/// The binary collations of these character sets sort by character code, which is not the order of their bytes.
const NOT_IN_BYTE_ORDER: [&str; 5] = ["utf16", "sjis", "cp932", "ujis", "eucjpms"];

/// Bytes that compare as if the shorter ones were extended with a padding.
#[derive(Debug, Clone)]
pub struct Padded {
    pub bytes: Vec<u8>,
    /// If it is empty, the shorter bytes come first.
    pub padding: Vec<u8>,
}

impl Ord for Padded {
    fn cmp(&self, other: &Padded) -> Ordering {
        let length = self.bytes.len().max(other.bytes.len());
        let [own, others] =
            [self, other].map(|one| one.bytes.iter().chain(one.padding.iter().cycle()).take(length));
        own.cmp(others)
    }
}

impl PartialOrd for Padded {
    fn partial_cmp(&self, other: &Padded) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Padded {
    fn eq(&self, other: &Padded) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Padded {}

/// A key that sorts as the value does in the collation, with one part for each level. None: the order is not known.
pub fn sort_key(collation: u16, value: &[u8]) -> Option<Vec<Padded>> {
    let bytes = collation_key(collation, value)?;
    if collation == BINARY {
        return Some(vec![Padded { bytes, padding: Vec::new() }]);
    }
    if let Some(collation) = Uca1400::of(collation) {
        let levels = bytes.as_chunks::<2>().0.split(|weight| *weight == [0, 0]);
        let padded = |(level, padding): (&[[u8; 2]], Vec<u8>)| Padded { bytes: level.concat(), padding };
        return Some(levels.zip(collation.paddings()).map(padded).collect());
    }
    let (collation, pads) = find(collation)?;
    let padding = match collation.weights {
        _ if NOT_IN_BYTE_ORDER.iter().any(|charset| collation.name.starts_with(charset)) => return None,
        _ if !pads => NO_PAD.to_vec(),
        Weights::Bytes(space) => space.to_vec(),
        Weights::Bytewise(table) => vec![SINGLE_BYTES[table * 256 + usize::from(b' ')]],
        Weights::Utf8General => vec![0, b' '],
        Weights::Utf8Unicode => UNICODE_SPACE.to_be_bytes().to_vec(),
        Weights::Uca520 => UNICODE_520_SPACE.to_be_bytes().to_vec(),
        Weights::Uca900 { .. } => NO_PAD.to_vec(),
    };
    Some(vec![Padded { bytes, padding }])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::key::collation::id_of;

    #[test]
    fn values_sort_as_in_their_collation() {
        for (name, rising) in [
            ("utf8mb4_general_ci", &["", "a\t", "a", "a b", "Äb", "B", "c"][..]),
            ("utf8mb4_general_nopad_ci", &["a", "a\t", "a ", "B"]),
            ("utf8mb4_bin", &["B", "a\t", "a", "ä"]),
            ("utf8mb4_0900_as_cs", &["a", "A", "ä", "a ", "b"]),
            ("utf8mb4_uca1400_as_cs", &["a\t", "a", "A", "ä", "ab", "b"]),
        ] {
            let key = |text: &&str| sort_key(id_of(name).expect("known"), text.as_bytes()).expect("ordered");
            assert!(rising.iter().map(key).is_sorted_by(|one, next| one < next), "{name}");
        }
        assert_eq!(sort_key(id_of("sjis_bin").expect("known"), b"a"), None);
    }
}
