//! What the merger records in the log itself, and how a new merger recovers its state from that.
//!
//! Each transaction has an ignorable event with the commits that it came from. A checkpoint is such an event in an
//! otherwise empty transaction. Every file begins with one.
//!
//! | offset in the event's body | content |
//! |---|---|
//! | 0 | magic `WFTG` |
//! | 4 | version, 1 |
//! | 5 | 1 for sources, 2 for a checkpoint |
//! | 6 | sources: for each, the member's instance id (4, little-endian) and the SCN (20) |
//! | 6 | checkpoint: the length of the schema state (4, little-endian), that state, and a [`MergeCheckpoint`] as JSON |
//!
//! The schema state is complete in a file's first checkpoint. Later ones have its changes, or nothing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::capture::binlog::event::{self, CHECKSUM_BYTES, EventHeader, EventType};
use crate::capture::pipeline::member::{BarrierRound, XaBranch};
use crate::common::byte_cursor::{Cursor, Malformed};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;

const MAGIC: &[u8] = b"WFTG";
const VERSION: u8 = 1;
const SOURCES: u8 = 1;
const CHECKPOINT: u8 = 2;

/// How far the log has come in one member's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberProgress {
    /// The member's full name.
    pub name: String,
    /// Reading resumes after this SCN.
    pub cursor: Scn,
    /// The last barrier up to the cursor.
    pub round: BarrierRound,
    /// The log has this commit and all before it.
    pub written_to: Scn,
    /// The later commits that the log has.
    pub ahead: BTreeSet<Scn>,
    /// The branches that were prepared up to the cursor, and are neither written nor rolled back.
    pub open: Vec<XaBranch>,
}

/// A schema change for the log, with the session settings that it needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingStatement {
    /// The default schema.
    pub schema: String,
    pub sql: String,
    /// Seconds since 1970.
    pub time_s: u32,
    pub time_zone: Option<String>,
    pub server_collation: Option<u16>,
    /// MySQL's `default_collation_for_utf8mb4`.
    pub utf8mb4_collation: Option<u16>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeCheckpoint {
    pub members: Vec<MemberProgress>,
    /// The statements that directly follow the checkpoint. A statement's event group cannot contain a source event, so
    /// the checkpoint before it records its effect.
    pub statements: Vec<PendingStatement>,
}

impl MergeCheckpoint {
    /// Appends the body of its event.
    pub fn encode(&self, schema: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(MAGIC);
        out.extend([VERSION, CHECKPOINT]);
        out.extend((schema.len() as u32).to_le_bytes());
        out.extend_from_slice(schema);
        serde_json::to_writer(out, self).expect("plain data is always JSON");
    }
}

/// Appends the body of a source event. The first source is the one at its member's cursor.
pub fn encode_sources(sources: impl Iterator<Item = (InstanceId, Scn)>, out: &mut Vec<u8>) {
    out.extend_from_slice(MAGIC);
    out.extend([VERSION, SOURCES]);
    for (member, scn) in sources {
        out.extend(member.0.to_le_bytes());
        out.extend(scn.to_bytes());
    }
}

/// The merger's state at the end of a file.
#[derive(Debug, Clone, Default)]
pub struct RecoveredMerge {
    /// The last checkpoint, with the commits that were written since. Its statements are those that are not written yet.
    pub checkpoint: MergeCheckpoint,
    /// The complete schema state, followed by its changes.
    pub schema: Vec<Vec<u8>>,
}

/// Reads the complete transactions of one file, from its start.
#[derive(Debug, Default)]
pub struct MergeRecovery {
    /// It is `None` until the file's first checkpoint is read.
    state: Option<RecoveredMerge>,
    /// Parallel to the members of the checkpoint.
    ids: Vec<InstanceId>,
    /// The current event group has a source event or a checkpoint, so it is not a statement.
    has_record: bool,
}

impl MergeRecovery {
    /// Accepts the next event, with its checksum.
    ///
    /// # Errors
    /// The event is damaged, or was written by a later release.
    pub fn take_event(&mut self, event: &[u8]) -> Result<(), Malformed> {
        let body = event::body(&event[..event.len().saturating_sub(CHECKSUM_BYTES)]);
        match EventHeader::parse(event)?.kind {
            EventType::Gtid | EventType::MysqlGtid => self.has_record = false,
            EventType::IgnorableLog => self.take_record(body)?,
            EventType::Query if !self.has_record && !body.ends_with(b"\0BEGIN") => {
                let pending = self.state.as_mut().map(|state| &mut state.checkpoint.statements);
                if let Some(pending) = pending.filter(|pending| !pending.is_empty()) {
                    pending.remove(0);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Accepts the body of an ignorable event.
    ///
    /// # Errors
    /// Those of [`take_event`](Self::take_event).
    pub fn take_record(&mut self, body: &[u8]) -> Result<(), Malformed> {
        let Some(body) = body.strip_prefix(MAGIC) else { return Ok(()) };
        let mut cursor = Cursor::new(body, "record of the merger");
        self.has_record = true;
        match (cursor.u8()?, cursor.u8()?) {
            (VERSION, SOURCES) => self.take_sources(cursor),
            (VERSION, CHECKPOINT) => self.take_checkpoint(cursor),
            (version, _) => Err(cursor.invalid(version.into())),
        }
    }

    fn take_checkpoint(&mut self, mut cursor: Cursor<'_>) -> Result<(), Malformed> {
        let schema_bytes = cursor.u32()? as usize;
        let (schema, state) = (cursor.take(schema_bytes)?, self.state.get_or_insert_default());
        state.checkpoint =
            serde_json::from_slice(cursor.rest()).map_err(|error| cursor.invalid(error.column() as u64))?;
        state.schema.extend((!schema.is_empty()).then(|| schema.to_vec()));
        self.ids = state.checkpoint.members.iter().map(|member| InstanceId::of(&member.name)).collect();
        Ok(())
    }

    fn take_sources(&mut self, mut cursor: Cursor<'_>) -> Result<(), Malformed> {
        let mut is_first = true;
        while !cursor.is_empty() {
            let (id, scn) = (InstanceId(cursor.u32()?), Scn::from_bytes(&cursor.array()?));
            let index = self.ids.iter().position(|known| *known == id);
            let (state, index) = self.state.as_mut().zip(index).ok_or(cursor.invalid(id.0.into()))?;
            let member = &mut state.checkpoint.members[index];
            if std::mem::take(&mut is_first) {
                member.written_to = scn;
                while member.ahead.first().is_some_and(|first| *first <= scn) {
                    member.ahead.pop_first();
                }
            } else {
                member.ahead.insert(scn);
            }
        }
        Ok(())
    }

    /// Returns `None` if the file ends before its first checkpoint. The file before it then has the state.
    pub fn finish(self) -> Option<RecoveredMerge> {
        self.state
    }
}
