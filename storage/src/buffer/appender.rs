//! The single writer of an event buffer. It appends frames to the newest segment, starts new segments, and
//! publishes complete transactions to readers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use weft_actors::ports::BufferError;
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame::{self, FramePrefix};
use weft_core::common::scn::Scn;
use weft_core::common::transaction::Transaction;

use super::chain::{Completed, Follows, FramePlace, HistoryEnd};
use super::layout::{DATA_AT, SegmentHead};
use super::ring::Ring;
use super::segment::{Segment, SegmentWriter};
use crate::data::disk_full::retry_when_disk_full;
use crate::data::remedy::REBUILD_DATA;

/// How many bytes of the encoding buffer are kept between frames.
const SCRATCH_BYTES_KEPT: usize = 8 << 20;
/// The length of a segment file is a multiple of this.
const PAGE_BYTES: u64 = 4096;

/// Buffered frames are written once they reach this size, or when a reader needs them.
const WAITING_BYTES_MAX: usize = 64 << 10;
/// Larger frames are written at once.
const WAITING_FRAME_BYTES_MAX: usize = 16 << 10;

/// The writer of an event buffer. Each buffer has one, protected by a lock.
#[derive(Default)]
pub struct Appender {
    pub chain: HistoryEnd,
    /// The writer of the newest segment, or `None` before the first frame.
    active: Option<SegmentWriter>,
    /// The offset of the next frame in that segment.
    pub at: u64,
    /// The number for the first segment, while none exists.
    first_number: u64,
    /// The segments that filled up during the open large transaction, oldest first, each with the end of its
    /// frames. They are published with the transaction's last part.
    filled: Vec<(Arc<Segment>, u64)>,
    /// Small transactions before `at` that have not been written to the file yet. Writing each separately
    /// would cost more than all the rest of appending it.
    waiting: Vec<u8>,
    /// The transactions in `waiting`.
    whole: Vec<Completed>,
    /// Segments below this number could be evicted for the budget when the newest one was created, unless
    /// they had to be retained.
    pub evictable_below: u64,
    /// The last write failed, and the next append must retry it and report the error.
    has_failed: bool,
    scratch: Vec<u8>,
}

impl Appender {
    /// Continues where recovery ended.
    ///
    /// # Errors
    /// The newest segment cannot be opened.
    pub fn resume(chain: HistoryEnd, newest: Option<&Arc<Segment>>) -> io::Result<Appender> {
        let at = newest.map_or(DATA_AT, |segment| segment.end().offset);
        let active = newest.map(|segment| SegmentWriter::open(segment, at)).transpose()?;
        Ok(Appender { chain, active, at, ..Appender::default() })
    }

    /// Sets where the history begins, if nothing has been appended yet.
    pub fn begin(&mut self, ring: &Ring, at: Scn) {
        if self.active.is_none() && ring.newest().is_none() {
            self.chain.whole = Some(at.transaction());
        }
    }

    /// Discards everything. Existing readers reach the end of their segment and find no successor.
    pub fn clear(&mut self, ring: &Ring) {
        // Skip a number, so that existing readers cannot continue into the new history.
        let first_number = self.newest().map_or(self.first_number, |newest| newest.head.number + 2);
        // Seal these segments, so that nothing more is read from them or from an open large transaction.
        let waiting = self.filled.iter().map(|(segment, _)| segment).chain(self.newest());
        waiting.for_each(|segment| segment.publish(segment.end().offset, true));
        ring.drop_all();
        ring.waits.store(false, Ordering::Release);
        *self = Appender { first_number, ..Appender::default() };
    }

    /// Starts the history after `at`, as if everything up to that SCN had been stored and evicted.
    ///
    /// # Errors
    /// Returns `Write` if the disk fails, and `Damaged` if the buffer is not empty.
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

    /// Appends a frame. If the frame completes its transaction, the transaction becomes visible as soon as a
    /// reader needs it.
    ///
    /// If a frame starts a transaction while another is incomplete, the incomplete one is rolled back. A part
    /// can be appended again after an error.
    ///
    /// # Errors
    /// Returns `NotRising` or `Write`, and `Damaged` if the transaction cannot be encoded.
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

    /// Like [`Appender::append`], for bytes that are exactly one valid frame.
    ///
    /// # Errors
    /// Returns `NotRising` or `Write`.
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

    /// Writes the buffered frames, and publishes them to readers.
    ///
    /// # Errors
    /// The write failed. The frames stay buffered.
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
        // This must come last. A reader that finds nothing buffered takes no lock, and must see all of the
        // above.
        ring.waits.store(false, Ordering::Release);
        Ok(())
    }

    fn newest(&self) -> Option<&Arc<Segment>> {
        self.active.as_ref().map(|active| &active.segment)
    }

    /// Writes a frame at the end of the buffer, or buffers it if `waits` is set.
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

    /// Writes bytes to the newest segment. If the disk is full, the oldest segments are evicted to make
    /// space.
    fn write_at(&mut self, ring: &Ring, at: u64, bytes: &[u8]) -> io::Result<()> {
        let needed_from = self.needed_from();
        let active = self.active.as_mut().expect("there is a segment with room");
        let written = retry_when_disk_full(&|| ring.reclaim_oldest(needed_from), || active.write(at, bytes));
        self.has_failed = written.is_err();
        written
    }

    /// Returns the number of the oldest segment that must not be evicted: the newest one, or the one in which
    /// the open transaction begins. That transaction cannot be published without its start, so one that is
    /// larger than the budget exceeds the budget.
    pub fn needed_from(&self) -> u64 {
        let newest = self.newest().map_or(0, |newest| newest.head.number);
        let open = self.chain.open.and_then(|open| open.first).map(|first| first.segment);
        open.unwrap_or(newest).min(newest)
    }

    /// Starts the next segment, with space for the frame, because the current one is full.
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
        // Add it to the list before sealing the previous segment, because a reader at that segment's end
        // looks for it next.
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

    /// Creates a segment. The oldest ones are evicted if the budget or a full disk requires it.
    fn create(&mut self, ring: &Ring, head: SegmentHead) -> io::Result<Segment> {
        let limit = self.needed_from();
        self.evictable_below = limit;
        ring.fit_budget(head.file_bytes, limit);
        retry_when_disk_full(&|| ring.reclaim_oldest(limit), || {
            Segment::create(&ring.directory, head.clone())
        })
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
        // Publish the newest segment first, so that a reader that reaches a part also finds the later ones.
        active.publish(self.at, false);
        for (segment, end) in self.filled.drain(..).rev() {
            segment.publish(end, true);
        }
        ring.set_newest(done.scn);
    }

    /// Rolls back the parts of the open transaction, which capture reads again from its start.
    ///
    /// # Errors
    /// A file operation failed. Only the transaction's own bytes may have changed.
    fn take_back(&mut self, ring: &Ring) -> io::Result<()> {
        let Some(open) = self.chain.open else { return Ok(()) };
        if let Some(first) = open.first {
            let mut began_in = self.filled.iter().filter(|(segment, _)| segment.head.number == first.segment);
            let began_in = began_in.next().map(|(segment, end)| SegmentWriter::open(segment, *end));
            if let Some(writer) = began_in.transpose()? {
                ring.drop_after(first.segment);
                // The transaction's parts in later segments are gone.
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
