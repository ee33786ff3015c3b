//! Reads the published frames of an event buffer in order, concurrently with the appender.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use weft_actors::ports::{BufferError, FrameReader, FrameRef};
use weft_core::capture::buffer::frame::{self, FrameError, FramePrefix};
use weft_core::common::scn::Scn;

use super::appender::Appender;
use super::ring::Ring;
use super::segment::Segment;

/// A reader with a position of its own.
pub struct MmapReader {
    ring: Arc<Ring>,
    /// The reader asks the appender for buffered frames when it reaches the published end.
    appender: Arc<Mutex<Appender>>,
    /// The reader has everything up to this SCN.
    after: Scn,
    /// The segment and offset of the next frame, or `None` until something is published.
    at: Option<(Arc<Segment>, u64)>,
    /// The first frame after its start is not found yet.
    seeking: bool,
    /// The buffer's newest SCN when the reader was created.
    backlog_to: Option<Scn>,
}

impl MmapReader {
    /// Creates a reader of the frames after `after`. An SCN inside a transaction requests that whole
    /// transaction again.
    ///
    /// # Errors
    /// Returns `TooOld` if those frames were evicted.
    pub fn new(
        ring: Arc<Ring>,
        appender: Arc<Mutex<Appender>>,
        after: Scn,
    ) -> Result<MmapReader, BufferError> {
        let at = ring.start(after)?;
        let backlog_to = ring.newest();
        Ok(MmapReader { ring, appender, after, at, seeking: true, backlog_to })
    }

    /// Makes the appender write its buffered frames, and returns whether there were any. A busy appender is
    /// not waited for, because readers are notified after its append.
    fn sees_more(&self) -> bool {
        self.ring.waits.load(Ordering::Acquire)
            && self.appender.try_lock().is_ok_and(|mut appender| appender.write_waiting(&self.ring).is_ok())
    }

    /// Whether the reader has this frame already.
    fn has(&self, frame: &FramePrefix) -> bool {
        let scn = frame.scn.transaction();
        scn < self.after.transaction() || (scn == self.after.transaction() && self.after.row == 0)
    }

    /// Returns the prefix of the frame at `at`, and verifies the frame if this process has not seen it yet.
    /// The reader's backlog is verified too, because it may now come from the disk, and a receiver of a
    /// damaged frame asks for it again with a new reader.
    fn check(&self, segment: &Segment, at: u64, end: u64) -> Result<FramePrefix, FrameError> {
        let bytes = segment.published(at, end);
        let prefix = frame::peek(bytes)?;
        if prefix.frame_bytes > bytes.len() {
            return Err(FrameError::Short { need: prefix.frame_bytes, have: bytes.len() });
        }
        if at >= segment.verified() {
            frame::verify(bytes)?;
            segment.extend_verified(at, at + prefix.frame_bytes as u64);
        } else if !self.has(&prefix) && Some(prefix.scn.transaction()) <= self.backlog_to {
            frame::verify(bytes)?;
        }
        Ok(prefix)
    }

    /// A damaged frame leaves a gap that no reader can pass. It is evicted with everything before it, and
    /// those readers are served from the source instead.
    fn report_damage(&self, segment: &Segment, at: u64, error: &FrameError) -> BufferError {
        let path = segment.path.display();
        tracing::error!(%path, at, %error, "a transaction in the event buffer is damaged; the buffer discards it and all older transactions");
        if self.ring.drop_through(segment.head.number, u64::MAX) {
            return self.ring.too_old(self.after);
        }
        self.ring
            .damaged(format!("{path} at byte {at}: {error}; restart the node to discard the damaged data"))
    }
}

impl FrameReader for MmapReader {
    fn next(&mut self) -> Result<Option<FrameRef>, BufferError> {
        loop {
            let Some((segment, at)) = &self.at else {
                self.at = self.ring.start(self.after)?;
                if self.at.is_none() && !self.sees_more() {
                    return Ok(None);
                }
                continue;
            };
            let (segment, at) = (Arc::clone(segment), *at);
            let end = segment.end();
            if at < end.offset {
                let checked = self.check(&segment, at, end.offset);
                let prefix = checked.map_err(|error| self.report_damage(&segment, at, &error))?;
                let behind = at + prefix.frame_bytes as u64;
                self.at = Some((Arc::clone(&segment), behind));
                if self.seeking && self.has(&prefix) {
                    continue;
                }
                self.seeking = false;
                if let Some(scn) = prefix.completes() {
                    self.after = scn;
                }
                return Ok(Some(segment.share(at, behind)));
            }
            if !end.sealed {
                if self.sees_more() {
                    continue;
                }
                return Ok(None);
            }
            match self.ring.segment(segment.head.number + 1) {
                Some(next) => self.at = Some((next, super::layout::DATA_AT)),
                None => return Err(self.ring.too_old(self.after)),
            }
        }
    }
}
