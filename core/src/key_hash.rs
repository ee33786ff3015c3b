//! The hash that a row is known by, and maps by it.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use rkyv::{Archive, Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::instance::InstanceId;

/// 128-bit hash over a table's name, which of its keys it is, and the key's values in the weights
/// of their types and collations. Equal keys have equal hashes; unequal ones collide with
/// probability 2^-128 a pair. Part of the frame, mark and ledger formats.
#[derive(Archive, Serialize, Deserialize, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[rkyv(derive(Debug, Clone, Copy, PartialEq, Eq))]
pub struct KeyHash(pub u128);

impl KeyHash {
    /// The key of a row whose table has no primary key: such rows have no identity, are never
    /// compared by version and never folded.
    pub const NONE: KeyHash = KeyHash(0);
}

impl std::fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The key that has the version of the row's last change which the instance has [answered](crate::sink::answers).
pub fn answered(row: KeyHash, by: InstanceId) -> KeyHash {
    KeyHash(about(row, 2 + u64::from(by.0)))
}

/// The key that has the version with which a [verdict](crate::filter::referee) wrote the row last.
pub fn last_verdict(row: KeyHash) -> KeyHash {
    KeyHash(about(row, u64::MAX))
}

/// The key that has the version up to which the instance's changes of the row are
/// [overwritten](crate::filter::referee::overwritten_by).
pub fn overwritten(row: KeyHash, of: InstanceId) -> KeyHash {
    KeyHash(about(row, 1 << 33 | u64::from(of.0)))
}

/// For a key that says something of a row, as those of [its columns](crate::ledger::columns) do.
pub(crate) fn about(row: KeyHash, what: u64) -> u128 {
    let mut bytes = [0; 24];
    bytes[..16].copy_from_slice(&row.0.to_be_bytes());
    bytes[16..].copy_from_slice(&what.to_be_bytes());
    xxh3_128(&bytes)
}

/// A map from key hashes. They are hashes already, so no time goes into hashing them again.
pub type KeyMap<V> = HashMap<KeyHash, V, BuildHasherDefault<AlreadyHashed>>;

/// 64 bits of a key hash, for tables that are made by hand.
pub fn spread(key: KeyHash) -> u64 {
    (key.0 as u64) ^ ((key.0 >> 64) as u64)
}

/// Takes 64 of the 128 bits of a [`KeyHash`] as they are.
#[derive(Debug, Default, Clone, Copy)]
pub struct AlreadyHashed(u64);

impl Hasher for AlreadyHashed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(byte);
        }
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn write_u128(&mut self, hash: u128) {
        self.0 = spread(KeyHash(hash));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ledgers and marks have them: with another hash, a later build would not find what an earlier one knew.
    #[test]
    fn the_keys_about_a_row_are_those_that_are_stored() {
        let (row, site) = (KeyHash(7), InstanceId(1));
        assert_eq!(
            format!("{:?}", [answered(row, site), last_verdict(row), overwritten(row, site)]),
            "[3d1e7f0b2f91a9e1134d1d67907bb244, 33c6199583e7ad16fbaf462c61e7277e, 2558a5921d13ef98743e7c4989605713]"
        );
    }
}
