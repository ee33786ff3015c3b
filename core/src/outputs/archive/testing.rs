//! Builds small MariaDB binlog files and archive listings for tests.

use super::file::{ArchiveFile, ArchivePosition, MAGIC, ServerFacts};
use super::listing::{ListedFile, Listing};
use super::splitter::EventSplitter;
use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::format::{Checksum, sealed};
use crate::common::byte_cursor::Malformed;
use crate::common::flavour::Flavour;
use crate::common::gtid::MariaDbGtid;

pub fn at(number: u32, position: u64) -> ArchivePosition {
    ArchivePosition { number, position }
}

pub fn file(number: u32, before: &str) -> ArchiveFile {
    let server = ServerFacts {
        server_id: 1,
        flavour: Flavour::MariaDb,
        version: "10.11.19-MariaDB-log".into(),
        binlog_checksum: "CRC32".into(),
        server_uuid: String::new(),
        gtid_mode: String::new(),
        gtid_domain_id: 0,
    };
    ArchiveFile {
        number,
        base: "binlog".into(),
        log_name: format!("binlog.{:06}", number % 1_000_000),
        made_s: 1,
        server,
        follows: None,
        start: 4,
        before: before.parse().expect("a state"),
        had: None,
        inherited_server_id: None,
        term: None,
    }
}

/// Builds a listing from each file's number, the position that it follows, and its length.
pub fn listing(files: &[(u32, Option<ArchivePosition>, u64)]) -> Listing {
    let listed =
        |&(number, follows, length)| ListedFile { file: ArchiveFile { follows, ..file(number, "") }, length };
    Listing { files: files.iter().map(listed).collect(), ..Listing::default() }
}

/// A file with checksums, made at second 1.
pub struct TestLog {
    pub bytes: Vec<u8>,
}

impl Default for TestLog {
    fn default() -> TestLog {
        TestLog::with_head(false)
    }
}

impl TestLog {
    pub fn encrypted() -> TestLog {
        TestLog::with_head(true)
    }

    fn with_head(is_encrypted: bool) -> TestLog {
        let (mut log, mut lengths) = (TestLog { bytes: MAGIC.to_vec() }, [0; 171]);
        (lengths[1], lengths[14]) = (13, 228);
        let version = [&b"10.11.19-MariaDB-log"[..], &[0; 30]].concat();
        log.add(
            EventType::FormatDescription,
            1,
            &[&[4, 0], &version[..], &[1, 0, 0, 0, 19], &lengths, &[1]].concat(),
        );
        if is_encrypted {
            log.add(EventType::StartEncryption, 1, &[1; 17]);
        }
        log.add(EventType::GtidList, 1, &[0; 6]);
        log
    }

    pub fn end(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Appends an event. Like the methods below, it returns the new length of the file.
    fn add(&mut self, kind: EventType, server_id: u32, body: &[u8]) -> u64 {
        let log_pos = (self.bytes.len() + body.len() + 23) as u32;
        let header = EventHeader { timestamp: 1, kind, server_id, event_size: 0, log_pos, flags: 0 };
        self.bytes.extend(sealed(header, body, Checksum::Crc32));
        self.end()
    }

    fn gtid(&mut self, text: &str, is_standalone: bool) {
        let MariaDbGtid { domain, server_id, sequence } = text.parse().expect("a GTID");
        let body =
            [&sequence.to_le_bytes()[..], &domain.to_le_bytes(), &[is_standalone.into()], &[0; 6]].concat();
        self.add(EventType::Gtid, server_id, &body);
    }

    pub fn transaction(&mut self, gtid: &str) -> u64 {
        self.gtid(gtid, false);
        self.add(EventType::AnnotateRows, 1, b"DELETE FROM d.t WHERE id > 7");
        self.add(EventType::DeleteRowsV1, 1, &[9; 30]);
        self.add(EventType::Xid, 1, &[0; 8])
    }

    pub fn statement(&mut self, gtid: &str) -> u64 {
        self.gtid(gtid, true);
        self.add(EventType::Query, 1, &[&[0; 14][..], b"DROP TABLE d.t"].concat())
    }

    pub fn rotate(&mut self, to: &str) -> u64 {
        self.add(EventType::Rotate, 1, &[&4u64.to_le_bytes(), to.as_bytes()].concat())
    }

    /// Returns the events from offset `from`, each with its offset.
    pub fn events(&self, from: u64) -> Vec<(u64, Vec<u8>)> {
        let mut events = Vec::new();
        let keep = |at, event: &[u8]| {
            events.push((at, event.to_vec()));
            Ok::<(), Malformed>(())
        };
        EventSplitter::at(from).feed(&self.bytes[from as usize..], keep).expect("they are sound");
        events
    }

    /// Returns the events that a server would send in a dump of this file, named `binlog.000001`.
    pub fn dump(&self, from: u64) -> Vec<Vec<u8>> {
        let format = self.events(4).into_iter().take(usize::from(from > 4));
        let events = format.chain(self.events(from)).map(|(_, event)| event);
        let header = EventHeader {
            timestamp: 0,
            kind: EventType::Rotate,
            server_id: 1,
            event_size: 0,
            log_pos: 0,
            flags: 0,
        };
        let rotation = sealed(header, &[&from.to_le_bytes()[..], b"binlog.000001"].concat(), Checksum::None);
        std::iter::once(rotation).chain(events).collect()
    }
}
