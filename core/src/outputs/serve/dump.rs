//! The state of one client's binlog dump from the archive.
//!
//! It takes the events of archived files and produces what a database server would send. It skips
//! transactions that the client already has, adds artificial events, and replaces events that the client does
//! not support.

use super::artificial::{ArtificialEvents, format_again};
use super::mariadb::{DomainFilter, DomainVerdict};
use super::options::{ClientGtids, DumpError, DumpOptions, KNOWS_GTIDS};
use crate::capture::binlog::control_events::{GtidEvent, Rotate};
use crate::capture::binlog::event::{self, EventHeader, EventType};
use crate::capture::binlog::event_batch::Events;
use crate::capture::binlog::format::{Checksum, Format, verify_checksum};
use crate::capture::binlog::start_position::FIRST_EVENT;
use crate::common::flavour::Flavour;
use crate::common::gtid::{Gtid, GtidSet, GtidState};
use crate::outputs::archive::file::{ArchiveFile, ArchivePosition};
use crate::outputs::archive::groups::{GroupPart, GroupTracker};
use crate::outputs::archive::listing::Listing;

/// The flag of MariaDB's events that were logged under `skip_replication`.
const FLAG_MARKED: u16 = 0x8000;
/// The values of `@mariadb_slave_capability` from which a client supports annotations, holes and checkpoints.
const TAKES_ANNOTATIONS: u8 = 1;
const TAKES_HOLES: u8 = 2;
const TAKES_CHECKPOINTS: u8 = 3;

#[derive(Debug)]
enum GtidFilter {
    None,
    /// The client's GTIDs, and whether it has any transaction of the first file.
    MySql(GtidSet, bool),
    MariaDb(Box<DomainFilter>),
}

#[derive(Debug)]
pub struct ServedDump {
    terms: DumpOptions,
    filter: GtidFilter,
    maker: ArtificialEvents,
    file: ArchiveFile,
    /// The offset after the last event that was read.
    position: u64,
    /// The file named by the last rotate event that was sent, which the client now takes as its current file.
    rotated_to: Option<String>,
    tracker: Option<GroupTracker>,
    /// Skip the transactions that the archive already had before a change of server. This is false for a
    /// client that starts before the file's `start`, which reads the server's files unchanged.
    skips_duplicates: bool,
    /// The decision for the open transaction.
    verdict: DomainVerdict,
    /// The start of the open transaction. Heartbeats report it while the transaction is skipped, so that the
    /// client never resumes inside it.
    opened_at: u64,
    /// Something was skipped since the last event that was sent.
    has_skipped: bool,
    /// No event has been read yet at the position that the client named, so that position may be invalid.
    is_unproved: bool,
    time_s: u32,
}

impl ServedDump {
    /// Creates a dump that starts at `position` in `file`. `end` is the GTID state at the archive's end. Call
    /// [`enter`](Self::enter) next.
    pub fn new(terms: DumpOptions, file: &ArchiveFile, position: u64, end: &GtidState) -> ServedDump {
        let filter = match terms.gtids.clone() {
            ClientGtids::None => GtidFilter::None,
            ClientGtids::MySql(set) => {
                let has_more =
                    !file.before.position().set().contains(&set.of_sources_in(end.position().set()));
                GtidFilter::MySql(set, has_more)
            }
            ClientGtids::MariaDb(state) => {
                let primary = terms.primary.clone().unwrap_or_default();
                GtidFilter::MariaDb(Box::new(DomainFilter::new(state, primary, &file.before, end)))
            }
        };
        let (server_id, flavour) = (file.server.server_id, file.server.flavour);
        ServedDump {
            maker: ArtificialEvents {
                server_id,
                flavour,
                checksum: terms.checksum.unwrap_or(Checksum::None),
            },
            skips_duplicates: position >= file.start && !terms.as_at_server,
            terms,
            filter,
            file: file.clone(),
            position,
            rotated_to: None,
            tracker: None,
            verdict: DomainVerdict::Send,
            opened_at: position,
            has_skipped: false,
            is_unproved: true,
            time_s: 0,
        }
    }

    pub fn place(&self) -> ArchivePosition {
        ArchivePosition { number: self.file.number, position: self.position }
    }

    pub fn file(&self) -> &ArchiveFile {
        &self.file
    }

    /// Returns the time of the last transaction that was read, in seconds since 1970.
    pub fn time_s(&self) -> u32 {
        self.time_s
    }

    /// Whether the client has got all that it asked for.
    pub fn is_done(&self) -> bool {
        matches!(&self.filter, GtidFilter::MariaDb(filter) if filter.is_done() && self.verdict == DomainVerdict::Send)
            && self.tracker.as_ref().is_some_and(GroupTracker::is_between)
    }

    /// Returns whether the client's GTIDs cover everything before the archive's current history. A gap in the
    /// archive then loses nothing for the client.
    pub fn could_begin_in(&self, listing: &Listing) -> bool {
        self.terms.file.is_empty()
            && self.terms.gtids != ClientGtids::None
            && listing.find(&self.terms).is_ok()
    }

    fn name(&self) -> String {
        if self.terms.as_at_server { self.file.log_name.clone() } else { self.file.name() }
    }

    /// Starts to read a file at `position`. `format` is the file's first event. Returns the offset of the
    /// next event to read.
    ///
    /// # Errors
    /// Any error ends the dump.
    pub fn enter(
        &mut self,
        file: &ArchiveFile,
        position: u64,
        format: &[u8],
        out: &mut Events,
    ) -> Result<u64, DumpError> {
        let (header, read) = (EventHeader::parse(format)?, Format::parse(format)?);
        if read.checksum == Checksum::Crc32 && self.terms.checksum.is_none() {
            return Err(DumpError::UnknownChecksum);
        }
        let is_first = self.tracker.is_none();
        self.caught_up(out);
        self.skips_duplicates |= !is_first && file.start > FIRST_EVENT && !self.terms.as_at_server;
        (self.file, self.rotated_to, self.maker.server_id) = (file.clone(), None, file.server.server_id);
        out.push(&self.maker.rotation(&self.name(), position));
        let is_aside = position > FIRST_EVENT;
        let has_read_on = match &self.filter {
            GtidFilter::None => false,
            GtidFilter::MySql(_, has_more) => *has_more && is_first,
            GtidFilter::MariaDb(filter) => filter.awaits(),
        };
        match is_aside || has_read_on {
            true => out.push(&format_again(header, format, read.checksum, is_aside)),
            false => out.push(format),
        }
        self.position = if is_aside { position } else { position + format.len() as u64 };
        (self.maker.checksum, self.tracker) = (read.checksum, Some(GroupTracker::new(read)));
        self.tell_end(out);
        Ok(self.position)
    }

    /// Processes the next event of the file.
    ///
    /// # Errors
    /// Any error ends the dump.
    pub fn event(&mut self, event: &[u8], out: &mut Events) -> Result<(), DumpError> {
        if self.is_done() {
            return Ok(());
        }
        let header = EventHeader::parse(event)?;
        let is_sealed = self.maker.checksum == Checksum::Crc32 && header.kind != EventType::StartEncryption;
        if std::mem::take(&mut self.is_unproved) && is_sealed {
            verify_checksum(event)?;
        }
        let part = self.tracker.as_mut().expect("a file was entered").take(event)?;
        match &part {
            GroupPart::First(gtid) => {
                self.verdict = self.judge(gtid.as_ref())?;
                (self.opened_at, self.time_s) = (self.position, header.timestamp);
            }
            GroupPart::Outside => self.verdict = DomainVerdict::Send,
            GroupPart::Inside | GroupPart::Last => {}
        }
        if self.verdict == DomainVerdict::Send {
            self.caught_up(out);
            self.send(header, event, out)?;
        } else {
            self.has_skipped = true;
        }
        self.position += event.len() as u64;
        if part == GroupPart::Last {
            if let (DomainVerdict::Reached, GtidFilter::MariaDb(filter)) = (self.verdict, &self.filter) {
                out.push(&self.maker.gtid_list(&filter.seen, self.position, false));
            }
            self.verdict = DomainVerdict::Send;
            self.tell_end(out);
        }
        Ok(())
    }

    /// Sends a heartbeat if events were skipped. MySQL's replicas count the bytes that they receive, and
    /// learn of skipped bytes from a heartbeat.
    pub fn caught_up(&mut self, out: &mut Events) {
        if std::mem::take(&mut self.has_skipped) && self.maker.flavour == Flavour::MySql {
            self.heartbeat(out);
        }
    }

    pub fn heartbeat(&self, out: &mut Events) {
        let read = if self.verdict == DomainVerdict::Send { self.position } else { self.opened_at };
        let (name, position) =
            self.rotated_to.clone().map_or((self.name(), read), |next| (next, FIRST_EVENT));
        out.push(&self.maker.heartbeat(&name, position, self.terms.heartbeat_v2));
    }

    fn tell_end(&self, out: &mut Events) {
        if let (true, GtidFilter::MariaDb(filter)) = (self.is_done(), &self.filter) {
            out.push(&self.maker.gtid_list(&filter.seen, self.position, true));
        }
    }

    fn judge(&mut self, gtid: Option<&Gtid>) -> Result<DomainVerdict, DumpError> {
        let had = self.file.had.as_ref().filter(|_| self.skips_duplicates);
        Ok(match (gtid, &mut self.filter) {
            (Some(gtid), _) if had.is_some_and(|had| had.has(gtid)) => DomainVerdict::Skip,
            (Some(Gtid::MariaDb(gtid)), GtidFilter::MariaDb(filter)) => filter.judge(*gtid)?,
            (Some(Gtid::MySql(gtid)), GtidFilter::MySql(set, _)) if set.contains_gtid(gtid) => {
                DomainVerdict::Skip
            }
            // A client that names a file uses the GTID command only for its 64-bit position.
            (None, GtidFilter::MySql(..)) if self.terms.file.is_empty() => return Err(DumpError::Anonymous),
            _ => DomainVerdict::Send,
        })
    }

    /// Sends the event, or a substitute if the client does not support it.
    fn send(&mut self, header: EventHeader, event: &[u8], out: &mut Events) -> Result<(), DumpError> {
        let DumpOptions { capability, annotations, skips_marked, as_at_server, .. } = self.terms;
        let content = self.tracker.as_ref().expect("a file was entered").content(event);
        let body_bytes = event::body(content).len();
        let is_unknown = match header.kind {
            _ if skips_marked && header.flags & FLAG_MARKED != 0 => return Ok(()),
            EventType::Rotate => {
                let Rotate { position, file } = Rotate::parse(content)?;
                let name = self.file.rename(&file).filter(|_| !as_at_server).unwrap_or(file);
                out.push(&self.maker.renamed(header, &name, position));
                self.rotated_to = Some(name);
                return Ok(());
            }
            EventType::Gtid if capability < KNOWS_GTIDS && !GtidEvent::parse(content)?.standalone => {
                out.push(&self.maker.begin(header, body_bytes));
                return Ok(());
            }
            EventType::Gtid | EventType::GtidList => capability < KNOWS_GTIDS,
            EventType::BinlogCheckpoint => capability < TAKES_CHECKPOINTS,
            EventType::AnnotateRows => !annotations && capability != TAKES_ANNOTATIONS,
            _ => false,
        };
        if !is_unknown {
            out.push(event);
        } else if capability < TAKES_HOLES {
            out.push(&self.maker.dummy(header, body_bytes));
        }
        Ok(())
    }
}
