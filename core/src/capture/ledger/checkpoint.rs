//! Saves the ledger as a checkpoint, and loads it again. A checkpoint of format version 1 consists of a head
//! and one chunk for each sub-map.
//!
//! All numbers are little-endian. Every part ends with the CRC-32 (IEEE) of the bytes before it.
//!
//! | head | content |
//! |---|---|
//! | 0..8 | `WEFTLDG` and the format version, 1 |
//! | 8..28 | SCN up to which (inclusive) the binlog is in the ledger, as [`Scn::to_bytes`] |
//! | 28..36 | horizon, microseconds |
//! | 36..44 | time of the last heartbeat, microseconds; all ones if there was none |
//! | 44..52 | number of entries in all sub-maps |
//! | 52..56 | CRC-32 |
//!
//! | sub-map | content |
//! |---|---|
//! | 0..2 | number of the sub-map |
//! | 2..6 | number of entries |
//! | 6..14 | 64-bit XXH3 of the head's SCN, so that parts of two checkpoints cannot be mixed |
//! | 14.. | entries of 29 bytes: key (16, big-endian), time (8), origin (4), removed (1) |
//! | last 4 | CRC-32 |

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::table::VersionTable;
use super::{Ledger, SUB_MAPS, sub_map_of};
use crate::capture::mark::codec::TIME_MAX;
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::scn::{SCN_BYTES, Scn};
use crate::common::time::Micros;
use crate::common::version::Version;

const MAGIC: &[u8; 8] = b"WEFTLDG\x01";
/// Bytes of a checkpoint's head.
pub const HEAD_BYTES: usize = 56;
const SUB_MAP_HEAD_BYTES: usize = 14;
const ENTRY_BYTES: usize = 29;
const CRC_BYTES: usize = 4;

/// Why a checkpoint cannot be loaded. The caller can use another checkpoint, or read the binlog from further
/// back.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    #[error("the data is not a ledger checkpoint of format version 1")]
    UnknownFormat,
    #[error("the ledger checkpoint has an invalid length of {0} bytes")]
    WrongLength(usize),
    #[error("the checksum of the ledger checkpoint does not match")]
    Checksum,
    #[error("the ledger checkpoint contains an unexpected section {0}")]
    WrongSubMap(u16),
    #[error("the ledger checkpoint contains {found} entries but declares {named}")]
    WrongCount { found: u64, named: u64 },
}

/// An exact snapshot of a ledger at one SCN. It is cheap to take, and can be encoded on another thread while
/// the ledger keeps changing.
#[derive(Debug, Clone)]
pub struct Checkpoint {
    sub_maps: Vec<Arc<VersionTable>>,
    scn: Scn,
    horizon: Micros,
    heartbeat: Option<Micros>,
}

impl Ledger {
    /// An image of the ledger as it is now.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            sub_maps: self.sub_maps.clone(),
            scn: self.scn,
            horizon: self.horizon,
            heartbeat: self.heartbeat,
        }
    }
}

impl Checkpoint {
    /// The SCN up to which (inclusive) the checkpoint covers the binlog.
    pub fn scn(&self) -> Scn {
        self.scn
    }

    /// Lowers the checkpoint's SCN, so that the frames after `scn` are replayed when it is loaded, even if it
    /// already covers them.
    pub fn set_back(&mut self, scn: Scn) {
        self.scn = self.scn.min(scn);
    }

    /// All parts in the order in which [`Loader`] takes them: the head, then the sub-maps.
    pub fn chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        std::iter::once_with(|| self.encode_head())
            .chain((0..SUB_MAPS).map(|index| self.encode_sub_map(index)))
    }

    /// Like [`Checkpoint::chunks`], but releases each sub-map once it is encoded. The ledger can then write
    /// to that sub-map without copying it.
    pub fn into_chunks(mut self) -> impl Iterator<Item = Vec<u8>> {
        std::iter::once(self.encode_head()).chain((0..SUB_MAPS).map(move |index| {
            let chunk = self.encode_sub_map(index);
            self.sub_maps[index] = Arc::default();
            chunk
        }))
    }

    /// The head: [`HEAD_BYTES`] bytes.
    pub fn encode_head(&self) -> Vec<u8> {
        let entries: usize = self.sub_maps.iter().map(|table| table.len()).sum();
        let mut out = Vec::with_capacity(HEAD_BYTES);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&self.scn.to_bytes());
        out.extend_from_slice(&self.horizon.0.to_le_bytes());
        out.extend_from_slice(&self.heartbeat.map_or(u64::MAX, |time| time.0).to_le_bytes());
        out.extend_from_slice(&(entries as u64).to_le_bytes());
        seal(out)
    }

    /// One sub-map, `index` below [`SUB_MAPS`].
    pub fn encode_sub_map(&self, index: usize) -> Vec<u8> {
        let table = &self.sub_maps[index];
        let mut out = Vec::with_capacity(SUB_MAP_HEAD_BYTES + table.len() * ENTRY_BYTES + CRC_BYTES);
        out.extend_from_slice(&(index as u16).to_le_bytes());
        out.extend_from_slice(&(table.len() as u32).to_le_bytes());
        out.extend_from_slice(&scn_tag(self.scn));
        for (key, version) in table.iter() {
            out.extend_from_slice(&key.0.to_be_bytes());
            out.extend_from_slice(&version.time.0.to_le_bytes());
            out.extend_from_slice(&version.origin.0.to_le_bytes());
            out.push(u8::from(version.removed));
        }
        seal(out)
    }
}

/// Builds a ledger from the parts of a checkpoint.
#[derive(Debug)]
pub struct Loader {
    ledger: Ledger,
    entries: u64,
    /// The sub-map that comes next.
    next: usize,
}

impl Loader {
    /// Starts with the head.
    ///
    /// # Errors
    /// Not a checkpoint, of another format, or damaged.
    pub fn new(head: &[u8]) -> Result<Loader, CheckpointError> {
        if head.len() != HEAD_BYTES {
            return Err(CheckpointError::WrongLength(head.len()));
        }
        if !head.starts_with(MAGIC) {
            return Err(CheckpointError::UnknownFormat);
        }
        let body = unseal(head)?;
        let scn: &[u8; SCN_BYTES] = body[8..28].try_into().expect("twenty bytes of the head's length");
        let heartbeat = u64_at(body, 36);
        let ledger = Ledger {
            scn: Scn::from_bytes(scn),
            horizon: Micros(u64_at(body, 28)),
            heartbeat: (heartbeat != u64::MAX).then_some(Micros(heartbeat)),
            ..Ledger::default()
        };
        Ok(Loader { ledger, entries: u64_at(body, 44), next: 0 })
    }

    /// The length of the next sub-map in bytes, given its first six bytes. The result is untrusted, and must
    /// be checked against the available input.
    pub fn sub_map_bytes(head: &[u8; 6]) -> usize {
        let entries = u32::from_le_bytes([head[2], head[3], head[4], head[5]]) as usize;
        SUB_MAP_HEAD_BYTES + entries * ENTRY_BYTES + CRC_BYTES
    }

    /// Takes the next sub-map.
    ///
    /// # Errors
    /// Damaged, out of order or of another checkpoint.
    pub fn load(&mut self, chunk: &[u8]) -> Result<(), CheckpointError> {
        let head: &[u8; 6] = chunk.first_chunk().ok_or(CheckpointError::WrongLength(chunk.len()))?;
        if chunk.len() != Loader::sub_map_bytes(head) {
            return Err(CheckpointError::WrongLength(chunk.len()));
        }
        let body = unseal(chunk)?;
        let index = u16::from_le_bytes([head[0], head[1]]);
        if usize::from(index) != self.next || self.next >= SUB_MAPS || body[6..14] != scn_tag(self.ledger.scn)
        {
            return Err(CheckpointError::WrongSubMap(index));
        }
        let entries = &body[SUB_MAP_HEAD_BYTES..];
        let mut table = VersionTable::with_room_for(entries.len() / ENTRY_BYTES);
        for entry in entries.chunks_exact(ENTRY_BYTES) {
            let key = KeyHash(u128::from_be_bytes(entry[..16].try_into().expect("sixteen bytes")));
            let version = Version {
                time: Micros(u64_at(entry, 16)),
                origin: InstanceId(u32::from_le_bytes([entry[24], entry[25], entry[26], entry[27]])),
                removed: entry[28] != 0,
            };
            if key == KeyHash::NONE || sub_map_of(key) != self.next || version.time >= TIME_MAX {
                return Err(CheckpointError::WrongSubMap(index));
            }
            table.record(key, version);
        }
        self.ledger.sub_maps[self.next] = Arc::new(table);
        let newest = self.ledger.newest_time(self.next).unwrap_or(Micros::ZERO);
        self.ledger.greatest_time = self.ledger.greatest_time.max(newest);
        self.next += 1;
        Ok(())
    }

    /// Whether all sub-maps are in.
    pub fn is_full(&self) -> bool {
        self.next == SUB_MAPS
    }

    /// The ledger, once all sub-maps are in.
    ///
    /// # Errors
    /// Fewer or more entries than the head names.
    pub fn finish(self) -> Result<Ledger, CheckpointError> {
        let found = self.ledger.len() as u64;
        if self.next != SUB_MAPS || found != self.entries {
            return Err(CheckpointError::WrongCount { found, named: self.entries });
        }
        Ok(self.ledger)
    }
}

/// Validates the parts of a checkpoint like a [`Loader`], without keeping them in memory.
#[derive(Debug)]
pub struct Checker {
    loader: Loader,
    entries: u64,
}

impl Checker {
    /// Starts with the head.
    ///
    /// # Errors
    /// As [`Loader::new`].
    pub fn new(head: &[u8]) -> Result<Checker, CheckpointError> {
        Ok(Checker { loader: Loader::new(head)?, entries: 0 })
    }

    /// Validates the next sub-map. Returns true if it was the last one and the whole checkpoint is valid.
    ///
    /// # Errors
    /// As [`Loader::load`] and [`Loader::finish`].
    pub fn check(&mut self, chunk: &[u8]) -> Result<bool, CheckpointError> {
        self.loader.load(chunk)?;
        self.entries += std::mem::take(&mut self.loader.ledger.sub_maps[self.loader.next - 1]).len() as u64;
        let (found, named) = (self.entries, self.loader.entries);
        match self.loader.is_full() {
            true if found != named => Err(CheckpointError::WrongCount { found, named }),
            is_full => Ok(is_full),
        }
    }
}

fn scn_tag(scn: Scn) -> [u8; 8] {
    xxh3_64(&scn.to_bytes()).to_le_bytes()
}

fn seal(mut bytes: Vec<u8>) -> Vec<u8> {
    let crc = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes
}

fn unseal(bytes: &[u8]) -> Result<&[u8], CheckpointError> {
    let (body, crc) =
        bytes.split_last_chunk::<CRC_BYTES>().ok_or(CheckpointError::WrongLength(bytes.len()))?;
    if crc32fast::hash(body) == u32::from_le_bytes(*crc) { Ok(body) } else { Err(CheckpointError::Checksum) }
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::capture::ledger::LedgerView;

    fn ledger_of(entries: u64) -> Ledger {
        let mut ledger = Ledger::default();
        for n in 0..entries {
            let version = Version::new(Micros(n), InstanceId(3));
            let version = if n % 5 == 0 { version.evicted() } else { version };
            ledger.record(key(n), version);
        }
        ledger.advance(Scn::of_transaction(1, 2, entries));
        ledger
    }

    fn key(n: u64) -> KeyHash {
        KeyHash(xxhash_rust::xxh3::xxh3_128(&n.to_le_bytes()))
    }

    fn load(chunks: &[Vec<u8>]) -> Result<Ledger, CheckpointError> {
        let mut loader = Loader::new(&chunks[0])?;
        chunks[1..].iter().try_for_each(|chunk| loader.load(chunk))?;
        loader.finish()
    }

    /// Nanoseconds that this thread was at work, however busy the machine is.
    fn worked_ns() -> u64 {
        let times = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux says so");
        times.split(' ').next().and_then(|ns| ns.parse().ok()).expect("a number")
    }

    /// A node with ten million keys is to be back within ten seconds, and this is most of it.
    #[test]
    fn a_key_is_loaded_in_less_than_a_microsecond() {
        const KEYS: u64 = 300_000;
        let chunks: Vec<Vec<u8>> = ledger_of(KEYS).checkpoint().chunks().collect();
        let begun = worked_ns();
        assert_eq!(load(&chunks).expect("whole").len() as u64, KEYS);
        let each_ns = (worked_ns() - begun) / KEYS;
        println!("{each_ns} ns a key");
        assert!(each_ns < 1_000, "{each_ns} ns a key");
    }

    #[test]
    fn a_ledger_comes_back_from_its_checkpoint() {
        let mut ledger = ledger_of(5000);
        ledger.raise_horizon(Micros(100));
        ledger.note_heartbeat(Micros(77));
        let chunks: Vec<_> = ledger.checkpoint().chunks().collect();
        assert!(ledger.checkpoint().into_chunks().eq(chunks.iter().cloned()));
        let back = load(&chunks).expect("an undamaged checkpoint");
        assert_eq!((back.len(), back.scn()), (5000, ledger.scn()));
        assert_eq!((back.horizon(), back.heartbeat()), (Micros(100), Some(Micros(77))));
        assert!((0..5000).all(|n| back.newest(&key(n)) == ledger.newest(&key(n))));
    }

    #[test]
    fn a_checkpoint_does_not_see_what_is_recorded_after_it() {
        let mut ledger = ledger_of(100);
        let checkpoint = ledger.checkpoint();
        ledger.record(key(7), Version::new(Micros(999), InstanceId(1)));
        ledger.record(key(700), Version::new(Micros(999), InstanceId(1)));
        let back = load(&checkpoint.chunks().collect::<Vec<_>>()).expect("an undamaged checkpoint");
        assert_eq!(back.newest(&key(7)), Some(Version::new(Micros(7), InstanceId(3))));
        assert_eq!(back.newest(&key(700)), None);
    }

    #[test]
    fn parts_that_are_missing_or_of_another_checkpoint_are_refused() {
        let chunks: Vec<_> = ledger_of(1000).checkpoint().chunks().collect();
        let other: Vec<_> = ledger_of(1001).checkpoint().chunks().collect();
        assert!(matches!(load(&chunks[..SUB_MAPS]), Err(CheckpointError::WrongCount { named: 1000, .. })));
        let mut mixed = chunks.clone();
        mixed[9] = other[9].clone();
        assert!(matches!(load(&mixed), Err(CheckpointError::WrongSubMap(8))));
        mixed[9] = chunks[10].clone();
        assert!(matches!(load(&mixed), Err(CheckpointError::WrongSubMap(9))));
        let mut newer = chunks;
        newer[0][7] = 2;
        assert!(matches!(load(&newer), Err(CheckpointError::UnknownFormat)));
    }

    #[test]
    fn a_checkpoint_is_checked_without_being_kept() {
        let check = |chunks: &[Vec<u8>]| {
            let mut checker = Checker::new(&chunks[0])?;
            chunks[1..].iter().try_fold(false, |_, chunk| checker.check(chunk))
        };
        let mut chunks: Vec<_> = ledger_of(1000).checkpoint().chunks().collect();
        assert_eq!((check(&chunks), check(&chunks[..SUB_MAPS])), (Ok(true), Ok(false)));
        chunks[0] = ledger_of(1000).checkpoint().encode_head();
        chunks[0][44..52].copy_from_slice(&999_u64.to_le_bytes());
        chunks[0] = seal(chunks[0][..HEAD_BYTES - CRC_BYTES].to_vec());
        assert_eq!(check(&chunks), Err(CheckpointError::WrongCount { found: 1000, named: 999 }));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn every_flipped_bit_and_every_cut_is_refused(chunk in 0..=SUB_MAPS, at in any::<usize>(), bit in 0..8_u32) {
            let chunks: Vec<_> = ledger_of(600).checkpoint().chunks().collect();
            let at = at % chunks[chunk].len();
            let mut damaged = chunks.clone();
            damaged[chunk][at] ^= 1_u8 << bit;
            prop_assert!(load(&damaged).is_err());
            damaged = chunks;
            damaged[chunk].truncate(at);
            prop_assert!(load(&damaged).is_err());
        }
    }
}
