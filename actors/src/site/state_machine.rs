//! The Raft state machine of a site. It applies committed commands to the site's shared state, and saves and
//! installs snapshots.

use std::io::Cursor;
use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use openraft::{
    Entry, EntryPayload, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageIOError, StoredMembership,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use weft_core::cluster::site::{CommandVerdict, Member, NodeId, SiteState};

use super::log::{attempt, json, persist, value};
use super::ports::{DiskChange, RaftDisk};
use super::{LogId, StorageError, Types};
use crate::ports::StoreError;

const SNAPSHOT: &str = "snapshot";

/// The state is kept in memory. After a restart it is rebuilt from the snapshot and the later entries.
pub(super) struct SiteStateMachine {
    disk: Arc<dyn RaftDisk>,
    applied: Option<LogId>,
    members: StoredMembership<NodeId, Member>,
    state: watch::Sender<Arc<SiteState>>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    meta: SnapshotMeta<NodeId, Member>,
    state: SiteState,
}

impl SiteStateMachine {
    /// Returns the state machine, and a receiver that sees its state after each change.
    ///
    /// # Errors
    /// The snapshot cannot be read.
    pub(super) fn open(
        disk: Arc<dyn RaftDisk>,
    ) -> Result<(SiteStateMachine, watch::Receiver<Arc<SiteState>>), StoreError> {
        let saved: Option<Saved> = value(disk.as_ref(), SNAPSHOT)?;
        let (meta, state) = saved.map(|saved| (saved.meta, saved.state)).unwrap_or_default();
        let (state, seen) = watch::channel(Arc::new(state));
        Ok((SiteStateMachine { disk, applied: meta.last_log_id, members: meta.last_membership, state }, seen))
    }
}

/// The state at one moment, to be made a snapshot.
pub(super) struct Builder {
    disk: Arc<dyn RaftDisk>,
    saved: Saved,
}

impl RaftSnapshotBuilder<Types> for Builder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError> {
        let values = vec![(SNAPSHOT, json(&self.saved))];
        persist(&self.disk, DiskChange { values, ..DiskChange::default() }).await;
        Ok(snapshot(&self.saved))
    }
}

fn snapshot(saved: &Saved) -> Snapshot<Types> {
    Snapshot { meta: saved.meta.clone(), snapshot: Box::new(Cursor::new(json(&saved.state))) }
}

impl RaftStateMachine<Types> for SiteStateMachine {
    type SnapshotBuilder = Builder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId>, StoredMembership<NodeId, Member>), StorageError> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<CommandVerdict>, StorageError>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
        I::IntoIter: Send,
    {
        let mut state = SiteState::clone(&self.state.borrow());
        let mut verdicts = Vec::new();
        for entry in entries {
            self.applied = Some(entry.log_id);
            verdicts.push(match entry.payload {
                EntryPayload::Blank => CommandVerdict::Unchanged,
                EntryPayload::Normal(command) => state.apply(command),
                EntryPayload::Membership(members) => {
                    self.members = StoredMembership::new(Some(entry.log_id), members);
                    CommandVerdict::Changed
                }
            });
        }
        // This syncs the commit index. A node that restarted without its bootstrap id could follow another
        // group.
        if state.founding != self.state.borrow().founding {
            attempt(&self.disk, DiskChange::default()).await;
        }
        self.state.send_if_modified(|present| {
            let changed = **present != state;
            if changed {
                *present = Arc::new(state);
            }
            changed
        });
        Ok(verdicts)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.members.clone(),
            snapshot_id: self.applied.map_or_else(String::new, |applied| applied.to_string()),
        };
        Builder {
            disk: self.disk.clone(),
            saved: Saved { meta, state: SiteState::clone(&self.state.borrow()) },
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, Member>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        let state: SiteState = serde_json::from_slice(snapshot.get_ref())
            .map_err(|cause| StorageIOError::read_snapshot(Some(meta.signature()), &cause))?;
        let saved = Saved { meta: meta.clone(), state };
        let values = vec![(SNAPSHOT, json(&saved))];
        persist(&self.disk, DiskChange { values, ..DiskChange::default() }).await;
        self.applied = saved.meta.last_log_id;
        self.members = saved.meta.last_membership;
        self.state.send_replace(Arc::new(saved.state));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError> {
        let saved: Option<Saved> = value(self.disk.as_ref(), SNAPSHOT)
            .map_err(|cause| StorageIOError::read_snapshot(None, &cause))?;
        Ok(saved.as_ref().map(snapshot))
    }
}
