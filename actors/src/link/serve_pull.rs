//! Serves one pull. It reads the instance's [history](crate::history), keeps the rows that the client wants, and sends
//! them as far as the client's credit allows.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use ::metrics::Counter;
use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use weft_core::capture::ddl::column_history::with_histories;
use weft_core::capture::ddl::lineage::provenance::Provenance;
use weft_core::capture::mark::receipts::Receipts;
use weft_core::capture::schema_history::types::entry_for_target;
use weft_core::common::catalog::{CatalogId, CatalogItem};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::time::Micros;
use weft_core::common::transaction::RowStamp;
use weft_core::transport::link::message::{FromServer, Pull};
use weft_core::transport::link::outgoing::{FilteredFrame, OutgoingPull, bytes_behind};

use super::credit::Credit;
use super::receipt_check::check_receipts;
use super::refusal::{ASK_ANOTHER, cannot_serve, not_here};
use super::stream::{LinkError, MessageReader, MessageWriter};
use super::{BACKLOG_BYTES, SOURCE_SILENT_MAX, SourceHandle};
use crate::binlog::buffer_search::name_lingers_until;
use crate::binlog::catalog_identity::CatalogIdentity;
use crate::history::{HistoryError, HistoryItem, HistoryReader};
use crate::metrics;
use crate::ports::{Clock, SourceError};
use crate::timing::PROGRESS_EVERY;

/// How long a follower may take to reach the client's position, before the client is sent to another node.
const FOLLOWER_LATE: Duration = Duration::from_secs(1);
/// A pull yields to the other tasks of its thread after this many frames, whether or not they were sent.
const FRAMES_PER_TURN: u32 = 128;
/// The same limit for entries of the schema history. Preparing each one reads the whole schema history.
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
    // An operator chooses where a rewind begins, so that SCN need not be a real position in the binlog.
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
            outgoing: OutgoingPull::new(filter, after),
            catalog_identity: CatalogIdentity::default(),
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
            has_checked_receipts: false,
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

/// The metrics of a pull, which are looked up once per connection.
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
    /// The server id that was sent to the client.
    server_id: u32,
    target: InstanceId,
    outgoing: OutgoingPull,
    /// The catalog from which entries were sent to the client.
    catalog_identity: CatalogIdentity,
    /// See [`Pull::renews_to`].
    renews_to: Scn,
    /// The last floor that was sent to the client, with the SCN at which it applies.
    floor_said: Option<(Scn, Micros)>,
    newest: watch::Receiver<Scn>,
    channel: String,
    counters: Counters,
    source: &'a SourceHandle,
    clock: &'a dyn Clock,
    credit: &'a Credit,
    writer: &'a mut MessageWriter<W>,
    progress_due: Instant,
    /// The position has moved past frames that were not sent, so the client needs a progress message.
    unreported: bool,
    /// The client's receipts were checked.
    has_checked_receipts: bool,
    /// The bytes read since the pull last reached the end of the buffer, or last reported a backlog.
    backlog_bytes: u64,
}

impl<W: AsyncWrite + Unpin> PullServer<'_, W> {
    async fn run(mut self) -> Result<Infallible, LinkError> {
        self.check_follower()?;
        self.await_follower().await?;
        let (buffer, refill) = (self.source.buffer.clone(), self.source.refill.clone());
        let mut history = HistoryReader::new(buffer, refill, self.outgoing.completed());
        self.open(&mut history).await?;
        let mut turn = 0_u32;
        loop {
            self.await_credit().await?;
            let is_refilling = history.is_refilling();
            let next =
                if is_refilling { self.meanwhile(history.next()).await? } else { history.next().await };
            if is_refilling && next.is_ok() {
                self.check_catalog_identity()?;
            }
            match next {
                Ok(HistoryItem::Frame(frame)) => self.pass(&frame).await?,
                Ok(HistoryItem::Skipped) => self.unreported = true,
                Ok(HistoryItem::CaughtUp) => {
                    self.await_frames().await?;
                    continue;
                }
                Ok(HistoryItem::NotOpen) => {
                    self.outgoing.passed_up_to(history.read_to());
                    self.unreported = true;
                    self.open(&mut history).await?;
                }
                Err(error) => self.fall_back(&mut history, error).await?,
            }
            turn = turn.wrapping_add(1);
            if turn.is_multiple_of(FRAMES_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
    }

    async fn open(&mut self, history: &mut HistoryReader) -> Result<(), LinkError> {
        self.newest.borrow_and_update();
        let opened = history.open_buffer();
        self.check_catalog_identity()?;
        match opened {
            Ok(()) => Ok(()),
            Err(error) => self.fall_back(history, error).await,
        }
    }

    /// Starts a refill if the event buffer cannot continue. Every other error ends the pull.
    async fn fall_back(&mut self, history: &mut HistoryReader, error: HistoryError) -> Result<(), LinkError> {
        let HistoryError::Buffer(cause) = &error else { return Err(self.refusal(error)) };
        if self.outgoing.is_midway() {
            return Err(cannot_serve(
                cause,
                StopCode::TransactionRestarted,
                "The transaction will be sent again",
            ));
        } else if self.source.starts.follows() {
            return Err(cannot_serve(cause, StopCode::NodeNotReady, ASK_ANOTHER));
        }
        let Some(until) = history.refill_end(cause) else { return Err(self.refusal(error)) };
        let after = history.read_to();
        self.counters.refills.increment(1);
        tracing::info!(channel = %self.channel, %after, %until, "reading changes from the source's binlog again");
        self.meanwhile(history.refill(until)).await?.map_err(|error| self.refusal(error))
    }

    /// The error that the client gets when the history cannot be read.
    fn refusal(&self, error: HistoryError) -> LinkError {
        let (after, cause) = match error {
            HistoryError::Buffer(cause) => {
                return cannot_serve(&cause, StopCode::NodeStorage, "Nothing newer can be read");
            }
            HistoryError::Refill { after, cause } => (after, cause.reason()),
            HistoryError::RefillIncomplete { after } => {
                (after, StopCode::HistoryUnavailable.because("its binlog ends inside a transaction"))
            }
        };
        // If capture is stopped, that must be fixed first, and its reason contains the advice.
        let cause = self.source.starts.stop_reason().unwrap_or(cause);
        let code = if cause.is_gap() { StopCode::BufferOverrun } else { StopCode::HistoryUnavailable };
        let text = format!("the event buffer no longer has the changes after SCN {after}");
        LinkError::CannotServe(code.because(cause.text).context(text))
    }

    /// A follower does not know how far the source has applied the changes that it relays.
    fn check_follower(&self) -> Result<(), LinkError> {
        let starts = &self.source.starts;
        if starts.follows() && starts.passed_on(&self.channel, self.target).is_some() {
            return Err(not_here(
                "this node is a follower, and cannot send changes that the source relays for other sites",
            ));
        }
        Ok(())
    }

    /// Closes the connection if the catalog was replaced. The client reconnects at once, and forgets its entries.
    fn check_catalog_identity(&mut self) -> Result<(), LinkError> {
        if self.catalog_identity.holds(&*self.source.buffer) { Ok(()) } else { Err(LinkError::Closed) }
    }

    /// A follower may lag slightly behind a client that last read from the serving node.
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

    /// Called at the end of the event buffer. It waits until the buffer grows or progress is due.
    async fn await_frames(&mut self) -> Result<(), LinkError> {
        self.backlog_bytes = 0;
        if self.unreported {
            self.progress().await?;
        }
        self.writer.flush().await?;
        // A stop is reported only now, because the changes that were captured before it are still valid.
        if let Some(reason) = self.source.starts.stop_reason() {
            return Err(LinkError::CannotServe(reason));
        }
        self.check_follower()?;
        // The client reconnects at once, and learns the new server id.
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
        self.newest.borrow_and_update();
        Ok(())
    }

    async fn await_credit(&mut self) -> Result<(), LinkError> {
        if self.credit.is_used_up() {
            self.writer.send(&FromServer::OutOfCredit).await?;
        }
        while self.credit.is_used_up() {
            tokio::select! {
                () = self.credit.more() => {}
                () = sleep_until(self.progress_due) => self.progress().await?,
            }
        }
        if Instant::now() >= self.progress_due {
            self.progress().await?;
        }
        Ok(())
    }

    /// Waits for something slow, and sends progress messages so that the client does not time out.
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
    async fn check_receipts_once(&mut self) -> Result<(), LinkError> {
        let (source, credit) = (self.source, self.credit);
        let is_due =
            |receipts: &&Receipts| !self.has_checked_receipts && source.buffer.newest() >= receipts.newest();
        if let Some(receipts) = credit.receipts.get().filter(is_due) {
            self.meanwhile(check_receipts(receipts, source)).await??;
            self.check_catalog_identity()?;
            self.has_checked_receipts = true;
        }
        Ok(())
    }

    async fn pass(&mut self, frame: &Bytes) -> Result<(), LinkError> {
        self.check_receipts_once().await?;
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
        let FilteredFrame { frame, catalog, heartbeat, rows_filtered } = passed;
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

    /// Sends the catalog entries for the rows after `after`. Preparing thousands of them would make the client time out,
    /// so they are sent as they become ready. A progress message cannot be sent instead, because it would claim that their
    /// frame had been sent.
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
            self.check_catalog_identity()?;
            self.writer.queue(&FromServer::Catalog(entries)).await?;
            if some.len() == ENTRIES_PER_TURN {
                self.writer.flush().await?;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn progress(&mut self) -> Result<(), LinkError> {
        let announced = self.outgoing.floor.announced();
        if let Some((scn, floor)) = announced.filter(|_| announced != self.floor_said) {
            self.writer.queue(&FromServer::Floor { scn, floor }).await?;
            self.floor_said = announced;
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
