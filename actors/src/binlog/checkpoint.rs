//! Ledger checkpoints: so that a start does not read the whole buffer again.
//!
//! A checkpoint is an exact image of the ledger at an SCN, and how far capture had come by GTID, at that
//! SCN or before: `SCN GTIDs` as text, with the SCN that the GTIDs belong to. It is taken between two
//! transactions, and saved only once every frame that left entries in it is durable, so that no version
//! outlives the transaction that made it.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use weft_core::ledger::Ledger;
use weft_core::ledger::checkpoint::{CheckpointError, Loader};
use weft_core::scn::Scn;

use super::args::{Reached, ReplicatorArgs};
use super::ledger::SharedLedger;
use crate::board::Board;
use crate::offload::offload;
use crate::ports::{CaptureStore, EventBuffer, StoreError};

/// The wait for the end of a transaction that is being recorded.
const AGAIN: Duration = Duration::from_millis(100);

/// What writing checkpoints needs.
#[derive(Clone)]
pub struct Checkpoints {
    pub ledger: Arc<SharedLedger>,
    pub buffer: Arc<dyn EventBuffer>,
    pub store: Arc<dyn CaptureStore>,
    /// Kept by the capture, or by the copy.
    pub reached: Board<Reached>,
}

impl Checkpoints {
    pub fn of(args: &ReplicatorArgs) -> Checkpoints {
        Checkpoints {
            ledger: args.ledger.clone(),
            buffer: args.buffer.clone(),
            store: args.store.clone(),
            reached: args.reached.clone(),
        }
    }

    /// Writes a checkpoint every `interval`, for ever.
    pub async fn keep_writing(self, interval: Duration) {
        let mut written = Scn::ZERO;
        let mut wait = interval;
        loop {
            tokio::time::sleep(wait).await;
            (written, wait) = match self.write_if_behind(written).await {
                Some(scn) => (scn, interval),
                None => (written, interval.min(AGAIN)),
            };
        }
    }

    /// Writes one if the ledger is no longer at `written`, and logs a failure. Gives what is written by then; None: it is no
    /// moment for one.
    pub(super) async fn write_if_behind(&self, written: Scn) -> Option<Scn> {
        if self.ledger.read().scn() != written {
            let this = self.clone();
            match offload(move || this.write()).await {
                Ok(Ok(scn)) => return scn,
                Ok(Err(error)) => tracing::warn!(%error, "the ledger checkpoint was not written"),
                Err(error) => tracing::error!(%error, "writing the ledger checkpoint failed"),
            }
        }
        Some(written)
    }

    /// Writes one checkpoint: the SCN that it holds. None: a transaction is being recorded just now, or what
    /// the node holds is void, and the checkpoint before stays.
    ///
    /// # Errors
    /// The data directory cannot be written; the checkpoint before stays.
    pub fn write(&self) -> Result<Option<Scn>, StoreError> {
        let saving = self.ledger.saving();
        if self.store.is_void()? { Ok(None) } else { self.save(&saving) }
    }

    /// As [`Checkpoints::write`], for a copy that is whole but for this.
    pub(super) fn write_first(&self) -> Result<Option<Scn>, StoreError> {
        self.save(&self.ledger.saving())
    }

    fn save(&self, _saving: &MutexGuard<'_, ()>) -> Result<Option<Scn>, StoreError> {
        // Before the ledger: the frames between the two are read again at a start, and none is left out.
        let Reached { scn, gtids } = self.reached.get();
        let reached = format!("{scn} {gtids}");
        let image = {
            let ledger = self.ledger.read();
            if ledger.is_midway() {
                return Ok(None);
            }
            ledger.checkpoint()
        };
        self.buffer
            .sync()
            .map_err(|error| StoreError { path: "event buffer".into(), cause: error.to_string() })?;
        let scn = image.scn();
        self.store.save_ledger(&mut std::iter::once(reached.into_bytes()).chain(image.into_chunks()))?;
        Ok(Some(scn))
    }
}

/// Why there is no checkpoint to start from.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the ledger checkpoint is damaged: {0}")]
    Damaged(#[from] CheckpointError),
    #[error("the ledger checkpoint is cut short")]
    Short,
}

/// Loads the newest checkpoint; None if there is none.
///
/// # Errors
/// It cannot be read, or it is damaged.
pub fn load(store: &dyn CaptureStore) -> Result<Option<(Ledger, Reached)>, LoadError> {
    let Some(chunks) = store.load_ledger()? else { return Ok(None) };
    let mut chunks = chunks.into_iter();
    let (Some(reached), Some(head)) = (chunks.next(), chunks.next()) else { return Err(LoadError::Short) };
    let reached = read_reached(&reached).ok_or(LoadError::Short)?;
    let mut loader = Loader::new(&head)?;
    for chunk in chunks {
        loader.load(&chunk)?;
    }
    Ok(Some((loader.finish()?, reached)))
}

/// What the first chunk of a checkpoint says.
pub fn read_reached(text: &[u8]) -> Option<Reached> {
    let (scn, gtids) = std::str::from_utf8(text).ok()?.split_once(' ')?;
    Some(Reached { scn: scn.parse().ok()?, gtids: gtids.parse().ok()? })
}
