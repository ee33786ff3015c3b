//! Implements `weft held`, which lists held tables, and runs or skips the changes that hold them.

use std::time::Duration;

use weft_actors::status::StatusReport;
use weft_core::apply::hold::release::WayOut;
use weft_core::common::terminal_text::Lines;

use super::args::{CommonArgs, HeldArgs, HeldVerbArgs, ListHeldArgs, PassHeldArgs, SkipHeldArgs};
use super::client::AdminClient;
use super::out;
use super::text::{coded, on_one_line, utc};
use crate::admin::held::{HeldSelection, HeldTables, PassedChanges};
use crate::error::Failure;
use crate::phrases::counted;

/// A command may be forwarded between nodes, and a slow database may take long to record it.
const COMMAND_MAX: Duration = Duration::from_secs(30);
/// Each statement that is passed takes a transaction at its target.
const PASS_ALL_MAX: Duration = Duration::from_secs(300);
/// The most tables that are named in the first line of a group.
const NAMED_MAX: usize = 3;

pub async fn run(args: &HeldArgs) -> Result<u8, Failure> {
    match &args.verb {
        HeldVerbArgs::List(ListHeldArgs { check, common }) => {
            let client = AdminClient::new(&common.admin)?;
            // The status is read first, so that every direction that it knows is also in the list.
            let status: Option<StatusReport> =
                if *check { Some(client.ask(client.get("/v1/status")).await?) } else { None };
            let all: Vec<HeldTables> = client.ask(client.get("/v1/held")).await?;
            if let Some(why) = status.filter(|_| all.is_empty()).as_ref().and_then(why_unknown) {
                return Err(Failure::Failed(format!(
                    "cannot find out whether anything is held, because {why}; see weft status"
                )));
            }
            out::reply(&all, common.json, |all| render(all))?;
            Ok(u8::from(*check && !all.is_empty()))
        }
        HeldVerbArgs::Pass(PassHeldArgs { number, all, common }) => match number.filter(|_| !all) {
            Some(number) => take(WayOut::Pass, number, common).await,
            None => pass_all(common).await,
        },
        HeldVerbArgs::Skip(SkipHeldArgs { number, common }) => take(WayOut::Skip, *number, common).await,
    }
}

/// Why an empty list does not prove that nothing is held, as a clause that follows "because".
fn why_unknown(status: &StatusReport) -> Option<String> {
    let is_heard = |site: &str| status.nodes.iter().any(|node| node.alive && node.site == site);
    if let Some(node) = status.nodes.iter().find(|node| !is_heard(&node.site)) {
        return Some(format!("no node of site {} is reachable", node.site));
    }
    // A direction reads its held tables from the target together with its position.
    let unknown =
        status.channels.iter().find(|one| one.last_heard_ms.is_some() || one.watermark.is_none())?;
    Some(format!("the current state of channel {} to {} is not known", unknown.name, unknown.to))
}

/// Lists the held changes and passes exactly those, so that nothing runs that the operator was not shown.
async fn pass_all(common: &CommonArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&common.admin)?;
    let all: Vec<HeldTables> = client.ask(client.get("/v1/held")).await?;
    if !common.json {
        out::print(&render(&all))?;
    }
    let selection = HeldSelection::of(&all);
    let mut result = PassedChanges::default();
    if selection != HeldSelection::default() {
        result = client.ask(client.post("/v1/held/pass").json(&selection).timeout(PASS_ALL_MAX)).await?;
    }
    for HeldTables { held, problem, .. } in &all {
        let number = held.number.filter(|_| held.pass.is_none());
        result
            .problems
            .extend(number.map(|number| format!("held change {number} cannot be passed: {}", held.why)));
        let unreported = problem.clone().filter(|problem| !result.problems.contains(problem));
        result.problems.extend(unreported);
    }
    out::reply(&serde_json::json!({ "listed": all, "result": result }), common.json, |_| {
        let mut text = Lines::default();
        if !all.is_empty() {
            text.add("");
            text.add(format!("passed {}; follow them with weft held list", counted(result.passed, "change")));
        }
        result.problems.iter().for_each(|problem| text.add(problem));
        text
    })?;
    Ok(u8::from(!result.problems.is_empty()))
}

async fn take(way: WayOut, number: u32, common: &CommonArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&common.admin)?;
    let request = client.post(&format!("/v1/held/{number}/{}", way.as_str()));
    let one: HeldTables = client.ask(request.timeout(COMMAND_MAX)).await?;
    out::reply(&one, common.json, |HeldTables { held, .. }| {
        let (done, outcome) = match way {
            WayOut::Pass => ("passed", &held.pass),
            WayOut::Skip => ("skipped", &held.skip),
        };
        Lines::of(format!("{done} change {number}, which {}", outcome.as_deref().unwrap_or_default()))
    })?;
    Ok(0)
}

fn render(all: &[HeldTables]) -> Lines {
    let mut text = if all.is_empty() { Lines::of("nothing is held") } else { Lines::default() };
    for (at, one) in all.iter().enumerate() {
        let HeldTables { channel, from, to, held, .. } = one;
        if at > 0 {
            text.gap();
        }
        let number = held.number.map_or_else(|| "-".to_owned(), |number| number.to_string());
        let (tables, since) = (first_names(&held.tables), utc(held.since_ms));
        text.add(format!("{number}  {tables}: {channel} from {from} to {to}, since {since} UTC"));
        let statement = held.statement.as_deref().map(on_one_line);
        let way = |way: &str, outcome: &Option<String>| {
            Some(format!("weft held {way} {number}: {}", outcome.as_ref()?))
        };
        let lines = [
            statement,
            held.rows.map(|rows| format!("would delete {} at {to}", counted(rows, "row"))),
            Some(format!("reason: {}", coded(held.code, &held.why))),
            way("pass", &held.pass),
            way("skip", &held.skip),
        ];
        lines.into_iter().flatten().for_each(|line| text.add(format!("  {line}")));
        add_details(&mut text, one);
    }
    text
}

fn first_names(tables: &[String]) -> String {
    match tables.split_at_checked(NAMED_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => tables.join(", "),
    }
}

fn add_details(text: &mut Lines, HeldTables { to, held, sizes, waiting, problem, .. }: &HeldTables) {
    text.add(format!("  tables at {to}:"));
    for table in &held.tables {
        match sizes.iter().find(|size| size.table == *table) {
            Some(size) => text.add(format!("    {table} (about {})", counted(size.rows, "row"))),
            None => text.add(format!("    {table}")),
        }
    }
    // A statement without a number is both shown above and listed as waiting.
    let later: Vec<_> = waiting
        .iter()
        .filter(|one| held.statement.is_none() || held.scn.as_ref() != Some(&one.scn))
        .collect();
    if !later.is_empty() {
        text.add("  waiting statements:");
    }
    later.iter().for_each(|one| text.add(format!("    {}", on_one_line(&one.statement))));
    problem.iter().for_each(|problem| text.add(format!("  {problem}")));
}
