//! A session of a repair or a copy.
//!
//! | file | what |
//! |---|---|
//! | `packed` | a table whose rows are read with SELECT and become events |
//! | `restate` | logs rows as they are |
//! | `inspect` | which tables there are, and what a copy must know of them |
//! | `create` | makes tables, and sets them aside |
//! | `chunks` | reads a table in the order of its key |
//! | `snapshot` | reads a table without a key |
//! | `jobs` | `weft.copy` |
//! | `port` | the session as the copier's port |
//! | `rounds` | `weft.verify` |

mod chunks;
mod create;
mod inspect;
mod jobs;
mod port;
pub mod restate;
mod rounds;
mod snapshot;

use std::sync::Arc;

use mysql_async::Params;
use weft_actors::ports::TargetError;
use weft_core::binlog::pack::MapHead;
use weft_core::scn::LogPosition;
use weft_core::tables::TableName;

use super::ahead::Ahead;
use super::errors::StepFailure;
use super::packed::PackedTable;
use super::shape::Shapes;
use super::{TargetOptions, recover};
use crate::ask::{Ask, RowAnswer};
use crate::conn::Conn;
use crate::connect::{Endpoint, SessionRole, connect};
use crate::identify::no_binlog;

/// ER_BAD_DB_ERROR and ER_NO_SUCH_TABLE.
const MISSING: [u16; 2] = [1049, 1146];

/// Dropping it rolls back what is not committed.
pub struct TableSession {
    conn: Conn,
    options: TargetOptions,
    head: MapHead,
    shapes: Shapes,
    /// What was read last.
    table: Option<Arc<PackedTable>>,
}

impl TableSession {
    /// # Errors
    /// Here and below: the server does not answer or refuses, or a value cannot be packed.
    pub async fn open(endpoint: Endpoint, instance: &str) -> Result<TableSession, TargetError> {
        let mut conn = connect(&endpoint, SessionRole::Apply).await?;
        let options = TargetOptions::new(endpoint, instance, "", "");
        // Applications wait for the rows that it holds already.
        let settings =
            "SET SESSION innodb_lock_wait_timeout = 1, lock_wait_timeout = 1, sql_quote_show_create = 1";
        conn.query_drop(settings).await.map_err(|error| failed(&options, &error))?;
        let said = conn.query_first("SELECT @@GLOBAL.server_id, UNIX_TIMESTAMP()").await;
        let (server_id, timestamp) = said.map_err(|error| failed(&options, &error))?.unwrap_or_default();
        let head = MapHead { flavour: conn.dialect().flavour(), server_id, timestamp, has_hidden_key: false };
        Ok(TableSession { conn, options, head, shapes: Shapes::default(), table: None })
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
    async fn abandon_answer(&mut self) -> Result<(), TargetError> {
        let mut next = self.another().await?;
        next.run(&format!("KILL QUERY {}", self.conn.id())).await?;
        *self = next;
        Ok(())
    }

    async fn begin(&mut self) -> Result<(), TargetError> {
        self.shapes.transaction_ended();
        self.run("ROLLBACK; USE weft; START TRANSACTION").await
    }

    /// The table as it is, and stays until the transaction ends.
    async fn packed(&mut self, name: &TableName) -> Result<Arc<PackedTable>, StepFailure> {
        let TableSession { conn, options, .. } = self;
        let shape = self.shapes.prove(conn, &mut Ahead::default(), options, name).await?;
        let table = match self.table.take().filter(|table| table.shape.table == shape.table) {
            Some(table) => table,
            None => Arc::new(PackedTable::new(conn, options, shape, self.head).await?),
        };
        Ok(self.table.insert(table).clone())
    }

    /// The first row that a query answers.
    async fn first<T: RowAnswer>(&mut self, sql: &str) -> Result<Option<T>, TargetError> {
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
