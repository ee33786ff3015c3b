//! Refills: captures transactions again that the event buffer no longer has, from the instance's binlog or
//! its archive.
//!
//! The rows get the same versions as the first time. Replicated rows have their versions in the marks, and a
//! local transaction's version time is its commit time unless capture has stored another. Only a row's base,
//! the version that it replaced, is unknown if it precedes the refill. That is harmless, because versions
//! alone decide which change wins, and the target detects a conflict from its own row.

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::capture::buffer::frame;
use weft_core::capture::pipeline::CapturePass;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::time::Micros;
use weft_core::common::transaction::Transaction;

use super::args::ReplicatorArgs;
use super::dump_position::DumpPosition;
use super::error::CaptureError;
use super::pipe::{CaptureDriver, Output};
use crate::panics::catch_panic;
use crate::ports::FrameStream;
use crate::ports::Refill;
use crate::ports::{CaptureStart, EventStream, FrameRef, SourceError, StreamFrom};
use crate::task;

/// The [`Refill`] that reads from an instance's binlog or archive.
pub struct BinlogRefill {
    args: Arc<ReplicatorArgs>,
}

impl BinlogRefill {
    pub fn new(args: Arc<ReplicatorArgs>) -> BinlogRefill {
        BinlogRefill { args }
    }
}

impl Refill for BinlogRefill {
    fn refill(&self, after: Scn, until: Scn) -> BoxFuture<'_, Result<Box<dyn FrameStream>, SourceError>> {
        Box::pin(async move {
            let legs = self.legs(after, until).await?;
            tracing::info!(instance = self.args.instance, %after, %until, "reading changes from the binlog again");
            Ok(Box::new(RefillStream::start(legs, until)) as Box<dyn FrameStream>)
        })
    }
}

impl BinlogRefill {
    /// Opens one dump for each server that the range covers. Only the archive has the positions of a former
    /// primary.
    async fn legs(&self, after: Scn, until: Scn) -> Result<Vec<RefillLeg>, SourceError> {
        let ReplicatorArgs { instance, source, store, .. } = &*self.args;
        let gone =
            || {
                SourceError::Purged(StopCode::BufferOverrun.because(format!(
                    "SCN {after} of {instance} is from a server that is no longer its primary"
                )))
            };
        let servers: Vec<CapturedServer> = CapturedServer::all_of(&self.args.buffer.catalog()).collect();
        let server = servers.iter().find(|server| server.epoch == after.epoch).ok_or_else(gone)?;
        let files = store.log_files().map_err(|error| as_source_error(error.into()))?;
        // The lost transactions would be skipped silently.
        if files.lost() == Some(server.epoch) {
            return Err(lost(instance));
        }
        let end = LogPosition { log_index: until.log_index, log_pos: until.log_pos };
        let Some((file, position)) = server.place_after(after) else {
            let is_it =
                |start: &CaptureStart| [after.epoch, until.epoch] == [start.epoch; 2] && start.position == 0;
            let start = source.writer.history().await?.filter(is_it).ok_or_else(gone)?;
            return Ok(vec![self.leg_from_start(start, after, end).await?]);
        };
        let place = DumpPosition {
            from: StreamFrom::Position { file, position },
            epoch: server.epoch,
            server_id: server.server_id,
            log_index: after.log_index,
            log_pos: after.log_pos,
            gtids: GtidPosition::default(),
            listed: None,
        };
        if *server == servers[0] {
            let stream = source.reader.stream(place.from.clone(), place.server_id).await?;
            return Ok(vec![self.leg(stream, &place, after, end).await?]);
        }
        let old = source
            .reader
            .archived(&place.from, place.server_id)
            .filter(|_| server.server_id != servers[0].server_id);
        let old = old.ok_or_else(gone)?;
        if until.epoch == after.epoch && old.end >= end {
            return Ok(vec![self.leg(old.events, &place, after, end).await?]);
        }
        // The GTIDs at the start of an epoch are known only for the newest epoch.
        let is_next = |next: &CaptureStart| {
            next.epoch == after.epoch + 1
                && next.epoch == until.epoch
                && next.position == 0
                && old.gtids.contains(&next.gtid)
        };
        let next = source.writer.history().await?.filter(is_next).ok_or_else(gone)?;
        let first = self.leg(old.events, &place, after, old.end).await?;
        let first = RefillLeg { only: Some(next.gtid.clone()), ..first };
        Ok(vec![first, self.leg_from_start(next, after, end).await?])
    }

    /// Opens a dump at the start of an epoch that began by GTID.
    async fn leg_from_start(
        &self,
        start: CaptureStart,
        after: Scn,
        end: LogPosition,
    ) -> Result<RefillLeg, SourceError> {
        let CaptureStart { epoch, server_id, gtid: gtids, .. } = start;
        let place = DumpPosition {
            from: StreamFrom::Gtid(gtids.clone()),
            epoch,
            server_id,
            log_index: 0,
            log_pos: 0,
            gtids,
            listed: None,
        };
        let stream = self.args.source.reader.stream(place.from.clone(), server_id).await?;
        self.leg(stream, &place, after, end).await
    }

    async fn leg(
        &self,
        stream: Box<dyn EventStream>,
        place: &DumpPosition,
        after: Scn,
        end: LogPosition,
    ) -> Result<RefillLeg, SourceError> {
        let stamps = self.args.store.stamps_after(after, usize::MAX);
        let stamps = stamps.map_err(|error| as_source_error(error.into()))?;
        let reading = CapturePass::Again(stamps.into_iter().collect());
        let pipe = CaptureDriver::new(self.args.clone(), place, reading).await.map_err(as_source_error)?;
        Ok(RefillLeg { instance: self.args.instance.clone(), stream, pipe, end, only: None })
    }
}

fn lost(instance: &str) -> SourceError {
    SourceError::Purged(StopCode::BufferOverrun.because(format!(
        "{instance} has lost transactions that were captured, and the event buffer no longer has them"
    )))
}

/// How many frames may wait for the reader. Large transactions are split into frames too, so memory is always
/// bounded.
const FRAMES_AHEAD: usize = 16;

/// The part of a refill that is read from one server.
struct RefillLeg {
    instance: String,
    stream: Box<dyn EventStream>,
    pipe: CaptureDriver,
    end: LogPosition,
    /// The GTIDs that were captured from this server. The archive may have more, which capture got from the
    /// next server.
    only: Option<GtidPosition>,
}

async fn read_all(legs: Vec<RefillLeg>, output: &mut ToReader) -> Result<(), SourceError> {
    for leg in legs {
        leg.read(output).await.map_err(as_source_error)?;
    }
    Ok(())
}

impl RefillLeg {
    async fn read(mut self, output: &mut ToReader) -> Result<(), CaptureError> {
        output.only = self.only;
        while self.pipe.engine().position() < self.end && !output.frames.is_closed() {
            for event in self.stream.next().await?.iter() {
                self.pipe.take_event(event, output).await?;
                let position = self.pipe.engine().position();
                // A dump continues with the next file even if a crash has truncated this one.
                if position.log_index > self.end.log_index {
                    return Err(lost(&self.instance).into());
                } else if position >= self.end {
                    break;
                }
            }
        }
        Ok(())
    }
}

struct ToReader {
    frames: mpsc::Sender<Result<FrameRef, SourceError>>,
    until: Scn,
    only: Option<GtidPosition>,
}

impl Output for ToReader {
    async fn frame(&mut self, transaction: Transaction) -> Result<(), CaptureError> {
        let was_captured =
            |only: &GtidPosition| transaction.header.gtid.as_ref().is_some_and(|gtid| only.has(gtid));
        if transaction.header.scn.transaction() <= self.until && self.only.as_ref().is_none_or(was_captured) {
            let bytes = frame::encode(&transaction)
                .map_err(|error| CaptureError::damaged("a transaction that was read again", error))?
                .into();
            // If the reader is gone, the task notices that at its next check.
            let _ = self.frames.send(Ok(bytes)).await;
        }
        Ok(())
    }

    fn stamp(&mut self, _scn: Scn, _time: Micros, _bumped: bool) -> Result<(), CaptureError> {
        Ok(())
    }
}

/// The receiving end of a refill. Dropping it ends the refill.
struct RefillStream {
    frames: mpsc::Receiver<Result<FrameRef, SourceError>>,
    task: JoinHandle<()>,
}

impl RefillStream {
    /// A stream that ends without an error counts as complete, and the reader continues after `until`. A
    /// panic must therefore become an error.
    fn start(legs: Vec<RefillLeg>, until: Scn) -> RefillStream {
        let (sender, frames) = mpsc::channel(FRAMES_AHEAD);
        let task = task::spawn(async move {
            let mut output = ToReader { frames: sender, until, only: None };
            let read = catch_panic(read_all(legs, &mut output)).await.unwrap_or_else(|panicked| {
                Err(SourceError::Refused(Reason::internal("reading the binlog again", panicked)))
            });
            if let Err(error) = read {
                // The send fails only if the reader is gone.
                let _ = output.frames.send(Err(error)).await;
            }
        });
        RefillStream { frames, task }
    }
}

impl Drop for RefillStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl FrameStream for RefillStream {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<FrameRef>, SourceError>> {
        Box::pin(async move { self.frames.recv().await.transpose() })
    }
}

fn as_source_error(error: CaptureError) -> SourceError {
    match error {
        CaptureError::Source(error) => error,
        other => SourceError::Refused(other.reason()),
    }
}

#[cfg(test)]
mod tests {
    use weft_core::capture::binlog::event_batch::Events;
    use weft_core::capture::binlog::log_file::LogFiles;
    use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem};

    use super::*;
    use crate::ports::CaptureStore;
    use crate::testing::buffer::ModelBuffer;
    use crate::testing::site::SiteNode;
    use crate::testing::store::ModelStore;

    /// A lagging site was once sent everything up to the start of the buffer, as if the lost transactions had
    /// never existed.
    #[tokio::test]
    async fn what_the_server_has_lost_is_not_skipped() {
        let node = SiteNode::start("a", Arc::new(ModelBuffer::default()), ModelStore::default());
        let what = CatalogItem::Server { server_id: 1, log_base: "binlog".into() };
        let server = CatalogEntry { id: CatalogId(0), began: Scn::of_transaction(1, 0, 0), what };
        node.args.buffer.add_catalog(server).expect("it has room");
        let mut files = LogFiles::default();
        files.lose(1);
        node.store.save_log_files(&files).expect("it has room");
        let (after, until) = (Scn::of_transaction(1, 1, 4), Scn::of_transaction(1, 1, 900));
        let refused = BinlogRefill::new(node.args.clone()).refill(after, until).await.err();
        assert!(matches!(refused, Some(SourceError::Purged(_))), "{refused:?}");
    }

    /// A dump that contains only rotate events.
    struct Rotating(Option<Events>, Events);

    impl EventStream for Rotating {
        fn next(&mut self) -> BoxFuture<'_, Result<&Events, SourceError>> {
            self.1 = self.0.take().expect("nothing is read behind the end");
            Box::pin(std::future::ready(Ok(&self.1)))
        }
    }

    /// Reads up to position 900 of file 1, from a dump that passes these positions.
    async fn read_through(places: &[(&str, u64)]) -> Result<(), SourceError> {
        let mut events = Events::default();
        for (file, position) in places {
            let mut header = [0; 19];
            (header[4], header[9]) = (4, 27 + file.len() as u8);
            events.push(&[&header[..], &position.to_le_bytes(), file.as_bytes()].concat());
        }
        let node = SiteNode::start("a", Arc::new(ModelBuffer::default()), ModelStore::default());
        let from = StreamFrom::Position { file: "binlog.000001".into(), position: 4 };
        let gtids = GtidPosition::default();
        let place =
            DumpPosition { from, epoch: 1, server_id: 1, log_index: 1, log_pos: 4, gtids, listed: None };
        let (after, until) = (Scn::of_transaction(1, 1, 4), Scn::of_transaction(1, 1, 900));
        let dump = Box::new(Rotating(Some(events), Events::default()));
        let end = LogPosition { log_index: 1, log_pos: 900 };
        let leg = BinlogRefill::new(node.args.clone()).leg(dump, &place, after, end).await?;
        RefillStream::start(vec![leg], until).next().await.map(|frame| assert!(frame.is_none()))
    }

    /// Capture need not have seen the loss yet.
    #[tokio::test]
    async fn a_file_that_ends_before_what_was_captured_of_it_is_not_skipped() {
        let whole = read_through(&[("binlog.000001", 900), ("binlog.000002", 4)]).await;
        assert!(whole.is_ok(), "{whole:?}");
        let cut = read_through(&[("binlog.000001", 899), ("binlog.000002", 4)]).await;
        assert!(matches!(cut, Err(SourceError::Purged(_))), "{cut:?}");
    }

    /// A panic once looked like the end of the refill, so the reader continued after transactions that it
    /// never received.
    #[tokio::test]
    async fn a_refill_that_panics_does_not_end_as_if_all_was_read() {
        let broke = read_through(&[("binlog.000001", 500)]).await;
        let says = |why: &Reason| {
            why.code == StopCode::InternalError && why.text.contains("nothing is read behind the end")
        };
        assert!(matches!(&broke, Err(SourceError::Refused(why)) if says(why)), "{broke:?}");
    }
}
