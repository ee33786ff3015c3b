//! Keeps other sessions from altering a table between Weft's check of its history and the replicated DDL
//! statement.
//!
//! No lock that lets applications write can be handed over to an `ALTER`. Instead, an open read transaction
//! keeps other `ALTER`s from finishing, and a deliberately failing `ALTER` detects one that has begun.

use mysql_async::Error;
use weft_core::common::tables::TableName;

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::conn::single_statement::SingleStatement;
use crate::connect::is_connection_lost;

pub(super) const LOCK_WAIT_TIMEOUT: u16 = 1205;
/// The server ends the reading session after this many seconds, even if this node hangs, because applications
/// queue behind an `ALTER` that waits for it.
pub(super) const RESERVED_S: u32 = 5;

pub(super) struct Reservation {
    reader: Conn,
    table: TableName,
}

impl Reservation {
    /// Waits until no session is altering the table, and reserves it.
    pub async fn take(conn: &mut Conn, mut reader: Conn, table: &TableName) -> Result<Reservation, Error> {
        wait_for_alter(conn, table).await?;
        reader
            .query_drop(format!(
                "SET SESSION wait_timeout = {RESERVED_S}, lock_wait_timeout = 2; START TRANSACTION"
            ))
            .await?;
        wait_for_lock(&mut reader, &format!("SELECT 1 FROM {} LIMIT 0", table.quoted())).await?;
        Ok(Reservation { reader, table: table.clone() })
    }

    /// Runs the statement. Returns false if the reservation has expired.
    pub async fn run(mut self, conn: &mut Conn, text: &str) -> Result<bool, Error> {
        let statement = SingleStatement::prepare(conn, text).await?;
        wait_for_alter(conn, &self.table).await?;
        if self.reader.query_drop("DO 0").await.is_err() {
            return Ok(false);
        }
        // The statement is sent before the reader releases the table. An error in disconnecting does not
        // matter.
        let (ran, _) = futures::join!(statement.run(conn), self.reader.disconnect());
        ran.map(|()| true)
    }
}

/// Waits for a running `ALTER`, by taking the lock that only `ALTER`s take. This one then fails and is not
/// logged, because no column name can end in a space.
async fn wait_for_alter(conn: &mut Conn, table: &TableName) -> Result<(), Error> {
    wait_for_lock(
        conn,
        &format!("ALTER TABLE {} ALTER `weft waits for its turn ` SET DEFAULT 0", table.quoted()),
    )
    .await
}

async fn wait_for_lock(conn: &mut Conn, sql: &str) -> Result<(), Error> {
    match conn.query_drop(sql).await {
        Err(error) if is_connection_lost(&error) => Err(error),
        // The real statement will report any other error itself.
        Err(Error::Server(refusal)) if refusal.code != LOCK_WAIT_TIMEOUT => Ok(()),
        other => other,
    }
}
