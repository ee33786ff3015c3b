//! After a failover, keeps dumps from sending events that the promoted replica lacks, even before the archive
//! has recorded where the histories diverge.
//!
//! The archiver notices a promotion only at its next check, other nodes learn of it later, and a node that
//! has just started knows nothing of it. So a dump sends events only shortly after evidence that there was no
//! promotion: the archive grew, or the servers confirmed it.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use weft_actors::archive::reader::ArchiveReadError;
use weft_core::capture::binlog::primary::Promotion;

use super::context::ServerOptions;
use super::local_queries::AHEAD_MAX;

/// How long such evidence is trusted.
const TRUSTED_FOR: Duration = Duration::from_millis(100);
/// A dump sends for at least this multiple of the time that the check took, so that unresponsive servers
/// cannot keep it from catching up.
const SENDING_PER_ASKING: u32 = 10;

pub(super) struct PromotionGuard<'a> {
    options: &'a ServerOptions,
    /// When the evidence from the last check of the servers expires.
    trusted_until: Instant,
}

impl<'a> PromotionGuard<'a> {
    /// Checks all servers for a promotion.
    ///
    /// # Errors
    /// This and the following methods fail if a server was promoted, and the archive keeps offering events
    /// that it lacks.
    pub async fn begin(options: &'a ServerOptions) -> Result<PromotionGuard<'a>, ArchiveReadError> {
        let mut guard = PromotionGuard { options, trusted_until: Instant::now() };
        // The merger of a global instance handles the promotions of its members.
        if options.members.is_none() {
            guard.hold_back(|old| options.servers.promotion_over(old, None)).await?;
        }
        Ok(guard)
    }

    pub fn is_due(&self) -> bool {
        let has_grown = || self.options.archive.grew_at().is_some_and(|at| at.elapsed() < TRUSTED_FOR);
        self.options.members.is_none() && Instant::now() >= self.trusted_until && !has_grown()
    }

    pub async fn renew(&mut self) -> Result<(), ArchiveReadError> {
        let servers = &self.options.servers;
        self.hold_back(|old| servers.promotion_by_standbys(old)).await
    }

    async fn hold_back<F: Future<Output = Promotion>>(
        &mut self,
        promotion_over: impl FnOnce(u32) -> F,
    ) -> Result<(), ArchiveReadError> {
        let (mut listing, began) = (self.options.archive.watch(), Instant::now());
        let Some(archived) = listing.look().newest().map(|file| file.server.server_id) else { return Ok(()) };
        let promotion = promotion_over(archived).await;
        self.trusted_until = Instant::now() + TRUSTED_FOR.max(began.elapsed() * SENDING_PER_ASKING);
        let Promotion::Of(promoted) = promotion else { return Ok(()) };
        let parting = async {
            while listing.look().offers_more_than(&promoted, archived) {
                listing.changed().await;
            }
        };
        timeout(AHEAD_MAX, parting).await.map_err(|_| ArchiveReadError::Ahead)
    }
}
