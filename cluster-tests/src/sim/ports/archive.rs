//! Implements the archiver's source port on a model database.
//!
//! An archive checks the position of every byte, whereas the model gives all transactions the same size.
//! These dumps therefore have the same files and events as those of capture, but with positions that follow
//! from the events' real sizes.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::archive::{ArchiveSource, BinlogDumps, ServerBinlog};
use weft_actors::ports::{EventStream, SourceError, StreamFrom};
use weft_core::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use weft_core::capture::binlog::event_batch::Events;
use weft_core::capture::binlog::format::{Checksum, sealed};
use weft_core::capture::binlog::primary::Promotion;
use weft_core::capture::binlog::resume::{Resume, log_name, split_log_name};
use weft_core::capture::binlog::start_position::FIRST_EVENT;
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::{GtidPosition, MariaDbGtid};
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::StopCode;
use weft_core::outputs::archive::file::ServerFacts;

use super::{ServerRoute, events};
use crate::sim::database::{Database, LOG_BASE};
use crate::sim::instance::ModelServer;
use crate::sim::mutation::Mutation;
use crate::sim::topology::ModelInstanceId;

/// The most transactions and file heads that a dump sends at once.
const AT_ONCE: usize = 20;

/// The events of all of the server's transactions. Their positions mean nothing.
pub fn transaction_events(place: ModelInstanceId, database: &Database) -> Vec<Vec<u8>> {
    database.binlog.iter().flat_map(|logged| events::transaction(place, database.server_id, logged)).collect()
}

/// A place in a server's binlog.
#[derive(Clone, Copy)]
struct BinlogCursor {
    place: ModelInstanceId,
    at: LogPosition,
    /// The index of the next transaction.
    next: usize,
}

impl BinlogCursor {
    fn at_start_of(place: ModelInstanceId, database: &Database, log_index: u32) -> BinlogCursor {
        let next = database.binlog.partition_point(|logged| logged.end.log_index < log_index);
        BinlogCursor { place, at: LogPosition { log_index, log_pos: FIRST_EVENT }, next }
    }

    /// Passes the file's head or its next transaction, and returns those events. Returns None at the end of the file.
    fn advance(&mut self, database: &Database) -> Option<Vec<Vec<u8>>> {
        let mut passed = if self.at.log_pos == FIRST_EVENT {
            self.head(database)
        } else {
            let logged =
                database.binlog.get(self.next).filter(|logged| logged.end.log_index == self.at.log_index)?;
            self.next += 1;
            events::transaction(self.place, database.server_id, logged)
        };
        for event in &mut passed {
            self.at.log_pos += event.len() as u64;
            let header = EventHeader { log_pos: self.at.log_pos as u32, ..header_of(event) };
            event[..HEADER_BYTES].copy_from_slice(&header.to_bytes());
        }
        Some(passed)
    }

    /// The format description, and the list of the newest GTID of each server in earlier files.
    fn head(&self, database: &Database) -> Vec<Vec<u8>> {
        let format = events::file(database.server_id, self.at).pop().expect("a dump begins with the format");
        let header = EventHeader { flags: 0, ..header_of(&format) };
        let newest: BTreeMap<u32, MariaDbGtid> =
            database.binlog[..self.next].iter().map(|logged| (logged.gtid.server_id, logged.gtid)).collect();
        let mut gtids = Vec::from_iter(newest.into_values());
        gtids.sort_by_key(|gtid| gtid.sequence);
        let mut list = (gtids.len() as u32).to_le_bytes().to_vec();
        for gtid in gtids {
            list.extend(gtid.domain.to_le_bytes());
            list.extend(gtid.server_id.to_le_bytes());
            list.extend(gtid.sequence.to_le_bytes());
        }
        vec![
            sealed(header, &format[HEADER_BYTES..], Checksum::None),
            sealed(EventHeader { kind: EventType::GtidList, ..header }, &list, Checksum::None),
        ]
    }

    /// The first place from here on that is wanted, or else the end of the file.
    fn seek(mut self, database: &Database, is_wanted: impl Fn(&BinlogCursor) -> bool) -> BinlogCursor {
        while !is_wanted(&self) && self.advance(database).is_some() {}
        self
    }

    /// What a server makes up when a dump starts here. At the start of a file, the file's own format follows instead.
    fn announcement(&self, database: &Database) -> Vec<Vec<u8>> {
        let mut made_up = events::file(database.server_id, self.at);
        made_up.truncate(if self.at.log_pos == FIRST_EVENT { 1 } else { 2 });
        made_up
    }
}

fn header_of(event: &[u8]) -> EventHeader {
    EventHeader::parse(event).expect("the model made the event")
}

fn gone() -> SourceError {
    SourceError::Unreachable("the server does not answer, or another one does".into())
}

fn missing(why: String) -> SourceError {
    SourceError::Purged(StopCode::BinlogPurged.because(why))
}

pub struct ModelArchiveSource(pub ServerRoute);

impl ModelArchiveSource {
    fn binlog_of(&self, database: &Database) -> ServerBinlog {
        let (place, server_id) = (self.0.instance.place, database.server_id);
        let file = |log_index| {
            let end = BinlogCursor::at_start_of(place, database, log_index).seek(database, |_| false);
            (log_name(LOG_BASE, log_index), end.at.log_pos)
        };
        let facts = ServerFacts {
            server_id,
            flavour: Flavour::MariaDb,
            version: "10.11.6-MariaDB-log".into(),
            binlog_checksum: "NONE".into(),
            server_uuid: String::new(),
            gtid_mode: String::new(),
            gtid_domain_id: 0,
        };
        ServerBinlog {
            server: database.identify().server,
            facts,
            files: (1..=database.position().log_index).map(file).collect(),
            purged: GtidPosition::default(),
            dumps: Box::new(ArchiveDumps { way: self.0.clone(), server_id }),
        }
    }
}

impl ArchiveSource for ModelArchiveSource {
    fn look(&self, server_id: u32) -> BoxFuture<'_, Result<ServerBinlog, SourceError>> {
        let found = self.0.ask(move |server| {
            (server.database.server_id == server_id).then(|| self.binlog_of(&server.database))
        });
        async move { found.await.flatten().ok_or_else(gone) }.boxed()
    }

    fn promotion_over(&self, old: u32, _: Option<u32>) -> BoxFuture<'_, Promotion> {
        async move {
            match self.0.ask(|server| server.database.identify().server).await {
                None => Promotion::Unknown,
                Some(server) if server.server_id == old => Promotion::None,
                Some(server) => Promotion::Of(server),
            }
        }
        .boxed()
    }
}

struct ArchiveDumps {
    way: ServerRoute,
    server_id: u32,
}

impl ArchiveDumps {
    fn find(&self, database: &Database, from: StreamFrom) -> Result<BinlogCursor, SourceError> {
        let (place, newest_file) = (self.way.instance.place, database.position().log_index);
        match from {
            StreamFrom::Position { file, position } => {
                let (_, log_index) = split_log_name(&file).expect("files are numbered");
                let start = BinlogCursor::at_start_of(place, database, log_index);
                let found = start.seek(database, |cursor| cursor.at.log_pos >= position);
                match log_index <= newest_file && found.at.log_pos == position {
                    true => Ok(found),
                    false => Err(missing(format!("{file}:{position} is an impossible position"))),
                }
            }
            StreamFrom::Gtid(gtids) => {
                let next = database
                    .dump(&Resume::After { gtids, epoch: 1, log_base: String::new() })
                    .map_err(missing)?;
                let next = next + usize::from(self.way.setup.has(Mutation::LateArchiveDump));
                let log_index = database.binlog.get(next).map_or(newest_file, |logged| logged.end.log_index);
                Ok(BinlogCursor::at_start_of(place, database, log_index)
                    .seek(database, |cursor| cursor.next >= next))
            }
        }
    }

    fn start(&self, server: &ModelServer, from: StreamFrom) -> Result<ArchiveDump, SourceError> {
        if server.database.server_id != self.server_id {
            return Err(gone());
        }
        let (way, cursor) = (self.way.clone(), self.find(&server.database, from)?);
        Ok(ArchiveDump {
            way,
            connection: connection_of(server),
            cursor,
            is_announced: false,
            events: Events::default(),
        })
    }
}

impl BinlogDumps for ArchiveDumps {
    fn open(&self, from: StreamFrom) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>> {
        async move {
            let dump = self.way.ask(move |server| self.start(server, from)).await.ok_or_else(gone)??;
            Ok(Box::new(dump) as Box<dyn EventStream>)
        }
        .boxed()
    }
}

/// A dump ends when any of these changes.
fn connection_of(server: &ModelServer) -> (u32, u64, u64) {
    (server.database.server_id, server.database.incarnation, server.dumps_cut)
}

struct ArchiveDump {
    way: ServerRoute,
    connection: (u32, u64, u64),
    cursor: BinlogCursor,
    /// The reader has been told which file and position the cursor is at.
    is_announced: bool,
    events: Events,
}

impl ArchiveDump {
    fn read(&mut self) -> Result<(), SourceError> {
        let instance = self.way.instance.clone();
        let server = instance.server();
        if connection_of(&server) != self.connection || self.way.net.is_cut(&instance.name, &self.way.node) {
            return Err(gone());
        }
        let database = &server.database;
        self.events.clear();
        for _ in 0..AT_ONCE {
            if !std::mem::replace(&mut self.is_announced, true) {
                self.events.extend(self.cursor.announcement(database));
            }
            let log_index = self.cursor.at.log_index;
            if let Some(passed) = self.cursor.advance(database) {
                self.events.extend(passed);
            } else if log_index < database.position().log_index {
                self.cursor = BinlogCursor::at_start_of(instance.place, database, log_index + 1);
                self.is_announced = false;
            }
        }
        Ok(())
    }
}

impl EventStream for ArchiveDump {
    fn next(&mut self) -> BoxFuture<'_, Result<&Events, SourceError>> {
        async {
            loop {
                self.way.pause(self.way.setup.dump_ticks).await;
                self.read()?;
                if !self.events.is_empty() {
                    return Ok(&self.events);
                }
            }
        }
        .boxed()
    }
}
