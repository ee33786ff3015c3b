//! Implements the subcommands of `weft verify` (`start`, `list`, `show`, `stop` and `dismiss`), which manage
//! table comparisons that run on a node.

use std::time::Duration;

use serde::Deserialize;
use tokio::time::sleep;
use weft_core::common::terminal_text::Lines;

use super::args::{CommonArgs, StartVerifyArgs, VerifyVerbArgs};
use super::client::AdminClient;
use super::out;
use super::text::{none, utc};
use crate::admin::verify::{DifferentKey, Dismissal, Dismissed, Run, RunState, RunTable, TableState};
use crate::error::Failure;
use crate::phrases::counted;
use crate::verify::Verdict;
use crate::verify::report::next_step;

const LOOK_EVERY: Duration = Duration::from_secs(1);

pub async fn run(verb: &VerifyVerbArgs) -> Result<u8, Failure> {
    match verb {
        VerifyVerbArgs::Start(args) => start(args).await,
        VerifyVerbArgs::List(common) => {
            let client = AdminClient::new(&common.admin)?;
            let runs: Vec<Run> = client.ask(client.get("/v1/verify")).await?;
            out::reply(&runs, common.json, |runs| render(runs))?;
            Ok(0)
        }
        VerifyVerbArgs::Show(args) => {
            show(&AdminClient::new(&args.common.admin)?, args.id, args.wait, &args.common).await
        }
        VerifyVerbArgs::Dismiss(args) => {
            let client = AdminClient::new(&args.common.admin)?;
            let marks = Dismissal { channel: args.channel.clone(), table: args.table.clone() };
            let dismissed: Dismissed = client.ask(client.post("/v1/unverified/dismiss").json(&marks)).await?;
            out::reply(&dismissed, args.common.json, |Dismissed { marks }| {
                Lines::of(format!(
                    "dismissed {} about unverified or differing tables of channel {}, without comparing them",
                    counted(*marks, "warning"),
                    args.channel
                ))
            })?;
            Ok(0)
        }
        VerifyVerbArgs::Stop(args) => {
            let client = AdminClient::new(&args.admin)?;
            let _: serde_json::Value = client.ask(client.delete(&format!("/v1/verify/{}", args.id))).await?;
            out::print(&Lines::of(format!("stop comparison {}: done", args.id)))?;
            Ok(0)
        }
    }
}

/// A node's response to starting a comparison or repair.
#[derive(Deserialize, serde::Serialize)]
pub(super) struct StartedRun {
    pub id: u64,
}

async fn start(args: &StartVerifyArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&args.common.admin)?;
    let wanted = serde_json::json!({ "channel": args.channel });
    let started = client.ask(client.post("/v1/verify").json(&wanted)).await;
    if args.wait {
        let StartedRun { id } = started.map_err(not_compared)?;
        return show(&client, id, true, &args.common).await;
    }
    let started: StartedRun = started?;
    out::reply(&started, args.common.json, |StartedRun { id }| {
        Lines::of(format!(
            "started comparison {id} of {}; to see the result, run weft verify show {id}",
            args.channel
        ))
    })?;
    Ok(0)
}

async fn show(client: &AdminClient, id: u64, wait: bool, common: &CommonArgs) -> Result<u8, Failure> {
    let run = loop {
        let run: Run = client.progress(&format!("/v1/verify/{id}")).await.map_err(not_compared)?;
        if !wait || run.state != RunState::Running {
            break run;
        }
        sleep(LOOK_EVERY).await;
    };
    out::reply(&run, common.json, render_one)?;
    let verdict = match run.state {
        RunState::Identical => Verdict::Identical,
        RunState::Different => Verdict::Different,
        RunState::Running | RunState::Incomplete | RunState::Stopped => Verdict::CouldNotCompare,
    };
    Ok(verdict.exit_status())
}

/// Turns a general failure into "could not compare", because its exit status 1 would mean that the tables
/// differ.
pub(super) fn not_compared(failure: Failure) -> Failure {
    match failure {
        Failure::Failed(reason) => Failure::NotCompared(reason),
        other => other,
    }
}

fn render(runs: &[Run]) -> Lines {
    if runs.is_empty() {
        return Lines::of(
            "this node has run no comparison since it started; to run one, use weft verify start",
        );
    }
    let row = |run: &Run| {
        let tables = run.pairs.iter().flat_map(|pair| &pair.tables);
        let (done, all) = tables
            .fold((0, 0), |(done, all), table| (done + u64::from(table.state == TableState::Done), all + 1));
        vec![
            run.id.to_string(),
            run.channel.clone(),
            state(run.state).to_owned(),
            utc(run.started_ms),
            run.ended_ms.map_or_else(none, utc),
            format!("{done} of {all}"),
        ]
    };
    let mut text = Lines::default();
    text.table(&["ID", "CHANNEL", "STATE", "STARTED (UTC)", "ENDED (UTC)", "TABLES"], runs.iter().map(row));
    text
}

fn state(state: RunState) -> &'static str {
    match state {
        RunState::Running => "running",
        RunState::Identical => "identical",
        RunState::Different => "different",
        RunState::Incomplete => "could not compare all",
        RunState::Stopped => "stopped",
    }
}

/// Formats one line for each table, the keys that differ, and any problems that prevented the comparison.
fn render_one(run: &Run) -> Lines {
    let mut text = Lines::of(format!("comparison {} of {}: {}", run.id, run.channel, state(run.state)));
    for pair in &run.pairs {
        let row = |one: &RunTable| {
            let state = match one.state {
                TableState::Waiting => "waiting",
                TableState::Running => "running",
                TableState::Done => "done",
            };
            vec![one.table.clone(), state.to_owned(), one.rows.to_string(), one.different.to_string()]
        };
        text.gap();
        text.add(format!("{} compared with {}", pair.left, pair.right));
        text.table(&["TABLE", "STATE", "ROWS", "DIFFERENT KEYS"], pair.tables.iter().map(row));
        for table in &pair.tables {
            // A table without a key differs as a whole, and its problem says so.
            let keys = table.keys.iter().filter(|one| !one.key.is_empty()).map(different);
            let lines = table.shape.iter().cloned().chain(keys).chain(table.problems.iter().cloned());
            lines.for_each(|line| text.add(format!("{}: {line}", table.table)));
        }
    }
    run.problem.iter().for_each(|problem| text.add(problem));
    if run.pairs.iter().flat_map(|pair| &pair.tables).any(|table| table.different > 0) {
        text.add(next_step(&run.channel));
    }
    text
}

fn different(one: &DifferentKey) -> String {
    let key: Vec<String> = one.key.iter().map(|(name, value)| format!("{name} = {value}")).collect();
    let how = match &one.missing_at {
        Some(instance) => format!("is missing at {instance}"),
        None => format!("differs in {}", one.columns.join(", ")),
    };
    format!("key ({}) {how}", key.join(", "))
}
