//! The ports of a binlog archive: reading it, writing it, and the database servers that it is filled from.

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;
use weft_core::capture::binlog::primary::{Candidate, Promotion};
use weft_core::common::gtid::GtidPosition;
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition, ServerFacts};
use weft_core::outputs::archive::listing::Listing;

use super::{EventStream, SourceError, StoreError, StreamFrom};

pub trait Archive: Send + Sync {
    /// The current listing of its files.
    fn listing(&self) -> Arc<Listing> {
        self.watch().look()
    }
    /// Watches the listing, which changes with every archived transaction.
    fn watch(&self) -> ListingWatch;
    /// When the last transaction was archived, or `None` if none was since the node started.
    fn grew_at(&self) -> Option<Instant>;
    /// Opens a file by its number. It can be read to its end even if it is deleted meanwhile.
    fn open(&self, number: u32) -> Result<Box<dyn ArchivedBytes>, StoreError>;
}

/// Hands out snapshots of the listing, and never its lock. A caller that held the lock and took it again
/// would deadlock with a waiting writer, and block the whole node.
pub struct ListingWatch(watch::Receiver<Arc<Listing>>);

impl ListingWatch {
    pub fn of(listing: &watch::Sender<Arc<Listing>>) -> ListingWatch {
        ListingWatch(listing.subscribe())
    }

    pub fn look(&mut self) -> Arc<Listing> {
        self.0.borrow_and_update().clone()
    }

    /// Waits until the listing differs from the last snapshot. Cancel-safe.
    pub async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending().await
        }
    }

    pub async fn wait_for(mut self, is_there: impl Fn(&Listing) -> bool) {
        while !is_there(&self.look()) {
            self.changed().await;
        }
    }
}

/// The bytes of one file, as its server wrote them.
pub trait ArchivedBytes: Send {
    /// Fills the buffer with the bytes from `position` on. It blocks on the disk.
    fn read(&mut self, position: u64, buffer: &mut [u8]) -> Result<(), StoreError>;
}

/// An archive as its one writer uses it. The methods block on the disk, and their errors say what to do.
pub trait WritableArchive: Archive {
    /// Finds the stored files. It reads all of the newest one, and cuts off an incomplete transaction.
    fn load(&self) -> Result<(), StoreError>;
    /// Whether the disk has refused a write since the archive last grew. Bytes that overwrite the start of an
    /// incomplete transaction need no space, so they do not count as growth.
    fn is_failing(&self) -> bool;
    /// The newest file and its length in bytes, including an incomplete transaction.
    fn written(&self) -> Option<(ArchiveFile, u64)>;
    /// Discards what the newest file has after its last complete transaction.
    fn rewind(&self);
    /// Appends to the newest file. If the bytes are damaged, it fails and rewinds.
    fn append(&self, bytes: &[u8]) -> Result<(), StoreError>;
    /// Syncs and closes the newest file, and starts another. `head` holds at least its first event.
    fn begin(&self, about: ArchiveFile, head: &[u8]) -> Result<(), StoreError>;
    /// Deletes the newest file, so that the one before it is continued.
    fn drop_newest(&self) -> Result<(), StoreError>;
    /// Sets [`Listing::parted`].
    fn part(&self, at: Option<ArchivePosition>);
    /// Sets [`Listing::shared`].
    fn share(&self, to: Option<ArchivePosition>);
    /// Compresses one closed file, and deletes the oldest files until the rest fit into `keep_bytes` or only the newest
    /// is left. Returns the bytes in use, and whether there is more to do. It can take seconds, and may run
    /// concurrently with the other methods.
    fn tidy(&self, keep_bytes: u64) -> Result<(u64, bool), StoreError>;
}

/// The database servers of the archived instance.
pub trait ArchiveSource: Send + Sync {
    /// Asks the server with this id about itself and its binlog.
    fn look(&self, server_id: u32) -> BoxFuture<'_, Result<ServerBinlog, SourceError>>;
    /// See [`promotion_over`](weft_core::capture::binlog::primary::promotion_over).
    fn promotion_over(&self, old: u32, seen: Option<u32>) -> BoxFuture<'_, Promotion>;
}

/// What one server reports about itself and its binlog.
pub struct ServerBinlog {
    pub server: Candidate,
    pub facts: ServerFacts,
    /// The names and sizes of its binlog files, oldest first.
    pub files: Vec<(String, u64)>,
    /// MySQL's `gtid_purged`.
    pub purged: GtidPosition,
    pub dumps: Box<dyn BinlogDumps>,
}

/// Opens binlog dumps at one server.
pub trait BinlogDumps: Send + Sync {
    /// The events arrive exactly as the server sends them, including the artificial ones.
    fn open(&self, from: StreamFrom) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>>;
}
