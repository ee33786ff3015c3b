//! Produces the JSON lines of a feed on demand, for an HTTP client or a sink. It interleaves the captured
//! changes with the existing rows if the reader has asked for a copy, and never holds more than one batch of
//! lines.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use weft_core::common::scn::Scn;
use weft_core::common::tables::NameCase;
use weft_core::common::time::Micros;
use weft_core::outputs::feed::encoders::FormatEncoder;
use weft_core::outputs::feed::engine::FeedEngine;
use weft_core::outputs::feed::envelope::{position_line, position_line_with};
use weft_core::outputs::feed::error::FeedError;
use weft_core::outputs::feed::existing::ExistingChunk;
use weft_core::outputs::feed::failover::notice::FailoverNotice;
use weft_core::outputs::feed::format::FeedFormat;
use weft_core::outputs::feed::output::FeedOutput;
use weft_core::outputs::feed::position::{CopyCursor, FeedPosition, FeedStart};
use weft_core::outputs::feed::select::FeedView;

use super::frames::{FeedFrames, unavailable};
use super::start;
use crate::binlog::args::ReplicatorArgs;
use crate::binlog::table_name_case::name_case;

/// A reader gets a position line at least this often.
const POSITION_EVERY: Duration = Duration::from_secs(1);
/// A shorter interruption of capture is not reported, because another node may be taking over or
/// reconnecting.
const INTERRUPTED_MAX: Duration = Duration::from_secs(3);
/// The reader yields to the other tasks of its thread after this many frames.
const FRAMES_PER_TURN: u32 = 256;

/// Reads the existing rows of the instance's tables.
pub trait ExistingRows: Send {
    /// Reads the next chunk of the tables in `view`, for a reader at this position. The rows include every
    /// change that was captured before the call. `is_altered` says that the set of tables may have changed
    /// since the last call.
    fn read<'a>(
        &'a mut self,
        view: &'a FeedView,
        from: (CopyCursor, &'a FeedPosition),
        is_altered: bool,
    ) -> BoxFuture<'a, Result<ExistingChunk, FeedError>>;
}

/// A batch of lines, and the reader's position after them.
#[derive(Debug)]
pub struct FeedPart {
    pub output: FeedOutput,
    pub reached: ReaderPlace,
}

#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct ReaderPlace {
    pub position: FeedPosition,
    /// The last transaction is not complete yet.
    pub is_midway: bool,
    /// The node has no newer changes.
    pub is_current: bool,
    /// The reader has everything that was committed by this time.
    pub time: Micros,
}

pub struct FeedReader {
    engine: FeedEngine<FormatEncoder>,
    frames: FeedFrames,
    existing: Box<dyn ExistingRows>,
    newest: watch::Receiver<Scn>,
    /// Each line is to be [described](FeedOutput::lines).
    describes: bool,
    position_due: Instant,
    interrupted_since: Option<Instant>,
    was_current: bool,
    time: Micros,
    /// An error to return after the lines that were written before it.
    failed: Option<FeedError>,
    /// A notice to include in the first line.
    notice: Option<FailoverNotice>,
}

/// Adapts the view to the way in which the instance's server compares table names.
///
/// # Errors
/// The server must be asked, and cannot be.
pub async fn as_compared(args: &ReplicatorArgs, view: FeedView) -> Result<FeedView, FeedError> {
    if view.clone().comparing(NameCase::Ignored) == view {
        return Ok(view);
    }
    let names =
        name_case(args).await.map_err(|_| unavailable(format!("{} does not respond", args.instance)))?;
    Ok(view.comparing(names))
}

impl FeedReader {
    /// Opens a reader. Its first line is the position after which it starts.
    ///
    /// # Errors
    /// The reader cannot start at that position, or not at this node.
    pub async fn open(
        args: Arc<ReplicatorArgs>,
        view: FeedView,
        after: FeedStart,
        existing: Box<dyn ExistingRows>,
    ) -> Result<FeedReader, FeedError> {
        let (newest, time) = (args.newest.subscribe(), args.clock.now());
        let mut frames = FeedFrames::new(args, view.tables.clone());
        let position = start::find(&mut frames, after).await?;
        frames.seek(position.scn);
        frames.open().await?;
        let view = as_compared(&frames.args, view).await?;
        Ok(FeedReader {
            engine: FeedEngine::with_encoder(view, position, FormatEncoder::new(FeedFormat::default())),
            frames,
            existing,
            newest,
            describes: false,
            position_due: Instant::now(),
            interrupted_since: None,
            was_current: false,
            time,
            failed: None,
            notice: None,
        })
    }

    /// Makes the reader describe each line. A sink needs that, because it sends each line as a separate
    /// message.
    #[must_use]
    pub fn describing(self) -> FeedReader {
        FeedReader { describes: true, ..self }
    }

    /// Chooses another format than Debezium's. Call it before the first line is read.
    #[must_use]
    pub fn in_format(mut self, format: FeedFormat) -> FeedReader {
        self.engine.set_encoder(FormatEncoder::new(format));
        self
    }

    /// Sets the notice for a reader that comes from another site.
    #[must_use]
    pub fn announcing(self, notice: Option<FailoverNotice>) -> FeedReader {
        FeedReader { notice, ..self }
    }

    pub fn position(&self) -> &FeedPosition {
        self.engine.position()
    }

    /// Returns the available lines, until the batch is full or a transaction ends with at least `records_max`
    /// records. The batch is empty if the reader has caught up without moving. Do not call it again after its
    /// future was dropped.
    ///
    /// # Errors
    /// The reader cannot continue.
    pub async fn next(&mut self, records_max: u64) -> Result<FeedPart, FeedError> {
        self.failed.take().map_or(Ok(()), Err)?;
        let mut output = FeedOutput { lines: self.describes.then(Vec::new), ..FeedOutput::default() };
        let is_current = match self.fill(&mut output, records_max).await {
            Ok(is_current) => is_current,
            Err(error) if output.bytes.is_empty() => return Err(error),
            Err(error) => {
                self.failed = Some(error);
                false
            }
        };
        if !output.bytes.is_empty() {
            self.position_due = Instant::now() + POSITION_EVERY;
        }
        let time = if is_current { self.frames.args.clock.now() } else { self.time };
        let (position, is_midway) = (self.engine.position().clone(), self.engine.is_midway());
        self.was_current = is_current;
        Ok(FeedPart { output, reached: ReaderPlace { position, is_midway, is_current, time } })
    }

    /// Appends lines to `out`, and returns whether the reader has caught up.
    async fn fill(&mut self, out: &mut FeedOutput, records_max: u64) -> Result<bool, FeedError> {
        let (mut now, was_copying) = (self.frames.args.clock.now(), self.position().copy.is_some());
        let began = self.position().scn;
        if let Some(notice) = self.notice.take() {
            position_line_with(Some(&notice), self.position(), out);
            return Ok(false);
        }
        for turn in 0_u32.. {
            if turn % FRAMES_PER_TURN == 0 {
                if out.bytes.is_empty() && !self.engine.is_midway() && Instant::now() >= self.position_due {
                    position_line(self.position(), out);
                    return Ok(self.was_current);
                } else if turn > 0 {
                    tokio::task::yield_now().await;
                }
            }
            let is_written = self.engine.write(now, out)?;
            if was_copying && self.position().copy.is_none() {
                position_line(self.position(), out);
                return Ok(false);
            } else if !is_written || out.is_full() || out.records >= records_max && !self.engine.is_midway() {
                return Ok(false);
            } else if self.engine.take_chunk_if_due(self.frames.read_to())? {
                continue;
            } else if let Some((cursor, is_altered)) = self.engine.wants_chunk() {
                let chunk = self
                    .existing
                    .read(self.engine.view(), (cursor, self.engine.position()), is_altered)
                    .await?;
                self.engine.hold(chunk, &self.frames.catalog);
                (now, self.was_current) = (self.frames.args.clock.now(), false);
                continue;
            }
            match self.frames.next().await? {
                Some(frame) => {
                    self.time = frame.header.commit_time;
                    self.engine.take(frame, &self.frames.catalog)?;
                }
                None if !out.bytes.is_empty() || !self.was_current => {
                    // A poll may end before a position line is due, and would then never get past frames that
                    // produce no lines.
                    if out.bytes.is_empty() && self.position().scn != began {
                        position_line(self.position(), out);
                    }
                    return Ok(!was_copying);
                }
                None if timeout_at(self.position_due, self.newest.changed()).await.is_ok() => {
                    now = self.frames.args.clock.now();
                }
                None => {
                    self.require_running()?;
                    position_line(self.position(), out);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn require_running(&mut self) -> Result<(), FeedError> {
        match start::require_running(&self.frames, self.engine.position()) {
            Ok(()) => self.interrupted_since = None,
            Err(error) if !error.kind.is_transient() => return Err(error),
            Err(error)
                if self.interrupted_since.get_or_insert_with(Instant::now).elapsed() >= INTERRUPTED_MAX =>
            {
                return Err(error);
            }
            Err(_) => {}
        }
        Ok(())
    }
}

/// The oldest and the newest position of a feed of these tables at this node, or `None` if they are not
/// captured.
pub fn range(args: &Arc<ReplicatorArgs>, view: &FeedView) -> Option<[FeedPosition; 2]> {
    let mut frames = FeedFrames::new(args.clone(), view.tables.clone());
    let oldest = frames.oldest()?;
    Some([frames.at(oldest), start::at(&frames, args.tip().max(oldest)).ok()?])
}
