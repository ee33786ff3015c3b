//! Stores a sequence of opaque chunks in one file. It is used for ledger checkpoints, and for a copy from
//! another node that replaces an instance's local history. Both have format 1.
//!
//! The file has one [record](records) for each chunk. A final record has `WEFTLEND` and the number of chunks
//! as 8 little-endian bytes. A file without it is incomplete.

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::Path;

use super::disk_full::{FreeSpace, SpaceFreeingWriter};
use super::files::replace_with;
use super::records::{self, FileKind, RecordError, RecordReader};

/// A ledger checkpoint.
pub const LEDGER: FileKind = FileKind { magic: *b"WEFTLEDG", version: 1 };
/// A copy that replaces all local data of an instance.
pub const REPLACEMENT: FileKind = FileKind { magic: *b"WEFTREPL", version: 1 };
const END: [u8; 8] = *b"WEFTLEND";
const BUFFER_BYTES: usize = 1 << 20;

/// Atomically replaces the file at `path` with these chunks, each of at most 1 GiB, and syncs it. Only one
/// chunk is in memory at a time.
///
/// # Errors
/// A chunk or a file operation failed. The old file is then unchanged.
pub fn save(
    path: &Path,
    kind: FileKind,
    chunks: impl Iterator<Item = io::Result<Vec<u8>>>,
    make_room: FreeSpace<'_>,
) -> io::Result<()> {
    replace_with(path, |file| {
        let file = &mut SpaceFreeingWriter { file, make_room };
        file.write_all(&kind.head())?;
        let mut count = 0_u64;
        for chunk in chunks {
            records::write(file, &chunk?)?;
            count += 1;
        }
        records::write(file, &end_record(count))?;
        file.flush()
    })
}

fn end_record(count: u64) -> [u8; 16] {
    let mut end = [0; 16];
    end[..8].copy_from_slice(&END);
    end[8..].copy_from_slice(&count.to_le_bytes());
    end
}

/// Returns the chunks of the file at `path` in order, or `None` if there is no file. The chunks are valid
/// only if the iterator ends without an error.
///
/// # Errors
/// Returns `Io` or `Kind`. The iterator also returns `Torn` for a damaged or incomplete file.
pub fn load(path: &Path, kind: FileKind) -> Result<Option<Chunks>, RecordError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let mut records = RecordReader::new(BufReader::with_capacity(BUFFER_BYTES, file), kind)?;
    // A header alone is incomplete, because even a file without chunks has a final record.
    let ahead = Some(records.next().unwrap_or(Err(RecordError::Torn { at: records.whole_bytes() })));
    Ok(Some(Chunks { records, ahead, given: 0 }))
}

/// Reads the chunks of a file.
pub struct Chunks {
    records: RecordReader<BufReader<File>>,
    /// The reader stays one record ahead, because the last record is not a chunk.
    ahead: Option<Result<Vec<u8>, RecordError>>,
    given: u64,
}

impl Iterator for Chunks {
    type Item = Result<Vec<u8>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        let record = match self.ahead.take()? {
            Ok(record) => record,
            Err(error) => return Some(Err(error)),
        };
        self.ahead = self.records.next();
        if self.ahead.is_some() {
            self.given += 1;
            return Some(Ok(record));
        }
        let whole = record == end_record(self.given);
        (!whole).then(|| Err(RecordError::Torn { at: self.records.whole_bytes() }))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn load_all(path: &Path) -> Result<Vec<Vec<u8>>, RecordError> {
        load(path, LEDGER)?.expect("a checkpoint").collect()
    }

    #[test]
    fn a_checkpoint_comes_back_whole_or_not_at_all() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("ledger");
        assert!(load(&path, LEDGER).expect("readable").is_none());
        save(&path, LEDGER, std::iter::empty(), &|| false).expect("writable");
        assert_eq!(load_all(&path).expect("whole"), Vec::<Vec<u8>>::new());
        // A chunk may look like the end.
        let chunks = vec![vec![1; 100], Vec::new(), end_record(2).to_vec(), vec![2; 50]];
        save(&path, LEDGER, chunks.iter().cloned().map(Ok), &|| false).expect("writable");
        assert_eq!(load_all(&path).expect("whole"), chunks);
        let whole = fs::read(&path).expect("readable");
        for cut in 0..whole.len() {
            fs::write(&path, &whole[..cut]).expect("writable");
            let torn = load_all(&path);
            // A file that is cut directly after the lookalike chunk reads as complete. No crash can leave
            // that, because the file gets its name only after it is synced.
            let lookalike = 16 + 108 + 8 + 24;
            assert_eq!(torn.is_ok(), cut == lookalike, "cut at {cut}");
        }
    }
}
