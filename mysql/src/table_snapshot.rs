//! Reads the facts about a table that decide whether a DDL statement may run on it: its definition digest,
//! key, TIMESTAMP columns and cascades, and the server's time zones.

use mysql_async::Error;
use weft_actors::ports::holding::TableAtServer;
use weft_core::capture::ddl::time_zone::ServerZones;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use crate::cascades;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{Endpoint, SessionRole, connect};
use crate::definition::create_table::DefinitionDigest;
use crate::table_name_case::name_case;

/// Requires a session with the role [`SessionRole::Control`], because `sql_mode` changes how a definition is
/// printed.
pub(crate) async fn read(conn: &mut Conn, table: &TableName, time: Micros) -> Result<TableAtServer, Error> {
    const KEY: &str = "SELECT COLUMN_NAME, COLLATION_NAME IS NOT NULL FROM information_schema.COLUMNS WHERE \
                       TABLE_SCHEMA = ? AND TABLE_NAME = ? AND COLUMN_KEY = 'PRI'";
    const TIMESTAMPS: &str = "SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND \
                              TABLE_NAME = ? AND DATA_TYPE = 'timestamp'";
    let definition = DefinitionDigest::read(conn, table).await?.map(|digest| digest.to_string());
    let key = conn.exec(KEY, (&*table.schema, &*table.table)).await?;
    let timestamps = conn.exec(TIMESTAMPS, (&*table.schema, &*table.table)).await?;
    let unlogged_cascades = if cascades::are_logged(conn).await? {
        None
    } else {
        let case = name_case(conn).await?;
        Some(cascades::of_table(conn, table, case).await?)
    };
    Ok(TableAtServer { definition, unlogged_cascades, key, timestamps, zones: zones(conn, time).await? })
}

async fn zones(conn: &mut Conn, time: Micros) -> Result<ServerZones, Error> {
    let then = format!("FROM_UNIXTIME({})", time.0 / 1_000_000);
    let offset = format!("IFNULL(TIMESTAMPDIFF(MINUTE, {then}, CONVERT_TZ({then}, '+00:00', 'SYSTEM')), 0)");
    let (default_zone, minutes): (String, i64) =
        conn.query_first(format!("SELECT @@global.time_zone, {offset}")).await?.unwrap_or_default();
    let (sign, minutes) = (if minutes < 0 { '-' } else { '+' }, minutes.abs());
    Ok(ServerZones { default_zone, system_offset: format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60) })
}

/// Reads the facts on a new session.
///
/// # Errors
/// A one-line description of the failure.
pub async fn at(endpoint: &Endpoint, table: &TableName, time: Micros) -> Result<TableAtServer, String> {
    let mut conn = connect(endpoint, SessionRole::Control).await.map_err(|error| error.to_string())?;
    let look = read(&mut conn, table, time).await.map_err(|error| error.to_string())?;
    // The result is complete, so an error in disconnecting does not matter.
    let _ = conn.disconnect().await;
    Ok(look)
}
