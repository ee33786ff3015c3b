//! A watchdog that distinguishes a slow statement from a lost session.
//!
//! No fixed timeout suits all statements, because thousands of tables, a slow disk or a rollback can take any
//! time. So a separate connection checks the session in the process list. A session that shows no activity
//! for a while is considered lost: the server died or froze, or the network failed silently.

use std::pin::pin;
use std::time::Duration;

use mysql_async::Row;
use tokio::time::{Instant, sleep_until, timeout};
use weft_actors::ports::TargetError;

use super::TargetOptions;
use super::errors::StepFailure;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};

/// The number of checks within `silence_max`.
const LOOKS: u32 = 4;

/// Waits for the result of the session with this connection id, for as long as the server is working on it.
///
/// # Errors
/// The session's own error, or `Lost` once it has shown no activity for `silence_max`.
pub(super) async fn while_active<T, E: From<StepFailure>>(
    options: &TargetOptions,
    id: u64,
    answer: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let silence_max = options.silence_max;
    let every = silence_max / LOOKS;
    let mut answer = pin!(answer);
    let mut worked_at = Instant::now();
    loop {
        let looks = async {
            tokio::time::sleep(every).await;
            let asked_at = Instant::now();
            let idle = timeout(every, idle_for(options, id)).await.ok().flatten()?;
            asked_at.checked_sub(idle)
        };
        tokio::select! {
            biased;
            answer = &mut answer => return answer,
            () = sleep_until(worked_at + silence_max) => {
                let (place, seconds) = (options.place(), silence_max.as_secs());
                let lost = format!("{place} did not respond within {seconds} s, and does not appear to be running the \
                     statement");
                return Err(StepFailure::Lost(lost).into());
            }
            seen = looks => worked_at = seen.map_or(worked_at, |seen| seen.max(worked_at)),
        }
    }
}

/// Runs `work` on the session, under the watchdog of [`while_active`].
pub(super) async fn watched<T, F: Future<Output = Result<T, TargetError>>>(
    options: &TargetOptions,
    conn: Conn,
    work: impl FnOnce(Conn) -> F,
) -> Result<T, TargetError> {
    while_active(options, u64::from(conn.id()), work(conn)).await
}

/// Returns how long the session has been idle, which is zero while it runs a statement. Returns `None` if
/// that cannot be determined.
async fn idle_for(options: &TargetOptions, id: u64) -> Option<Duration> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await.ok()?;
    let idle = look_at(&mut conn, id).await;
    // The result is complete, so an error in disconnecting does not matter.
    let _ = conn.disconnect().await;
    idle
}

async fn look_at(conn: &mut Conn, id: u64) -> Option<Duration> {
    let sessions: Vec<Row> = conn.query("SHOW PROCESSLIST").await.ok()?;
    let own = sessions.iter().find(|row| row.get_opt("Id").and_then(Result::ok) == Some(id))?;
    let command: String = own.get_opt("Command")?.ok()?;
    match command.as_str() {
        "Sleep" => own.get_opt("Time")?.ok().map(Duration::from_secs),
        // The session is being killed and rolled back, so it will return no result.
        "Killed" => None,
        _ => Some(Duration::ZERO),
    }
}
