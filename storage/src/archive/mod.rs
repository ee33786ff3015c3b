//! Stores the binlog archive of one instance on this node's disk.
//!
//! | Path | Contents |
//! |---|---|
//! | `NUMBER.json` | The format version of all three files, and an [`ArchiveFile`]. It is written after the head of the binlog file, and deleted first. |
//! | `NUMBER` | The binlog file, as its server wrote it. |
//! | `NUMBER.zst` | The compressed file, once another file follows it. See `blocks`. |
//! | `term` | Only in a global binlog: the format version, and the lowest term of a merger that the node accepts. |
//!
//! Except in a global binlog, the newest file is not synced. Whatever a crash loses of it is fetched again from the server or from
//! another node.

mod blocks;
mod directory;
mod global;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use tokio::time::Instant;
use weft_actors::ports::StoreError;
use weft_actors::ports::archive::{Archive, ArchivedBytes, ListingWatch, WritableArchive};
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition};
use weft_core::outputs::archive::listing::{ListedFile, Listing};
use weft_core::outputs::archive::scan::FileScanner;

use directory::ArchiveDirectory;

const SCAN_BYTES: u64 = 1 << 20;

/// An archive on disk. One task appends to it, another may compress and purge files, and any number may read.
pub struct DiskArchive {
    files_on_disk: ArchiveDirectory,
    listing: watch::Sender<Arc<Listing>>,
    newest: Mutex<Option<GrowingFile>>,
    grew_at: Mutex<Option<Instant>>,
    /// Held while a file that is not the newest is changed.
    tidying: Mutex<()>,
    is_failing: AtomicBool,
}

struct GrowingFile {
    about: ArchiveFile,
    file: File,
    scanner: FileScanner,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl DiskArchive {
    /// The archive is empty until it is [loaded](WritableArchive::load).
    pub fn new(directory: &Path) -> DiskArchive {
        let listing = watch::Sender::default();
        DiskArchive {
            files_on_disk: ArchiveDirectory::new(directory),
            listing,
            newest: Mutex::default(),
            grew_at: Mutex::default(),
            tidying: Mutex::default(),
            is_failing: AtomicBool::new(false),
        }
    }

    fn set_failing(&self, is_failing: bool) {
        self.is_failing.store(is_failing, Ordering::Relaxed);
    }

    fn resume_with(&self, mut files: Vec<ListedFile>) -> Result<(), StoreError> {
        let mut newest = lock(&self.newest);
        *newest = None;
        while let (None, Some(last)) = (&*newest, files.last_mut()) {
            let growing = self.reopen(&last.file)?;
            last.length = growing.scanner.whole().position;
            if last.length > 0 {
                *newest = Some(growing);
            } else {
                self.files_on_disk.remove(growing.about.number)?;
                files.pop();
            }
        }
        let whole = newest.as_ref().map(|newest| newest.scanner.whole().clone()).unwrap_or_default();
        let listing = Listing { files, gtids: whole.gtids, time_s: whole.time_s, ..Listing::default() };
        self.listing.send_replace(Arc::new(listing));
        Ok(())
    }

    fn reopen(&self, about: &ArchiveFile) -> Result<GrowingFile, StoreError> {
        let (file, mut scanner) = (self.files_on_disk.unpack(about.number)?, FileScanner::new(about));
        let failed = self.files_on_disk.failure(about.number);
        let (length, mut piece) = (file.metadata().map_err(&failed)?.len(), Vec::new());
        while scanner.fed() < length {
            piece.resize((length - scanner.fed()).min(SCAN_BYTES) as usize, 0);
            file.read_exact_at(&mut piece, scanner.fed()).map_err(&failed)?;
            if let Err(error) = scanner.feed(&piece) {
                tracing::warn!(file = about.name(), %error, "the end of the newest archive file is damaged and will be fetched again");
                break;
            }
        }
        scanner.rewind();
        file.set_len(scanner.fed()).map_err(failed)?;
        Ok(GrowingFile { about: about.clone(), file, scanner })
    }

    fn add(&self, growing: &mut GrowingFile, bytes: &[u8]) -> Result<(), StoreError> {
        let GrowingFile { about, file, scanner } = growing;
        let written =
            file.write_all_at(bytes, scanner.fed()).map_err(self.files_on_disk.failure(about.number));
        let written = written.inspect_err(|_| self.set_failing(true));
        let damaged = |error| StoreError {
            path: about.name(),
            cause: format!("{error}; this part of the file will be fetched again"),
        };
        written.and_then(|()| scanner.feed(bytes).map_err(damaged)).inspect_err(|_| scanner.rewind())
    }

    fn close_and_create(&self, about: ArchiveFile, head: &[u8]) -> Result<(), StoreError> {
        let (mut newest, mut closed) = (lock(&self.newest), 0);
        if let Some(GrowingFile { about: old, file, scanner }) = &*newest {
            // The old file's rotate event becomes readable now that the file it names exists.
            let follows =
                about.follows.filter(|ends| ends.number == old.number && ends.position <= scanner.fed());
            closed = follows.map_or(0, |ends| ends.position).max(scanner.whole().position);
            file.set_len(closed)
                .and_then(|()| file.sync_all())
                .map_err(self.files_on_disk.failure(old.number))?;
        }
        let (file, scanner) = (self.files_on_disk.create(about.number)?, FileScanner::new(&about));
        let mut growing = GrowingFile { about, file, scanner };
        self.add(&mut growing, head)?;
        self.files_on_disk.describe(&growing.about)?;
        let whole = growing.scanner.whole();
        self.change(|listing| {
            listing.files.last_mut().into_iter().for_each(|last| last.length = closed);
            listing.files.push(ListedFile { file: growing.about.clone(), length: whole.position });
            listing.gtids.clone_from(&whole.gtids);
        });
        *newest = Some(growing);
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut Listing)) {
        self.listing.send_modify(|listing| change(Arc::make_mut(listing)));
    }
}

impl WritableArchive for DiskArchive {
    fn load(&self) -> Result<(), StoreError> {
        let _tidying = lock(&self.tidying);
        let loaded = self.files_on_disk.list().and_then(|files| self.resume_with(files));
        self.set_failing(loaded.is_err());
        loaded
    }

    fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    fn written(&self) -> Option<(ArchiveFile, u64)> {
        lock(&self.newest).as_ref().map(|newest| (newest.about.clone(), newest.scanner.fed()))
    }

    fn rewind(&self) {
        lock(&self.newest).iter_mut().for_each(|newest| newest.scanner.rewind());
    }

    fn append(&self, bytes: &[u8]) -> Result<(), StoreError> {
        let mut newest = lock(&self.newest);
        let Some(newest) = newest.as_mut().filter(|_| !bytes.is_empty()) else { return Ok(()) };
        let added = self.add(newest, bytes);
        let whole = newest.scanner.whole();
        self.listing.send_if_modified(|listing| {
            let listing = Arc::make_mut(listing);
            let last = listing.files.last_mut().expect("the newest file is listed");
            let has_grown = std::mem::replace(&mut last.length, whole.position) != whole.position;
            if has_grown {
                self.set_failing(false);
                *lock(&self.grew_at) = Some(Instant::now());
                listing.gtids.clone_from(&whole.gtids);
                listing.time_s = whole.time_s.max(listing.time_s);
            }
            has_grown
        });
        added
    }

    fn begin(&self, about: ArchiveFile, head: &[u8]) -> Result<(), StoreError> {
        let begun = self.close_and_create(about, head);
        self.set_failing(begun.is_err());
        begun
    }

    fn drop_newest(&self) -> Result<(), StoreError> {
        let _tidying = lock(&self.tidying);
        let mut files = self.listing().files.clone();
        files.pop().map_or(Ok(()), |dropped| self.files_on_disk.remove(dropped.file.number))?;
        self.resume_with(files)
    }

    fn part(&self, at: Option<ArchivePosition>) {
        self.listing
            .send_if_modified(|listing| std::mem::replace(&mut Arc::make_mut(listing).parted, at) != at);
    }

    fn share(&self, to: Option<ArchivePosition>) {
        self.listing
            .send_if_modified(|listing| std::mem::replace(&mut Arc::make_mut(listing).shared, to) != to);
    }

    fn tidy(&self, keep_bytes: u64) -> Result<(u64, bool), StoreError> {
        let _tidying = lock(&self.tidying);
        let numbers: Vec<u32> = self.listing().files.iter().map(|listed| listed.file.number).collect();
        let Some((newest, closed)) = numbers.split_last() else { return Ok((0, false)) };
        let mut plain = closed.iter().filter(|number| self.files_on_disk.is_plain(**number));
        // Continue even if compression fails, because on a full disk only purging helps.
        let packed = plain.next().map_or(Ok(()), |number| self.files_on_disk.pack(*number));
        let mut bytes: u64 =
            closed.iter().chain([newest]).map(|number| self.files_on_disk.stored_bytes(*number)).sum();
        for number in closed {
            if bytes <= keep_bytes {
                break;
            }
            self.change(|listing| listing.files.retain(|listed| listed.file.number != *number));
            bytes = bytes.saturating_sub(self.files_on_disk.stored_bytes(*number));
            self.files_on_disk.remove(*number)?;
        }
        packed.map(|()| (bytes, plain.next().is_some()))
    }
}

impl Archive for DiskArchive {
    fn watch(&self) -> ListingWatch {
        ListingWatch::of(&self.listing)
    }

    fn grew_at(&self) -> Option<Instant> {
        *lock(&self.grew_at)
    }

    fn open(&self, number: u32) -> Result<Box<dyn ArchivedBytes>, StoreError> {
        self.files_on_disk.open(number)
    }
}
