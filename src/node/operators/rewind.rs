//! Turns the time or SCN that an operator names into the SCN at which a direction restarts (a rewind) or
//! pauses.
//!
//! The source's node looks the moment up. After a rewind, it sends only the changes that no later change to
//! the same row has replaced. Rows are therefore written with their current values, and the target never
//! shows an older state.

use crate::admin::{ChannelCommand, CommandError};
use crate::node::operators::channel_commands::Orders;
use crate::node::operators::instances::InstanceQueries;
use crate::node::peers::forward::refused;
use crate::node::runtime::CurrentRuntime;

/// Returns the rewind command with its moment replaced by an SCN.
///
/// # Errors
/// The rewind would change nothing or give wrong results, or the source's history does not reach back that
/// far.
pub async fn settle(
    (orders, instances, current): (&Orders, &InstanceQueries, &CurrentRuntime),
    command: ChannelCommand,
) -> Result<ChannelCommand, CommandError> {
    let to = orders.target(&command)?;
    let runtime = current.get();
    let name = &command.channel;
    let mut directions = runtime.neighbours.deployment.directions();
    let found = directions.find(|(channel, direction)| channel.name == *name && direction.to == to);
    let (channel, direction) =
        found.ok_or_else(|| refused(format!("channel {name} has no direction to {to}")))?;
    if channel.is_two_way() {
        return Err(refused(format!(
            "channel {name} is two-way, so a rewind would change nothing: {to} knows the newest version of \
             every row, and skips changes that it has already received. To find rows that differ, run weft \
             verify"
        )));
    }
    if channel.transforms(direction).list.iter().any(|transform| transform.condition.is_some()) {
        return Err(refused(format!(
            "channel {name} cannot be rewound, because a transform filters rows with `where`, and Weft no \
             longer knows which rows have stopped matching the filter. Copy the table again with weft copy \
             start"
        )));
    }
    let since = command.since.clone();
    let since = since.ok_or_else(|| {
        refused(
            "a rewind needs a starting point. Give an SCN or a time with --since (over HTTP: since)"
                .to_owned(),
        )
    })?;
    let scn = instances.begin_again(&direction.from, name, since).await?;
    Ok(ChannelCommand { to: Some(to), scn: Some(scn), since: None, ..command })
}

/// Returns the command to run until a moment, with the SCN before which the direction pauses.
///
/// # Errors
/// The moment is outside the source's history.
pub async fn settle_end(
    (orders, instances, current): (&Orders, &InstanceQueries, &CurrentRuntime),
    command: ChannelCommand,
) -> Result<ChannelCommand, CommandError> {
    let (to, runtime) = (orders.target(&command)?, current.get());
    let mut directions = runtime.neighbours.deployment.directions();
    let found = directions.find(|(channel, direction)| channel.name == command.channel && direction.to == to);
    let (_, direction) =
        found.ok_or_else(|| refused(format!("channel {} has no direction to {to}", command.channel)))?;
    let before = instances.end_of(&direction.from, command.since.as_deref().unwrap_or_default()).await?;
    Ok(ChannelCommand { to: Some(to), scn: Some(before.to_string()), since: None, ..command })
}
