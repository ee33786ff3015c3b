//! The port to the files that a node keeps for capture besides the event buffer: the ledger checkpoint,
//! raised stamps, the list of binlog files, and spill files for large transactions.

use weft_core::capture::binlog::log_file::LogFiles;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;

/// One instance's files in the data directory. They are a cache, and can be rebuilt as long as the instance
/// has its binlog.
pub trait CaptureStore: Send + Sync {
    /// The chunks of the newest ledger checkpoint, in the order they were saved; None if there is
    /// none.
    fn load_ledger(&self) -> Result<Option<Vec<Vec<u8>>>, StoreError>;
    /// Replaces the checkpoint, atomically and durably.
    fn save_ledger(&self, chunks: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), StoreError>;
    /// Creates a temporary file for the chunks of one large transaction.
    fn spill(&self) -> Result<Box<dyn Spill>, StoreError>;
    /// Remembers a local transaction whose version time is not its commit time.
    fn record_stamp(&self, scn: Scn, time: Micros) -> Result<(), StoreError>;
    /// The version times remembered from `after` (exclusive) on, the first `count_max` of them.
    fn stamps_after(&self, after: Scn, count_max: usize) -> Result<Vec<(Scn, Micros)>, StoreError>;
    /// Deletes the stamps of transactions before this SCN, once there are enough of them. It may take long,
    /// and stamps can be recorded meanwhile.
    fn forget_stamps(&self, before: Scn) -> Result<(), StoreError>;
    /// The binlog files that were captured last.
    fn log_files(&self) -> Result<LogFiles, StoreError>;
    /// Replaces the list, durably.
    fn save_log_files(&self, files: &LogFiles) -> Result<(), StoreError>;
    /// Durably stores a replacement for all of the node's data for the instance, including the event buffer.
    /// That data is void from then on, until [`CaptureStore::replaced`] is called. Without parts, the data is
    /// only deleted.
    ///
    /// # Errors
    /// A part cannot be read or stored. The existing data then stays valid.
    fn replace_by(&self, parts: SpilledChunks<'_>) -> Result<(), StoreError>;
    /// Reads the parts of the stored replacement.
    fn replacement(&self) -> Result<SpilledChunks<'_>, StoreError>;
    /// Deletes everything in this store except the replacement.
    fn forget(&self) -> Result<(), StoreError>;
    /// Deletes the replacement, because the node's data is complete again or empty.
    fn replaced(&self) -> Result<(), StoreError>;
    /// Whether a replacement is unfinished. A crash may then have left any part of the data.
    fn is_void(&self) -> Result<bool, StoreError>;
}

/// A temporary file with the chunks of one large transaction. Dropping it frees the space.
pub trait Spill: Send {
    fn push(&mut self, chunk: &[u8]) -> Result<(), StoreError>;
    /// Reads the chunks from the start, one at a time. It can be called repeatedly.
    fn chunks(&mut self) -> Result<SpilledChunks<'static>, StoreError>;
}

/// Reads chunks back in the order they were pushed.
pub type SpilledChunks<'a> = Box<dyn Iterator<Item = Result<Vec<u8>, StoreError>> + Send + 'a>;

/// A file in the node's data directory could not be read or written.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{path}: {cause}")]
pub struct StoreError {
    pub path: String,
    pub cause: String,
}
