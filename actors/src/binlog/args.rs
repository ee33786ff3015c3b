//! What a replicator is made with.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use weft_core::binlog::begin::StartAt;
use weft_core::binlog::readers::ReaderPlaces;
use weft_core::buffer::frame;
use weft_core::feed::captured::CapturedFeeds;
use weft_core::gtid::GtidPosition;
use weft_core::instance::InstanceId;
use weft_core::ledger::checkpoint::Checkpoint;
use weft_core::scn::Scn;
use weft_core::stop::Reason;
use weft_core::tables::TableFilter;
use weft_core::time::Micros;
use weft_core::transaction::Transaction;

use super::error::CaptureError;
use super::ledger::SharedLedger;
use super::status::SourceHealth;
use crate::board::Board;
use crate::ports::{CaptureStore, Clock, EventBuffer, Source, StoreError};
use crate::trace::source::SourceTrace;
use crate::upgrade::UpgradeGate;

/// How far capture came.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Reached {
    /// Everything up to here is in the event buffer.
    pub scn: Scn,
    /// What is in the buffer up to `scn`, and what passed since without a frame: never more.
    pub gtids: GtidPosition,
}

impl Reached {
    /// The next transaction of the buffer, or the next part of one, was read.
    pub fn pass(&mut self, transaction: &Transaction) {
        if let Some(scn) = transaction.completes().filter(|scn| *scn > self.scn) {
            self.scn = scn;
            transaction.header.gtid.iter().for_each(|gtid| self.gtids.advance(gtid));
        }
    }

    /// Passes all frames that may have left versions in this image: a ledger has them before anybody is told, and before the disk.
    ///
    /// # Errors
    /// The disk does not take them, or they cannot be read.
    pub(crate) fn cover(&mut self, image: &Checkpoint, buffer: &dyn EventBuffer) -> Result<(), CaptureError> {
        buffer.publish()?;
        let to = image.scn().min(buffer.newest().unwrap_or(Scn::ZERO));
        if self.scn < to {
            let mut reader = buffer.reader(self.scn)?;
            while let Some(frame) = reader.next()? {
                let transaction = frame::decode(&frame)?;
                if transaction.header.scn.transaction() > to {
                    break;
                }
                self.pass(&transaction);
            }
        }
        Ok(())
    }
}

/// A channel that reads from the instance.
#[derive(Debug, Clone, PartialEq)]
pub struct Outgoing {
    pub channel: String,
    /// Where it is told to begin; None: now.
    pub start: Option<StartAt>,
}

/// What a replicator and everything that belongs to it is made with.
pub struct ReplicatorArgs {
    /// Full name, `site.instance`.
    pub instance: String,
    pub id: InstanceId,
    pub source: Source,
    pub buffer: Arc<dyn EventBuffer>,
    pub store: Arc<dyn CaptureStore>,
    pub ledger: Arc<SharedLedger>,
    pub clock: Arc<dyn Clock>,
    /// The tables of all channels from and to this instance.
    pub wanted: Vec<TableFilter>,
    /// The feeds of this instance.
    pub feeds: CapturedFeeds,
    /// Those whose rows it merges.
    pub merges: Vec<TableFilter>,
    /// Channels that read from this instance: their starts are stored before capture begins.
    pub outgoing: Vec<Outgoing>,
    /// None: no heartbeats.
    pub heartbeat: Option<Duration>,
    /// Three or more instances replicate both ways, so its stamps must [leave room](weft_core::ledger::answers::room_mark).
    pub leaves_room: bool,
    /// Decides the formats of what followers are sent.
    pub upgrade: UpgradeGate,
    pub conflict_window: Duration,
    /// Source time up to which every inbound channel has applied: younger entries stay.
    pub inbound_time: Arc<dyn Fn() -> Micros + Send + Sync>,
    pub checkpoint_interval: Duration,
    /// An open transaction larger than this goes to disk, in bytes.
    pub spill_bytes: usize,
    /// Raised after each frame.
    pub newest: watch::Sender<Scn>,
    pub reached: Board<Reached>,
    /// Where each outgoing channel begins, once it is stored; or why it cannot begin there.
    pub starts: Board<HashMap<String, Result<Scn, Reason>>>,
    /// Where pulls began.
    pub readers: watch::Sender<ReaderPlaces>,
    pub board: Board<SourceHealth>,
    pub trace: SourceTrace,
}

impl ReplicatorArgs {
    /// No change that was captured of the instance has a later time, unless a clock was ahead.
    pub(super) fn versions_to(&self) -> Micros {
        let heartbeat = self.ledger.read().heartbeat().unwrap_or_else(|| self.clock.now());
        // What was written while no node ran has no heartbeat behind it.
        let recorded = self.ledger.newest_time().min(self.clock.now());
        heartbeat.max(recorded).max(self.board.get().raised_stamp)
    }

    /// The server of this epoch lacks what was captured of it.
    pub(super) fn remember_loss(&self, epoch: u32) -> Result<(), StoreError> {
        let mut files = self.store.log_files()?;
        files.lose(epoch);
        self.store.save_log_files(&files)
    }

    /// The SCN that holds all that was captured.
    pub fn tip(&self) -> Scn {
        self.buffer.newest().unwrap_or_else(|| self.reached.get().scn)
    }
}
