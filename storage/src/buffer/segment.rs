//! One segment of the event buffer. It is a preallocated file of frames, which readers access through a
//! memory map and the appender writes through the file.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use memmap2::{MmapOptions, MmapRaw};
use weft_core::common::scn::Scn;

use super::chain::{Completed, HistoryEnd};
use super::layout::{DATA_AT, IndexEntry, SegmentHead, Summary};
use crate::data::files::unfinished_name;

/// The sparse index has one entry for this many bytes of frames.
const INDEX_EVERY_BYTES: u64 = 64 << 10;
/// Set in [`Segment::end`] once no frame will be added.
const SEALED: u64 = 1 << 63;

/// A memory-mapped file of frames. The appender writes after the published end with a [`SegmentWriter`], and
/// readers read before it. The published end only grows, and the bytes before it never change.
pub struct Segment {
    pub head: SegmentHead,
    pub path: PathBuf,
    /// The map is read-only, because writing through it on a full disk would kill the process.
    map: MmapRaw,
    /// The end of the published frames, combined with the [`SEALED`] flag.
    end: AtomicU64,
    /// Frames before this offset are known to be valid.
    verified: AtomicU64,
    notes: RwLock<SegmentMetadata>,
}

/// The in-memory metadata of a segment's frames.
#[derive(Debug, Clone, Default)]
pub struct SegmentMetadata {
    pub summary: Summary,
    /// The end of the history at the segment's end. It is meaningful only once the segment is full.
    pub chain_at_end: HistoryEnd,
}

/// The published end of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentEnd {
    pub offset: u64,
    /// No frame will be added.
    pub sealed: bool,
}

impl Segment {
    /// Name of the segment's file.
    pub fn file_name(number: u64) -> String {
        format!("segment-{number}.weft")
    }

    /// The number in a segment's file name.
    pub fn number_of(file_name: &str) -> Option<u64> {
        file_name.strip_prefix("segment-")?.strip_suffix(".weft")?.parse().ok()
    }

    /// Path of the index file beside a segment.
    pub fn index_path(&self) -> PathBuf {
        self.path.with_extension("index")
    }

    /// Creates the file and allocates all of its disk space. A full disk is therefore detected now, except on
    /// a copy-on-write file system.
    ///
    /// # Errors
    /// A file operation failed. No file is left behind.
    pub fn create(directory: &Path, head: SegmentHead) -> io::Result<Segment> {
        let path = directory.join(Segment::file_name(head.number));
        let unfinished = unfinished_name(&path);
        let made = Segment::create_at(&unfinished, &head)
            .map_err(|error| with_need(error, head.file_bytes))
            .and_then(|file| fs::rename(&unfinished, &path).map(|()| file))
            .and_then(|file| Segment::map(&file, path, head));
        if made.is_err() {
            // The file only wastes space, and the first error is the one to report.
            let _ = fs::remove_file(&unfinished);
        }
        made
    }

    fn create_at(path: &Path, head: &SegmentHead) -> io::Result<File> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
        let allocated = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, head.file_bytes);
        match allocated {
            Ok(()) => {}
            // Not every file system supports allocation without writing.
            Err(rustix::io::Errno::OPNOTSUPP) => write_zeros(&file, 0, head.file_bytes)?,
            Err(error) => return Err(error.into()),
        }
        file.write_all_at(&head.encode(), 0)?;
        Ok(file)
    }

    /// Opens an existing file. Returns `None` if its header is invalid, or has another segment number or
    /// length.
    ///
    /// # Errors
    /// A file operation failed.
    pub fn open(path: &Path, number: u64) -> io::Result<Option<Segment>> {
        // Open it for writing too, because the kernel does not sync a map of a read-only file.
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let file_bytes = file.metadata()?.len();
        let mut head = [0; DATA_AT as usize];
        if file_bytes < DATA_AT || rustix::io::pread(&file, &mut head, 0)? < head.len() {
            return Ok(None);
        }
        match SegmentHead::decode(&head) {
            Some(head) if head.number == number && head.file_bytes == file_bytes => {
                Segment::map(&file, path.to_owned(), head).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn map(file: &File, path: PathBuf, head: SegmentHead) -> io::Result<Segment> {
        let length = usize::try_from(head.file_bytes).map_err(|_| {
            io::Error::new(
                io::ErrorKind::InvalidInput,
                "the event buffer segment is too large to be mapped into memory",
            )
        })?;
        let map = MmapOptions::new().len(length).map_raw_read_only(file)?;
        let notes = RwLock::new(SegmentMetadata::default());
        let (end, verified) = (AtomicU64::new(DATA_AT), AtomicU64::new(u64::MAX));
        Ok(Segment { head, path, map, end, verified, notes })
    }

    /// Returns the published end. All bytes before it are visible to the caller.
    pub fn end(&self) -> SegmentEnd {
        let end = self.end.load(Ordering::Acquire);
        SegmentEnd { offset: end & !SEALED, sealed: end & SEALED != 0 }
    }

    /// Makes everything up to `offset` visible to readers. `sealed` means that nothing will follow.
    pub fn publish(&self, offset: u64, sealed: bool) {
        let before = self.end();
        assert!(before.offset <= offset && offset <= self.head.file_bytes && (sealed || !before.sealed));
        self.end.store(offset | if sealed { SEALED } else { 0 }, Ordering::Release);
    }

    /// Published bytes.
    ///
    /// # Panics
    /// If the range is not published.
    pub fn published(&self, from: u64, to: u64) -> &[u8] {
        assert!(from <= to && to <= self.end().offset, "only published bytes may be read");
        // SAFETY: the range lies in the mapping; published bytes are never written again, and the
        // Acquire load above orders the reads behind the writes. The file is this process's alone
        // (the data directory is locked) and is never shortened while it is mapped.
        unsafe { std::slice::from_raw_parts(self.map.as_ptr().add(from as usize), (to - from) as usize) }
    }

    /// Published bytes that keep the segment mapped.
    pub fn share(self: &Arc<Self>, from: u64, to: u64) -> Bytes {
        Bytes::from_owner(SharedBytes { segment: Arc::clone(self), from, to })
    }

    /// The whole file, for recovery: nobody else has the segment yet.
    pub fn exclusive(&mut self) -> &[u8] {
        // SAFETY: `&mut self` says that there is no appender; length as mapped.
        unsafe { std::slice::from_raw_parts(self.map.as_ptr(), self.map.len()) }
    }

    /// Syncs the bytes from `from` to `to` to disk, and waits for that.
    pub fn flush(&self, from: u64, to: u64) -> io::Result<()> {
        self.map.flush_range(from as usize, (to - from) as usize)
    }

    /// Returns the offset from which frames were neither written nor verified by this process.
    pub fn verified(&self) -> u64 {
        self.verified.load(Ordering::Relaxed)
    }

    /// Sets the offset up to which frames are known to be valid. It is `DATA_AT` if none is.
    pub fn set_verified(&self, offset: u64) {
        self.verified.store(offset, Ordering::Relaxed);
    }

    /// The frame from `from` to `to` was checked.
    pub fn extend_verified(&self, from: u64, to: u64) {
        // Losing a race only means that a frame is checked twice.
        let _ = self.verified.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed);
    }

    pub fn notes(&self) -> RwLockReadGuard<'_, SegmentMetadata> {
        self.notes.read().expect("nothing panics while it holds a segment's notes")
    }

    pub fn notes_mut(&self) -> RwLockWriteGuard<'_, SegmentMetadata> {
        self.notes.write().expect("nothing panics while it holds a segment's notes")
    }

    /// See [`Summary::floor`].
    pub fn floor(&self) -> Option<Scn> {
        self.notes().summary.floor
    }

    /// Records a completed transaction whose first frame is in this segment.
    pub fn note_begun(&self, done: &Completed) {
        let mut notes = self.notes_mut();
        let summary = &mut notes.summary;
        summary.floor.get_or_insert(done.scn);
        if let Some(first) = done.first {
            let last_offset = summary.index.last().map_or(0, |entry| entry.offset);
            if summary.index.is_empty() || first.offset >= last_offset + INDEX_EVERY_BYTES {
                summary.index.push(IndexEntry { scn: done.scn, offset: first.offset });
            }
        }
    }

    /// Records a completed transaction whose last frame is in this segment.
    pub fn note_completed(&self, done: &Completed) {
        let mut notes = self.notes_mut();
        notes.summary.transactions += 1;
        notes.summary.floor.get_or_insert(done.scn);
    }

    /// Returns the offset at which to start searching for the first frame after `scn`.
    pub fn look_from(&self, scn: Scn) -> u64 {
        let notes = self.notes();
        let index = &notes.summary.index;
        let behind = index.partition_point(|entry| entry.scn <= scn.transaction());
        behind.checked_sub(1).map_or(DATA_AT, |at| index[at].offset)
    }
}

/// The writer of a segment. There is one at a time.
///
/// It writes through the file and not the map, so that a full disk is an error on any file system.
/// Copy-on-write file systems need new space for a write even if the file was preallocated.
pub struct SegmentWriter {
    pub segment: Arc<Segment>,
    file: File,
    /// Everything after this offset is zero, even after a failed write.
    touched: u64,
}

impl SegmentWriter {
    /// Opens a segment whose file has only zeros after `end`.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(segment: &Arc<Segment>, end: u64) -> io::Result<SegmentWriter> {
        let file = OpenOptions::new().write(true).open(&segment.path)?;
        Ok(SegmentWriter { segment: Arc::clone(segment), file, touched: end })
    }

    /// Writes a frame after all others. After an error, the same frame or another one can be written in its
    /// place.
    ///
    /// # Errors
    /// The write failed, typically because the disk is full.
    ///
    /// # Panics
    /// The frame does not fit, or would overwrite published bytes.
    pub fn write(&mut self, at: u64, frame: &[u8]) -> io::Result<()> {
        let (end, to) = (self.segment.end(), at + frame.len() as u64);
        let fits = to <= self.segment.head.file_bytes;
        assert!(!end.sealed && end.offset <= at && fits, "a frame must go behind the published ones");
        self.touched = self.touched.max(to);
        self.file.write_all_at(frame, at)?;
        self.wipe(to)
    }

    /// Zeros everything from `from` on, so that recovery cannot mistake it for frames.
    ///
    /// # Errors
    /// The write failed.
    pub fn wipe(&mut self, from: u64) -> io::Result<()> {
        assert!(self.segment.end().offset <= from, "published bytes stay");
        write_zeros(&self.file, from, self.touched)?;
        self.touched = from;
        Ok(())
    }
}

/// A range of a segment that a reader holds.
struct SharedBytes {
    segment: Arc<Segment>,
    from: u64,
    to: u64,
}

impl AsRef<[u8]> for SharedBytes {
    fn as_ref(&self) -> &[u8] {
        self.segment.published(self.from, self.to)
    }
}

/// Writes zeros from byte `from` to byte `to`.
pub fn write_zeros(file: &File, from: u64, to: u64) -> io::Result<()> {
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    let mut at = from;
    while at < to {
        let count = (to - at).min(ZEROS.len() as u64);
        file.write_all_at(&ZEROS[..count as usize], at)?;
        at += count;
    }
    Ok(())
}

/// Adds the required space to a disk-full error, because the disk may have free space but not enough for a
/// whole segment.
fn with_need(error: io::Error, file_bytes: u64) -> io::Error {
    if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return error;
    }
    let mib = file_bytes.div_ceil(1 << 20);
    io::Error::new(
        error.kind(),
        format!("{error}: the event buffer needs {mib} MiB of free space for its next segment"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::remedy::Remedy;

    #[test]
    fn a_segment_that_does_not_fit_says_how_much_it_needs() {
        let full = with_need(rustix::io::Errno::NOSPC.into(), 64 << 20).line();
        assert!(full.contains("needs 64 MiB") && full.contains("free space on that disk"), "{full}");
    }
}
