//! Implements `weft repair`, which starts a repair on a node, follows its progress and prints the rows that
//! differed.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use weft_core::common::terminal_text::Lines;

use super::args::RepairArgs;
use super::client::AdminClient;
use super::comparisons::{StartedRun, not_compared};
use super::out;
use crate::error::Failure;
use crate::phrases::{counted, time_left};
use crate::repair::report::{OrderedKey, RepairKey, RepairOrder, RepairRun, RepairState, RepairTable};
use crate::verify::Verdict;

/// The polling interval grows between these limits, because a long repair has a large report.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(3);

pub async fn run(args: &RepairArgs) -> Result<u8, Failure> {
    let RepairArgs { channel, table, key, right, undo, apply, common } = args;
    let order = RepairOrder {
        channel: channel.clone(),
        table: table.clone(),
        keys: key.iter().cloned().map(OrderedKey::Text).collect(),
        right: right.clone(),
        undo: *undo,
        apply: *apply,
    };
    let client = AdminClient::new(&common.admin)?;
    let StartedRun { id } =
        client.ask(client.post("/v1/repairs").json(&order)).await.map_err(not_compared)?;
    let path = format!("/v1/repairs/{id}");
    let run = tokio::select! {
        run = watch(&client, &path) => run,
        // Ctrl-C also stops the repair on the node, because the operator wants no more rows changed.
        _ = tokio::signal::ctrl_c() => {
            client.send(client.delete(&path)).await.map_err(not_compared)?;
            client.ask(client.get(&path)).await
        }
    };
    let run = run.map_err(not_compared)?;
    out::reply(&run, common.json, render)?;
    let verdict = match run.state {
        RepairState::Identical => Verdict::Identical,
        RepairState::Different => Verdict::Different,
        RepairState::Running | RepairState::Incomplete | RepairState::Stopped => Verdict::CouldNotCompare,
    };
    Ok(verdict.exit_status())
}

/// Polls until the repair has ended, and shows a progress bar if standard error is a terminal.
async fn watch(client: &AdminClient, path: &str) -> Result<RepairRun, Failure> {
    let style =
        ProgressStyle::with_template("{bar:20} {percent:>3}% {wide_msg}").expect("a constant template");
    let bar = ProgressBar::new(1).with_style(style);
    loop {
        let run: RepairRun = client.progress(path).await?;
        if run.state != RepairState::Running {
            return Ok(run);
        }
        bar.set_length((run.rows() + run.rows_left()).max(1));
        bar.set_position(run.rows());
        if let Some(table) = run.tables.iter().find(|table| !table.done) {
            let pace = run
                .seconds_left
                .map(|left| format!("{} rows per second, {}; ", run.rows_per_second, time_left(left)));
            bar.set_message(
                Lines::of(pace.unwrap_or_default() + &counts(table)).as_str().trim_end().to_owned(),
            );
        }
        tokio::time::sleep((bar.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

fn counts(RepairTable { table, rows, different, repaired, .. }: &RepairTable) -> String {
    format!("{table}: {}, {different} different, {repaired} repaired", counted(*rows, "row"))
}

fn render(run: &RepairRun) -> Lines {
    let mut text = Lines::default();
    for table in &run.tables {
        table.keys.iter().for_each(|key| text.add(format!("{}: {}", table.table, line(key))));
        if table.different > table.keys.len() as u64 {
            text.add(counts(table));
        }
        table.problem.iter().for_each(|problem| text.add(format!("{}: {problem}", table.table)));
    }
    run.problem.iter().for_each(|problem| text.add(problem));
    let sum = |of: fn(&RepairTable) -> u64| run.tables.iter().map(of).sum::<u64>();
    let state = match run.state {
        RepairState::Identical => "identical",
        RepairState::Different => "different",
        RepairState::Incomplete => "could not compare all",
        RepairState::Running => "still running",
        RepairState::Stopped => "stopped",
    };
    let tables = counted(sum(|table| table.done.into()), "table");
    let keys = counted(sum(|table| table.different), "key");
    text.add(match (run.order.apply, run.state) {
        (true, _) => format!("{state}: {} of {keys} repaired in {tables}", sum(|table| table.repaired)),
        (false, RepairState::Different) => {
            format!("{state}: {keys} in {tables}; nothing was changed; add --apply to repair the rows")
        }
        (false, _) => format!("{state}: {tables}, {}", counted(sum(|table| table.rows), "row")),
    });
    text
}

fn line(one: &RepairKey) -> String {
    let listed =
        |words: &str, names: &[String]| (!names.is_empty()).then(|| format!("{words} {}", names.join(", ")));
    let how: Vec<String> = [listed("is missing at", &one.missing_at), listed("differs in", &one.columns)]
        .into_iter()
        .flatten()
        .collect();
    let how = if how.is_empty() {
        "is present at an instance that should not have it".to_owned()
    } else {
        how.join(" and ")
    };
    let deletes = one.right.as_ref().is_some_and(|right| one.missing_at.contains(right));
    let deed = format!(
        "; {}{} at",
        if one.repaired { "" } else { "to be " },
        if deletes { "deleted" } else { "written" }
    );
    format!("key ({}) {how}; {}{}", one.named(), one.why, listed(&deed, &one.wrong).unwrap_or_default())
}
