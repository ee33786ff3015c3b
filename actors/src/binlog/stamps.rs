//! Raised stamps are remembered for whoever reads the binlog again: until the server has purged it.

use std::sync::Arc;
use std::time::Duration;

use weft_core::binlog::resume::CapturedServer;
use weft_core::scn::Scn;

use super::args::ReplicatorArgs;
use super::error::CaptureError;
use crate::offload::offload;

/// How often the server is asked. It lets files go by the hour, or by hand.
const ASK_EVERY: Duration = Duration::from_secs(600);

/// Forgets the stamps that nobody can need any more, for ever.
pub(super) async fn keep_forgetting(args: Arc<ReplicatorArgs>) {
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
