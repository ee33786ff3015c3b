//! The one writer of a buffer: puts frames behind each other and publishes whole transactions.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use weft_actors::ports::BufferError;
use weft_core::buffer::frame::{self, FramePrefix};
use weft_core::buffer::history::HistoryDigest;
use weft_core::scn::Scn;
use weft_core::transaction::Transaction;

use super::chain::{Chain, Completed, Follows, FramePlace};
use super::layout::{DATA_AT, SegmentHead};
use super::ring::Ring;
use super::segment::{Segment, SegmentWriter};
use crate::data::room::with_room;
use crate::data::trouble::REBUILD_DATA;

/// Memory that is kept from one frame to the next, in bytes.
const SCRATCH_BYTES_KEPT: usize = 8 << 20;
/// Files are a multiple of this long.
const PAGE_BYTES: u64 = 4096;

/// Frames that wait are written once they are so many bytes, or somebody looks.
const WAITING_BYTES_MAX: usize = 64 << 10;
/// Longer frames do not wait.
const WAITING_FRAME_BYTES_MAX: usize = 16 << 10;

/// The writing end of a buffer; one a buffer, behind its lock.
#[derive(Default)]
pub struct Appender {
    pub chain: Chain,
    /// Writes the newest segment; None before the first frame.
    active: Option<SegmentWriter>,
    /// Where its next frame goes.
    pub at: u64,
    /// Number of the first segment where there is none.
    first_number: u64,
    /// Segments that filled up while a large transaction is open, oldest first, with the ends of
    /// their frames: published with its last part.
    filled: Vec<(Arc<Segment>, u64)>,
    /// Small transactions before `at` that the file does not have yet: to write each by itself would cost more than all
    /// the rest of appending it.
    waiting: Vec<u8>,
    /// They.
    whole: Vec<Completed>,
    /// Segments below this one were to go for the budget when the newest was made, unless they were kept.
    pub evictable_below: u64,
    /// The last write failed: whoever appends is to know.
    has_failed: bool,
    scratch: Vec<u8>,
}

impl Appender {
    /// Goes on where a recovery ended.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn resume(chain: Chain, newest: Option<&Arc<Segment>>) -> io::Result<Appender> {
        let at = newest.map_or(DATA_AT, |segment| segment.end().offset);
        let active = newest.map(|segment| SegmentWriter::open(segment, at)).transpose()?;
        Ok(Appender { chain, active, at, ..Appender::default() })
    }

    /// States where the history begins, while nothing was ever appended.
    pub fn begin(&mut self, ring: &Ring, at: Scn) {
        if self.active.is_none() && ring.newest().is_none() {
            self.chain.whole = Some(at.transaction());
        }
    }

    /// Discards everything. Readers that are under way come to an end that is followed by nothing.
    pub fn clear(&mut self, ring: &Ring) {
        // A gap in the numbers: what comes next does not go on where those readers are.
        let first_number = self.newest().map_or(self.first_number, |newest| newest.head.number + 2);
        // Of these, and of a large transaction that is under way, nothing more will be read.
        let waiting = self.filled.iter().map(|(segment, _)| segment).chain(self.newest());
        waiting.for_each(|segment| segment.publish(segment.end().offset, true));
        ring.drop_all();
        ring.waits.store(false, Ordering::Release);
        *self = Appender { first_number, ..Appender::default() };
    }

    /// Goes on behind `at`, as if everything up to there had been held and dropped.
    ///
    /// # Errors
    /// `Write`; `Damaged` if something is held.
    pub fn begin_behind(&mut self, ring: &Ring, at: Scn, history: HistoryDigest) -> Result<(), BufferError> {
        if self.active.is_some() {
            return Err(ring.damaged(format!(
                "it already contains transactions, so it cannot be restarted after SCN \
                     {at}; {REBUILD_DATA}"
            )));
        }
        let head = SegmentHead {
            instance: ring.options.instance.clone(),
            number: self.first_number,
            file_bytes: ring.options.segment_bytes.next_multiple_of(PAGE_BYTES),
            last_frame: Some(at),
            whole: Some(at),
            digest: history,
        };
        self.chain = head.chain();
        let segment = Arc::new(self.create(ring, head).map_err(|error| ring.write_error(&error))?);
        segment.notes_mut().summary.floor = Some(at);
        let writer = SegmentWriter::open(&segment, DATA_AT).map_err(|error| ring.write_error(&error))?;
        ring.push(segment);
        (self.active, self.at) = (Some(writer), DATA_AT);
        ring.set_newest(at);
        Ok(())
    }

    /// Appends a frame, and publishes it if it makes its transaction whole, as soon as somebody looks.
    ///
    /// The first frame of a transaction while parts of another are waiting takes those back. A
    /// part can be appended again after an error.
    ///
    /// # Errors
    /// `NotRising`, `Write`; `Damaged` for a transaction that cannot become a frame.
    pub fn append(&mut self, ring: &Ring, transaction: &Transaction) -> Result<(), BufferError> {
        let mut scratch = std::mem::take(&mut self.scratch);
        let appended = match frame::encode_into(transaction, &mut scratch) {
            Ok(()) => self.append_frame(ring, &scratch),
            Err(error) => Err(ring.damaged(format!(
                "the transaction at SCN {} cannot be stored: {error}; please report \
                         this as a bug in Weft",
                transaction.header.scn
            ))),
        };
        scratch.shrink_to(SCRATCH_BYTES_KEPT);
        self.scratch = scratch;
        appended
    }

    /// As [`Appender::append`], of bytes that are a sound frame and nothing else.
    ///
    /// # Errors
    /// `NotRising`, `Write`.
    pub fn append_frame(&mut self, ring: &Ring, bytes: &[u8]) -> Result<(), BufferError> {
        let prefix = frame::peek(bytes).expect("it was encoded or verified just now");
        match self.chain.follows(&prefix) {
            Follows::Not => {
                let newest = self.chain.last_frame.max(self.chain.whole).unwrap_or(Scn::ZERO);
                return Err(BufferError::NotRising { new: prefix.scn, newest });
            }
            Follows::Begins => self.take_back(ring).map_err(|error| ring.write_error(&error))?,
            Follows::Continues => {}
        }
        let waits = prefix.part.is_none() && bytes.len() <= WAITING_FRAME_BYTES_MAX;
        self.write(ring, &prefix, bytes, waits).map_err(|error| ring.write_error(&error))?;
        let active = Arc::clone(self.newest().expect("the frame is in it, or will be"));
        let place = FramePlace { segment: active.head.number, offset: self.at };
        self.at += bytes.len() as u64;
        let digest = self.chain.digest.then(bytes);
        match self.chain.take(&prefix, digest, place) {
            Some(done) if waits => self.whole.push(done),
            Some(done) => self.publish(ring, &active, &done),
            None => {}
        }
        Ok(())
    }

    /// Writes what waits, and shows it to readers.
    ///
    /// # Errors
    /// Those of the file system; it waits on then.
    pub fn write_waiting(&mut self, ring: &Ring) -> io::Result<()> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let waiting = std::mem::take(&mut self.waiting);
        let written = self.write_at(ring, self.at - waiting.len() as u64, &waiting);
        self.waiting = waiting;
        written?;
        self.waiting.clear();
        let active = &self.active.as_ref().expect("it is written there").segment;
        let newest = self.whole.last().map(|done| done.scn);
        for done in self.whole.drain(..) {
            active.note_begun(&done);
            active.note_completed(&done);
        }
        active.publish(self.at, false);
        newest.into_iter().for_each(|newest| ring.set_newest(newest));
        // Last: whoever finds that nothing waits takes no lock, and must see all of it.
        ring.waits.store(false, Ordering::Release);
        Ok(())
    }

    fn newest(&self) -> Option<&Arc<Segment>> {
        self.active.as_ref().map(|active| &active.segment)
    }

    /// Writes a frame where the next one goes, or has it wait.
    fn write(&mut self, ring: &Ring, prefix: &FramePrefix, bytes: &[u8], waits: bool) -> io::Result<()> {
        let is_room = |newest: &Arc<Segment>| self.at + bytes.len() as u64 <= newest.head.file_bytes;
        let is_room = self.newest().is_some_and(is_room);
        if !waits || !is_room || self.waiting.len() + bytes.len() > WAITING_BYTES_MAX || self.has_failed {
            self.write_waiting(ring)?;
        }
        if !is_room {
            self.roll(ring, prefix)?;
        }
        if !waits {
            return self.write_at(ring, self.at, bytes);
        }
        self.waiting.extend_from_slice(bytes);
        ring.waits.store(true, Ordering::Release);
        Ok(())
    }

    /// Where the disk is full, the oldest segments go for it.
    fn write_at(&mut self, ring: &Ring, at: u64, bytes: &[u8]) -> io::Result<()> {
        let needed_from = self.needed_from();
        let active = self.active.as_mut().expect("there is a segment with room");
        let written = with_room(&|| ring.reclaim_oldest(needed_from), || active.write(at, bytes));
        self.has_failed = written.is_err();
        written
    }

    /// Number of the oldest segment that may not go: the newest one, or where the open transaction begins. Without its
    /// head that could not be published, so for a transaction larger than the budget the budget is overdrawn.
    pub fn needed_from(&self) -> u64 {
        let newest = self.newest().map_or(0, |newest| newest.head.number);
        let open = self.chain.open.and_then(|open| open.first).map(|first| first.segment);
        open.unwrap_or(newest).min(newest)
    }

    /// Begins the next segment, with room for the frame; the one before is full.
    fn roll(&mut self, ring: &Ring, prefix: &FramePrefix) -> io::Result<()> {
        if let Some(full) = &mut self.active {
            full.wipe(self.at)?;
        }
        let needed = (DATA_AT + prefix.frame_bytes as u64).next_multiple_of(PAGE_BYTES);
        let head = SegmentHead {
            instance: ring.options.instance.clone(),
            number: self.newest().map_or(self.first_number, |newest| newest.head.number + 1),
            file_bytes: ring.options.segment_bytes.max(needed),
            last_frame: self.chain.last_frame,
            whole: self.chain.whole,
            digest: self.chain.digest,
        };
        let segment = Arc::new(self.create(ring, head)?);
        let writer = SegmentWriter::open(&segment, DATA_AT)?;
        if prefix.begins() {
            segment.notes_mut().summary.floor = self.chain.whole;
        }
        // In the list before the one before it is sealed: a reader at its end looks here next.
        ring.push(segment);
        if let Some(SegmentWriter { segment: full, .. }) = self.active.replace(writer) {
            full.notes_mut().chain_at_end = self.chain;
            match self.chain.open {
                Some(_) => self.filled.push((full, self.at)),
                None => full.publish(self.at, true),
            }
        }
        self.at = DATA_AT;
        Ok(())
    }

    /// Creates a segment within the budget, evicting the oldest; so too where the disk is full.
    fn create(&mut self, ring: &Ring, head: SegmentHead) -> io::Result<Segment> {
        let limit = self.needed_from();
        self.evictable_below = limit;
        ring.fit_budget(head.file_bytes, limit);
        with_room(&|| ring.reclaim_oldest(limit), || Segment::create(&ring.directory, head.clone()))
    }

    fn publish(&mut self, ring: &Ring, active: &Arc<Segment>, done: &Completed) {
        let began_in = match done.first {
            Some(first) if first.segment != active.head.number => {
                self.filled.iter().map(|(segment, _)| segment).find(|s| s.head.number == first.segment)
            }
            _ => Some(active),
        };
        began_in.into_iter().for_each(|segment| segment.note_begun(done));
        active.note_completed(done);
        // Newest first: a reader that gets to a part finds the ones after it.
        active.publish(self.at, false);
        for (segment, end) in self.filled.drain(..).rev() {
            segment.publish(end, true);
        }
        ring.set_newest(done.scn);
    }

    /// Takes the parts of an open transaction back: the capture reads it again from its start.
    ///
    /// # Errors
    /// Those of the file system. Nothing is changed then but what was written of the transaction.
    fn take_back(&mut self, ring: &Ring) -> io::Result<()> {
        let Some(open) = self.chain.open else { return Ok(()) };
        if let Some(first) = open.first {
            let mut began_in = self.filled.iter().filter(|(segment, _)| segment.head.number == first.segment);
            let began_in = began_in.next().map(|(segment, end)| SegmentWriter::open(segment, *end));
            if let Some(writer) = began_in.transpose()? {
                ring.drop_after(first.segment);
                // Its parts in the segments behind it are gone.
                (self.active, self.at) = (Some(writer), first.offset);
                self.filled.clear();
            }
            if let Some(active) = &mut self.active {
                active.wipe(first.offset)?;
            }
            self.at = first.offset;
        }
        self.chain.take_back();
        Ok(())
    }
}
