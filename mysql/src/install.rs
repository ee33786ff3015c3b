//! Creates and upgrades the schema `weft`, and stores the start positions of capture (`weft.capture`) and of
//! channels (`weft.start`).

use std::collections::BTreeSet;

use futures::FutureExt;
use weft_actors::ports::{CaptureStart, ChannelStart, EpochStart, SourceError};
use weft_core::capture::binlog::resume::log_name;
use weft_core::capture::binlog::start_position::{StartAt, StartPosition};
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::identify::{consistent_position, no_binlog, parse_gtid};
use super::reusable_session::ReusableSession;
use super::schema::{ADDED, AddedColumns, CREATE_SCHEMA, TABLES, UNKNOWN_COLUMN, WeftTable};

/// The SCN epoch of an instance's first server. Epoch 0 is reserved, so that it sorts before every history.
const FIRST_EPOCH: u32 = 1;

/// A row of `weft.capture`, and whether this call wrote it.
struct StoredCapture {
    epoch: u32,
    server_id: u32,
    file: String,
    position: u64,
    gtid: String,
    versions_to: u64,
    earlier: String,
    new: bool,
}

/// A row of `weft.capture` as it is read.
type Row = (u32, u32, String, u64, String, u64);

/// Returns where capture started. If it has not started yet, returns `None` and writes nothing.
pub(super) async fn history(
    session: &ReusableSession,
    instance: &str,
) -> Result<Option<CaptureStart>, SourceError> {
    let stored = session
        .run("reading the start position of capture", |conn| read_history(conn, instance.to_owned()).boxed())
        .await?;
    stored.map(|stored| capture_start(session, stored)).transpose()
}

/// Creates the schema if it is missing. The first call also stores where capture starts: at `at`, or else at
/// the current end of the binlog.
///
/// Any number of nodes may do this at the same time. One of them writes the row, and all read it.
pub(super) async fn begin(
    session: &ReusableSession,
    instance: &str,
    at: Option<StartPosition>,
) -> Result<CaptureStart, SourceError> {
    session.run("creating the schema weft", |conn| create_missing(conn).boxed()).await?;
    let stored = session
        .run("storing the start position of capture", |conn| {
            begin_history(conn, instance.to_owned(), at.clone()).boxed()
        })
        .await?;
    match stored {
        Some(stored) => capture_start(session, stored),
        None => Err(SourceError::Refused(no_binlog(&session.endpoint().address()))),
    }
}

fn capture_start(session: &ReusableSession, stored: StoredCapture) -> Result<CaptureStart, SourceError> {
    let address = session.endpoint().address();
    let gtid = parse_gtid(&address, &stored.gtid)?;
    let earlier = stored.earlier.parse().map_err(|error| {
        SourceError::Refused(StopCode::WeftSchema.because(format!(
            "the column earlier of weft.capture at {address} cannot be read: {error}. Correct its value"
        )))
    })?;
    Ok(CaptureStart {
        epoch: stored.epoch,
        server_id: stored.server_id,
        file: stored.file,
        position: stored.position,
        gtid,
        versions_to: Micros(stored.versions_to),
        earlier,
        new: stored.new,
    })
}

async fn read_history(
    conn: &mut Conn,
    instance: String,
) -> Result<Option<StoredCapture>, mysql_async::Error> {
    let there =
        "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'weft' AND TABLE_NAME = 'capture'";
    if conn.query_first::<u8, _>(there).await?.is_none() {
        return Ok(None);
    }
    let began = "SELECT 1 FROM `weft`.`capture` WHERE `instance` = ?";
    if conn.exec_first::<u8, _, _>(began, (&instance,)).await?.is_none() {
        return Ok(None);
    }
    create_missing(conn).await?;
    read(conn, instance, false).await
}

/// Creates only what is missing. If a DBA has created everything, the account needs no CREATE privilege, and
/// the binlog is not filled with statements that do nothing.
pub(super) async fn create_missing(conn: &mut Conn) -> Result<(), mysql_async::Error> {
    let names = "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'weft'";
    let there: BTreeSet<String> = conn.query(names).await?.into_iter().collect();
    if TABLES.iter().all(|table| there.contains(table.name)) {
        return add_missing(conn).await;
    }
    conn.require_writable().await?;
    let schema = "SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'weft'";
    if conn.query_first::<u8, _>(schema).await?.is_none() {
        conn.query_drop(CREATE_SCHEMA).await?;
    }
    for table in TABLES.iter().filter(|table| !there.contains(table.name)) {
        conn.query_drop(table.create).await?;
    }
    add_missing(conn).await
}

/// Creates a table that only some channels need.
pub(super) async fn create_if_missing(conn: &mut Conn, table: WeftTable) -> Result<(), mysql_async::Error> {
    let there = "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'weft' AND TABLE_NAME = ?";
    match conn.exec_first::<u8, _, _>(there, (table.name,)).await? {
        Some(_) => Ok(()),
        None => conn.query_drop(table.create).await,
    }
}

/// Adds the columns that tables from an earlier release lack. If another node does the same concurrently, the
/// slower one gets a duplicate-column error, which is ignored.
async fn add_missing(conn: &mut Conn) -> Result<(), mysql_async::Error> {
    const DUPLICATE_COLUMN: u16 = 1060;
    /// The account may not alter, or the server is read-only.
    const DENIED: [u16; 2] = [1142, 1290];
    for added in lacking(conn).await? {
        let adding = async {
            conn.require_writable().await?;
            conn.query_drop(added.alter).await
        };
        match adding.await {
            Err(mysql_async::Error::Server(error)) if error.code == DUPLICATE_COLUMN => {}
            Err(mysql_async::Error::Server(error)) if !added.is_needed && DENIED.contains(&error.code) => {
                let AddedColumns { table, column, .. } = added;
                tracing::warn!(%error,
                    "cannot add the column {column} to weft.{table}, so Weft continues without it; run \
                     `weft check` for the fix");
            }
            result => result?,
        }
    }
    Ok(())
}

/// Lists the columns that the existing tables of the schema `weft` still lack.
///
/// # Errors
/// The server does not respond.
pub async fn lacking(conn: &mut Conn) -> Result<Vec<AddedColumns>, mysql_async::Error> {
    let columns =
        "SELECT TABLE_NAME, COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = 'weft'";
    let there: Vec<(String, String)> = conn.query(columns).await?;
    let lacks = |added: &AddedColumns| {
        let mut of_table = there.iter().filter(|(table, _)| table == added.table).peekable();
        of_table.peek().is_some() && of_table.all(|(_, column)| column != added.column)
    };
    Ok(ADDED.into_iter().filter(lacks).collect())
}

/// Reads the position before writing the row, so that the row itself and every later commit come after the
/// position. Returns `None` if binary logging is off.
async fn begin_history(
    conn: &mut Conn,
    instance: String,
    at: Option<StartPosition>,
) -> Result<Option<StoredCapture>, mysql_async::Error> {
    let place = match at {
        Some(at) => Some((at.file, at.position, at.gtids.to_string())),
        None => consistent_position(conn).await?,
    };
    let Some((file, position, gtid)) = place else { return Ok(None) };
    conn.require_writable().await?;
    conn.exec_drop(
        "INSERT IGNORE INTO `weft`.`capture` (`instance`, `epoch`, `server_id`, `file`, `position`, `gtid`) \
         VALUES (?, ?, @@GLOBAL.server_id, ?, ?, ?)",
        (&instance, FIRST_EPOCH, file, position, gtid),
    )
    .await?;
    let new = conn.affected_rows() == 1;
    read(conn, instance, new).await
}

async fn read(
    conn: &mut Conn,
    instance: String,
    new: bool,
) -> Result<Option<StoredCapture>, mysql_async::Error> {
    let row: Option<Row> = conn
        .exec_first(
            "SELECT `epoch`, `server_id`, `file`, `position`, `gtid`, `versions_to` FROM `weft`.`capture` \
             WHERE `instance` = ?",
            (&instance,),
        )
        .await?;
    // `earlier` is written before the other columns and read after them, so it includes every epoch before
    // the one that was read.
    let select = "SELECT `earlier` FROM `weft`.`capture` WHERE `instance` = ? AND `earlier` IS NOT NULL";
    let earlier = unless_column_lacks(conn.exec_first(select, (&instance,)).await)?.unwrap_or_default();
    Ok(row.map(|(epoch, server_id, file, position, gtid, versions_to)| StoredCapture {
        epoch,
        server_id,
        file,
        position,
        gtid,
        versions_to,
        earlier,
        new,
    }))
}

/// Ignores a missing column, because an account without the ALTER privilege continues without it.
fn unless_column_lacks<T: Default>(result: Result<T, mysql_async::Error>) -> Result<T, mysql_async::Error> {
    match result {
        Err(mysql_async::Error::Server(error)) if error.code == UNKNOWN_COLUMN => Ok(T::default()),
        result => result,
    }
}

/// See [`weft_actors::ports::SourceWriter::begin_epoch`]. Writes only on the epoch's own server, and never
/// replaces a later epoch.
pub(super) async fn begin_epoch(
    session: &ReusableSession,
    instance: &str,
    start: EpochStart,
) -> Result<(), SourceError> {
    let EpochStart { epoch, server_id, log_base, at, gtid, versions_to, earlier } = start;
    let (file, gtid) = (log_name(&log_base, at.log_index), gtid.to_string());
    let row = (
        epoch,
        server_id,
        file,
        at.log_pos,
        gtid.clone(),
        versions_to.0,
        instance.to_owned(),
        epoch,
        server_id,
    );
    let stored = session
        .run("storing the start position of the epoch", |conn| {
            store_epoch(conn, instance.to_owned(), row.clone(), earlier.to_string()).boxed()
        })
        .await?;
    match stored {
        Some(stored) if (stored.epoch, stored.server_id, &stored.gtid) == (epoch, server_id, &gtid) => Ok(()),
        _ => Err(SourceError::Unreachable(format!(
            "{} is no longer in epoch {epoch} on server {server_id}, so Weft looks for its position again",
            session.endpoint().address()
        ))),
    }
}

/// The new values of a row of `weft.capture`, followed by the instance, epoch and server id for the `WHERE`
/// clause.
type EpochRow = (u32, u32, String, u64, String, u64, String, u32, u32);

/// Returns the row as it is stored afterwards. This may run twice, and another node may have written first.
async fn store_epoch(
    conn: &mut Conn,
    instance: String,
    row: EpochRow,
    earlier: String,
) -> Result<Option<StoredCapture>, mysql_async::Error> {
    conn.require_writable().await?;
    let (epoch, server_id, ..) = row;
    let note = "UPDATE `weft`.`capture` SET `earlier` = ? WHERE `instance` = ? AND `epoch` < ? AND @@GLOBAL.server_id = ?";
    unless_column_lacks(conn.exec_drop(note, (earlier, &instance, epoch, server_id)).await)?;
    conn.exec_drop(
        "UPDATE `weft`.`capture` SET `epoch` = ?, `server_id` = ?, `file` = ?, `position` = ?, `gtid` = ?, \
         `versions_to` = ? WHERE `instance` = ? AND `epoch` < ? AND @@GLOBAL.server_id = ?",
        row,
    )
    .await?;
    read(conn, instance, false).await
}

/// Returns where a channel from this instance started, or `None` if it has not started yet.
pub(super) async fn channel_start(
    session: &ReusableSession,
    instance: &str,
    channel: &str,
) -> Result<Option<ChannelStart>, SourceError> {
    let row = session
        .run("reading the channel's start position", |conn| {
            read_channel(conn, instance.to_owned(), channel.to_owned()).boxed()
        })
        .await?;
    row.map(|row| parse_channel(session, channel, row)).transpose()
}

/// Stores the channel's start position unless one exists, and returns the stored one.
pub(super) async fn begin_channel(
    session: &ReusableSession,
    instance: &str,
    channel: &str,
    start: ChannelStart,
) -> Result<ChannelStart, SourceError> {
    let row = (start.after.to_string(), start.asked.as_ref().map(StartAt::to_string));
    let stored = session
        .run("storing the channel's start position", |conn| {
            store_channel(conn, instance.to_owned(), channel.to_owned(), row.clone()).boxed()
        })
        .await?;
    stored.map_or(Ok(start), |row| parse_channel(session, channel, row))
}

/// `after_scn` and `asked`.
type ChannelRow = (String, Option<String>);

fn parse_channel(
    session: &ReusableSession,
    channel: &str,
    row: ChannelRow,
) -> Result<ChannelStart, SourceError> {
    let bad = |column: &str, error: &dyn std::fmt::Display| {
        let address = session.endpoint().address();
        SourceError::Refused(StopCode::WeftSchema.because(format!(
            "the column {column} of weft.start at {address} cannot be read for channel {channel}: {error}. \
             Correct its value"
        )))
    };
    let (after, asked) = row;
    Ok(ChannelStart {
        after: after.parse().map_err(|error| bad("after_scn", &error))?,
        asked: asked.map(|asked| asked.parse().map_err(|error| bad("asked", &error))).transpose()?,
    })
}

pub(super) async fn read_channel(
    conn: &mut Conn,
    instance: String,
    channel: String,
) -> Result<Option<ChannelRow>, mysql_async::Error> {
    let select =
        "SELECT `after_scn`, `asked` FROM `weft`.`start` WHERE `channel` = ? AND `instance` IN ('', ?)";
    conn.exec_first(select, (channel, instance)).await
}

/// Replaces any row of another instance. Such a row came with a dump or by native replication, and refers to
/// a different binlog.
async fn store_channel(
    conn: &mut Conn,
    instance: String,
    channel: String,
    row: ChannelRow,
) -> Result<Option<ChannelRow>, mysql_async::Error> {
    conn.require_writable().await?;
    let delete = "DELETE FROM `weft`.`start` WHERE `channel` = ? AND `instance` NOT IN ('', ?)";
    conn.exec_drop(delete, (&channel, &instance)).await?;
    let insert =
        "INSERT IGNORE INTO `weft`.`start` (`channel`, `instance`, `after_scn`, `asked`) VALUES (?, ?, ?, ?)";
    conn.exec_drop(insert, (&channel, &instance, row.0, row.1)).await?;
    read_channel(conn, instance, channel).await
}
