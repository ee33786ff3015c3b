//! The directory of one binlog archive. It lists, creates, compresses, opens and deletes files by their
//! numbers.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use weft_actors::ports::StoreError;
use weft_actors::ports::archive::ArchivedBytes;
use weft_core::outputs::archive::file::ArchiveFile;
use weft_core::outputs::archive::listing::ListedFile;

use super::blocks::{self, BlockFile};
use crate::data::files::{remove_if_there, remove_unfinished, replace_with, write_atomically};
use crate::data::remedy::Remedy;

const FORMAT: u16 = 1;
const PLAIN: &str = "";
const PACKED: &str = "zst";
const ABOUT: &str = "json";
const TERM_FILE: &str = "term";

#[derive(Serialize, Deserialize)]
struct Description<T> {
    format: u16,
    file: T,
}

#[derive(Serialize, Deserialize)]
struct StoredPromise {
    format: u16,
    term: u64,
}

pub(super) struct ArchiveDirectory {
    directory: PathBuf,
}

fn failed(path: &Path, error: &io::Error) -> StoreError {
    let cause = match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => format!(
            "{error}; if the error persists, stop the node and delete this archive directory, and the node \
             will copy the archive from the other nodes of its site"
        ),
        _ => error.line(),
    };
    StoreError { path: path.display().to_string(), cause }
}

impl ArchiveDirectory {
    pub fn new(directory: &Path) -> ArchiveDirectory {
        ArchiveDirectory { directory: directory.to_owned() }
    }

    fn path(&self, number: u32, ending: &str) -> PathBuf {
        self.directory.join(format!("{number:06}")).with_extension(ending)
    }

    pub fn failure(&self, number: u32) -> impl Fn(io::Error) -> StoreError + use<'_> {
        move |error| failed(&self.path(number, PLAIN), &error)
    }

    /// Lists the files. It creates the directory if necessary, and deletes files that a crash left
    /// incomplete.
    pub fn list(&self) -> Result<Vec<ListedFile>, StoreError> {
        let read = || {
            fs::create_dir_all(&self.directory)?;
            remove_unfinished(&self.directory)?;
            fs::read_dir(&self.directory)?
                .map(|entry| Ok(entry?.path()))
                .collect::<io::Result<Vec<PathBuf>>>()
        };
        let paths = read().map_err(|error| failed(&self.directory, &error))?;
        let numbers: BTreeSet<u32> =
            paths.iter().filter_map(|path| path.file_stem()?.to_str()?.parse().ok()).collect();
        let mut files = Vec::new();
        for number in numbers {
            match self.listed(number) {
                Ok(listed) => files.push(listed),
                Err(error) if is_damage(&error) => {
                    tracing::warn!(file = %self.path(number, PLAIN).display(), %error, "deleting an archive file that is incomplete or damaged");
                    self.remove(number)?;
                }
                Err(error) => return Err(self.failure(number)(error)),
            }
        }
        Ok(files)
    }

    fn listed(&self, number: u32) -> io::Result<ListedFile> {
        let text = fs::read(self.path(number, ABOUT))?;
        let Description::<serde::de::IgnoredAny> { format, .. } = serde_json::from_slice(&text)?;
        if format != FORMAT {
            return Err(io::Error::other(format!(
                "the file has format version {format} and was written by \
                 another release of Weft; run that release"
            )));
        }
        let Description::<ArchiveFile> { file, .. } = serde_json::from_slice(&text)?;
        let length = match fs::metadata(self.path(number, PLAIN)) {
            Ok(plain) => plain.len(),
            Err(_) => BlockFile::open(&self.path(number, PACKED))?.length(),
        };
        Ok(ListedFile { file, length })
    }

    pub fn create(&self, number: u32) -> Result<File, StoreError> {
        File::create(self.path(number, PLAIN)).map_err(self.failure(number))
    }

    pub fn describe(&self, file: &ArchiveFile) -> Result<(), StoreError> {
        let text =
            serde_json::to_vec(&Description { format: FORMAT, file }).expect("plain data is always JSON");
        write_atomically(&self.path(file.number, ABOUT), &text).map_err(self.failure(file.number))
    }

    /// The term that [`ArchiveDirectory::promise`] has stored, or 0.
    pub fn promised(&self) -> Result<u64, StoreError> {
        let path = self.directory.join(TERM_FILE);
        match fs::read(&path).and_then(|text| Ok(serde_json::from_slice::<StoredPromise>(&text)?)) {
            Ok(stored) => Ok(stored.term),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(failed(&path, &error)),
        }
    }

    pub fn promise(&self, term: u64) -> Result<(), StoreError> {
        let text =
            serde_json::to_vec(&StoredPromise { format: FORMAT, term }).expect("plain data is always JSON");
        let path = self.directory.join(TERM_FILE);
        write_atomically(&path, &text).map_err(|error| failed(&path, &error))
    }

    pub fn remove(&self, number: u32) -> Result<(), StoreError> {
        let remove = |ending| remove_if_there(&self.path(number, ending));
        [ABOUT, PLAIN, PACKED].into_iter().try_for_each(remove).map_err(self.failure(number))
    }

    pub fn is_plain(&self, number: u32) -> bool {
        self.path(number, PLAIN).exists()
    }

    pub fn stored_bytes(&self, number: u32) -> u64 {
        let bytes = |ending| fs::metadata(self.path(number, ending)).ok().map(|stored| stored.len());
        bytes(PLAIN).or_else(|| bytes(PACKED)).unwrap_or(0)
    }

    pub fn pack(&self, number: u32) -> Result<(), StoreError> {
        let plain = self.path(number, PLAIN);
        let packed = replace_with(&self.path(number, PACKED), |to| blocks::pack(&File::open(&plain)?, to));
        packed.and_then(|()| remove_if_there(&plain)).map_err(self.failure(number))
    }

    /// Opens the file for appending, and decompresses it first if necessary.
    pub fn unpack(&self, number: u32) -> Result<File, StoreError> {
        let (plain, packed) = (self.path(number, PLAIN), self.path(number, PACKED));
        let unpacked = || {
            if !plain.exists() {
                replace_with(&plain, |to| zstd::stream::copy_decode(File::open(&packed)?, to))?;
            }
            remove_if_there(&packed)?;
            File::options().read(true).write(true).open(&plain)
        };
        unpacked().map_err(self.failure(number))
    }

    /// Opens the file for reading. One of its two forms always exists, because the uncompressed one is
    /// deleted only after the compressed one is complete.
    pub fn open(&self, number: u32) -> Result<Box<dyn ArchivedBytes>, StoreError> {
        let (plain, packed) = (self.path(number, PLAIN), self.path(number, PACKED));
        Ok(match File::open(&plain) {
            Ok(file) => Box::new(StoredArchiveFile { path: plain, bytes: StoredArchiveBytes::Plain(file) }),
            Err(_) => {
                let file = BlockFile::open(&packed).map_err(|error| failed(&packed, &error))?;
                Box::new(StoredArchiveFile { path: packed, bytes: StoredArchiveBytes::Packed(file) })
            }
        })
    }
}

fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
    )
}

struct StoredArchiveFile {
    path: PathBuf,
    bytes: StoredArchiveBytes,
}

enum StoredArchiveBytes {
    Plain(File),
    Packed(BlockFile),
}

impl ArchivedBytes for StoredArchiveFile {
    fn read(&mut self, position: u64, buffer: &mut [u8]) -> Result<(), StoreError> {
        let read = match &mut self.bytes {
            StoredArchiveBytes::Plain(file) => file.read_exact_at(buffer, position),
            StoredArchiveBytes::Packed(file) => file.read_exact_at(buffer, position),
        };
        read.map_err(|error| failed(&self.path, &error))
    }
}
