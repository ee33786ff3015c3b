//! The list of an event buffer's segments, oldest first. It finds the segment in which a reader starts, and
//! evicts old segments to stay within the disk budget.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, RwLock, RwLockReadGuard};
use std::{fs, io};

use weft_actors::ports::BufferError;
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame;
use weft_core::common::scn::Scn;

use super::layout::DATA_AT;
use super::segment::Segment;
use crate::data::remedy::Remedy;

/// What a buffer is opened with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BufferOptions {
    /// Full name of the instance, at most 400 bytes.
    pub instance: String,
    /// The limit on all segments together in bytes. It is exceeded only for one large transaction, or until a
    /// checkpoint is saved.
    pub budget_bytes: u64,
    /// The size of a segment in bytes, at least 4096. A larger frame gets a segment of its own.
    pub segment_bytes: u64,
}

/// The segments that readers find, and what was published last.
pub struct Ring {
    pub directory: PathBuf,
    pub options: BufferOptions,
    /// The segments, oldest first and numbered without gaps. Only the appender may remove the last one. The
    /// lock is held briefly, and never during disk I/O.
    pub segments: RwLock<VecDeque<Arc<Segment>>>,
    pub newest: RwLock<Option<Scn>>,
    /// If set, the frames after this SCN are not evicted.
    pub kept_after: RwLock<Option<Scn>>,
    /// The appender has frames that readers cannot see yet.
    pub waits: AtomicBool,
}

/// Returns whether a reader that has everything up to `after` can start in a segment with this `floor`. An
/// SCN inside a transaction requests that transaction again.
fn serves(floor: Scn, after: Scn) -> bool {
    if after.row == 0 { floor <= after } else { floor < after.transaction() }
}

impl Ring {
    pub fn segments(&self) -> RwLockReadGuard<'_, VecDeque<Arc<Segment>>> {
        self.segments.read().expect("nothing panics while it holds the list")
    }

    pub fn newest(&self) -> Option<Scn> {
        *self.newest.read().expect("nothing panics while it holds the SCN")
    }

    pub fn set_newest(&self, scn: Scn) {
        *self.newest.write().expect("nothing panics while it holds the SCN") = Some(scn);
    }

    pub fn oldest(&self) -> Option<Scn> {
        self.newest()?;
        self.segments().iter().find_map(|segment| segment.floor())
    }

    pub fn too_old(&self, after: Scn) -> BufferError {
        BufferError::TooOld { after, oldest: self.oldest().or(self.newest()).unwrap_or(after) }
    }

    pub fn write_error(&self, error: &io::Error) -> BufferError {
        BufferError::Write { path: self.directory.display().to_string(), cause: error.line() }
    }

    /// `cause` says what to do.
    pub fn damaged(&self, cause: impl Into<String>) -> BufferError {
        BufferError::Damaged { path: self.directory.display().to_string(), cause: cause.into() }
    }

    /// The segment with this number, if it is still there.
    pub fn segment(&self, number: u64) -> Option<Arc<Segment>> {
        let segments = self.segments();
        let first = segments.front()?.head.number;
        segments.get(usize::try_from(number.checked_sub(first)?).ok()?).cloned()
    }

    /// Returns where a reader that has everything up to `after` starts, or `None` while nothing is published.
    ///
    /// # Errors
    /// Returns `TooOld` if that position was evicted.
    pub fn start(&self, after: Scn) -> Result<Option<(Arc<Segment>, u64)>, BufferError> {
        let found = {
            let segments = self.segments();
            segments
                .iter()
                .rev()
                .find(|segment| segment.floor().is_some_and(|floor| serves(floor, after)))
                .cloned()
        };
        match found {
            Some(segment) => {
                let offset = segment.look_from(after);
                Ok(Some((segment, offset)))
            }
            None if self.newest().is_none() => Ok(None),
            None => Err(self.too_old(after)),
        }
    }

    /// Bytes that the segments' files take.
    pub fn file_bytes(&self) -> u64 {
        self.segments().iter().map(|segment| segment.head.file_bytes).sum()
    }

    pub fn push(&self, segment: Arc<Segment>) {
        self.segments.write().expect("nothing panics while it holds the list").push_back(segment);
    }

    /// Returns the number of the oldest segment that is needed to read the retained frames.
    fn retained_from(&self) -> u64 {
        let after = *self.kept_after.read().expect("nothing panics while it holds the SCN");
        let Some(after) = after.filter(|after| Some(*after) < self.newest()) else { return u64::MAX };
        self.start(after).ok().flatten().map_or(0, |(segment, _)| segment.head.number)
    }

    /// Returns whether the retained full segments take at least half of the buffer.
    pub fn is_mostly_retained(&self) -> bool {
        let (from, all_bytes) = (self.retained_from(), self.file_bytes());
        let segments = self.segments();
        let full = segments.iter().rev().skip(1).take_while(|segment| segment.head.number >= from);
        let kept_bytes: u64 = full.map(|segment| segment.head.file_bytes).sum();
        kept_bytes > 0 && 2 * kept_bytes >= all_bytes
    }

    /// Evicts segments below `limit` until `more_bytes` fit into the budget, or no more can be evicted.
    pub fn fit_budget(&self, more_bytes: u64, limit: u64) {
        while self.file_bytes() + more_bytes > self.options.budget_bytes && self.reclaim_oldest(limit) {}
    }

    /// Evicts the oldest segment if it is below `limit` and not retained, together with later ones that are
    /// useless without it. Returns whether any was evicted.
    pub fn reclaim_oldest(&self, limit: u64) -> bool {
        let limit = limit.min(self.retained_from());
        let oldest = self.segments().front().map(|segment| segment.head.number);
        oldest.is_some_and(|number| number < limit && self.drop_through(number, limit))
    }

    /// Evicts all segments up to `number`, and the following ones in which no reader can start, but none from
    /// `limit` on. Returns whether any was evicted.
    pub fn drop_through(&self, number: u64, limit: u64) -> bool {
        let mut dropped = Vec::new();
        {
            let mut segments = self.segments.write().expect("nothing panics while it holds the list");
            while let Some(front) = segments.front() {
                let useless = front.head.number <= number || front.floor().is_none();
                if front.head.number >= limit || !useless || segments.len() == 1 {
                    break;
                }
                dropped.extend(segments.pop_front());
            }
        }
        dropped.iter().for_each(|segment| delete(segment));
        !dropped.is_empty()
    }

    /// Deletes all segments.
    pub fn drop_all(&self) {
        let dropped =
            std::mem::take(&mut *self.segments.write().expect("nothing panics while it holds the list"));
        *self.newest.write().expect("nothing panics while it holds the SCN") = None;
        // Newest first, so that a crash in between leaves no gap in the numbers.
        dropped.iter().rev().for_each(|segment| delete(segment));
    }

    /// Returns the digest of the history up to the transaction at `scn`, if that transaction is in the buffer
    /// or directly precedes it.
    pub fn digest(&self, scn: Scn) -> Option<HistoryDigest> {
        let begins_behind =
            |segment: &Arc<Segment>| segment.head.last_frame.is_some_and(|last| last.transaction() > scn);
        let segment = self.segments().iter().rev().find(|segment| !begins_behind(segment)).cloned()?;
        if segment.head.whole == Some(scn) {
            return Some(segment.head.digest);
        }
        let (mut at, end, mut digest) = (DATA_AT, segment.end().offset, segment.head.digest);
        while at < end {
            let prefix = frame::peek(segment.published(at, end)).ok()?;
            let behind = at + prefix.frame_bytes as u64;
            digest = digest.then(segment.published(at, behind.min(end)));
            match prefix.completes() {
                Some(completed) if completed >= scn => return (completed == scn).then_some(digest),
                _ => at = behind,
            }
        }
        None
    }

    /// Deletes all segments after `number`, which hold the unpublished parts of a rolled-back transaction.
    pub fn drop_after(&self, number: u64) {
        let mut dropped = Vec::new();
        {
            let mut segments = self.segments.write().expect("nothing panics while it holds the list");
            while segments.back().is_some_and(|back| back.head.number > number) {
                dropped.extend(segments.pop_back());
            }
        }
        // Newest first, so that a crash in between leaves no gap in the numbers.
        dropped.iter().for_each(|segment| delete(segment));
    }
}

/// Deletes a segment's files. A failure only wastes space, and the next start deletes whatever precedes the
/// first gap.
pub fn delete(segment: &Segment) {
    for path in [segment.path.clone(), segment.index_path()] {
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %path.display(), %error, "cannot delete an event buffer segment that is no longer needed");
            }
            _ => {}
        }
    }
}
