//! Asks an instance's primary where its binlog ends. It writes nothing, so the server may be read-only.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use mysql_async::Error;
use weft_actors::ports::SourceError;
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::{Gtid, GtidPosition, GtidState};
use weft_core::common::scn::LogPosition;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::identify::{binlog_position, no_binlog};
use super::reusable_session::ReusableSession;
use super::servers::Servers;

const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// The end of a server's binlog. Every commit that a client had seen before the query is at or before this
/// position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BinlogEnd {
    pub server_id: u32,
    pub position: LogPosition,
}

/// Reads the end of the binlog over one session, which is opened on first use.
pub struct BinlogEndReader {
    /// The instance's full name, for messages.
    instance: String,
    servers: Arc<Servers>,
    session: ReusableSession,
}

/// The results of one reading.
struct BinlogEndReply {
    server_id: u32,
    is_writable: bool,
    /// Empty unless it was asked for.
    gtid_state: String,
    /// None while the binlog is off.
    binlog: Option<(String, u64)>,
}

impl BinlogEndReader {
    pub fn new(instance: &str, servers: Arc<Servers>) -> BinlogEndReader {
        BinlogEndReader {
            instance: instance.to_owned(),
            session: ReusableSession::new(servers.clone(), REPLY_TIMEOUT),
            servers,
        }
    }

    /// Returns the current end of the binlog, or `None` if the binlog lacks one of the `required`
    /// transactions.
    ///
    /// # Errors
    /// The server does not reply, has no binlog, or is no longer the instance's primary.
    pub async fn read(&self, required: &GtidPosition) -> Result<Option<BinlogEnd>, SourceError> {
        let with_gtids = !required.is_empty();
        let reply =
            self.session.run("reading the binlog position", |conn| ask(conn, with_gtids).boxed()).await?;
        let BinlogEndReply { server_id, is_writable, gtid_state, binlog } = reply;
        let instance = &self.instance;
        let position = binlog.and_then(|(file, log_pos)| LogPosition::in_file(&file, log_pos));
        let position = position.ok_or_else(|| SourceError::Refused(no_binlog(instance)))?;
        let state = gtid_state.parse::<GtidState>().map_err(|error| {
            SourceError::Unreachable(format!("the GTID state of {instance} cannot be parsed: {error}"))
        })?;
        let is_complete = has_all(&state, required);
        // Applications can write to a promoted replica seconds before capture notices the promotion.
        let may_be_replaced = !is_writable || !is_complete;
        if may_be_replaced && !self.servers.is_still_chosen(server_id).await {
            return Err(SourceError::Unreachable(format!(
                "server {server_id} is no longer the primary of {instance}, and Weft does not read its \
                 successor yet. If this persists, check weft status"
            )));
        }
        Ok(is_complete.then_some(BinlogEnd { server_id, position }))
    }
}

fn has_all(state: &GtidState, required: &GtidPosition) -> bool {
    required.domains().values().all(|gtid| state.has(&Gtid::MariaDb(*gtid)))
        && state.position().set().contains(required.set())
}

async fn ask(conn: &mut Conn, with_gtids: bool) -> Result<BinlogEndReply, Error> {
    let identity = "SELECT @@GLOBAL.server_id, CONCAT(@@GLOBAL.read_only) IN ('0', 'OFF')";
    let (server_id, writable): (u32, u8) = conn.query_first(identity).await?.unwrap_or_default();
    let dialect = conn.dialect();
    let state = match dialect.flavour() {
        Flavour::MariaDb => "SELECT @@GLOBAL.gtid_binlog_state",
        Flavour::MySql => dialect.gtids(),
    };
    // The GTIDs are read first, so that the position includes all of them.
    let gtid_state: Option<String> = if with_gtids { conn.query_first(state).await? } else { None };
    let binlog = binlog_position(conn).await?;
    Ok(BinlogEndReply {
        server_id,
        is_writable: writable != 0,
        gtid_state: gtid_state.unwrap_or_default(),
        binlog,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(state: &str, required: &str) -> bool {
        has_all(&state.parse().expect("a GTID state"), &required.parse().expect("GTIDs"))
    }

    #[test]
    fn a_promoted_replica_lacks_a_lost_transaction_although_it_has_reused_the_number() {
        assert!(has("0-1-100,0-2-150", "0-1-100") && has("0-1-100,0-2-150", "0-2-120"));
        assert!(!has("0-1-100,0-2-150", "0-1-101") && !has("0-1-100,0-2-150", "7-1-1"));
    }

    #[test]
    fn every_transaction_of_a_mysql_set_is_required() {
        let set = |numbers: &str| format!("3e11fa47-71ca-11e1-9e33-c80aa9429562:{numbers}");
        assert!(has(&set("1-5:7"), &set("7")) && !has(&set("1-5:7"), &set("5-7")));
        assert!(!has(&set("1-5"), "0-1-1") && !has("0-1-100", &set("1")) && has("", ""));
    }
}
