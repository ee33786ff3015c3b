//! Calculates how many bytes each direction is behind its source. A direction can count this only while it
//! pulls changes, so for a stalled direction it is derived from the report of the source's node.

use weft_actors::status::{ChannelState, ChannelStatus, StatusReport};
use weft_core::common::scn::Scn;
use weft_core::transport::channel::backlog::BacklogFacts;

use super::reasons::master;

/// Replaces each direction's own count in a report of the whole deployment.
pub fn measure(report: &mut StatusReport) {
    let measured = Vec::from_iter(report.channels.iter().map(|channel| backlog(report, channel)));
    report.channels.iter_mut().zip(measured).for_each(|(channel, bytes)| channel.lag_bytes = bytes);
}

fn backlog(report: &StatusReport, channel: &ChannelStatus) -> Option<u64> {
    let scn = |text: &Option<String>| text.as_deref()?.parse::<Scn>().ok();
    let source = master(report, &channel.from).filter(|source| source.reason.is_none());
    // The source's report can be a second old, while the direction has already met a newer change.
    let waits_at =
        channel.held.iter().map(|held| &held.scn).chain([&channel.stopped_at]).filter_map(scn).max();
    let runs = matches!(channel.state, ChannelState::Running | ChannelState::Copying);
    let facts = BacklogFacts {
        pulled_bytes: channel.lag_bytes.filter(|_| channel.last_heard_ms.is_none())?,
        is_flowing: runs && channel.held.is_empty() && channel.waits_for.is_none(),
        watermark: scn(&channel.watermark),
        source_end: source.map(|source| scn(&source.scn).max(waits_at).unwrap_or(Scn::ZERO)),
        capture_lag_ms: source.and_then(|source| source.lag_ms).unwrap_or(0),
    };
    facts.bytes()
}
