//! Reads whether a switchover has fenced an instance, from the server's `read_only` settings and from
//! `weft.switchover`.

use std::collections::HashMap;

use mysql_async::Error;
use weft_core::capture::binlog::read_only::ReadOnlyRole;
use weft_core::cluster::switchover::record::{
    InstanceWrites, ReadOnlyMode, ServerRun, SwitchoverRecord, WriteAccess,
};
use weft_core::common::scn::LogPosition;

use crate::checked_query::{CheckedQuery, UnexpectedResult};
use crate::conn::Conn;
use crate::identify::binlog_position;

/// The schema or the table does not exist, or the account cannot see it.
const NO_TABLE: [u16; 4] = [1044, 1049, 1142, 1146];

fn none_without_table<T>(row: Result<Option<T>, Error>) -> Result<Option<T>, Error> {
    match row {
        Err(Error::Server(error)) if NO_TABLE.contains(&error.code) => Ok(None),
        row => row,
    }
}

/// Returns `None` if the instance has never taken part in a switchover.
pub(super) async fn record(conn: &mut Conn, instance: &str) -> Result<Option<SwitchoverRecord>, Error> {
    // The name is sent in hexadecimal, because a prepared statement would count against max_prepared_stmt_count.
    let select = format!(
        "SELECT `body` FROM `weft`.`switchover` WHERE HEX(`instance`) = '{}'",
        hex::encode_upper(instance)
    );
    let Some(body) = none_without_table(conn.query_first::<String, _>(&select).await)? else {
        return Ok(None);
    };
    let unreadable =
        || Error::Other(Box::new(UnexpectedResult::new("a record of another format".to_owned(), &select)));
    SwitchoverRecord::decode(&body).map(Some).ok_or_else(unreadable)
}

pub(super) async fn writes(conn: &mut Conn, instance: &str) -> Result<InstanceWrites, Error> {
    let record = record(conn, instance).await?.unwrap_or_default();
    let show = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('server_id', 'read_only', 'super_read_only', \
                'innodb_read_only')";
    let settings: HashMap<String, String> =
        conn.query::<(String, String), _>(show).await?.into_iter().collect();
    let setting = |name: &str| settings.get(name).map_or("OFF", String::as_str);
    let read_only = match (setting("read_only"), setting("super_read_only"), setting("innodb_read_only")) {
        ("OFF", "OFF", "OFF") => ReadOnlyMode::Off,
        ("ON", "OFF", "OFF") => ReadOnlyMode::On,
        _ => ReadOnlyMode::Strict,
    };
    let server_id = setting("server_id").parse().unwrap_or(0);
    let server = ServerRun { server_id, started_s: started_s(conn).await? };
    let end = binlog_position(conn).await?.and_then(|(file, log_pos)| LogPosition::in_file(&file, log_pos));
    let LogPosition { log_index, log_pos } = end.unwrap_or_default();
    Ok(InstanceWrites { record, server, read_only, binlog_end: (log_index, log_pos) })
}

/// The server computes `Uptime` from its clock and the second in which it started. So the difference is the same
/// throughout its run, even if the clock is set, provided that both are read within one second.
async fn started_s(conn: &mut Conn) -> Result<u64, Error> {
    const NOW: &str = "SELECT UNIX_TIMESTAMP()";
    const UPTIME: &str = "SHOW GLOBAL STATUS LIKE 'Uptime'";
    const TRIES: usize = 20;
    for _ in 0..TRIES {
        let before: Option<u64> = conn.query_first(NOW).await?;
        let uptime: Option<(String, u64)> = conn.query_first(UPTIME).await?;
        let after: Option<u64> = conn.query_first(NOW).await?;
        if let (Some(now), Some((_, uptime))) = (after.filter(|_| before == after), uptime) {
            return Ok(now.wrapping_sub(uptime));
        }
    }
    Err(Error::Other(Box::new(UnexpectedResult::new("no steady uptime".to_owned(), UPTIME))))
}

/// Finds out from Weft's tables whether a read-only server is fenced, or is the one that was last captured.
///
/// # Errors
/// The server does not respond.
pub async fn read_only_role(conn: &mut Conn, instance: &str) -> Result<ReadOnlyRole, Error> {
    if record(conn, instance).await?.is_some() {
        let now = writes(conn, instance).await?;
        if now.access() == WriteAccess::Fenced {
            return Ok(ReadOnlyRole::Fenced { serial: now.record.fences });
        }
    }
    let select = format!(
        "SELECT 1 FROM `weft`.`capture` WHERE HEX(`instance`) = '{}' AND `server_id` = @@GLOBAL.server_id",
        hex::encode_upper(instance)
    );
    let captured = none_without_table(conn.query_first::<u8, _>(select).await)?;
    Ok(captured.map_or(ReadOnlyRole::Unknown, |_| ReadOnlyRole::Captured))
}
