//! Implements `weft feed`, which lists feeds, streams a feed to standard output, and controls the feeds that
//! are sent to a sink.

use std::io::{ErrorKind, Write};
use std::time::Duration;

use tokio::time::timeout;
use weft_actors::status::feed::FeedStatus;
use weft_core::common::terminal_text::Lines;

use super::args::{FeedArgs, FeedVerbArgs, OneFeedArgs, ReadFeedArgs};
use super::client::AdminClient;
use super::text::{coded, lag, none};
use super::{check_name, out};
use crate::admin::feeds::{FeedCommandBody, FeedCommanded};
use crate::error::Failure;

const COMMAND_MAX: Duration = Duration::from_secs(30);
/// Nodes send a line each second.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const FOR_EVER: Duration = Duration::from_secs(10 * 365 * 86_400);
const ERROR_BEGINS: &[u8] = br#"{"status":"ERROR""#;

pub async fn run(args: &FeedArgs) -> Result<u8, Failure> {
    match &args.verb {
        FeedVerbArgs::List(common) => {
            let client = AdminClient::new(&common.admin)?;
            let all: Vec<FeedStatus> = client.ask(client.get("/v1/feeds")).await?;
            out::reply(&all, common.json, |all| listed(all)).map(|()| 0)
        }
        FeedVerbArgs::Read(args) => read(args).await,
        FeedVerbArgs::Pause(feed) => command("pause", feed, None).await,
        FeedVerbArgs::Resume(feed) => command("resume", feed, None).await,
        FeedVerbArgs::Skip(feed) => command("skip", feed, None).await,
        FeedVerbArgs::Rewind(args) => command("rewind", &args.feed, Some(args.to.clone())).await,
    }
}

async fn command(
    verb: &str,
    OneFeedArgs { feed, common }: &OneFeedArgs,
    to: Option<String>,
) -> Result<u8, Failure> {
    check_name("feed", feed)?;
    let client = AdminClient::new(&common.admin)?;
    let request = client.post(&format!("/v1/feeds/{feed}/{verb}")).json(&FeedCommandBody { to });
    let reply: FeedCommanded = client.ask(request.timeout(COMMAND_MAX)).await?;
    out::reply(&reply, common.json, |reply| Lines::of(&reply.done)).map(|()| 0)
}

async fn read(args: &ReadFeedArgs) -> Result<u8, Failure> {
    check_name("feed", &args.feed)?;
    let client = AdminClient::new(&args.admin)?;
    let limit = args.limit.map(|limit| limit.to_string());
    let query = [
        ("after", &Some(args.after.clone())),
        ("tables", &args.tables),
        ("limit", &limit),
        ("wait", &args.wait),
        ("format", &args.format),
        ("failover", &args.failover.then(|| "true".to_owned())),
    ];
    let request = client.get(&format!("/v1/feeds/{}/changes", args.feed)).query(&query).timeout(FOR_EVER);
    let broke = || {
        Failure::Failed(format!(
            "the stream from {} was interrupted; discard the lines after the last position, and continue by \
             passing that position to --after",
            client.base()
        ))
    };
    let mut reply = timeout(SILENCE_MAX, client.send_checked(request)).await.map_err(|_| broke())??;
    let mut last_line = Vec::new();
    while let Some(bytes) =
        timeout(SILENCE_MAX, reply.chunk()).await.map_err(|_| broke())?.map_err(|_| broke())?
    {
        let mut stdout = std::io::stdout().lock();
        match stdout.write_all(&bytes).and_then(|()| stdout.flush()) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(0),
            written => written
                .map_err(|error| Failure::Failed(format!("cannot write to standard output: {error}")))?,
        }
        last_line.extend_from_slice(&bytes);
        let whole = last_line.strip_suffix(b"\n").unwrap_or(&last_line);
        let searched = whole.len().saturating_sub(bytes.len());
        let begins =
            whole[searched..].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| searched + end + 1);
        last_line.drain(..begins);
    }
    match serde_json::from_slice::<serde_json::Value>(&last_line)
        .ok()
        .filter(|_| last_line.starts_with(ERROR_BEGINS))
    {
        Some(error) => Err(Failure::Failed(error["detail"].as_str().unwrap_or_default().to_owned())),
        None => Ok(0),
    }
}

/// Adds the table of feeds, and the reason for each one that is stopped.
pub(super) fn feeds(out: &mut Lines, feeds: &[FeedStatus]) {
    let row = |feed: &FeedStatus| {
        let (to, node) = (feed.to.clone().unwrap_or_else(none), feed.node.clone().unwrap_or_else(none));
        let sent = feed.to.as_ref().map_or_else(none, |_| feed.messages_sent.to_string());
        let (state, readers) = (feed.state.as_str().to_owned(), feed.reader_count.to_string());
        vec![feed.name.clone(), feed.from.clone(), to, node, state, lag(feed.lag_ms), sent, readers]
    };
    out.table(&["FEED", "FROM", "TO", "NODE", "STATE", "LAG", "SENT", "READERS"], feeds.iter().map(row));
    for feed in feeds {
        let reason = feed.reason.as_deref().map(|reason| coded(feed.code, reason));
        reason.iter().for_each(|reason| out.add(format!("feed {}: {reason}", feed.name)));
    }
}

fn listed(all: &[FeedStatus]) -> Lines {
    if all.is_empty() {
        return Lines::of(
            "there are no feeds; to create one, add a [feeds.NAME] section with the keys from and tables",
        );
    }
    let mut out = Lines::default();
    feeds(&mut out, all);
    let readers = all.iter().flat_map(|feed| feed.readers.iter().map(move |reader| (feed, reader)));
    let mut rows = readers
        .map(|(feed, reader)| {
            let does = if reader.copying { "copying" } else { "streaming" };
            let cells =
                [&feed.name, &reader.who, &reader.address, &reader.node, does, &lag(Some(reader.lag_ms))];
            cells.map(str::to_owned).into_iter().chain([reader.records.to_string()]).collect()
        })
        .peekable();
    if rows.peek().is_some() {
        out.gap();
        out.table(&["FEED", "READER", "ADDRESS", "NODE", "ACTIVITY", "LAG", "ROWS"], rows);
    }
    out
}
