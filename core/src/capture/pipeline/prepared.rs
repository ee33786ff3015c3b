//! Holds XA transactions between `XA PREPARE` and their commit or rollback. Their rows wait in memory, or in
//! a spill if they are large. They get an SCN and versions only at `XA COMMIT`.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;

use super::effect::{EffectQueue, Spilled};
use super::error::EngineError;
use crate::capture::binlog::assembler::RawTransaction;
use crate::capture::binlog::format::Format;
use crate::capture::binlog::xa::Xid;

/// The maximum number of transactions that may be prepared at once. Servers hold locks and undo logs for each
/// of them.
const PREPARED_MAX: usize = 100_000;

pub(super) struct PreparedTransaction {
    /// Canonical format description event that its rows were written under.
    pub format: Vec<u8>,
    /// The rows before those of `raw`.
    pub spilled: Option<Spilled>,
    pub raw: RawTransaction,
}

/// All prepared transactions that the engine knows.
pub(super) struct PreparedTransactions {
    held: HashMap<Xid, PreparedTransaction>,
    /// The size of the events that are held in memory.
    bytes: usize,
    pub bytes_max: usize,
    /// All prepared transactions are known from the start of this binlog file. If it is `None`, they are
    /// known only from the start of the dump.
    pub known_from: Option<u32>,
}

impl PreparedTransactions {
    pub fn new(bytes_max: usize, known_from: Option<u32>) -> PreparedTransactions {
        PreparedTransactions { held: HashMap::new(), bytes: 0, bytes_max, known_from }
    }

    /// Keeps the rows until the transaction is decided.
    pub fn hold(
        &mut self,
        xid: Xid,
        format: &Format,
        mut spilled: Option<Spilled>,
        mut raw: RawTransaction,
        effects: &mut EffectQueue,
    ) -> Result<(), EngineError> {
        // An XID can be reused after its transaction has ended, so an older entry is obsolete.
        self.forget(&xid, effects);
        if self.held.len() >= PREPARED_MAX {
            return Err(EngineError::TooManyPrepared { most: PREPARED_MAX });
        }
        if self.bytes + raw.events.len() > self.bytes_max {
            effects.spill(&mut spilled, std::mem::take(&mut raw.events));
        }
        // The events are a slice of a larger buffer. Copying them lets that buffer be freed.
        raw.events = Bytes::copy_from_slice(&raw.events);
        self.bytes += raw.events.len();
        self.held.insert(xid, PreparedTransaction { format: format.canonical().to_vec(), spilled, raw });
        Ok(())
    }

    pub fn take(&mut self, xid: &Xid) -> Option<PreparedTransaction> {
        let held = self.held.remove(xid)?;
        self.bytes -= held.raw.events.len();
        Some(held)
    }

    pub fn forget(&mut self, xid: &Xid, effects: &mut EffectQueue) {
        effects.drop_spill(self.take(xid).and_then(|held| held.spilled));
    }

    /// Adds the transactions that a search found, except those that are already known.
    pub fn adopt(&mut self, found: PreparedTransactions, effects: &mut EffectQueue) {
        for (xid, held) in found.held {
            match self.held.entry(xid) {
                Entry::Occupied(_) => effects.drop_spill(held.spilled),
                Entry::Vacant(place) => self.bytes += place.insert(held).raw.events.len(),
            }
        }
        self.known_from = found.known_from;
    }
}
