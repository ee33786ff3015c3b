//! Stores the catalog (the schema history) of an event buffer in an append-only file, and keeps all its
//! entries in memory.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, RwLock, RwLockReadGuard};

use weft_actors::ports::BufferError;
use weft_core::common::catalog::{CatalogEntry, CatalogId};

use super::layout::{CATALOG_KIND, read_archive};
use crate::data::records::{self, FileKind, HEAD_BYTES, RecordReader};
use crate::data::remedy::{REBUILD_DATA, Remedy};

/// The catalog of one instance.
pub struct Catalog {
    path: PathBuf,
    file: Mutex<CatalogFile>,
    entries: RwLock<Entries>,
}

struct CatalogFile {
    file: File,
    /// The length of the header and all complete records.
    bytes: u64,
    dirty: bool,
}

/// In the order of their ids.
type Entries = Vec<Arc<CatalogEntry>>;

impl Catalog {
    /// Reads the file at `path` and truncates a torn end, or creates the file.
    ///
    /// # Errors
    /// Returns I/O errors, and `InvalidData` for a file of another kind.
    pub fn open(path: &Path) -> io::Result<Catalog> {
        let mut file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        let mut entries = Entries::default();
        let bytes = if file.metadata()?.len() < HEAD_BYTES as u64 {
            file.set_len(0)?;
            file.write_all(&CATALOG_KIND.head())?;
            HEAD_BYTES as u64
        } else {
            upgrade_legacy_head(&file)?;
            read_entries(&file, &mut entries)?
        };
        file.set_len(bytes)?;
        file.seek(SeekFrom::Start(bytes))?;
        let file = Mutex::new(CatalogFile { file, bytes, dirty: true });
        Ok(Catalog { path: path.to_owned(), file, entries: RwLock::new(entries) })
    }

    /// Appends an entry.
    ///
    /// # Errors
    /// `Damaged` if its id is not the next one, `Write` if it cannot be stored.
    pub fn add(&self, entry: CatalogEntry) -> Result<(), BufferError> {
        let path = || self.path.display().to_string();
        let mut log = self.file.lock().expect("nothing panics while it holds the catalog's file");
        let next = self.len();
        if entry.id != CatalogId(next) {
            let cause = format!(
                "its catalog of table definitions received entry {} but expected entry \
                 {next}; {REBUILD_DATA}",
                entry.id.0
            );
            return Err(BufferError::Damaged { path: path(), cause });
        }
        let archive = rkyv::to_bytes::<rkyv::rancor::Error>(&entry).map_err(|error| {
            BufferError::Damaged { path: path(), cause: format!("{error}; {REBUILD_DATA}") }
        })?;
        log.append(&archive).map_err(|error| BufferError::Write { path: path(), cause: error.line() })?;
        self.entries.write().expect("nothing panics while it holds the entries").push(Arc::new(entry));
        Ok(())
    }

    /// Deletes all entries, so that the next one has id 0.
    ///
    /// # Errors
    /// The file cannot be truncated.
    pub fn clear(&self) -> io::Result<()> {
        let mut log = self.file.lock().expect("nothing panics while it holds the catalog's file");
        log.file.set_len(HEAD_BYTES as u64)?;
        log.file.seek(SeekFrom::Start(HEAD_BYTES as u64))?;
        (log.bytes, log.dirty) = (HEAD_BYTES as u64, true);
        *self.entries.write().expect("nothing panics while it holds the entries") = Entries::default();
        Ok(())
    }

    fn entries(&self) -> RwLockReadGuard<'_, Entries> {
        self.entries.read().expect("nothing panics while it holds the entries")
    }

    /// Returns the number of entries, which is also the next id.
    pub fn len(&self) -> u32 {
        self.entries().len() as u32
    }

    pub fn all(&self) -> Vec<Arc<CatalogEntry>> {
        self.entries().clone()
    }

    pub fn entry(&self, id: CatalogId) -> Option<Arc<CatalogEntry>> {
        self.entries().get(id.0 as usize).cloned()
    }

    /// Syncs the file, and returns how many entries are certainly on disk.
    pub fn sync(&self) -> io::Result<u32> {
        let mut log = self.file.lock().expect("nothing panics while it holds the catalog's file");
        if log.dirty {
            log.file.sync_data()?;
            log.dirty = false;
        }
        Ok(self.len())
    }
}

impl CatalogFile {
    fn append(&mut self, payload: &[u8]) -> io::Result<()> {
        let mut record = Vec::with_capacity(records::RECORD_HEAD_BYTES + payload.len());
        records::put(&mut record, payload)?;
        if let Err(error) = self.file.write_all(&record) {
            // Half a record would hide the ones after it.
            self.file.set_len(self.bytes)?;
            self.file.seek(SeekFrom::Start(self.bytes))?;
            return Err(error);
        }
        self.bytes += record.len() as u64;
        self.dirty = true;
        Ok(())
    }
}

/// Releases 43a3a41 and e7a59f37 wrote format 2. Its entries are valid in format 3, so only the head must change.
fn upgrade_legacy_head(file: &File) -> io::Result<()> {
    let (mut head, legacy) = ([0; HEAD_BYTES], FileKind { version: 2, ..CATALOG_KIND });
    file.read_exact_at(&mut head, 0)?;
    if head == legacy.head() { file.write_all_at(&CATALOG_KIND.head(), 0) } else { Ok(()) }
}

/// Reads entries up to the first that is incomplete or out of sequence, and returns the length of the valid
/// part.
fn read_entries(file: &File, entries: &mut Entries) -> io::Result<u64> {
    let mut reader = RecordReader::new(BufReader::new(file), CATALOG_KIND)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
    loop {
        let whole = reader.whole_bytes();
        let payload = match reader.next() {
            Some(Ok(payload)) => payload,
            Some(Err(records::RecordError::Io(error))) => return Err(error),
            Some(Err(_)) | None => return Ok(whole),
        };
        match read_archive::<CatalogEntry>(&payload) {
            Some(entry) if entry.id.0 as usize == entries.len() => entries.push(Arc::new(entry)),
            _ => return Ok(whole),
        }
    }
}
