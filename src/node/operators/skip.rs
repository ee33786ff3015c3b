//! Completes the command that skips all pending DDL statements of a direction. The skip covers everything
//! that the source has captured so far.

use weft_actors::status::SourceStatus;

use crate::admin::{ChannelCommand, CommandError};
use crate::node::operators::channel_commands::Orders;
use crate::node::peers::forward::refused;
use crate::node::runtime::CurrentRuntime;

/// Returns the command with the newest known SCN of the direction's source.
///
/// # Errors
/// No node reports the source's position.
pub fn settle(
    (orders, current): (&Orders, &CurrentRuntime),
    sources: Vec<SourceStatus>,
    command: ChannelCommand,
) -> Result<ChannelCommand, CommandError> {
    let to = orders.target(&command)?;
    let runtime = current.get();
    let mut directions = runtime.neighbours.deployment.directions();
    let found = directions.find(|(channel, direction)| channel.name == command.channel && direction.to == to);
    let from = found.map(|(_, direction)| direction.from.clone()).unwrap_or_default();
    let newest =
        sources.into_iter().filter(|source| source.instance == from).filter_map(|source| source.scn).max();
    let scn = newest.ok_or_else(|| {
        refused(format!(
            "no node reports the current position of {from}, so Weft cannot tell which statements to skip. \
             Check its site in weft status"
        ))
    })?;
    Ok(ChannelCommand { to: Some(to), scn: Some(scn), ..command })
}
