//! Makes numbered writes idempotent and ordered. The table `weft.client` has each client's last number and its outcome.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{WriteError, WriteNumber, WriteOutcome, Written};

/// The key of a row in `weft.client`. It covers the user, so nobody can read or disturb another user's outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId(pub [u8; 32]);

impl ClientId {
    pub fn of(app: &str, user: &str, number: &WriteNumber) -> ClientId {
        let mut digest = Sha256::new();
        for part in [number.instance.as_str(), app, user, number.client.as_str()] {
            digest.update((part.len() as u64).to_be_bytes());
            digest.update(part);
        }
        ClientId(digest.finalize().into())
    }
}

/// A row of `weft.client`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientRecord {
    pub id: ClientId,
    pub seq: u64,
    /// JSON that starts with the version of its format.
    pub outcome: String,
}

#[derive(Serialize, Deserialize)]
enum StoredOutcome {
    #[serde(rename = "1")]
    First(Result<Written, WriteError>),
}

/// The records of the clients in one transaction.
#[derive(Debug, Default)]
pub struct ClientRecords(BTreeMap<ClientId, TrackedRecord>);

#[derive(Debug)]
struct TrackedRecord {
    record: ClientRecord,
    /// The row exists, and the transaction has locked it.
    is_locked: bool,
    is_changed: bool,
}

impl ClientRecords {
    /// Starts with the rows that the transaction has locked.
    pub fn new(locked: Vec<ClientRecord>) -> ClientRecords {
        let tracked =
            |record: ClientRecord| (record.id, TrackedRecord { record, is_locked: true, is_changed: false });
        ClientRecords(locked.into_iter().map(tracked).collect())
    }

    /// Returns the answer to a write that must not run, because it or a later one has run already.
    pub fn recall(&self, id: ClientId, seq: u64) -> Option<WriteOutcome> {
        let last = &self.0.get(&id)?.record;
        if seq < last.seq {
            return Some(Err(WriteError::Superseded));
        }
        // A later release may have stored an outcome that this node cannot read.
        let stored = || {
            serde_json::from_str(&last.outcome)
                .map_or(Err(WriteError::Unavailable), |StoredOutcome::First(it)| it)
        };
        (seq == last.seq).then(stored)
    }

    /// Notes the outcome of a write that has run. A rejection is stored too. Otherwise a delayed copy of the request could
    /// succeed after the client was told that it failed.
    pub fn record(&mut self, id: ClientId, seq: u64, outcome: &WriteOutcome) {
        if outcome.as_ref().is_err_and(WriteError::is_temporary) {
            return;
        }
        let outcome =
            serde_json::to_string(&StoredOutcome::First(outcome.clone())).expect("an outcome has only texts");
        let is_locked = self.0.get(&id).is_some_and(|known| known.is_locked);
        self.0.insert(
            id,
            TrackedRecord { record: ClientRecord { id, seq, outcome }, is_locked, is_changed: true },
        );
    }

    /// Returns the rows to insert, and the rows to update. An absent row cannot be locked, so two copies of a client's first
    /// write may both run. The insert of the second then fails, and its transaction is rolled back.
    pub fn into_changes(self) -> (Vec<ClientRecord>, Vec<ClientRecord>) {
        let (mut new, mut changed) = (Vec::new(), Vec::new());
        for tracked in self.0.into_values().filter(|tracked| tracked.is_changed) {
            let rows = if tracked.is_locked { &mut changed } else { &mut new };
            rows.push(tracked.record);
        }
        (new, changed)
    }
}
