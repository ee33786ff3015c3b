//! A node's archive of an instance's binlog, as its readers see it.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::Instant;
use weft_core::archive::listing::Listing;

use super::StoreError;

pub trait Archive: Send + Sync {
    /// What it has now.
    fn listing(&self) -> Arc<Listing> {
        self.watch().look()
    }
    /// The listing changes with every transaction that it gets.
    fn watch(&self) -> ListingWatch;
    /// When it got its last transaction; None: before the node started.
    fn grew_at(&self) -> Option<Instant>;
    /// A file by its number. It can be read to its end also where it is given up meanwhile.
    fn open(&self, number: u32) -> Result<Box<dyn ArchivedBytes>, StoreError>;
}

/// Gives copies of the listing, and never its lock: who held that and looked again would wait for ever behind a writer
/// that came in between, and the whole node with it.
pub struct ListingWatch(watch::Receiver<Arc<Listing>>);

impl ListingWatch {
    pub fn of(listing: &watch::Sender<Arc<Listing>>) -> ListingWatch {
        ListingWatch(listing.subscribe())
    }

    pub fn look(&mut self) -> Arc<Listing> {
        self.0.borrow_and_update().clone()
    }

    /// Until it is another than at the last look. Cancel-safe.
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
    /// Fills the buffer with those from a position on. Waits for the disk.
    fn read(&mut self, position: u64, buffer: &mut [u8]) -> Result<(), StoreError>;
}
