//! Implements `weft home`, which shows home maps, moves buckets to another site, and lists writes that were
//! made at the wrong site.

use std::time::Duration;

use weft_core::cluster::home::BucketSet;
use weft_core::common::terminal_text::Lines;

use super::args::{HomeArgs, HomeVerbArgs, MisroutedArgs, MoveHomeArgs, ShowHomeArgs};
use super::client::AdminClient;
use super::text::none;
use super::{check_name, out};
use crate::admin::homes::{HomeMap, KeyHome, MisroutedList, MoveBody, MoveResult};
use crate::config::Span;
use crate::error::Failure;

/// The node may wait this long for other sites, apart from a move's own timeout.
const ASKING_MAX: Duration = Duration::from_secs(60);

pub async fn run(args: &HomeArgs) -> Result<u8, Failure> {
    match &args.verb {
        HomeVerbArgs::Show(args) => show(args).await.map(|()| 0),
        HomeVerbArgs::Move(args) => move_buckets(args).await,
        HomeVerbArgs::Misrouted(args) => misrouted(args).await,
    }
}

async fn show(args: &ShowHomeArgs) -> Result<(), Failure> {
    args.map.iter().try_for_each(|name| check_name("map", name))?;
    let (client, json) = (AdminClient::new(&args.common.admin)?, args.common.json);
    match (&args.map, &args.key) {
        (None, _) => {
            let maps: Vec<HomeMap> = client.ask(client.get("/v1/homes")).await?;
            out::reply(&maps, json, |maps| render_maps(maps))
        }
        (Some(name), None) => {
            let map: HomeMap = client.ask(client.get(&format!("/v1/homes/{name}"))).await?;
            out::reply(&map, json, |map| render_maps(std::slice::from_ref(map)))
        }
        (Some(name), Some(key)) => {
            let key: String = form_urlencoded::byte_serialize(key.as_bytes()).collect();
            let found: KeyHome =
                client.ask(client.get(&format!("/v1/homes/{name}/lookup?key={key}"))).await?;
            out::reply(&found, json, |KeyHome { key, bucket, home, state, .. }| {
                Lines::of(format!("key {key}: bucket {bucket}, home {home}, {}", state.as_str()))
            })
        }
    }
}

fn render_maps(maps: &[HomeMap]) -> Lines {
    if maps.is_empty() {
        return Lines::of("This site has no home map.");
    }
    let mut lines = Lines::default();
    for HomeMap { name, site, version, by, buckets, ranges, .. } in maps {
        lines.gap();
        lines.add(format!("{name}: {buckets} buckets by {by}, version {version} at site {site}"));
        let rows = ranges.iter().map(|range| {
            let buckets: BucketSet = (range.first..=range.last).collect();
            vec![buckets.to_string(), range.home.clone(), range.state.as_str().to_owned()]
        });
        lines.table(&["BUCKETS", "HOME", "STATE"], rows);
    }
    lines
}

async fn move_buckets(args: &MoveHomeArgs) -> Result<u8, Failure> {
    check_name("map", &args.map)?;
    let buckets =
        args.buckets.parse::<BucketSet>().map_err(|error| Failure::Usage(format!("--buckets: {error}")))?;
    let body = MoveBody {
        buckets: buckets.to_string(),
        to: args.to.clone(),
        without: args.without.clone(),
        timeout: Some(Span(args.timeout).to_string()),
    };
    let client = AdminClient::new(&args.common.admin)?;
    let request = client.post(&format!("/v1/homes/{}/moves", args.map)).json(&body);
    let result: MoveResult = client.ask(request.timeout(args.timeout.saturating_add(ASKING_MAX))).await?;
    out::reply(&result, args.common.json, |result| render_move(&body, result))?;
    Ok(u8::from(!result.finished))
}

fn render_move(MoveBody { buckets, to, .. }: &MoveBody, result: &MoveResult) -> Lines {
    let (subject, their) = if buckets.contains(['-', ',']) {
        (format!("Buckets {buckets} are"), "their")
    } else {
        (format!("Bucket {buckets} is"), "its")
    };
    let mut lines = Lines::of(match &result.waits_for {
        Some(what) => format!("{subject} still moving to {to}, because {what}."),
        None if result.proven => format!("{subject} open at {to}, which has all {their} earlier writes."),
        None => format!("{subject} open at {to}. The move was forced."),
    });
    for risk in &result.at_risk {
        let after = risk.scn.as_ref().map(|scn| format!(" after SCN {scn}")).unwrap_or_default();
        let time = risk.committed.as_ref().map(|time| format!(" ({time} UTC)")).unwrap_or_default();
        lines.add(format!("At risk: {to} may lack what was written at {}{after}{time}.", risk.site));
    }
    if !result.finished {
        lines.add("The move continues. Run the same command again to wait for it.");
    }
    lines
}

async fn misrouted(args: &MisroutedArgs) -> Result<u8, Failure> {
    check_name("map", &args.map)?;
    let client = AdminClient::new(&args.common.admin)?;
    let request = client.get(&format!("/v1/homes/{}/misrouted?limit={}", args.map, args.limit));
    let list: MisroutedList = client.ask(request.timeout(ASKING_MAX)).await?;
    out::reply(&list, args.common.json, render_misrouted)?;
    Ok(u8::from(!list.missing.is_empty()))
}

fn render_misrouted(list: &MisroutedList) -> Lines {
    let mut lines = Lines::default();
    if list.rows.is_empty() {
        lines.add("No misrouted writes were found.");
    } else {
        let rows = list.rows.iter().cloned().map(|row| {
            let bucket = row.bucket.map_or_else(none, |bucket| bucket.to_string());
            vec![row.committed, row.instance, row.table, row.key, bucket, row.kind, row.scn]
        });
        lines.table(&["COMMITTED (UTC)", "INSTANCE", "TABLE", "KEY", "BUCKET", "KIND", "SCN"], rows);
    }
    list.missing.iter().for_each(|why| lines.add(format!("The list lacks the writes of {why}")));
    lines
}
