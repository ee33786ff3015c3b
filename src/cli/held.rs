//! `weft held`: shows the tables that wait, and has them go on.

use std::time::Duration;

use weft_core::hold::waiting::WayOut;
use weft_core::lines::Lines;

use super::args::{HeldArgs, HeldVerbArgs, WayOutArgs};
use super::client::AdminClient;
use super::out;
use super::text::{coded, utc};
use crate::admin::HeldTables;
use crate::error::Failure;
use crate::words::counted;

/// A command may go from node to node, and a slow database takes its time to record it.
const COMMAND_MAX: Duration = Duration::from_secs(30);

pub async fn run(args: &HeldArgs) -> Result<u8, Failure> {
    match &args.verb {
        HeldVerbArgs::List(look) => {
            let client = AdminClient::new(&look.admin)?;
            let all: Vec<HeldTables> = client.ask(client.get("/v1/held")).await?;
            out::answer(&all, look.json, |all| render(all)).map(|()| 0)
        }
        HeldVerbArgs::Pass(args) => take(WayOut::Pass, args).await,
        HeldVerbArgs::Skip(args) => take(WayOut::Skip, args).await,
    }
}

async fn take(way: WayOut, WayOutArgs { number, look }: &WayOutArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&look.admin)?;
    let request = client.post(&format!("/v1/held/{number}/{}", way.as_str()));
    let one: HeldTables = client.ask(request.timeout(COMMAND_MAX)).await?;
    out::answer(&one, look.json, |HeldTables { held, .. }| {
        let outcome = if way == WayOut::Pass { &held.pass } else { &held.skip };
        Lines::of(format!("{} {number}: {}", way.as_str(), outcome.as_deref().unwrap_or_default()))
    })?;
    Ok(0)
}

fn render(all: &[HeldTables]) -> Lines {
    let mut text = if all.is_empty() { Lines::of("nothing is held") } else { Lines::default() };
    for (at, HeldTables { channel, from, to, held }) in all.iter().enumerate() {
        if at > 0 {
            text.gap();
        }
        let number = held.number.map_or_else(|| "-".to_owned(), |number| number.to_string());
        let (tables, since) = (held.tables.join(", "), utc(held.since_ms));
        text.add(format!("{number}  {tables}: {channel} from {from} to {to}, since {since} UTC"));
        let statement =
            held.statement.as_ref().map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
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
    }
    text
}
