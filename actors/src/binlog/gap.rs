//! Restarts capture at the end of the binlog after changes were lost, when an operator requests that.
//!
//! The history restarts in a new epoch, with an empty event buffer. No reader can therefore cross the gap
//! unnoticed. Each is refused until a copy makes it skip the gap and compares its tables.

use std::sync::Arc;

use weft_core::capture::binlog::resume::split_log_name;
use weft_core::capture::binlog::start_position::StartAt;
use weft_core::common::scn::{LogPosition, Scn};

use super::args::{CapturePosition, ReplicatorArgs};
use super::error::CaptureError;
use super::replace_history::replace_with_ledger;
use crate::ports::EpochStart;

/// Makes a capture that is stopped at a gap restart on its next attempt. Any other capture is unaffected.
pub fn give_up(args: &ReplicatorArgs) {
    args.status_cell.update(|status| status.is_resync_requested |= status.is_at_gap());
}

/// Returns the SCN at which readers resume after a gap, or `None` if capture is not running yet. A capture
/// that is stopped at a gap is asked to restart.
pub fn tip_after_gap(args: &ReplicatorArgs) -> Option<Scn> {
    give_up(args);
    args.status_cell.get().running.then(|| args.tip())
}

/// Starts the new epoch if that was requested, and returns its first position. The ledger is kept, because it
/// decides conflicts with the changes from other sites that waited meanwhile. It records that it lacks some
/// local changes.
pub(super) async fn resync_if_requested(
    args: &Arc<ReplicatorArgs>,
) -> Result<Option<CapturePosition>, CaptureError> {
    if !args.status_cell.get().is_resync_requested {
        return Ok(None);
    }
    let now = args.source.reader.identify(None).await?;
    let Some((log_base, log_index)) = split_log_name(&now.file) else { return Ok(None) };
    // A busy server's GTIDs may not match its position exactly. They are used only if the binlog file is
    // damaged.
    let exact =
        args.source.reader.locate(&StartAt::File { file: now.file.clone(), position: now.position }).await;
    // A server that was restored from a backup has an older epoch than readers have seen.
    let seen = args.tip().epoch.max(args.readers.borrow().newest_epoch());
    let stored = args.source.writer.begin(None).await?;
    let start = EpochStart {
        epoch: stored.epoch.max(seen) + 1,
        server_id: now.server.server_id,
        log_base: log_base.to_owned(),
        at: LogPosition { log_index, log_pos: now.position },
        gtid: exact.map_or_else(|_| now.server.gtids.clone(), |place| place.gtids),
        versions_to: args.versions_to(),
        earlier: stored.epochs(),
    };
    tracing::warn!(
        instance = args.instance,
        epoch = start.epoch,
        "capture is restarting from the current binlog position, as an operator requested"
    );
    let begun = CapturePosition {
        scn: Scn::of_transaction(start.epoch, log_index, now.position),
        gtids: start.gtid.clone(),
    };
    args.source.writer.begin_epoch(start).await?;
    let this = args.clone();
    let begun = args.ledger.blocking(move || keep_only_ledger(&this, begun)).await??;
    args.status_cell.update(|status| (status.is_resync_requested, status.stop_reason) = (false, None));
    Ok(Some(begun))
}

fn keep_only_ledger(args: &ReplicatorArgs, begun: CapturePosition) -> Result<CapturePosition, CaptureError> {
    let mut kept = args.ledger.read().clone();
    kept.note_gap_end(args.clock.now());
    replace_with_ledger(args, &kept, &begun)?;
    Ok(begun)
}
