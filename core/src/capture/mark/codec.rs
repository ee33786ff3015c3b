//! Encodes and decodes the column `weft.mark.body`, which holds a direction's position and the versions of
//! the rows that it applies.
//!
//! A mark is written in the lowest format that has a part for all its contents. Varints are unsigned LEB128
//! of at most ten bytes.
//!
//! | part | formats | content |
//! |---|---|---|
//! | byte 0 | all | the format version: 3, 4 or 5 |
//! | bytes 1..5 | all | source instance, `u32` little-endian |
//! | from 5 | all | watermark (*SCN* after [`Scn::ZERO`]), then its time (varint, microseconds) |
//! | runs | all | varint count; each: `first` (*SCN* after the bound before it), `last` (*SCN* after `first`); or short |
//! | named | all | varint count of groups; each: *version*, varint count, keys of 16 bytes big-endian. For groups without keys, see `legacy` |
//! | evictions | all | varint count; each: key (16 bytes), *version*, varint length of events, the events |
//! | carried | 4 and 5 | varint count; each as an eviction |
//! | notes | 5 | varint count of groups; each: *version*, the [note](crate::common::transaction::note), varint count, keys |
//! | requests | 5 | as the carried rows |
//! | GTIDs | 5 | varint length, then the bytes that `applied_gtids` describes |
//!
//! An *SCN* is stored relative to the one before it. A tag byte identifies the first field that differs. That
//! field's increase and the values of the later fields follow as varints.
//!
//! | tag | follows |
//! |---|---|
//! | 0 | the values of epoch, log_index, log_pos and row |
//! | 1 | the increase of log_index, then log_pos and row |
//! | 2 | the increase of log_pos, then row |
//! | 3 | the increase of row |
//! | 4 | nothing, because the SCNs are equal |
//!
//! A *short* run is one whole transaction that closely follows the previous bound in the same file. It takes
//! two bytes, big-endian: the increase of log_pos plus [`SHORT`]. When shards share a backlog of many tables,
//! nearly all runs are short.
//!
//! A *version* is a varint time in microseconds, below [`TIME_MAX`]; the origin as `u32` little-endian; and
//! one byte that is 1 if the row was removed, or else 0.

mod applied_gtids;
mod legacy;

use super::gtids::AppliedGtids;
use super::{Carried, Eviction, Mark, NamedKeys, NotedKeys, ScnRange};
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::note::RowNote;
use crate::common::version::Version;

/// First byte of the newest marks that this release writes and reads.
pub const FORMAT: u8 = 5;
/// First byte of marks that carry rows, but have no GTIDs, notes or requests.
const FORMAT_CARRYING: u8 = 4;
/// First byte of marks that carry nothing.
const FORMAT_BARE: u8 = 3;
/// The first two bytes of a short run are at least this value, and those of an SCN are less.
const SHORT: u16 = 8 << 8;
/// Times at or above this (in the year 148,108) are refused, so that a damaged mark cannot push the
/// stamps of a site to the end of time.
pub const TIME_MAX: Micros = Micros(1 << 62);

/// Bytes that a key takes.
const KEY_BYTES: usize = 16;
/// The smallest version: one byte of time, four of origin, one of `removed`.
const VERSION_BYTES_MIN: usize = 6;

/// Why a mark's body cannot be read. None of them is worth a retry: the row is damaged, or a newer
/// release wrote it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MarkError {
    #[error(
        "the mark has format version {0}, but this release of Weft reads only up to version {FORMAT}; \
         upgrade this node"
    )]
    UnknownFormat(u8),
    #[error("the mark is truncated in its {0}")]
    CutShort(&'static str),
    #[error("the mark has {0} extra bytes at its end")]
    TrailingBytes(usize),
    #[error("the mark has an out-of-range number in its {0}")]
    OutOfRange(&'static str),
}

impl Mark {
    /// The bytes of the body. A node that may run beside older ones calls [`Mark::encode_for`] if the mark can have GTIDs.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_with(&self.gtids.encode(), &[])
    }

    fn has_notes(&self) -> bool {
        !self.notes.is_empty() || !self.requests.is_empty()
    }

    /// `gtids` go into their own part, and `empty_groups` before the groups of named keys.
    fn encode_with(&self, gtids: &[u8], empty_groups: &[Version]) -> Vec<u8> {
        let keys: usize = self.named.iter().map(|named| named.keys.len()).sum();
        let evicted = self.evictions.iter().map(|eviction| &eviction.events);
        let events = evicted.chain(self.carried.iter().map(|carried| &carried.events));
        let events: usize = events.map(|events| events.len() + 40).sum();
        let mut out =
            Vec::with_capacity(128 + self.runs.len() * 8 + self.named.len() * 16 + keys * 16 + events);
        let format = match (gtids.is_empty() && !self.has_notes(), self.carried.is_empty()) {
            (false, _) => FORMAT,
            (true, false) => FORMAT_CARRYING,
            (true, true) => FORMAT_BARE,
        };
        out.push(format);
        out.extend_from_slice(&self.source.0.to_le_bytes());
        put_scn(&mut out, Scn::ZERO, self.watermark);
        put_varint(&mut out, self.watermark_time.0);
        put_varint(&mut out, self.runs.len() as u64);
        let mut before = self.watermark;
        for run in &self.runs {
            match short(before, run) {
                Some(bytes) => out.extend_from_slice(&bytes),
                None => {
                    put_scn(&mut out, before, run.first);
                    put_scn(&mut out, run.first, run.last);
                }
            }
            before = run.last;
        }
        let named = self.named.iter().filter(|named| !named.keys.is_empty());
        put_varint(&mut out, (empty_groups.len() + named.clone().count()) as u64);
        for version in empty_groups {
            put_version(&mut out, *version);
            put_varint(&mut out, 0);
        }
        for named in named {
            put_version(&mut out, named.version);
            put_keys(&mut out, &named.keys);
        }
        put_varint(&mut out, self.evictions.len() as u64);
        for eviction in &self.evictions {
            put_events(&mut out, eviction.key, eviction.version, &eviction.events);
        }
        if format != FORMAT_BARE {
            put_carried(&mut out, &self.carried);
        }
        if format == FORMAT {
            put_varint(&mut out, self.notes.len() as u64);
            for noted in &self.notes {
                put_version(&mut out, noted.version);
                noted.note.write(&mut out);
                put_keys(&mut out, &noted.keys);
            }
            put_carried(&mut out, &self.requests);
            put_varint(&mut out, gtids.len() as u64);
            out.extend_from_slice(gtids);
        }
        out
    }

    /// Reads a body. Memory taken is at most a small multiple of `bytes`.
    ///
    /// # Errors
    /// Every damage that can be seen; see [`MarkError`].
    pub fn decode(bytes: &[u8]) -> Result<Mark, MarkError> {
        let mut input = Input { bytes };
        let format = input.byte("format")?;
        if !(FORMAT_BARE..=FORMAT).contains(&format) {
            return Err(MarkError::UnknownFormat(format));
        }
        let source = InstanceId(input.u32("source")?);
        let watermark = input.scn(Scn::ZERO, "watermark")?;
        let watermark_time = input.time("watermark")?;
        let runs = input.runs(watermark)?;
        let mut named = input.named()?;
        let mut gtids = legacy::take_gtids(&mut named)?;
        let evictions =
            input.events("evictions", |key, version, events| Eviction { key, version, events })?;
        let carried = if format >= FORMAT_CARRYING {
            input.events("carried rows", |key, version, events| Carried { key, version, events })?
        } else {
            Vec::new()
        };
        let (mut notes, mut requests) = (Vec::new(), Vec::new());
        if format == FORMAT {
            notes = input.notes()?;
            requests = input.events("requests", |key, version, events| Carried { key, version, events })?;
            let len = input.count(1, "GTIDs")?;
            gtids = AppliedGtids::decode(input.take(len, "GTIDs")?)?;
        }
        if !input.bytes.is_empty() {
            return Err(MarkError::TrailingBytes(input.bytes.len()));
        }
        Ok(Mark {
            source,
            watermark,
            watermark_time,
            runs,
            gtids,
            named,
            evictions,
            carried,
            notes,
            requests,
        })
    }
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn put_version(out: &mut Vec<u8>, version: Version) {
    put_varint(out, version.time.0);
    out.extend_from_slice(&version.origin.0.to_le_bytes());
    out.push(u8::from(version.removed));
}

fn put_keys(out: &mut Vec<u8>, keys: &[KeyHash]) {
    put_varint(out, keys.len() as u64);
    for key in keys {
        out.extend_from_slice(&key.0.to_be_bytes());
    }
}

fn put_carried(out: &mut Vec<u8>, all: &[Carried]) {
    put_varint(out, all.len() as u64);
    for carried in all {
        put_events(out, carried.key, carried.version, &carried.events);
    }
}

fn put_events(out: &mut Vec<u8>, key: KeyHash, version: Version, events: &[u8]) {
    out.extend_from_slice(&key.0.to_be_bytes());
    put_version(out, version);
    put_varint(out, events.len() as u64);
    out.extend_from_slice(events);
}

/// The run as a short one, if it can be.
fn short(before: Scn, run: &ScnRange) -> Option<[u8; 2]> {
    let ScnRange { first, last } = *run;
    let is_near = (first.epoch, first.log_index) == (before.epoch, before.log_index);
    let growth =
        first.log_pos.checked_sub(before.log_pos).filter(|_| is_near && first.row == 0 && first == last)?;
    u16::try_from(growth).ok()?.checked_add(SHORT).map(u16::to_be_bytes)
}

fn put_scn(out: &mut Vec<u8>, before: Scn, scn: Scn) {
    let fields = |scn: Scn| [u64::from(scn.epoch), u64::from(scn.log_index), scn.log_pos, u64::from(scn.row)];
    let (old, new) = (fields(before), fields(scn));
    let differs = (0..4).find(|&i| old[i] != new[i]).unwrap_or(4);
    // A field that decreased cannot be stored as an increase, so the whole SCN is written with tag 0.
    let tag = if differs < 4 && new[differs] < old[differs] { 0 } else { differs };
    out.push(tag as u8);
    for i in tag..4 {
        let growth = if i == tag && tag > 0 { new[i] - old[i] } else { new[i] };
        put_varint(out, growth);
    }
}

/// What is left to read.
struct Input<'a> {
    bytes: &'a [u8],
}

impl<'a> Input<'a> {
    fn take(&mut self, len: usize, what: &'static str) -> Result<&'a [u8], MarkError> {
        let (taken, rest) = self.bytes.split_at_checked(len).ok_or(MarkError::CutShort(what))?;
        self.bytes = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], MarkError> {
        let (taken, rest) = self.bytes.split_first_chunk::<N>().ok_or(MarkError::CutShort(what))?;
        self.bytes = rest;
        Ok(*taken)
    }

    fn byte(&mut self, what: &'static str) -> Result<u8, MarkError> {
        Ok(self.array::<1>(what)?[0])
    }

    fn u32(&mut self, what: &'static str) -> Result<u32, MarkError> {
        Ok(u32::from_le_bytes(self.array(what)?))
    }

    fn varint(&mut self, what: &'static str) -> Result<u64, MarkError> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte(what)?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return Err(MarkError::OutOfRange(what));
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(MarkError::OutOfRange(what))
    }

    /// Reads a count of items that take at least `bytes_each` bytes. A count that the remaining input cannot
    /// hold is refused, so that it never causes a large allocation.
    fn count(&mut self, bytes_each: usize, what: &'static str) -> Result<usize, MarkError> {
        let count = self.varint(what)?;
        if count > (self.bytes.len() / bytes_each) as u64 {
            return Err(MarkError::CutShort(what));
        }
        Ok(count as usize)
    }

    fn time(&mut self, what: &'static str) -> Result<Micros, MarkError> {
        let time = Micros(self.varint(what)?);
        if time < TIME_MAX { Ok(time) } else { Err(MarkError::OutOfRange(what)) }
    }

    fn version(&mut self, what: &'static str) -> Result<Version, MarkError> {
        let time = self.time(what)?;
        let origin = InstanceId(self.u32(what)?);
        let removed = match self.byte(what)? {
            0 => false,
            1 => true,
            _ => return Err(MarkError::OutOfRange(what)),
        };
        Ok(Version { time, origin, removed })
    }

    fn key(&mut self, what: &'static str) -> Result<KeyHash, MarkError> {
        Ok(KeyHash(u128::from_be_bytes(self.array::<KEY_BYTES>(what)?)))
    }

    fn scn(&mut self, before: Scn, what: &'static str) -> Result<Scn, MarkError> {
        let old =
            [u64::from(before.epoch), u64::from(before.log_index), before.log_pos, u64::from(before.row)];
        let tag = usize::from(self.byte(what)?);
        if tag > 4 {
            return Err(MarkError::OutOfRange(what));
        }
        let mut fields = [0; 4];
        fields[..tag].copy_from_slice(&old[..tag]);
        for i in tag..4 {
            let value = self.varint(what)?;
            let from = if i == tag && tag > 0 { old[i] } else { 0 };
            fields[i] = from.checked_add(value).ok_or(MarkError::OutOfRange(what))?;
        }
        let small = |value: u64| u32::try_from(value).map_err(|_| MarkError::OutOfRange(what));
        let scn = Scn {
            epoch: small(fields[0])?,
            log_index: small(fields[1])?,
            log_pos: fields[2],
            row: small(fields[3])?,
        };
        if scn.epoch > Scn::EPOCH_MAX || scn.log_pos > Scn::LOG_POS_MAX {
            return Err(MarkError::OutOfRange(what));
        }
        Ok(scn)
    }

    /// The one transaction of a run, if a short one comes next.
    fn short(&mut self, before: Scn) -> Result<Option<Scn>, MarkError> {
        let Some((bytes, rest)) = self.bytes.split_first_chunk::<2>() else { return Ok(None) };
        let Some(growth) = u16::from_be_bytes(*bytes).checked_sub(SHORT) else { return Ok(None) };
        self.bytes = rest;
        let log_pos = before.log_pos + u64::from(growth);
        if log_pos > Scn::LOG_POS_MAX {
            return Err(MarkError::OutOfRange("runs"));
        }
        Ok(Some(Scn { log_pos, row: 0, ..before }))
    }

    fn runs(&mut self, watermark: Scn) -> Result<Vec<ScnRange>, MarkError> {
        let count = self.count(2, "runs")?;
        let mut runs = Vec::with_capacity(count);
        let mut before = watermark;
        for _ in 0..count {
            let (first, last) = match self.short(before)? {
                Some(transaction) => (transaction, transaction),
                None => {
                    let first = self.scn(before, "runs")?;
                    (first, self.scn(first, "runs")?)
                }
            };
            if last < first {
                return Err(MarkError::OutOfRange("runs"));
            }
            runs.push(ScnRange { first, last });
            before = last;
        }
        Ok(runs)
    }

    fn named(&mut self) -> Result<Vec<NamedKeys>, MarkError> {
        let groups = self.count(VERSION_BYTES_MIN + 1, "named keys")?;
        let mut named = Vec::with_capacity(groups);
        for _ in 0..groups {
            let version = self.version("named keys")?;
            named.push(NamedKeys { version, keys: self.keys("named keys")? });
        }
        Ok(named)
    }

    fn notes(&mut self) -> Result<Vec<NotedKeys>, MarkError> {
        let groups = self.count(VERSION_BYTES_MIN + 2, "notes")?;
        let noted = |_| {
            let version = self.version("notes")?;
            let note = RowNote::read(&mut self.bytes).ok_or(MarkError::OutOfRange("notes"))?;
            Ok(NotedKeys { version, note, keys: self.keys("notes")? })
        };
        (0..groups).map(noted).collect()
    }

    fn keys(&mut self, what: &'static str) -> Result<Vec<KeyHash>, MarkError> {
        let count = self.count(KEY_BYTES, what)?;
        (0..count).map(|_| self.key(what)).collect()
    }

    /// Keys with their versions and events.
    fn events<T>(
        &mut self,
        what: &'static str,
        make: impl Fn(KeyHash, Version, Vec<u8>) -> T,
    ) -> Result<Vec<T>, MarkError> {
        let count = self.count(KEY_BYTES + VERSION_BYTES_MIN + 1, what)?;
        let mut all = Vec::with_capacity(count);
        for _ in 0..count {
            let key = self.key(what)?;
            let version = self.version(what)?;
            let len = self.count(1, what)?;
            all.push(make(key, version, self.take(len, what)?.to_vec()));
        }
        Ok(all)
    }
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
