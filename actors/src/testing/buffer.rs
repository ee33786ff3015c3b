//! An in-memory event buffer for tests and the simulator. It can simulate a full disk and a power failure.

use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use bytes::Bytes;
use tokio::sync::watch;
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame;
use weft_core::common::catalog::{CatalogEntry, CatalogId};
use weft_core::common::scn::Scn;
use weft_core::common::transaction::Transaction;

use crate::ports::{BufferError, EventBuffer, FrameReader, FrameRef};

/// Keeps every frame until [`ModelBuffer::forget_up_to`]. Clones share the content.
#[derive(Debug, Clone)]
pub struct ModelBuffer {
    shared: Arc<Mutex<BufferContent>>,
    newest: Arc<watch::Sender<Scn>>,
    tap: Option<(usize, BufferTap)>,
}

/// Gets the frames of each whole transaction that is appended, with the number that its buffer was given.
pub type BufferTap = mpsc::Sender<(usize, Vec<FrameRef>)>;

#[derive(Debug, Default)]
struct BufferContent {
    /// Rising; parts of large transactions among them.
    frames: Vec<(Scn, Bytes)>,
    /// Of the history up to each frame, and up to where it begins.
    digests: Vec<HistoryDigest>,
    begins: HistoryDigest,
    /// Raised by each clearing.
    life: u64,
    /// How many of `frames` belong to whole transactions.
    whole: usize,
    /// How many of them survive a loss of power.
    synced: usize,
    /// The last SCN whose frames were forgotten, or where the buffer began.
    oldest: Option<Scn>,
    newest: Option<Scn>,
    kept_after: Scn,
    catalog: Vec<Arc<CatalogEntry>>,
    is_disk_full: bool,
    /// A frame that was accepted before the disk turned out to be full.
    waiting: Option<Bytes>,
}

impl Default for ModelBuffer {
    fn default() -> ModelBuffer {
        ModelBuffer { shared: Arc::default(), newest: Arc::new(watch::channel(Scn::ZERO).0), tap: None }
    }
}

impl ModelBuffer {
    /// An empty one that reports what it gets. Unlike a reader, a tap misses nothing that is soon lost again, and
    /// one that several buffers share sees causes before their effects.
    pub fn tapped(number: usize, tap: BufferTap) -> ModelBuffer {
        ModelBuffer { tap: Some((number, tap)), ..ModelBuffer::default() }
    }

    /// Raised after each append of a whole transaction.
    pub fn watch(&self) -> watch::Receiver<Scn> {
        self.newest.subscribe()
    }

    /// Gives up the frames up to this transaction (inclusive), as a ring does; returns them.
    pub fn forget_up_to(&self, scn: Scn) -> Vec<FrameRef> {
        let mut held = self.held();
        let count = held.frames.partition_point(|(at, _)| at.transaction() <= scn);
        held.whole = held.whole.saturating_sub(count);
        held.synced = held.synced.saturating_sub(count);
        held.oldest = Some(scn);
        let last = held.digests.drain(..count).next_back();
        held.begins = last.unwrap_or(held.begins);
        held.frames.drain(..count).map(|(_, frame)| frame).collect()
    }

    /// Up to where a ring may give frames up.
    pub fn kept_after(&self) -> Scn {
        self.held().kept_after
    }

    /// Makes this many of the last frames not durable, although they were synced.
    pub fn forget_syncs(&self, frames: usize) {
        let mut held = self.held();
        held.synced = held.synced.min(held.frames.len().saturating_sub(frames));
    }

    /// Simulates a power failure. `kept` gets the number of frames since the last sync, and returns how many
    /// of them survive.
    pub fn lose_power(&self, kept: impl FnOnce(usize) -> usize) {
        let mut held = self.held();
        let left = held.synced + kept(held.frames.len() - held.synced);
        held.frames.truncate(left);
        let completes =
            |(_, frame): &(Scn, Bytes)| frame::peek(frame).is_ok_and(|prefix| prefix.completes().is_some());
        held.whole = held.frames.iter().rposition(completes).map_or(0, |last| last + 1);
        let whole = held.whole;
        held.frames.truncate(whole);
        held.digests.truncate(whole);
        held.synced = whole;
        let last = held.frames.last().and_then(|(_, frame)| frame::peek(frame).ok()?.completes());
        held.newest = last.or(held.oldest.filter(|oldest| *oldest > Scn::ZERO));
    }

    /// A full disk is noticed only at the deferred write. One more transaction is accepted, and becomes
    /// visible once there is space.
    pub fn set_disk_full(&self, is_full: bool) {
        let mut held = self.held();
        held.is_disk_full = is_full;
        if let Some(frame) = held.waiting.take_if(|_| !is_full) {
            drop(held);
            self.append_frame(&frame).expect("it was checked, and nothing came behind it");
        }
    }

    /// The frame that was taken and is not stored.
    pub fn waiting(&self) -> Option<FrameRef> {
        self.held().waiting.clone()
    }

    /// The process ends: what waits is lost, and nothing is evicted until the next one has its ledger.
    pub fn close(&self) {
        let mut held = self.held();
        (held.waiting, held.kept_after) = (None, Scn::ZERO);
    }

    fn held(&self) -> MutexGuard<'_, BufferContent> {
        self.shared.lock().expect("no holder of the lock panics")
    }
}

impl EventBuffer for ModelBuffer {
    fn append(&self, transaction: &Transaction) -> Result<(), BufferError> {
        let bytes = frame::encode(transaction).map_err(damaged)?;
        self.append_frame(&bytes)
    }

    fn append_frame(&self, frame: &[u8]) -> Result<(), BufferError> {
        let prefix = frame::verify(frame).map_err(damaged)?;
        let mut held = self.held();
        // A new transaction discards the parts of an unfinished one.
        if prefix.begins() {
            let whole = held.whole;
            held.frames.truncate(whole);
            held.digests.truncate(whole);
            held.synced = held.synced.min(whole);
        }
        let waiting = held.waiting.as_ref().and_then(|frame| Some(frame::peek(frame).ok()?.scn));
        let last = held.frames.last().map(|(scn, _)| *scn).max(held.newest).max(waiting);
        if let Some(newest) = last.filter(|newest| prefix.scn <= *newest) {
            return Err(BufferError::NotRising { new: prefix.scn, newest });
        }
        if held.is_disk_full {
            if prefix.part.is_some() || waiting.is_some() {
                return Err(disk_full());
            }
            held.waiting = Some(Bytes::copy_from_slice(frame));
            return Ok(());
        }
        let digest = held.digests.last().unwrap_or(&held.begins).then(frame);
        held.digests.push(digest);
        held.frames.push((prefix.scn, Bytes::copy_from_slice(frame)));
        held.oldest.get_or_insert(Scn::ZERO);
        if let Some(completed) = prefix.completes() {
            if let Some((number, tap)) = &self.tap {
                let frames = held.frames[held.whole..].iter().map(|(_, frame)| frame.clone());
                // Nobody has to listen.
                let _ = tap.send((*number, frames.collect()));
            }
            held.whole = held.frames.len();
            held.newest = Some(completed);
            drop(held);
            self.newest.send_replace(completed);
        }
        Ok(())
    }

    fn publish(&self) -> Result<(), BufferError> {
        if self.held().waiting.is_some() { Err(disk_full()) } else { Ok(()) }
    }

    fn digest(&self, at: Scn) -> Option<HistoryDigest> {
        let held = self.held();
        let frames = held.frames[..held.whole].iter().zip(&held.digests);
        let ends = |frame: &Bytes| frame::peek(frame).is_ok_and(|prefix| prefix.completes() == Some(at));
        let found = frames.rev().find(|((_, frame), _)| ends(frame)).map(|(_, digest)| *digest);
        found.or_else(|| (held.oldest == Some(at)).then_some(held.begins))
    }

    fn clear(&self) -> Result<(), BufferError> {
        let mut held = self.held();
        let (life, is_disk_full) = (held.life + 1, held.is_disk_full);
        *held = BufferContent { life, is_disk_full, ..BufferContent::default() };
        Ok(())
    }

    fn begin_behind(&self, at: Scn, history: HistoryDigest) -> Result<(), BufferError> {
        let mut held = self.held();
        assert!(held.newest.is_none(), "only an empty buffer begins");
        (held.oldest, held.newest, held.begins) = (Some(at), Some(at), history);
        Ok(())
    }

    fn add_catalog(&self, entry: CatalogEntry) -> Result<(), BufferError> {
        let mut held = self.held();
        if entry.id.0 as usize != held.catalog.len() {
            return Err(damaged(format!("entry {} is not the next", entry.id.0)));
        }
        held.catalog.push(Arc::new(entry));
        Ok(())
    }

    fn catalog(&self) -> Vec<Arc<CatalogEntry>> {
        self.held().catalog.clone()
    }

    fn catalog_entry(&self, id: CatalogId) -> Option<Arc<CatalogEntry>> {
        self.held().catalog.get(id.0 as usize).cloned()
    }

    fn newest(&self) -> Option<Scn> {
        self.held().newest
    }

    fn oldest(&self) -> Option<Scn> {
        self.held().oldest
    }

    fn size(&self) -> (u64, u64) {
        let held = self.held();
        let frames = &held.frames[..held.whole];
        (frames.iter().map(|(_, frame)| frame.len() as u64).sum(), frames.len() as u64)
    }

    fn keep_after(&self, saved: Scn) {
        self.held().kept_after = saved;
    }

    fn reader(&self, after: Scn) -> Result<Box<dyn FrameReader>, BufferError> {
        let life = self.held().life;
        let mut reader = ModelReader { buffer: self.clone(), after, life };
        reader.next_at()?;
        // Whoever has a transaction has all its parts.
        reader.after = if after.row == 0 { after.with_row(u32::MAX) } else { after };
        Ok(Box::new(reader))
    }

    fn sync(&self) -> Result<(), BufferError> {
        self.publish()?;
        let mut held = self.held();
        held.synced = held.frames.len();
        Ok(())
    }
}

fn damaged(cause: impl ToString) -> BufferError {
    BufferError::Damaged { path: "memory".into(), cause: cause.to_string() }
}

fn disk_full() -> BufferError {
    BufferError::Write { path: "memory".into(), cause: "No space left on device".into() }
}

struct ModelReader {
    buffer: ModelBuffer,
    after: Scn,
    life: u64,
}

impl ModelReader {
    fn next_at(&mut self) -> Result<Option<(Scn, Bytes)>, BufferError> {
        let held = self.buffer.held();
        let oldest = held.oldest.unwrap_or(Scn::ZERO);
        if self.after < oldest || self.life != held.life {
            return Err(BufferError::TooOld { after: self.after, oldest });
        }
        let at = held.frames.partition_point(|(scn, _)| *scn <= self.after);
        Ok(held.frames[..held.whole].get(at).cloned())
    }
}

impl FrameReader for ModelReader {
    fn next(&mut self) -> Result<Option<FrameRef>, BufferError> {
        Ok(self.next_at()?.map(|(scn, frame)| {
            self.after = scn;
            frame
        }))
    }
}
