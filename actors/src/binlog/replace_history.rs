//! Replaces a node's whole history of an instance, usually with a copy from the serving node.
//!
//! The copy is collected on disk next to the old history, and replaces it only when it is complete. If the
//! serving node dies before that, capture can still resume from the old history. Once the replacement has
//! begun it is always finished, if necessary by the next process.
//!
//! The stored parts are the serving node's messages as they arrived, preceded by the protocol version.

use std::fmt::Display;

use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::ledger::checkpoint::{Checker, CheckpointError, Loader};
use weft_core::common::catalog::CatalogEntry;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::time::Micros;
use weft_core::transport::link::codec::{self, Decoder};
use weft_core::transport::link::follow::ToFollower;
use weft_core::transport::link::message::{FromServer, MESSAGE_BYTES_MAX, PROTOCOL};

use super::args::{CapturePosition, ReplicatorArgs};
use super::checkpoint::Checkpoints;
use super::error::CaptureError;
use crate::ports::{BufferError, Spill, SpilledChunks};

/// The most raised stamps in one part of a copy.
pub(crate) const STAMPS_MAX: usize = 4096;

/// The parts of a copy that have arrived so far.
pub(super) struct HistoryCopy {
    parts: Box<dyn Spill>,
    /// It is `None` until the first chunk of the ledger has arrived.
    ledger: Option<Checker>,
}

impl HistoryCopy {
    /// Starts a copy with the serving node's first message.
    ///
    /// # Errors
    /// The message cannot be stored.
    pub fn begin(args: &ReplicatorArgs, begins: ToFollower) -> Result<HistoryCopy, CaptureError> {
        let mut copy = HistoryCopy { parts: args.store.spill()?, ledger: None };
        copy.parts.push(&PROTOCOL.to_le_bytes())?;
        copy.keep(&FromServer::ToFollower(Box::new(begins)))?;
        Ok(copy)
    }

    /// Stores the next part.
    ///
    /// # Errors
    /// The part cannot be stored.
    pub fn keep(&mut self, part: &FromServer) -> Result<(), CaptureError> {
        let bytes = codec::encode(part).map_err(unreadable)?;
        Ok(self.parts.push(&bytes)?)
    }

    /// Validates the next chunk of the ledger. Returns true for the last chunk, which completes the copy.
    ///
    /// # Errors
    /// The chunk is damaged, or is not part of a ledger.
    pub fn check(&mut self, chunk: &[u8]) -> Result<bool, CheckpointError> {
        match &mut self.ledger {
            Some(checker) => checker.check(chunk),
            None => {
                self.ledger = Some(Checker::new(chunk)?);
                Ok(false)
            }
        }
    }

    /// Replaces the node's history with the complete copy. It blocks on the disk.
    ///
    /// # Errors
    /// The disk fails. If the copy was already stored, [`finish_replacing`] installs it later.
    pub fn replace(mut self, args: &ReplicatorArgs) -> Result<(), CaptureError> {
        args.store.replace_by(self.parts.chunks()?)?;
        drop(self.parts);
        finish_replacing(args)
    }
}

/// Installs the stored replacement in place of all of the node's data for the instance. After an interruption
/// it starts again from the beginning. It blocks on the disk.
///
/// # Errors
/// The disk fails.
pub(crate) fn finish_replacing(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    forget_all(args)?;
    let mut parts = args.store.replacement()?.peekable();
    if parts.peek().is_some() {
        match put(args, Box::new(parts)) {
            Ok(()) => {}
            // The disk may have space on the next attempt.
            Err(error @ (CaptureError::Store(_) | CaptureError::Buffer(BufferError::Write { .. }))) => {
                return Err(error);
            }
            Err(error) => {
                tracing::warn!(instance = args.instance, %error,
                    "the history copied from another node is unusable; this node discards it and starts \
                     with none");
                forget_all(args)?;
            }
        }
    }
    Ok(args.store.replaced()?)
}

/// Deletes the history.
pub(super) fn delete_history(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    args.store.replace_by(Box::new(std::iter::empty()))?;
    finish_replacing(args)
}

/// Replaces the history with an empty one that starts at `begun`. This ledger survives a crash at any point.
pub(super) fn replace_with_ledger(
    args: &ReplicatorArgs,
    ledger: &Ledger,
    begun: &CapturePosition,
) -> Result<(), CaptureError> {
    let (after, gtids) = (begun.scn, begun.gtids.to_string());
    let copy =
        HistoryCopy::begin(args, ToFollower::Begins { after, frames: HistoryDigest::BEGINNING, gtids })?;
    end_with(args, copy, ledger)
}

/// Replaces the history with one that starts at `end`, as a new follower would have copied it then. `ledger`
/// is the ledger at `end`.
pub(super) fn replace_with_history_from(
    args: &ReplicatorArgs,
    ledger: &Ledger,
    end: &CapturePosition,
) -> Result<(), CaptureError> {
    let (after, gtids) = (end.scn, end.gtids.to_string());
    let frames = args
        .buffer
        .digest(after)
        .ok_or_else(|| unreadable(format!("SCN {after} is not in the event buffer")))?;
    let mut copy = HistoryCopy::begin(args, ToFollower::Begins { after, frames, gtids })?;
    for entry in args.buffer.catalog().iter().take_while(|entry| entry.began.transaction() <= after) {
        copy.keep(&FromServer::Catalog(vec![CatalogEntry::clone(entry)]))?;
    }
    let mut stamped = Scn::ZERO;
    loop {
        let mut stamps = args.store.stamps_after(stamped, STAMPS_MAX)?;
        stamps.retain(|(scn, _)| *scn <= after);
        let Some((last, _)) = stamps.last() else { break };
        stamped = *last;
        copy.keep(&FromServer::ToFollower(Box::new(ToFollower::Stamps(stamps))))?;
    }
    copy.keep(&FromServer::ToFollower(Box::new(ToFollower::Files(args.store.log_files()?))))?;
    end_with(args, copy, ledger)
}

fn end_with(args: &ReplicatorArgs, mut copy: HistoryCopy, ledger: &Ledger) -> Result<(), CaptureError> {
    for chunk in ledger.checkpoint().into_chunks() {
        copy.keep(&FromServer::ToFollower(Box::new(ToFollower::Ledger(chunk))))?;
    }
    copy.replace(args)
}

/// Deletes all of the node's data for the instance. It is already marked as void, so a crash leaves nothing
/// that looks complete.
fn forget_all(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    let _saving = args.ledger.saving();
    // The position is reset first, so that no shard takes the empty ledger for an up-to-date one.
    args.ledger.follow(0, LogPosition::default());
    args.store.forget()?;
    args.buffer.keep_after(Scn::ZERO);
    args.buffer.clear()?;
    args.ledger.write(|ledger| *ledger = Ledger::default());
    args.reached.update(|reached| *reached = CapturePosition::default());
    args.status_cell.update(|status| status.scn = None);
    Ok(())
}

/// Builds the new history from the stored parts.
fn put(args: &ReplicatorArgs, mut parts: SpilledChunks<'_>) -> Result<(), CaptureError> {
    let protocol = parts.next().transpose().map_err(unreadable)?;
    if protocol.as_deref() != Some(&PROTOCOL.to_le_bytes()) {
        return Err(unreadable("it was started by another release of Weft"));
    }
    let (mut reached, mut ledger) = (None, None::<Loader>);
    for part in parts {
        let part = part.map_err(unreadable)?;
        match Decoder::new(MESSAGE_BYTES_MAX).feed(&mut &part[..]).map_err(unreadable)? {
            Some(FromServer::Catalog(entries)) => add_entries(args, entries)?,
            Some(FromServer::ToFollower(message)) => match *message {
                ToFollower::Begins { after, frames, gtids } => {
                    args.buffer.begin_behind(after, frames)?;
                    reached = Some(CapturePosition { scn: after, gtids: gtids.parse().map_err(unreadable)? });
                }
                ToFollower::Stamps(stamps) => keep_stamps(args, &stamps)?,
                ToFollower::Files(files) => args.store.save_log_files(&files)?,
                ToFollower::Ledger(chunk) => match &mut ledger {
                    Some(loader) => loader.load(&chunk).map_err(unreadable)?,
                    None => ledger = Some(Loader::new(&chunk).map_err(unreadable)?),
                },
                ToFollower::NotYet
                | ToFollower::Continues
                | ToFollower::Position(_)
                | ToFollower::Watermarks(_) => {}
            },
            _ => return Err(unreadable("one of its parts is invalid")),
        }
    }
    let (Some(reached), Some(ledger)) = (reached, ledger) else {
        return Err(unreadable("it is incomplete"));
    };
    let mut ledger = ledger.finish().map_err(unreadable)?;
    ledger.advance(reached.scn);
    args.reached.update(|current| *current = reached);
    args.ledger.write(|current| *current = ledger);
    Checkpoints::of(args).write_first()?;
    Ok(())
}

fn unreadable(cause: impl Display) -> CaptureError {
    CaptureError::damaged("the history copied from another node", cause)
}

pub(super) fn add_entries(args: &ReplicatorArgs, entries: Vec<CatalogEntry>) -> Result<(), CaptureError> {
    entries.into_iter().try_for_each(|entry| Ok(args.buffer.add_catalog(entry)?))
}

pub(super) fn keep_stamps(args: &ReplicatorArgs, stamps: &[(Scn, Micros)]) -> Result<(), CaptureError> {
    stamps.iter().try_for_each(|(scn, time)| args.store.record_stamp(*scn, *time))?;
    let greatest = stamps.iter().map(|(_, time)| *time).max().unwrap_or(Micros::ZERO);
    args.status_cell.update(|status| status.raised_stamp = status.raised_stamp.max(greatest));
    Ok(())
}
