//! Serves one follower. It sends the event buffer's frames byte for byte. The catalog entries, stamps and
//! other state of capture are each sent before the first frame that needs them. A follower with a different
//! history first gets a complete copy of the ledger.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use weft_core::capture::binlog::log_file::LogFiles;
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame;
use weft_core::capture::ledger::LedgerView;
use weft_core::capture::ledger::checkpoint::Checkpoint;
use weft_core::common::catalog::{CatalogEntry, CatalogId};
use weft_core::common::formats::Formats;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::legacy::PackedWatermark;
use weft_core::transport::channel::recovery::{StoredWatermark, WatermarkRecord};
use weft_core::transport::link::follow::{
    Follow, FollowedPosition, FollowerHistory, HistoryRelation, ToFollower, relation,
};
use weft_core::transport::link::message::FromServer;

use super::FollowHandle;
use super::credit::Credit;
use super::stream::{LinkError, MessageReader, MessageWriter};
use crate::binlog::args::CapturePosition;
use crate::binlog::catalog_identity::CatalogIdentity;
use crate::binlog::replace_history::STAMPS_MAX;
use crate::ports::FrameRef;
use crate::timing::PROGRESS_EVERY;

/// The task yields to the other tasks of its thread after this many frames.
const FRAMES_PER_TURN: u32 = 128;
/// The most catalog entries in one message.
const ENTRIES_MAX: usize = 64;
/// How far the clock of a node that wrote heartbeats before may have been ahead of this one's.
const CLOCKS_APART_US: u64 = 10_000_000;
/// The pause between attempts to copy the ledger between two transactions.
const BETWEEN: Duration = Duration::from_millis(2);

/// Serves the follower until the connection ends.
pub(super) async fn serve_follow<R, W>(
    follow: Follow,
    master: &FollowHandle,
    reader: &mut MessageReader<R>,
    writer: &mut MessageWriter<W>,
) -> Result<(), LinkError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let credit = Credit::new(follow.credit_bytes);
    let server = FollowServer {
        master,
        credit: &credit,
        writer,
        newest: master.args.newest.subscribe(),
        asked_at: master.args.clock.now(),
        sent: Scn::ZERO,
        entries: 0,
        catalog_identity: CatalogIdentity::default(),
        stamped: Scn::ZERO,
        stamps_known: Scn::ZERO,
        file: (0, 0),
        files: LogFiles::default(),
        aim: None,
        watermarks: HashMap::new(),
        report_due: Instant::now(),
    };
    let ended: Result<Infallible, LinkError> = tokio::select! {
        ended = credit.hear(reader) => ended,
        ended = server.run(follow.held) => ended,
    };
    ended.map(|never| match never {})
}

struct FollowServer<'a, W> {
    master: &'a FollowHandle,
    credit: &'a Credit,
    writer: &'a mut MessageWriter<W>,
    newest: watch::Receiver<Scn>,
    /// When the follower connected, by the clock with which heartbeats are written.
    asked_at: Micros,
    /// All complete transactions up to this SCN were sent.
    sent: Scn,
    /// Catalog entries below this id were sent.
    entries: u32,
    catalog_identity: CatalogIdentity,
    /// The SCN of the last raised stamp that was sent, and the SCN up to which all were sent.
    stamped: Scn,
    stamps_known: Scn,
    /// Epoch and number of the binlog file that the last frame came from.
    file: (u32, u32),
    /// The list of binlog files that was sent last.
    files: LogFiles,
    /// A capture position that is ahead of `sent`. Its GTIDs are reported when `sent` reaches it.
    aim: Option<CapturePosition>,
    /// The watermarks that were sent last.
    watermarks: HashMap<String, StoredWatermark>,
    report_due: Instant,
}

impl<W: AsyncWrite + Unpin> FollowServer<'_, W> {
    async fn run(mut self, held: Option<FollowerHistory>) -> Result<Infallible, LinkError> {
        loop {
            self.check_master()?;
            self.newest.borrow_and_update();
            match self.relation(held.as_ref()) {
                HistoryRelation::Ahead => self.keep_waiting().await?,
                HistoryRelation::Beginning => {
                    let held = held.as_ref().expect("nothing is no beginning");
                    (self.sent, self.entries, self.stamped) = (held.scn, held.entries, held.scn);
                    self.say(ToFollower::Continues).await?;
                    break;
                }
                HistoryRelation::Other => {
                    self.first_copy().await?;
                    break;
                }
            }
            // The channel cannot close, because this source's own arguments hold its sender.
            let _ = timeout(PROGRESS_EVERY, self.newest.changed()).await;
        }
        self.follow().await
    }

    fn relation(&self, held: Option<&FollowerHistory>) -> HistoryRelation {
        let buffer = &self.master.args.buffer;
        let catalog = |entries: u32| {
            let all = buffer.catalog();
            let first = all.get(..entries as usize)?;
            Some(HistoryDigest::of_catalog(first.iter().map(AsRef::as_ref)))
        };
        let heartbeat = self.master.args.status_cell.get().heartbeat;
        let is_current = heartbeat.is_some_and(|(written, _)| written.since(self.asked_at) > CLOCKS_APART_US);
        relation(held, buffer.newest(), is_current, |at| buffer.digest(at), catalog)
    }

    /// Tells the follower to wait. If capture is stopped it is refused instead, or its readers would wait
    /// without a reason.
    async fn keep_waiting(&mut self) -> Result<(), LinkError> {
        match self.master.args.status_cell.get().stop_reason {
            Some(reason) => Err(LinkError::CannotServe(reason)),
            None => self.say(ToFollower::NotYet).await,
        }
    }

    /// Fails if another node now captures the instance, or if this node's history was replaced.
    fn check_master(&mut self) -> Result<(), LinkError> {
        let args = &self.master.args;
        if !self.catalog_identity.holds(&*args.buffer) {
            return Err(LinkError::Closed);
        }
        match args.status_cell.get().captures {
            true => Ok(()),
            false => Err(LinkError::CannotServe(
                StopCode::NodeNotReady
                    .because(format!("this node is not capturing {} at the moment", args.instance)),
            )),
        }
    }

    async fn say(&mut self, message: ToFollower) -> Result<(), LinkError> {
        self.writer.send(&FromServer::ToFollower(Box::new(message))).await
    }

    /// Sends an image of the ledger, and everything else that a history needs to start at that transaction.
    async fn first_copy(&mut self) -> Result<(), LinkError> {
        let (image, reached) = self.image().await?;
        let (after, buffer) = (reached.scn, self.master.args.buffer.clone());
        let gone = || {
            LinkError::CannotServe(
                StopCode::NodeNotReady.because(format!("the event buffer no longer has SCN {after}")),
            )
        };
        let frames = buffer.digest(after).ok_or_else(gone)?;
        tracing::info!(instance = self.master.args.instance, %after, "sending a follower a new copy of the history");
        self.say(ToFollower::Begins { after, frames, gtids: reached.gtids.to_string() }).await?;
        self.send_before(after).await?;
        self.check_master()?;
        for chunk in image.into_chunks() {
            self.await_credit().await?;
            self.credit.take(chunk.len());
            self.say(ToFollower::Ledger(chunk)).await?;
            tokio::task::yield_now().await;
        }
        self.sent = after;
        Ok(())
    }

    /// Returns an image of the ledger between two transactions, and the capture position at that moment.
    async fn image(&mut self) -> Result<(Checkpoint, CapturePosition), LinkError> {
        let args = self.master.args.clone();
        loop {
            self.check_master()?;
            let (mut reached, newest) = (args.reached.get(), args.buffer.newest());
            let image = {
                let ledger = args.ledger.read();
                let is_whole = !ledger.is_midway() && Some(ledger.scn()) >= newest;
                is_whole.then(|| ledger.checkpoint())
            };
            if let Some(image) = image.filter(|_| newest.is_some() && reached.scn > Scn::ZERO) {
                let covered = reached.cover(&image, args.buffer.as_ref());
                covered.map_err(cannot_read)?;
                // Otherwise frames were appended meanwhile, and it is unknown whether the image includes
                // them.
                if Some(reached.scn) == newest {
                    return Ok((image, reached));
                }
            }
            if Instant::now() >= self.report_due {
                self.say(ToFollower::NotYet).await?;
                self.report_due = Instant::now() + PROGRESS_EVERY;
            }
            tokio::time::sleep(BETWEEN).await;
        }
    }

    async fn follow(&mut self) -> Result<Infallible, LinkError> {
        let mut reader = self.master.args.buffer.reader(self.sent).map_err(cannot_read)?;
        self.check_master()?;
        self.report_position().await?;
        let mut turn = 0;
        loop {
            self.newest.borrow_and_update();
            while let Some(frame) = reader.next().map_err(cannot_read)? {
                self.await_credit().await?;
                self.send_frame(frame).await?;
                turn += 1;
                if turn % FRAMES_PER_TURN == 0 {
                    tokio::task::yield_now().await;
                }
                if Instant::now() >= self.report_due {
                    self.check_master()?;
                    self.report_position().await?;
                }
            }
            self.writer.flush().await?;
            self.check_master()?;
            tokio::select! {
                changed = self.newest.changed() => changed.map_err(|_| LinkError::Closed)?,
                () = sleep_until(self.report_due) => self.report_position().await?,
            }
        }
    }

    async fn send_frame(&mut self, frame: FrameRef) -> Result<(), LinkError> {
        let prefix = frame::peek(&frame).map_err(cannot_read)?;
        // A reader that starts after a large transaction may still see its later parts.
        if prefix.scn.transaction() <= self.sent {
            return Ok(());
        }
        self.send_before(prefix.scn.transaction()).await?;
        self.credit.take(frame.len());
        self.writer.queue_frame(&frame).await?;
        if let Some(scn) = prefix.completes() {
            self.sent = scn;
            if self.aim.as_ref().is_some_and(|aim| aim.scn <= scn) {
                self.report_position().await?;
            }
        }
        Ok(())
    }

    /// Sends what a follower must have before it has the transaction at `scn`.
    async fn send_before(&mut self, scn: Scn) -> Result<(), LinkError> {
        let buffer = &self.master.args.buffer;
        loop {
            let ahead = (self.entries..).map_while(|id| buffer.catalog_entry(CatalogId(id)));
            // Later entries come from a transaction that the follower may have to capture itself.
            let needed = ahead.take_while(|entry| entry.began <= scn).take(ENTRIES_MAX);
            let entries: Vec<CatalogEntry> = needed.map(|entry| (*entry).clone()).collect();
            if entries.is_empty() {
                break;
            }
            self.entries += entries.len() as u32;
            self.writer.queue(&FromServer::Catalog(entries)).await?;
        }
        if (scn.epoch, scn.log_index) != self.file {
            self.file = (scn.epoch, scn.log_index);
            self.send_files().await?;
        }
        if scn > self.stamps_known {
            // A stamp is stored before its frame is appended.
            let known = self.master.args.buffer.newest().unwrap_or(scn);
            self.send_stamps().await?;
            self.stamps_known = known;
        }
        Ok(())
    }

    async fn send_files(&mut self) -> Result<(), LinkError> {
        let files = self.master.args.store.log_files().map_err(cannot_read)?;
        if files != self.files {
            self.files.clone_from(&files);
            self.queue(ToFollower::Files(files)).await?;
        }
        Ok(())
    }

    async fn send_stamps(&mut self) -> Result<(), LinkError> {
        loop {
            let stamps =
                self.master.args.store.stamps_after(self.stamped, STAMPS_MAX).map_err(cannot_read)?;
            let Some((last, _)) = stamps.last() else { return Ok(()) };
            self.stamped = *last;
            self.queue(ToFollower::Stamps(stamps)).await?;
        }
    }

    async fn queue(&mut self, message: ToFollower) -> Result<(), LinkError> {
        self.writer.queue(&FromServer::ToFollower(Box::new(message))).await
    }

    async fn await_credit(&mut self) -> Result<(), LinkError> {
        while self.credit.is_used_up() {
            self.writer.flush().await?;
            self.check_master()?;
            let _ = timeout(PROGRESS_EVERY, self.credit.more()).await;
        }
        Ok(())
    }

    /// Reports the position, the watermarks and the state of capture. Capture's GTIDs belong to one SCN, so
    /// they are reported only once that SCN has been sent.
    async fn report_position(&mut self) -> Result<(), LinkError> {
        let args = self.master.args.clone();
        let reached =
            self.aim.take().filter(|aim| aim.scn == self.sent).unwrap_or_else(|| args.reached.get());
        let gtids = (reached.scn == self.sent).then(|| reached.gtids.to_string());
        self.aim = (reached.scn > self.sent).then_some(reached);
        self.send_files().await?;
        let (moved, mut legacy_watermarks) = (self.moved_watermarks(), Vec::new());
        if args.upgrade.formats() == Formats::Previous {
            legacy_watermarks.extend(moved.into_iter().map(PackedWatermark::from));
        } else if !moved.is_empty() {
            self.queue(ToFollower::Watermarks(moved)).await?;
        }
        let horizon = args.ledger.read().horizon();
        let status = args.status_cell.get();
        let standing = FollowedPosition {
            scn: self.sent,
            gtids,
            server_id: status.server_id,
            file: status.file,
            horizon,
            reading_since: Micros::ZERO,
            stop_reason: status.stop_reason.as_ref().map(Reason::to_tagged),
            legacy_watermarks,
        };
        self.report_due = Instant::now() + PROGRESS_EVERY;
        self.say(ToFollower::Position(standing)).await
    }

    fn moved_watermarks(&mut self) -> Vec<WatermarkRecord> {
        let mut moved = Vec::new();
        for direction in &self.master.inbound {
            let Some(stored) = self.master.watermarks.load(direction) else { continue };
            if self.watermarks.get(direction) != Some(&stored) {
                moved.push(WatermarkRecord::new(direction, &stored));
                self.watermarks.insert(direction.clone(), stored);
            }
        }
        moved
    }
}

fn cannot_read(cause: impl Display) -> LinkError {
    LinkError::CannotServe(StopCode::NodeStorage.because(cause.to_string()))
}
