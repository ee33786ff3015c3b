//! Measures how far a database is ahead of its binlog archive while replicas are connected to the binlog
//! server. The status adds this to the lag of each replica.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_actors::ports::archive::Archive;
use weft_actors::shared_cell::SharedCell;
use weft_actors::status::archive::ReplicaStatus;
use weft_core::outputs::archive::lag::ArchiveLag;
use weft_core::outputs::archive::listing::Listing;
use weft_mysql::archive::ArchiveLagGauge;
use weft_mysql::serve::BinlogServer;
use weft_mysql::servers::Servers;
use weft_storage::archive::DiskArchive;

const MEASURE_EVERY: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy)]
pub(super) struct MeasuredLead {
    lead: ArchiveLag,
    /// When the database was first seen to be ahead of the archive's current end.
    since: Instant,
}

impl MeasuredLead {
    /// Adds the archive's own lag to the lag of a replica that reads from the archive.
    pub fn add_to(self, replica: &mut ReplicaStatus, listing: &Listing) {
        let missing = self.lead.missing_from(listing);
        replica.is_behind_known = true;
        if missing > 0 && replica.place.is_some() {
            replica.behind_bytes += missing;
            replica.behind_ms += self.since.elapsed().as_millis() as u64;
        }
    }
}

/// Updates `lead` for ever. It is `None` while the server has no clients, or the database cannot be compared
/// with the archive.
pub(super) async fn keep_measuring(
    archive: &DiskArchive,
    servers: Arc<Servers>,
    server: &OnceLock<BinlogServer>,
    lead: &SharedCell<Option<MeasuredLead>>,
) {
    let mut gauge = ArchiveLagGauge::new(servers);
    loop {
        let has_clients = server.get().is_some_and(|server| !server.replicas().is_empty());
        let measured = if has_clients { gauge.measure(&archive.listing()).await } else { None };
        let before = lead.get().filter(|before| before.lead.bytes > 0);
        lead.set(measured.map(|lead| {
            let stalled = before.filter(|before| before.lead.from == lead.from);
            MeasuredLead { lead, since: stalled.map_or_else(Instant::now, |before| before.since) }
        }));
        sleep(MEASURE_EVERY).await;
    }
}
