//! Saves and loads ledger checkpoints, so that a node need not read the whole event buffer when it starts.
//!
//! A checkpoint consists of the capture position, as the text `SCN GTIDs`, and an image of the ledger between
//! two transactions. The image includes every frame up to its own SCN, and none after the SCN in the text. It
//! is saved only once these frames are durable, so that no version outlives the transaction that created it.
//! The event buffer keeps all frames after the image's SCN, so the ledger can always be rebuilt from the two.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;
use weft_core::capture::buffer::restore::is_ahead_of_buffer;
use weft_core::capture::ledger::checkpoint::{CheckpointError, Loader};
use weft_core::capture::ledger::{Ledger, LedgerView};
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;

use super::args::{CapturePosition, ReplicatorArgs};
use super::ledger::SharedLedger;
use crate::offload::offload;
use crate::ports::{CaptureStore, EventBuffer, StoreError};
use crate::shared_cell::SharedCell;

/// How often the task checks whether a checkpoint is due, and whether the transaction that is being recorded
/// has ended.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Writes the ledger checkpoints of one instance.
#[derive(Clone)]
pub struct Checkpoints {
    pub ledger: Arc<SharedLedger>,
    pub buffer: Arc<dyn EventBuffer>,
    pub store: Arc<dyn CaptureStore>,
    /// The replicator or the follower keeps this position up to date.
    pub reached: SharedCell<CapturePosition>,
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

    /// Writes a checkpoint every `interval`, or sooner if the event buffer needs one. It never returns.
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

    /// Writes one checkpoint and returns its SCN. It returns `None` and keeps the previous checkpoint if a
    /// transaction is being recorded, the ledger is not restored yet, a loss of versions is not reported yet,
    /// or the node's history is being replaced.
    ///
    /// # Errors
    /// The data directory cannot be written. The previous checkpoint is kept.
    pub fn write(&self) -> Result<Option<Scn>, StoreError> {
        let saving = self.ledger.saving();
        let knows_nothing = self.reached.get().scn == Scn::ZERO;
        // After a restart, only the missing checkpoint would show that versions were lost.
        let hides_loss = self.ledger.unreported_loss.get() == Some(self.reached.get().scn);
        if knows_nothing || hides_loss || self.store.is_void()? { Ok(None) } else { self.save(&saving) }
    }

    /// Like [`Checkpoints::write`], for a copied history that lacks only its checkpoint.
    pub(super) fn write_first(&self) -> Result<Option<Scn>, StoreError> {
        self.save(&self.ledger.saving())
    }

    pub(super) fn save(&self, _saving: &MutexGuard<'_, ()>) -> Result<Option<Scn>, StoreError> {
        // The position is read before the ledger. A restart then replays the frames between the two, and
        // misses none.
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

/// Why the checkpoint cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the ledger checkpoint cannot be loaded: {0}")]
    Damaged(#[from] CheckpointError),
    #[error("the ledger checkpoint is truncated")]
    Short,
    /// The checkpoint includes all frames up to `image`, but the event buffer ends earlier.
    #[error("the event buffer has lost transactions that the ledger checkpoint includes")]
    Ahead { image: Scn, horizon: Micros, reached: CapturePosition },
}

pub type Loaded = Result<Option<(Ledger, CapturePosition)>, LoadError>;

/// Loads the newest checkpoint, for an event buffer that ends at `newest`. Returns `None` if there is no
/// checkpoint.
///
/// # Errors
/// The checkpoint cannot be read, is damaged, or does not match the buffer.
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

/// Parses the capture position in the first chunk of a checkpoint.
pub fn read_reached(text: &[u8]) -> Option<CapturePosition> {
    let (scn, gtids) = std::str::from_utf8(text).ok()?.split_once(' ')?;
    Some(CapturePosition { scn: scn.parse().ok()?, gtids: gtids.parse().ok()? })
}
