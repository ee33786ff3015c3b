//! The simulator's model of a database server. It has rows with a primary and a secondary unique index,
//! record and gap locks, undo and savepoints, Weft's marks and owner locks, and a binlog in commit order.
//!
//! Random scripts compare its locks and binlog with a real server's (`tests/servers/model.rs`). As in InnoDB,
//! deleted rows stay in the indexes as delete-marked entries until they are purged, and gaps lie between the
//! entries.

mod binlog;
mod change;
mod credits;
mod foreign_keys;
mod locks;
mod marks;
mod repair;
mod server;

use std::collections::{BTreeMap, BTreeSet};

use super::row::{LINKED, ModelRowId, Row, TableId};

pub use binlog::{BinlogEvent, LoggedTransaction, conflict_log, ddl};
pub use locks::{Entry, IndexId, LockedRange, Mode};
pub use marks::StoredMark;
pub use server::LOG_BASE;

use locks::Lock;
use weft_core::apply::applier::merge::Credit;
use weft_core::apply::applier::step::Isolation;
use weft_core::apply::hold::queue::QueueId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::time::Micros;

/// A mark row: the id of the instance that the channel reads from, and the shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MarkId {
    pub source: u16,
    /// The held-table queue that the mark belongs to. None is the main line.
    pub line: Option<QueueId>,
    pub shard: u16,
}

/// A connection's id. Ids are never reused.
pub type SessionId = u32;

/// Why a statement failed. Only its locks remain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementFailure {
    /// Another session holds a lock that is in the way.
    Waits(SessionId),
    /// 1062.
    Duplicate,
    /// 1032, a statement that matched no row, or one that a foreign key forbids.
    Missing,
    /// The connection is gone.
    Gone,
}

/// A server.
#[derive(Debug)]
pub struct Database {
    pub server_id: u32,
    /// Raised by every crash.
    pub incarnation: u64,
    /// By table: the rows as the open transactions have them.
    pub tables: Vec<BTreeMap<u16, Row>>,
    /// Deleted rows whose entries are not purged, by table and id.
    marked: BTreeSet<(TableId, u16)>,
    /// By table: entries of the secondary index, `(value, id)`; false: marked as deleted.
    secondary: Vec<BTreeMap<Entry, bool>>,
    locks: Vec<Lock>,
    sessions: BTreeMap<SessionId, Session>,
    next_session: SessionId,
    owner_locks: BTreeMap<MarkId, SessionId>,
    /// The session that last took the named lock for DDL on each table.
    statement_locks: BTreeMap<TableId, SessionId>,
    pub marks: BTreeMap<MarkId, StoredMark>,
    credits: BTreeMap<KeyHash, Credit>,
    /// What a dump brought that was loaded: in the server and its replicas, and in no binlog of theirs.
    pub(super) loaded: Vec<LoggedTransaction>,
    pub binlog: Vec<LoggedTransaction>,
    /// The orphan records of the first `orphans_read` transactions that are still open. A server that has lost commits, or
    /// a promoted one, opens all records again.
    pub(super) orphans: BTreeSet<ModelRowId>,
    orphans_read: usize,
    position: LogPosition,
    /// Of the last transaction's GTID.
    sequence: u64,
    /// Bytes of binlog that a transaction takes.
    transaction_bytes: u64,
}

#[derive(Debug)]
struct Session {
    isolation: Isolation,
    /// Clock when the transaction's first statement began; None: no transaction.
    began: Option<Micros>,
    /// What each place held before, in order.
    undo: Vec<Undo>,
    events: Vec<BinlogEvent>,
    savepoint: (usize, usize),
    foreign: bool,
}

#[derive(Debug, Clone)]
enum Undo {
    Row(TableId, u16, Option<Row>),
    Mark(MarkId),
    Credit(KeyHash, Option<Credit>),
}

impl Default for Database {
    fn default() -> Database {
        Database {
            server_id: 1,
            incarnation: 0,
            tables: vec![BTreeMap::new(); usize::from(LINKED.end)],
            marked: BTreeSet::new(),
            secondary: vec![BTreeMap::new(); usize::from(LINKED.end)],
            locks: Vec::new(),
            sessions: BTreeMap::new(),
            next_session: 1,
            owner_locks: BTreeMap::new(),
            statement_locks: BTreeMap::new(),
            marks: BTreeMap::new(),
            credits: BTreeMap::new(),
            loaded: Vec::new(),
            binlog: Vec::new(),
            orphans: BTreeSet::new(),
            orphans_read: 0,
            position: LogPosition { log_index: 1, log_pos: 4 },
            sequence: 0,
            transaction_bytes: 100,
        }
    }
}

impl Database {
    /// Opens a connection.
    pub fn connect(&mut self) -> SessionId {
        let id = self.next_session;
        self.next_session += 1;
        let session = Session {
            isolation: Isolation::RepeatableRead,
            began: None,
            undo: Vec::new(),
            events: Vec::new(),
            savepoint: (0, 0),
            foreign: false,
        };
        self.sessions.insert(id, session);
        id
    }

    /// Ends a connection, from either side: its transaction is rolled back.
    pub fn disconnect(&mut self, session: SessionId) {
        self.roll_back(session);
        self.sessions.remove(&session);
        self.owner_locks.retain(|_, owner| *owner != session);
    }

    pub fn is_connected(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// The server dies and comes back with all that was committed.
    pub fn crash(&mut self) {
        let sessions: Vec<SessionId> = self.sessions.keys().copied().collect();
        sessions.into_iter().for_each(|session| self.disconnect(session));
        self.incarnation += 1;
        self.rotate();
    }

    /// Begins a transaction at this time of the server's clock.
    ///
    /// # Errors
    /// The connection is gone.
    pub fn begin(
        &mut self,
        session: SessionId,
        isolation: Isolation,
        now: Micros,
    ) -> Result<(), StatementFailure> {
        self.roll_back(session);
        let open = self.session(session)?;
        (open.isolation, open.began) = (isolation, Some(now));
        Ok(())
    }

    /// Commits. A transaction without events leaves nothing in the binlog.
    ///
    /// # Errors
    /// The connection is gone.
    pub fn commit(&mut self, session: SessionId, time: Micros) -> Result<(), StatementFailure> {
        let open = self.session(session)?;
        let events = std::mem::take(&mut open.events);
        let foreign = std::mem::take(&mut open.foreign);
        let undo = std::mem::take(&mut open.undo);
        open.began = None;
        open.savepoint = (0, 0);
        self.settle_marks(&undo);
        self.unlock(session);
        if !events.is_empty() {
            self.log(time, events, foreign);
        }
        Ok(())
    }

    /// When the session's transaction began.
    pub fn began(&self, session: SessionId) -> Option<Micros> {
        self.sessions.get(&session).and_then(|session| session.began)
    }

    pub fn savepoint(&mut self, session: SessionId) -> Result<(), StatementFailure> {
        let open = self.session(session)?;
        open.savepoint = (open.undo.len(), open.events.len());
        Ok(())
    }

    pub fn roll_back_to_savepoint(&mut self, session: SessionId) -> Result<(), StatementFailure> {
        let (undo, events) = self.session(session)?.savepoint;
        self.undo_to(session, undo, events);
        Ok(())
    }

    /// Rolls back and lets all locks go; harmless where there is nothing to roll back.
    pub fn roll_back(&mut self, session: SessionId) {
        self.undo_to(session, 0, 0);
        if let Some(open) = self.sessions.get_mut(&session) {
            open.began = None;
            open.savepoint = (0, 0);
            open.foreign = false;
        }
        self.unlock(session);
    }

    fn undo_to(&mut self, session: SessionId, undo: usize, events: usize) {
        let Some(open) = self.sessions.get_mut(&session) else { return };
        open.events.truncate(events);
        let undone = open.undo.split_off(undo.min(open.undo.len()));
        for undo in undone.into_iter().rev() {
            match undo {
                Undo::Row(table, id, row) => self.put(table, id, row),
                Undo::Mark(mark) => self.restore_mark(mark),
                Undo::Credit(key, credit) => self.put_credit(key, credit),
            }
        }
    }

    fn session(&mut self, session: SessionId) -> Result<&mut Session, StatementFailure> {
        self.sessions.get_mut(&session).ok_or(StatementFailure::Gone)
    }

    /// All rows, for comparing servers.
    pub fn rows(&self) -> Vec<(TableId, Row)> {
        let rows = self.tables.iter().zip(0..);
        rows.flat_map(|(rows, table)| rows.values().map(move |row| (table, *row))).collect()
    }

    /// Whether no transaction is open.
    pub fn is_quiet(&self) -> bool {
        self.sessions.values().all(|session| session.undo.is_empty())
    }
}
