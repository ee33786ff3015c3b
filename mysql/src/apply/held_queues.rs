//! Stores the held-table queues of the directions into an instance, in `weft.line`. That table is created
//! with the first queue.
//!
//! While a direction has any queue, `weft.mark` also has the row [`HELD_QUEUES_GUARD`] for it.

use weft_actors::ports::TargetError;
use weft_core::apply::hold::queue::{HeldQueue, QueueId, QueueOrder};
use weft_core::apply::hold::regroup::{QueueAt, QueueMarks, Regroup, joined};
use weft_core::capture::mark::Epoch;
use weft_core::common::scn::Scn;
use weft_core::transport::channel::recovery::StoredWatermark;

use super::marks::{self, HELD_QUEUES_GUARD};
use super::watchdog::watched;
use super::{TargetOptions, operator_log, owner_locks, recover};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::install::create_if_missing;
use crate::schema::LINE;

const OF_QUEUE: &str = "channel = ? AND source = ? AND id = ?";

fn failed(options: &TargetOptions) -> impl Fn(mysql_async::Error) -> TargetError {
    move |error| options.failure(&error, "holding tables").into()
}

/// See [`weft_actors::ports::holding::HoldingTarget::regroup`]. Returns the epoch of the main queue's marks,
/// if it has changed.
pub(super) async fn regroup(options: &TargetOptions, regroup: Regroup) -> Result<Option<Epoch>, TargetError> {
    let conn = options.connect_for_marks().await?;
    watched(options, conn, |mut conn| async move {
        recover::refuse_read_only(&mut conn, options).await?;
        let epoch = match regroup {
            Regroup::Part { main, tables, held_at, why, orders } => {
                let line = HeldQueue { id: QueueId(0), tables, begins: Scn::ZERO, held_at, why, orders };
                Some(part(&mut conn, options, &main, line).await?)
            }
            Regroup::Join { from, into } => join(&mut conn, options, from, &into).await?,
        };
        conn.query_drop("COMMIT").await.map_err(failed(options))?;
        conn.disconnect().await.map_err(failed(options))?;
        Ok(epoch)
    })
    .await
}

/// Ends the queue's sessions, unless they belong to another owner.
async fn end_previous_owner(
    conn: &mut Conn,
    options: &TargetOptions,
    stored: &StoredWatermark,
) -> Result<(), TargetError> {
    let known = marks::read(conn, options, "").await?;
    if known.is_empty() || known.iter().any(|(_, epoch, _)| *epoch != stored.epoch.0) {
        return Err(has_moved(options));
    }
    for (shard, ..) in known {
        owner_locks::end_previous_owner(conn, options, shard).await?;
    }
    Ok(())
}

fn has_moved(options: &TargetOptions) -> TargetError {
    TargetError::Fenced(format!(
        "another node has changed the marks of {} at {}",
        options.marks(),
        options.place()
    ))
}

async fn part(
    conn: &mut Conn,
    options: &TargetOptions,
    stored: &StoredWatermark,
    mut line: HeldQueue,
) -> Result<Epoch, TargetError> {
    if line.tables.is_empty() {
        return Err(TargetError::Refused(line.why));
    }
    create_if_missing(conn, LINE).await.map_err(failed(options))?;
    end_previous_owner(conn, options, stored).await?;
    conn.query_drop("START TRANSACTION").await.map_err(failed(options))?;
    let QueueMarks { epoch: before, marks } = marks::lock(conn, options).await?.with(stored);
    let epoch = marks::write(conn, options, before, &marks).await?;
    let for_queue = options.for_queue(Some(QueueId(epoch.0)));
    if before != stored.epoch || !marks::read(conn, &for_queue, "").await?.is_empty() {
        return Err(has_moved(options));
    }
    marks::write(conn, &for_queue, before, &marks).await?;
    let begins = marks[0].1.watermark;
    let skipped = operator_log::recorded(conn, options, operator_log::SKIPPED, begins).await?;
    line.orders.extend(skipped.into_iter().map(QueueOrder::SkipChange));
    let TargetOptions { channel, source, .. } = options;
    let (tables, orders) =
        (serde_json::json!(line.tables).to_string(), line.orders.iter().map(text).collect::<String>());
    let why = line.why.to_tagged();
    let row = (channel, source, epoch.0, begins.to_string(), line.held_at.to_string(), tables, why, orders);
    let insert = "INSERT INTO weft.line (channel, source, id, begins, held_at, tables, why, orders) VALUES (?, ?, ?, ?, ?, ?, ?, ?)";
    conn.exec_drop(insert, row).await.map_err(failed(options))?;
    let guard = "INSERT IGNORE INTO weft.mark (channel, source, shard, epoch, body) VALUES (?, ?, ?, 0, '')";
    conn.exec_drop(guard, (channel, source, HELD_QUEUES_GUARD)).await.map_err(failed(options))?;
    Ok(epoch)
}

async fn join(
    conn: &mut Conn,
    options: &TargetOptions,
    (id, stored): (QueueId, StoredWatermark),
    into: &QueueAt,
) -> Result<Option<Epoch>, TargetError> {
    let (of_from, of_into) = (options.for_queue(Some(id)), options.for_queue(into.line));
    end_previous_owner(conn, &of_from, &stored).await?;
    end_previous_owner(conn, &of_into, &into.stored).await?;
    conn.query_drop("START TRANSACTION").await.map_err(failed(options))?;
    let (from, to) = (marks::lock(conn, &of_from).await?, marks::lock(conn, &of_into).await?);
    let all = joined((from, &stored), (to, &into.stored)).ok_or_else(|| has_moved(options))?;
    let epoch = marks::write(conn, &of_into, all.epoch, &all.marks).await?;
    let (TargetOptions { channel, source, .. }, lines) =
        (options, marks::lines(conn, options, "FOR UPDATE").await?);
    if let Some((into, from)) = into.line.and_then(|into| lines.get(into)).zip(lines.get(id)) {
        let tables = serde_json::json!([&into.tables[..], &from.tables].concat()).to_string();
        let (orders, held_at) =
            (from.orders.iter().map(text).collect::<String>(), into.held_at.max(from.held_at));
        let update = format!(
            "UPDATE weft.line SET tables = ?, orders = CONCAT(orders, ?), held_at = ? WHERE {OF_QUEUE}"
        );
        let row = (tables, orders, held_at.to_string(), channel, source, into.id.0);
        conn.exec_drop(update, row).await.map_err(failed(options))?;
    }
    conn.exec_drop(format!("DELETE FROM weft.line WHERE {OF_QUEUE}"), (channel, source, id.0))
        .await
        .map_err(failed(options))?;
    let delete = "DELETE FROM weft.mark WHERE channel = ? AND source = ?";
    conn.exec_drop(delete, (of_from.marks(), source)).await.map_err(failed(options))?;
    if lines.0.len() == 1 {
        conn.exec_drop(format!("{delete} AND shard = ?"), (channel, source, HELD_QUEUES_GUARD))
            .await
            .map_err(failed(options))?;
    }
    Ok(into.line.is_none().then_some(epoch))
}

/// An order as a line of the column `orders`.
fn text(order: &QueueOrder) -> String {
    format!("{}\n", serde_json::json!(order))
}

/// See [`weft_actors::ports::holding::HoldingTarget::add_order`].
pub(super) async fn add_order(
    options: &TargetOptions,
    (line, order): (QueueId, &QueueOrder),
    skips: Option<(Scn, &str)>,
) -> Result<(), TargetError> {
    let conn = options.connect_for_marks().await?;
    watched(options, conn, |mut conn| async move {
        recover::refuse_read_only(&mut conn, options).await?;
        conn.query_drop("START TRANSACTION").await.map_err(failed(options))?;
        let update = format!("UPDATE weft.line SET orders = CONCAT(orders, ?) WHERE {OF_QUEUE}");
        conn.exec_drop(update, (text(order), &options.channel, &options.source, line.0))
            .await
            .map_err(failed(options))?;
        if conn.affected_rows() == 0 {
            return Err(TargetError::Fenced(
                "these tables are no longer held for that reason. Check weft held list".to_owned(),
            ));
        }
        if let Some((scn, what)) = skips {
            operator_log::note(&mut conn, options, scn, what, operator_log::SKIPPED).await?;
        }
        conn.query_drop("COMMIT").await.map_err(failed(options))?;
        conn.disconnect().await.map_err(failed(options))
    })
    .await
}
