//! Builds this node's part of the status of feeds, and sets their metrics.

use std::collections::BTreeSet;

use weft_actors::feed::reader::range;
use weft_actors::metrics;
use weft_actors::ports::Clock;
use weft_actors::status::ChannelState;
use weft_actors::status::feed::{FeedStatus, READERS_LISTED_MAX, ReaderStatus};
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

use super::local::capture;
use super::registry::{FeedRegistry, ReaderProgress};
use crate::config::Feed;
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;

/// A smaller lag is shown as zero, because such a reader is only waiting for changes or for its next
/// position.
const CURRENT_FOR_MS: u64 = 1_500;
const STATES: [ChannelState; 5] = [
    ChannelState::Starting,
    ChannelState::Copying,
    ChannelState::Running,
    ChannelState::Paused,
    ChannelState::Stopped,
];

fn lag_ms(time: Micros) -> u64 {
    Some(WallClock.now().since(time) / 1_000).filter(|lag_ms| *lag_ms > CURRENT_FOR_MS).unwrap_or(0)
}

/// Returns every feed with its readers at this node. The other fields are filled in only if this node serves
/// the feed's instance.
pub(super) fn own(runtime: &Runtime, registry: &FeedRegistry) -> Vec<FeedStatus> {
    let readers: Vec<_> = registry.lock().readers.values().cloned().collect();
    let feeds = runtime.neighbours.deployment.feeds.values().map(|feed| {
        let its = readers.iter().filter(|status_cell| status_cell.request.feed == feed.name);
        let mut readers: Vec<ReaderStatus> =
            its.filter_map(|status_cell| reader(status_cell, &runtime.neighbours.own)).collect();
        let reader_count = readers.len();
        readers.sort_by_key(|reader| std::cmp::Reverse(reader.lag_ms));
        readers.truncate(READERS_LISTED_MAX);
        let mut status = FeedStatus {
            name: feed.name.clone(),
            from: feed.from.clone(),
            tables: feed.tables.globs.clone(),
            to: feed.to.clone(),
            node: None,
            state: ChannelState::Stopped,
            reason: Some(format!("no reachable node serves {}. Check its site in weft status", feed.from)),
            code: Some(StopCode::NodeUnreachable),
            can_skip: false,
            has_lost_changes: false,
            oldest: None,
            newest: None,
            position: None,
            lag_ms: None,
            messages_sent: 0,
            reader_count,
            readers,
        };
        add_served(&mut status, runtime, feed, registry);
        status
    });
    feeds.collect()
}

fn add_served(status: &mut FeedStatus, runtime: &Runtime, feed: &Feed, registry: &FeedRegistry) {
    let Some(args) = capture(runtime, feed).filter(|_| runtime.serves(&feed.from)) else { return };
    let (health, deployment) = (args.status_cell.get(), &runtime.neighbours.deployment);
    let range = range(args, &deployment.view(feed, None)).map(|range| range.map(|at| at.to_string()).into());
    (status.oldest, status.newest) = Option::<(String, String)>::unzip(range);
    (status.node, status.reason, status.code) = (Some(runtime.neighbours.own.clone()), None, None);
    status.state = if health.running { ChannelState::Running } else { ChannelState::Starting };
    if feed.to.is_some() {
        let sink = registry.sink(&feed.name).get();
        status.can_skip = sink.skip.is_some();
        (status.state, status.messages_sent) = (sink.state, sink.messages);
        (status.code, status.reason) = sink.reason.map(|reason| (reason.code, reason.text)).unzip();
        (status.position, status.lag_ms) = (sink.position.map(|at| at.to_string()), sink.time.map(lag_ms));
    }
    let stop_reason = health.reason.clone().filter(|_| health.is_interrupted()).or(health.stop_reason);
    if let Some(why) = stop_reason.filter(|_| status.state != ChannelState::Paused) {
        status.has_lost_changes = why.is_gap() && !deployment.is_read_by_channel(&feed.from);
        // A sink is rewound instead, so that it receives all rows again.
        status.can_skip = status.has_lost_changes && feed.to.is_none();
        let (why, name) = (why.context(format!("the binlog of {} is not being read", feed.from)), &feed.name);
        let text = match (status.has_lost_changes, &feed.to) {
            (false, _) => why.to_string(),
            (true, Some(_)) => {
                why.display_with(&format!("To resynchronize, run weft feed rewind {name} --to copy"))
            }
            (true, None) => why.display_with(&format!(
                "To resynchronize, run weft feed skip {name}. Readers must then start again with \
                 after=copy"
            )),
        };
        (status.state, status.code, status.reason) = (ChannelState::Stopped, Some(why.code), Some(text));
    } else if status.reason.is_none() {
        status.reason = runtime
            .unlogged
            .get(&feed.from)
            .and_then(|unlogged| unlogged.get().remove(&format!("feed {}", feed.name)));
    }
}

fn reader(status_cell: &ReaderProgress, node: &str) -> Option<ReaderStatus> {
    let (reached, records) = status_cell.reached.get();
    let reached = reached?;
    Some(ReaderStatus {
        who: status_cell.request.who.clone(),
        address: status_cell.request.address.clone(),
        node: node.to_owned(),
        since_ms: status_cell.since.0 / 1_000,
        position: reached.position.to_string(),
        copying: reached.position.copy.is_some(),
        lag_ms: lag_ms(reached.time),
        records,
    })
}

/// Sets the metrics of feeds. A feed that was removed, or that another node serves, reports zeros.
pub(super) fn measure(own: &[FeedStatus], registry: &FeedRegistry) {
    let names: BTreeSet<String> = {
        let mut all = registry.lock();
        all.measured.extend(own.iter().map(|feed| feed.name.clone()));
        all.measured.clone()
    };
    if !names.is_empty() {
        metrics::FEED_PAUSES.counter(&[]).increment(0);
    }
    for name in &names {
        let (feed, labels) = (own.iter().find(|feed| feed.name == *name), [("feed", name.as_str())]);
        let seconds = |lag_ms: Option<u64>| lag_ms.unwrap_or(0) as f64 / 1_000.0;
        metrics::FEED_READERS.gauge(&labels).set(feed.map_or(0, |feed| feed.reader_count) as f64);
        let slowest = feed.and_then(|feed| feed.readers.first());
        metrics::FEED_READER_LAG.gauge(&labels).set(seconds(slowest.map(|reader| reader.lag_ms)));
        metrics::FEED_SINK_LAG.gauge(&labels).set(seconds(feed.and_then(|feed| feed.lag_ms)));
        for state in STATES {
            let is_so = feed.is_some_and(|feed| feed.node.is_some() && feed.state == state);
            metrics::FEED_STATE.gauge(&[labels[0], ("state", state.as_str())]).set(f64::from(is_so));
        }
        for counter in [metrics::FEED_RECORDS, metrics::FEED_BYTES, metrics::FEED_MESSAGES] {
            counter.counter(&labels).increment(0);
        }
        for code in ["409", "410", "422", "503"] {
            metrics::FEED_REFUSALS.counter(&[labels[0], ("code", code)]).increment(0);
        }
    }
}
