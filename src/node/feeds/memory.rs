//! Returns the memory of readers that have left to the system.
//!
//! The buffers of many readers lie between allocations that live on, so the allocator keeps their pages after they are freed.

use std::time::Duration;

use tokio::time::sleep;

use super::registry::FeedRegistry;
use super::threads;
use crate::memory::give_back_free_pages;

/// Returning pages briefly blocks the allocator, so it is done no more often than this.
const RETURN_EVERY: Duration = Duration::from_secs(5);

/// Runs for as long as it is awaited.
pub(super) async fn keep_returning(registry: &FeedRegistry) {
    // A connection frees its buffers a moment after its reader has left, so each departure counts for two rounds.
    let (mut gone_earlier, mut gone_last) = (0, 0);
    loop {
        sleep(RETURN_EVERY).await;
        let gone = registry.readers_gone();
        if gone > gone_earlier {
            let _ = threads::handle().spawn_blocking(give_back_free_pages).await;
        }
        (gone_earlier, gone_last) = (gone_last, gone);
    }
}
