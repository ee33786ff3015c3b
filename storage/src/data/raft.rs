//! Stores the Raft log of the site's group in one file of the embedded database redb.

use std::io::ErrorKind;
use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::sync::{PoisonError, RwLock};

use redb::{Database, DatabaseError, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use weft_actors::ports::StoreError;
use weft_actors::site::{DiskChange, RESET_LOG_ADVICE, RaftDisk};

use super::remedy::Remedy;

const VALUES: TableDefinition<&str, &[u8]> = TableDefinition::new("values");
const ENTRIES: TableDefinition<u64, &[u8]> = TableDefinition::new("entries");
/// The value that says which format the file has.
const FORMAT: &str = "format";
const FORMAT_NOW: &[u8] = b"weft raft 1";
/// The log is small; the default of redb would be a gigabyte.
const CACHE_BYTES: usize = 4 << 20;

type Open = Box<dyn Fn() -> Result<Database, DatabaseError> + Send + Sync>;

/// The Raft log file, which only one process can have open.
pub struct RaftFile {
    path: String,
    open: Open,
    /// This is `None` if the database was closed after a failure and could not be reopened yet.
    database: RwLock<Option<Database>>,
}

impl RaftFile {
    /// Opens or creates the file, and checks its integrity.
    ///
    /// # Errors
    /// The file cannot be written, is damaged, or is not a Raft log.
    pub fn open(path: &Path) -> Result<RaftFile, StoreError> {
        let file = path.to_owned();
        let open = move || Database::builder().set_cache_size(CACHE_BYTES).create(&file);
        RaftFile::open_by(path, Box::new(open))
    }

    fn open_by(path: &Path, open: Open) -> Result<RaftFile, StoreError> {
        let path = path.display().to_string();
        // redb panics on corrupt pages.
        let opened = panic::catch_unwind(AssertUnwindSafe(|| RaftFile::open_checked(path.clone(), open)));
        opened.unwrap_or_else(|_| Err(damaged(&path, "its pages are corrupt")))
    }

    fn open_checked(path: String, open: Open) -> Result<RaftFile, StoreError> {
        let mut database = open().map_err(|cause| unusable(&path, cause))?;
        database.check_integrity().map_err(|cause| unusable(&path, cause))?;
        make_tables(&database).map_err(|cause| unusable(&path, cause))?;
        let file = RaftFile { path: path.clone(), open, database: RwLock::new(Some(database)) };
        match file.value(FORMAT)? {
            Some(format) if format == FORMAT_NOW => Ok(file),
            Some(_) => Err(damaged(&path, "it was written by another release of Weft")),
            None if file.last_entry()?.is_none() => {
                file.write(&DiskChange {
                    values: vec![(FORMAT, FORMAT_NOW.to_vec())],
                    ..DiskChange::default()
                })?;
                Ok(file)
            }
            None => Err(damaged(&path, "it has no format version")),
        }
    }

    /// Runs `work` on the database. After a failed write, redb refuses everything until the file is reopened,
    /// so on failure this reopens the file and tries once more.
    fn run<T>(&self, work: impl Fn(&Database) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        let present = self.database.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(Ok(done)) = present.as_ref().map(&work) {
            return Ok(done);
        }
        drop(present);
        let mut database = self.database.write().unwrap_or_else(PoisonError::into_inner);
        // Close the old handle first, because it holds the file's lock.
        *database = None;
        let anew = (self.open)().map_err(|cause| unusable(&self.path, cause))?;
        work(database.insert(anew)).map_err(|cause| unusable(&self.path, cause))
    }
}

/// Translates a redb error. A failing disk must not be reported as a damaged file, because the remedy for
/// that is to delete it.
fn unusable(path: &str, cause: impl Into<redb::Error>) -> StoreError {
    let cause = match cause.into() {
        redb::Error::DatabaseAlreadyOpen => {
            "the file is in use by another process; stop that process".to_owned()
        }
        redb::Error::Io(cause)
            if !matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) =>
        {
            cause.line()
        }
        // The original error was reported when it happened. The file is reopened for each retry.
        redb::Error::PreviousIo => {
            "an earlier write to the file failed; the node retries automatically".to_owned()
        }
        cause => return damaged(path, &cause.to_string()),
    };
    StoreError { path: path.to_owned(), cause }
}

fn damaged(path: &str, cause: &str) -> StoreError {
    let cause = format!("the file is damaged or is not a Raft log ({cause}); {RESET_LOG_ADVICE}");
    StoreError { path: path.to_owned(), cause }
}

fn make_tables(database: &Database) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    transaction.open_table(VALUES)?;
    transaction.open_table(ENTRIES)?;
    Ok(transaction.commit()?)
}

fn carry_out(database: &Database, change: &DiskChange) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    if change.may_be_lost {
        transaction.set_durability(Durability::None)?;
    }
    {
        let mut values = transaction.open_table(VALUES)?;
        for (name, value) in &change.values {
            values.insert(name, value.as_slice())?;
        }
        let mut entries = transaction.open_table(ENTRIES)?;
        entries.retain_in(change.remove.clone(), |_, _| false)?;
        for (index, entry) in &change.entries {
            entries.insert(index, entry.as_slice())?;
        }
    }
    Ok(transaction.commit()?)
}

impl RaftDisk for RaftFile {
    fn value(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.run(|database| {
            let table = database.begin_read()?.open_table(VALUES)?;
            Ok(table.get(name)?.map(|value| value.value().to_vec()))
        })
    }

    fn entries(&self, indexes: Range<u64>) -> Result<Vec<Vec<u8>>, StoreError> {
        self.run(|database| {
            let table = database.begin_read()?.open_table(ENTRIES)?;
            table.range(indexes.clone())?.map(|entry| Ok(entry?.1.value().to_vec())).collect()
        })
    }

    fn last_entry(&self) -> Result<Option<Vec<u8>>, StoreError> {
        self.run(|database| {
            let table = database.begin_read()?.open_table(ENTRIES)?;
            Ok(table.last()?.map(|(_, entry)| entry.value().to_vec()))
        })
    }

    fn write(&self, change: &DiskChange) -> Result<(), StoreError> {
        self.run(|database| carry_out(database, change))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::io;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use redb::StorageBackend;
    use redb::backends::FileBackend;

    use super::*;

    /// A disk that takes nothing more while it is full.
    #[derive(Debug)]
    struct Disk {
        file: FileBackend,
        is_full: Arc<AtomicBool>,
    }

    impl Disk {
        fn check(&self) -> io::Result<()> {
            match self.is_full.load(Ordering::Relaxed) {
                true => Err(io::ErrorKind::StorageFull.into()),
                false => Ok(()),
            }
        }
    }

    impl StorageBackend for Disk {
        fn len(&self) -> io::Result<u64> {
            self.file.len()
        }
        fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
            self.file.read(offset, out)
        }
        fn set_len(&self, len: u64) -> io::Result<()> {
            self.check()?;
            self.file.set_len(len)
        }
        fn sync_data(&self) -> io::Result<()> {
            self.check()?;
            self.file.sync_data()
        }
        fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
            self.check()?;
            self.file.write(offset, data)
        }
    }

    fn entries(indexes: Range<u64>) -> Vec<(u64, Vec<u8>)> {
        indexes.map(|index| (index, vec![index as u8; 100])).collect()
    }

    fn held(file: &RaftFile) -> Vec<u8> {
        file.entries(0..u64::MAX).expect("readable").iter().map(|entry| entry[0]).collect()
    }

    #[test]
    fn what_was_written_is_there_after_a_restart() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("raft");
        let file = RaftFile::open(&path).expect("new");
        assert_eq!((file.value("vote"), file.last_entry(), held(&file)), (Ok(None), Ok(None), vec![]));
        let values = vec![("vote", b"first".to_vec())];
        file.write(&DiskChange { values, entries: entries(0..9), ..DiskChange::default() })
            .expect("writable");
        file.write(&DiskChange { remove: 0..2, ..DiskChange::default() }).expect("writable");
        let values = vec![("vote", b"second".to_vec())];
        file.write(&DiskChange {
            values,
            remove: 5..u64::MAX,
            entries: entries(5..7),
            ..DiskChange::default()
        })
        .expect("writable");
        drop(file);
        let file = RaftFile::open(&path).expect("its own");
        assert_eq!(file.value("vote"), Ok(Some(b"second".to_vec())));
        assert_eq!((held(&file), file.last_entry()), (vec![2, 3, 4, 5, 6], Ok(Some(vec![6; 100]))));
        assert_eq!(file.entries(3..5).expect("readable").len(), 2);
    }

    #[test]
    fn a_disk_that_was_full_is_written_again_once_there_is_room() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("raft");
        let is_full = Arc::new(AtomicBool::new(false));
        let (at, full) = (path.clone(), is_full.clone());
        let open = move || {
            let file = File::options().read(true).write(true).create(true).truncate(false).open(&at)?;
            Database::builder()
                .create_with_backend(Disk { file: FileBackend::new(file)?, is_full: full.clone() })
        };
        let file = RaftFile::open_by(&path, Box::new(open)).expect("new");
        let write = |indexes| file.write(&DiskChange { entries: entries(indexes), ..DiskChange::default() });
        write(0..3).expect("there is room");
        is_full.store(true, Ordering::Relaxed);
        for _ in 0..3 {
            let refused = write(3..5).expect_err("it is full").to_string();
            assert!(refused.contains("free space") && !refused.contains("delete"), "{refused}");
        }
        is_full.store(false, Ordering::Relaxed);
        write(3..6).expect("there is room again");
        assert_eq!(held(&file), [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn what_may_be_lost_is_there_at_once_and_kept_with_the_next_change() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("raft");
        let file = RaftFile::open(&path).expect("new");
        let values = vec![("committed", b"7".to_vec())];
        file.write(&DiskChange { values, may_be_lost: true, ..DiskChange::default() }).expect("writable");
        assert_eq!(file.value("committed"), Ok(Some(b"7".to_vec())));
        file.write(&DiskChange { entries: entries(0..1), ..DiskChange::default() }).expect("writable");
        let copy = directory.path().join("copy");
        fs::copy(&path, &copy).expect("what a kill would leave");
        assert_eq!(RaftFile::open(&copy).expect("sound").value("committed"), Ok(Some(b"7".to_vec())));
    }

    /// The disk loses a few bytes at any position.
    #[test]
    fn damage_anywhere_is_refused_in_one_line_or_costs_nothing() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("raft");
        let file = RaftFile::open(&path).expect("new");
        for n in 0..50 {
            file.write(&DiskChange { entries: entries(n..n + 1), ..DiskChange::default() })
                .expect("writable");
        }
        let expected = held(&file);
        drop(file);
        let whole = fs::read(&path).expect("readable");
        let mut refused = 0;
        let pages = (0..whole.len()).step_by(4096);
        for at in pages.filter(|at| whole[*at..at + 64].iter().any(|byte| *byte != 0)) {
            let mut content = whole.clone();
            content[at..at + 64].iter_mut().for_each(|byte| *byte ^= 0xa5);
            fs::write(&path, &content).expect("writable");
            match RaftFile::open(&path) {
                Ok(file) => assert_eq!(held(&file), expected, "damaged at {at}"),
                Err(error) => {
                    let error = error.to_string();
                    assert!(error.contains("delete the file raft") && !error.contains('\n'), "{at}: {error}");
                    refused += 1;
                }
            }
        }
        assert!(refused > 0, "no damage was seen");
    }

    #[test]
    fn a_foreign_or_damaged_file_is_refused_in_one_line() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("raft");
        let file = RaftFile::open(&path).expect("new");
        for n in 0..50 {
            file.write(&DiskChange { entries: entries(n..n + 1), ..DiskChange::default() })
                .expect("writable");
        }
        let in_use = RaftFile::open(&path).map(|_| ()).expect_err("open");
        assert!(in_use.cause.contains("in use"), "{in_use}");
        drop(file);
        let whole = fs::read(&path).expect("readable");
        let overwritten = whole.iter().map(|byte| byte ^ 0x55).collect();
        let half = whole[..whole.len() / 2].to_vec();
        for content in [b"[cluster]\nname = 'shop'\n".repeat(400), overwritten, half] {
            fs::write(&path, &content).expect("writable");
            let refused = RaftFile::open(&path).map(|_| ()).expect_err("not sound").to_string();
            assert!(refused.contains("delete the file raft") && !refused.contains('\n'), "{refused}");
        }
    }
}
