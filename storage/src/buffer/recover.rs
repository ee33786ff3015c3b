//! Crash recovery of the event buffer. It finds the longest valid history among the segments on disk, and
//! deletes the rest.
//!
//! A segment with an index file was synced completely and is trusted, although each frame is still verified
//! when it is first read. Later segments are read frame by frame.
//!
//! Damage in a synced segment discards everything up to the damage, because no reader could pass it. Damage
//! in a later segment discards everything from the damage on, which is then read from the source again.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use weft_core::capture::buffer::frame::{self, FramePrefix, PREFIX_BYTES};
use weft_core::common::transaction::Transaction;

use super::chain::{Follows, FramePlace, HistoryEnd, OpenTransaction};
use super::layout::{DATA_AT, INDEX_KIND, SegmentIndex, read_archive};
use super::segment::{Segment, SegmentMetadata, write_zeros};
use crate::data::records::RecordReader;

/// The result of recovery.
pub struct Recovered {
    pub chain: HistoryEnd,
    /// The published segments, oldest first.
    pub segments: Vec<Arc<Segment>>,
    /// How many of the oldest segments are synced and have index files.
    pub on_disk: u64,
    pub cut_bytes: u64,
    pub dropped_segments: u64,
}

/// Recovers the segments in `directory`, and deletes those that are not part of the recovered history.
///
/// # Errors
/// A file operation failed.
pub fn recover(directory: &Path, instance: &str, catalog_entries: u32) -> io::Result<Recovered> {
    let mut recovery = Recovery {
        directory,
        instance,
        catalog_entries,
        chain: HistoryEnd::default(),
        recovered: Vec::new(),
        dropped_segments: 0,
    };
    recovery.load()?;
    let mut cut_bytes = recovery.cut()?;
    while recovery.read_newest_after_all()? {
        cut_bytes += recovery.cut()?;
    }
    let Recovery { chain, recovered, dropped_segments, .. } = recovery;
    let on_disk = recovered.iter().take_while(|recovered| recovered.indexed).count() as u64;
    let count = recovered.len();
    let publish = |(at, recovered): (usize, RecoveredSegment)| {
        recovered.segment.publish(recovered.end, at + 1 < count);
        Arc::new(recovered.segment)
    };
    let segments = recovered.into_iter().enumerate().map(publish).collect();
    Ok(Recovered { chain, segments, on_disk, cut_bytes, dropped_segments })
}

/// A segment of the recovered history.
struct RecoveredSegment {
    segment: Segment,
    /// Where its frames end.
    end: u64,
    /// It was trusted because of its index file.
    indexed: bool,
}

/// Whether a segment continues the history that has been recovered so far.
enum Admitted {
    Sound(RecoveredSegment),
    /// It is valid only up to its `end`.
    Torn(RecoveredSegment),
    /// It belongs to another buffer, or does not continue the previous segment.
    Refused,
}

struct Recovery<'a> {
    directory: &'a Path,
    instance: &'a str,
    catalog_entries: u32,
    /// The end of the history that has been recovered so far.
    chain: HistoryEnd,
    recovered: Vec<RecoveredSegment>,
    dropped_segments: u64,
}

impl Recovery<'_> {
    fn load(&mut self) -> io::Result<()> {
        let mut found = list(self.directory)?;
        // The newest segment is always read, even if it has an index file, because it will be appended to.
        if let Some(mut newest) = found.last_entry() {
            newest.insert(None);
        }
        let on_disk =
            found.iter().filter(|(_, index)| index.is_some()).map(|(number, _)| *number).next_back();
        let mut found = found.into_iter();
        for (number, index) in found.by_ref() {
            let may_go = on_disk.is_some_and(|last| number <= last);
            let mut admitted = self.admit(number, index.as_ref())?;
            if may_go && matches!(admitted, Admitted::Refused) && !self.recovered.is_empty() {
                self.drop_recovered()?;
                admitted = self.admit(number, index.as_ref())?;
            }
            match admitted {
                Admitted::Sound(recovered) => self.recovered.push(recovered),
                Admitted::Torn(_) | Admitted::Refused if may_go => {
                    self.drop(number)?;
                    self.drop_recovered()?;
                }
                Admitted::Torn(recovered) => {
                    self.recovered.push(recovered);
                    break;
                }
                Admitted::Refused => {
                    self.drop(number)?;
                    break;
                }
            }
        }
        // Newest first, so that a crash in between leaves no gap in the numbers.
        for (number, _) in found.rev() {
            self.drop(number)?;
        }
        Ok(())
    }

    fn admit(&mut self, number: u64, index: Option<&SegmentIndex>) -> io::Result<Admitted> {
        let path = self.directory.join(Segment::file_name(number));
        let Some(segment) = Segment::open(&path, number)? else { return Ok(Admitted::Refused) };
        let head = &segment.head;
        if head.instance != self.instance {
            return Ok(Admitted::Refused);
        }
        if let Some(last) = self.recovered.last() {
            let follows = last.segment.head.number + 1 == number && self.chain.last_frame == head.last_frame;
            if !follows {
                return Ok(Admitted::Refused);
            }
            last.segment.notes_mut().chain_at_end = self.chain;
        } else {
            self.chain = head.chain();
        }
        Ok(match index {
            Some(index) => self.believe(segment, index),
            None => self.read(segment),
        })
    }

    fn believe(&mut self, segment: Segment, index: &SegmentIndex) -> Admitted {
        let sane = index.number == segment.head.number
            && (DATA_AT..=segment.head.file_bytes).contains(&index.end)
            && index.catalog_entries <= self.catalog_entries;
        if !sane {
            return Admitted::Refused;
        }
        segment.set_verified(DATA_AT);
        *segment.notes_mut() = SegmentMetadata { summary: index.summary.clone(), chain_at_end: index.chain };
        self.chain = index.chain;
        Admitted::Sound(RecoveredSegment { segment, end: index.end, indexed: true })
    }

    /// Reads a segment frame by frame, until no valid frame follows.
    fn read(&mut self, mut segment: Segment) -> Admitted {
        let number = segment.head.number;
        let mut offset = DATA_AT;
        let mut torn = false;
        while let Some(checked) = frame_at(segment.exclusive(), offset) {
            let Some(prefix) = checked.filter(|(_, transaction)| self.knows(transaction)).map(|(p, _)| p)
            else {
                torn = true;
                break;
            };
            if offset == DATA_AT {
                self.meet_first(&segment, &prefix);
            }
            let cuts_in = prefix.begins() && self.chain.open.is_some();
            if cuts_in || self.chain.follows(&prefix) == Follows::Not {
                torn = true;
                break;
            }
            let frame = &segment.exclusive()[offset as usize..offset as usize + prefix.frame_bytes];
            let digest = self.chain.digest.then(frame);
            if let Some(done) = self.chain.take(&prefix, digest, FramePlace { segment: number, offset }) {
                match done.first {
                    Some(first) if first.segment != number => {
                        let began_in = self
                            .recovered
                            .iter()
                            .find(|recovered| recovered.segment.head.number == first.segment);
                        began_in.into_iter().for_each(|recovered| recovered.segment.note_begun(&done));
                    }
                    _ => segment.note_begun(&done),
                }
                segment.note_completed(&done);
            }
            offset += prefix.frame_bytes as u64;
        }
        if offset == DATA_AT {
            // The segment is empty because a frame was rolled back or did not fit. The next frame starts a
            // transaction.
            segment.notes_mut().summary.floor = segment.head.whole;
        }
        let recovered = RecoveredSegment { segment, end: offset, indexed: false };
        if torn { Admitted::Torn(recovered) } else { Admitted::Sound(recovered) }
    }

    /// Sets what follows from a segment's first frame alone.
    fn meet_first(&mut self, segment: &Segment, prefix: &FramePrefix) {
        if prefix.begins() {
            segment.notes_mut().summary.floor = segment.head.whole;
        } else if self.recovered.is_empty() {
            // The earlier parts were evicted, and the remaining ones must still be skipped.
            self.chain.open = Some(OpenTransaction {
                scn: prefix.scn.transaction(),
                next_part: None,
                first: None,
                frame_before: segment.head.last_frame,
                digest_before: segment.head.digest,
            });
        }
    }

    /// Returns whether the catalog has every entry that the frame refers to. A machine crash can preserve
    /// frames and lose entries.
    fn knows(&self, transaction: &Transaction) -> bool {
        let known = |id: weft_core::common::catalog::CatalogId| id.0 < self.catalog_entries;
        transaction.rows().is_none_or(|rows| {
            known(transaction.header.format) && rows.tables.iter().all(|t| known(t.version))
        })
    }

    /// Discards an incomplete transaction at the end, and returns how many bytes were discarded.
    fn cut(&mut self) -> io::Result<u64> {
        let mut cut_bytes = 0;
        if let Some(open) = self.chain.take_back() {
            // If its first part is gone, all that is left is within the open transaction.
            let oldest = self.recovered.first().map_or(0, |recovered| recovered.segment.head.number);
            let gone = FramePlace { segment: oldest, offset: DATA_AT };
            let first = open.first.filter(|first| oldest <= first.segment).unwrap_or(gone);
            while let Some(recovered) =
                self.recovered.pop_if(|recovered| recovered.segment.head.number > first.segment)
            {
                cut_bytes += recovered.end - DATA_AT;
                self.drop(recovered.segment.head.number)?;
            }
            if let Some(recovered) = self.recovered.last_mut() {
                recovered.end = first.offset;
            }
        }
        if let Some(recovered) = self.recovered.last_mut() {
            // The segment will be appended to, which makes its index file stale.
            remove_if_there(&recovered.segment.index_path())?;
            cut_bytes += wipe(recovered)?;
            let mut notes = recovered.segment.notes_mut();
            notes.summary.index.retain(|entry| entry.offset < recovered.end);
            if recovered.end == DATA_AT {
                // The next frame starts a transaction, whatever the segment held before.
                notes.summary.floor = self.chain.whole;
                (self.chain.last_frame, self.chain.digest) =
                    (recovered.segment.head.last_frame, recovered.segment.head.digest);
            }
        }
        if self.chain.last_frame.is_none() {
            // No transaction was ever complete, so the history may still be given another start.
            self.drop_recovered()?;
        }
        Ok(cut_bytes)
    }

    /// Reads the newest segment frame by frame if it was only trusted so far, and returns whether it did. The
    /// segment that is being written cannot be evicted if damage is found later.
    fn read_newest_after_all(&mut self) -> io::Result<bool> {
        let Some(newest) = self.recovered.pop_if(|recovered| recovered.indexed) else { return Ok(false) };
        let number = newest.segment.head.number;
        let before = self.recovered.last().map(|recovered| recovered.segment.notes().chain_at_end);
        self.chain = before.unwrap_or_default();
        match self.admit(number, None)? {
            Admitted::Sound(recovered) | Admitted::Torn(recovered) => self.recovered.push(recovered),
            Admitted::Refused => self.drop(number)?,
        }
        Ok(true)
    }

    /// Deletes a segment, so that a later recovery cannot mistake it for part of the history.
    fn drop(&mut self, number: u64) -> io::Result<()> {
        let path = self.directory.join(Segment::file_name(number));
        // There may be hundreds of these, so the loss is logged as a warning only once, elsewhere.
        tracing::info!(path = %path.display(), "deleted an event buffer segment that is not part of the recovered history");
        self.dropped_segments += 1;
        remove_if_there(&path.with_extension("index"))?;
        remove_if_there(&path)
    }

    fn drop_recovered(&mut self) -> io::Result<()> {
        while let Some(recovered) = self.recovered.pop() {
            self.drop(recovered.segment.head.number)?;
        }
        self.chain = HistoryEnd::default();
        Ok(())
    }
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Reads the frame at `offset`. Returns `None` if there are only zeros or too little space, and `Some(None)`
/// if the bytes are not a valid frame.
fn frame_at(file: &[u8], offset: u64) -> Option<Option<(FramePrefix, Transaction)>> {
    let rest = file.get(offset as usize..)?;
    let prefix = rest.get(..PREFIX_BYTES)?;
    if prefix.iter().all(|byte| *byte == 0) {
        return None;
    }
    let sound = || {
        let prefix = frame::verify(rest).ok()?;
        let transaction = frame::decode(&Bytes::copy_from_slice(&rest[..prefix.frame_bytes])).ok()?;
        Some((prefix, transaction))
    };
    Some(sound())
}

/// Zeros the bytes after the last frame, so that old frames cannot reappear after new ones. Returns how many
/// bytes were overwritten. Most of a segment has never been written.
fn wipe(recovered: &mut RecoveredSegment) -> io::Result<u64> {
    const ZEROS: [u8; 4096] = [0; 4096];
    let tail = &recovered.segment.exclusive()[recovered.end as usize..];
    // Compare whole pages first, which is much faster than single bytes.
    let is_zero = |page: &&[u8]| **page == ZEROS[..page.len()];
    let zeros: usize = tail.rchunks(ZEROS.len()).take_while(is_zero).map(<[u8]>::len).sum();
    let within = &tail[..tail.len() - zeros];
    let used = within.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
    if used > 0 {
        let file = OpenOptions::new().write(true).open(&recovered.segment.path)?;
        write_zeros(&file, recovered.end, recovered.end + used)?;
    }
    Ok(used)
}

/// Returns the segments' numbers, each with its index if that is valid. Index files without a segment are
/// deleted.
fn list(directory: &Path) -> io::Result<BTreeMap<u64, Option<SegmentIndex>>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        if let Some(number) = name.to_str().and_then(Segment::number_of) {
            found.insert(number, None);
        }
    }
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_none_or(|ending| ending != "index") {
            continue;
        }
        let segment = path.with_extension("weft");
        let number = segment.file_name().and_then(|name| name.to_str()).and_then(Segment::number_of);
        match number.and_then(|number| found.get_mut(&number)) {
            Some(index) => *index = read_index(&fs::read(&path)?),
            None => fs::remove_file(&path)?,
        }
    }
    Ok(found)
}

fn read_index(file: &[u8]) -> Option<SegmentIndex> {
    read_archive(&RecordReader::new(file, INDEX_KIND).ok()?.next()?.ok()?)
}
