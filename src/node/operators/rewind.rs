//! Moments that an operator names: where a direction begins again to write what was changed since, or where it ends.
//!
//! The source's node looks the moment up. From a beginning on it sends only changes that no later one of the same row has
//! replaced: so rows are written as they are now, and the target shows no older state meanwhile.

use crate::admin::{ChannelCommand, CommandError};
use crate::node::operators::instances::InstanceQueries;
use crate::node::operators::orders::Orders;
use crate::node::peers::forward::refused;
use crate::node::runtime::CurrentRuntime;

/// The command with the SCN that the moment stands for.
///
/// # Errors
/// Going back would change nothing or not be right, or the source's history does not reach there.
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

/// The command to go on until a moment, with the SCN before which the direction ends.
///
/// # Errors
/// The source's history does not reach there.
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
