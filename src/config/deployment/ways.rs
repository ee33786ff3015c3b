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
        let (mut ways, mut reached, mut sources) =
            (Vec::new(), BTreeSet::from([origin]), BTreeSet::from([origin]));
        while !sources.is_empty() {
            let onward = self.directions().filter(|(other, direction)| {
                sources.contains(direction.from.as_str())
                    && !reached.contains(direction.to.as_str())
                    && carries(other, direction)
            });
            let onward: Vec<_> = onward.collect();
            reached.extend(onward.iter().map(|&(_, direction)| direction.to.as_str()));
            let replicating = onward.iter().filter(|(other, _)| other.ddl == DdlPolicy::Replicate);
            sources = replicating.map(|&(_, direction)| direction.to.as_str()).collect();
            ways.extend(onward);
        }
        ways
    }
}
