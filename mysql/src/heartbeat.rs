//! The instance's heartbeat row: makes lag true when nothing else is written.

use futures::FutureExt;
use weft_actors::ports::SourceError;
use weft_core::mark::Mark;
use weft_core::stamp::ClockQuestion;
use weft_core::time::Micros;

use super::ask::Ask;
use super::conn::Conn;
use super::dialect::TAKES_WRITES;
use super::lane::Lane;

/// A read-only server is not written, whatever the account may: it was demoted, and what is written there
/// is lost when its replica takes over.
fn write_statement() -> String {
    format!(
        "INSERT INTO `weft`.`heartbeat` (`instance`, `written`, `node`) SELECT ?, ?, ? FROM DUAL WHERE {TAKES_WRITES} \
         ON DUPLICATE KEY UPDATE `written` = VALUES(`written`), `node` = VALUES(`node`)"
    )
}

/// Not the session's own, which it got when it was opened.
const SERVER_ID: &str = "SELECT @@GLOBAL.server_id";

/// Writes these rows, given as `instance` and `node`, in one transaction; gives the id of the server.
pub(super) async fn write(lane: &Lane, rows: Vec<(String, String)>, now: Micros) -> Result<u32, SourceError> {
    lane.run("writing the heartbeat", |conn| {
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
pub(super) async fn log_mark(lane: &Lane, mark: Mark) -> Result<(), SourceError> {
    lane.run("writing a mark", |conn| log_mark_on(conn, mark.encode()).boxed()).await
}

/// The same for the body of a mark, on a session that has no transaction open.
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

/// Answers outlive the binlogs that they are about: MySQL keeps those for 30 days.
const ANSWER_KEPT_US: u64 = 31 * 86_400_000_000;

/// What the server's clock said when this was first asked. Answers are rows of the same table, under names that no instance
/// can have, so that an upgrade needs no right to create another. A read-only server keeps none.
pub(super) async fn clock(lane: &Lane, node: &str, question: ClockQuestion) -> Result<Micros, SourceError> {
    let prefix = |heartbeat: Micros| format!("/clock/{:020}", heartbeat.0);
    let name = format!("{}/{}", prefix(question.heartbeat), question.commits_from.0);
    let expired = (prefix(Micros::ZERO), prefix(question.heartbeat.minus(ANSWER_KEPT_US)));
    lane.run("reading the server's clock", |conn| {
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
