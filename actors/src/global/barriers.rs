//! Writes the rounds of barriers. A round starts only after the one before it has committed on every member.
//!
//! A new merger first writes its term into every row, after which no earlier merger can raise a round. It then completes
//! the highest round that it has found.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use weft_core::capture::pipeline::member::BarrierRound;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::feed::captured::member_since;
use weft_core::outputs::global::schema::MemberTables;

use super::copy::taken_over;
use super::member_frames::not_captured;
use super::ports::StoredBarrier;
use super::term::{MemberAdmission, RunningTerm};

/// The time from the start of one round to the next, while something waits for it.
const HURRIED_INTERVAL: Duration = Duration::from_millis(5);
const AGAIN_AFTER: Duration = Duration::from_millis(200);
const PRUNE_EVERY: Duration = Duration::from_secs(60);
/// The start times are kept for one round a second, and for at most this many. A lag beyond that shows too low.
const START_TIMES_MAX: usize = 100_000;

/// `joining` has the members that the log does not know yet, and `passed` is the highest round that it has passed.
pub(super) async fn run(
    running: &RunningTerm<'_>,
    joining: Vec<usize>,
    passed: BarrierRound,
) -> Result<Infallible, Reason> {
    let mut releases = running.released.subscribe();
    while releases.borrow_and_update().is_none() {
        releases.changed().await.expect("the term keeps the sender");
    }
    tokio::select! {
        ended = keep_writing(running, joining, passed) => ended,
        never = keep_pruning(running) => match never {},
    }
}

async fn keep_writing(
    running: &RunningTerm<'_>,
    mut joining: Vec<usize>,
    passed: BarrierRound,
) -> Result<Infallible, Reason> {
    let mut round = write_round(running, BarrierRound(0)).await?.max(passed);
    write_round(running, round).await?;
    let mut wanted = running.wanted_round.subscribe();
    loop {
        let before = join_all(joining.iter().map(|member| look_at(running, *member))).await;
        let started = Instant::now();
        round = round.next();
        note_start(running, round, started);
        write_round(running, round).await?;
        for (member, before) in joining.clone().into_iter().zip(before) {
            let Some((after, tables)) = before else { continue };
            if look_at(running, member).await.is_some_and(|(_, now)| now == tables) {
                let admission = MemberAdmission { round, after, tables };
                running.barriers.send_modify(|progress| drop(progress.admissions.insert(member, admission)));
                joining.retain(|other| *other != member);
            }
        }
        let hurried = async { wanted.wait_for(|wanted| *wanted > round).await.is_ok() };
        if timeout_at(started + running.duty.barrier_interval, hurried).await.is_ok() {
            sleep_until(started + HURRIED_INTERVAL).await;
        }
    }
}

fn note_start(running: &RunningTerm<'_>, round: BarrierRound, now: Instant) {
    running.barriers.send_modify(|progress| {
        progress.started = Some(round);
        let times = &mut progress.start_times;
        if times.back().is_none_or(|(_, last)| now - *last >= Duration::from_secs(1)) {
            times.push_back((round, now));
        }
        if times.len() > START_TIMES_MAX {
            times.pop_front();
        }
    });
}

fn note_trouble(running: &RunningTerm<'_>, member: usize, reason: Option<Reason>) {
    running.barriers.send_if_modified(|progress| {
        let since = progress.troubles.remove(&member).map_or_else(Instant::now, |(_, since)| since);
        progress.troubles.extend(reason.map(|reason| (member, (reason, since))));
        false
    });
}

/// The current end of a joining member's frames, and its tables. It is `None` if it cannot join yet.
async fn look_at(running: &RunningTerm<'_>, index: usize) -> Option<(Scn, MemberTables)> {
    let member = &running.duty.members[index];
    let buffer = &member.capture.buffer;
    let found = match member_since(&buffer.catalog(), running.instance) {
        Some(since) => {
            let after = since.max(buffer.newest().unwrap_or(since));
            member.server.tables().await.map(|tables| (after, tables)).map_err(|error| error.reason())
        }
        None => Err(not_captured(&member.capture)),
    };
    // The key differs from that of the member's barriers, which succeed in between.
    note_trouble(running, running.duty.members.len() + index, found.as_ref().err().cloned());
    found.ok()
}

/// Returns the highest round that a member has afterwards.
async fn write_round(running: &RunningTerm<'_>, round: BarrierRound) -> Result<BarrierRound, Reason> {
    let writes = (0..running.duty.members.len()).map(|member| write_barrier(running, member, round));
    Ok(try_join_all(writes).await?.into_iter().max().unwrap_or_default())
}

async fn write_barrier(
    running: &RunningTerm<'_>,
    index: usize,
    round: BarrierRound,
) -> Result<BarrierRound, Reason> {
    let (member, term) = (&running.duty.members[index], running.term);
    loop {
        let reason = match member.server.raise(StoredBarrier { round, term }).await {
            Ok(stored) if stored.term > term => return Err(taken_over(stored.term)),
            Ok(stored) if stored.term == term && stored.round >= round => {
                note_trouble(running, index, None);
                return Ok(stored.round);
            }
            Ok(_) => {
                StopCode::ReadOnly.because(format!("the server of {} is read-only", member.capture.instance))
            }
            Err(error) => error.reason(),
        };
        note_trouble(running, index, Some(reason));
        sleep(AGAIN_AFTER).await;
    }
}

async fn keep_pruning(running: &RunningTerm<'_>) -> Infallible {
    loop {
        sleep(PRUNE_EVERY).await;
        for member in &running.duty.members {
            if let Err(error) = member.server.prune().await {
                tracing::debug!(instance = member.capture.instance, %error, "weft.omit could not be pruned");
            }
        }
    }
}
