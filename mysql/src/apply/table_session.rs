//! The session with which copies, repairs and continuous comparison work on an instance's tables.
//!
//! | Module | Purpose |
//! |---|---|
//! | `inspect` | Lists tables, and reads what a copy must know about them. |
//! | `create` | Creates tables, and renames old ones out of the way. |
//! | `chunks` | Reads a table in primary key order. |
//! | `snapshot` | Reads a table that has no key. |
//! | `shape_pages`, `shape_sessions` | Read the snapshots of the sync gateway. |
//! | `jobs` | Stores copy jobs in `weft.copy`. |
//! | `port` | Implements the copier's port. |
//! | `restate` | Logs the current rows again, for a repair. |
//! | `verify_progress` | Stores the progress of comparisons in `weft.verify`. |

mod chunks;
mod create;
mod inspect;
mod jobs;
mod port;
pub mod restate;
mod shape_pages;
pub mod shape_sessions;
mod snapshot;
mod verify_progress;

use std::sync::Arc;

use mysql_async::Params;
use weft_actors::ports::TargetError;
use weft_core::capture::binlog::pack::MapHead;
use weft_core::common::scn::LogPosition;
use weft_core::common::tables::TableName;

use super::deferred::DeferredStatements;
use super::errors::StepFailure;
use super::row_packer::PackedTable;
use super::shape::SessionShapes;
use super::{TargetOptions, recover};
use crate::checked_query::{CheckedQuery, FromResultRow};
use crate::conn::Conn;
use crate::connect::{Endpoint, SessionRole, connect};
use crate::identify::no_binlog;

/// ER_BAD_DB_ERROR and ER_NO_SUCH_TABLE.
const MISSING: [u16; 2] = [1049, 1146];

/// A session for copying or repairing tables. Dropping it rolls back its open transaction.
pub struct TableSession {
    conn: Conn,
    options: TargetOptions,
    head: MapHead,
    shapes: SessionShapes,
    /// The table that was read last.
    table: Option<Arc<PackedTable>>,
}

impl TableSession {
    /// # Errors
    /// This and the following methods fail if the server does not respond, rejects a statement, or returns a
    /// value that cannot be encoded.
    pub async fn open(endpoint: Endpoint, instance: &str) -> Result<TableSession, TargetError> {
        let mut conn = connect(&endpoint, SessionRole::Apply).await?;
        let options = TargetOptions::new(endpoint, instance, "", "");
        // Lock waits are short, because applications wait for the rows that this session has already locked.
        let settings =
            "SET SESSION innodb_lock_wait_timeout = 1, lock_wait_timeout = 1, sql_quote_show_create = 1";
        conn.query_drop(settings).await.map_err(|error| failed(&options, &error))?;
        let said = conn.query_first("SELECT @@GLOBAL.server_id, UNIX_TIMESTAMP()").await;
        let (server_id, timestamp) = said.map_err(|error| failed(&options, &error))?.unwrap_or_default();
        let head = MapHead { flavour: conn.dialect().flavour(), server_id, timestamp, has_hidden_key: false };
        Ok(TableSession { conn, options, head, shapes: SessionShapes::default(), table: None })
    }

    /// The server's id, and where its binlog is now.
    pub async fn position(&mut self) -> Result<(u32, LogPosition), TargetError> {
        let position =
            recover::position(&mut self.conn).await.map_err(|error| failed(&self.options, &error))?;
        Ok((
            self.head.server_id,
            position.ok_or_else(|| TargetError::Refused(no_binlog(&self.options.place())))?,
        ))
    }

    /// A second session at the same server.
    async fn another(&mut self) -> Result<TableSession, TargetError> {
        let other = TableSession::open(self.options.endpoint.clone(), &self.options.target).await?;
        if other.head.server_id != self.head.server_id {
            return Err(TargetError::Unreachable(format!(
                "another server now answers for {}",
                self.options.target
            )));
        }
        Ok(other)
    }

    /// Ends a query whose answer was not read to its end, and continues with a new connection. The rest may be gigabytes, and
    /// the driver would read it all.
    async fn abandon_result(&mut self) -> Result<(), TargetError> {
        let mut next = self.another().await?;
        next.run(&format!("KILL QUERY {}", self.conn.id())).await?;
        *self = next;
        Ok(())
    }

    async fn begin(&mut self) -> Result<(), TargetError> {
        self.shapes.transaction_ended();
        self.run("ROLLBACK; USE weft; START TRANSACTION").await
    }

    /// Locks the table's definition until the transaction ends, and returns its layout.
    async fn packed(&mut self, name: &TableName) -> Result<Arc<PackedTable>, StepFailure> {
        self.packed_as(name, None).await
    }

    /// Like [`Self::packed`]. If there is an `alias`, the table's events have that name.
    async fn packed_as(
        &mut self,
        name: &TableName,
        alias: Option<&TableName>,
    ) -> Result<Arc<PackedTable>, StepFailure> {
        let TableSession { conn, options, .. } = self;
        let shape = self.shapes.verify(conn, &mut DeferredStatements::default(), options, name).await?;
        let called = alias.unwrap_or(&shape.table.name).clone();
        let is_current =
            |table: &Arc<PackedTable>| table.shape.table == shape.table && table.table.name == called;
        let table = match self.table.take().filter(is_current) {
            Some(table) => table,
            None => Arc::new(PackedTable::named(conn, options, shape, self.head, called).await?),
        };
        Ok(self.table.insert(table).clone())
    }

    /// Returns the first row of a query.
    async fn first<T: FromResultRow>(&mut self, sql: &str) -> Result<Option<T>, TargetError> {
        self.conn.query_first(sql).await.map_err(|error| failed(&self.options, &error))
    }

    pub async fn commit(&mut self) -> Result<(), TargetError> {
        self.run("COMMIT").await
    }

    async fn run(&mut self, sql: &str) -> Result<(), TargetError> {
        self.conn.query_drop(sql).await.map_err(|error| failed(&self.options, &error))
    }

    async fn execute(&mut self, sql: &str, values: Params) -> Result<(), TargetError> {
        self.conn.exec_drop(sql, values).await.map_err(|error| failed(&self.options, &error))
    }
}

fn failed(options: &TargetOptions, error: &mysql_async::Error) -> TargetError {
    options.failure(error, "copying or repairing rows").into()
}

fn is_among(error: &mysql_async::Error, codes: &[u16]) -> bool {
    matches!(error, mysql_async::Error::Server(error) if codes.contains(&error.code))
}
