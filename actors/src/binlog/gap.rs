//! Capture goes on behind changes that cannot be read any more, where an operator says so.
//!
//! The history begins again, in a new epoch and an empty buffer. So no reader gets over the gap by itself: each is refused
//! until a copy has it skip, and compares its tables.

use std::sync::Arc;

use weft_core::binlog::begin::StartAt;
use weft_core::binlog::resume::split_log_name;
use weft_core::scn::{LogPosition, Scn};

use super::args::{Reached, ReplicatorArgs};
use super::error::CaptureError;
use super::replace::hold_ledger_alone;
use crate::ports::EpochStart;

/// Tells a capture that stands at a gap to begin anew at its next try. Any other is left alone.
pub fn give_up(args: &ReplicatorArgs) {
    args.board.update(|status| status.begins_anew |= status.is_at_gap());
}

/// Where readers that stand at a gap go on. None: capture does not run yet, and has given up if it stands at one.
pub fn tip_behind(args: &ReplicatorArgs) -> Option<Scn> {
    give_up(args);
    args.board.get().running.then(|| args.tip())
}

/// Where it begins, if it was told. The ledger stays: changes of other sites that waited meanwhile are decided by it, and
/// it knows that it lacks some of this one's.
pub(super) async fn begin_anew_if_told(args: &Arc<ReplicatorArgs>) -> Result<Option<Reached>, CaptureError> {
    if !args.board.get().begins_anew {
        return Ok(None);
    }
    let now = args.source.reader.identify(None).await?;
    let Some((log_base, log_index)) = split_log_name(&now.file) else { return Ok(None) };
    // The GTIDs that a busy server lists are a moment off its position. They must do where the file is damaged.
    let exact =
        args.source.reader.locate(&StartAt::File { file: now.file.clone(), position: now.position }).await;
    // A server that was set back has an older epoch than readers have seen.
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
