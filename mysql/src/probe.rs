//! Asks again and again whether an instance's primary can be got at from here.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::conn::Conn;
use super::connect::{SessionRole, connect};
use super::servers::Servers;

/// How long the primary may take to answer over the session that is kept. Over a new one it may take longer, as all
/// servers are asked then.
const ANSWER_MAX: Duration = Duration::from_millis(1500);
const OPEN_MAX: Duration = Duration::from_secs(2);

/// One session that is kept for the question, so that a busy server need not open one each time.
pub struct PrimaryProbe {
    servers: Arc<Servers>,
    /// To the server that was the primary when it was asked last.
    kept: Option<Conn>,
}

impl PrimaryProbe {
    pub fn new(servers: Arc<Servers>) -> PrimaryProbe {
        PrimaryProbe { servers, kept: None }
    }

    /// Whether the primary answers now.
    pub async fn answers(&mut self) -> bool {
        let limit = if self.kept.is_some() { ANSWER_MAX } else { OPEN_MAX };
        timeout(limit, self.ask()).await.unwrap_or(false)
    }

    /// A session that fails, or is given up midway, is not kept.
    async fn ask(&mut self) -> bool {
        if let Some(conn) = self.kept.take() {
            self.kept = takes_writes(conn).await;
        }
        if self.kept.is_some() {
            return true;
        }
        let Some(endpoint) = self.servers.reached_to_read().await else { return false };
        let Ok(conn) = connect(&endpoint, SessionRole::Control).await else { return false };
        // A read-only server is the primary only until another is promoted, so all are asked again next time.
        self.kept = takes_writes(conn).await;
        true
    }
}

/// The session, if its server answers and is not read-only.
async fn takes_writes(mut conn: Conn) -> Option<Conn> {
    conn.takes_writes().await.ok()?.then_some(conn)
}
