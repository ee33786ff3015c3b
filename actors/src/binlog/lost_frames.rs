//! Recovers from a crash that has lost the end of the event buffer, when only the checkpoint has the versions
//! from before the buffer's start.
//!
//! That checkpoint cannot stamp transactions that it already includes. The lost frames are therefore read by
//! a [refill](super::refill), which needs no ledger, until the buffer has caught up with the checkpoint.
//! Nothing else is written meanwhile, so after another crash the refill continues from the buffer's new end.

use std::sync::Arc;

use weft_core::capture::binlog::primary::LastCaptured;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::common::unverified::{Doubt, DoubtCause};

use super::args::{CapturePosition, ReplicatorArgs};
use super::error::CaptureError;
use super::refill::BinlogRefill;
use super::restore::{RestoreOutcome, restore_ledger, restore_what_is_left};
use crate::ports::Refill;

/// Restores the ledger with all versions that can be recovered, and returns the position that capture had
/// reached.
///
/// # Errors
/// The disk fails, or the source is needed and cannot be asked.
pub(crate) async fn recover_ledger(args: &Arc<ReplicatorArgs>) -> Result<CapturePosition, CaptureError> {
    let this = args.clone();
    let ahead = match args.ledger.blocking(move || restore_ledger(&this)).await?? {
        RestoreOutcome::To(reached) => return Ok(reached),
        RestoreOutcome::Lacking { ahead } => ahead,
    };
    // The refill is skipped if an operator has requested a resynchronization, so that the request also ends a
    // stop here.
    if let Some(saved) = ahead.filter(|_| !args.status_cell.get().is_resync_requested) {
        match refill_buffer(args, saved).await {
            Err(error) if error.lacks_history() => {
                tracing::warn!(instance = args.instance, %error,
                    "the transactions missing from the end of the event buffer cannot be read from the \
                     binlog again");
            }
            other => other?,
        }
    }
    let this = args.clone();
    args.ledger.blocking(move || restore_what_is_left(&this)).await?
}

/// Marks all tables of the instance as unverified if versions were lost, because conflicts may then be
/// resolved differently than at the other sites. It needs the primary, and must succeed before anything more
/// is captured.
///
/// # Errors
/// The source cannot be written.
pub(super) async fn report_lost_versions(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    if args.ledger.unreported_loss.get().is_some() {
        args.source.writer.mark_unverified(&Doubt::of_all(DoubtCause::VersionsLost)).await?;
        args.ledger.unreported_loss.set(None);
    }
    Ok(())
}

/// Refills the buffer up to `saved`, unless the current primary does not have that position.
async fn refill_buffer(args: &Arc<ReplicatorArgs>, saved: CapturePosition) -> Result<(), CaptureError> {
    let server = CapturedServer::newest_of(&args.buffer.catalog());
    let (Some(server), Some(newest)) = (server, args.buffer.newest()) else { return Ok(()) };
    // While no server responds, a server that an operator names is checked against these GTIDs.
    args.reached.update(|reached| reached.gtids.clone_from(&saved.gtids));
    args.source
        .reader
        .identify(Some(LastCaptured { server_id: server.server_id, gtids: saved.gtids }))
        .await?;
    args.reached.set(CapturePosition::default());
    let files = args.source.reader.files().await?;
    if !server.still_has(saved.scn, files.server_id, &files.ends) {
        return Ok(());
    }
    let mut frames = BinlogRefill::new(args.clone()).refill(newest, saved.scn).await?;
    while let Some(frame) = frames.next().await? {
        args.buffer.append_frame(&frame)?;
    }
    Ok(())
}
