//! Writes the instance's heartbeat row, so that lag is measured end to end even while the database is idle.
//! It also writes the [`room_mark`], which reserves versions for compensating writes.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use weft_core::capture::ledger::compensations::{room_mark, room_renewal_us};

use super::args::ReplicatorArgs;

/// The pauses before the reserving mark is retried: while capture is not running, and after a failure.
const ROOM_WAIT: Duration = Duration::from_millis(50);
const ROOM_RETRY: Duration = Duration::from_secs(1);

/// Writes a heartbeat every `interval` while capture runs, unless another task holds `turn`. It never
/// returns. A failed write is not retried before the next interval, so an instance that cannot be written
/// shows a growing lag.
pub async fn keep_writing(args: &ReplicatorArgs, interval: Duration, turn: &Mutex<()>) {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut last_written: Option<Instant> = None;
    loop {
        ticks.tick().await;
        // The table may not exist before capture has run.
        if !args.status_cell.get().running {
            continue;
        }
        let _turn = turn.lock().await;
        match args.source.writer.heartbeat(args.clock.now()).await {
            Ok(server_id) => args.status_cell.update(|status| status.server_id = server_id),
            Err(error) => {
                tracing::debug!(%error, "cannot write the heartbeat");
                continue;
            }
        }
        // The ledger takes the date from heartbeats, so the first one after a long pause makes the last
        // reserving mark expire.
        let follows_pause = last_written.is_none_or(|last| last.elapsed() > room_renewal(args));
        if !args.leaves_room || !follows_pause || write_room_mark(args).await {
            last_written = Some(Instant::now());
        }
    }
}

/// Writes the reserving mark as soon as capture runs, and then renews it periodically. `turn` is the lock for
/// heartbeats.
pub async fn keep_leaving_room(args: &ReplicatorArgs, turn: &Mutex<()>) {
    loop {
        while !args.status_cell.get().running {
            sleep(ROOM_WAIT).await;
        }
        let held = turn.lock().await;
        let is_written = write_room_mark(args).await;
        drop(held);
        sleep(if is_written { room_renewal(args) } else { ROOM_RETRY }).await;
    }
}

fn room_renewal(args: &ReplicatorArgs) -> Duration {
    Duration::from_micros(room_renewal_us(args.conflict_window.as_micros() as u64))
}

/// Returns false if the write failed.
async fn write_room_mark(args: &ReplicatorArgs) -> bool {
    let written = args.source.writer.log_mark(room_mark(args.id)).await;
    written
        .inspect_err(|error| tracing::debug!(%error, "cannot write the mark that reserves versions"))
        .is_ok()
}
