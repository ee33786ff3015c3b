//! Rebuilds a server's binlog files from the events of a binlog dump, for the archive.
//!
//! It drops the artificial events that the dump adds, and inserts a filler for the one event that the dump
//! omits.

use super::file::{ArchiveFile, MAGIC};
use super::groups::{GroupPart, GroupTracker};
use crate::capture::binlog::control_events::Rotate;
use crate::capture::binlog::event::{CHECKSUM_BYTES, EventHeader, EventType, FLAG_IGNORABLE, HEADER_BYTES};
use crate::capture::binlog::format::{EventError, Format, sealed, verify_checksum};
use crate::capture::binlog::start_position::FIRST_EVENT;
use crate::common::byte_cursor::Malformed;
use crate::common::gtid::GtidState;

/// The possible sizes of the one event that a dump omits, at the start of an encrypted file.
const HOLE_BYTES: std::ops::Range<u32> = (HEADER_BYTES + CHECKSUM_BYTES) as u32..1 << 10;

/// Why a binlog dump cannot be archived.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IntakeError {
    #[error(transparent)]
    Event(#[from] EventError),
    #[error(
        "the server's binlog file {0} differs from the archived file of that name, so its binlog was reset"
    )]
    Replaced(String),
    #[error("the server skipped part of binlog file {file} after position {position}")]
    Hole { file: String, position: u64 },
}

impl From<Malformed> for IntakeError {
    fn from(error: Malformed) -> IntakeError {
        IntakeError::Event(error.into())
    }
}

/// The beginning of a file, up to the event that lists the GTIDs before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileHead {
    pub log_name: String,
    pub made_s: u32,
    pub listed: GtidState,
    pub bytes: Vec<u8>,
}

/// Turns the events of one binlog dump into the bytes of files.
#[derive(Debug, Default)]
pub struct ArchiveIntake {
    log_name: String,
    /// The dump's position in the current file.
    position: u64,
    /// How many bytes of the current file are already archived.
    archived_bytes: u64,
    made_s: u32,
    tracker: Option<GroupTracker>,
    /// The head of a new file, while its events are being collected.
    head: Vec<u8>,
}

impl ArchiveIntake {
    /// Resumes a file of which `archived_bytes` bytes are archived. The dump may start at or before that position.
    pub fn behind(file: &ArchiveFile, archived_bytes: u64) -> ArchiveIntake {
        ArchiveIntake {
            log_name: file.log_name.clone(),
            made_s: file.made_s,
            archived_bytes,
            ..ArchiveIntake::default()
        }
    }

    /// Returns whether the current file's format description event, which has the file's creation time, has
    /// arrived.
    pub fn knows_format(&self) -> bool {
        self.tracker.is_some()
    }

    /// Appends to `more` the bytes that the event adds to the newest file. If the event completes the head of
    /// the next file, returns that head, which comes after the bytes in `more`.
    ///
    /// # Errors
    /// The rest of the dump cannot be used.
    pub fn take(&mut self, event: &[u8], more: &mut Vec<u8>) -> Result<Option<FileHead>, IntakeError> {
        let header = EventHeader::parse(event)?;
        match header.kind {
            EventType::Heartbeat | EventType::HeartbeatV2 => return Ok(None),
            EventType::Rotate if header.log_pos == 0 => {
                self.enter(artificial_rotation(event)?);
                return Ok(None);
            }
            EventType::FormatDescription if self.tracker.is_none() => {
                if self.archived_bytes > 0 && header.timestamp != self.made_s {
                    return Err(IntakeError::Replaced(self.log_name.clone()));
                }
                (self.made_s, self.tracker) =
                    (header.timestamp, Some(GroupTracker::new(Format::parse(event)?)));
                if self.position > FIRST_EVENT {
                    return Ok(None);
                }
            }
            // The server sends this event with the format description, wherever the dump starts.
            EventType::StartEncryption
                if self.archived_bytes > 0 && u64::from(header.log_pos) <= self.position =>
            {
                return Ok(None);
            }
            _ if header.is_artificial() => return Ok(None),
            _ => {}
        }
        let filler = self.filler(header)?;
        self.position += (filler.len() + event.len()) as u64;
        if self.head.is_empty() {
            if self.position > self.archived_bytes {
                more.extend_from_slice(event);
            }
            return Ok(None);
        }
        self.head.extend([&filler[..], event].concat());
        let tracker = self.tracker.as_ref().ok_or(Malformed::Short { what: "format description event" })?;
        Ok(tracker.listed(event)?.map(|listed| {
            let (log_name, bytes) = (self.log_name.clone(), std::mem::take(&mut self.head));
            FileHead { log_name, made_s: self.made_s, listed, bytes }
        }))
    }

    fn enter(&mut self, Rotate { position, file }: Rotate) {
        if file != self.log_name {
            (self.log_name, self.archived_bytes, self.head) = (file, 0, MAGIC.to_vec());
        }
        (self.position, self.tracker) = (position, None);
    }

    /// Returns an ignorable event that fills the gap before `next`, or no bytes if there is no gap.
    fn filler(&self, next: EventHeader) -> Result<Vec<u8>, IntakeError> {
        let hole = next.log_pos.wrapping_sub((self.position + u64::from(next.event_size)) as u32);
        if next.log_pos == 0 || hole == 0 {
            return Ok(Vec::new());
        }
        let tracker =
            self.tracker.as_ref().filter(|_| next.kind == EventType::GtidList && HOLE_BYTES.contains(&hole));
        let tracker = tracker
            .ok_or_else(|| IntakeError::Hole { file: self.log_name.clone(), position: self.position })?;
        let log_pos = self.position as u32 + hole;
        let header = EventHeader { kind: EventType::IgnorableLog, log_pos, flags: FLAG_IGNORABLE, ..next };
        let empty = vec![0; hole as usize];
        Ok(sealed(header, &tracker.content(&empty)[HEADER_BYTES..], tracker.format().checksum))
    }
}

/// Parses an artificial rotate event. It precedes the format description, so it is not yet known whether it
/// has a checksum.
fn artificial_rotation(event: &[u8]) -> Result<Rotate, Malformed> {
    let behind = if verify_checksum(event).is_ok() { CHECKSUM_BYTES } else { 0 };
    Rotate::parse(&event[..event.len() - behind])
}

/// Finds the first transaction that a dump by GTIDs sends.
#[derive(Debug, Default)]
pub struct FirstTransactionFinder {
    log_name: String,
    tracker: Option<GroupTracker>,
}

impl FirstTransactionFinder {
    /// Returns the transaction's file name and start position, if this event is its first.
    ///
    /// # Errors
    /// The event cannot be read.
    pub fn take(&mut self, event: &[u8]) -> Result<Option<(String, u64)>, EventError> {
        let header = EventHeader::parse(event)?;
        match (header.kind, &mut self.tracker) {
            (EventType::Rotate, _) if header.log_pos == 0 => self.log_name = artificial_rotation(event)?.file,
            (EventType::FormatDescription, _) => {
                self.tracker = Some(GroupTracker::new(Format::parse(event)?))
            }
            (_, Some(tracker)) => {
                if let GroupPart::First(_) = tracker.take(event)? {
                    let start = header.log_pos.wrapping_sub(header.event_size);
                    return Ok(Some((self.log_name.clone(), start.into())));
                }
            }
            (_, None) => {}
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::scan::FileScanner;
    use crate::outputs::archive::testing::{TestLog, file};

    /// The file as it comes of these events.
    fn taken(mut intake: ArchiveIntake, events: &[Vec<u8>]) -> Result<Vec<u8>, IntakeError> {
        let mut bytes = Vec::new();
        for event in events {
            if let Some(head) = intake.take(event, &mut bytes)? {
                bytes = head.bytes;
            }
        }
        Ok(bytes)
    }

    #[test]
    fn a_file_is_the_same_wherever_its_dump_began_and_another_of_its_name_is_refused() {
        let mut log = TestLog::default();
        let archived_bytes = log.transaction("0-1-1");
        log.transaction("0-1-2");
        assert_eq!(taken(ArchiveIntake::default(), &log.dump(4)), Ok(log.bytes.clone()));
        for from in [4, archived_bytes] {
            let rest = taken(ArchiveIntake::behind(&file(1, ""), archived_bytes), &log.dump(from));
            assert_eq!(rest.as_deref(), Ok(&log.bytes[archived_bytes as usize..]));
        }
        let other = ArchiveIntake::behind(&ArchiveFile { made_s: 99, ..file(1, "") }, archived_bytes);
        assert_eq!(
            taken(other, &log.dump(archived_bytes)),
            Err(IntakeError::Replaced("binlog.000001".into()))
        );
    }

    #[test]
    fn what_a_dump_leaves_out_of_a_head_is_filled_in_and_elsewhere_refused() {
        let mut log = TestLog::encrypted();
        log.transaction("0-1-1");
        let mut events = log.dump(4);
        events.remove(2);
        let bytes = taken(ArchiveIntake::default(), &events).expect("it is taken");
        let mut scanner = FileScanner::new(&file(1, ""));
        scanner.feed(&bytes).expect("it is sound");
        assert_eq!(scanner.whole().position, log.end());
        events.remove(3);
        assert!(matches!(taken(ArchiveIntake::default(), &events), Err(IntakeError::Hole { .. })));
    }
}
