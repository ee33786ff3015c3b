//! Gives the lines of a feed as they are asked for, and holds no more than one part of them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use weft_core::feed::engine::FeedEngine;
use weft_core::feed::envelope::{position_line, position_line_with};
use weft_core::feed::error::FeedError;
use weft_core::feed::existing::ExistingChunk;
use weft_core::feed::failover::notice::FailoverNotice;
use weft_core::feed::output::FeedOutput;
use weft_core::feed::position::{CopyCursor, FeedPosition, FeedStart};
use weft_core::feed::select::FeedView;
use weft_core::scn::Scn;
use weft_core::tables::NameCase;
use weft_core::time::Micros;

use super::frames::{FeedFrames, unavailable};
use super::start;
use crate::binlog::args::ReplicatorArgs;
use crate::binlog::names::name_case;

/// A reader is told its position at least so often.
const POSITION_EVERY: Duration = Duration::from_secs(1);
/// Capture that stands for less is waited for: another node takes over, or the database is connected to again.
const STANDS_MAX: Duration = Duration::from_secs(3);
/// The other readers of the thread get a turn after so many frames.
const FRAMES_PER_TURN: u32 = 256;

/// The rows that the instance's tables have.
pub trait ExistingRows: Send {
    /// The next ones of the tables that `view` has, for a reader at that position; `is_altered`: there may be other tables than the last time. All that was
    /// captured before the call is visible in them.
    fn read<'a>(
        &'a mut self,
        view: &'a FeedView,
        from: (CopyCursor, &'a FeedPosition),
        is_altered: bool,
    ) -> BoxFuture<'a, Result<ExistingChunk, FeedError>>;
}

/// Lines, and where they leave the reader.
#[derive(Debug)]
pub struct FeedPart {
    pub output: FeedOutput,
    pub reached: ReaderPlace,
}

#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct ReaderPlace {
    pub position: FeedPosition,
    /// The end of the last transaction is still to come.
    pub is_midway: bool,
    /// The node has nothing more.
    pub is_current: bool,
    /// It has what was committed by then.
    pub time: Micros,
}

pub struct FeedReader {
    engine: FeedEngine,
    frames: FeedFrames,
    existing: Box<dyn ExistingRows>,
    newest: watch::Receiver<Scn>,
    /// Each line is to be [described](FeedOutput::lines).
    describes: bool,
    position_due: Instant,
    stands_since: Option<Instant>,
    was_current: bool,
    time: Micros,
    /// Comes behind the lines that were written before it.
    failed: Option<FeedError>,
    /// Goes into the first line.
    notice: Option<FailoverNotice>,
}

/// The view for names as the instance's server compares them.
///
/// # Errors
/// That matters, and the server cannot be asked.
pub async fn as_compared(args: &ReplicatorArgs, view: FeedView) -> Result<FeedView, FeedError> {
    if view.clone().comparing(NameCase::Ignored) == view {
        return Ok(view);
    }
    let names =
        name_case(args).await.map_err(|_| unavailable(format!("{} does not respond", args.instance)))?;
    Ok(view.comparing(names))
}

impl FeedReader {
    /// Its first line is the position that it begins behind.
    ///
    /// # Errors
    /// It cannot begin there, or not at this node.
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
        Ok(FeedReader {
            engine: FeedEngine::new(as_compared(&frames.args, view).await?, position),
            frames,
            existing,
            newest,
            describes: false,
            position_due: Instant::now(),
            stands_since: None,
            was_current: false,
            time,
            failed: None,
            notice: None,
        })
    }

    /// For a sink, which sends each line by itself.
    #[must_use]
    pub fn describing(self) -> FeedReader {
        FeedReader { describes: true, ..self }
    }

    /// For a reader that comes from another site.
    #[must_use]
    pub fn announcing(self, notice: Option<FailoverNotice>) -> FeedReader {
        FeedReader { notice, ..self }
    }

    pub fn position(&self) -> &FeedPosition {
        self.engine.position()
    }

    /// The next lines: all that are there, until they are many, or a transaction ends with `records_max` or more. There are
    /// none where the reader has become current where it was. Not to be called again after it was given up.
    ///
    /// # Errors
    /// It gets no further.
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

    /// Says whether the node has nothing more.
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
                    // A poll may end before a position is due, and would never get past what gives no lines.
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
            Ok(()) => self.stands_since = None,
            Err(error) if !error.kind.passes() => return Err(error),
            Err(error) if self.stands_since.get_or_insert_with(Instant::now).elapsed() >= STANDS_MAX => {
                return Err(error);
            }
            Err(_) => {}
        }
        Ok(())
    }
}

/// The oldest and the newest position of a feed of these tables at this node; None: they are not captured.
pub fn range(args: &Arc<ReplicatorArgs>, view: &FeedView) -> Option<[FeedPosition; 2]> {
    let mut frames = FeedFrames::new(args.clone(), view.tables.clone());
    let oldest = frames.oldest()?;
    Some([frames.at(oldest), start::at(&frames, args.tip().max(oldest)).ok()?])
}
