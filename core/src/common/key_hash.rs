//! The 128-bit hash that identifies a row in frames, marks and the ledger, and a map that is keyed by it.
//!
//! The ledger stores one version for each hash. To store further facts about a row, Weft derives other hashes
//! from the row's own. The functions that derive them are in this file too.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use rkyv::{Archive, Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::common::instance::InstanceId;
use crate::common::time::Micros;
use crate::common::version::Version;

/// A 128-bit hash of a table's name, one of its keys, and the key's values, which are first normalized by
/// their types and collations. Equal keys have equal hashes. Two unequal keys collide with a probability of
/// 2^-128. The hash is part of the frame, mark and ledger formats.
#[derive(Archive, Serialize, Deserialize, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[rkyv(derive(Debug, Clone, Copy, PartialEq, Eq))]
pub struct KeyHash(pub u128);

impl KeyHash {
    /// The key of every row in a table without a primary key. Such rows have no identity, so their versions
    /// are never compared and their changes are never combined.
    pub const NONE: KeyHash = KeyHash(0);
}

impl std::fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The ledger key for the version of the row's last change for which the instance `by` made a [compensating
/// write](crate::apply::applier::compensation_versions).
pub fn compensated(row: KeyHash, by: InstanceId) -> KeyHash {
    KeyHash(about(row, 2 + u64::from(by.0)))
}

/// The ledger key for the version of the original application change, where a compensating write was made for
/// another compensating write.
pub fn first_compensated(row: KeyHash, compensation: Version) -> KeyHash {
    KeyHash(about(KeyHash(about(row, 2 << 33 | u64::from(compensation.origin.0))), compensation.time.0))
}

/// The key with which a frame records that its change overwrites a compensating write. Its version is that of
/// the application change which the compensating write represents.
pub fn upon_compensation(row: KeyHash) -> KeyHash {
    KeyHash(about(row, u64::MAX - 1))
}

/// The ledger key for the version of the instance's last change of the row whose compensating write arrived
/// before the change itself.
pub fn brought_ahead(row: KeyHash, of: InstanceId) -> KeyHash {
    KeyHash(about(row, 4 << 33 | u64::from(of.0)))
}

/// The ledger key for the version of the instance's last change of the row whose compensating write won a
/// conflict.
pub fn awaited(row: KeyHash, of: InstanceId) -> KeyHash {
    KeyHash(about(row, 3 << 33 | u64::from(of.0)))
}

/// The ledger key for the version with which a [verdict](crate::transport::filter::resolver) last wrote the row.
pub fn last_verdict(row: KeyHash) -> KeyHash {
    KeyHash(about(row, u64::MAX))
}

/// The ledger key for the version of the change whose row this verdict wrote again.
pub fn verdict_for(row: KeyHash, verdict: Version) -> KeyHash {
    KeyHash(about(KeyHash(about(row, 5 << 33 | u64::from(verdict.origin.0))), verdict.time.0))
}

/// The ledger key for the version up to which the instance's changes of the row are
/// [overwritten](crate::transport::filter::resolver::overwritten_by).
pub fn overwritten(row: KeyHash, of: InstanceId) -> KeyHash {
    KeyHash(about(row, 1 << 33 | u64::from(of.0)))
}

/// The ledger key for the version of the instance's last [removal](crate::transport::cascade) of the row that the local
/// site has decided.
pub fn removal_decided(row: KeyHash, of: InstanceId) -> KeyHash {
    KeyHash(about(row, 6 << 33 | u64::from(of.0)))
}

/// The upper half of the values that [`ended_at`] makes.
const ENDED_AT: u128 = u64::from_be_bytes(*b"ended at") as u128;

/// Encodes, as a value of a unique key, the time at which a delete ended a row of a system-versioned table. A
/// frame has no field for that time. No row holds the value, so every release treats it as just one more
/// ordering constraint.
pub fn ended_at(time: Micros) -> KeyHash {
    KeyHash((ENDED_AT << 64) | u128::from(time.0))
}

/// The reverse of [`ended_at`]; None for all other values.
pub fn time_ended(value: KeyHash) -> Option<Micros> {
    (value.0 >> 64 == ENDED_AT).then_some(Micros(value.0 as u64))
}

/// Derives the key for a fact about a row, such as the version of one of [its
/// columns](crate::capture::ledger::columns).
pub(crate) fn about(row: KeyHash, what: u64) -> u128 {
    let mut bytes = [0; 24];
    bytes[..16].copy_from_slice(&row.0.to_be_bytes());
    bytes[16..].copy_from_slice(&what.to_be_bytes());
    xxh3_128(&bytes)
}

/// A map from key hashes. They are hashes already, so no time goes into hashing them again.
pub type KeyMap<V> = HashMap<KeyHash, V, BuildHasherDefault<AlreadyHashed>>;

/// Reduces a key hash to 64 bits, for custom hash tables.
pub fn spread(key: KeyHash) -> u64 {
    (key.0 as u64) ^ ((key.0 >> 64) as u64)
}

/// A hasher that only reduces a [`KeyHash`] to 64 bits.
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

    /// Ledgers and marks store these keys. If a hash changed, a later build would not find what an earlier
    /// one recorded.
    #[test]
    fn the_keys_about_a_row_are_those_that_are_stored() {
        let (row, site) = (KeyHash(7), InstanceId(1));
        assert_eq!(
            format!("{:?}", [compensated(row, site), last_verdict(row), overwritten(row, site)]),
            "[3d1e7f0b2f91a9e1134d1d67907bb244, 33c6199583e7ad16fbaf462c61e7277e, 2558a5921d13ef98743e7c4989605713]"
        );
        let compensation = Version::new(Micros(5), site);
        assert_eq!(
            format!(
                "{:?}",
                [
                    first_compensated(row, compensation),
                    upon_compensation(row),
                    brought_ahead(row, site),
                    awaited(row, site)
                ]
            ),
            "[becc8d600e0a1af3b2b0fea315ffe36e, 17a5a5f96ade575b415e03e2e7192f9e, 5209a851a4df0f5f854aa7693387665e, \
             6058b8ddd86136c40521e816a73d446c]"
        );
        assert_eq!(format!("{:?}", verdict_for(row, compensation)), "e1e08d0c8380e13489506323787c7620");
    }
}
