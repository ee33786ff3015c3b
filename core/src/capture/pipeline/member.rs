//! A note in the frames of a member of a [global binlog](crate::outputs::global), with what the merger must know besides
//! the rows: barriers, the steps of XA transactions, and whether the log omits the transaction.
//!
//! The note is an ignorable event after the server's own events, so the frame format is unchanged. All other readers
//! find rows by their spans, and see a barrier or an `XA PREPARE` as a transaction without rows.
//!
//! | offset | content |
//! |---|---|
//! | 0 | an event header of the type `IgnorableLog` |
//! | 19 | magic `WFTM` |
//! | 23 | version, 1 |
//! | 24 | 1 if the transaction is omitted, else 0 |
//! | 25 | 0 nothing more, 1 barrier, 2 `XA PREPARE`, 3 `XA COMMIT`, 4 `XA ROLLBACK` |
//! | 26 | of a barrier: the global instance's id (4) and the round (8) |
//! | 26 | of XA: the hash of the branch qualifier (8), the format (4), and the global transaction id, to the end |
//!
//! Numbers are little-endian.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use crate::capture::binlog::event::{self, EventHeader, EventType, HEADER_BYTES, set_event_size};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::image::Values;
use crate::capture::binlog::rows::RowsEvent;
use crate::capture::binlog::table_map::{ColumnShape, TableMap, TableShape};
use crate::capture::binlog::value::Value;
use crate::capture::binlog::xa::Xid;
use crate::common::byte_cursor::{Cursor, Malformed};
use crate::common::instance::InstanceId;

const MAGIC_AND_VERSION: &[u8] = b"WFTM\x01";
/// Where the names begin in the body of a table map event.
const NAMES_AT: usize = 8;
const BARRIER_NAMES: &[u8] = b"\x04weft\0\x07barrier\0";
const OMIT_NAMES: &[u8] = b"\x04weft\0\x04omit\0";
const BARRIER_COLUMNS: [&str; 3] = ["name", "round", "term"];

/// The number of a round of barriers. Rounds are counted from 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BarrierRound(pub u64);

impl BarrierRound {
    #[must_use]
    pub const fn next(self) -> BarrierRound {
        BarrierRound(self.0.saturating_add(1))
    }

    #[must_use]
    pub const fn previous(self) -> BarrierRound {
        BarrierRound(self.0.saturating_sub(1))
    }
}

/// What all branches of an XA transaction have in common: the format in 4 bytes, then the global transaction id.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct GlobalXid(SmallVec<[u8; 32]>);

impl From<GlobalXid> for String {
    fn from(xid: GlobalXid) -> String {
        hex::encode(xid.0)
    }
}

impl TryFrom<String> for GlobalXid {
    type Error = hex::FromHexError;

    fn try_from(text: String) -> Result<GlobalXid, hex::FromHexError> {
        hex::decode(text).map(|bytes| GlobalXid(bytes.into()))
    }
}

/// As an SQL literal. The format follows unless it is 1, which is the default.
impl fmt::Display for GlobalXid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((format, global)) = self.0.split_first_chunk::<4>() else { return Ok(()) };
        match global.iter().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'\'' | b'\\')) {
            true => write!(f, "'{}'", String::from_utf8_lossy(global))?,
            false => write!(f, "X'{}'", hex::encode(global))?,
        }
        match u32::from_le_bytes(*format) {
            1 => Ok(()),
            format => write!(f, " (format {format})"),
        }
    }
}

/// One branch of an XA transaction. A member can have several.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct XaBranch {
    pub xid: GlobalXid,
    /// A hash of the branch qualifier.
    pub qualifier: u64,
}

impl XaBranch {
    pub fn of(xid: &Xid) -> XaBranch {
        let (format, global, branch) = xid.parts();
        let bytes = format.to_le_bytes().into_iter().chain(global.iter().copied());
        XaBranch { xid: GlobalXid(bytes.collect()), qualifier: xxh3_64(branch) }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum MemberEvent {
    /// An ordinary transaction.
    #[default]
    Local,
    /// A barrier of the global instance with this id.
    Barrier(InstanceId, BarrierRound),
    Prepare(XaBranch),
    Commit(XaBranch),
    Rollback(XaBranch),
}

/// A frame without a note has the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberNote {
    pub event: MemberEvent,
    /// The transaction wrote to `weft.omit`.
    pub is_omitted: bool,
}

impl MemberNote {
    /// The note in the raw bytes of a captured frame.
    ///
    /// # Errors
    /// The note is damaged.
    pub fn of(raw: &[u8]) -> Result<MemberNote, Malformed> {
        let mut ignorable = events(raw).filter(|(kind, _)| *kind == EventType::IgnorableLog);
        let Some(body) = ignorable.find_map(|(_, event)| event::body(event).strip_prefix(MAGIC_AND_VERSION))
        else {
            return Ok(MemberNote::default());
        };
        let mut cursor = Cursor::new(body, "note of a member's transaction");
        let (is_omitted, kind) = (cursor.u8()? != 0, cursor.u8()?);
        let event = match kind {
            0 => MemberEvent::Local,
            1 => MemberEvent::Barrier(InstanceId(cursor.u32()?), BarrierRound(cursor.u64()?)),
            2 => MemberEvent::Prepare(read_branch(&mut cursor)?),
            3 => MemberEvent::Commit(read_branch(&mut cursor)?),
            4 => MemberEvent::Rollback(read_branch(&mut cursor)?),
            other => return Err(cursor.invalid(other.into())),
        };
        Ok(MemberNote { event, is_omitted })
    }

    /// The raw bytes of a frame, followed by this note unless it is the default.
    pub fn after(&self, raw: Bytes) -> Bytes {
        if *self == MemberNote::default() {
            return raw;
        }
        let kind = EventType::IgnorableLog;
        let header = EventHeader { timestamp: 0, kind, server_id: 0, event_size: 0, log_pos: 0, flags: 0 };
        let mut out = Vec::with_capacity(raw.len() + 128);
        out.extend_from_slice(&raw);
        out.extend_from_slice(&header.to_bytes());
        out.extend_from_slice(MAGIC_AND_VERSION);
        out.push(u8::from(self.is_omitted));
        match &self.event {
            MemberEvent::Local => out.push(0),
            MemberEvent::Barrier(instance, round) => {
                out.push(1);
                out.extend(instance.0.to_le_bytes());
                out.extend(round.0.to_le_bytes());
            }
            MemberEvent::Prepare(branch) => write_branch(2, branch, &mut out),
            MemberEvent::Commit(branch) => write_branch(3, branch, &mut out),
            MemberEvent::Rollback(branch) => write_branch(4, branch, &mut out),
        }
        set_event_size(&mut out[raw.len()..]);
        out.into()
    }

    /// Adds what these canonical events write to `weft.barrier` and `weft.omit`.
    pub(super) fn scan(&mut self, raw: &[u8], format: &Format) {
        let mut barrier_map = None;
        for (kind, event) in events(raw) {
            if kind == EventType::TableMap {
                let names = event::body(event).get(NAMES_AT..).unwrap_or_default();
                self.is_omitted |= names.starts_with(OMIT_NAMES);
                barrier_map = names.starts_with(BARRIER_NAMES).then_some(event);
            } else if self.event == MemberEvent::Local
                && let Some(barrier) = barrier_map.and_then(|map| barrier(map, event, format))
            {
                self.event = barrier;
            }
        }
    }
}

fn read_branch(cursor: &mut Cursor<'_>) -> Result<XaBranch, Malformed> {
    let qualifier = cursor.u64()?;
    Ok(XaBranch { xid: GlobalXid(SmallVec::from_slice(cursor.rest())), qualifier })
}

fn write_branch(kind: u8, branch: &XaBranch, out: &mut Vec<u8>) {
    out.push(kind);
    out.extend(branch.qualifier.to_le_bytes());
    out.extend_from_slice(&branch.xid.0);
}

fn events(mut raw: &[u8]) -> impl Iterator<Item = (EventType, &[u8])> {
    std::iter::from_fn(move || {
        let header = EventHeader::parse(raw).ok()?;
        let (event, rest) = raw.split_at_checked((header.event_size as usize).max(HEADER_BYTES))?;
        raw = rest;
        Some((header.kind, event))
    })
}

/// The barrier that a rows event of `weft.barrier` writes. The binlog need not have the names of the columns.
fn barrier(map: &[u8], event: &[u8], format: &Format) -> Option<MemberEvent> {
    let columns = BARRIER_COLUMNS.map(|name| ColumnShape { name: name.to_owned(), ..ColumnShape::default() });
    let shape = TableShape { columns: columns.into(), ..TableShape::default() };
    let table = TableMap::parse(map, format).ok()?.to_table_version(Some(&shape)).ok()?;
    let rows = RowsEvent::parse(event, format).ok()?;
    let image = rows.images(&table.columns).ok()?.next()?.ok()?.after?;
    let mut values = Values::new(&table.columns, &event[image]);
    let Value::Bytes(name) = values.next()?.ok()? else { return None };
    let round = match values.next()?.ok()? {
        Value::UInt(round) => round,
        Value::Int(round) => round.cast_unsigned(),
        _ => return None,
    };
    Some(MemberEvent::Barrier(InstanceId::of(std::str::from_utf8(name).ok()?), BarrierRound(round)))
}

#[cfg(test)]
mod tests {
    use super::super::inexact::{noted_cause, with_note};
    use super::*;
    use crate::common::unverified::DoubtCause;

    fn branch(format: u32, global: &[u8]) -> XaBranch {
        XaBranch::of(&Xid::new(format, global, b"shard 1").expect("it is short"))
    }

    #[test]
    fn a_note_is_read_back_and_does_not_hide_the_note_of_an_inexact_transaction() {
        let events = [
            MemberEvent::Local,
            MemberEvent::Barrier(InstanceId(7), BarrierRound(9)),
            MemberEvent::Prepare(branch(1, b"")),
            MemberEvent::Commit(branch(2, &[0xff; 64])),
            MemberEvent::Rollback(branch(1, b"pay-17")),
        ];
        for (event, is_omitted) in
            events.into_iter().flat_map(|event| [(event.clone(), true), (event, false)])
        {
            let note = MemberNote { event, is_omitted };
            let raw = with_note(&note.after(Bytes::new()), DoubtCause::HiddenWrite);
            assert_eq!((MemberNote::of(&raw), noted_cause(&raw)), (Ok(note), Some(DoubtCause::HiddenWrite)));
        }
    }

    #[test]
    fn an_xid_is_shown_as_an_sql_literal() {
        assert_eq!(branch(1, b"pay-17").xid.to_string(), "'pay-17'");
        assert_eq!(branch(7, b"a'b").xid.to_string(), "X'612762' (format 7)");
    }
}
