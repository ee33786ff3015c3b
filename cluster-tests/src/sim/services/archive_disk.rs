//! A model of an archive's files. As on a real disk, the newest file is not synced.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use rand::Rng;
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio::time::Instant;
use weft_actors::global::ports::LogStore;
use weft_actors::ports::StoreError;
use weft_actors::ports::archive::{Archive, ArchivedBytes, ListingWatch, WritableArchive};
use weft_actors::shared_cell::SharedCell;
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition};
use weft_core::outputs::archive::listing::{ListedFile, Listing};
use weft_core::outputs::archive::scan::FileScanner;
use weft_core::outputs::global::release::MergerTerm;

use crate::sim::coverage::{Situation, saw_if};

/// The files of one archive by number, and the term that the node has promised. Clones have the same content.
#[derive(Clone, Default)]
pub struct ArchiveDisk(SharedCell<BTreeMap<u32, StoredFile>>, SharedCell<MergerTerm>);

#[derive(Clone)]
struct StoredFile {
    about: ArchiveFile,
    bytes: Vec<u8>,
    /// So many bytes survive a loss of power.
    synced: usize,
}

impl ArchiveDisk {
    /// An independent disk with the same files.
    pub fn snapshot(&self) -> ArchiveDisk {
        ArchiveDisk(SharedCell::new(self.0.get()), SharedCell::new(self.1.get()))
    }

    /// The newest file is cut anywhere after what was synced.
    pub fn lose_power(&self, rng: &mut StdRng) {
        self.0.update(|files| {
            if let Some(newest) = files.values_mut().next_back() {
                let length = newest.bytes.len();
                newest.bytes.truncate(rng.random_range(newest.synced.min(length)..=length));
                saw_if(newest.bytes.len() < length, Situation::ArchiveTailLost);
            }
        });
    }

    fn change<T>(&self, number: u32, change: impl FnOnce(&mut StoredFile) -> T) -> Option<T> {
        self.0.update(|files| files.get_mut(&number).map(change))
    }
}

/// An archive as one process has opened it.
pub struct ModelArchive {
    disk: ArchiveDisk,
    listing: watch::Sender<Arc<Listing>>,
    newest: Mutex<Option<(ArchiveFile, FileScanner)>>,
    grew_at: SharedCell<Option<Instant>>,
}

impl ModelArchive {
    /// The archive is empty until it is loaded.
    pub fn new(disk: ArchiveDisk) -> ModelArchive {
        ModelArchive {
            disk,
            listing: watch::Sender::default(),
            newest: Mutex::default(),
            grew_at: SharedCell::default(),
        }
    }

    fn newest(&self) -> MutexGuard<'_, Option<(ArchiveFile, FileScanner)>> {
        self.newest.lock().expect("no holder of the lock panics")
    }

    /// Notifies the readers only if the listing has changed.
    fn change_listing(&self, change: impl FnOnce(&mut Listing)) {
        let before = self.listing();
        let mut listing = Listing::clone(&before);
        change(&mut listing);
        if listing != *before {
            self.listing.send_replace(Arc::new(listing));
        }
    }
}

/// Nothing damages the model's bytes, so an error means that the product has joined them wrongly.
fn feed(scanner: &mut FileScanner, bytes: &[u8]) {
    scanner.feed(bytes).expect("the archive is given consecutive bytes of a binlog file");
}

impl WritableArchive for ModelArchive {
    fn load(&self) -> Result<(), StoreError> {
        let mut listing = Listing::default();
        *self.newest() = self.disk.0.update(|files| {
            let newest = files.values_mut().next_back()?;
            let mut scanner = FileScanner::new(&newest.about);
            feed(&mut scanner, &newest.bytes);
            scanner.rewind();
            newest.bytes.truncate(scanner.fed() as usize);
            let about = newest.about.clone();
            let listed =
                |file: &StoredFile| ListedFile { file: file.about.clone(), length: file.bytes.len() as u64 };
            listing.files = files.values().map(listed).collect();
            (listing.gtids, listing.time_s) = (scanner.whole().gtids.clone(), scanner.whole().time_s);
            Some((about, scanner))
        });
        self.listing.send_replace(Arc::new(listing));
        Ok(())
    }

    fn is_failing(&self) -> bool {
        false
    }

    fn written(&self) -> Option<(ArchiveFile, u64)> {
        self.newest().as_ref().map(|(about, scanner)| (about.clone(), scanner.fed()))
    }

    fn rewind(&self) {
        self.newest().iter_mut().for_each(|(_, scanner)| scanner.rewind());
    }

    fn append(&self, bytes: &[u8]) -> Result<(), StoreError> {
        let mut newest = self.newest();
        let Some((about, scanner)) = newest.as_mut() else { return Ok(()) };
        self.disk.change(about.number, |file| {
            file.bytes.truncate(scanner.fed() as usize);
            file.bytes.extend_from_slice(bytes);
        });
        feed(scanner, bytes);
        let whole = scanner.whole();
        self.change_listing(|listing| {
            let last = listing.files.last_mut().expect("the newest file is listed");
            if std::mem::replace(&mut last.length, whole.position) != whole.position {
                self.grew_at.set(Some(Instant::now()));
                listing.gtids.clone_from(&whole.gtids);
                listing.time_s = listing.time_s.max(whole.time_s);
            }
        });
        Ok(())
    }

    fn begin(&self, about: ArchiveFile, head: &[u8]) -> Result<(), StoreError> {
        let mut newest = self.newest();
        if let Some((old, scanner)) = &*newest {
            // A file ends with its last transaction, or with the rotate event that the next one follows.
            let follows =
                about.follows.filter(|ends| ends.number == old.number && ends.position <= scanner.fed());
            let length = follows.map_or(0, |ends| ends.position).max(scanner.whole().position) as usize;
            self.change_listing(|listing| {
                listing.files.last_mut().into_iter().for_each(|last| last.length = length as u64)
            });
            self.disk.change(old.number, |file| {
                file.bytes.truncate(length);
                file.synced = length;
            });
        }
        let mut scanner = FileScanner::new(&about);
        feed(&mut scanner, head);
        let file = StoredFile { about: about.clone(), bytes: head.to_vec(), synced: head.len() };
        self.disk.0.update(|files| files.insert(about.number, file));
        self.change_listing(|listing| {
            listing.files.push(ListedFile { file: about.clone(), length: scanner.whole().position });
            listing.gtids.clone_from(&scanner.whole().gtids);
        });
        *newest = Some((about, scanner));
        Ok(())
    }

    fn drop_newest(&self) -> Result<(), StoreError> {
        self.disk.0.update(BTreeMap::pop_last);
        self.load()
    }

    fn part(&self, at: Option<ArchivePosition>) {
        if self.listing().parted != at {
            self.change_listing(|listing| listing.parted = at);
        }
    }

    fn share(&self, to: Option<ArchivePosition>) {
        if self.listing().shared != to {
            self.change_listing(|listing| listing.shared = to);
        }
    }

    /// The model neither compresses nor deletes files.
    fn tidy(&self, _: u64) -> Result<(u64, bool), StoreError> {
        Ok((self.listing().files.iter().map(|listed| listed.length).sum(), false))
    }
}

impl LogStore for ModelArchive {
    fn promised(&self) -> Result<MergerTerm, StoreError> {
        Ok(self.disk.1.get())
    }

    fn promise(&self, term: MergerTerm) -> Result<(), StoreError> {
        self.disk.1.set(term);
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        let number = self.written().map_or(0, |(file, _)| file.number);
        self.disk.change(number, |file| file.synced = file.bytes.len());
        Ok(())
    }

    fn cut(&self, bytes: u64) -> Result<(), StoreError> {
        let number = self.written().map_or(0, |(file, _)| file.number);
        self.disk.change(number, |file| {
            file.bytes.truncate(bytes as usize);
            file.synced = file.synced.min(file.bytes.len());
        });
        self.load()
    }
}

impl Archive for ModelArchive {
    fn watch(&self) -> ListingWatch {
        ListingWatch::of(&self.listing)
    }

    fn grew_at(&self) -> Option<Instant> {
        self.grew_at.get()
    }

    fn open(&self, number: u32) -> Result<Box<dyn ArchivedBytes>, StoreError> {
        Ok(Box::new(OpenFile { disk: self.disk.clone(), number }))
    }
}

struct OpenFile {
    disk: ArchiveDisk,
    number: u32,
}

impl ArchivedBytes for OpenFile {
    fn read(&mut self, position: u64, buffer: &mut [u8]) -> Result<(), StoreError> {
        let wanted = position as usize..position as usize + buffer.len();
        let read = self
            .disk
            .change(self.number, |file| file.bytes.get(wanted).map(|bytes| buffer.copy_from_slice(bytes)));
        read.flatten().ok_or_else(|| StoreError {
            path: self.number.to_string(),
            cause: "the bytes are missing".into(),
        })
    }
}
