//! Implements the actors' `EventBuffer` port on memory-mapped files, by combining the ring of segments, the
//! appender and the catalog.

pub(super) mod open;

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use weft_actors::ports::{BufferError, EventBuffer, FrameReader};
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame;
use weft_core::common::catalog::{CatalogEntry, CatalogId};
use weft_core::common::scn::Scn;
use weft_core::common::transaction::Transaction;

use super::appender::Appender;
use super::catalog::Catalog;
use super::layout::{DATA_AT, INDEX_KIND, SegmentIndex};
use super::reader::MmapReader;
use super::ring::Ring;
use super::segment::Segment;
use crate::data::disk_full::retry_when_disk_full;
use crate::data::files::{sync_directory_of, write_atomically};
use crate::data::records;

/// The advice in errors about frames that other nodes sent.
const COPIED_AGAIN: &str = "the transaction will be copied again";

/// How far the buffer has been synced to disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct Synced {
    /// Every segment before this one is on disk, index file included.
    pub segment: u64,
    /// That segment is on disk up to this offset.
    pub offset: u64,
}

/// The event buffer of one instance, in memory-mapped files. See the [module](super) for the layout.
///
/// After a panic during an append, the appender's state is unknown. Every later append panics too, until the
/// process restarts and recovers from the files. Another node of the site captures in the meantime.
pub struct MmapBuffer {
    pub(super) ring: Arc<Ring>,
    pub(super) appender: Arc<Mutex<Appender>>,
    pub(super) catalog: Catalog,
    pub(super) synced: Mutex<Synced>,
}

impl Drop for MmapBuffer {
    fn drop(&mut self) {
        self.shown();
    }
}

impl MmapBuffer {
    /// Evicts the oldest history to free space on a full disk. Returns whether anything could be evicted.
    pub fn make_room(&self) -> bool {
        self.appender.lock().is_ok_and(|appender| self.ring.reclaim_oldest(appender.needed_from()))
    }

    /// Writes any buffered frames, and returns the ring. A failure is reported by the next append or publish.
    /// After a panic, the buffered frames are read from the source again.
    fn shown(&self) -> &Ring {
        if self.ring.waits.load(Ordering::Acquire)
            && let Ok(mut appender) = self.appender.lock()
        {
            let _ = appender.write_waiting(&self.ring);
        }
        &self.ring
    }

    fn sync_segments(&self, synced: &mut Synced) -> io::Result<()> {
        let entries = self.catalog.sync()?;
        let segments: Vec<Arc<Segment>> = {
            let all = self.ring.segments();
            all.iter().filter(|segment| segment.head.number >= synced.segment).cloned().collect()
        };
        // Transactions are published whole. Once all of this is synced, the index files below therefore
        // describe only transactions that are complete on disk.
        let mut reached = Vec::with_capacity(segments.len());
        for segment in &segments {
            let end = segment.end();
            let from = if segment.head.number == synced.segment { synced.offset } else { 0 };
            if end.offset > from {
                segment.flush(from, end.offset)?;
            }
            reached.push(end);
        }
        if synced.offset == 0 || segments.len() > 1 {
            sync_directory_of(&self.ring.directory.join("any"))?;
        }
        for (segment, end) in segments.iter().zip(&reached) {
            if end.sealed {
                retry_when_disk_full(&|| self.make_room(), || write_index(segment, end.offset, entries))?;
            }
            *synced = match end.sealed {
                true => Synced { segment: segment.head.number + 1, offset: 0 },
                false => Synced { segment: segment.head.number, offset: end.offset },
            };
            if !end.sealed {
                break;
            }
        }
        Ok(())
    }
}

/// Writes the index file of a full segment whose frames are on disk.
fn write_index(segment: &Segment, end: u64, catalog_entries: u32) -> io::Result<()> {
    let notes = segment.notes().clone();
    let index = SegmentIndex {
        number: segment.head.number,
        end,
        catalog_entries,
        chain: notes.chain_at_end,
        summary: notes.summary,
    };
    let archive = rkyv::to_bytes::<rkyv::rancor::Error>(&index).map_err(io::Error::other)?;
    let mut file = INDEX_KIND.head().to_vec();
    records::put(&mut file, &archive)?;
    write_atomically(&segment.index_path(), &file)
}

impl EventBuffer for MmapBuffer {
    fn append(&self, transaction: &Transaction) -> Result<(), BufferError> {
        let mut appender = self.appender.lock().expect("a panic while appending stops the replicator");
        appender.append(&self.ring, transaction)
    }

    fn publish(&self) -> Result<(), BufferError> {
        let mut appender = self.appender.lock().expect("a panic while appending stops the replicator");
        appender.write_waiting(&self.ring).map_err(|error| self.ring.write_error(&error))
    }

    fn begin(&self, at: Scn) -> Result<(), BufferError> {
        let mut appender = self.appender.lock().expect("a panic while appending stops the replicator");
        appender.begin(&self.ring, at);
        Ok(())
    }

    fn append_frame(&self, frame: &[u8]) -> Result<(), BufferError> {
        match frame::verify(frame) {
            Ok(prefix) if prefix.frame_bytes == frame.len() => {}
            Ok(_) => {
                return Err(self.ring.damaged(format!(
                    "a transaction copied from another node has extra bytes at its end; {COPIED_AGAIN}"
                )));
            }
            Err(error) => {
                return Err(self.ring.damaged(format!(
                    "a transaction copied from another node is invalid: {error}; {COPIED_AGAIN}"
                )));
            }
        }
        let mut appender = self.appender.lock().expect("a panic while appending stops the replicator");
        appender.append_frame(&self.ring, frame)
    }

    fn digest(&self, at: Scn) -> Option<HistoryDigest> {
        self.shown().digest(at)
    }

    fn clear(&self) -> Result<(), BufferError> {
        let mut synced = self.synced.lock().expect("nothing panics while it syncs");
        let mut appender = self.appender.lock().expect("a panic while appending stops the replicator");
        appender.clear(&self.ring);
        *synced = Synced::default();
        self.catalog.clear().map_err(|error| self.ring.write_error(&error))
    }

    fn begin_behind(&self, at: Scn, history: HistoryDigest) -> Result<(), BufferError> {
        let mut appender = self.appender.lock().expect("a panic while appending stops the replicator");
        appender.begin_behind(&self.ring, at, history)
    }

    fn add_catalog(&self, entry: CatalogEntry) -> Result<(), BufferError> {
        self.catalog.add(entry)
    }

    fn catalog(&self) -> Vec<Arc<CatalogEntry>> {
        self.catalog.all()
    }

    fn catalog_entry(&self, id: CatalogId) -> Option<Arc<CatalogEntry>> {
        self.catalog.entry(id)
    }

    fn newest(&self) -> Option<Scn> {
        self.shown().newest()
    }

    fn oldest(&self) -> Option<Scn> {
        self.shown().oldest()
    }

    fn size(&self) -> (u64, u64) {
        let segments = self.shown().segments();
        segments.iter().fold((0, 0), |(bytes, transactions), segment| {
            let held = segment.end().offset - DATA_AT;
            (bytes + held, transactions + segment.notes().summary.transactions)
        })
    }

    fn limit_bytes(&self) -> u64 {
        self.ring.options.budget_bytes
    }

    fn keep_after(&self, saved: Scn) {
        // Nothing is evicted meanwhile, nor after a panic.
        let Ok(appender) = self.appender.lock() else { return };
        *self.ring.kept_after.write().expect("nothing panics while it holds the SCN") = Some(saved);
        self.ring.fit_budget(0, appender.evictable_below);
    }

    fn wants_checkpoint(&self) -> bool {
        self.ring.is_mostly_retained()
    }

    fn reader(&self, after: Scn) -> Result<Box<dyn FrameReader>, BufferError> {
        self.shown();
        Ok(Box::new(MmapReader::new(Arc::clone(&self.ring), Arc::clone(&self.appender), after)?))
    }

    fn sync(&self) -> Result<(), BufferError> {
        let mut synced = self.synced.lock().expect("nothing panics while it syncs");
        self.publish()?;
        self.sync_segments(&mut synced).map_err(|error| self.ring.write_error(&error))
    }
}
