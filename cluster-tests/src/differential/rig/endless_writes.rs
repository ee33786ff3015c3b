//! Waits, while the table definitions differ, until no site writes to the tables any more. This detects sites
//! that send a row back and forth for ever, which would still be equal once their definitions match.

use std::time::{Duration, Instant};

use futures::future::join_all;

use super::{Run, TestRig};
use crate::differential::case::Side;
use crate::differential::report::Difference;
use crate::servers::Server;

/// Longer than a row takes from side to side.
const SILENCE: Duration = Duration::from_millis(500);

impl TestRig {
    pub(super) async fn linger(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        let began = Instant::now();
        loop {
            let positions = join_all(self.servers.iter().map(Server::binlog_position)).await;
            tokio::time::sleep(SILENCE).await;
            let mut written = Vec::new();
            for (side, position) in Side::ALL.into_iter().zip(positions) {
                if self.is_written_since(side, position, run).await {
                    written.push(side);
                }
            }
            if written.is_empty() {
                return Ok(());
            }
            if began.elapsed() > self.waits.arrival {
                return Err(Difference::Endless(written));
            }
        }
    }

    /// Whether rows of the case's tables are in the side's binlog from there on, or may be in its next file.
    async fn is_written_since(&mut self, side: Side, (file, position): (String, u64), run: &Run<'_>) -> bool {
        let is_of_case = |event: &str| run.names.iter().any(|name| event.ends_with(&format!(".{name})")));
        let events = Server::binlog_events_by(&mut self.conns[side as usize], &file, position).await;
        events
            .iter()
            .any(|event| event.contains("|Table_map|") && is_of_case(event) || event.contains("|Rotate|"))
    }
}
