//! The interface between the capture engine and its caller: the effects that the caller must carry out, and
//! the shared state that the engine uses.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;

use crate::capture::binlog::log_file::LogFiles;
use crate::capture::binlog::programs::ProgramEntry;
use crate::capture::binlog::xa::Xid;
use crate::capture::ledger::Ledger;
use crate::capture::stamp::{ClockRequest, MarkIdentity};
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::Transaction;
use crate::common::unverified::Doubt;

/// The state that the engine shares with the rest of the node. The engine locks the ledger only while it
/// assigns versions, because shards have to wait for that lock.
pub trait CaptureMemory {
    fn ledger(&self) -> impl Deref<Target = Ledger>;
    fn ledger_mut(&self) -> impl DerefMut<Target = Ledger>;
    /// All entries, in the order of their ids.
    fn catalog(&self) -> Vec<Arc<CatalogEntry>>;
}

/// An action for the caller. If a variant's comment names a method of
/// [`CaptureEngine`](super::CaptureEngine), the caller passes the reply to that method.
#[derive(Debug, PartialEq)]
pub enum CaptureEffect {
    /// Store or send this frame. A transaction counts as captured only after its last frame.
    Frame(Transaction),
    /// Record that the time in the transaction's versions is not its commit time. This must be stored before
    /// the frames.
    RecordStamp {
        scn: Scn,
        time: Micros,
        /// Whether the time was adjusted. If not, it is the time of the transaction's last write.
        bumped: bool,
    },
    /// The commit time was too far ahead of the heartbeats, by `jump_us`, and was capped.
    ClockJumped {
        scn: Scn,
        jump_us: u64,
    },
    /// The frames that follow may not match what the server did. Mark the tables as unverified first.
    MarkUnverified(Doubt),
    /// A mark was read in the binlog. Notify the directions that wait for their probe.
    MarkSeen(MarkIdentity),
    /// Store the list of binlog files, before any frame of the newest file.
    SaveLogFiles(LogFiles),
    /// Add the item to the catalog under the next free id, and reply with `cataloged`.
    AddToCatalog {
        began: Scn,
        what: CatalogItem,
    },
    /// Read the table's current definition from the server, and reply with `described`.
    Describe(TableName),
    /// Ask the server which stored programs this entry point runs, and reply with `programs_are`.
    AskPrograms(ProgramEntry),
    /// Ask the instance for its clock, and reply with `clock_was`.
    AskClock(ClockRequest),
    /// Append the chunk to a spill. The first chunk creates the spill.
    Spill {
        spill: SpillId,
        chunk: Bytes,
    },
    /// Read a chunk back, and reply with `chunk`. Each pass requests the chunks in order, starting at 0.
    ReadChunk {
        spill: SpillId,
        index: u32,
    },
    DropSpill(SpillId),
    /// Open a second binlog dump at the start of this file, and close any earlier one. If the file is gone,
    /// reply with `purged`.
    OpenSearch {
        xid: Xid,
        file: String,
    },
    /// Read more events from the second dump, and reply with `searched`.
    ReadSearch,
    CloseSearch,
}

/// Identifies a spill, which holds the chunks of a transaction outside memory. An engine never reuses an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SpillId(u64);

/// The chunks of one transaction in a spill: at least one.
#[derive(Debug)]
pub(super) struct Spilled {
    pub id: SpillId,
    pub chunks: u32,
}

/// The effects that the caller has not fetched yet.
#[derive(Debug, Default)]
pub(super) struct EffectQueue {
    effects: VecDeque<CaptureEffect>,
    spills: u64,
}

impl EffectQueue {
    #[inline]
    pub fn push(&mut self, effect: CaptureEffect) {
        self.effects.push_back(effect);
    }

    #[inline]
    pub fn pop(&mut self) -> Option<CaptureEffect> {
        self.effects.pop_front()
    }

    /// Appends a chunk to a transaction's spill.
    pub fn spill(&mut self, spilled: &mut Option<Spilled>, chunk: Bytes) {
        let spilled = spilled.get_or_insert_with(|| {
            self.spills += 1;
            Spilled { id: SpillId(self.spills), chunks: 0 }
        });
        spilled.chunks += 1;
        self.push(CaptureEffect::Spill { spill: spilled.id, chunk });
    }

    #[inline]
    pub fn drop_spill(&mut self, spilled: Option<Spilled>) {
        if let Some(spilled) = spilled {
            self.push(CaptureEffect::DropSpill(spilled.id));
        }
    }
}
