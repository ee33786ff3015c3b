//! Reads a server's identity and state: its id and version, whether it is writable or a replica, and its
//! binlog position and GTIDs.

use mysql_async::{Error, Row};
use weft_actors::ports::{SourceError, SourceIdentity};
use weft_core::capture::binlog::primary::Candidate;
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::{Gtid, GtidPosition};
use weft_core::common::stop::{Reason, StopCode};

use super::binlog_store;
use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::connect::Endpoint;
use super::dialect::{Dialect, IS_OPEN};
use super::galera;
use super::source_error::failed;

/// The server's raw replies, before they are validated.
struct ServerIdentity {
    server_id: u32,
    version: String,
    writable: bool,
    replicates_from: Vec<u32>,
    gtid: String,
    written: String,
    /// File and position; None while the binlog is off.
    binlog: Option<(String, u64)>,
}

/// Reads the server's identity and state.
///
/// The GTID position is read after the file position, so on MariaDB it may be ahead of it, but never behind.
/// MySQL lists a transaction a moment after writing it to the file.
pub(super) async fn identify(conn: &mut Conn, endpoint: &Endpoint) -> Result<SourceIdentity, SourceError> {
    let dialect = conn.dialect();
    let answer = ask(conn, dialect)
        .await
        .map_err(|error| failed(endpoint, dialect, "identifying the server", &error))?;
    let address = endpoint.address();
    let stored = binlog_store::refusal(conn, &address).await;
    if let Some(why) =
        stored.map_err(|error| failed(endpoint, dialect, "checking how the binlog is stored", &error))?
    {
        return Err(SourceError::Refused(StopCode::ServerSetting.because(why)));
    }
    let Some((file, position)) = answer.binlog else {
        return Err(SourceError::Refused(no_binlog(&address)));
    };
    let server = Candidate {
        server_id: answer.server_id,
        flavour: dialect.flavour(),
        writable: answer.writable,
        replicates_from: answer.replicates_from,
        gtids: parse_gtid(&address, &answer.gtid)?,
        written: parse_written(&address, &answer.written)?,
        address,
    };
    Ok(SourceIdentity { server, version: answer.version, file, position })
}

/// Why a server without a binlog is refused.
pub(super) fn no_binlog(place: &str) -> Reason {
    StopCode::ServerSetting.because(format!(
        "binary logging is off at {place}. Restart the server with log_bin = binlog and binlog_format = \
         ROW"
    ))
}

async fn ask(conn: &mut Conn, dialect: Dialect) -> Result<ServerIdentity, Error> {
    let sql = format!("SELECT @@GLOBAL.server_id, VERSION(), {IS_OPEN}");
    let (server_id, version, writable): (u32, String, u8) = conn.query_first(sql).await?.unwrap_or_default();
    let replicates_from = replicates_from(conn, dialect).await?;
    let binlog = binlog_position(conn).await?;
    let gtid = gtids(conn).await?;
    let written = match dialect.flavour() {
        Flavour::MariaDb => conn.query_first("SELECT @@GLOBAL.gtid_binlog_state").await?.unwrap_or_default(),
        // MySQL's GTID set already names every transaction, and the server that wrote it.
        Flavour::MySql => String::new(),
    };
    let writable = writable != 0;
    Ok(ServerIdentity { server_id, version, writable, replicates_from, gtid, written, binlog })
}

/// Returns the ids of the servers from which this one replicates natively, or tries to. The list is empty if
/// the account may not see them.
async fn replicates_from(conn: &mut Conn, dialect: Dialect) -> Result<Vec<u32>, Error> {
    let rows: Vec<Row> = match conn.query(dialect.replicas()).await {
        Ok(rows) => rows,
        Err(Error::Server(server)) if server.code == ER_SPECIFIC_ACCESS_DENIED => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let [receives, applies, source_id] = dialect.replica_columns();
    let runs = |row: &Row, thread: &str| {
        row.get_opt::<String, _>(thread).and_then(Result::ok).is_some_and(|state| state != "No")
    };
    let running = rows.iter().filter(|row| runs(row, receives) || runs(row, applies));
    Ok(running.filter_map(|row| row.get_opt::<u32, _>(source_id)?.ok()).collect())
}

/// A missing global privilege.
const ER_SPECIFIC_ACCESS_DENIED: u16 = 1227;

/// The file being written and the position in it; None while the binlog is off.
pub async fn binlog_position(conn: &mut Conn) -> Result<Option<(String, u64)>, Error> {
    galera::catch_up(conn).await?;
    let position = conn.dialect().position();
    let row: Option<Row> = conn.query_first(position).await?;
    Ok(row.and_then(|row| Some((row.get_opt(0)?.ok()?, row.get_opt(1)?.ok()?))))
}

/// Parses a GTID position that the server printed.
pub(super) fn parse_gtid(address: &str, text: &str) -> Result<GtidPosition, SourceError> {
    text.parse().map_err(|error| {
        SourceError::Refused(
            StopCode::ServerError
                .because(format!("the GTID position of {address} cannot be parsed: {error}")),
        )
    })
}

fn parse_written(address: &str, text: &str) -> Result<Vec<Gtid>, SourceError> {
    let gtids = text.split(',').filter(|gtid| !gtid.trim().is_empty());
    gtids.map(|gtid| gtid.parse().map(Gtid::MariaDb)).collect::<Result<_, _>>().map_err(|error| {
        SourceError::Refused(
            StopCode::ServerError.because(format!("the GTID state of {address} cannot be parsed: {error}")),
        )
    })
}

/// Returns the binlog file, the position, and the GTIDs at that position. On MariaDB the GTIDs are exact. On
/// a busy MySQL server, the newest transactions before the position may be missing from them.
pub async fn consistent_position(conn: &mut Conn) -> Result<Option<(String, u64, String)>, Error> {
    const TRIES: usize = 10;
    let dialect = conn.dialect();
    for _ in 0..TRIES {
        let (before, gtid_before) = (binlog_position(conn).await?, gtids(conn).await?);
        let after = binlog_position(conn).await?;
        let Some((file, position)) = after.clone() else { return Ok(None) };
        let gtid = gtids(conn).await?;
        if before == after && gtid_before == gtid {
            return Ok(Some((file, position, gtid)));
        }
    }
    let gtid = gtids(conn).await?;
    let Some((file, position)) = binlog_position(conn).await? else { return Ok(None) };
    let gtid = match dialect.flavour() {
        // The server reads the file up to the position.
        Flavour::MariaDb => {
            let at: Option<Option<String>> =
                conn.exec_first("SELECT BINLOG_GTID_POS(?, ?)", (&file, position)).await?;
            at.flatten().unwrap_or_default()
        }
        Flavour::MySql => gtid,
    };
    Ok(Some((file, position, gtid)))
}

/// All GTIDs in the binlog, as text.
pub(super) async fn gtids(conn: &mut Conn) -> Result<String, Error> {
    let gtids = conn.dialect().gtids();
    let gtids: Option<String> = conn.query_first(gtids).await?;
    Ok(gtids.unwrap_or_default())
}
