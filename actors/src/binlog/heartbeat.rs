//! Writes the instance's heartbeat row, so that lag is end to end and true when idle, and its [`room_mark`].

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use weft_core::ledger::answers::{room_mark, room_renewal_us};

use super::args::ReplicatorArgs;

/// How soon the room mark is tried again while capture does not run, and after a failure.
const ROOM_WAIT: Duration = Duration::from_millis(50);
const ROOM_RETRY: Duration = Duration::from_secs(1);

/// Writes a heartbeat every `interval` while capture runs, for ever. What fails is tried again with the next
/// one: an instance that cannot be written shows as growing lag. None is written while somebody else has the `turn`.
pub async fn keep_writing(args: &ReplicatorArgs, interval: Duration, turn: &Mutex<()>) {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut last_written: Option<Instant> = None;
    loop {
        ticks.tick().await;
        // Before capture has run, the table may not be there.
        if !args.board.get().running {
            continue;
        }
        let _turn = turn.lock().await;
        match args.source.writer.heartbeat(args.clock.now()).await {
            Ok(server_id) => args.board.update(|status| status.server_id = server_id),
            Err(error) => {
                tracing::debug!(%error, "cannot write the heartbeat");
                continue;
            }
        }
        // Heartbeats tell the day, and the first one after a long pause ends the days of the last room mark.
        let follows_pause = last_written.is_none_or(|last| last.elapsed() > room_renewal(args));
        if !args.leaves_room || !follows_pause || write_room_mark(args).await {
            last_written = Some(Instant::now());
        }
    }
}

/// Writes the room mark as soon as capture runs and then renews it, for ever. `turn` is that of the heartbeats.
pub async fn keep_leaving_room(args: &ReplicatorArgs, turn: &Mutex<()>) {
    loop {
        while !args.board.get().running {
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

/// False if it failed.
async fn write_room_mark(args: &ReplicatorArgs) -> bool {
    let written = args.source.writer.log_mark(room_mark(args.id)).await;
    written
        .inspect_err(|error| tracing::debug!(%error, "cannot write the mark that reserves versions"))
        .is_ok()
}
