//! Writes the instance's heartbeat row, so that lag is end to end and true when idle.

use std::time::Duration;

use tokio::sync::Mutex;

use super::args::ReplicatorArgs;

/// Writes a heartbeat every `interval` while capture runs, for ever. What fails is tried again with the next
/// one: an instance that cannot be written shows as growing lag. None is written while somebody else has the `turn`.
pub async fn keep_writing(args: &ReplicatorArgs, interval: Duration, turn: &Mutex<()>) {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        // Before capture has run, the table may not be there.
        if !args.board.get().running {
            continue;
        }
        let _turn = turn.lock().await;
        match args.source.heartbeat(args.clock.now()).await {
            Ok(server_id) => args.board.update(|status| status.server_id = server_id),
            Err(error) => tracing::debug!(%error, "no heartbeat was written"),
        }
    }
}
