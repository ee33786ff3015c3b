//! The ledger keys for the versions of single columns, which a site needs for the [merge
//! rule](crate::apply::applier::merge).
//!
//! They are handled like row keys: marks name them, frames and checkpoints store them, and rereading the
//! binlog reproduces them. They are therefore part of those formats.
//!
//! A column's version matters only while an older change can still arrive. Such keys end in the bits
//! [`SHORT_LIVED`], so that the sweep can drop them early.

use xxhash_rust::xxh3::xxh3_64;

use crate::common::key_hash::{KeyHash, about};

/// The low 48 bits of keys that are kept for minutes. One row in 2^48 has them too, and is forgotten early.
const SHORT_LIVED: u128 = 0xc01d_7e57_b10c;
const SHORT_LIVED_BITS: u128 = (1 << 48) - 1;

/// A mark names this key instead of the [`inserted`] keys of all rows that are inserted after it. Each of
/// those keys gets its row's version. Marks are the main cost of applying large inserts by version, and would
/// otherwise be twice as long.
pub const INSERTS_ARE_WHOLE: KeyHash = KeyHash(1 << 48 | SHORT_LIVED);

/// The key for the version of the column's last write. Column names are case-insensitive.
pub fn written(row: KeyHash, column: &str) -> KeyHash {
    let is_lower = column.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
    let name = if is_lower { xxh3_64(column.as_bytes()) } else { xxh3_64(column.to_lowercase().as_bytes()) };
    short_lived(about(row, name))
}

/// The key for the version of the row's last insert, which wrote all columns.
pub fn inserted(row: KeyHash) -> KeyHash {
    short_lived(about(row, 0))
}

/// The key for the version of the row's last delete. It is kept as long as the row's own key, because an
/// insert refers to the delete before it, however old that is.
pub fn deleted(row: KeyHash) -> KeyHash {
    KeyHash(about(row, 1))
}

pub(super) fn is_short_lived(key: KeyHash) -> bool {
    key.0 & SHORT_LIVED_BITS == SHORT_LIVED
}

fn short_lived(hash: u128) -> KeyHash {
    KeyHash(hash & !SHORT_LIVED_BITS | SHORT_LIVED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::ledger::{Ledger, LedgerView};
    use crate::common::instance::InstanceId;
    use crate::common::time::Micros;
    use crate::common::version::Version;

    const ROW: KeyHash = KeyHash(7);

    #[test]
    fn the_keys_are_those_that_are_stored() {
        let keys = format!("{:?}", [written(ROW, "Größe"), inserted(ROW), deleted(ROW)]);
        assert_eq!(
            keys,
            "[aba10b155c351c6a1f0cc01d7e57b10c, f4f6d822f7bcbc7fbd37c01d7e57b10c, 7ac4b9f72cde3fd83db61d62f06d76c4]"
        );
        assert_eq!(written(ROW, "Größe"), written(ROW, "GRÖßE"));
    }

    #[test]
    fn versions_of_columns_go_once_nothing_older_can_come_and_those_of_rows_and_deletes_stay() {
        let (week_us, now) = (7 * 86_400_000_000, Micros::from_secs(1_000_000));
        let keys = [ROW, deleted(ROW), written(ROW, "a"), inserted(ROW)];
        let kept = |inbound_s: u64| {
            let mut ledger = Ledger::default();
            for key in keys {
                ledger.record(key, Version::new(now, InstanceId(1)));
            }
            ledger.note_passed(now.plus(inbound_s * 1_000_000), week_us);
            while ledger.sweep().is_some() {}
            keys.map(|key| ledger.newest(&key).is_some())
        };
        assert_eq!(kept(1_200), [true; 4]);
        assert_eq!(kept(1_201), [true, true, false, false]);
    }
}
