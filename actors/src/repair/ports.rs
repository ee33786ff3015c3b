//! What a repair needs from the databases and from other nodes.

use futures::future::BoxFuture;
use weft_core::apply::repair::LedgerTimes;
use weft_core::apply::verify::RowKey;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;

use super::rows::{RestatedGroup, RowDelta, StoredRow};
use crate::arrival::SourceEpochs;
use crate::ports::TargetError;

/// The reply to a call of a port.
pub type RepairCall<'a, T, E> = BoxFuture<'a, Result<T, E>>;
/// The rows of some keys at one instance, and the times of its ledger.
pub type RowsAndTimes = (Vec<StoredRow>, LedgerTimes);
/// The hash of a key, and its row as JSON if there is one.
pub type KeyAndJson = (KeyHash, Option<String>);

/// One table at all instances that have it. An instance is given by its index.
pub trait RepairedTable: Send {
    type Error: Send;

    /// Pairs each key with the other keys whose rows have one of its unique values, at any instance.
    fn rivals<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<(RowKey, RowKey)>, Self::Error>;
    /// For each key, how the row at each instance differs from that at the first.
    fn deltas<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<Vec<RowDelta>>, Self::Error>;
    /// Has the node that serves the instance [look](super::serving::look) at the keys. There is one row for each key.
    fn look(&mut self, at: usize, keys: Vec<RowKey>) -> RepairCall<'_, RowsAndTimes, Self::Error>;
    /// Has that node [restate](super::serving::restate) the groups, and returns how many of the first it has handled.
    fn restate(&mut self, at: usize, groups: Vec<RestatedGroup>) -> RepairCall<'_, usize, Self::Error>;
    /// See [`arrival_everywhere`](crate::arrival::arrival_everywhere).
    fn pass_barrier(&mut self) -> RepairCall<'_, SourceEpochs, Self::Error>;
    /// See [`current_epochs`](crate::arrival::current_epochs).
    fn epochs(&mut self) -> RepairCall<'_, SourceEpochs, Self::Error>;
    /// A column that this instance has, and the name of an instance that lacks it.
    fn lacking(&self, of: usize) -> Option<(&str, &str)>;
    /// The names and values of the key's columns.
    fn named_key(&self, key: &RowKey) -> Vec<(String, String)>;
}

/// A database session for one table at one instance. Dropping it rolls back what is not committed.
pub trait RepairSession: Send {
    /// A row that is locked, or the locked place of a missing row.
    type Held: Send + Sync;

    fn key_of(held: &Self::Held) -> KeyHash;
    /// Reads the rows, and keeps no lock.
    fn read<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<KeyAndJson>, TargetError>;
    /// The server's id, and the end of its binlog.
    fn position(&mut self) -> RepairCall<'_, (u32, LogPosition), TargetError>;
    /// Starts a transaction that locks the rows. Returns None if another session has locked one of them.
    fn hold<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Option<Vec<Self::Held>>, TargetError>;
    /// Logs the group's rows as they are, and records what they replace in the conflict log.
    fn restate<'a>(
        &'a mut self,
        held: &'a [Self::Held],
        group: &'a RestatedGroup,
    ) -> RepairCall<'a, (), TargetError>;
    fn commit(&mut self) -> RepairCall<'_, (), TargetError>;
}
