//! The stamp log, which lists the transactions whose version was raised above their commit time. With it,
//! reading the binlog again gives them the same versions. This is format 1.
//!
//! The file has the header of [`records`](super::records), followed by records of 32 bytes in ascending SCN
//! order:
//!
//! | Offset | Bytes | Field |
//! |---|---|---|
//! | 0 | 20 | SCN of the transaction, in its big-endian encoding |
//! | 20 | 8 | time of its version in microseconds, little-endian |
//! | 28 | 4 | CRC32 of the bytes 0..28, little-endian |

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use weft_core::common::scn::{SCN_BYTES, Scn};
use weft_core::common::time::Micros;

use super::files::{sync_directory_of, unfinished_name};
use super::records::{FileKind, HEAD_BYTES};

const KIND: FileKind = FileKind { magic: *b"WEFTSTMP", version: 1 };
const RECORD_BYTES: usize = 32;

/// A transaction and the time that its version got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaisedStamp {
    pub scn: Scn,
    pub time: Micros,
}

/// Why the stamp log cannot be used or added to.
#[derive(Debug, thiserror::Error)]
pub enum StampError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the file is not a log of row versions in the format of this release")]
    Kind,
    #[error(
        "cannot log the row versions of SCN {new}, because it is not greater than the last logged SCN \
         {newest}"
    )]
    NotRising { new: Scn, newest: Scn },
    #[error("record {0} in the log of row versions is damaged")]
    Damaged(u64),
}

/// The stamp log of one instance. Records are searched on disk and not held in memory.
#[derive(Debug)]
pub struct StampLog {
    path: PathBuf,
    file: File,
    count: u64,
    newest: Option<Scn>,
    /// How many times the log has been cleared since it was opened.
    clears: u64,
}

impl RaisedStamp {
    fn encode(&self) -> [u8; RECORD_BYTES] {
        let mut bytes = [0; RECORD_BYTES];
        bytes[..20].copy_from_slice(&self.scn.to_bytes());
        bytes[20..28].copy_from_slice(&self.time.0.to_le_bytes());
        let crc = crc32fast::hash(&bytes[..28]);
        bytes[28..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; RECORD_BYTES]) -> Option<RaisedStamp> {
        let (mut scn, mut time, mut crc) = ([0; SCN_BYTES], [0; 8], [0; 4]);
        scn.copy_from_slice(&bytes[..20]);
        time.copy_from_slice(&bytes[20..28]);
        crc.copy_from_slice(&bytes[28..]);
        let sound = crc32fast::hash(&bytes[..28]) == u32::from_le_bytes(crc);
        sound.then(|| RaisedStamp { scn: Scn::from_bytes(&scn), time: Micros(u64::from_le_bytes(time)) })
    }
}

impl StampLog {
    /// Opens or creates the log, and truncates a torn end. The stamps up to `synced` are known to have been
    /// on disk.
    ///
    /// # Errors
    /// Returns `Kind` or `Io`. Returns `Damaged` if a synced stamp is lost, because transactions that are
    /// read again would get different versions.
    pub fn open(path: &Path, synced: Option<Scn>) -> Result<StampLog, StampError> {
        let mut file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        if file.metadata()?.len() < HEAD_BYTES as u64 {
            file.set_len(0)?;
            file.write_all(&KIND.head())?;
        }
        let mut log = StampLog { path: path.to_owned(), file, count: 0, newest: None, clears: 0 };
        let mut reader = BufReader::new(&log.file);
        io::Seek::rewind(&mut reader)?;
        let mut head = [0; HEAD_BYTES];
        reader.read_exact(&mut head)?;
        if head != KIND.head() {
            return Err(StampError::Kind);
        }
        let (mut count, mut newest, mut is_torn) = (0, None, false);
        let mut record = [0; RECORD_BYTES];
        while read_record(&mut reader, &mut record)? {
            match RaisedStamp::decode(&record).filter(|stamp| Some(stamp.scn) > newest) {
                None => is_torn = true,
                Some(stamp) if !is_torn => (count, newest) = (count + 1, Some(stamp.scn)),
                Some(stamp) if Some(stamp.scn) <= synced => return Err(StampError::Damaged(count)),
                // Valid records may follow a torn one, because the disk need not write them in order.
                Some(_) => {}
            }
        }
        (log.count, log.newest) = (count, newest);
        log.file.set_len(offset_of(count))?;
        Ok(log)
    }

    /// SCN of the last stamp.
    pub fn newest(&self) -> Option<Scn> {
        self.newest
    }

    /// How many stamps there are.
    pub fn len(&self) -> u64 {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Appends stamps with ascending SCNs in one write, which survives a kill of the process. After an error
    /// none of them is stored, and they can be appended again.
    ///
    /// # Errors
    /// Returns `NotRising` or `Io`.
    pub fn append(&mut self, stamps: &[RaisedStamp]) -> Result<(), StampError> {
        let mut newest = self.newest;
        let mut bytes = Vec::with_capacity(stamps.len() * RECORD_BYTES);
        for stamp in stamps {
            if let Some(newest) = newest.filter(|newest| stamp.scn <= *newest) {
                return Err(StampError::NotRising { new: stamp.scn, newest });
            }
            newest = Some(stamp.scn);
            bytes.extend_from_slice(&stamp.encode());
        }
        // Write after the last valid record, which overwrites any earlier partial write.
        self.file.write_all_at(&bytes, offset_of(self.count))?;
        self.count += stamps.len() as u64;
        self.newest = newest;
        Ok(())
    }

    /// Returns a handle for syncing the file while stamps are appended. Syncing makes the earlier stamps
    /// survive a crash of the machine.
    pub fn file(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Returns the first `count_max` stamps after `after` (exclusive), in ascending order.
    ///
    /// # Errors
    /// Returns `Io` or `Damaged`.
    pub fn after(&self, after: Scn, count_max: usize) -> Result<Vec<RaisedStamp>, StampError> {
        if self.newest.is_none_or(|newest| newest <= after) {
            return Ok(Vec::new());
        }
        (self.first_after(after)?..self.count).take(count_max).map(|at| self.record(at)).collect()
    }

    /// The stamp of the transaction, if it was raised.
    ///
    /// # Errors
    /// `Io`, `Damaged`.
    pub fn get(&self, scn: Scn) -> Result<Option<Micros>, StampError> {
        if self.newest.is_none_or(|newest| scn > newest) {
            return Ok(None);
        }
        let at = self.first_after(scn)?;
        let Some(before) = at.checked_sub(1) else { return Ok(None) };
        let stamp = self.record(before)?;
        Ok((stamp.scn == scn).then_some(stamp.time))
    }

    /// Deletes all stamps, and syncs the file.
    ///
    /// # Errors
    /// A file operation failed.
    pub fn clear(&mut self) -> io::Result<()> {
        (self.count, self.newest) = (0, None);
        self.clears += 1;
        self.file.set_len(offset_of(0))?;
        self.file.sync_data()
    }

    /// Returns the stamps after `before` (exclusive), which can be copied while others are appended. See
    /// [`StampLog::replace`]. Returns `None` if less than half of the log would be dropped.
    ///
    /// # Errors
    /// Returns `Io` or `Damaged`.
    pub fn rest(&self, before: Scn) -> Result<Option<StampLogTail>, StampError> {
        let first = self.first_after(before)?;
        if first == 0 || 2 * first < self.count {
            return Ok(None);
        }
        let (log, path) = (self.file.try_clone()?, unfinished_name(&self.path));
        Ok(Some(StampLogTail { log, path, records: first..self.count, clears: self.clears }))
    }

    /// Replaces the log with the copy of its tail, plus the stamps that were appended since, and syncs it.
    /// The copy is discarded if the log was cleared in the meantime.
    ///
    /// # Errors
    /// Returns `Io`, and the log is then unchanged.
    pub fn replace(&mut self, rest: &StampLogTail, mut copy: File) -> Result<(), StampError> {
        if self.clears != rest.clears {
            return Ok(fs::remove_file(&rest.path)?);
        }
        copy_records(&self.file, rest.records.end..self.count, &mut copy)?;
        copy.sync_data()?;
        fs::rename(&rest.path, &self.path)?;
        self.file = copy;
        self.count -= rest.records.start;
        Ok(sync_directory_of(&self.path)?)
    }

    fn record(&self, at: u64) -> Result<RaisedStamp, StampError> {
        let mut bytes = [0; RECORD_BYTES];
        self.file.read_exact_at(&mut bytes, offset_of(at))?;
        RaisedStamp::decode(&bytes).ok_or(StampError::Damaged(at))
    }

    /// Returns the index of the first record with a greater SCN, or `count` if there is none.
    fn first_after(&self, scn: Scn) -> Result<u64, StampError> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.record(middle)?.scn <= scn {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}

/// The newer part of a log, which survives when the log is trimmed.
#[derive(Debug)]
pub struct StampLogTail {
    log: File,
    /// Where the copy is written.
    path: PathBuf,
    records: Range<u64>,
    /// How often the log had been cleared.
    clears: u64,
}

impl StampLogTail {
    /// Copies the stamps to a new file, and syncs it.
    ///
    /// # Errors
    /// A file operation failed.
    pub fn copy(&self) -> io::Result<File> {
        let mut copy =
            OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&self.path)?;
        copy.write_all(&KIND.head())?;
        copy_records(&self.log, self.records.clone(), &mut copy)?;
        copy.sync_data()?;
        Ok(copy)
    }
}

fn copy_records(from: &File, records: Range<u64>, to: &mut File) -> io::Result<()> {
    const AT_ONCE: u64 = 1 << 15;
    let mut bytes = Vec::new();
    for first in records.clone().step_by(AT_ONCE as usize) {
        let end = records.end.min(first + AT_ONCE);
        bytes.resize((end - first) as usize * RECORD_BYTES, 0);
        from.read_exact_at(&mut bytes, offset_of(first))?;
        to.write_all(&bytes)?;
    }
    Ok(())
}

fn offset_of(record: u64) -> u64 {
    HEAD_BYTES as u64 + record * RECORD_BYTES as u64
}

/// Reads the next record, and returns `false` if less than one is left.
fn read_record(from: &mut impl Read, into: &mut [u8; RECORD_BYTES]) -> io::Result<bool> {
    match from.read_exact(into) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(pos: u64) -> RaisedStamp {
        RaisedStamp { scn: Scn::of_transaction(1, 1, pos), time: Micros(pos * 1000) }
    }

    fn all(log: &StampLog) -> Vec<RaisedStamp> {
        log.after(Scn::ZERO, usize::MAX).expect("sound")
    }

    /// Drops all stamps up to this position (inclusive). `meanwhile` runs while the tail is copied.
    fn forget(log: &mut StampLog, pos: u64, meanwhile: impl FnOnce(&mut StampLog)) {
        let rest = log.rest(stamp(pos).scn).expect("sound").expect("half of it goes");
        let copy = rest.copy().expect("writable");
        meanwhile(log);
        log.replace(&rest, copy).expect("writable");
    }

    #[test]
    fn stamps_that_come_while_older_ones_are_forgotten_are_kept() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("stamps");
        let mut log = StampLog::open(&path, None).expect("new");
        let stamps: Vec<RaisedStamp> = (1..=70_000).map(stamp).collect();
        log.append(&stamps[..69_000]).expect("rising");
        assert!(log.rest(stamp(34_000).scn).expect("sound").is_none(), "not worth the while");
        forget(&mut log, 35_000, |log| log.append(&stamps[69_000..]).expect("rising"));
        assert_eq!(all(&log), &stamps[35_000..]);
        drop(log);
        let mut log = StampLog::open(&path, None).expect("written before");
        assert_eq!(all(&log), &stamps[35_000..]);
        forget(&mut log, 70_000, |log| {
            log.clear().expect("writable");
            log.append(&[stamp(7)]).expect("nothing is there to rise above");
        });
        assert_eq!(all(&log), [stamp(7)], "a copy of another history began");
        assert_eq!(fs::read_dir(directory.path()).expect("readable").count(), 1);
    }

    #[test]
    fn stamps_are_found_by_range_after_a_restart_and_after_some_are_forgotten() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("stamps");
        let mut log = StampLog::open(&path, None).expect("new");
        assert!(log.is_empty() && log.get(stamp(1).scn).expect("sound").is_none());
        let stamps: Vec<RaisedStamp> = (1..=50).map(|i| stamp(i * 10)).collect();
        log.append(&stamps[..20]).expect("rising");
        log.append(&stamps[20..]).expect("rising");
        assert!(matches!(log.append(&[stamp(500)]), Err(StampError::NotRising { .. })));
        log.file().and_then(|file| file.sync_data()).expect("writable");
        drop(log);
        let mut log = StampLog::open(&path, None).expect("written before");
        assert_eq!(log.after(stamp(100).scn, 10).expect("sound"), &stamps[10..20]);
        assert_eq!(log.after(stamp(500).scn, 10).expect("sound"), &[]);
        assert_eq!(log.get(stamp(300).scn).expect("sound"), Some(Micros(300_000)));
        assert_eq!(log.get(stamp(305).scn).expect("sound"), None);
        forget(&mut log, 250, |_| {});
        assert_eq!(all(&log), &stamps[25..]);
        log.append(&[stamp(510)]).expect("rising");
        drop(log);
        let mut log = StampLog::open(&path, None).expect("written before");
        assert_eq!((log.len(), log.newest()), (26, Some(stamp(510).scn)));
        forget(&mut log, 510, |_| {});
        assert!(all(&log).is_empty());
        assert!(matches!(log.append(&[stamp(510)]), Err(StampError::NotRising { .. })));
        log.clear().expect("writable");
        log.append(&[stamp(20)]).expect("nothing is there to rise above");
        drop(log);
        assert_eq!(all(&StampLog::open(&path, None).expect("written before")), [stamp(20)]);
    }

    #[test]
    fn a_log_torn_at_any_byte_keeps_the_whole_records_and_goes_on() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("stamps");
        let mut log = StampLog::open(&path, None).expect("new");
        let stamps: Vec<RaisedStamp> = (1..=3).map(stamp).collect();
        log.append(&stamps).expect("rising");
        let whole = fs::read(&path).expect("readable");
        for cut in 0..whole.len() {
            fs::write(&path, &whole[..cut]).expect("writable");
            let mut log = StampLog::open(&path, None).expect("torn");
            let held = cut.saturating_sub(HEAD_BYTES) / RECORD_BYTES;
            assert_eq!(all(&log), &stamps[..held], "cut at {cut}");
            log.append(&stamps[held..]).expect("rising");
            assert_eq!(fs::read(&path).expect("readable"), whole, "cut at {cut}");
        }
    }

    /// The records after a damaged one used to be truncated with it, as if a crash had torn them all.
    #[test]
    fn a_damaged_record_is_told_where_the_disk_had_those_behind_it() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("stamps");
        let stamps: Vec<RaisedStamp> = (1..=4).map(stamp).collect();
        StampLog::open(&path, None).expect("new").append(&stamps).expect("rising");
        let mut bytes = fs::read(&path).expect("readable");
        bytes[HEAD_BYTES + RECORD_BYTES + 3] ^= 1;
        fs::write(&path, bytes).expect("writable");
        for synced in [3, 4, 9] {
            let opened = StampLog::open(&path, Some(stamp(synced).scn));
            assert!(matches!(opened, Err(StampError::Damaged(1))), "{opened:?}");
        }
        let log = StampLog::open(&path, Some(stamp(1).scn)).expect("torn");
        assert_eq!(all(&log), &stamps[..1]);
    }
}
