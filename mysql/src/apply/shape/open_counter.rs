//! A cheap test for whether any table definition may have changed, based on the status variable
//! `Opened_table_definitions`.

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// A reading of how many table definitions the server has opened, in all sessions.
///
/// A table that is altered, renamed, recreated or truncated leaves the server's cache, and its next use opens
/// it again. So if two readings are equal, tables that were locked during both have not changed. Unequal
/// readings prove nothing, because cache evictions and temporary tables also count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OpenCounter {
    definitions: u64,
    /// When `FLUSH STATUS` last ran, in seconds after the server's start. It may have reset the counter.
    reset_s: u64,
}

impl OpenCounter {
    /// Must be called while the tables in question are locked.
    pub(super) async fn read(conn: &mut Conn) -> Result<OpenCounter, mysql_async::Error> {
        const COUNTERS: [&str; 3] = ["Opened_table_definitions", "Uptime", "Uptime_since_flush_status"];
        let counters: Vec<(String, u64)> = conn
            .query(format!("SHOW GLOBAL STATUS WHERE Variable_name IN ('{}')", COUNTERS.join("', '")))
            .await?;
        let [definitions, uptime, since_reset] = COUNTERS.map(|name| {
            counters
                .iter()
                .find(|(counter, _)| counter.eq_ignore_ascii_case(name))
                .map_or(0, |(_, value)| *value)
        });
        Ok(OpenCounter { definitions, reset_s: uptime.saturating_sub(since_reset) })
    }
}
