//! Deletes stored stamps that are no longer needed. Capture stores the version time of each transaction for
//! which it differs from the commit time, so that a refill assigns the same versions. That is unnecessary
//! once the server has purged the binlog file.

use std::sync::Arc;
use std::time::Duration;

use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::common::scn::Scn;

use super::args::ReplicatorArgs;
use super::error::CaptureError;
use crate::offload::offload;

/// How often the server's binlog files are listed. They expire by the hour, or are purged by hand.
const ASK_EVERY: Duration = Duration::from_secs(600);

/// Periodically deletes the stamps of purged binlog files. It never returns.
pub(super) async fn delete_old_stamps(args: Arc<ReplicatorArgs>) {
    loop {
        tokio::time::sleep(ASK_EVERY).await;
        if let Err(error) = forget(&args).await {
            tracing::debug!(instance = args.instance, %error, "cannot delete old row versions");
        }
    }
}

async fn forget(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    let (files, captured) =
        (args.source.reader.files().await?, CapturedServer::newest_of(&args.buffer.catalog()));
    let (Some(oldest), Some(captured)) = (files.ends.first(), captured) else { return Ok(()) };
    // The files of another server have other numbers.
    if files.server_id == captured.server_id {
        let store = args.store.clone();
        let before = Scn::of_transaction(captured.epoch, oldest.log_index, 0);
        offload(move || store.forget_stamps(before)).await??;
    }
    Ok(())
}
