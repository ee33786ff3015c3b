//! A reusable session to an instance's primary, which reconnects automatically and limits the duration of
//! each call.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use mysql_async::Error;
use tokio::sync::Mutex;
use weft_actors::ports::SourceError;

use super::conn::Conn;
use super::connect::{Endpoint, SessionRole, connect, is_connection_lost};
use super::servers::{Primary, Servers};
use super::source_error::failed;

/// One session for one kind of call. Calls run one at a time.
#[derive(Debug)]
pub(super) struct ReusableSession {
    servers: Arc<Servers>,
    timeout: Duration,
    /// The session, and the primary to which it was opened. A call takes it out, and does not put it back if
    /// it fails or is cancelled, so that the next call cannot read a leftover result.
    cached: Mutex<Option<(Primary, Conn)>>,
}

impl ReusableSession {
    /// `timeout` bounds a call, connecting included.
    pub(super) fn new(servers: Arc<Servers>, timeout: Duration) -> ReusableSession {
        ReusableSession { servers, timeout, cached: Mutex::new(None) }
    }

    /// The server to which calls currently go.
    pub(super) fn endpoint(&self) -> Endpoint {
        self.servers.primary().endpoint
    }

    /// Closes the session. The next call opens another.
    pub(super) async fn close(&self) {
        let cached = self.cached.lock().await.take();
        if let Some((_, conn)) = cached {
            let _ = tokio::time::timeout(self.timeout, conn.disconnect()).await;
        }
    }

    /// Runs `call`. If the reused session turns out to be dead, `call` runs a second time on a new one.
    /// `what` describes the call in error messages.
    pub(super) async fn run<T, F>(&self, what: &str, call: F) -> Result<T, SourceError>
    where
        F: for<'a> Fn(&'a mut Conn) -> BoxFuture<'a, Result<T, Error>> + Send + Sync,
    {
        let limit = self.timeout;
        match tokio::time::timeout(limit, self.run_unbounded(what, call)).await {
            Ok(result) => result,
            Err(_) => Err(SourceError::Unreachable(format!(
                "{what} failed at {}: the server did not answer within {} s",
                self.endpoint().address(),
                limit.as_secs()
            ))),
        }
    }

    async fn run_unbounded<T, F>(&self, what: &str, call: F) -> Result<T, SourceError>
    where
        F: for<'a> Fn(&'a mut Conn) -> BoxFuture<'a, Result<T, Error>> + Send + Sync,
    {
        let mut cached = self.cached.lock().await;
        let primary = self.servers.primary();
        let endpoint = &primary.endpoint;
        if let Some((_, mut conn)) = cached.take().filter(|(of, _)| *of == primary) {
            let dialect = conn.dialect();
            match call(&mut conn).await {
                Ok(answer) => {
                    *cached = Some((primary, conn));
                    return Ok(answer);
                }
                Err(error) if is_connection_lost(&error) => {}
                Err(error) => return Err(failed(endpoint, dialect, what, &error)),
            }
        }
        let mut conn = connect(endpoint, SessionRole::Control).await?;
        let dialect = conn.dialect();
        match call(&mut conn).await {
            Ok(answer) => {
                *cached = logs_whole_rows(&mut conn).await.then_some((primary, conn));
                Ok(answer)
            }
            Err(error) => Err(failed(endpoint, dialect, what, &error)),
        }
    }
}

/// Decides whether a new session may be reused. A session keeps its initial settings, so it would keep
/// logging unreadable heartbeats after a `SET GLOBAL` has fixed them.
async fn logs_whole_rows(conn: &mut Conn) -> bool {
    let said = conn.variables(["binlog_format", "binlog_row_image"]).await;
    // A server without `binlog_format` always logs rows.
    said.is_ok_and(|[format, image]| matches!(format.as_str(), "ROW" | "") && image == "FULL")
}
