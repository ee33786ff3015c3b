//! Marks a direction as stopped when it has no error of its own, but has waited too long for a database or a
//! link.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::transport::channel::stall::StallTimer;

use crate::admin::AdminState;
use crate::node::runtime::Runtime;
use crate::node::view::reasons;
use crate::node::view::status::NodeState;

/// This matches the interval at which other nodes are polled.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs for as long as the configuration is in use.
pub async fn keep_looking(state: &NodeState, runtime: &Runtime) {
    let all =
        runtime.workers.iter().flat_map(|worker| worker.directions.iter().map(move |one| (worker, one)));
    let mut timed: Vec<_> =
        all.map(|(worker, direction)| (worker, direction, StallTimer::default())).collect();
    let began = Instant::now();
    loop {
        sleep(LOOK_EVERY).await;
        let report = state.status();
        for (worker, direction, timer) in &mut timed {
            let is_served = worker.is_served();
            let shown = report.channels.iter().find(|shown| {
                (&shown.name, &shown.from, &shown.to) == (&direction.channel, &direction.from, &direction.to)
            });
            direction.status_cell.update(|status| {
                status.backlog_bytes = shown.and_then(|shown| shown.lag_bytes);
                let outage = reasons::outage(&report, direction, status).filter(|_| is_served);
                let is_stalled = timer.look(outage.is_some(), status.watermark_moved, began.elapsed());
                status.stalled_by = outage.filter(|_| is_stalled);
            });
        }
    }
}
