//! `weft.home`: one row for each bucket, which an application locks while it writes.

use std::time::Duration;

use mysql_async::Error;
use tokio::time::{Instant, sleep};
use weft_core::cluster::home::BucketSet;
use weft_core::common::flavour::Flavour;

use super::obstacle;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// How long the rows stay locked while prepared transactions are awaited. The close is then tried again.
const PREPARED_WAIT_MAX: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// What MySQL returns to an account without the privilege `XA_RECOVER_ADMIN`.
const RECOVER_DENIED: [u16; 2] = [1227, 1401];
/// A transaction gives up its shared locks a moment before `XA RECOVER` lists it.
const PREPARING: &str =
    "SELECT ID, QUERY_ID, 0, '' FROM information_schema.PROCESSLIST WHERE INFO LIKE 'XA PREPARE%'";

/// Replaces any rows that came with a dump of another instance.
pub(super) async fn create(
    conn: &mut Conn,
    map: &str,
    buckets: u16,
    writable: &BucketSet,
) -> Result<(), Error> {
    conn.exec_drop("DELETE FROM weft.home WHERE map = ?", (map,)).await?;
    let row = |bucket| format!("(?, {bucket}, {})", u8::from(writable.contains(bucket)));
    let rows: Vec<String> = (0..buckets).map(row).collect();
    let insert = format!("INSERT INTO weft.home (map, bucket, writable) VALUES {}", rows.join(", "));
    conn.exec_drop(insert, vec![map.to_owned(); rows.len()]).await
}

/// Writes the rows, which waits for the transactions that have locked them.
pub(super) async fn set(
    conn: &mut Conn,
    map: &str,
    buckets: &BucketSet,
    is_writable: bool,
) -> Result<(), Error> {
    if buckets.is_empty() {
        return Ok(());
    }
    let list: Vec<String> = buckets.iter().map(|bucket| bucket.to_string()).collect();
    let update =
        format!("UPDATE weft.home SET writable = ? WHERE map = ? AND bucket IN ({})", list.join(","));
    conn.exec_drop(update, (u8::from(is_writable), map)).await?;
    if is_writable { Ok(()) } else { wait_for_prepared(conn).await }
}

/// MariaDB releases the shared locks of a transaction when it is prepared. MySQL keeps them, but not through a restart or
/// the promotion of a replica.
async fn wait_for_prepared(conn: &mut Conn) -> Result<(), Error> {
    let is_mariadb = conn.dialect().flavour() == Flavour::MariaDb;
    if is_mariadb {
        // Without the privilege PROCESS, other accounts' sessions are not listed, and only this pause covers them.
        sleep(LOOK_EVERY).await;
        wait_until_gone(conn, PREPARING).await?;
    }
    match wait_until_gone(conn, "XA RECOVER").await {
        Err(Error::Server(error)) if !is_mariadb && RECOVER_DENIED.contains(&error.code) => Ok(()),
        waited => waited,
    }
}

type ListedTransaction = (i64, i64, i64, Vec<u8>);

/// Waits for the transactions that the query lists now. Later ones cannot have locked the rows.
async fn wait_until_gone(conn: &mut Conn, query: &str) -> Result<(), Error> {
    let deadline = Instant::now() + PREPARED_WAIT_MAX;
    let mut awaited: Vec<ListedTransaction> = conn.query(query).await?;
    while !awaited.is_empty() {
        if Instant::now() > deadline {
            return Err(obstacle("a prepared XA transaction has not ended. List it with XA RECOVER"));
        }
        sleep(LOOK_EVERY).await;
        let now: Vec<ListedTransaction> = conn.query(query).await?;
        awaited.retain(|transaction| now.contains(transaction));
    }
    Ok(())
}
