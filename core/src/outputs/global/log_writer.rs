//! Encodes the files of a global binlog, as a server of the members' flavour would write them.
//!
//! | Part | MariaDB | MySQL |
//! |---|---|---|
//! | Start of a file | format description, GTID list | format description, previous GTIDs |
//! | Transaction | GTID, sources, rows, Xid | GTID, `BEGIN`, sources, rows, Xid |
//! | Checkpoint | GTID, checkpoint, `COMMIT` | GTID, `BEGIN`, checkpoint, `COMMIT` |
//! | Schema change | GTID, query | GTID, query |
//!
//! A transaction depends on the previous one of each of its members, and on everything before the last barrier. MySQL
//! replicas learn that from the logical clock, and MariaDB replicas from the commit id. The layouts of the events are
//! described in [`crate::capture::binlog`].

use xxhash_rust::xxh3::xxh3_128;

use super::checkpoint::{MergeCheckpoint, PendingStatement};
use super::release::MergerTerm;
use crate::capture::binlog::event::{
    CHECKSUM_BYTES, EventHeader, EventType, FLAG_IGNORABLE, HEADER_BYTES, body,
};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::resume::log_name;
use crate::capture::binlog::start_position::FIRST_EVENT;
use crate::common::flavour::Flavour;
use crate::common::gtid::{GtidState, Uuid};
use crate::common::time::Micros;
use crate::outputs::archive::file::{ArchiveFile, ArchivePosition, MAGIC, ServerFacts};

/// The name of the files, without their number.
const BASE: &str = "global";
const SUPPRESS_USE: u16 = 0x8;
const UTF8MB4_GENERAL_CI: u16 = 45;
const UTF8MB4_0900_AI_CI: u16 = 255;
/// Where a MySQL GTID event has the length of its transaction.
const LENGTH_AT: usize = HEADER_BYTES + 50;

/// The `server_uuid` of a global instance on MySQL. It follows from the instance's name and `server_id`, so that all
/// nodes know it.
pub fn log_uuid(instance: &str, server_id: u32) -> Uuid {
    Uuid(xxh3_128(format!("{instance}/{server_id}").as_bytes()).to_be_bytes())
}

/// The event group that is being written.
#[derive(Debug, Clone, Copy)]
struct BegunGroup {
    /// The file position of its GTID event.
    at: u64,
    /// The last transaction of the file that it depends on.
    depends_on: u64,
}

/// Collects events in memory, until the caller [takes](LogWriter::pending) them.
#[derive(Debug)]
pub struct LogWriter {
    server_id: u32,
    uuid: Uuid,
    format: Format,
    /// The server version as a number, such as 80036.
    version: u32,
    out: Vec<u8>,
    /// The file position of the first byte of `out`.
    flushed: u64,
    /// The time of the events, in seconds since 1970.
    time_s: u32,
    /// The number of the last GTID.
    sequence: u64,
    /// The number of transactions in this file. The following fields count in the same way.
    in_file: u64,
    /// Every later transaction depends on this one.
    floor: u64,
    /// By member, its last transaction.
    last_of: Vec<u64>,
    /// The first of the latest transactions that do not depend on each other.
    independent_from: u64,
    begun: Option<BegunGroup>,
}

impl LogWriter {
    /// `format` is that of a member's binlog, and `gtids` are those that the log already has.
    pub fn new(
        instance: &str,
        server_id: u32,
        format: Format,
        members: usize,
        gtids: &GtidState,
    ) -> LogWriter {
        let position = gtids.position();
        let sequence =
            position.domains().get(&server_id).map_or(position.set().count(), |gtid| gtid.sequence);
        let numbers = format.server_version.split(|c: char| !c.is_ascii_digit()).take(3);
        LogWriter {
            server_id,
            uuid: log_uuid(instance, server_id),
            version: numbers.fold(0, |all, number| all * 100 + u32::from(number.parse::<u8>().unwrap_or(0))),
            format,
            out: Vec::new(),
            flushed: 0,
            time_s: 0,
            sequence,
            in_file: 0,
            floor: 0,
            last_of: vec![0; members],
            independent_from: 0,
            begun: None,
        }
    }

    pub fn flavour(&self) -> Flavour {
        self.format.flavour
    }

    /// The size of the current file, with the pending bytes.
    pub fn position(&self) -> u64 {
        self.flushed + self.out.len() as u64
    }

    /// The bytes that must be appended to the file next.
    pub fn pending(&self) -> &[u8] {
        &self.out
    }

    /// Records that the pending bytes are in the file.
    pub fn note_flushed(&mut self) {
        self.flushed = self.position();
        self.out.clear();
        self.out.shrink_to(4 << 20);
    }

    /// Starts the file after `follows`. Its first events are then pending.
    pub fn begin_file(
        &mut self,
        follows: Option<ArchivePosition>,
        before: GtidState,
        term: MergerTerm,
        now: Micros,
    ) -> ArchiveFile {
        (self.flushed, self.in_file, self.floor, self.independent_from) = (0, 0, 0, 0);
        self.last_of.fill(0);
        self.time_s = seconds(now);
        self.out.clear();
        self.out.extend(MAGIC);
        let at = self.begin_event(EventType::FormatDescription, 0);
        let description = body(self.format.canonical());
        self.out.extend_from_slice(&description[..description.len() - CHECKSUM_BYTES - 1]);
        // The checksum algorithm is CRC32.
        self.out.push(1);
        self.end_event(at);
        self.previous_gtids(&before);
        let number = follows.map_or(1, |end| end.number + 1);
        ArchiveFile {
            number,
            base: BASE.to_owned(),
            log_name: log_name(BASE, number),
            made_s: self.time_s,
            server: self.facts(),
            follows,
            start: FIRST_EVENT,
            before,
            had: None,
            inherited_server_id: None,
            term: Some(term.0),
        }
    }

    fn facts(&self) -> ServerFacts {
        let is_mysql = self.flavour() == Flavour::MySql;
        ServerFacts {
            server_id: self.server_id,
            flavour: self.flavour(),
            version: self.format.server_version.clone(),
            binlog_checksum: "CRC32".to_owned(),
            server_uuid: if is_mysql { self.uuid.to_string() } else { String::new() },
            gtid_mode: if is_mysql { "ON".to_owned() } else { String::new() },
            gtid_domain_id: if is_mysql { 0 } else { self.server_id },
        }
    }

    fn previous_gtids(&mut self, before: &GtidState) {
        if self.flavour() == Flavour::MySql {
            let at = self.begin_event(EventType::PreviousGtids, FLAG_IGNORABLE);
            self.out.extend(before.position().set().encode());
            return self.end_event(at);
        }
        let at = self.begin_event(EventType::GtidList, 0);
        self.out.extend((before.list().count() as u32).to_le_bytes());
        for gtid in before.list() {
            self.out.extend([gtid.domain, gtid.server_id].into_iter().flat_map(u32::to_le_bytes));
            self.out.extend(gtid.sequence.to_le_bytes());
        }
        // Servers pad an empty list, because some readers reject a shorter event.
        self.out.resize(self.out.len().max(at + HEADER_BYTES + 6), 0);
        self.end_event(at);
    }

    /// Ends the file with this number by an event that names the next one.
    pub fn end_file(&mut self, number: u32) {
        let at = self.begin_event(EventType::Rotate, 0);
        self.out.extend(FIRST_EVENT.to_le_bytes());
        self.out.extend(log_name(BASE, number + 1).bytes());
        self.end_event(at);
    }

    /// Makes all later transactions depend on all earlier ones.
    pub fn barrier(&mut self) {
        self.floor = self.in_file;
    }

    /// Starts a transaction of these members. `sources` writes the body of its source event.
    pub fn begin(
        &mut self,
        members: impl Iterator<Item = usize>,
        time: Micros,
        sources: impl FnOnce(&mut Vec<u8>),
    ) {
        let depends_on = members.map(|member| self.last_of[member]).fold(self.floor, u64::max);
        self.begin_group(depends_on, time, false);
        self.record(sources);
    }

    /// Ends the transaction that [`begin`](Self::begin) has started.
    pub fn commit(&mut self, members: impl Iterator<Item = usize>) {
        let at = self.begin_event(EventType::Xid, 0);
        self.out.extend((self.sequence + 1).to_le_bytes());
        self.end_event(at);
        self.end_group();
        members.for_each(|member| self.last_of[member] = self.in_file);
    }

    /// Takes the started transaction back. If a part of it is in the file, returns the size to which that must be cut.
    pub fn abort(&mut self) -> Option<u64> {
        let BegunGroup { at, .. } = self.begun.take()?;
        self.out.truncate(at.saturating_sub(self.flushed) as usize);
        let is_in_file = at < self.flushed;
        self.flushed = self.flushed.min(at);
        is_in_file.then_some(at)
    }

    /// Writes a checkpoint, and then its statements.
    pub fn checkpoint(&mut self, checkpoint: &MergeCheckpoint, schema: &[u8], now: Micros) {
        self.begin_group(self.floor, now, false);
        self.record(|out| checkpoint.encode(schema, out));
        self.query(&[], "", "COMMIT");
        self.end_group();
        for statement in &checkpoint.statements {
            self.begin_group(self.in_file, Micros::from_secs(statement.time_s.into()), true);
            self.query(&self.session_of(statement), &statement.schema, &statement.sql);
            self.end_group();
            self.barrier();
        }
    }

    /// The status variables of a statement. See [`settings`](crate::capture::binlog::settings).
    fn session_of(&self, statement: &PendingStatement) -> Vec<u8> {
        const NO_FOREIGN_KEY_CHECKS: u32 = 1 << 26;
        const EXPLICIT_TIMESTAMP_DEFAULTS: u32 = 1 << 24;
        let is_mysql = self.flavour() == Flavour::MySql;
        let mut status = vec![0];
        status.extend(
            (NO_FOREIGN_KEY_CHECKS | if is_mysql { 0 } else { EXPLICIT_TIMESTAMP_DEFAULTS }).to_le_bytes(),
        );
        status.push(1);
        status.extend(0_u64.to_le_bytes());
        status.extend(b"\x06\x03std\x04");
        let server = statement.server_collation.unwrap_or(UTF8MB4_GENERAL_CI);
        status
            .extend([UTF8MB4_GENERAL_CI, UTF8MB4_GENERAL_CI, server].into_iter().flat_map(u16::to_le_bytes));
        let zone = statement.time_zone.as_deref().unwrap_or("+00:00");
        status.extend([5, zone.len() as u8]);
        status.extend(zone.bytes());
        if is_mysql {
            status.extend([16, 1, 18]);
            status.extend(statement.utf8mb4_collation.unwrap_or(UTF8MB4_0900_AI_CI).to_le_bytes());
            status.extend([19, 0]);
        }
        status
    }

    fn begin_group(&mut self, depends_on: u64, time: Micros, is_statement: bool) {
        const STANDALONE_DDL: u8 = 1 | 32;
        /// It has a commit id, is transactional, and may be applied in parallel.
        const PARALLEL: u8 = 2 | 4 | 8;
        (self.begun, self.time_s) = (Some(BegunGroup { at: self.position(), depends_on }), seconds(time));
        let (sequence, in_file) = (self.sequence + 1, self.in_file + 1);
        if self.flavour() == Flavour::MariaDb {
            let at = self.begin_event(EventType::Gtid, SUPPRESS_USE);
            self.out.extend(sequence.to_le_bytes());
            self.out.extend(self.server_id.to_le_bytes());
            self.out.push(if is_statement { STANDALONE_DDL } else { PARALLEL });
            // The commit id is the GTID number of the first of the independent transactions.
            let first = if depends_on < self.independent_from { self.independent_from } else { in_file };
            match is_statement {
                true => self.out.extend([0; 6]),
                false => self.out.extend((sequence - (in_file - first)).to_le_bytes()),
            }
            return self.end_event(at);
        }
        let at = self.begin_event(EventType::MysqlGtid, 0);
        self.out.push(u8::from(is_statement));
        self.out.extend(self.uuid.0);
        self.out.extend(sequence.to_le_bytes());
        // The type of the logical clock.
        self.out.push(2);
        self.out.extend([depends_on, in_file].into_iter().flat_map(u64::to_le_bytes));
        self.out.extend(&time.0.min((1 << 55) - 1).to_le_bytes()[..7]);
        // The length is a packed integer of 8 bytes. It stays 0, for unknown, if the event is flushed before the end.
        self.out.push(254);
        self.out.extend([0; 8]);
        self.out.extend(self.version.to_le_bytes());
        self.end_event(at);
        if !is_statement {
            self.query(&[], "", "BEGIN");
        }
    }

    fn end_group(&mut self) {
        let Some(BegunGroup { at, depends_on }) = self.begun.take() else { return };
        (self.sequence, self.in_file) = (self.sequence + 1, self.in_file + 1);
        if depends_on >= self.independent_from {
            self.independent_from = self.in_file;
        }
        if self.flavour() == Flavour::MySql && at >= self.flushed {
            let length = self.position() - at;
            let event = &mut self.out[(at - self.flushed) as usize..][..LENGTH_AT + 12 + CHECKSUM_BYTES];
            event[LENGTH_AT..LENGTH_AT + 8].copy_from_slice(&length.to_le_bytes());
            let (content, checksum) = event.split_at_mut(LENGTH_AT + 12);
            checksum.copy_from_slice(&crc32fast::hash(content).to_le_bytes());
        }
    }

    fn record(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let at = self.begin_event(EventType::IgnorableLog, FLAG_IGNORABLE);
        write(&mut self.out);
        self.end_event(at);
    }

    fn query(&mut self, status: &[u8], schema: &str, sql: &str) {
        let at = self.begin_event(EventType::Query, if schema.is_empty() { SUPPRESS_USE } else { 0 });
        // The thread id and the duration, and after the length of the schema the error code.
        self.out.extend([0; 8]);
        self.out.extend([schema.len() as u8, 0, 0]);
        self.out.extend((status.len() as u16).to_le_bytes());
        for part in [status, schema.as_bytes(), &[0], sql.as_bytes()] {
            self.out.extend_from_slice(part);
        }
        self.end_event(at);
    }

    /// The server id and the time of the current events.
    pub(super) fn origin(&self) -> (u32, u32) {
        (self.server_id, self.time_s)
    }

    /// The pending bytes, to which the current event is appended.
    pub(super) fn bytes(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// Appends an event header, and returns its offset in the pending bytes.
    pub(super) fn begin_event(&mut self, kind: EventType, flags: u16) -> usize {
        let (at, timestamp, server_id) = (self.out.len(), self.time_s, self.server_id);
        self.out
            .extend(EventHeader { timestamp, kind, server_id, event_size: 0, log_pos: 0, flags }.to_bytes());
        at
    }

    /// Completes the event from this offset on with its size, position and checksum.
    pub(super) fn end_event(&mut self, at: usize) {
        let (size, end) = (self.out.len() - at + CHECKSUM_BYTES, self.position() + CHECKSUM_BYTES as u64);
        self.out[at + 9..at + 13].copy_from_slice(&(size as u32).to_le_bytes());
        self.out[at + 13..at + 17].copy_from_slice(&(end as u32).to_le_bytes());
        let checksum = crc32fast::hash(&self.out[at..]);
        self.out.extend(checksum.to_le_bytes());
    }
}

/// A time as events have it. Zero would mean that the event is artificial.
pub fn seconds(time: Micros) -> u32 {
    u32::try_from(time.0 / 1_000_000).unwrap_or(u32::MAX).max(1)
}
