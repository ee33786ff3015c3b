//! Tracks the clients that are reading feeds from this node, and the progress of its sinks. The status and
//! the metrics are built from this state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use weft_actors::board::Board;
use weft_actors::feed::reader::ReaderPlace;
use weft_actors::publisher::status::SinkStatus;
use weft_core::feed::error::{FeedError, FeedErrorKind};
use weft_core::time::Micros;

use crate::admin::feeds::FeedRequest;

const READERS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct FeedBoards(Mutex<AllBoards>);

#[derive(Default)]
pub(super) struct AllBoards {
    pub readers: BTreeMap<u64, Arc<ReaderBoard>>,
    began: u64,
    sinks: BTreeMap<String, Board<SinkStatus>>,
    /// The feeds that have gauges.
    pub measured: BTreeSet<String>,
}

pub(super) struct ReaderBoard {
    pub request: FeedRequest,
    pub since: Micros,
    /// The reader's position, which is `None` until it has started, and the number of records sent so far.
    pub reached: Board<(Option<ReaderPlace>, u64)>,
}

/// A reader's registration at the node. Dropping it removes the reader.
pub(super) struct ReaderSeat {
    boards: Arc<FeedBoards>,
    id: u64,
    pub board: Arc<ReaderBoard>,
}

impl FeedBoards {
    pub fn lock(&self) -> MutexGuard<'_, AllBoards> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many readers have left since the node started.
    pub fn readers_gone(&self) -> u64 {
        let all = self.lock();
        all.began - all.readers.len() as u64
    }

    pub fn sink(&self, feed: &str) -> Board<SinkStatus> {
        self.lock().sinks.entry(feed.to_owned()).or_default().clone()
    }

    pub fn seat(self: &Arc<Self>, request: FeedRequest, since: Micros) -> Result<ReaderSeat, FeedError> {
        let mut all = self.lock();
        if all.readers.len() >= READERS_MAX {
            let detail =
                format!("this node already has the maximum of {READERS_MAX} feed readers. Try another node");
            return Err(FeedErrorKind::Unavailable.error(detail));
        }
        all.began += 1;
        let (id, board) = (all.began, Arc::new(ReaderBoard { request, since, reached: Board::default() }));
        all.readers.insert(id, board.clone());
        Ok(ReaderSeat { boards: self.clone(), id, board })
    }
}

impl Drop for ReaderSeat {
    fn drop(&mut self) {
        self.boards.lock().readers.remove(&self.id);
    }
}
