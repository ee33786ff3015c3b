//! Stores what a follower receives from the serving node. Frames go into the event buffer first, and the
//! ledger is then updated from the buffer's complete transactions.

use std::sync::Arc;

use weft_core::capture::binlog::log_file::LogFiles;
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame;
use weft_core::capture::stamp;
use weft_core::common::catalog::CatalogEntry;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Transaction};
use weft_core::transport::channel::recovery::WatermarkRecord;
use weft_core::transport::link::follow::{FollowedPosition, FollowerHistory};

use crate::binlog::args::{CapturePosition, ReplicatorArgs};
use crate::binlog::error::CaptureError;
use crate::binlog::replace_history::{HistoryCopy, add_entries, keep_stamps};
use crate::binlog::restore::{RestoreOutcome, restore_ledger};
use crate::binlog::status::clock_skew_us;
use crate::ports::{FrameReader, WatermarkStore};

/// The task yields to the other tasks of its thread after this many frames of a large transaction.
const FRAMES_PER_TURN: u32 = 16;
/// How many of the ledger's sub-maps are swept each time the serving node reports its position.
const SWEPT: usize = 8;

/// A follower's event buffer and ledger of one instance.
pub(super) struct FollowerStore {
    args: Arc<ReplicatorArgs>,
    /// Reads the frames that are not in the ledger yet. It is `None` if the buffer was empty when it was
    /// opened.
    reader: Option<Box<dyn FrameReader>>,
}

impl FollowerStore {
    /// Restores the ledger, and returns a description of the stored history for the serving node.
    pub async fn open(
        args: &Arc<ReplicatorArgs>,
    ) -> Result<(FollowerStore, Option<FollowerHistory>), CaptureError> {
        let this = args.clone();
        let held = args.ledger.blocking(move || open(&this)).await??;
        let reader = match held {
            Some(FollowerHistory { scn, .. }) => Some(args.buffer.reader(scn)?),
            None => None,
        };
        Ok((FollowerStore { args: args.clone(), reader }, held))
    }

    /// Opens a history that cannot be continued. It stays on disk until the serving node has sent a complete
    /// replacement.
    pub fn is_unusable(args: &Arc<ReplicatorArgs>) -> FollowerStore {
        FollowerStore { args: args.clone(), reader: None }
    }

    /// Appends the next frame from the serving node.
    pub async fn frame(&mut self, frame: &[u8]) -> Result<(), CaptureError> {
        self.args.buffer.append_frame(frame)?;
        let prefix = frame::peek(frame)
            .map_err(|cause| CaptureError::damaged("a transaction from the serving node", cause))?;
        if prefix.completes().is_some() { self.take_in().await } else { Ok(()) }
    }

    pub fn catalog(&self, entries: Vec<CatalogEntry>) -> Result<(), CaptureError> {
        add_entries(&self.args, entries)
    }

    pub fn stamps(&self, stamps: &[(Scn, Micros)]) -> Result<(), CaptureError> {
        keep_stamps(&self.args, stamps)
    }

    /// Brings the ledger up to the end of the event buffer.
    async fn take_in(&mut self) -> Result<(), CaptureError> {
        self.args.buffer.publish()?;
        let reader = match &mut self.reader {
            Some(reader) => reader,
            None => self.reader.insert(self.args.buffer.reader(self.args.ledger.read().scn())?),
        };
        let mut turn = 0;
        while let Some(frame) = reader.next()? {
            let transaction = frame::decode(&frame)?;
            self.args.ledger.write(|ledger| stamp::record_captured(&transaction, ledger));
            self.args.reached.update(|reached| reached.pass(&transaction));
            note_heartbeat(&self.args, &transaction);
            turn += 1;
            if turn % FRAMES_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
        tell_readers(&self.args);
        Ok(())
    }

    /// Saves the list of binlog files that the serving node captured last.
    pub async fn files(&mut self, files: LogFiles) -> Result<(), CaptureError> {
        let store = self.args.store.clone();
        Ok(self.args.ledger.blocking(move || store.save_log_files(&files)).await??)
    }

    /// Saves the watermarks of directions into the instance, which the serving node has sent.
    pub async fn save_watermarks(
        &mut self,
        records: Vec<WatermarkRecord>,
        store: &Arc<dyn WatermarkStore>,
    ) -> Result<(), CaptureError> {
        if !records.is_empty() {
            let store = store.clone();
            let save = move || {
                for (direction, stored) in records.into_iter().map(WatermarkRecord::into_stored) {
                    store.save(&direction, stored);
                }
            };
            self.args.ledger.blocking(save).await?;
        }
        Ok(())
    }

    /// Handles the serving node's periodic report of its position.
    pub async fn handle_position(
        &mut self,
        standing: FollowedPosition,
        watermarks: &Arc<dyn WatermarkStore>,
    ) -> Result<(), CaptureError> {
        let FollowedPosition { scn, gtids, server_id, file, horizon, stop_reason, legacy_watermarks, .. } =
            standing;
        self.save_watermarks(legacy_watermarks.into_iter().map(WatermarkRecord::from).collect(), watermarks)
            .await?;
        let args = &self.args;
        if let Some(gtids) = gtids
            && args.buffer.newest() == Some(scn)
        {
            let gtids = gtids
                .parse()
                .map_err(|error| CaptureError::damaged("the serving node's GTID position", error))?;
            args.reached.update(|reached| *reached = CapturePosition { scn, gtids });
        }
        args.ledger.write(|ledger| {
            ledger.follow_horizon(horizon, args.conflict_window.as_micros() as u64);
            for _ in 0..SWEPT {
                ledger.sweep();
            }
        });
        let gtid = args.reached.get().gtids.to_string();
        let stop_reason = stop_reason.map(|line| Reason::from_tagged(&line, StopCode::Other));
        args.status_cell.update(|status| {
            (status.running, status.reason, status.fails_here) = (true, stop_reason.clone(), false);
            (status.stop_reason, status.lacks_history) = (stop_reason, false);
            status.scn = args.buffer.newest();
            (status.server_id, status.file, status.gtid) = (server_id, file, gtid);
        });
        Ok(())
    }

    /// Records that the serving node has a different history. The stored one is used only if this node must
    /// take over before the new copy is complete, and no other node has more.
    pub fn is_superseded(&self) {
        let reason = Some(StopCode::NodeNotReady.because(
            "this node is replacing its history with a new copy. Another node of the site serves the \
             instance",
        ));
        self.args.status_cell.update(|status| {
            (status.running, status.is_superseded) = (false, true);
            (status.reason, status.stop_reason) = (reason.clone(), reason);
        });
    }

    /// Replaces the stored history with a complete copy.
    pub async fn replace_by(&mut self, copy: HistoryCopy) -> Result<(), CaptureError> {
        self.reader = None;
        let args = self.args.clone();
        self.args.ledger.blocking(move || copy.replace(&args)).await??;
        self.args.status_cell.update(|status| status.is_superseded = false);
        tell_readers(&self.args);
        Ok(())
    }
}

fn open(args: &ReplicatorArgs) -> Result<Option<FollowerHistory>, CaptureError> {
    if let RestoreOutcome::Lacking { .. } = restore_ledger(args)? {
        tracing::warn!(
            instance = args.instance,
            "this node has lost its row versions, and copies them from the serving node"
        );
        return Ok(None);
    }
    let Some(scn) = args.buffer.newest() else {
        // Nothing was captured, so the serving node's catalog may differ from this one.
        if !args.buffer.catalog().is_empty() {
            args.buffer.clear()?;
        }
        return Ok(None);
    };
    let catalog = args.buffer.catalog();
    let digest = HistoryDigest::of_catalog(catalog.iter().map(AsRef::as_ref));
    let frames = args.buffer.digest(scn);
    Ok(frames.map(|frames| FollowerHistory { scn, frames, entries: catalog.len() as u32, catalog: digest }))
}

fn note_heartbeat(args: &ReplicatorArgs, transaction: &Transaction) {
    if let Body::Heartbeat { written } = transaction.header.body {
        let read = args.clock.now();
        let skew_us = clock_skew_us(written, transaction.header.commit_time);
        args.status_cell.update(|status| {
            (status.heartbeat, status.clock_skew_us) = (Some((written, read)), skew_us);
        });
    }
}

fn tell_readers(args: &ReplicatorArgs) {
    if let Some(newest) = args.buffer.newest() {
        args.newest.send_if_modified(|current| std::mem::replace(current, newest) != newest);
    }
}
