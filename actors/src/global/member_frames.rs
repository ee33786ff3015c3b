//! Reads one member's frames for the merger, and checks that the member's history still has what the log took from it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use weft_core::capture::buffer::frame::{self, FrameError};
use weft_core::capture::pipeline::member::{MemberEvent, MemberNote};
use weft_core::common::catalog::{CatalogEntry, CatalogId};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::transaction::{Body, RowStamp, Transaction};
use weft_core::outputs::feed::captured::member_since;
use weft_core::outputs::global::checkpoint::MemberProgress;
use weft_core::outputs::global::order::{MemberEntry, MergeSource};
use weft_core::outputs::global::transcribe::FrameMember;

use crate::binlog::args::ReplicatorArgs;
use crate::binlog::catalog_identity::CatalogIdentity;
use crate::binlog::refill::BinlogRefill;
use crate::history::{HistoryError, HistoryItem, HistoryReader};
use crate::ports::{FrameRef, SourceError};

const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Why a member cannot be read.
#[derive(Debug, Clone)]
pub(super) struct MemberTrouble {
    pub reason: Reason,
    /// Changes are lost, so only `skip` helps.
    pub is_loss: bool,
    pub since: Instant,
    retry_at: Instant,
}

enum ReadFailure {
    /// The node has replaced the member's history, so the frames that were read no longer fit its catalog.
    Replaced,
    Unavailable(Reason),
    Lost(Reason),
}

pub(super) struct MemberFrames {
    pub capture: Arc<ReplicatorArgs>,
    /// Changes whenever the member has new frames.
    pub newest: watch::Receiver<Scn>,
    pub trouble: Option<MemberTrouble>,
    index: usize,
    /// The name and the id of the global instance.
    global: (String, InstanceId),
    catalog: Vec<Arc<CatalogEntry>>,
    catalog_identity: CatalogIdentity,
    /// The frames after this SCN were captured for the global instance.
    since: Option<Scn>,
    /// The first reads ahead. The second reads the transactions that were not kept in memory.
    readers: [HistoryReader; 2],
    /// The commits in the log that have not been found in the member's history since the merger started.
    unconfirmed: BTreeSet<Scn>,
    /// Where the first reader started.
    start: Scn,
}

pub(super) fn not_captured(capture: &ReplicatorArgs) -> Reason {
    capture.status_cell.get().reason.unwrap_or_else(|| {
        StopCode::NodeNotReady
            .because(format!("{} is not captured for the global binlog yet", capture.instance))
    })
}

impl MemberFrames {
    pub fn new(
        global: &str,
        index: usize,
        capture: Arc<ReplicatorArgs>,
        progress: Option<&MemberProgress>,
    ) -> MemberFrames {
        let start = progress.map_or(Scn::ZERO, |progress| progress.cursor);
        let reader = |()| {
            HistoryReader::new(capture.buffer.clone(), Arc::new(BinlogRefill::new(capture.clone())), start)
        };
        let written = progress
            .into_iter()
            .flat_map(|progress| progress.ahead.iter().copied().chain([progress.written_to]));
        MemberFrames {
            newest: capture.newest.subscribe(),
            trouble: None,
            index,
            global: (global.to_owned(), InstanceId::of(global)),
            catalog: Vec::new(),
            catalog_identity: CatalogIdentity::default(),
            since: None,
            readers: [(); 2].map(reader),
            unconfirmed: written.filter(|scn| *scn != Scn::ZERO).collect(),
            start,
            capture,
        }
    }

    pub fn name(&self) -> &str {
        &self.capture.instance
    }

    pub fn member(&self) -> FrameMember<'_> {
        FrameMember { index: self.index, name: self.name(), catalog: &self.catalog }
    }

    /// The next entry is the first one after this SCN.
    pub fn seek(&mut self, after: Scn) {
        self.readers[0].seek(after);
    }

    /// Gives up what is lost. Returns the SCN after which reading continues.
    pub fn abandon_loss(&mut self) -> Scn {
        self.unconfirmed.clear();
        self.trouble = None;
        let after = self.readers[0].read_to().max(self.oldest().unwrap_or_default());
        self.seek(after);
        after
    }

    /// Returns `None` if there is no entry at the moment. [`MemberFrames::trouble`] may then say why.
    ///
    /// # Errors
    /// The merger must restart.
    pub async fn next(&mut self) -> Result<Option<MemberEntry>, Reason> {
        if self.trouble.as_ref().is_some_and(|trouble| Instant::now() < trouble.retry_at) {
            return Ok(None);
        }
        let after = self.readers[0].read_to();
        let (reason, is_loss) = match self.next_entry().await {
            Ok(entry) => {
                self.trouble = None;
                return Ok(entry);
            }
            Err(failure @ ReadFailure::Replaced) => return Err(self.reason_of(failure)),
            Err(ReadFailure::Unavailable(reason)) => (reason, false),
            Err(ReadFailure::Lost(reason)) => (reason, true),
        };
        self.seek(after);
        let since = self.trouble.as_ref().map_or_else(Instant::now, |trouble| trouble.since);
        self.trouble = Some(MemberTrouble { reason, is_loss, since, retry_at: Instant::now() + AGAIN_AFTER });
        Ok(None)
    }

    /// Starts to read this transaction again.
    pub fn read_again(&mut self, source: &MergeSource) {
        self.readers[1].seek(source.after);
    }

    /// The next part of the transaction that is being read again.
    ///
    /// # Errors
    /// The merger must restart.
    pub async fn next_part(&mut self, source: &MergeSource) -> Result<Transaction, Reason> {
        let read =
            self.next_frame(1).await.and_then(|bytes| self.decode(&bytes.ok_or(ReadFailure::Replaced)?));
        match read {
            Ok(part) if part.header.scn.transaction() == source.scn => {
                if part.completes().is_some() {
                    // That ends a refill, and lets the buffer delete the segment.
                    self.readers[1].seek(source.scn);
                }
                Ok(part)
            }
            Ok(_) => Err(self.reason_of(ReadFailure::Replaced)),
            Err(failure) => Err(self.reason_of(failure)),
        }
    }

    fn reason_of(&self, failure: ReadFailure) -> Reason {
        match failure {
            ReadFailure::Replaced => StopCode::HistoryReread
                .because(format!("this node has replaced its event buffer of {}", self.name())),
            ReadFailure::Unavailable(reason) | ReadFailure::Lost(reason) => reason,
        }
    }

    async fn next_entry(&mut self) -> Result<Option<MemberEntry>, ReadFailure> {
        let bytes = loop {
            match self.next_frame(0).await? {
                None => return Ok(None),
                // The last part of a large transaction has its note too.
                Some(bytes) if frame::peek(&bytes).is_ok_and(|prefix| prefix.completes().is_none()) => {
                    tokio::task::yield_now().await;
                }
                Some(bytes) => break bytes,
            }
        };
        let frame = self.decode(&bytes)?;
        let (scn, time) = (frame.header.scn.transaction(), frame.header.commit_time);
        self.confirm(scn)?;
        let note = MemberNote::of(&frame.raw).map_err(|_| self.damaged(&FrameError::Header))?;
        let rows = frame.rows().map_or(0, |rows| rows.rows.len());
        let event = match (note.event, &frame.header.body) {
            (_, Body::Heartbeat { .. }) => None,
            (MemberEvent::Barrier(..), _) if rows > 0 => Some(MemberEvent::Local),
            (MemberEvent::Barrier(global, _), _) if global != self.global.1 => None,
            (event, _) => Some(event),
        };
        let is_commit = matches!(event, Some(MemberEvent::Local | MemberEvent::Commit(_)));
        let is_kept = is_commit && frame.rows().is_none_or(|rows| rows.part.is_none());
        let bytes =
            if is_kept { bytes.len() + size_of::<Transaction>() + rows * size_of::<RowStamp>() } else { 0 };
        Ok(Some(MemberEntry { scn, time, event, frame: is_kept.then(|| Arc::new(frame)), bytes }))
    }

    /// Checks the commits in the log up to this transaction, which is the next one of the member's history.
    fn confirm(&mut self, next: Scn) -> Result<(), ReadFailure> {
        while let Some(scn) = self.unconfirmed.first().copied().filter(|scn| *scn <= next) {
            let buffer = &self.capture.buffer;
            let is_before_buffer = || buffer.oldest().is_some_and(|oldest| scn < oldest);
            if scn != next && (scn > self.start || buffer.digest(scn).is_none() && !is_before_buffer()) {
                return Err(self.lost(format!(
                    "the log has the transaction with SCN {scn} of {}, but the member's history no longer has it after a \
                     promotion or a crash",
                    self.name()
                )));
            }
            self.unconfirmed.pop_first();
        }
        Ok(())
    }

    fn lost(&self, what: String) -> ReadFailure {
        ReadFailure::Lost(StopCode::GlobalChangesLost.because(format!(
            "{what}. To continue, run `weft instance skip {}`, and then reload every reader of the log",
            self.global.0
        )))
    }

    fn decode(&self, bytes: &FrameRef) -> Result<Transaction, ReadFailure> {
        frame::decode(bytes).map_err(|error| self.damaged(&error))
    }

    fn damaged(&self, error: &FrameError) -> ReadFailure {
        ReadFailure::Unavailable(
            StopCode::NodeStorage.because(format!("the event buffer of {} is damaged: {error}", self.name())),
        )
    }

    fn read_catalog(&mut self) -> Result<(), ReadFailure> {
        let buffer = &*self.capture.buffer;
        if buffer.catalog_entry(CatalogId(self.catalog.len() as u32)).is_some() {
            self.catalog = buffer.catalog();
            self.since = member_since(&self.catalog, &self.global.0);
        }
        self.catalog_identity.holds(buffer).then_some(()).ok_or(ReadFailure::Replaced)
    }

    /// The event buffer has all of the member's frames for the global instance after this SCN.
    fn oldest(&self) -> Option<Scn> {
        self.since.map(|since| since.max(self.capture.buffer.oldest().unwrap_or(since)))
    }

    async fn next_frame(&mut self, reader: usize) -> Result<Option<FrameRef>, ReadFailure> {
        loop {
            let (after, is_refilling) = (self.readers[reader].read_to(), self.readers[reader].is_refilling());
            let item = self.readers[reader].next().await;
            // Catalog entries are stored before the frames that need them.
            self.read_catalog()?;
            match item.map_err(|error| self.failure_of(error))? {
                // The member was captured without the global instance for a while. Opening the reader again starts a refill.
                HistoryItem::Frame(_) if !is_refilling && self.since.is_none_or(|since| since > after) => {
                    return Err(ReadFailure::Unavailable(not_captured(&self.capture)));
                }
                HistoryItem::Frame(bytes) => return Ok(Some(bytes)),
                HistoryItem::Skipped => {}
                HistoryItem::CaughtUp => return Ok(None),
                HistoryItem::NotOpen => self.open(reader).await?,
            }
        }
    }

    async fn open(&mut self, reader: usize) -> Result<(), ReadFailure> {
        let oldest = self.oldest().ok_or_else(|| ReadFailure::Unavailable(not_captured(&self.capture)))?;
        let opened = if self.readers[reader].read_to() >= oldest {
            self.readers[reader].open_buffer()
        } else if self.capture.status_cell.get().captures {
            self.readers[reader].refill(oldest).await
        } else {
            // Only the capturing node may add to the schema history.
            return Err(ReadFailure::Unavailable(StopCode::HistoryUnavailable.because(format!(
                "the log needs changes of {0} that are older than its event buffer, and only the node that serves {0} \
                 can read them from the binlog. Drain nodes until one node serves both {0} and {1}",
                self.name(),
                self.global.0
            ))));
        };
        opened.map_err(|error| self.failure_of(error))
    }

    fn failure_of(&self, error: HistoryError) -> ReadFailure {
        match error {
            HistoryError::Refill { after, cause: SourceError::Purged(_) } => {
                self.lost(format!("the changes of {} after SCN {after} are no longer available", self.name()))
            }
            other => ReadFailure::Unavailable(
                StopCode::HistoryUnavailable.because(format!("{} cannot be read: {other}", self.name())),
            ),
        }
    }
}
