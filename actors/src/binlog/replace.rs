//! A first copy of the master's history. It is gathered on disk beside what the node holds, and takes the place of
//! that once it is whole: a master that dies before leaves the old copy, which another capture can go on with. What
//! begins to be replaced is replaced in the end, by the next process if need be.
//!
//! The parts are the master's messages as they came, behind a first one that says which protocol they are of.

use std::fmt::Display;

use weft_core::buffer::history::HistoryDigest;
use weft_core::catalog::CatalogEntry;
use weft_core::ledger::Ledger;
use weft_core::ledger::checkpoint::{Checker, CheckpointError, Loader};
use weft_core::link::codec::{self, Decoder};
use weft_core::link::follow::ToFollower;
use weft_core::link::message::{FromServer, MESSAGE_BYTES_MAX, PROTOCOL};
use weft_core::scn::{LogPosition, Scn};
use weft_core::time::Micros;

use super::args::{Reached, ReplicatorArgs};
use super::checkpoint::Checkpoints;
use super::error::CaptureError;
use crate::ports::{BufferError, Spill, SpilledChunks};

/// Raised stamps in one part of a copy, sent or kept.
pub(crate) const STAMPS_MAX: usize = 4096;

/// What came of a copy so far.
pub(super) struct HistoryCopy {
    parts: Box<dyn Spill>,
    /// None: not even the ledger's head came.
    ledger: Option<Checker>,
}

impl HistoryCopy {
    /// Begins with what the master said first.
    ///
    /// # Errors
    /// It cannot be kept.
    pub fn begin(args: &ReplicatorArgs, begins: ToFollower) -> Result<HistoryCopy, CaptureError> {
        let mut copy = HistoryCopy { parts: args.store.spill()?, ledger: None };
        copy.parts.push(&PROTOCOL.to_le_bytes())?;
        copy.keep(&FromServer::ToFollower(Box::new(begins)))?;
        Ok(copy)
    }

    /// Takes the next part.
    ///
    /// # Errors
    /// It cannot be kept.
    pub fn keep(&mut self, part: &FromServer) -> Result<(), CaptureError> {
        let bytes = codec::encode(part).map_err(unreadable)?;
        Ok(self.parts.push(&bytes)?)
    }

    /// Looks at the next part of the ledger; whether it was the last, which makes the copy whole.
    ///
    /// # Errors
    /// The ledger is damaged, or is none.
    pub fn check(&mut self, chunk: &[u8]) -> Result<bool, CheckpointError> {
        match &mut self.ledger {
            Some(checker) => checker.check(chunk),
            None => {
                self.ledger = Some(Checker::new(chunk)?);
                Ok(false)
            }
        }
    }

    /// Puts the whole copy in the place of what is held. Waits for disks.
    ///
    /// # Errors
    /// The disk fails. The copy may be on it, and is then put there by [`finish_replacing`].
    pub fn replace(mut self, args: &ReplicatorArgs) -> Result<(), CaptureError> {
        args.store.replace_by(self.parts.chunks()?)?;
        drop(self.parts);
        finish_replacing(args)
    }
}

/// Puts what was kept for it in the place of all that the node holds of the instance. Done again from the beginning
/// where it was not finished. Waits for disks.
///
/// # Errors
/// The disk fails.
pub(crate) fn finish_replacing(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    forget_all(args)?;
    let mut parts = args.store.replacement()?.peekable();
    if parts.peek().is_some() {
        match put(args, Box::new(parts)) {
            Ok(()) => {}
            // It may have room the next time.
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

/// Replaces the history by none.
pub(super) fn hold_nothing(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    args.store.replace_by(Box::new(std::iter::empty()))?;
    finish_replacing(args)
}

/// Replaces the history by one without frames that begins at `begun`. No crash parts the node from this ledger.
pub(super) fn hold_ledger_alone(
    args: &ReplicatorArgs,
    ledger: &Ledger,
    begun: &Reached,
) -> Result<(), CaptureError> {
    let (after, gtids) = (begun.scn, begun.gtids.to_string());
    let copy =
        HistoryCopy::begin(args, ToFollower::Begins { after, frames: HistoryDigest::BEGINNING, gtids })?;
    end_with(args, copy, ledger)
}

/// Replaces the history by what a first copy of it at `end` would have been, with the ledger of that time.
pub(super) fn hold_end_alone(
    args: &ReplicatorArgs,
    ledger: &Ledger,
    end: &Reached,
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

/// Drops all that the node holds of the instance, which is void: a crash midway leaves nothing that looks whole.
fn forget_all(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    let _saving = args.ledger.saving();
    // No shard may take an empty ledger for one that has been read up to somewhere.
    args.ledger.follow(0, LogPosition::default());
    args.store.forget()?;
    args.buffer.keep_after(Scn::ZERO);
    args.buffer.clear()?;
    args.ledger.write(|ledger| *ledger = Ledger::default());
    args.reached.update(|reached| *reached = Reached::default());
    args.board.update(|status| status.scn = None);
    Ok(())
}

/// Begins the history that the parts are of.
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
                    reached = Some(Reached { scn: after, gtids: gtids.parse().map_err(unreadable)? });
                }
                ToFollower::Stamps(stamps) => keep_stamps(args, &stamps)?,
                ToFollower::Files(files) => args.store.save_log_files(&files)?,
                ToFollower::Ledger(chunk) => match &mut ledger {
                    Some(loader) => loader.load(&chunk).map_err(unreadable)?,
                    None => ledger = Some(Loader::new(&chunk).map_err(unreadable)?),
                },
                ToFollower::NotYet
                | ToFollower::GoesOn
                | ToFollower::Standing(_)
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
    args.board.update(|status| status.raised_stamp = status.raised_stamp.max(greatest));
    Ok(())
}
