//! Stores the Raft log and this node's vote on its disk, as openraft's log storage.

use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{Entry, RaftLogReader, StorageIOError, Vote};
use serde::Serialize;
use serde::de::DeserializeOwned;
use weft_core::cluster::site::NodeId;

use super::ports::{DiskChange, RESET_LOG_ADVICE, RaftDisk};
use super::{LogId, StorageError, Types};
use crate::offload::offload;
use crate::ports::StoreError;

const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
/// The wait before a write that failed is tried again.
const WRITE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Only one in this many failed writes is logged, because the log file may be on the same disk.
const LOG_EVERY: u64 = 60;

#[derive(Clone)]
pub(super) struct Log {
    disk: Arc<dyn RaftDisk>,
}

impl Log {
    pub(super) fn new(disk: Arc<dyn RaftDisk>) -> Log {
        Log { disk }
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, StoreError> {
        value(self.disk.as_ref(), name)
    }
}

/// Makes a change durable, and retries for as long as the disk fails. Meanwhile the node acknowledges nothing
/// that depends on the change, so it looks unresponsive to the others.
pub(super) async fn persist(disk: &Arc<dyn RaftDisk>, change: DiskChange) {
    let change = Arc::new(change);
    for failed in 0_u64.. {
        let (disk, change) = (disk.clone(), change.clone());
        match offload(move || disk.write(&change)).await {
            Ok(Ok(())) if failed == 0 => return,
            Ok(Ok(())) => return tracing::info!("the site's Raft log can be written again"),
            Ok(Err(cause)) if failed.is_multiple_of(LOG_EVERY) => {
                tracing::error!(%cause, "cannot write the site's Raft log; retrying every second");
            }
            Ok(Err(_)) => {}
            Err(cause) => tracing::error!(%cause,
                "the task that writes the site's Raft log failed; retrying"),
        }
        tokio::time::sleep(WRITE_AGAIN_AFTER).await;
    }
}

/// Tries once to write a change on which nothing depends, so that a failing disk blocks nothing.
pub(super) async fn attempt(disk: &Arc<dyn RaftDisk>, change: DiskChange) {
    let disk = disk.clone();
    if let Ok(Err(cause)) = offload(move || disk.write(&change)).await {
        tracing::debug!(%cause, "an optional write to the site's Raft log failed");
    }
}

/// Reads a value that was stored as JSON.
pub(super) fn value<T: DeserializeOwned>(disk: &dyn RaftDisk, name: &str) -> Result<Option<T>, StoreError> {
    let Some(bytes) = disk.value(name)? else { return Ok(None) };
    let damaged = |cause: serde_json::Error| StoreError {
        path: format!("{name} in the site's Raft log"),
        cause: format!("the value is damaged ({cause}); {RESET_LOG_ADVICE}"),
    };
    serde_json::from_slice(&bytes).map(Some).map_err(damaged)
}

pub(super) fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("plain data becomes JSON")
}

fn entry(bytes: impl AsRef<[u8]>) -> serde_json::Result<Entry<Types>> {
    serde_json::from_slice(bytes.as_ref())
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry<Types>>, StorageError> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let entries = self.disk.entries(start..end).map_err(|cause| StorageIOError::read_logs(&cause))?;
        let entries: serde_json::Result<Vec<Entry<Types>>> = entries.into_iter().map(entry).collect();
        Ok(entries.map_err(|cause| StorageIOError::read_logs(&cause))?)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError> {
        let last_purged_log_id: Option<LogId> =
            self.read(PURGED).map_err(|cause| StorageIOError::read(&cause))?;
        let last = self.disk.last_entry().map_err(|cause| StorageIOError::read_logs(&cause))?;
        let last = last.map(entry).transpose().map_err(|cause| StorageIOError::read_logs(&cause))?;
        let last = last.map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id, last_log_id: last.max(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<NodeId>) -> Result<(), StorageError> {
        persist(&self.disk, DiskChange { values: vec![(VOTE, json(vote))], ..DiskChange::default() }).await;
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<NodeId>>, StorageError> {
        Ok(self.read(VOTE).map_err(|cause| StorageIOError::read_vote(&cause))?)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        // This only lets a restarted node learn the agreed state sooner. It need not be durable, and every
        // entry waits for it.
        let values = vec![(COMMITTED, json(&committed))];
        attempt(&self.disk, DiskChange { values, may_be_lost: true, ..DiskChange::default() }).await;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        let committed: Option<Option<LogId>> =
            self.read(COMMITTED).map_err(|cause| StorageIOError::read(&cause))?;
        Ok(committed.flatten())
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
        I::IntoIter: Send,
    {
        let entries = entries.into_iter().map(|entry| (entry.log_id.index, json(&entry))).collect();
        persist(&self.disk, DiskChange { entries, ..DiskChange::default() }).await;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Result<(), StorageError> {
        persist(&self.disk, DiskChange { remove: from.index..u64::MAX, ..DiskChange::default() }).await;
        Ok(())
    }

    async fn purge(&mut self, up_to: LogId) -> Result<(), StorageError> {
        let values = vec![(PURGED, json(&up_to))];
        let remove = 0..up_to.index.saturating_add(1);
        persist(&self.disk, DiskChange { values, remove, ..DiskChange::default() }).await;
        Ok(())
    }
}
