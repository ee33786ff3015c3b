//! Checks that the source still has the transactions that a reader has already received. The reader's
//! [receipts](weft_core::capture::mark::receipts) are compared with the history that this node would serve to it.

use weft_core::capture::mark::receipts::{LostHistory, Receipt, Receipts};

use super::SourceHandle;
use super::stream::LinkError;
use crate::binlog::buffer_search::first_from;

/// The event buffer must have reached the newest receipt.
///
/// # Errors
/// The source has lost something that the reader received, or its server must be asked and cannot be.
pub(super) async fn check_receipts(receipts: &Receipts, source: &SourceHandle) -> Result<(), LinkError> {
    let refusal = |lost: LostHistory| LinkError::CannotServe(lost.reason());
    let found = |scn| first_from(source.buffer.as_ref(), scn).map(|frame| Receipt::of(&frame.header));
    let missing = receipts.check_history(found).map_err(refusal)?;
    if missing.is_empty() {
        return Ok(());
    }
    let server = source.starts.primary().await.map_err(|cause| {
        LinkError::CannotServe(
            cause
                .reason()
                .context("cannot check whether the promoted server has the changes that the target received"),
        )
    })?;
    missing.check_server(&server).map_err(refusal)
}
