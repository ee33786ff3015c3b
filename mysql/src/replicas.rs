//! Measures how far the native replicas of an instance are behind its primary, and finds one that is up to
//! date.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use tokio::sync::Mutex;
use tokio::time::Instant;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::time::Micros;
use weft_core::transport::channel::throttle::PrimaryTrail;

use crate::checked_query::CheckedQuery;
use crate::connect::{Endpoint, SessionRole, connect};
use crate::identify::gtids;
use crate::reusable_session::ReusableSession;
use crate::servers::Servers;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects on first use.
pub(crate) struct ReplicaWatch {
    servers: Arc<Servers>,
    /// One session for each server.
    sessions: Vec<ReusableSession>,
    began: Instant,
    trail: Mutex<PrimaryTrail>,
}

impl ReplicaWatch {
    pub fn new(instance: &str, servers: Arc<Servers>) -> ReplicaWatch {
        let session = |one: &Endpoint| {
            ReusableSession::new(Arc::new(Servers::new(instance, vec![one.clone()])), REPLY_TIMEOUT)
        };
        let sessions = servers.endpoints().iter().map(session).collect();
        ReplicaWatch { servers, sessions, began: Instant::now(), trail: Mutex::default() }
    }

    /// Returns the address of a replica that lacks what the primary had `lag_max` ago. Unreachable servers
    /// are ignored, because a dead primary stays in the list.
    pub async fn lagging(&self, lag_max: Duration) -> Option<String> {
        let primary = self.servers.primary().endpoint;
        let primary = self
            .sessions
            .iter()
            .position(|session| session.endpoint() == primary)
            .filter(|_| self.sessions.len() > 1)?;
        let now = self.began.elapsed();
        let mut all = join_all(self.sessions.iter().map(committed)).await;
        let mut trail = self.trail.lock().await;
        let due = trail.note(now, all[primary].take()?, lag_max)?;
        let behind = all.iter().position(|has| has.as_ref().is_some_and(|has| !has.contains(due)))?;
        Some(self.sessions[behind].endpoint().address())
    }
}

async fn committed(session: &ReusableSession) -> Option<GtidPosition> {
    let asked = session.run("reading a replica's GTID position", |conn| gtids(conn).boxed());
    asked.await.ok()?.parse().ok()
}

/// Returns a native replica that has a recent heartbeat of the instance, if there is one.
pub async fn up_to_date(instance: &str, servers: &Servers, now: Micros) -> Option<Endpoint> {
    const BEHIND_MAX_US: u64 = 10_000_000;
    let primary = servers.primary().endpoint;
    for replica in servers.endpoints().iter().filter(|one| **one != primary) {
        let asked = async {
            let mut conn = connect(replica, SessionRole::Control).await.ok()?;
            let written =
                conn.exec_first("SELECT written FROM weft.heartbeat WHERE instance = ?", (instance,));
            written.await.ok()?.map(Micros)
        };
        let written = tokio::time::timeout(REPLY_TIMEOUT, asked).await.ok().flatten();
        if written.is_some_and(|written| now.since(written) < BEHIND_MAX_US) {
            return Some(replica.clone());
        }
    }
    None
}
