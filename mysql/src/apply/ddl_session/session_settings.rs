//! Gives the session that runs a statement the settings which the statement had at its source.

use mysql_async::Error;
use weft_core::capture::binlog::settings::{SessionSettings, SessionVariable};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::quote;
use weft_core::common::time::Micros;

use crate::apply::sql::text_literal;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::is_connection_lost;

/// ER_UNKNOWN_SYSTEM_VARIABLE.
const UNKNOWN_VARIABLE: u16 = 1193;

/// # Errors
/// The connection is lost, or the server refuses a setting without which the statement could have another result.
pub(super) async fn apply(conn: &mut Conn, schema: &str, settings: &SessionSettings) -> Result<(), Error> {
    let flavour = conn.dialect().flavour();
    // The default schema may not exist here. USE comes first because it resets collation_database.
    try_to_run(conn, &format!("USE {}", quote(schema))).await?;
    if (settings.flavour, flavour) == (Flavour::MariaDb, Flavour::MariaDb) {
        let value = text_literal(&default_collations(conn, &settings.default_collations).await?);
        set(conn, &SessionVariable { name: "character_set_collations", value, is_required: true }).await?;
    }
    for variable in settings.variables_at(flavour) {
        set(conn, &variable).await?;
    }
    let mut last = vec![format!("sql_mode = {}", settings.sql_mode_at(flavour))];
    last.extend(settings.time_zone.iter().map(|zone| format!("time_zone = {}", text_literal(zone))));
    let Micros(time) = settings.time;
    last.extend((time > 0).then(|| format!("timestamp = {}.{:06}", time / 1_000_000, time % 1_000_000)));
    conn.query_drop(format!("SET {}", last.join(", "))).await
}

async fn set(conn: &mut Conn, variable: &SessionVariable) -> Result<(), Error> {
    let SessionVariable { name, value, is_required } = variable;
    let statement = format!("SET SESSION {name} = {value}");
    if !is_required {
        return try_to_run(conn, &statement).await;
    }
    match conn.query_drop(statement).await {
        Err(Error::Server(refusal)) if refusal.code == UNKNOWN_VARIABLE => Ok(()),
        // Some variables require a privilege even to be set to the value that they have.
        Err(refusal) if !is_connection_lost(&refusal) => {
            let is_set = format!("SELECT CAST(@@SESSION.{name} AS BINARY) = CAST({value} AS BINARY)");
            if conn.query_first(is_set).await? == Some(1_u8) { Ok(()) } else { Err(refusal) }
        }
        other => other,
    }
}

/// Fails only if the connection is lost.
async fn try_to_run(conn: &mut Conn, statement: &str) -> Result<(), Error> {
    match conn.query_drop(statement).await {
        Err(error) if is_connection_lost(&error) => Err(error),
        _ => Ok(()),
    }
}

/// The value of `character_set_collations` that makes these collations the defaults of their character sets.
async fn default_collations(conn: &mut Conn, ids: &[u16]) -> Result<String, Error> {
    if ids.is_empty() {
        return Ok(String::new());
    }
    let select = conn.dialect().collations();
    let known: Vec<(String, u64)> = conn.query(select).await?;
    let chosen = known.iter().filter(|(_, id)| ids.iter().any(|wanted| u64::from(*wanted) == *id));
    // The name of a collation begins with that of its character set.
    let pairs = chosen.map(|(name, _)| format!("{}={name}", name.split('_').next().unwrap_or(name)));
    Ok(pairs.collect::<Vec<_>>().join(","))
}
