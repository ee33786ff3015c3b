//! Where a node keeps its part of the group's log.

use std::ops::Range;

use crate::ports::StoreError;

/// What to do about a log that cannot be read.
pub const BEGIN_LOG_ANEW: &str = "delete the file raft in the node's data directory and restart the node, which then copies the log \
     from the other nodes of its site; if the site has no other nodes, also pause again whatever was \
     paused, and repeat the changes made with `weft apply`";

/// A few values by name, and the entries of a log by index. Small: thousands of entries at most.
pub trait RaftDisk: Send + Sync {
    /// The value stored last under this name.
    fn value(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError>;
    /// The entries with these indexes that are there, in order.
    fn entries(&self, indexes: Range<u64>) -> Result<Vec<Vec<u8>>, StoreError>;
    /// The entry with the greatest index.
    fn last_entry(&self) -> Result<Option<Vec<u8>>, StoreError>;
    /// Carries out all of the change or nothing; durable when it returns, unless it says that it need not be. One
    /// at a time.
    fn write(&self, change: &DiskChange) -> Result<(), StoreError>;
}

/// What changes together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskChange {
    /// Names and their new values.
    pub values: Vec<(&'static str, Vec<u8>)>,
    /// Indexes of entries that go, before `entries` come.
    pub remove: Range<u64>,
    /// By index.
    pub entries: Vec<(u64, Vec<u8>)>,
    /// It need not wait for the disk: it may be lost with the process, until the next change that may not.
    pub may_be_lost: bool,
}
