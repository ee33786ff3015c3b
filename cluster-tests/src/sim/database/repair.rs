//! The operations of the model database that repairs and their tests need: consistent reads, and writes that
//! bypass the binlog.

use std::collections::BTreeMap;

use weft_core::common::time::Micros;

use super::{Database, SessionId, StatementFailure, Undo};
use crate::sim::row::{Row, TableId};

impl Database {
    /// The table's rows by id, without the changes of open transactions.
    pub fn committed_rows(&self, table: TableId) -> BTreeMap<u16, Row> {
        let mut rows = self.tables[usize::from(table)].clone();
        for undo in self.sessions.values().flat_map(|session| session.undo.iter().rev()) {
            if let Undo::Row(of, id, before) = undo
                && *of == table
            {
                rows.remove(id);
                rows.extend(before.map(|before| (*id, before)));
            }
        }
        rows
    }

    /// Commits as with `sql_log_bin = 0`.
    ///
    /// # Errors
    /// The connection is gone.
    pub fn commit_unlogged(&mut self, session: SessionId) -> Result<(), StatementFailure> {
        self.session(session)?.events.clear();
        self.commit(session, Micros::ZERO)
    }
}
