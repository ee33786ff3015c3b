//! The port to the disk on which a node keeps its Raft log, its vote and its snapshot.

use std::ops::Range;

use crate::ports::StoreError;

/// What to do about a log that cannot be read.
pub const RESET_LOG_ADVICE: &str = "delete the file raft in the node's data directory and restart the node, which then copies the log \
     from the other nodes of its site; if the site has no other nodes, also pause again whatever was \
     paused, and repeat the changes made with `weft apply`";

/// Stores a few values by name, and log entries by index. There are at most a few thousand entries.
pub trait RaftDisk: Send + Sync {
    /// The value stored last under this name.
    fn value(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError>;
    /// The entries with these indexes that are there, in order.
    fn entries(&self, indexes: Range<u64>) -> Result<Vec<Vec<u8>>, StoreError>;
    /// The entry with the greatest index.
    fn last_entry(&self) -> Result<Option<Vec<u8>>, StoreError>;
    /// Writes a change atomically. It is durable on return, unless `may_be_lost` is set. Only one write runs
    /// at a time.
    fn write(&self, change: &DiskChange) -> Result<(), StoreError>;
}

/// One atomic write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskChange {
    /// Names and their new values.
    pub values: Vec<(&'static str, Vec<u8>)>,
    /// The indexes of the entries to remove before `entries` are added.
    pub remove: Range<u64>,
    /// The entries to add, with their indexes.
    pub entries: Vec<(u64, Vec<u8>)>,
    /// The change need not be synced. A crash may lose it, until the next change that is synced.
    pub may_be_lost: bool,
}
