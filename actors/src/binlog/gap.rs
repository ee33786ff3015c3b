//! Restarts capture at the end of the binlog after changes were lost, when an operator requests that.
//!
//! The history restarts in a new epoch, with an empty event buffer. No reader can therefore cross the gap
//! unnoticed. Each is refused until a copy makes it skip the gap and compares its tables.

use std::sync::Arc;

use weft_core::binlog::begin::StartAt;
use weft_core::binlog::resume::split_log_name;
use weft_core::scn::{LogPosition, Scn};

use super::args::{Reached, ReplicatorArgs};
use super::error::CaptureError;
use super::replace::hold_ledger_alone;
use crate::ports::EpochStart;

/// Makes a capture that is stopped at a gap restart on its next attempt. Any other capture is unaffected.
pub fn give_up(args: &ReplicatorArgs) {
    args.board.update(|status| status.begins_anew |= status.is_at_gap());
}

/// Returns the SCN at which readers resume after a gap, or `None` if capture is not running yet. A capture
/// that is stopped at a gap is told to restart.
pub fn tip_behind(args: &ReplicatorArgs) -> Option<Scn> {
    give_up(args);
    args.board.get().running.then(|| args.tip())
}

/// Starts the new epoch if that was requested, and returns its first position. The ledger is kept, because it
/// decides conflicts with the changes from other sites that waited meanwhile. It records that it lacks some
/// local changes.
pub(super) async fn begin_anew_if_told(args: &Arc<ReplicatorArgs>) -> Result<Option<Reached>, CaptureError> {
    if !args.board.get().begins_anew {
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
    let begun =
        Reached { scn: Scn::of_transaction(start.epoch, log_index, now.position), gtids: start.gtid.clone() };
    args.source.writer.begin_epoch(start).await?;
    let this = args.clone();
    let begun = args.ledger.blocking(move || keep_the_ledger_alone(&this, begun)).await??;
    args.board.update(|status| (status.begins_anew, status.standstill) = (false, None));
    Ok(Some(begun))
}

fn keep_the_ledger_alone(args: &ReplicatorArgs, begun: Reached) -> Result<Reached, CaptureError> {
    let mut kept = args.ledger.read().clone();
    kept.note_gap_end(args.clock.now());
    hold_ledger_alone(args, &kept, &begun)?;
    Ok(begun)
}
