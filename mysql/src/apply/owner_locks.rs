//! Owner locks, with which a new owner of a direction ends the sessions of the previous one.
//!
//! Each shard's session holds a user-level lock (`GET_LOCK`), so the next owner can find it, kill it and wait
//! until it is gone. The server releases such a lock only after rolling back the session's transaction. Once
//! the lock is free, so are the row locks, and nothing of the old session can still commit.

use std::time::Duration;

use tracing::{info, warn};
use weft_actors::ports::TargetError;
use weft_core::capture::mark::Epoch;

use super::watchdog::watched;
use super::{OurConnections, TargetOptions};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};
use crate::schema::owner_lock;

/// How long a killed session may take to roll back and go.
const GONE_TIMEOUT: Duration = Duration::from_secs(60);
/// The seconds between attempts to kill the lock's holder.
const ATTEMPT_S: u32 = 2;

/// Kills whoever holds the shard's lock and takes it. Returns once the old session is gone.
pub(super) async fn end_previous_owner(
    conn: &mut Conn,
    options: &TargetOptions,
    shard: u16,
) -> Result<(), TargetError> {
    let name = owner_lock(&options.marks(), &options.source, shard);
    let failed = |error| TargetError::from(options.failure(&error, "taking over the direction"));
    let began = std::time::Instant::now();
    loop {
        let holder: Option<Option<u64>> =
            conn.exec_first("SELECT IS_USED_LOCK(?)", (&name,)).await.map_err(failed)?;
        if let Some(id) = holder.flatten()
            && id != u64::from(conn.id())
        {
            info!(
                channel = options.channel,
                instance = options.target,
                shard,
                connection = id,
                "killing the connection that applied this shard before"
            );
            match conn.query_drop(format!("KILL CONNECTION {id}")).await {
                Ok(()) => {}
                // The session has already ended.
                Err(mysql_async::Error::Server(server)) if server.code == 1094 => {}
                // It has another account, because `apply` was just changed. Its node closes it, which frees the lock.
                Err(mysql_async::Error::Server(server)) if server.code == 1095 => {}
                Err(error) => return Err(failed(error)),
            }
        }
        let taken: Option<Option<u8>> =
            conn.exec_first("SELECT GET_LOCK(?, ?)", (&name, ATTEMPT_S)).await.map_err(failed)?;
        if taken.flatten() == Some(1) {
            return Ok(());
        }
        if began.elapsed() > GONE_TIMEOUT {
            warn!(
                channel = options.channel,
                instance = options.target,
                shard,
                "the connection that applied this shard before is still open"
            );
            return Err(TargetError::Unreachable(format!(
                "{}: the connection that applied shard {shard} before is still open after {} s; find it with \
                 SHOW PROCESSLIST on that server, and KILL it unless it is rolling back",
                options.place(),
                GONE_TIMEOUT.as_secs()
            )));
        }
    }
}

/// Takes the shard's lock for a session. The preceding recovery has freed it.
pub(super) async fn take(conn: &mut Conn, options: &TargetOptions, shard: u16) -> Result<(), TargetError> {
    const WAIT_S: u32 = 5;
    let name = owner_lock(&options.marks(), &options.source, shard);
    let failed = |error| TargetError::from(options.failure(&error, "taking the shard's lock"));
    let taken: Option<Option<u8>> =
        conn.exec_first("SELECT GET_LOCK(?, ?)", (&name, WAIT_S)).await.map_err(failed)?;
    if taken.flatten() == Some(1) {
        return Ok(());
    }
    Err(TargetError::Fenced(format!(
        "another node holds shard {shard} of channel {} at {}",
        options.channel,
        options.place()
    )))
}

/// Whether another owner's session holds the lock of any shard of the direction, under an epoch above
/// `raised`. Under our own epoch, a holder is a dead session of ours that the server has not noticed yet.
///
/// An owner holds no lock between its recovery and its first session, so the check is repeated for a few
/// seconds.
pub(super) async fn owned_by_other(
    options: &TargetOptions,
    ours: &OurConnections,
    raised: Epoch,
) -> Result<bool, TargetError> {
    const LOOKS: u32 = 10;
    const PAUSE: Duration = Duration::from_millis(300);
    let failed = |error| TargetError::from(options.failure(&error, "checking which node runs the direction"));
    let conn = connect(&options.endpoint, SessionRole::Control).await?;
    watched(options, conn, |mut conn| async move {
        let mut other = false;
        for look in 0..LOOKS {
            if look > 0 {
                tokio::time::sleep(PAUSE).await;
            }
            let marks: Vec<(u16, u64)> = conn
                .exec(
                    "SELECT shard, epoch FROM weft.mark WHERE channel = ? AND source = ?",
                    (options.marks(), &options.source),
                )
                .await
                .map_err(failed)?;
            if marks.iter().all(|(_, epoch)| *epoch <= raised.0) {
                break;
            }
            for (shard, _) in marks {
                let name = owner_lock(&options.marks(), &options.source, shard);
                let holder: Option<Option<u64>> =
                    conn.exec_first("SELECT IS_USED_LOCK(?)", (&name,)).await.map_err(failed)?;
                other |= holder.flatten().is_some_and(|id| !lock_ids(ours).contains(&id));
            }
            if other {
                break;
            }
        }
        // The result is complete, so an error in disconnecting does not matter.
        let _ = conn.disconnect().await;
        Ok(other)
    })
    .await
}

/// The ids of our connections.
pub(super) fn lock_ids(ours: &OurConnections) -> std::sync::MutexGuard<'_, std::collections::BTreeSet<u64>> {
    ours.lock().expect("nobody panics while holding the set of connection ids")
}
