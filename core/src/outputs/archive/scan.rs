//! Scans an archived binlog file as it grows. The scanner verifies checksums and tracks the end of the last
//! complete transaction, which is as far as readers may read.

use super::file::{ArchiveFile, MAGIC};
use super::groups::{GroupPart, GroupTracker};
use super::splitter::EventSplitter;
use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::format::{Checksum, EventError, Format, verify_checksum};
use crate::capture::binlog::start_position::FIRST_EVENT;
use crate::common::byte_cursor::Malformed;
use crate::common::gtid::{Gtid, GtidState};

/// The end of the complete transactions in a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CompleteEnd {
    /// The offset, or 0 if even the format description event is missing. It excludes a final rotate event,
    /// because a client that has read that event asks for a file that may never exist.
    pub position: u64,
    pub gtids: GtidState,
    /// The time of the last transaction in seconds since 1970, or 0 if there is none.
    pub time_s: u32,
}

/// A transaction of the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedTransaction {
    pub gtid: Option<Gtid>,
    pub time_s: u32,
    /// The offset at which the transaction ends.
    pub end: u64,
}

/// Scans one file, which must be fed from its first byte.
#[derive(Debug)]
pub struct FileScanner {
    /// How many of the magic bytes have not been fed yet.
    magic_left: usize,
    splitter: EventSplitter,
    groups: ScannedGroups,
}

#[derive(Debug)]
struct ScannedGroups {
    start: u64,
    had: Option<GtidState>,
    tracker: Option<GroupTracker>,
    /// The open transaction, and whether it is new to the history.
    open: Option<(ScannedTransaction, bool)>,
    whole: CompleteEnd,
    /// The caller's predicate has rejected a transaction, which ends the scan.
    is_ended: bool,
}

impl FileScanner {
    pub fn new(file: &ArchiveFile) -> FileScanner {
        let whole = CompleteEnd { gtids: file.before.clone(), ..CompleteEnd::default() };
        let (start, had) = (file.start, file.had.clone());
        let groups = ScannedGroups { start, had, tracker: None, open: None, whole, is_ended: false };
        FileScanner { magic_left: MAGIC.len(), splitter: EventSplitter::at(FIRST_EVENT), groups }
    }

    pub fn whole(&self) -> &CompleteEnd {
        &self.groups.whole
    }

    /// Returns the file position of the next byte to feed.
    pub fn fed(&self) -> u64 {
        self.splitter.fed() - self.magic_left as u64
    }

    /// Discards everything after the last complete transaction.
    pub fn rewind(&mut self) {
        let position = self.groups.whole.position;
        self.magic_left = if position == 0 { MAGIC.len() } else { 0 };
        self.splitter = EventSplitter::at(position);
        self.groups.open = None;
        let tracker = self.groups.tracker.take().filter(|_| position > 0);
        self.groups.tracker = tracker.map(|tracker| GroupTracker::new(tracker.format().clone()));
    }

    /// # Errors
    /// The bytes are damaged. The complete transactions before them remain valid, and
    /// [`rewind`](Self::rewind) returns to their end.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), EventError> {
        self.feed_while(bytes, &mut |_| true).map(drop)
    }

    /// Like [`feed`](Self::feed), but stops before the first new transaction that `passes` rejects. Returns
    /// `false` once that has happened.
    ///
    /// # Errors
    /// The bytes are damaged.
    pub fn feed_while(
        &mut self,
        bytes: &[u8],
        passes: &mut dyn FnMut(&ScannedTransaction) -> bool,
    ) -> Result<bool, EventError> {
        let (magic, bytes) = bytes.split_at(self.magic_left.min(bytes.len()));
        if !MAGIC[MAGIC.len() - self.magic_left..].starts_with(magic) {
            return Err(Malformed::Invalid {
                what: "the first byte of a binlog file",
                found: magic[0].into(),
            }
            .into());
        }
        self.magic_left -= magic.len();
        self.splitter.feed(bytes, |position, event| self.groups.take(position, event, passes))?;
        Ok(!self.groups.is_ended)
    }
}

impl ScannedGroups {
    fn take(
        &mut self,
        position: u64,
        event: &[u8],
        passes: &mut dyn FnMut(&ScannedTransaction) -> bool,
    ) -> Result<(), EventError> {
        let (header, end) = (EventHeader::parse(event)?, position + event.len() as u64);
        let tracker = match &mut self.tracker {
            Some(tracker) => tracker,
            None => self.tracker.insert(GroupTracker::new(Format::parse(event)?)),
        };
        // The server sets a flag in this event when it sends it, so the checksum does not match.
        if tracker.format().checksum == Checksum::Crc32 && header.kind != EventType::StartEncryption {
            verify_checksum(event)?;
        }
        match tracker.take(event)? {
            GroupPart::First(gtid) => {
                self.close(position, passes);
                let is_had = gtid.as_ref().zip(self.had.as_ref()).is_some_and(|(gtid, had)| had.has(gtid));
                let transaction = ScannedTransaction { gtid, time_s: header.timestamp, end };
                self.open = Some((transaction, position >= self.start && !is_had));
            }
            GroupPart::Inside => {}
            GroupPart::Outside if header.kind == EventType::Rotate => self.close(position, passes),
            GroupPart::Last | GroupPart::Outside => self.close(end, passes),
        }
        Ok(())
    }

    fn close(&mut self, end: u64, passes: &mut dyn FnMut(&ScannedTransaction) -> bool) {
        if let Some((open, true)) = self.open.take().filter(|_| !self.is_ended) {
            let transaction = ScannedTransaction { end, ..open };
            self.is_ended = !passes(&transaction);
            if !self.is_ended {
                transaction.gtid.iter().for_each(|gtid| self.whole.gtids.advance(gtid));
                self.whole.time_s = transaction.time_s;
            }
        }
        if !self.is_ended {
            self.whole.position = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::testing::{TestLog, file};

    #[test]
    fn only_whole_transactions_count_at_whatever_byte_a_file_ends_and_its_rotation_never() {
        let mut log = TestLog::default();
        let head = log.end();
        let ends = [log.transaction("0-1-1"), log.statement("0-1-2"), log.transaction("0-1-3")];
        log.rotate("binlog.000002");
        for length in head..=log.end() {
            let mut scanner = FileScanner::new(&file(1, ""));
            let (some, rest) = log.bytes.split_at(length as usize);
            scanner.feed(some).expect("it is sound");
            let count = ends.iter().filter(|end| **end <= length).count();
            let end = ends[..count].last().copied().unwrap_or(head);
            assert_eq!((scanner.whole().position, scanner.fed()), (end, length));
            assert_eq!(scanner.whole().gtids.has(&Gtid::mariadb(0, 1, 2)), count >= 2);
            scanner.rewind();
            scanner.feed(&[&some[end as usize..], rest].concat()).expect("it continues from there");
            assert_eq!(
                (scanner.whole().position, scanner.whole().gtids.to_string()),
                (ends[2], "0-1-3".into())
            );
        }
    }

    #[test]
    fn a_changed_byte_is_noticed_and_what_came_before_it_stands() {
        let mut log = TestLog::default();
        let (first, second) = (log.transaction("0-1-1"), log.transaction("0-1-2"));
        for at in first..second {
            let (mut scanner, mut bytes) = (FileScanner::new(&file(1, "")), log.bytes.clone());
            bytes[at as usize] ^= 0x40;
            let _ = scanner.feed(&bytes);
            assert_eq!(scanner.whole().position, first, "byte {at}");
        }
    }

    #[test]
    fn what_the_history_had_before_a_seam_does_not_set_its_gtids_back() {
        let mut log = TestLog::default();
        let start = log.transaction("0-1-4");
        log.transaction("7-2-1");
        log.transaction("0-1-5");
        let seam = ArchiveFile { start, had: "0-1-6".parse().ok(), ..file(2, "0-1-6") };
        let mut scanner = FileScanner::new(&seam);
        scanner.feed(&log.bytes).expect("it is sound");
        assert_eq!(
            (scanner.whole().position, scanner.whole().gtids.to_string()),
            (log.end(), "0-1-6,7-2-1".into())
        );
    }
}
