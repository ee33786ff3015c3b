//! Implements `weft switchover`, which asks the nodes to move all writes to another site and waits for the
//! result.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::cluster::switchover::record::SwitchoverPhase;
use weft_core::common::terminal_text::Lines;

use super::args::SwitchoverArgs;
use super::client::AdminClient;
use super::text::utc;
use super::{check_instance, check_name, out};
use crate::admin::switchovers::{StartSwitchover, SwitchoverView, UnprovenView, WritesView};
use crate::config::Span;
use crate::error::Failure;

/// The checks list all tables of both instances.
const START_WITHIN: Duration = Duration::from_secs(90);
const ASK_EVERY: Duration = Duration::from_millis(100);
/// Long enough for another node to take over, or for this one to be restarted.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// After the deadline, only a site that is down keeps a switchover from finishing.
const OVERDUE_MAX: Duration = Duration::from_secs(30);

pub async fn run(args: &SwitchoverArgs) -> Result<u8, Failure> {
    let SwitchoverArgs { channel, from, to, common, .. } = args;
    check_name("channel", channel).and(check_instance(from)).and(check_instance(to))?;
    let client = AdminClient::new(&common.admin)?;
    if args.release {
        let view: WritesView = client.ask(client.post(&format!("{}/release", path(from)))).await?;
        let text = format!(
            "Weft no longer writes to {from}, which stays read-only. It is fenced again as soon as its primary is \
             writable."
        );
        return out::reply(&view, common.json, |_| Lines::of(text)).map(|()| 0);
    }
    let (started, wanted) = match args.abort {
        true => (abort(&client, from, to).await?, SwitchoverPhase::Aborted),
        false => (start(&client, args).await?, SwitchoverPhase::Done),
    };
    if args.dry_run {
        return out::reply(&started, common.json, preview).map(|()| 0);
    }
    if started.phase == SwitchoverPhase::Done {
        let text = format!("Nothing to do: {from} is already fenced, and {to} accepts writes.");
        return out::reply(&started, common.json, |_| Lines::of(text)).map(|()| 0);
    }
    let ended = follow(&client, started).await?;
    out::reply(&ended, common.json, render)?;
    Ok(u8::from(ended.phase != wanted))
}

fn path(instance: &str) -> String {
    format!("/v1/instances/{instance}/switchover")
}

async fn start(client: &AdminClient, args: &SwitchoverArgs) -> Result<SwitchoverView, Failure> {
    let wanted = StartSwitchover {
        channel: args.channel.clone(),
        from: args.from.clone(),
        to: args.to.clone(),
        force: args.force,
        whole_server: args.whole_server,
        dry_run: args.dry_run,
        timeout: args.timeout.map(|timeout| Span(timeout).to_string()),
    };
    client.ask(client.post("/v1/switchovers").timeout(START_WITHIN).json(&wanted)).await
}

async fn abort(client: &AdminClient, from: &str, to: &str) -> Result<SwitchoverView, Failure> {
    let none = || Failure::Failed(format!("no switchover from {from} to {to} is running; check weft status"));
    let now: WritesView = client.ask(client.get(&path(to))).await?;
    now.switchover.filter(|running| running.from == from).ok_or_else(none)?;
    let aborted: WritesView = client.ask(client.post(&format!("{}/abort", path(to)))).await?;
    aborted.switchover.ok_or_else(none)
}

/// Waits until the switchover has finished, and says on standard error what it is waiting for.
async fn follow(client: &AdminClient, mut known: SwitchoverView) -> Result<SwitchoverView, Failure> {
    let allowed = Duration::from_millis(known.deadline_ms.saturating_sub(known.started_ms)) + OVERDUE_MAX;
    let (began, mut heard, mut told) = (Instant::now(), Instant::now(), None);
    let unfinished = |why: String| {
        Failure::Failed(format!(
            "the switchover has not finished: {why}; it resumes by itself, so run this command again to follow it"
        ))
    };
    while !known.phase.is_finished() {
        sleep(ASK_EVERY).await;
        let asked = client.ask::<WritesView>(client.get(&path(&known.to))).await;
        let WritesView { switchover, waits_for, .. } = match asked {
            Ok(view) => view,
            Err(failure) if heard.elapsed() > SILENCE_MAX => return Err(unfinished(failure.to_string())),
            Err(_) => continue,
        };
        heard = Instant::now();
        known = switchover.filter(|now| now.id == known.id).ok_or_else(|| {
            Failure::Failed(format!(
                "another switchover to {} has replaced this one; check weft status",
                known.to
            ))
        })?;
        if let Some(why) = waits_for.as_ref().filter(|_| waits_for != told) {
            out::to_stderr(Lines::of(format!("{}: {why}", known.phase.as_str())).as_str());
        }
        told = waits_for;
        if began.elapsed() > allowed && !known.phase.is_finished() {
            return Err(unfinished(
                told.unwrap_or_else(|| format!("it is in the phase {}", known.phase.as_str())),
            ));
        }
    }
    Ok(known)
}

fn preview(planned: &SwitchoverView) -> Lines {
    let SwitchoverView { from, to, .. } = planned;
    let mut text =
        Lines::of(format!("The checks of the switchover from {from} to {to} passed. Nothing was changed."));
    planned.at_risk.iter().for_each(|source| text.add(risk(source, to)));
    text
}

fn render(ended: &SwitchoverView) -> Lines {
    let SwitchoverView { from, to, .. } = ended;
    let closed = ended.writes_closed_ms.map(|ms| format!("Writes were closed for {ms} ms."));
    let mut text = Lines::default();
    if ended.phase == SwitchoverPhase::Aborted {
        let why = ended.problem.as_deref().unwrap_or_default();
        text.add(format!("The switchover from {from} to {to} was aborted: {why}."));
        text.add(closed.unwrap_or_else(|| "Writes were not closed.".to_owned()));
        return text;
    }
    text.add(match ended.at_risk.is_empty() {
        true => format!("{to} has everything that {from} committed, and accepts writes."),
        false => format!("{to} accepts writes, but there is no proof that it has everything."),
    });
    ended.at_risk.iter().for_each(|source| text.add(risk(source, to)));
    if ended.old_site_fenced {
        text.add(format!("{from} is read-only for applications, and keeps receiving changes."));
        closed.into_iter().for_each(|closed| text.add(closed));
    } else {
        text.add(format!("{from} is not fenced, and may accept writes until Weft reaches it and fences it."));
    }
    text
}

fn risk(UnprovenView { instance, channel, scn, time_ms }: &UnprovenView, to: &str) -> String {
    let after = match (time_ms, scn) {
        (Some(time_ms), Some(scn)) => format!("after {} UTC (SCN {scn})", utc(*time_ms)),
        (Some(time_ms), None) => format!("after {} UTC", utc(*time_ms)),
        (None, Some(scn)) => format!("after SCN {scn}"),
        (None, None) => "last".to_owned(),
    };
    format!("At risk: {to} may lack what {instance} committed {after} in channel {channel}.")
}
