//! A 16-byte running hash of all frames that an instance's event buffer has ever held. Two nodes with the
//! same digest have captured the same history.

use rkyv::{Archive, Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::frame::PREFIX_BYTES;
use crate::common::catalog::CatalogEntry;

const CRC_BYTES: usize = 4;

/// The digest of a history up to some frame. It includes frames that have since been removed from the buffer.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct HistoryDigest(pub [u8; 16]);

impl HistoryDigest {
    /// Before the first frame.
    pub const BEGINNING: HistoryDigest = HistoryDigest([0; 16]);

    /// Extends the digest by one whole frame. Only the frame's prefix and checksum are hashed.
    ///
    /// # Panics
    /// If the bytes are shorter than any frame.
    #[must_use]
    pub fn then(self, frame: &[u8]) -> HistoryDigest {
        let (prefix, crc) = (&frame[..PREFIX_BYTES], &frame[frame.len() - CRC_BYTES..]);
        let mut bytes = [0; 16 + PREFIX_BYTES + CRC_BYTES];
        bytes[..16].copy_from_slice(&self.0);
        bytes[16..16 + PREFIX_BYTES].copy_from_slice(prefix);
        bytes[16 + PREFIX_BYTES..].copy_from_slice(crc);
        HistoryDigest(xxh3_128(&bytes).to_le_bytes())
    }

    /// The digest of a catalog. Equal digests mean that the catalog ids have the same meaning.
    pub fn of_catalog<'a>(entries: impl IntoIterator<Item = &'a CatalogEntry>) -> HistoryDigest {
        entries.into_iter().fold(HistoryDigest::BEGINNING, |HistoryDigest(before), entry| {
            let archive = rkyv::to_bytes::<rkyv::rancor::Error>(entry)
                .expect("serializing into memory fails only without memory");
            let bytes = [&before[..], &archive].concat();
            HistoryDigest(xxh3_128(&bytes).to_le_bytes())
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::frame::encode;
    use super::super::sample::any_transaction;
    use super::*;

    proptest! {
        #[test]
        fn histories_that_differ_in_one_frame_or_its_place_have_other_digests(
            frames in prop::collection::vec(any_transaction(), 2..5), at in any::<prop::sample::Index>(),
        ) {
            let frames: Vec<Vec<u8>> = frames.iter().map(|one| encode(one).expect("sound")).collect();
            let of = |frames: &[Vec<u8>]| {
                frames.iter().fold(HistoryDigest::BEGINNING, |digest, frame| digest.then(frame))
            };
            let whole = of(&frames);
            prop_assert_eq!(whole, of(&frames));
            let mut shorter = frames.clone();
            shorter.remove(at.index(frames.len()));
            prop_assert_ne!(whole, of(&shorter));
            let mut turned = frames.clone();
            turned.rotate_left(1);
            prop_assert_eq!(whole == of(&turned), frames == turned);
        }
    }
}
