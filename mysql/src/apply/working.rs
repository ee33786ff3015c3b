//! Whether a server that does not answer still works for us.
//!
//! No time is long enough for a statement: thousands of tables, a slow disk, a rollback. So the server is asked, on a
//! connection of its own, what the session does. One that nobody can say anything good of for a while is lost: the peer
//! died or froze, or the line between was cut without a word.

use std::pin::pin;
use std::time::Duration;

use mysql_async::Row;
use tokio::time::{Instant, sleep_until, timeout};
use weft_actors::ports::TargetError;

use super::TargetOptions;
use super::errors::StepFailure;
use crate::ask::Ask;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};

/// Looks in the time within which a dead peer is to be noticed.
const LOOKS: u32 = 4;

/// Waits for the answer of the session with this connection id, for as long as the server works for it.
///
/// # Errors
/// That of the answer; `Lost` once nothing was seen of its work for the options' `silence_max`.
pub(super) async fn answered<T, E: From<StepFailure>>(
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

/// Does all the work of a session, for as long as it is [`answered`].
pub(super) async fn watched<T, F: Future<Output = Result<T, TargetError>>>(
    options: &TargetOptions,
    conn: Conn,
    work: impl FnOnce(Conn) -> F,
) -> Result<T, TargetError> {
    answered(options, u64::from(conn.id()), work(conn)).await
}

/// How long the session has waited for our next statement; zero while the server works for it. None: nobody can say.
async fn idle_for(options: &TargetOptions, id: u64) -> Option<Duration> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await.ok()?;
    let idle = look_at(&mut conn, id).await;
    // The answer is there; how the connection ends does not change it.
    let _ = conn.disconnect().await;
    idle
}

async fn look_at(conn: &mut Conn, id: u64) -> Option<Duration> {
    let sessions: Vec<Row> = conn.query("SHOW PROCESSLIST").await.ok()?;
    let own = sessions.iter().find(|row| row.get_opt("Id").and_then(Result::ok) == Some(id))?;
    let command: String = own.get_opt("Command")?.ok()?;
    match command.as_str() {
        "Sleep" => own.get_opt("Time")?.ok().map(Duration::from_secs),
        // It is being killed, and rolls back: nothing is to be had from it any more.
        "Killed" => None,
        _ => Some(Duration::ZERO),
    }
}
