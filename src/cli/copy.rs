//! Implements `weft copy`, which starts, lists and stops copies of existing rows, and approves their deletes.

use std::io::IsTerminal;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use weft_actors::copier::report::{
    CopiedTable, CopyApproval, CopyChoice, CopyOrder, CopyState, DirectionCopy, PlannedTable,
};
use weft_core::common::terminal_text::Lines;

use super::args::{CopyArgs, CopyVerbArgs, StartCopyArgs};
use super::client::AdminClient;
use super::out;
use crate::error::Failure;
use crate::phrases::counted;

/// Planning inspects every table at both instances.
const PLANNED_WITHIN: Duration = Duration::from_secs(300);
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub async fn run(args: &CopyArgs) -> Result<u8, Failure> {
    match &args.verb {
        CopyVerbArgs::Start(args) => start(args).await,
        CopyVerbArgs::List(args) => {
            let chosen =
                |copy: &DirectionCopy| args.channel.as_ref().is_none_or(|channel| *channel == copy.channel);
            let copies = watch(&AdminClient::new(&args.common.admin)?, chosen, args.wait).await?;
            out::reply(&copies, args.common.json, |copies| render(copies))?;
            let is_unknown = |copy: &DirectionCopy| copy.tables.is_empty() && !copy.ended;
            let is_bad = |copy: &DirectionCopy| {
                is_unknown(copy) || copy.tables.iter().any(CopiedTable::needs_operator)
            };
            Ok(copies.iter().any(is_bad).into())
        }
        CopyVerbArgs::Stop(args) => {
            let client = AdminClient::new(&args.admin)?;
            let choice = CopyChoice {
                channel: Some(args.channel.clone()),
                to: args.to.clone(),
                table: args.table.clone(),
            };
            client.ask::<serde_json::Value>(client.delete("/v1/copies").query(&choice)).await?;
            out::print(&Lines::of(
                "stopped; the tables may differ until you finish the copy with weft copy start",
            ))
            .map(|()| 0)
        }
        CopyVerbArgs::Approve(args) => {
            let client = AdminClient::new(&args.admin)?;
            let approval = CopyApproval {
                channel: args.channel.clone(),
                to: args.to.clone(),
                table: args.table.clone(),
            };
            client.ask::<serde_json::Value>(client.post("/v1/copies/approve").json(&approval)).await?;
            out::print(&Lines::of("approved; weft copy list shows the progress")).map(|()| 0)
        }
    }
}

async fn start(args: &StartCopyArgs) -> Result<u8, Failure> {
    let StartCopyArgs { channel, to, table, right, anew, dry_run, wait, common } = args;
    let (tables, right) = (table.clone(), right.clone());
    let order =
        CopyOrder { channel: channel.clone(), to: to.clone(), tables, right, anew: *anew, dry_run: *dry_run };
    let client = AdminClient::new(&common.admin)?;
    let planned: Vec<PlannedTable> =
        client.ask(client.post("/v1/copies").json(&order).timeout(PLANNED_WITHIN)).await?;
    out::reply(&planned, common.json, |planned| render_plan(planned, *dry_run))?;
    if *dry_run || !(*wait || std::io::stdout().is_terminal()) {
        return Ok(planned.iter().any(|table| table.refused.is_some()).into());
    }
    let copies = watch(&client, |copy| copy.channel == *channel && copy.to == *to, true).await?;
    let is_planned = |name: &String| planned.iter().any(|ours| ours.table == *name);
    let tables = copies.iter().flat_map(|copy| &copy.tables);
    let mut ours = tables.filter(|one| is_planned(&one.table) || one.renamed_from.iter().any(is_planned));
    if !common.json {
        ours.clone().try_for_each(|table| out::print(&Lines::of(line(table))))?;
    }
    Ok(ours.any(|table| table.state != CopyState::Done).into())
}

/// Fetches the chosen copies. With `waits`, it polls until all have ended or need an operator, and shows a
/// progress bar if standard error is a terminal.
async fn watch(
    client: &AdminClient,
    chosen: impl Fn(&DirectionCopy) -> bool,
    waits: bool,
) -> Result<Vec<DirectionCopy>, Failure> {
    let style = ProgressStyle::with_template("{bar:20} {percent:>3}% {msg}").expect("a constant template");
    let bar = ProgressBar::new(1).with_style(style);
    loop {
        let mut copies: Vec<DirectionCopy> = client.progress("/v1/copies").await?;
        copies.retain(&chosen);
        let Some(open) = copies.iter().find(|copy| waits && !copy.is_at_rest()) else { return Ok(copies) };
        bar.set_length((open.rows + open.rows_left).max(1));
        bar.set_position(open.rows);
        bar.set_message(Lines::of(open.line()).as_str().trim_end().to_owned());
        tokio::time::sleep((bar.elapsed() / 20).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

fn render_plan(planned: &[PlannedTable], dry_run: bool) -> Lines {
    let mut text = Lines::default();
    planned.iter().for_each(|table| text.add(table));
    let tables = counted(planned.len(), "table");
    text.add(if dry_run {
        format!("{tables}; nothing was changed, because this is a dry run")
    } else {
        format!("{tables}; weft copy list shows the progress")
    });
    text
}

fn render(copies: &[DirectionCopy]) -> Lines {
    let mut text = if copies.is_empty() { Lines::of("no copies") } else { Lines::default() };
    for copy in copies {
        let summary = copy.line();
        text.add(format!("{} from {} to {}: {summary}", copy.channel, copy.from, copy.to));
        // The summary has room for one problem only, and prefers that of a table.
        if let Some(problem) = copy.problem.as_ref().filter(|problem| !summary.contains(problem.as_str())) {
            text.add(format!("  {problem}"));
        }
        copy.tables.iter().for_each(|table| text.add(format!("  {}", line(table))));
    }
    text
}

fn line(table: &CopiedTable) -> String {
    let counts = [
        (table.rows_copied, "copied"),
        (table.rows_compared, "compared"),
        (table.rows_repaired, "repaired"),
        (table.rows_left, "left"),
    ];
    let counts =
        counts.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}"));
    let problem = table.problem.iter().map(|problem| format!("; {problem}"));
    let renamed = table.renamed_from.as_ref().map(|old| format!(" (renamed from {old})")).unwrap_or_default();
    format!("{}{renamed}: {}{}", table.table, table.state.as_str(), counts.chain(problem).collect::<String>())
}
