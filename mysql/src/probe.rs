//! A health check that repeatedly tests whether this node can reach an instance's primary.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::conn::Conn;
use super::connect::{SessionRole, connect};
use super::servers::Servers;

/// The timeout on the reused session. A new session gets longer, because all servers are queried to find the
/// primary.
const REPLY_TIMEOUT: Duration = Duration::from_millis(1500);
const OPEN_MAX: Duration = Duration::from_secs(2);

/// Reuses one session, so that a busy server need not open one for each check.
pub struct PrimaryProbe {
    servers: Arc<Servers>,
    /// A session to the server that was the primary at the last check.
    cached: Option<Conn>,
}

impl PrimaryProbe {
    pub fn new(servers: Arc<Servers>) -> PrimaryProbe {
        PrimaryProbe { servers, cached: None }
    }

    /// Whether the primary answers now.
    pub async fn answers(&mut self) -> bool {
        let limit = if self.cached.is_some() { REPLY_TIMEOUT } else { OPEN_MAX };
        timeout(limit, self.ask()).await.unwrap_or(false)
    }

    /// The session is not reused if the check fails or is cancelled.
    async fn ask(&mut self) -> bool {
        if let Some(conn) = self.cached.take() {
            self.cached = takes_writes(conn).await;
        }
        if self.cached.is_some() {
            return true;
        }
        let Some(endpoint) = self.servers.reached_to_read().await else { return false };
        let Ok(conn) = connect(&endpoint, SessionRole::Control).await else { return false };
        // A read-only server is the primary only until another is promoted, so all are asked again next time.
        self.cached = takes_writes(conn).await;
        true
    }
}

/// The session, if its server answers and is not read-only.
async fn takes_writes(mut conn: Conn) -> Option<Conn> {
    conn.takes_writes().await.ok()?.then_some(conn)
}
