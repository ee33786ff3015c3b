//! Deletes what a removed channel left in the schema `weft`, so that a new channel of its name starts as any new one does.
//!
//! The conflict log, the DDL log and the results of comparisons stay: they are history, and no position is taken from them.

use mysql_async::Error;
use weft_core::apply::hold::queue::QueueId;
use weft_core::common::instance::DirectionName;

use super::checked_query::CheckedQuery;
use super::conn::Conn;

/// ER_BAD_DB_ERROR and ER_NO_SUCH_TABLE. Some of the tables are created only when they are first needed.
const MISSING: [u16; 2] = [1049, 1146];

/// At the direction's target, deletes its position, its held tables and its copies, all or none.
///
/// # Errors
/// The server is read-only, or refuses a statement.
pub async fn clear_target(conn: &mut Conn, direction: &DirectionName) -> Result<(), Error> {
    let DirectionName { channel, from, .. } = direction;
    conn.require_writable().await?;
    conn.query_drop("START TRANSACTION").await?;
    let select = "SELECT id FROM weft.line WHERE channel = ? AND source = ?";
    let lines: Vec<u64> = unless_missing(conn.exec(select, (channel, from)).await)?;
    // Each held-table queue has marks under a name of its own.
    let mut rows = vec![("mark", channel.clone()), ("line", channel.clone()), ("copy", channel.clone())];
    for id in lines {
        rows.push(("mark", QueueId(id).to_string()));
    }
    for (table, name) in rows {
        let delete = format!("DELETE FROM weft.{table} WHERE channel = ? AND source = ?");
        unless_missing(conn.exec_drop(delete, (name, from)).await)?;
    }
    conn.query_drop("COMMIT").await
}

/// At the direction's source, deletes the position at which the channel started.
///
/// # Errors
/// The server is read-only, or refuses a statement.
pub async fn clear_source(conn: &mut Conn, direction: &DirectionName) -> Result<(), Error> {
    conn.require_writable().await?;
    // A request that is given up while it waits for a lock must not take effect later.
    conn.query_drop("START TRANSACTION").await?;
    unless_missing(conn.exec_drop("DELETE FROM weft.start WHERE channel = ?", (&direction.channel,)).await)?;
    conn.query_drop("COMMIT").await
}

fn unless_missing<T: Default>(result: Result<T, Error>) -> Result<T, Error> {
    match result {
        Err(Error::Server(error)) if MISSING.contains(&error.code) => Ok(T::default()),
        result => result,
    }
}
