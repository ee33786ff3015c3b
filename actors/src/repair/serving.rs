//! The part of a repair that runs on the node that serves an instance. It reads rows with their versions, and
//! restates correct rows, which means that it logs them again so that they replicate.

use std::time::Duration;

use tokio::time::Instant;
use weft_core::apply::repair::LedgerTimes;
use weft_core::apply::verify::RowKey;

use super::ports::{RepairSession, RowsAndTimes};
use super::rows::{RestatedGroup, StoredRow};
use crate::binlog::args::ReplicatorArgs;
use crate::binlog::status::capture_is_behind;
use crate::ports::TargetError;

/// How long the ledger is waited for. Rows may be locked meanwhile.
const FENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// No further group is started after this time, because the node that asked gives up after some seconds.
const RESTATE_FOR: Duration = Duration::from_secs(1);

/// Reads the rows and then their versions, so that no version is older than its row. An instance without
/// `capture` has no versions.
///
/// # Errors
/// This function and the others fail if the server fails or capture is behind.
pub async fn look<S: RepairSession>(
    session: &mut S,
    capture: Option<&ReplicatorArgs>,
    keys: &[RowKey],
) -> Result<RowsAndTimes, TargetError> {
    let rows = session.read(keys).await?;
    if let Some(capture) = capture {
        write_heartbeat(capture).await?;
        fence(session, capture).await?;
    }
    let stored =
        |(key, json)| StoredRow { version: capture.and_then(|capture| capture.ledger.newest(&key)), json };
    let rows = rows.into_iter().map(stored).collect();
    Ok((rows, capture.map(|capture| LedgerTimes::of(&capture.ledger.read())).unwrap_or_default()))
}

/// Restates the first group, and as many more as a second allows. Returns how many groups were restated, or were skipped
/// because one of their rows was being written.
pub async fn restate<S: RepairSession>(
    session: &mut S,
    capture: &ReplicatorArgs,
    groups: &[RestatedGroup],
) -> Result<usize, TargetError> {
    let (began, are_small) = (Instant::now(), groups.iter().all(|group| group.is_small));
    if are_small && restate_together(session, capture, groups).await? {
        return Ok(groups.len());
    }
    let mut handled = 0;
    while handled < groups.len() && (handled == 0 || began.elapsed() < RESTATE_FOR) {
        restate_together(session, capture, &groups[handled..=handled]).await?;
        handled += 1;
    }
    Ok(handled)
}

/// Uses one transaction, and returns false if another session has locked one of the rows. A group is left out if one of
/// its rows was written since it was judged, by an application or by an earlier try of the same request.
async fn restate_together<S: RepairSession>(
    session: &mut S,
    capture: &ReplicatorArgs,
    groups: &[RestatedGroup],
) -> Result<bool, TargetError> {
    let keys: Vec<RowKey> = groups.iter().flat_map(|group| &group.rows).map(|row| row.key.clone()).collect();
    let Some(mut all) = session.hold(&keys).await? else { return Ok(false) };
    fence(session, capture).await?;
    for group in groups {
        let held: Vec<S::Held> = all.drain(..group.rows.len()).collect();
        let was_written = held
            .iter()
            .zip(&group.rows)
            .any(|(held, row)| capture.ledger.newest(&S::key_of(held)) > row.judged);
        if !was_written {
            session.restate(&held, group).await?;
        }
    }
    session.commit().await.map(|()| true)
}

/// Versions are chosen by the ledger's last heartbeat. There is none in a node's first second, and an old one after a
/// long outage, while the other sites' horizons may rise at any moment.
async fn write_heartbeat(capture: &ReplicatorArgs) -> Result<(), TargetError> {
    if capture.heartbeat.is_some() {
        let written = capture.source.writer.heartbeat(capture.clock.now()).await;
        written.map_err(|error| TargetError::Unreachable(error.to_string()))?;
    }
    Ok(())
}

/// Waits until the ledger has everything that the session's server has committed.
pub async fn fence<S: RepairSession>(session: &mut S, capture: &ReplicatorArgs) -> Result<(), TargetError> {
    let (server_id, position) = session.position().await?;
    match capture.ledger.passed(server_id, position, FENCE_TIMEOUT).await {
        true => Ok(()),
        false => Err(TargetError::Unreachable(capture_is_behind(&capture.instance))),
    }
}
