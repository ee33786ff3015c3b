//! The settings, ports and shared state of one instance's capture. The replicator, the follower and the
//! readers of the event buffer all share one [`ReplicatorArgs`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use weft_core::capture::binlog::reader_positions::ReaderPositions;
use weft_core::capture::binlog::start_position::StartAt;
use weft_core::capture::buffer::frame;
use weft_core::capture::ledger::checkpoint::Checkpoint;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::transaction::Transaction;
use weft_core::outputs::feed::captured::CapturedFeeds;

use super::error::CaptureError;
use super::ledger::SharedLedger;
use super::status::SourceHealth;
use crate::ports::{CaptureStore, Clock, EventBuffer, Source, StoreError};
use crate::shared_cell::SharedCell;
use crate::trace::source::SourceTrace;
use crate::upgrade::UpgradeGate;

/// The position that capture has reached.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CapturePosition {
    /// Everything up to this SCN is in the event buffer.
    pub scn: Scn,
    /// The GTIDs of the buffer's transactions up to `scn`, and of later ones that produced no frame. It never
    /// contains more.
    pub gtids: GtidPosition,
}

impl CapturePosition {
    /// Advances the position past the buffer's next transaction. A part of a large transaction counts only if
    /// it is the last one.
    pub fn pass(&mut self, transaction: &Transaction) {
        if let Some(scn) = transaction.completes().filter(|scn| *scn > self.scn) {
            self.scn = scn;
            transaction.header.gtid.iter().for_each(|gtid| self.gtids.advance(gtid));
        }
    }

    /// Advances the position past all frames that may have left versions in this ledger image. The ledger
    /// gets a frame's versions before the frame is announced or written to disk.
    ///
    /// # Errors
    /// The frames cannot be written to disk, or cannot be read.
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
pub struct OutgoingChannel {
    pub channel: String,
    /// The configured start position. `None` means now.
    pub start: Option<StartAt>,
}

/// The arguments of a replicator, which its tasks, the follower and the readers share.
pub struct ReplicatorArgs {
    /// The full name of the instance, `site.instance`.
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
    /// The tables whose conflicting rows are merged at this instance.
    pub merges: Vec<TableFilter>,
    /// The channels that read from this instance. Their start positions are stored before capture begins.
    pub outgoing: Vec<OutgoingChannel>,
    /// The interval between heartbeats. `None` turns them off.
    pub heartbeat: Option<Duration>,
    /// Three or more instances replicate both ways, so its stamps must [leave room](weft_core::capture::ledger::compensations::room_mark).
    pub leaves_room: bool,
    /// Decides in which formats data is sent to followers.
    pub upgrade: UpgradeGate,
    pub conflict_window: Duration,
    /// Returns the source time up to which every inbound channel has applied changes. Newer ledger entries
    /// must not expire.
    pub inbound_time: Arc<dyn Fn() -> Micros + Send + Sync>,
    pub checkpoint_interval: Duration,
    /// An open transaction larger than this goes to disk, in bytes.
    pub spill_bytes: usize,
    /// The SCN of the newest frame. Readers watch it to learn about new frames.
    pub newest: watch::Sender<Scn>,
    pub reached: SharedCell<CapturePosition>,
    /// The stored start of each outgoing channel, or the reason why the channel cannot start there.
    pub starts: SharedCell<HashMap<String, Result<Scn, Reason>>>,
    /// The positions at which other nodes have started to pull.
    pub readers: watch::Sender<ReaderPositions>,
    pub status_cell: SharedCell<SourceHealth>,
    pub trace: SourceTrace,
}

impl ReplicatorArgs {
    /// An upper bound for the version time of all captured changes, unless a clock was ahead.
    pub(super) fn versions_to(&self) -> Micros {
        let heartbeat = self.ledger.read().heartbeat().unwrap_or_else(|| self.clock.now());
        // No heartbeat follows the changes that were written while no node was running.
        let recorded = self.ledger.newest_time().min(self.clock.now());
        heartbeat.max(recorded).max(self.status_cell.get().raised_stamp)
    }

    /// Records on disk that the server of this epoch has lost transactions that were captured from it.
    pub(super) fn remember_loss(&self, epoch: u32) -> Result<(), StoreError> {
        let mut files = self.store.log_files()?;
        files.lose(epoch);
        self.store.save_log_files(&files)
    }

    /// The SCN that covers everything captured so far.
    pub fn tip(&self) -> Scn {
        self.buffer.newest().unwrap_or_else(|| self.reached.get().scn)
    }
}
