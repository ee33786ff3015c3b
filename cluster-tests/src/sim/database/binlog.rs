//! The binlog of the simulator's model database, which lists its transactions in commit order.

pub mod conflict_log;
pub mod ddl;

use std::collections::BTreeSet;

use weft_core::apply::applier::merge::Credit;
use weft_core::apply::applier::step::ConflictRecord;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::gtid::MariaDbGtid;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::verdict::Verdict;

use self::conflict_log::ConflictLogWrite;
use self::ddl::{AddIndex, HoldingWrite};
use super::{Database, MarkId, SessionId, StatementFailure};
use crate::sim::row::{ModelRowId, Row, TableId};

/// What a transaction left in the binlog, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum BinlogEvent {
    Mark {
        of: MarkId,
        epoch: Epoch,
        mark: Box<Mark>,
    },
    Row {
        table: TableId,
        before: Option<Row>,
        after: Option<Row>,
    },
    /// The row before this was changed with `foreign_key_checks = 0`.
    Unchecked,
    /// A change that a cascade made. No reader of the binlog sees it, but a replica and a crash recovery make it again.
    Unlogged {
        table: TableId,
        before: Row,
        after: Option<Row>,
    },
    /// The row got a record in `weft.orphan`.
    Orphan(ModelRowId),
    /// The row was put into the conflict log, because its parent is gone.
    LostWithParent(ModelRowId),
    /// A repair has restated the row that this mark carries.
    Restated(Mark),
    Heartbeat(Micros),
    Credit(KeyHash, Option<Credit>),
    Conflict {
        key: KeyHash,
        incoming: Version,
        local: Option<Version>,
        verdict: Verdict,
    },
    /// A DDL statement. It is the only event of its entry.
    Statement(AddIndex),
    Holding(HoldingWrite),
    /// Only the site that decides conflicts by a rule writes these.
    ConflictLog(ConflictLogWrite),
}

/// A transaction of the binlog.
#[derive(Debug, Clone, PartialEq)]
pub struct LoggedTransaction {
    pub gtid: MariaDbGtid,
    /// The position after it.
    pub end: LogPosition,
    /// Whole seconds of the server's clock at its commit.
    pub time: Micros,
    pub events: Vec<BinlogEvent>,
    /// Whether a channel wrote it. The oracles know this regardless of its marks, but a reader of the binlog
    /// does not.
    pub foreign: bool,
}

impl LoggedTransaction {
    /// When its last statement began: now and then an application commits in the next second.
    pub fn written(&self) -> Micros {
        let is_late = !self.foreign && !self.is_heartbeat() && self.gtid.sequence.is_multiple_of(7);
        self.time.minus(if is_late { 1_000_000 } else { 0 })
    }

    pub fn is_heartbeat(&self) -> bool {
        matches!(self.events[..], [BinlogEvent::Heartbeat(_)])
    }

    /// Whether it is a chunk of a copy, at a site that is captured.
    pub fn is_chunk(&self) -> bool {
        let names_copied = |mark: &Mark| mark.named.iter().any(|named| named.version.is_copied());
        matches!(self.events.first(), Some(BinlogEvent::Mark { mark, .. }) if names_copied(mark))
    }

    /// What it left at each place, in order.
    pub fn changes(&self) -> Vec<(ModelRowId, Option<Row>)> {
        let mut changes = Vec::new();
        for event in &self.events {
            if let BinlogEvent::Row { table, before, after } = *event {
                let id = after.or(before).map_or(0, |row| row.id);
                changes.extend(before.filter(|before| before.id != id).map(|old| ((table, old.id), None)));
                changes.push(((table, id), after));
            }
        }
        changes
    }
}

impl Database {
    pub(super) fn log(&mut self, time: Micros, events: Vec<BinlogEvent>, foreign: bool) {
        self.position.log_pos += self.transaction_bytes;
        let gtid = self.next_gtid();
        let time = Micros::from_secs(time.0 / 1_000_000);
        self.binlog.push(LoggedTransaction { gtid, end: self.position, time, events, foreign });
    }

    /// Records a conflict for the oracles. The conflict resolver reads [`Database::conflict_log`] instead.
    ///
    /// # Errors
    /// The connection is gone.
    pub fn record_conflict(
        &mut self,
        session: SessionId,
        record: &ConflictRecord,
    ) -> Result<(), StatementFailure> {
        let ConflictRecord { key, incoming_version: incoming, local_version: local, verdict, .. } = *record;
        self.session(session)?.events.push(BinlogEvent::Conflict { key, incoming, local, verdict });
        Ok(())
    }

    /// Like [`Database::record_conflict`], for any other kind of record.
    ///
    /// # Errors
    /// The connection is gone.
    pub fn record(&mut self, session: SessionId, event: BinlogEvent) -> Result<(), StatementFailure> {
        self.session(session)?.events.push(event);
        Ok(())
    }

    /// The open orphan records, with all that have been committed by now.
    pub fn orphan_records(&mut self) -> &mut BTreeSet<ModelRowId> {
        let from = std::mem::replace(&mut self.orphans_read, self.binlog.len());
        for event in self.binlog[from..].iter().flat_map(|logged| &logged.events) {
            if let BinlogEvent::Orphan(place) = event {
                self.orphans.insert(*place);
            }
        }
        &mut self.orphans
    }

    /// Begins a new binlog file.
    pub fn rotate(&mut self) {
        self.position = LogPosition { log_index: self.position.log_index + 1, log_pos: 4 };
    }

    /// Binlog file and position: never behind a commit whose locks are free.
    pub fn position(&self) -> LogPosition {
        self.position
    }

    /// Writes the instance's heartbeat row: what the node's clock says, at this time of the server's.
    pub fn heartbeat(&mut self, written: Micros, now: Micros) {
        self.log(now, vec![BinlogEvent::Heartbeat(written)], false);
    }
}
