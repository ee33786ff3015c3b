//! Works out from the configuration whether a feed reader can fail over to a feed at another site, and along
//! which directions its position is translated.

use std::collections::BTreeSet;

use weft_actors::node::progress::ReportScope;
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::TableFilter;
use weft_core::outputs::feed::failover::route::FailoverRoute;

use super::Deployment;
use crate::config::channel::{Channel, Direction};
use crate::config::feed::Feed;
use crate::config::overlap::may_share;

impl Deployment {
    fn two_way_channels_at<'a>(&'a self, instance: &'a str) -> impl Iterator<Item = &'a Channel> {
        let is_there = move |channel: &&Channel| channel.instances().any(|name| name == instance);
        self.channels.values().filter(|channel| channel.is_two_way()).filter(is_there)
    }

    /// Returns what the heartbeats of an instance (full name) report. `None` if no reader can fail over to
    /// it, from it or through it.
    pub fn report_scope(&self, instance: &str) -> Option<ReportScope> {
        let mut scope = ReportScope::default();
        for channel in self.two_way_channels_at(instance) {
            let members: BTreeSet<&str> =
                self.group(channel).into_iter().flat_map(Channel::instances).collect();
            let tables = channel.tables_at(instance);
            let feeds = members.iter().copied().flat_map(|member| self.feeds_from(member));
            let feeds: Vec<&Feed> = feeds.filter(|feed| may_share(&feed.tables, &tables)).collect();
            if feeds.iter().all(|feed| feed.from == feeds[0].from) {
                continue;
            }
            let inbound = channel.directions.iter().filter(|direction| direction.to == instance);
            scope.directions.extend(inbound.map(|direction| (channel.name.clone(), direction.from.clone())));
            scope.tables.extend(feeds.iter().map(|feed| feed.tables.clone()));
            scope.instances.extend(members.iter().copied().map(InstanceId::of));
        }
        (!scope.directions.is_empty()).then_some(scope)
    }

    /// Whether a reader may fail over to the direction's target. It then needs the changes that leave no row event there.
    pub fn is_failover_target(&self, channel: &Channel, direction: &Direction) -> bool {
        let name = (channel.name.clone(), direction.from.clone());
        self.feeds_from(&direction.to).next().is_some()
            && channel.transforms(direction).is_empty()
            && self.report_scope(&direction.to).is_some_and(|scope| scope.directions.contains(&name))
    }

    /// Returns the routes along which a position of the instance `old` is translated for this feed.
    ///
    /// # Errors
    /// A clause that says why the feed does not accept positions of that instance.
    pub fn failover_routes(&self, feed: &Feed, old: InstanceId) -> Result<Vec<FailoverRoute>, String> {
        let Some(old) = self.instances.values().find(|instance| instance.id == old) else {
            return Err("the position belongs to an instance that is not in the configuration".to_owned());
        };
        let (old, new) = (old.name.as_str(), feed.from.as_str());
        let is_same = |other: &Feed| {
            other.tables.covers(&feed.tables)
                && feed.tables.covers(&other.tables)
                && other.transforms == feed.transforms
        };
        if !self.feeds_from(old).any(is_same) {
            return Err(format!(
                "the position belongs to {old}, which has no feed with the same tables and transforms"
            ));
        }
        // The reader may have a row that the filter has always hidden at the new site, and a delete would reveal its key.
        if let Some(filtered) = feed.transforms.list.iter().find(|transform| transform.condition.is_some()) {
            return Err(format!(
                "the feed filters {} with where, so the reader could keep rows that {new} hides",
                filtered.table
            ));
        }
        for instance in [old, new] {
            self.require_replicated(feed, instance)?;
        }
        let mut routes = Vec::new();
        for channel in self.channels_of_feed(feed, new) {
            let group = self.group(channel);
            if let Some(renames) = group.iter().find(|one| !one.transforms(&one.directions[0]).is_empty()) {
                return Err(format!(
                    "channel {} has transforms, so the sites have different tables",
                    renames.name
                ));
            }
            let directions = group.iter().flat_map(|one| &one.directions);
            let directions: Vec<_> = directions.map(|one| (one.from.as_str(), one.to.as_str())).collect();
            let route = FailoverRoute::new(&directions, old, new).map_err(|why| why.to_string())?;
            if !routes.contains(&route) {
                routes.push(route);
            }
        }
        Ok(routes)
    }

    fn channels_of_feed<'a>(
        &'a self,
        feed: &'a Feed,
        instance: &'a str,
    ) -> impl Iterator<Item = &'a Channel> {
        self.two_way_channels_at(instance)
            .filter(move |channel| may_share(&channel.tables_at(instance), &feed.tables))
    }

    /// Every table that the feed can have must be in a two-way channel of the instance.
    fn require_replicated(&self, feed: &Feed, instance: &str) -> Result<(), String> {
        let (excluded, included): (Vec<&String>, Vec<&String>) =
            feed.tables.globs.iter().partition(|glob| glob.starts_with('!'));
        for glob in included {
            let part = TableFilter::new(excluded.iter().copied().chain([glob]).cloned());
            if !self.channels_of_feed(feed, instance).any(|channel| channel.tables_at(instance).covers(&part))
            {
                return Err(format!("no two-way channel of {instance} replicates all of the tables {glob}"));
            }
        }
        Ok(())
    }
}
