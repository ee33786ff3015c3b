//! Finds the paths through the topology: the sequences of directions over which an instance's row changes and
//! DDL reach the other instances.

use std::collections::BTreeSet;

use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;

use super::Deployment;
use crate::config::channel::{Channel, Direction};
use crate::config::overlap::{may_share, shared_glob};

impl Deployment {
    /// Returns the directions, of any channel, that carry changes of this channel's tables from `origin`.
    /// Each is listed after the directions into its source. A path ends at a channel that does not replicate
    /// DDL.
    pub fn directions_from_origin<'a>(
        &'a self,
        channel: &Channel,
        origin: &'a str,
    ) -> Vec<(&'a Channel, &'a Direction)> {
        let (tables, id) = (channel.tables_at(origin), InstanceId::of(origin));
        let carries = |other: &Channel, direction: &Direction| {
            let filter = self.row_filter(other, direction);
            let gets_otherwise =
                filter.direct.iter().any(|(from, direct)| *from == id && direct.covers(&filter.tables));
            (other.name == channel.name || shared_glob(&tables, &filter.tables).is_some()) && !gets_otherwise
        };
        let mut ways: Vec<(&Channel, &Direction)> = Vec::new();
        let mut sources = BTreeSet::from([origin]);
        while !sources.is_empty() {
            // An instance may get some tables by a short path, and others by a longer one.
            let is_reached = |other: &Channel, to: &str| {
                let mut known = ways.iter().filter(|(known, way)| way.to == to || known.name == other.name);
                to == origin || known.any(|(known, _)| known.tables_at(to).covers(&other.tables_at(to)))
            };
            let onward = self.directions().filter(|(other, direction)| {
                sources.contains(direction.from.as_str())
                    && !is_reached(other, &direction.to)
                    && carries(other, direction)
            });
            let onward: Vec<_> = onward.collect();
            let replicating = onward.iter().filter(|(other, _)| other.ddl == DdlPolicy::Replicate);
            sources = replicating.map(|&(_, direction)| direction.to.as_str()).collect();
            ways.extend(onward);
        }
        ways
    }

    /// Every sequence of directions over which rows that are written at `origin` may reach `target`.
    pub fn paths(&self, origin: &str, target: &str) -> Vec<Vec<DirectionName>> {
        let first_hops = self.directions().filter(|(_, direction)| direction.from == origin);
        let mut unfinished: Vec<Vec<(&Channel, &Direction)>> = first_hops.map(|hop| vec![hop]).collect();
        let mut paths: Vec<Vec<DirectionName>> = Vec::new();
        while let Some(path) = unfinished.pop() {
            let (incoming, last) = path[path.len() - 1];
            if last.to == target {
                let name = |(channel, Direction { from, to }): (&Channel, &Direction)| DirectionName {
                    channel: channel.name.clone(),
                    from: from.clone(),
                    to: to.clone(),
                };
                paths.push(path.into_iter().map(name).collect());
                continue;
            }
            for (channel, onward) in self.directions().filter(|(_, onward)| onward.from == last.to) {
                let is_visited = path.iter().any(|(_, earlier)| earlier.from == onward.to);
                if !is_visited && self.relays(origin, incoming, channel, onward) {
                    unfinished.push(path.iter().copied().chain([(channel, onward)]).collect());
                }
            }
        }
        paths.sort();
        paths
    }

    /// Whether rows of `origin` that `incoming` has brought to the source of `onward` may be sent on in that direction.
    fn relays(&self, origin: &str, incoming: &Channel, channel: &Channel, onward: &Direction) -> bool {
        let (brought, sent) = (incoming.tables_at(&onward.from), channel.tables_at(&onward.from));
        let id = InstanceId::of(origin);
        may_share(&brought, &sent)
            && !self
                .row_filter(channel, onward)
                .direct
                .iter()
                .any(|(from, direct)| *from == id && (direct.covers(&brought) || direct.covers(&sent)))
    }
}
