//! Detects a source that has lost transactions which other sites have already received, for example after a
//! restore from a backup. A background task compares the [positions of readers](weft_core::capture::binlog::reader_positions)
//! with the server's binlog files.

use std::sync::Arc;
use std::time::Duration;

use weft_core::capture::binlog::primary::LastCaptured;
use weft_core::capture::binlog::reader_positions::{ReaderPositions, is_present_capture};
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;

use super::args::ReplicatorArgs;
use super::error::CaptureError;

/// The minimum pause between two queries to the server, however many pulls start.
const PAUSE: Duration = Duration::from_secs(1);

/// Waits for a reader whose position is beyond the end of this epoch's binlog, and returns that position.
pub(super) async fn wait_for_reader_beyond_binlog(
    args: Arc<ReplicatorArgs>,
    epoch: u32,
    server_id: u32,
) -> Scn {
    let mut noted = args.readers.subscribe();
    loop {
        let due = noted.wait_for(|places| places.newest_epoch() >= epoch);
        let places = due.await.expect("the arguments have the sender").clone();
        match look_up(&args, &places, epoch, server_id).await {
            Some(Err(place)) => return place,
            Some(Ok(())) => args.readers.send_modify(|noted| noted.forget(&places)),
            None => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns `None` if the server does not reply, or if this capture is no longer the current one.
async fn look_up(
    args: &ReplicatorArgs,
    places: &ReaderPositions,
    epoch: u32,
    server_id: u32,
) -> Option<Result<(), Scn>> {
    let files = args.source.reader.files().await.ok().filter(|files| files.server_id == server_id)?;
    let Some(place) = places.beyond(epoch, &files.ends) else { return Some(Ok(())) };
    let last = LastCaptured { server_id, gtids: args.reached.get().gtids };
    let primary = args.source.reader.identify(Some(last)).await.ok()?.server;
    let stored = args.source.writer.history().await.ok()??;
    is_present_capture(server_id, epoch, &primary, stored.epoch).then_some(Err(place))
}

/// Returns the error that stops capture. The loss is recorded on disk, because the binlog will later grow
/// past that position.
pub(super) fn stop_at(args: &ReplicatorArgs, epoch: u32, place: Scn) -> CaptureError {
    match args.remember_loss(epoch) {
        Ok(()) => CaptureError::Stopped(StopCode::TransactionsLost.because(format!(
            "another site has received changes up to SCN {place}, but the binlog ends before that. The \
             database was replaced, or restored to an older state"
        ))),
        Err(error) => error.into(),
    }
}
