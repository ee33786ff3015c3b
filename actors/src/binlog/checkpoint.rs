//! Ledger checkpoints: so that a start does not read the whole buffer again.
//!
//! A checkpoint is how far capture had come, `SCN GTIDs` as text, and an image of the ledger between two transactions. The
//! image has every frame up to its own SCN, and none behind that of the text. It is saved only once these frames are durable,
//! so that no version outlives the transaction that made it. The event buffer keeps all frames behind the image's SCN, so that
//! the two together are the ledger at any instant.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;
use weft_core::buffer::restore::is_ahead_of_buffer;
use weft_core::ledger::checkpoint::{CheckpointError, Loader};
use weft_core::ledger::{Ledger, LedgerView};
use weft_core::scn::Scn;
use weft_core::time::Micros;

use super::args::{Reached, ReplicatorArgs};
use super::ledger::SharedLedger;
use crate::board::Board;
use crate::offload::offload;
use crate::ports::{CaptureStore, EventBuffer, StoreError};

/// How often it is looked whether one is wanted, and whether the transaction that is being recorded has ended.
const LOOK_EVERY: Duration = Duration::from_millis(100);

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

    /// Writes a checkpoint every `interval`, and sooner where the buffer wants one, for ever.
    pub async fn keep_writing(self, interval: Duration) {
        let (mut written, mut due) = (None, Instant::now() + interval);
        loop {
            tokio::time::sleep(interval.min(LOOK_EVERY)).await;
            if Instant::now() < due && !self.buffer.wants_checkpoint() {
                continue;
            }
            let recorded = self.ledger.read().scn();
            let at = Some((recorded, self.reached.get().scn));
            if at != written {
                match self.write_or_log().await {
                    CheckpointAttempt::Written => (written, due) = (at, Instant::now() + interval),
                    CheckpointAttempt::NotNow => {}
                    CheckpointAttempt::Failed => tokio::time::sleep(interval).await,
                }
            }
        }
    }

    pub(super) async fn write_or_log(&self) -> CheckpointAttempt {
        let this = self.clone();
        match offload(move || this.write()).await {
            Ok(Ok(Some(_))) => return CheckpointAttempt::Written,
            Ok(Ok(None)) => return CheckpointAttempt::NotNow,
            Ok(Err(error)) => tracing::warn!(%error, "cannot write the ledger checkpoint"),
            Err(error) => tracing::error!(%error, "the task that writes the ledger checkpoint failed"),
        }
        CheckpointAttempt::Failed
    }

    /// Writes one checkpoint: the SCN that it holds. None: a transaction is being recorded just now, the ledger is not
    /// restored yet, a loss of versions is not reported yet, or what the node holds is void, and the checkpoint before stays.
    ///
    /// # Errors
    /// The data directory cannot be written; the checkpoint before stays.
    pub fn write(&self) -> Result<Option<Scn>, StoreError> {
        let saving = self.ledger.saving();
        let knows_nothing = self.reached.get().scn == Scn::ZERO;
        // After a restart, only the missing checkpoint would show that versions were lost.
        let hides_loss = self.ledger.unreported_loss.get() == Some(self.reached.get().scn);
        if knows_nothing || hides_loss || self.store.is_void()? { Ok(None) } else { self.save(&saving) }
    }

    /// As [`Checkpoints::write`], for a copy that is whole but for this.
    pub(super) fn write_first(&self) -> Result<Option<Scn>, StoreError> {
        self.save(&self.ledger.saving())
    }

    pub(super) fn save(&self, _saving: &MutexGuard<'_, ()>) -> Result<Option<Scn>, StoreError> {
        // Before the ledger: the frames between the two are read again at a start, and none is left out.
        let mut reached = self.reached.get();
        let recorded_to = reached.scn;
        let mut image = {
            let ledger = self.ledger.read();
            if ledger.is_midway() {
                return Ok(None);
            }
            ledger.checkpoint()
        };
        reached
            .cover(&image, self.buffer.as_ref())
            .and_then(|()| Ok(self.buffer.sync()?))
            .map_err(|error| StoreError { path: "event buffer".into(), cause: error.to_string() })?;
        image.set_back(recorded_to);
        let (scn, reached) = (image.scn(), format!("{} {}", reached.scn, reached.gtids));
        self.store.save_ledger(&mut std::iter::once(reached.into_bytes()).chain(image.into_chunks()))?;
        self.buffer.keep_after(scn);
        Ok(Some(scn))
    }
}

pub(super) enum CheckpointAttempt {
    Written,
    NotNow,
    Failed,
}

/// Why there is no checkpoint to start from.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the ledger checkpoint cannot be loaded: {0}")]
    Damaged(#[from] CheckpointError),
    #[error("the ledger checkpoint is truncated")]
    Short,
    /// Its image has all frames up to `image`.
    #[error("the event buffer has lost transactions that the ledger checkpoint includes")]
    Ahead { image: Scn, horizon: Micros, reached: Reached },
}

pub type Loaded = Result<Option<(Ledger, Reached)>, LoadError>;

/// Loads the newest checkpoint, for a buffer that ends at `newest`; None if there is none.
///
/// # Errors
/// It cannot be read, is damaged, or does not go with that buffer.
pub fn load(store: &dyn CaptureStore, newest: Option<Scn>) -> Loaded {
    let Some(chunks) = store.load_ledger()? else { return Ok(None) };
    let mut chunks = chunks.into_iter();
    let (Some(reached), Some(head)) = (chunks.next(), chunks.next()) else { return Err(LoadError::Short) };
    let reached = read_reached(&reached).ok_or(LoadError::Short)?;
    let mut loader = Loader::new(&head)?;
    for chunk in chunks {
        loader.load(&chunk)?;
    }
    let ledger = loader.finish()?;
    if is_ahead_of_buffer(&ledger, reached.scn, newest) {
        return Err(LoadError::Ahead { image: ledger.scn(), horizon: ledger.horizon(), reached });
    }
    Ok(Some((ledger, reached)))
}

/// What the first chunk of a checkpoint says.
pub fn read_reached(text: &[u8]) -> Option<Reached> {
    let (scn, gtids) = std::str::from_utf8(text).ok()?.split_once(' ')?;
    Some(Reached { scn: scn.parse().ok()?, gtids: gtids.parse().ok()? })
}
