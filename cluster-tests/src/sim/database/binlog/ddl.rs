//! DDL statements, and the two tables in which Weft keeps track of them: `weft.ddl` and `weft.line`.
//!
//! All three are read back from the binlog, so they always agree with what the server has committed.

use std::collections::BTreeMap;

use weft_core::apply::hold::queue::{HeldQueue, HeldQueues, QueueId};
use weft_core::capture::ddl::origin::StatementId;
use weft_core::capture::ddl::settlement::StatementRecord;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;

use super::{BinlogEvent, LoggedTransaction};
use crate::sim::database::{Database, SessionId};
use crate::sim::row::{self, TableId};

/// An `ALTER TABLE` that adds an index without a name. A server that runs it twice has the index twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddIndex {
    pub table: TableId,
    /// The index's comment. It identifies the statement at all sites.
    pub number: u64,
    pub text: String,
}

impl AddIndex {
    /// The statement as an administrator writes it.
    pub fn new(table: TableId, number: u64) -> AddIndex {
        let text = format!("ALTER TABLE `{}` ADD INDEX (`value`) COMMENT '{number}'", row::name(table).table);
        AddIndex { table, number, text }
    }

    /// Reads the text that Weft runs at a target.
    pub fn read(table: TableId, text: &str) -> Option<AddIndex> {
        let number = text.split('\'').nth(1)?.parse().ok()?;
        Some(AddIndex { table, number, text: text.to_owned() })
    }

    /// Whether the server refuses it because of `LOCK=NONE`. Every second index can only be built under a lock.
    pub fn lacks_its_lock(&self) -> bool {
        self.text.contains("LOCK=NONE") && self.number.is_multiple_of(2)
    }
}

/// A row of `weft.ddl`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DdlLogRow {
    pub id: StatementId,
    pub record: StatementRecord,
    pub twin: Option<StatementId>,
}

/// A change to one of Weft's two tables. `source` is the id of the direction's source, and a `row` of None is deleted.
#[derive(Debug, Clone, PartialEq)]
pub enum HoldingWrite {
    DdlLog { source: u16, scn: Scn, row: Option<DdlLogRow> },
    Line { source: u16, id: QueueId, row: Option<Box<HeldQueue>> },
}

impl LoggedTransaction {
    /// The DDL statement, if this entry of the binlog is one.
    pub fn statement(&self) -> Option<&AddIndex> {
        if let [BinlogEvent::Statement(statement)] = &self.events[..] { Some(statement) } else { None }
    }
}

impl Database {
    /// Commits a transaction that consists of this event.
    pub fn autocommit(&mut self, event: BinlogEvent, now: Micros) {
        self.log(now, vec![event], false);
    }

    /// The numbers of the indexes that were added to the table, in ascending order.
    pub fn added_indexes(&self, table: TableId) -> Vec<u64> {
        let statements = self.binlog.iter().filter_map(LoggedTransaction::statement);
        let mut numbers: Vec<u64> =
            statements.filter(|one| one.table == table).map(|one| one.number).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Whether a session of Weft has the named lock that it needs to run statements on the table.
    pub fn has_statement_session(&self, table: TableId) -> bool {
        self.statement_locks.get(&table).is_some_and(|session| self.is_connected(*session))
    }

    /// Takes that lock. Returns false if another session has it.
    pub fn take_statement_lock(&mut self, session: SessionId, table: TableId) -> bool {
        let is_free = !self.has_statement_session(table);
        if is_free {
            self.statement_locks.insert(table, session);
        }
        is_free
    }

    /// The rows of `weft.ddl`, by source and SCN.
    pub fn ddl_log(&self) -> BTreeMap<(u16, Scn), &DdlLogRow> {
        let mut rows = BTreeMap::new();
        for write in self.holding_writes() {
            if let HoldingWrite::DdlLog { source, scn, row } = write {
                rows.insert((*source, *scn), row.as_ref());
            }
        }
        rows.into_iter().filter_map(|(key, row)| Some((key, row?))).collect()
    }

    /// The held-table queues of the direction from this source, oldest first.
    pub fn side_lines(&self, of_source: u16) -> HeldQueues {
        let mut rows = BTreeMap::new();
        for write in self.holding_writes() {
            if let HoldingWrite::Line { source, id, row } = write
                && *source == of_source
            {
                rows.insert(*id, row.as_deref());
            }
        }
        HeldQueues(rows.into_values().flatten().cloned().collect())
    }

    /// Deletes the marks of a queue that has ended.
    pub fn drop_line_marks(&mut self, source: u16, line: QueueId) {
        self.marks.retain(|of, _| (of.source, of.line) != (source, Some(line)));
    }

    fn holding_writes(&self) -> impl Iterator<Item = &HoldingWrite> {
        self.events()
            .filter_map(|event| if let BinlogEvent::Holding(write) = event { Some(write) } else { None })
    }

    fn events(&self) -> impl Iterator<Item = &BinlogEvent> {
        self.binlog.iter().flat_map(|logged| &logged.events)
    }
}
