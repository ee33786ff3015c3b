//! Serves one pull: frames of the event buffer, cut down to what is wanted, under credit.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ::metrics::Counter;
use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use weft_core::catalog::{CatalogId, CatalogItem};
use weft_core::ddl::column_history::with_histories;
use weft_core::ddl::lineage::provenance::Provenance;
use weft_core::instance::InstanceId;
use weft_core::link::message::{FromClient, FromServer, Pull};
use weft_core::link::outgoing::{Outgoing, Passed, bytes_behind};
use weft_core::mark::receipts::Receipts;
use weft_core::schema_history::types::entry_for_target;
use weft_core::scn::Scn;
use weft_core::stop::{Reason, StopCode};
use weft_core::time::Micros;
use weft_core::transaction::RowStamp;

use super::refusal::{ASK_ANOTHER, cannot_serve, not_here};
use super::stream::{LinkError, MessageReader, MessageWriter, hear};
use super::vouch::vouch_for;
use super::{BACKLOG_BYTES, SOURCE_SILENT_MAX, SourceHandle};
use crate::binlog::numbering::Numbering;
use crate::binlog::when::name_lingers_until;
use crate::metrics;
use crate::pace::PROGRESS_EVERY;
use crate::ports::{BufferError, Clock, FrameReader, SourceError};

/// How long a follower may take to catch up with a reader before that is sent to another node.
const FOLLOWER_LATE: Duration = Duration::from_secs(1);
/// A pull gives the other tasks of its thread a turn after so many frames, sent or not.
const FRAMES_PER_TURN: u32 = 128;
/// The same for entries of the schema history, for each of which all of that is read.
const ENTRIES_PER_TURN: usize = 8;

/// Serves the pull until the connection ends.
pub(super) async fn serve_pull<R, W>(
    pull: Pull,
    source: &SourceHandle,
    clock: &dyn Clock,
    reader: &mut MessageReader<R>,
    writer: &mut MessageWriter<W>,
) -> Result<(), LinkError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let credit = Credit::new(pull.credit_bytes);
    // Where a rewind begins is an operator's word, and need be no place in the binlog.
    if let Some(had) = pull.after.max(pull.renews_to) {
        source.starts.note_reader(had);
    }
    let serving = async {
        let after = match pull.after {
            Some(after) => after,
            None => stored_start(source, &pull.channel).await?,
        };
        let filter = source.starts.filter(pull.filter.clone()).await;
        let filter = filter.map_err(|cause| LinkError::CannotServe(cause.reason()))?;
        let server_id = source.starts.server_id();
        writer.send(&FromServer::Begins { after, server_id }).await?;
        let server = PullServer {
            server_id,
            target: pull.filter.target,
            outgoing: Outgoing::new(filter, after),
            numbering: Numbering::default(),
            renews_to: pull.renews_to.unwrap_or(Scn::ZERO),
            floor_said: None,
            newest: source.newest.clone(),
            counters: Counters::of(&pull.channel),
            channel: pull.channel,
            source,
            clock,
            credit: &credit,
            writer,
            progress_due: Instant::now() + PROGRESS_EVERY,
            unreported: false,
            has_vouched: false,
            backlog_bytes: 0,
        };
        server.run().await
    };
    let ended: Result<Infallible, LinkError> = tokio::select! {
        ended = credit.hear(reader) => ended,
        ended = serving => ended,
    };
    ended.map(|never| match never {})
}

async fn stored_start(source: &SourceHandle, channel: &str) -> Result<Scn, LinkError> {
    let named = |cause: Reason| cause.context(format!("cannot find where channel {channel} starts"));
    let not_yet = |cause: String| LinkError::CannotServe(named(StopCode::NodeNotReady.because(cause)));
    match timeout(SOURCE_SILENT_MAX / 2, source.starts.channel_start(channel)).await {
        Ok(Ok(start)) => Ok(start),
        Ok(Err(SourceError::Unreachable(cause))) => Err(not_yet(cause)),
        Ok(Err(SourceError::Purged(cause) | SourceError::Refused(cause))) => {
            Err(LinkError::CannotBegin(named(cause)))
        }
        Err(_) => Err(not_yet("the source did not answer in time".to_owned())),
    }
}

/// Bytes of frames that may still be sent; below 0 once a frame overdrew.
pub(super) struct Credit {
    bytes: AtomicI64,
    more: Notify,
    /// What the client has received before. It presents them before it grants any credit.
    receipts: OnceLock<Receipts>,
}

impl Credit {
    pub(super) fn new(bytes: u64) -> Credit {
        let bytes = AtomicI64::new(i64::try_from(bytes).unwrap_or(i64::MAX));
        Credit { bytes, more: Notify::new(), receipts: OnceLock::new() }
    }

    /// Takes what the other side grants, until the connection fails.
    pub(super) async fn hear<R: AsyncRead + Unpin>(
        &self,
        reader: &mut MessageReader<R>,
    ) -> Result<Infallible, LinkError> {
        loop {
            match hear(reader).await? {
                FromClient::Credit { bytes } => self.add(bytes),
                FromClient::Call(bytes) => {
                    _ = self.receipts.set(Receipts::decode(&bytes).unwrap_or_default())
                }
                FromClient::StatusRequest => {}
            }
        }
    }

    fn add(&self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let add = |have: i64| Some(have.saturating_add(bytes));
        let _ = self.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        self.more.notify_one();
    }

    pub(super) fn take(&self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let sub = |have: i64| Some(have.saturating_sub(bytes));
        let _ = self.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, sub);
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) <= 0
    }

    /// Waits until more came. Cancel-safe.
    pub(super) async fn more(&self) {
        self.more.notified().await;
    }
}

/// Looked up once a connection.
struct Counters {
    frames: Counter,
    bytes: Counter,
    rows_filtered: Counter,
    refills: Counter,
}

impl Counters {
    fn of(channel: &str) -> Counters {
        let labels = [("channel", channel)];
        Counters {
            frames: metrics::LINK_FRAMES_SENT.counter(&labels),
            bytes: metrics::LINK_BYTES_SENT.counter(&labels),
            rows_filtered: metrics::LINK_ROWS_FILTERED.counter(&labels),
            refills: metrics::LINK_REFILLS.counter(&labels),
        }
    }
}

struct PullServer<'a, W> {
    /// As the client was told.
    server_id: u32,
    target: InstanceId,
    outgoing: Outgoing,
    /// Of the entries that the client was sent.
    numbering: Numbering,
    /// See [`Pull::renews_to`].
    renews_to: Scn,
    /// The floor that the client was told last, and where it holds.
    floor_said: Option<(Scn, Micros)>,
    newest: watch::Receiver<Scn>,
    channel: String,
    counters: Counters,
    source: &'a SourceHandle,
    clock: &'a dyn Clock,
    credit: &'a Credit,
    writer: &'a mut MessageWriter<W>,
    progress_due: Instant,
    /// Something was passed that the client cannot know of from the frames it got.
    unreported: bool,
    /// The client's receipts were checked.
    has_vouched: bool,
    /// Passed since the buffer's end, or since that was noted.
    backlog_bytes: u64,
}

impl<W: AsyncWrite + Unpin> PullServer<'_, W> {
    async fn run(mut self) -> Result<Infallible, LinkError> {
        let mut refilled_to: Option<Scn> = None;
        self.check_follower()?;
        self.await_follower().await?;
        loop {
            let at = self.outgoing.completed();
            let reader = self.source.buffer.reader(at);
            self.check_numbering()?;
            let cause = match reader {
                Ok(reader) => self.follow(reader).await?,
                Err(cause) => cause,
            };
            if self.outgoing.is_midway() {
                return Err(cannot_serve(
                    &cause,
                    StopCode::TransactionRestarted,
                    "The transaction will be sent again",
                ));
            }
            let until = match &cause {
                BufferError::TooOld { oldest, .. } => Some(*oldest),
                BufferError::Damaged { .. } => self.source.buffer.newest(),
                BufferError::NotRising { .. } | BufferError::Write { .. } => None,
            };
            if self.source.starts.follows() {
                return Err(cannot_serve(&cause, StopCode::NodeNotReady, ASK_ANOTHER));
            }
            let at = self.outgoing.completed();
            match until {
                // What was refilled and is still not served from the buffer never will be.
                Some(until) if refilled_to != Some(at) && until > at => self.refill(until).await?,
                _ => return Err(cannot_serve(&cause, StopCode::NodeStorage, "Nothing newer can be read")),
            }
            refilled_to = Some(self.outgoing.completed());
        }
    }

    /// A follower cannot say how far what the source passes on has come.
    fn check_follower(&self) -> Result<(), LinkError> {
        let starts = &self.source.starts;
        if starts.follows() && starts.passed_on(&self.channel, self.target).is_some() {
            return Err(not_here(
                "this node is a follower, and cannot send changes that the source relays for other sites",
            ));
        }
        Ok(())
    }

    /// No trouble: the client asks again at once, and forgets the entries that it has.
    fn check_numbering(&mut self) -> Result<(), LinkError> {
        if self.numbering.holds(&*self.source.buffer) { Ok(()) } else { Err(LinkError::Closed) }
    }

    /// A follower may be a moment behind who was served by its master.
    async fn await_follower(&mut self) -> Result<(), LinkError> {
        let (at, source) = (self.outgoing.completed(), self.source);
        let is_there = |_: &Scn| source.buffer.newest().is_some_and(|newest| newest >= at);
        if source.starts.follows()
            && !matches!(timeout(FOLLOWER_LATE, self.newest.wait_for(is_there)).await, Ok(Ok(_)))
        {
            return Err(not_here(&format!("this node has not copied the changes up to SCN {at} yet")));
        }
        Ok(())
    }

    /// Sends what the buffer has and waits for more; returns why the buffer cannot go on.
    async fn follow(&mut self, mut reader: Box<dyn FrameReader>) -> Result<BufferError, LinkError> {
        let mut turn = 0;
        loop {
            self.newest.borrow_and_update();
            loop {
                self.await_credit().await?;
                match reader.next() {
                    Ok(Some(frame)) => self.pass(&frame).await?,
                    Ok(None) => break,
                    Err(cause) => return Ok(cause),
                }
                turn += 1;
                if turn % FRAMES_PER_TURN == 0 {
                    tokio::task::yield_now().await;
                }
            }
            self.backlog_bytes = 0;
            if self.unreported {
                self.progress().await?;
            }
            self.writer.flush().await?;
            // Only now: what was captured before is still good.
            if let Some(reason) = self.source.starts.standstill() {
                return Err(LinkError::CannotServe(reason));
            }
            self.check_follower()?;
            // No trouble: the client asks again at once, and is told.
            if self.source.starts.server_id() != self.server_id {
                return Err(LinkError::Closed);
            }
            tokio::select! {
                changed = self.newest.changed() => {
                    if changed.is_err() {
                        return Err(not_here("capture has stopped on this node"));
                    }
                }
                () = sleep_until(self.progress_due) => self.progress().await?,
            }
        }
    }

    async fn await_credit(&mut self) -> Result<(), LinkError> {
        if self.credit.is_used_up() {
            self.writer.send(&FromServer::OutOfCredit).await?;
        }
        while self.credit.is_used_up() {
            tokio::select! {
                () = self.credit.more.notified() => {}
                () = sleep_until(self.progress_due) => self.progress().await?,
            }
        }
        if Instant::now() >= self.progress_due {
            self.progress().await?;
        }
        Ok(())
    }

    async fn refill(&mut self, until: Scn) -> Result<(), LinkError> {
        let after = self.outgoing.completed();
        let SourceHandle { refill, starts, .. } = self.source;
        let failed = |cause: Reason| {
            // What stops the capture is seen to first, and its reason has the advice.
            let cause = starts.standstill().unwrap_or(cause);
            let code = if cause.is_gap() { StopCode::BufferOverrun } else { StopCode::HistoryUnavailable };
            let text = format!("the event buffer no longer has the changes after SCN {after}");
            LinkError::CannotServe(code.because(cause.text).context(text))
        };
        self.counters.refills.increment(1);
        tracing::info!(channel = %self.channel, %after, %until, "reading changes from the source's binlog again");
        let opening = refill.refill(after, until);
        let mut stream = self.meanwhile(opening).await?.map_err(|cause| failed(cause.reason()))?;
        loop {
            self.await_credit().await?;
            let frame = self.meanwhile(stream.next()).await?.map_err(|cause| failed(cause.reason()))?;
            self.check_numbering()?;
            match frame {
                Some(frame) => self.pass(&frame).await?,
                None => break,
            }
        }
        if self.outgoing.is_midway() {
            return Err(failed(StopCode::HistoryUnavailable.because("its binlog ends inside a transaction")));
        }
        self.outgoing.passed_up_to(until);
        self.unreported = true;
        Ok(())
    }

    /// Waits for something slow and keeps the client assured.
    async fn meanwhile<T>(&mut self, slow: impl Future<Output = T>) -> Result<T, LinkError> {
        let mut slow = pin!(slow);
        loop {
            tokio::select! {
                done = &mut slow => return Ok(done),
                () = sleep_until(self.progress_due) => {
                    self.progress().await?;
                    self.writer.flush().await?;
                }
            }
        }
    }

    /// The client may have more than this node has captured yet. Its receipts are checked as soon as the node is past them.
    async fn vouch(&mut self) -> Result<(), LinkError> {
        let (source, credit) = (self.source, self.credit);
        let is_due = |receipts: &&Receipts| !self.has_vouched && source.buffer.newest() >= receipts.newest();
        if let Some(receipts) = credit.receipts.get().filter(is_due) {
            self.meanwhile(vouch_for(receipts, source)).await??;
            self.check_numbering()?;
            self.has_vouched = true;
        }
        Ok(())
    }

    async fn pass(&mut self, frame: &Bytes) -> Result<(), LinkError> {
        self.vouch().await?;
        self.backlog_bytes += frame.len() as u64;
        if self.backlog_bytes >= BACKLOG_BYTES {
            self.backlog_bytes = 0;
            self.source.backlog_sent.set(self.clock.now());
        }
        let before = self.outgoing.completed();
        let (renews_to, ledger) = (self.renews_to, &self.source.ledger);
        let replaced = |scn: Scn, row: &RowStamp| {
            let is_old = |key| ledger.newest(&key).is_some_and(|newest| newest > row.version);
            scn <= renews_to && row.keys().all(is_old)
        };
        let passed = match before < renews_to {
            true => self.outgoing.pass_unless(frame, replaced),
            false => self.outgoing.pass(frame),
        };
        let passed = passed.map_err(|cause| {
            LinkError::CannotServe(
                StopCode::NodeStorage
                    .because(format!("a transaction in the event buffer cannot be read: {cause}")),
            )
        })?;
        let Passed { frame, catalog, heartbeat, rows_filtered } = passed;
        if rows_filtered > 0 {
            self.counters.rows_filtered.increment(rows_filtered);
        }
        let Some(frame) = frame else {
            self.unreported = true;
            return Ok(());
        };
        if !catalog.is_empty() {
            self.send_entries(&catalog, before).await?;
        }
        self.credit.take(frame.len());
        self.counters.frames.increment(1);
        self.counters.bytes.increment(frame.len() as u64);
        self.writer.queue_frame(&frame).await?;
        if heartbeat {
            return self.progress().await;
        }
        // All parts of a large transaction count as sent with the last one.
        let scn = self.outgoing.completed();
        if scn > before {
            self.source.trace.sent(scn, self.outgoing.source_time(), &self.channel, self.target);
        }
        Ok(())
    }

    /// For the rows behind `after`. Those of thousands of tables take longer than a client bears silence, so they go out as they
    /// are ready. Progress cannot assure it meanwhile: that would say that their frame was sent.
    async fn send_entries(&mut self, ids: &[CatalogId], after: Scn) -> Result<(), LinkError> {
        let buffer = &*self.source.buffer;
        let (catalog, at) = (buffer.catalog(), self.outgoing.passing());
        let entry = |id: &CatalogId| {
            let missing = || {
                LinkError::CannotServe(
                    StopCode::NodeStorage.because(format!("the schema history has no entry {}", id.0)),
                )
            };
            let entry = entry_for_target(&catalog, &*buffer.catalog_entry(*id).ok_or_else(missing)?);
            let mut sent =
                with_histories(&catalog, entry.clone(), after, &|scn| name_lingers_until(buffer, scn));
            if let (CatalogItem::Table(logged), CatalogItem::Table(table)) = (&entry.what, &mut sent.what) {
                Provenance::of(&catalog, logged, at).attach(table);
            }
            Ok(sent)
        };
        for some in ids.chunks(ENTRIES_PER_TURN) {
            let entries = some.iter().map(entry).collect::<Result<_, LinkError>>()?;
            self.check_numbering()?;
            self.writer.queue(&FromServer::Catalog(entries)).await?;
            if some.len() == ENTRIES_PER_TURN {
                self.writer.flush().await?;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn progress(&mut self) -> Result<(), LinkError> {
        let said = self.outgoing.floor.said();
        if let Some((scn, floor)) = said.filter(|_| said != self.floor_said) {
            self.writer.queue(&FromServer::Floor { scn, floor }).await?;
            self.floor_said = said;
        }
        if let Some(floor) = self.source.starts.passed_on(&self.channel, self.target) {
            self.outgoing.floor.ask(self.clock.now(), floor);
        }
        let scn = self.outgoing.completed();
        let newest = self.source.buffer.newest();
        let message = FromServer::Progress {
            scn,
            source_time: self.outgoing.source_time(),
            sent_at: self.clock.now(),
            behind_bytes: newest.map_or(0, |newest| bytes_behind(scn, newest, self.source.buffer.size().0)),
        };
        self.writer.send(&message).await?;
        self.progress_due = Instant::now() + PROGRESS_EVERY;
        self.unreported = false;
        Ok(())
    }
}
