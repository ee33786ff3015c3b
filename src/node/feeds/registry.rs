//! Tracks the clients that are reading feeds from this node, and the progress of its sinks. The status and
//! the metrics are built from this state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use weft_actors::feed::reader::ReaderPlace;
use weft_actors::publisher::status::SinkStatus;
use weft_actors::shared_cell::SharedCell;
use weft_core::common::time::Micros;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};

use crate::admin::feeds::FeedRequest;

const READERS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct FeedRegistry(Mutex<RegistryState>);

#[derive(Default)]
pub(super) struct RegistryState {
    pub readers: BTreeMap<u64, Arc<ReaderProgress>>,
    began: u64,
    sinks: BTreeMap<String, SharedCell<SinkStatus>>,
    /// The feeds that have gauges.
    pub measured: BTreeSet<String>,
}

pub(super) struct ReaderProgress {
    pub request: FeedRequest,
    pub since: Micros,
    /// The reader's position, which is `None` until it has started, and the number of records sent so far.
    pub reached: SharedCell<(Option<ReaderPlace>, u64)>,
}

/// A reader's registration at the node. Dropping it removes the reader.
pub(super) struct ReaderRegistration {
    registry: Arc<FeedRegistry>,
    id: u64,
    pub status_cell: Arc<ReaderProgress>,
}

impl FeedRegistry {
    pub fn lock(&self) -> MutexGuard<'_, RegistryState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many readers have left since the node started.
    pub fn readers_gone(&self) -> u64 {
        let all = self.lock();
        all.began - all.readers.len() as u64
    }

    pub fn sink(&self, feed: &str) -> SharedCell<SinkStatus> {
        self.lock().sinks.entry(feed.to_owned()).or_default().clone()
    }

    pub fn registration(
        self: &Arc<Self>,
        request: FeedRequest,
        since: Micros,
    ) -> Result<ReaderRegistration, FeedError> {
        let mut all = self.lock();
        if all.readers.len() >= READERS_MAX {
            let detail =
                format!("this node already has the maximum of {READERS_MAX} feed readers. Try another node");
            return Err(FeedErrorKind::Unavailable.error(detail));
        }
        all.began += 1;
        let (id, status_cell) =
            (all.began, Arc::new(ReaderProgress { request, since, reached: SharedCell::default() }));
        all.readers.insert(id, status_cell.clone());
        Ok(ReaderRegistration { registry: self.clone(), id, status_cell })
    }
}

impl Drop for ReaderRegistration {
    fn drop(&mut self) {
        self.registry.lock().readers.remove(&self.id);
    }
}
