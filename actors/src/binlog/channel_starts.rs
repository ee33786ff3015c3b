//! Determines the start position of each channel that reads from an instance. A start is decided only once,
//! and is stored in the instance before anything is captured for the channel.

use std::collections::HashMap;
use std::sync::Arc;

use weft_core::capture::binlog::resume::split_log_name;
use weft_core::capture::binlog::start_position::{StartAt, StartPosition};
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;

use super::args::{OutgoingChannel, ReplicatorArgs};
use super::dump_position::DumpPosition;
use super::error::CaptureError;
use crate::ports::{ChannelStart, SourceError, SourceIdentity};

/// The binlog positions of configured starts, by channel.
pub(super) type ChannelStarts = HashMap<String, StartPosition>;

/// Locates the configured starts of all channels, before the instance is captured for the first time.
///
/// # Errors
/// A start cannot be found. Capture must not begin then, because that start may be older than the others.
pub(super) async fn find_all(args: &ReplicatorArgs) -> Result<ChannelStarts, CaptureError> {
    let mut places = ChannelStarts::new();
    for OutgoingChannel { channel, start } in &args.outgoing {
        if let Some(start) = start {
            let found =
                args.source.reader.locate(start).await.map_err(|error| named(error, channel, start))?;
            places.insert(channel.clone(), found);
        }
    }
    Ok(places)
}

/// The oldest of the starts, at which the instance's history begins. `None` means now.
pub(super) fn oldest(places: &ChannelStarts) -> Option<StartPosition> {
    places.values().min_by_key(|place| place.order()).cloned()
}

/// Stores a start for each outgoing channel that has none yet. Such a channel gets everything that is
/// committed from now on.
///
/// A start that cannot be found, or that capture passed before the channel was configured, stops only that
/// channel.
///
/// # Errors
/// The source cannot be asked.
pub(super) async fn store(
    args: &Arc<ReplicatorArgs>,
    identity: &SourceIdentity,
    place: &DumpPosition,
    mut places: ChannelStarts,
) -> Result<(), CaptureError> {
    let log_index = split_log_name(&identity.file).map_or(0, |(_, index)| index);
    let now = Scn::of_transaction(place.epoch, log_index, identity.position);
    for OutgoingChannel { channel, start } in &args.outgoing {
        let begun = match args.source.writer.channel_start(channel).await? {
            Some(begun) => {
                warn_if_start_is_ignored(channel, start.as_ref(), &begun);
                Ok(begun)
            }
            None => {
                match first_start(args, channel, start.as_ref(), place, now, places.remove(channel)).await {
                    Ok(first) => Ok(args.source.writer.begin_channel(channel, first).await?),
                    Err(SourceError::Unreachable(why)) => return Err(SourceError::Unreachable(why).into()),
                    Err(SourceError::Purged(why) | SourceError::Refused(why)) => Err(why),
                }
            }
        };
        args.starts.update(|starts| {
            starts.insert(channel.clone(), begun.map(|begun| begun.after));
        });
    }
    Ok(())
}

async fn first_start(
    args: &ReplicatorArgs,
    channel: &str,
    start: Option<&StartAt>,
    captured: &DumpPosition,
    now: Scn,
    found: Option<StartPosition>,
) -> Result<ChannelStart, SourceError> {
    let Some(start) = start else { return Ok(ChannelStart { after: now, asked: None }) };
    let found = match found {
        Some(found) => found,
        None => args.source.reader.locate(start).await.map_err(|error| named(error, channel, start))?,
    };
    if captured.is_after(&found) {
        let why = StopCode::StartInvalid.because(format!(
            "Weft has already captured {} beyond that position, without the channel's tables. Use start = \
             \"copy\" instead",
            args.instance
        ));
        return Err(named(SourceError::Refused(why), channel, start));
    }
    tracing::info!(channel, start = %start, file = found.file, position = found.position, "found the channel's start");
    Ok(ChannelStart { after: found.scn(captured.epoch), asked: Some(start.clone()) })
}

/// Warns that a changed start is ignored. An earlier start would send changes again, and a later one would
/// skip changes.
fn warn_if_start_is_ignored(channel: &str, start: Option<&StartAt>, begun: &ChannelStart) {
    if let Some(start) = start.filter(|start| begun.asked.as_ref() != Some(start)) {
        tracing::warn!(
            channel, start = %start, began = %begun.after,
            "the channel has already started, so its key start is ignored. Remove that key"
        );
    }
}

fn named(error: SourceError, channel: &str, start: &StartAt) -> SourceError {
    let key = format!("channels.{channel}.start = {start}");
    match error {
        SourceError::Unreachable(why) => SourceError::Unreachable(format!("{key}: {why}")),
        SourceError::Purged(why) => SourceError::Purged(why.context(key)),
        SourceError::Refused(why) => SourceError::Refused(why.context(key)),
    }
}
