//! The directions over which an instance's statements reach the other instances.

use std::collections::BTreeSet;

use weft_core::ddl::DdlPolicy;
use weft_core::instance::InstanceId;

use super::Deployment;
use crate::config::channel::{Channel, Direction};
use crate::config::overlap::shared_glob;

impl Deployment {
    /// The directions that carry changes of the channel's tables from `origin`, in any channel. Each comes after the
    /// directions into its source. A channel that does not replicate DDL ends a way.
    pub fn ways_from<'a>(&'a self, channel: &Channel, origin: &'a str) -> Vec<(&'a Channel, &'a Direction)> {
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
            // An instance may get some tables by a short way, and others by a longer one.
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
}
