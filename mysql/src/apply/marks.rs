//! Reads and writes the rows of `weft.mark`, which store the position of each shard of a direction's queue.
//! Also reads the direction's list of held-table queues.

use weft_actors::ports::TargetError;
use weft_core::apply::hold::queue::{HeldQueue, HeldQueues, QueueId};
use weft_core::apply::hold::regroup::QueueMarks;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::time::Micros;

use super::TargetOptions;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// The shard number of a row without a body, which exists while the direction has held-table queues.
///
/// `weft.line` is read only if this row exists. If the queues are then missing from that table, the direction stops instead
/// of continuing without the held changes. Release e7a59f37 relies on the row in the same way.
pub const HELD_QUEUES_GUARD: u16 = u16::MAX;

fn failed(options: &TargetOptions, error: &mysql_async::Error) -> TargetError {
    options.failure(error, "taking over the direction").into()
}

/// Returns the shard, epoch and body of each mark.
pub(super) async fn read(
    conn: &mut Conn,
    options: &TargetOptions,
    locking: &str,
) -> Result<Vec<(u16, u64, Vec<u8>)>, TargetError> {
    // The query has no range of shards, because MariaDB would then wait for the next row, which belongs to
    // another direction.
    let select = format!(
        "SELECT shard, epoch, body FROM weft.mark WHERE channel = ? AND source = ? ORDER BY shard {locking}"
    );
    let mut rows: Vec<(u16, u64, Vec<u8>)> = conn
        .exec(select, (options.marks(), &options.source))
        .await
        .map_err(|error| failed(options, &error))?;
    rows.retain(|(shard, ..)| *shard < HELD_QUEUES_GUARD);
    Ok(rows)
}

/// Reads the marks, and locks them until the transaction ends.
pub(super) async fn lock(conn: &mut Conn, options: &TargetOptions) -> Result<QueueMarks, TargetError> {
    decoded(options, &read(conn, options, "FOR UPDATE").await?)
}

pub(super) fn decoded(
    options: &TargetOptions,
    rows: &[(u16, u64, Vec<u8>)],
) -> Result<QueueMarks, TargetError> {
    let marks = rows.iter().map(|(shard, _, body)| Ok((*shard, decode(options, *shard, body)?)));
    let epoch = Epoch(rows.iter().map(|(_, epoch, _)| *epoch).max().unwrap_or(0));
    Ok(QueueMarks { epoch, marks: marks.collect::<Result<_, TargetError>>()? })
}

/// Decodes a stored mark without its lists of rows, because it is written again in a transaction that changes
/// no rows.
fn decode(options: &TargetOptions, shard: u16, body: &[u8]) -> Result<Mark, TargetError> {
    let mark = Mark::decode(body).map_err(|error| {
        TargetError::Refused(StopCode::WeftSchema.because(format!(
            "the mark of shard {shard} of channel {} at {} cannot be read: {error}. If it is damaged, run \
             this on that server: DELETE FROM weft.mark WHERE channel = '{}' AND source = '{}' AND shard = \
             {shard}; then run weft repair for the channel, because changes may be applied a second time",
            options.channel,
            options.place(),
            options.marks(),
            options.source
        )))
    })?;
    Ok(Mark { named: Vec::new(), evictions: Vec::new(), carried: Vec::new(), ..mark })
}

/// Writes the marks under an epoch above `before`, and returns that epoch.
pub(super) async fn write(
    conn: &mut Conn,
    options: &TargetOptions,
    before: Epoch,
    marks: &[(u16, Mark)],
) -> Result<Epoch, TargetError> {
    let now: Option<u64> = conn
        .query_first("SELECT CAST(UNIX_TIMESTAMP(NOW(6)) * 1000000 AS UNSIGNED)")
        .await
        .map_err(|error| failed(options, &error))?;
    let epoch = before.raised(Micros(now.unwrap_or_default()));
    for (shard, mark) in marks {
        conn.exec_drop(
            "INSERT INTO weft.mark (channel, source, shard, epoch, body) VALUES (?, ?, ?, ?, ?) \
             ON DUPLICATE KEY UPDATE epoch = VALUES(epoch), body = VALUES(body)",
            (options.marks(), &options.source, shard, epoch.0, mark.encode_for(options.upgrade.formats())),
        )
        .await
        .map_err(|error| failed(options, &error))?;
    }
    Ok(epoch)
}

/// Reads the direction's held-table queues.
pub(super) async fn lines(
    conn: &mut Conn,
    options: &TargetOptions,
    locking: &str,
) -> Result<HeldQueues, TargetError> {
    let of = (&options.channel, &options.source);
    let guard =
        format!("SELECT 1 FROM weft.mark WHERE channel = ? AND source = ? AND shard = {HELD_QUEUES_GUARD}");
    if conn.exec_first::<u8, _, _>(guard, of).await.map_err(|error| failed(options, &error))?.is_none() {
        return Ok(HeldQueues::default());
    }
    let select = format!(
        "SELECT id, begins, held_at, tables, why, orders FROM weft.line WHERE channel = ? AND source = ? ORDER BY id {locking}"
    );
    let rows: Vec<QueueRow> = conn.exec(select, of).await.map_err(|error| failed(options, &error))?;
    let lines = rows.into_iter().map(queue_of).collect::<Option<Vec<_>>>().filter(|lines| !lines.is_empty());
    lines.map(HeldQueues).ok_or_else(|| {
        TargetError::Refused(StopCode::WeftSchema.because(format!(
            "weft.line at {} does not record which tables of channel {} are held. Delete the channel's \
             rows from weft.line, and its row with shard {HELD_QUEUES_GUARD} from weft.mark. Then make the \
             tables equal with weft copy start",
            options.place(),
            options.channel
        )))
    })
}

type QueueRow = (u64, String, String, String, String, String);

fn queue_of((id, begins, held_at, tables, why, orders): QueueRow) -> Option<HeldQueue> {
    let orders = orders.lines().map(|order| serde_json::from_str(order).ok()).collect::<Option<_>>()?;
    let (begins, held_at, tables) =
        (begins.parse().ok()?, held_at.parse().ok()?, serde_json::from_str(&tables).ok()?);
    let why = Reason::from_tagged(&why, StopCode::Other);
    Some(HeldQueue { id: QueueId(id), tables, begins, held_at, why, orders })
}
