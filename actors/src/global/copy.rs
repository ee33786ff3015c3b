//! This node's copy of a global binlog. Every change is made under one lock, together with the check that the node has
//! not promised a later term. As an [`Archive`], it shows only the released part.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use tokio::time::Instant;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::archive::listing::Listing;
use weft_core::outputs::global::release::{CopyEnd, LogCopyStep, LogMark, MergerTerm};

use super::message::{LogOrder, LogReply, LogReplyHead, LogRequest};
use super::ports::LogStore;
use crate::ports::StoreError;
use crate::ports::archive::{Archive, ArchivedBytes, ListingWatch};
use crate::shared_cell::SharedCell;

/// The most bytes of a file in one message.
const PART_BYTES: u64 = 4 << 20;

pub(super) struct LogCopy {
    pub store: Arc<dyn LogStore>,
    state: Mutex<LogCopyState>,
    released: watch::Sender<Arc<Listing>>,
    grew_at: SharedCell<Option<Instant>>,
}

#[derive(Default)]
struct LogCopyState {
    /// The store is loaded, and stays so.
    is_open: bool,
    /// It is `None` until it has been read from the store.
    promised: Option<MergerTerm>,
    /// The end at which the copy was last synced for another node's merger.
    synced: Option<CopyEnd>,
}

/// Closes the copy when it is dropped.
pub(super) struct OpenCopy<'a>(&'a LogCopy);

impl Drop for OpenCopy<'_> {
    fn drop(&mut self) {
        *self.0.state() = LogCopyState::default();
    }
}

pub(super) fn storage_failure(error: StoreError) -> Reason {
    StopCode::NodeStorage.because(format!("the global binlog cannot be stored or read at {error}"))
}

pub(super) fn taken_over(term: MergerTerm) -> Reason {
    StopCode::TakenOver.because(format!("another merger has started, with term {}", term.0))
}

impl LogCopy {
    pub fn new(store: Arc<dyn LogStore>) -> LogCopy {
        LogCopy {
            store,
            state: Mutex::default(),
            released: watch::Sender::default(),
            grew_at: SharedCell::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, LogCopyState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Accepts requests until the result is dropped.
    pub fn accept_requests(&self) -> OpenCopy<'_> {
        self.state().is_open = true;
        OpenCopy(self)
    }

    fn promised_in(&self, state: &mut LogCopyState) -> Result<MergerTerm, StoreError> {
        let promised = state.promised.map_or_else(|| self.store.promised(), Ok)?;
        Ok(*state.promised.insert(promised))
    }

    pub fn promised(&self) -> Result<MergerTerm, Reason> {
        self.promised_in(&mut self.state()).map_err(storage_failure)
    }

    /// Where the copy ends, including an incomplete transaction.
    pub fn end(&self) -> Option<CopyEnd> {
        self.store.written().map(|(file, bytes)| CopyEnd::of(&file, bytes))
    }

    /// Makes a change for this node's own merger.
    ///
    /// # Errors
    /// The node has promised a later term, or the change fails.
    pub fn change(
        &self,
        term: MergerTerm,
        change: impl FnOnce(&dyn LogStore) -> Result<(), StoreError>,
    ) -> Result<(), Reason> {
        let mut state = self.state();
        match self.promised_in(&mut state).map_err(storage_failure)? {
            promised if promised == term => change(&*self.store).map_err(storage_failure),
            promised => Err(taken_over(promised)),
        }
    }

    /// The next step for a copy that ends at `theirs`, with its bytes.
    pub fn step_for(
        &self,
        listing: &Listing,
        theirs: Option<CopyEnd>,
    ) -> Result<(LogCopyStep, Vec<u8>), StoreError> {
        let (step, part) = LogCopyStep::towards(listing, theirs);
        let Some((number, range)) = part else { return Ok((step, Vec::new())) };
        let mut bytes = vec![0; (range.end - range.start).min(PART_BYTES) as usize];
        self.store.open(number)?.read(range.start, &mut bytes)?;
        Ok((step, bytes))
    }

    /// Lets clients read up to the mark. The copy must agree with the merger's.
    pub fn release(&self, mark: &LogMark) {
        let whole = self.store.listing();
        if self.released.send_if_modified(|released| mark.limit(&whole, Arc::make_mut(released))) {
            self.grew_at.set(Some(Instant::now()));
        }
    }

    /// It blocks on the disk.
    pub fn answer(&self, request: &LogRequest) -> LogReply {
        let mut state = self.state();
        if !state.is_open {
            return LogReply::failed("it has not loaded its copy of the log yet".to_owned());
        }
        match self.carry_out(&mut state, request) {
            Ok(reply) => {
                let head = LogReplyHead {
                    promised: state.promised.unwrap_or_default(),
                    end: self.end(),
                    ..reply.head
                };
                LogReply { head, bytes: reply.bytes }
            }
            Err(error) => LogReply::failed(error.to_string()),
        }
    }

    fn carry_out(&self, state: &mut LogCopyState, request: &LogRequest) -> Result<LogReply, StoreError> {
        let (term, promised, mut reply) = (request.head.term, self.promised_in(state)?, LogReply::default());
        if term > promised {
            self.store.promise(term)?;
            state.promised = Some(term);
            // Only complete transactions count in an election.
            self.store.rewind();
        } else if term < promised || matches!(request.head.order, LogOrder::Promise) {
            return Ok(reply);
        }
        match &request.head.order {
            LogOrder::Promise | LogOrder::Report => {}
            LogOrder::Fetch { have } => {
                let (step, bytes) = self.step_for(&self.store.listing(), *have)?;
                (reply.head.step, reply.bytes) = (Some(step), bytes);
            }
            LogOrder::Write { expects, .. } if *expects != self.end() => return Ok(reply),
            LogOrder::Write { step, released, .. } => {
                take_step(&*self.store, step, &request.bytes)?;
                if step.leaves_prefix() {
                    if state.synced != self.end() {
                        self.store.sync()?;
                        state.synced = self.end();
                    }
                    reply.head.synced = self.store.listing().end();
                    released.iter().for_each(|mark| self.release(mark));
                }
            }
        }
        reply.head.is_done = true;
        Ok(reply)
    }
}

pub(super) fn take_step(store: &dyn LogStore, step: &LogCopyStep, bytes: &[u8]) -> Result<(), StoreError> {
    match step {
        LogCopyStep::Append => store.append(bytes),
        LogCopyStep::Begin(file) => store.begin((**file).clone(), bytes),
        LogCopyStep::Cut(length) => store.cut(*length),
        LogCopyStep::Drop => store.drop_newest(),
        LogCopyStep::Rest => Ok(()),
    }
}

impl Archive for LogCopy {
    fn watch(&self) -> ListingWatch {
        ListingWatch::of(&self.released)
    }

    fn grew_at(&self) -> Option<Instant> {
        self.grew_at.get()
    }

    fn open(&self, number: u32) -> Result<Box<dyn ArchivedBytes>, StoreError> {
        self.store.open(number)
    }
}
