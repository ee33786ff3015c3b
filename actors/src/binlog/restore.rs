//! The ledger is brought to where the event buffer ends, before a capture or a follower goes on.

use weft_core::buffer::frame;
use weft_core::buffer::history::HistoryDigest;
use weft_core::ledger::Ledger;
use weft_core::scn::Scn;
use weft_core::stamp;
use weft_core::transaction::Transaction;

use super::args::{Reached, ReplicatorArgs};
use super::checkpoint;
use super::error::CaptureError;
use super::replace::finish_replacing;
use crate::ports::FrameRef;

/// Brings the ledger to the end of the buffer, and gives how far capture came: exactly, as at another server a
/// transaction that is in the buffer must not be read again. What a copy left unfinished is dropped.
pub(crate) fn restore_ledger(args: &ReplicatorArgs) -> Result<Reached, CaptureError> {
    if args.store.is_void()? {
        tracing::warn!(
            instance = args.instance,
            "what is held of the history was being replaced: it is finished"
        );
        finish_replacing(args)?;
    }
    // A frame that waits for the disk would come again, and be refused.
    args.buffer.publish()?;
    // Where a transaction was half stamped and never stored, it comes again, and must get the same stamps.
    let can_go_on = {
        let ledger = args.ledger.read();
        ledger.scn() > Scn::ZERO && !ledger.is_midway()
    };
    if can_go_on {
        let mut reached = args.reached.get();
        args.ledger.write(|ledger| roll_forward(args, ledger, &mut reached))?;
        args.reached.update(|current| current.clone_from(&reached));
        return Ok(reached);
    }
    let (mut ledger, mut reached) = match checkpoint::load(args.store.as_ref()) {
        Ok(Some(loaded)) => loaded,
        Ok(None) => (Ledger::default(), Reached::default()),
        Err(error) => {
            tracing::warn!(instance = args.instance, %error, "the ledger is built again from the buffer");
            (Ledger::default(), Reached::default())
        }
    };
    // What heartbeats say hangs on it: the ledger must be as if it had read them one after the other.
    ledger.set_window(args.conflict_window.as_micros() as u64);
    roll_forward(args, &mut ledger, &mut reached)?;
    args.reached.update(|current| current.clone_from(&reached));
    args.ledger.write(|current| *current = ledger);
    Ok(reached)
}

/// Reads the frames into the ledger that it may lack, and the GTIDs of those behind `reached` into that. A
/// machine that lost its power may have kept frames and lost the raised stamps that came with them since the
/// last checkpoint: they are remembered again.
fn roll_forward(
    args: &ReplicatorArgs,
    ledger: &mut Ledger,
    reached: &mut Reached,
) -> Result<(), CaptureError> {
    let buffer = args.buffer.as_ref();
    let Some(oldest) = buffer.oldest() else { return Ok(()) };
    let known = ledger.scn();
    let is_beginning = buffer.digest(oldest) == Some(HistoryDigest::BEGINNING);
    if known < oldest && !is_beginning {
        // Nothing is known of what was reclaimed: changes older than what is left are refused.
        if let Some(frame) = buffer.reader(oldest)?.next()? {
            ledger.raise_horizon(decode(&frame)?.header.commit_time);
        }
    }
    let mut reader = buffer.reader(known.min(reached.scn).max(oldest))?;
    while let Some(bytes) = reader.next()? {
        let transaction = decode(&bytes)?;
        // Also what the ledger had passed already: its tables may not have been wanted then, and were later.
        stamp::record_captured(&transaction, ledger);
        if let Some(time) = stamp::raised_time(&transaction, args.id) {
            args.store.record_stamp(transaction.header.scn.transaction(), time)?;
        }
        reached.pass(&transaction);
    }
    Ok(())
}

pub(super) fn decode(frame: &FrameRef) -> Result<Transaction, CaptureError> {
    frame::decode(frame)
        .map_err(|error| CaptureError::Stopped(format!("the event buffer holds a damaged frame: {error}")))
}
