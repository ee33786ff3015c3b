//! Takes over a direction at its target. Recovery trusts nothing in memory: it ends the previous owner's
//! sessions, and only then raises the epoch and reads the marks.

use weft_actors::ports::{Recovered, TargetError};
use weft_core::apply::hold::regroup::QueueMarks;
use weft_core::capture::binlog::read_only::ReadOnlyRole;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::flavour::Flavour;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::time::Micros;

use super::{TargetOptions, marks, operator_log, owner_locks, watchdog};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::fence::read_only_role;
use crate::identify::{binlog_position, no_binlog};
use crate::install;
use crate::schema::{CREDIT, DDL, FULLTEXT_GUARD};

/// See [`weft_actors::ports::Target::recover`].
pub(super) async fn recover(
    options: &TargetOptions,
    shards: u16,
    start: Option<Scn>,
) -> Result<Recovered, TargetError> {
    // Marks are written under the same settings as rows.
    let conn = options.connect_for_marks().await?;
    watchdog::watched(options, conn, |conn| take_over(conn, options, shards, start)).await
}

async fn take_over(
    mut conn: Conn,
    options: &TargetOptions,
    shards: u16,
    start: Option<Scn>,
) -> Result<Recovered, TargetError> {
    refuse_read_only(&mut conn, options).await?;
    // Capture could not read marks that are logged as statements.
    let [sql_log_bin, format] =
        conn.variables(["sql_log_bin", "binlog_format"]).await.map_err(|error| failed(options, &error))?;
    refuse_without_rows(options, &sql_log_bin, &format)?;
    // At the first start, this instance's capture may not have created the schema yet.
    install::create_missing(&mut conn).await.map_err(|error| failed(options, &error))?;
    if options.replicates {
        install::create_if_missing(&mut conn, DDL).await.map_err(|error| failed(options, &error))?;
    }
    if conn.dialect().flavour() == Flavour::MariaDb {
        install::create_if_missing(&mut conn, FULLTEXT_GUARD)
            .await
            .map_err(|error| failed(options, &error))?;
    }
    if options.merges {
        install::create_if_missing(&mut conn, CREDIT).await.map_err(|error| failed(options, &error))?;
    }
    let known = marks::read(&mut conn, options, "").await?;
    for shard in owned_shards(shards, &known) {
        owner_locks::end_previous_owner(&mut conn, options, shard).await?;
    }
    let server_id = server_id(&mut conn).await.map_err(|error| failed(options, &error))?;
    let raised = raise(&mut conn, options, shards, start).await?;
    let position = position(&mut conn)
        .await
        .map_err(|error| failed(options, &error))?
        .ok_or_else(|| TargetError::Refused(no_binlog(&options.place())))?;
    if !options.decides {
        operator_log::close_undecided(&mut conn, options).await?;
    }
    let (mut skipped, renews_to) = recorded_commands(&mut conn, options, raised.as_ref()).await?;
    let lines = marks::lines(&mut conn, options, "").await?;
    // A skip in the conflict log may concern the part of a transaction that is in another queue.
    if let Some(line) = options.line {
        skipped = lines.get(line).into_iter().flat_map(|line| line.skipped()).collect();
    }
    // Disconnecting releases the locks, for which the shards' sessions wait. Any other owner that takes one
    // meanwhile has first raised the epoch above ours.
    conn.disconnect().await.map_err(|error| failed(options, &error))?;
    let (epoch, before, marks) = match raised {
        Some(Raised { epoch, before, marks }) => (epoch, before, Some(marks)),
        None => (Epoch(0), Epoch(0), None),
    };
    Ok(Recovered { epoch, before, server_id, marks, position, skipped, renews_to, lines })
}

pub(super) async fn server_id(conn: &mut Conn) -> Result<u32, mysql_async::Error> {
    Ok(conn.query_first("SELECT @@GLOBAL.server_id").await?.unwrap_or_default())
}

fn failed(options: &TargetOptions, error: &mysql_async::Error) -> TargetError {
    options.failure(error, "taking over the direction").into()
}

/// The configured shards and all that ever had a mark, because a direction that had more shards may have left
/// a session behind.
pub(super) fn owned_shards(shards: u16, known: &[(u16, u64, Vec<u8>)]) -> std::collections::BTreeSet<u16> {
    (0..shards).chain(known.iter().map(|(shard, _, _)| *shard)).collect()
}

/// A read-only target is never written, not even with the privilege to do so: its data comes from
/// elsewhere.
pub(super) async fn refuse_read_only(conn: &mut Conn, options: &TargetOptions) -> Result<(), TargetError> {
    if !is_read_only(conn).await.map_err(|error| failed(options, &error))? {
        return Ok(());
    }
    Err(match read_only_role(conn, &options.target).await.map_err(|error| failed(options, &error))? {
        ReadOnlyRole::Fenced { .. } => TargetError::Busy(StopCode::TargetBusy.because(format!(
            "{} is fenced by a switchover. Weft writes to it as soon as this node has checked the fence",
            options.place()
        ))),
        ReadOnlyRole::Unknown | ReadOnlyRole::Captured => TargetError::Refused(read_only(options)),
    })
}

/// Requires that the session's writes are logged as rows.
pub(super) fn refuse_without_rows(
    options: &TargetOptions,
    sql_log_bin: &str,
    format: &str,
) -> Result<(), TargetError> {
    // A server without `binlog_format` always logs rows.
    let fix = match (format, sql_log_bin) {
        ("ROW" | "", "ON") => return Ok(()),
        (_, "ON") => "Run SET GLOBAL binlog_format = ROW",
        _ => "Remove sql_log_bin from init_connect",
    };
    Err(TargetError::Refused(StopCode::ServerSetting.because(format!(
        "sessions at {} do not log rows (binlog_format = {format}, sql_log_bin = {sql_log_bin}). {fix} on \
         that server. Weft then continues automatically",
        options.place()
    ))))
}

pub(super) async fn is_read_only(conn: &mut Conn) -> Result<bool, mysql_async::Error> {
    Ok(!conn.takes_writes().await?)
}

/// Why a read-only server is refused.
pub(super) fn read_only(options: &TargetOptions) -> Reason {
    StopCode::ReadOnly.because(format!(
        "{} is read-only, so Weft does not write to it. Point the instance at its primary, or run SET \
         GLOBAL read_only = OFF on that server",
        options.place()
    ))
}

/// The marks after a recovery, with their new and previous epochs.
struct Raised {
    epoch: Epoch,
    before: Epoch,
    marks: Vec<(u16, Mark)>,
}

/// Reads all marks and raises their epoch, in one transaction. Returns `None` if there are no marks and no
/// `start` to create them from.
async fn raise(
    conn: &mut Conn,
    options: &TargetOptions,
    shards: u16,
    start: Option<Scn>,
) -> Result<Option<Raised>, TargetError> {
    conn.query_drop("START TRANSACTION").await.map_err(|error| failed(options, &error))?;
    let QueueMarks { epoch: before, mut marks } = marks::lock(conn, options).await?;
    let Some((watermark, watermark_time)) = marks
        .iter()
        .map(|(_, mark)| (mark.watermark, mark.watermark_time))
        .max()
        .or(start.map(|start| (start, Micros::ZERO)))
    else {
        conn.query_drop("ROLLBACK").await.map_err(|error| failed(options, &error))?;
        return Ok(None);
    };
    for shard in 0..shards {
        if !marks.iter().any(|(known, _)| *known == shard) {
            let mark = Mark::at(options.source_id(), watermark, watermark_time);
            marks.push((shard, mark));
        }
    }
    marks.sort_by_key(|(shard, _)| *shard);
    let epoch = marks::write(conn, options, before, &marks).await?;
    conn.query_drop("COMMIT").await.map_err(|error| failed(options, &error))?;
    Ok(Some(Raised { epoch, before, marks }))
}

/// Reads the operators' commands above the watermark: the skipped changes, and how far the direction had come
/// before a rewind.
async fn recorded_commands(
    conn: &mut Conn,
    options: &TargetOptions,
    raised: Option<&Raised>,
) -> Result<(Vec<Scn>, Option<Scn>), TargetError> {
    let marks = raised.into_iter().flat_map(|raised| &raised.marks);
    let watermark = marks.map(|(_, mark)| mark.watermark).max().unwrap_or(Scn::ZERO);
    let skipped = operator_log::recorded(conn, options, operator_log::SKIPPED, watermark).await?;
    let rewound = operator_log::recorded(conn, options, operator_log::REWOUND, watermark).await?;
    Ok((skipped, rewound.into_iter().max()))
}

/// The server's own binlog file and position; None if it writes none.
pub(super) async fn position(conn: &mut Conn) -> Result<Option<LogPosition>, mysql_async::Error> {
    Ok(binlog_position(conn).await?.and_then(|(file, log_pos)| LogPosition::in_file(&file, log_pos)))
}
