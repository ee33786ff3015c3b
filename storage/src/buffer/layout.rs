//! The file formats of the event buffer: a segment's header, its index file, and the buffer's meta file.
//!
//! A segment's header has format 1 and [`DATA_AT`] bytes. Numbers are little-endian.
//!
//! | Offset | Bytes | Field |
//! |---|---|---|
//! | 0 | 8 | magic `WEFTSEGM` |
//! | 8 | 2 | format version |
//! | 10 | 2 | `n`, length of the instance's name |
//! | 12 | 4 | flags: bit 0 if the SCN at 40 is set, bit 1 if the SCN at 60 is set |
//! | 16 | 8 | number of the segment |
//! | 24 | 8 | length of the file in bytes |
//! | 32 | 8 | 0 |
//! | 40 | 20 | SCN of the last frame before this segment |
//! | 60 | 20 | SCN of the newest complete transaction before this segment |
//! | 80 | n | full name of the instance |
//! | 480 | 16 | digest of the history before this segment |
//! | 508 | 4 | CRC32 of the bytes 0..508 |
//!
//! Frames follow without gaps, and the rest of the file is zeros. The index file and the meta file contain
//! rkyv archives in records (see `data::records`).

use rkyv::rancor::Failure;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::common::scn::{SCN_BYTES, Scn};

use super::chain::HistoryEnd;
use crate::data::records::FileKind;

/// Where the first frame of a segment begins; a multiple of the frames' alignment.
pub const DATA_AT: u64 = 512;
/// Longest instance name in bytes.
pub const NAME_BYTES_MAX: usize = 400;

const MAGIC: [u8; 8] = *b"WEFTSEGM";
const SEGMENT_FORMAT: u16 = 1;
const HEAD_BYTES: usize = DATA_AT as usize;
const CRC_AT: usize = HEAD_BYTES - 4;
const DIGEST_AT: usize = 80 + NAME_BYTES_MAX;

/// The index file of a segment.
pub const INDEX_KIND: FileKind = FileKind { magic: *b"WEFTINDX", version: 1 };
/// The buffer's meta file.
pub const META_KIND: FileKind = FileKind { magic: *b"WEFTMETA", version: 1 };
/// The schema history.
pub const CATALOG_KIND: FileKind =
    FileKind { magic: *b"WEFTCTLG", version: weft_core::common::catalog::CATALOG_FORMAT };

/// The head of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentHead {
    pub instance: String,
    pub number: u64,
    /// Length of the file in bytes.
    pub file_bytes: u64,
    /// The last frame before this segment.
    pub last_frame: Option<Scn>,
    /// The newest whole transaction before this segment, or where the history began.
    pub whole: Option<Scn>,
    /// The digest of the history up to `last_frame`.
    pub digest: HistoryDigest,
}

impl SegmentHead {
    /// Encodes the header. The name must not be longer than [`NAME_BYTES_MAX`].
    pub fn encode(&self) -> [u8; HEAD_BYTES] {
        let mut bytes = [0; HEAD_BYTES];
        let flags = u32::from(self.last_frame.is_some()) | u32::from(self.whole.is_some()) << 1;
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..10].copy_from_slice(&SEGMENT_FORMAT.to_le_bytes());
        bytes[10..12].copy_from_slice(&(self.instance.len() as u16).to_le_bytes());
        bytes[12..16].copy_from_slice(&flags.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.number.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.file_bytes.to_le_bytes());
        bytes[40..60].copy_from_slice(&self.last_frame.unwrap_or(Scn::ZERO).to_bytes());
        bytes[60..80].copy_from_slice(&self.whole.unwrap_or(Scn::ZERO).to_bytes());
        bytes[80..80 + self.instance.len()].copy_from_slice(self.instance.as_bytes());
        bytes[DIGEST_AT..DIGEST_AT + 16].copy_from_slice(&self.digest.0);
        let crc = crc32fast::hash(&bytes[..CRC_AT]);
        bytes[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Returns the end of the history before this segment.
    pub fn chain(&self) -> HistoryEnd {
        HistoryEnd { whole: self.whole, last_frame: self.last_frame, digest: self.digest, open: None }
    }

    /// Decodes the header of a segment, or returns `None` if it is incomplete, damaged or in another format.
    pub fn decode(bytes: &[u8]) -> Option<SegmentHead> {
        let bytes = bytes.first_chunk::<HEAD_BYTES>()?;
        let u64_at = |at: usize| {
            let mut le = [0; 8];
            le.copy_from_slice(&bytes[at..at + 8]);
            u64::from_le_bytes(le)
        };
        let crc = u32::from_le_bytes([bytes[508], bytes[509], bytes[510], bytes[511]]);
        let version = u16::from_le_bytes([bytes[8], bytes[9]]);
        if bytes[..8] != MAGIC || version != SEGMENT_FORMAT || crc != crc32fast::hash(&bytes[..CRC_AT]) {
            return None;
        }
        let scn_at = |at: usize, flag: u8| {
            let mut scn = [0; SCN_BYTES];
            scn.copy_from_slice(&bytes[at..at + SCN_BYTES]);
            (bytes[12] & flag != 0).then(|| Scn::from_bytes(&scn))
        };
        let name_bytes = usize::from(u16::from_le_bytes([bytes[10], bytes[11]]));
        let name = bytes[..80 + NAME_BYTES_MAX].get(80..80 + name_bytes)?;
        Some(SegmentHead {
            instance: String::from_utf8(name.to_vec()).ok()?,
            number: u64_at(16),
            file_bytes: u64_at(24),
            last_frame: scn_at(40, 1),
            whole: scn_at(60, 2),
            digest: HistoryDigest(*bytes[DIGEST_AT..].first_chunk()?),
        })
    }
}

/// One entry of a segment's sparse index: a frame that begins a transaction.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexEntry {
    pub scn: Scn,
    pub offset: u64,
}

/// What is known of a segment's frames without reading them.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct Summary {
    /// A reader starts in this segment if its SCN is at least this one, and below the floor of every later
    /// segment. It is `None` if no transaction begins or ends in the segment.
    pub floor: Option<Scn>,
    /// The number of transactions whose last frame is in this segment.
    pub transactions: u64,
    /// The sparse index, in ascending order.
    pub index: Vec<IndexEntry>,
}

/// The index file of a full segment. Its presence says that the segment's frames are on disk.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct SegmentIndex {
    pub number: u64,
    /// Where the frames end.
    pub end: u64,
    /// The segment's frames refer only to catalog ids below this number.
    pub catalog_entries: u32,
    /// The end of the history at the end of this segment.
    pub chain: HistoryEnd,
    pub summary: Summary,
}

/// The meta file, which names the instance that the buffer belongs to.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Meta {
    pub instance: String,
}

/// Deserializes an rkyv archive from bytes with any alignment.
pub fn read_archive<T>(bytes: &[u8]) -> Option<T>
where
    T: Archive,
    T::Archived: for<'a> rkyv::bytecheck::CheckBytes<rkyv::api::high::HighValidator<'a, Failure>>
        + Deserialize<T, rkyv::api::high::HighDeserializer<Failure>>,
{
    let mut aligned = AlignedVec::<16>::with_capacity(bytes.len());
    aligned.extend_from_slice(bytes);
    rkyv::from_bytes::<T, Failure>(&aligned).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_head_comes_back_and_any_changed_byte_is_found() {
        let head = SegmentHead {
            instance: "sh.main".into(),
            number: 7,
            file_bytes: 65_536,
            last_frame: Some(Scn::of_transaction(1, 2, 3).with_row(9)),
            whole: None,
            digest: HistoryDigest([9; 16]),
        };
        let bytes = head.encode();
        assert_eq!(SegmentHead::decode(&bytes), Some(head));
        for at in 0..bytes.len() {
            let mut changed = bytes;
            changed[at] ^= 0x40;
            assert_eq!(SegmentHead::decode(&changed), None, "byte {at}");
        }
    }
}
