//! Writes the rows that capture itself adds to a source: heartbeats, standalone marks and stored clock
//! readings.
//!
//! The heartbeat in `weft.heartbeat` lets Weft measure lag while applications write nothing.

use futures::FutureExt;
use weft_actors::ports::SourceError;
use weft_core::capture::mark::Mark;
use weft_core::capture::stamp::ClockRequest;
use weft_core::common::time::Micros;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::dialect::TAKES_WRITES;
use super::reusable_session::ReusableSession;

/// Writes nothing on a read-only server, even if the account could. That server was demoted, so the write
/// would be lost when its replica takes over.
fn write_statement() -> String {
    format!(
        "INSERT INTO `weft`.`heartbeat` (`instance`, `written`, `node`) SELECT ?, ?, ? FROM DUAL WHERE {TAKES_WRITES} \
         ON DUPLICATE KEY UPDATE `written` = VALUES(`written`), `node` = VALUES(`node`)"
    )
}

/// Reads the global value, because the session's value dates from when it was opened.
const SERVER_ID: &str = "SELECT @@GLOBAL.server_id";

/// Writes these rows, given as `instance` and `node`, in one transaction. Returns the server's id.
pub(super) async fn write(
    session: &ReusableSession,
    rows: Vec<(String, String)>,
    now: Micros,
) -> Result<u32, SourceError> {
    session
        .run("writing the heartbeat", |conn| {
            let rows = rows.clone();
            async move {
                let has_several = rows.len() > 1;
                if has_several {
                    conn.query_drop("START TRANSACTION").await?;
                }
                for (instance, node) in rows {
                    conn.exec_drop(write_statement(), (instance, now.0, node)).await?;
                }
                if has_several {
                    conn.query_drop("COMMIT").await?;
                }
                Ok(conn.query_first(SERVER_ID).await?.unwrap_or_default())
            }
            .boxed()
        })
        .await
}

/// No channel can have this name.
const OWN_MARK_CHANNEL: &str = "/own";

/// Puts the mark into the binlog, and leaves no row behind.
pub(super) async fn log_mark(session: &ReusableSession, mark: Mark) -> Result<(), SourceError> {
    session.run("writing a mark", |conn| log_mark_on(conn, mark.encode()).boxed()).await
}

/// Like [`log_mark`], for an encoded mark and a session that has no open transaction.
pub(crate) async fn log_mark_on(conn: &mut Conn, body: Vec<u8>) -> Result<(), mysql_async::Error> {
    conn.require_writable().await?;
    conn.query_drop("START TRANSACTION").await?;
    let insert =
        "REPLACE INTO `weft`.`mark` (`channel`, `source`, `shard`, `epoch`, `body`) VALUES (?, '', 0, 0, ?)";
    conn.exec_drop(insert, (OWN_MARK_CHANNEL, body)).await?;
    let delete = "DELETE FROM `weft`.`mark` WHERE `channel` = ? AND `source` = '' AND `shard` = 0";
    conn.exec_drop(delete, (OWN_MARK_CHANNEL,)).await?;
    conn.query_drop("COMMIT").await
}

/// Clock readings must outlive the binlogs that they belong to, which MySQL keeps for 30 days.
const CLOCK_READING_RETENTION_US: u64 = 31 * 86_400_000_000;

/// Returns the server's time when this request was first made. Readings are stored in `weft.heartbeat` under
/// names that no instance can have, so that an upgrade needs no privilege to create another table. A
/// read-only server stores none.
pub(super) async fn clock(
    session: &ReusableSession,
    node: &str,
    question: ClockRequest,
) -> Result<Micros, SourceError> {
    let prefix = |heartbeat: Micros| format!("/clock/{:020}", heartbeat.0);
    let name = format!("{}/{}", prefix(question.heartbeat), question.commits_from.0);
    let expired = (prefix(Micros::ZERO), prefix(question.heartbeat.minus(CLOCK_READING_RETENTION_US)));
    session
        .run("reading the server's clock", |conn| {
            let (name, node, expired) = (name.clone(), node.to_owned(), expired.clone());
            async move {
            let now = conn.query_first(format!("SELECT UNIX_TIMESTAMP(), {TAKES_WRITES}")).await?;
            let (now_s, takes_writes): (u64, u8) = now.unwrap_or_default();
            let now = Micros::from_secs(now_s);
            if takes_writes == 1 {
                conn.exec_drop("DELETE FROM `weft`.`heartbeat` WHERE `instance` BETWEEN ? AND ?", expired)
                    .await?;
                let keep =
                    "INSERT IGNORE INTO `weft`.`heartbeat` (`instance`, `written`, `node`) VALUES (?, ?, ?)";
                conn.exec_drop(keep, (&name, now.0, node)).await?;
            }
            let first =
                conn.exec_first("SELECT `written` FROM `weft`.`heartbeat` WHERE `instance` = ?", (name,));
            Ok(first.await?.map_or(now, Micros))
        }
        .boxed()
        })
        .await
}
