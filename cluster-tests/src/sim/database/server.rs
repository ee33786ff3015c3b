//! The identity, GTIDs and binlog files of a model database, and what happens to them when a replica is
//! promoted or a crash loses unsynced commits.

use std::collections::BTreeMap;

use weft_core::capture::binlog::primary::Candidate;
use weft_core::capture::binlog::resume::{ConnectedServer, Resume, log_name, split_log_name};
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::{Gtid, GtidPosition, MariaDbGtid};
use weft_core::common::scn::LogPosition;

use super::ddl::HoldingWrite;
use super::{BinlogEvent, Database, LoggedTransaction, StoredMark};

/// Names of binlog files without the number, at every server.
pub const LOG_BASE: &str = "binlog";

impl Database {
    /// What the server says of itself.
    pub fn identify(&self) -> ConnectedServer {
        let server = Candidate {
            address: format!("server {}", self.server_id),
            server_id: self.server_id,
            flavour: Flavour::MariaDb,
            writable: true,
            replicates_from: Vec::new(),
            gtids: self.gtids_of(self.binlog.len()),
            written: self.written(),
        };
        ConnectedServer {
            server,
            file: log_name(LOG_BASE, self.position.log_index),
            position: self.position.log_pos,
            ends: Vec::new(),
        }
    }

    /// Of every file: one that a crash has emptied is still listed, and so is not taken for purged.
    pub fn file_ends(&self) -> Vec<LogPosition> {
        let heads = (1..self.position.log_index).map(|log_index| LogPosition { log_index, log_pos: 4 });
        let places = heads.chain(self.binlog.iter().map(|logged| logged.end)).chain([self.position]);
        places.map(|end| (end.log_index, end)).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// GTIDs of the first `count` transactions of the binlog.
    pub fn gtids_of(&self, count: usize) -> GtidPosition {
        let mut gtids = GtidPosition::default();
        self.binlog[..count].last().iter().for_each(|logged| gtids.advance(&Gtid::MariaDb(logged.gtid)));
        gtids
    }

    /// The newest GTID of each server that wrote what is in the binlog.
    fn written(&self) -> Vec<Gtid> {
        let newest: BTreeMap<u32, MariaDbGtid> =
            self.binlog.iter().map(|logged| (logged.gtid.server_id, logged.gtid)).collect();
        newest.into_values().map(Gtid::MariaDb).collect()
    }

    /// Opens a dump: the number of the first transaction that it brings.
    ///
    /// # Errors
    /// Error 1236: the place is not in the server's binlogs.
    pub fn dump(&self, from: &Resume) -> Result<usize, String> {
        match from {
            Resume::At { file, position } => {
                let (_, log_index) = split_log_name(file).expect("files are numbered");
                self.dump_at(LogPosition { log_index, log_pos: *position })
            }
            Resume::After { gtids, .. } => gtids.domains().values().try_fold(0, |next: usize, gtid| {
                let at = self.binlog.iter().position(|logged| logged.gtid == *gtid);
                Ok(next.max(at.ok_or_else(|| format!("the requested GTID {gtid} is missing"))? + 1))
            }),
            Resume::Stop(reason)
            | Resume::SetBack { reason, .. }
            | Resume::BeforeGap(reason)
            | Resume::Lost { reason, .. } => Err(reason.to_string()),
        }
    }

    fn dump_at(&self, at: LogPosition) -> Result<usize, String> {
        let next = self.binlog.partition_point(|logged| logged.end <= at);
        let ends_here = next > 0 && self.binlog[next - 1].end == at;
        let head_of_file = at.log_pos == 4 && at.log_index <= self.position.log_index;
        if ends_here || head_of_file {
            Ok(next)
        } else {
            Err(format!("{}:{} is an impossible position", at.log_index, at.log_pos))
        }
    }

    /// Loads a dump of a server with this binlog.
    pub fn load(&mut self, dump: &[LoggedTransaction]) {
        dump.iter().for_each(|logged| self.redo(logged));
        self.marks.clear();
        self.loaded = dump.to_vec();
    }

    /// A native replica that has the first `kept` transactions is promoted in this one's place. The
    /// GTIDs are the same, its files and positions are its own.
    pub fn promoted(&self, kept: usize, server_id: u32) -> Database {
        let mut replica = Database { server_id, next_session: self.next_session, ..Database::default() };
        // The replica's transactions are larger than its primary's, so that no binlog position is the same.
        replica.transaction_bytes = self.transaction_bytes + 7;
        replica.load(&self.loaded);
        for (logged, number) in self.binlog[..kept].iter().zip(1..) {
            replica.redo(logged);
            if number % 50 == 0 {
                replica.rotate();
            }
            replica.position.log_pos += replica.transaction_bytes;
            replica.binlog.push(LoggedTransaction { end: replica.position, ..logged.clone() });
        }
        replica.sequence = replica.binlog.last().map_or(0, |logged| logged.gtid.sequence);
        replica.purge();
        replica
    }

    /// The server dies and comes back with its first `kept` transactions: the others were never synced.
    pub fn crash_losing(&mut self, kept: usize) {
        let mut after = Database {
            server_id: self.server_id,
            next_session: self.next_session,
            transaction_bytes: self.transaction_bytes,
            position: self.position,
            incarnation: self.incarnation + 1,
            ..Database::default()
        };
        after.load(&self.loaded);
        after.binlog = self.binlog[..kept].to_vec();
        let binlog = std::mem::take(&mut self.binlog);
        binlog[..kept].iter().for_each(|logged| after.redo(logged));
        // The lost GTID sequence numbers are reused.
        after.sequence = after.binlog.last().map_or(0, |logged| logged.gtid.sequence);
        after.purge();
        after.rotate();
        *self = after;
    }

    /// Applies a transaction of a binlog as a replica does.
    fn redo(&mut self, logged: &LoggedTransaction) {
        for event in &logged.events {
            match event {
                BinlogEvent::Mark { of, epoch, mark } => {
                    let stored = StoredMark { epoch: *epoch, body: mark.encode(), before: Vec::new() };
                    self.marks.insert(*of, stored);
                }
                BinlogEvent::Row { table, before, after } => {
                    let id = after.or(*before).map_or(0, |row| row.id);
                    if let Some(moved) = before.filter(|before| before.id != id) {
                        self.put(*table, moved.id, None);
                    }
                    self.put(*table, id, *after);
                }
                BinlogEvent::Unlogged { table, before, after } => self.put(*table, before.id, *after),
                BinlogEvent::Credit(key, credit) => self.put_credit(*key, credit.clone()),
                BinlogEvent::Holding(HoldingWrite::Line { source, id, row: None }) => {
                    self.drop_line_marks(*source, *id)
                }
                BinlogEvent::Unchecked
                | BinlogEvent::Statement(_)
                | BinlogEvent::Holding(_)
                | BinlogEvent::ConflictLog(_)
                | BinlogEvent::Orphan(_)
                | BinlogEvent::LostWithParent(_)
                | BinlogEvent::Restated(_)
                | BinlogEvent::Heartbeat(_)
                | BinlogEvent::Conflict { .. } => {}
            }
        }
    }

    /// The GTID of the next transaction.
    pub(super) fn next_gtid(&mut self) -> MariaDbGtid {
        self.sequence += 1;
        MariaDbGtid { domain: 0, server_id: self.server_id, sequence: self.sequence }
    }
}
