//! Adds the feeds and sinks to a deployment, checks the names that they refer to, and looks them up for the
//! nodes.

use std::collections::BTreeMap;

use weft_core::common::tables::TableFilter;
use weft_core::outputs::feed::captured::{CapturedFeed, CapturedFeeds};
use weft_core::outputs::feed::select::FeedView;

use super::{Deployment, check_name};
use crate::config::error::{ConfigError, ConfigProblem, known};
use crate::config::feed::Feed;
use crate::config::raw::RawDeployment;
use crate::config::sink::{Sink, SinkAccess};

impl Deployment {
    pub(super) fn add_feeds(&mut self, raw: &RawDeployment) -> Result<(), ConfigProblem> {
        for (name, sink) in &raw.sinks {
            check_name(&format!("sinks.{name}"), name)?;
            self.sinks.insert(name.clone(), Sink::check(name, sink)?);
        }
        let no_such =
            |key: String, name: &String, known| Err(ConfigProblem::NoSuch { key, name: name.clone(), known });
        for (name, feed) in &raw.feeds {
            check_name(&format!("feeds.{name}"), name)?;
            let feed = Feed::check(name, feed)?;
            let Some(instance) = self.instances.get(&feed.from) else {
                return no_such(format!("feeds.{name}.from"), &feed.from, known(self.instances.keys()));
            };
            if self.nodes_of_site(&instance.site).next().is_none() {
                return Err(ConfigProblem::Missing { key: format!("sites.{}.nodes", instance.site) });
            } else if let Some(to) = feed.to.as_ref().filter(|to| !self.sinks.contains_key(*to)) {
                return no_such(format!("feeds.{name}.to"), to, known(self.sinks.keys()));
            }
            self.feeds.insert(name.clone(), feed);
        }
        for (number, account) in self.accounts.iter().enumerate() {
            if let Some(feed) = account.feeds.iter().find(|feed| !self.feeds.contains_key(*feed)) {
                return no_such(format!("admin.tokens[{number}].feeds"), feed, known(self.feeds.keys()));
            }
        }
        Ok(())
    }

    /// The feeds of an instance (full name).
    pub fn feeds_from<'a>(&'a self, instance: &'a str) -> impl Iterator<Item = &'a Feed> {
        self.feeds.values().filter(move |feed| feed.from == instance)
    }

    pub fn captured_feeds(&self, instance: &str) -> CapturedFeeds {
        let captured = |feed: &Feed| CapturedFeed { tables: feed.tables.clone(), is_sent: feed.to.is_some() };
        let of_apps = self.apps_of(instance).map(|app| {
            (app.spec.feed_name(), CapturedFeed { tables: app.spec.table_filter(), is_sent: false })
        });
        CapturedFeeds(
            self.feeds_from(instance)
                .map(|feed| (feed.name.clone(), captured(feed)))
                .chain(of_apps)
                .collect(),
        )
    }

    /// Returns a reader's view of the feed. `narrowed` restricts it to some of the feed's tables.
    pub fn view(&self, feed: &Feed, narrowed: Option<TableFilter>) -> FeedView {
        FeedView {
            name: feed.name.clone(),
            instance: feed.from.clone(),
            tables: feed.tables.clone(),
            transforms: feed.transforms.clone(),
            narrowed,
            origins: self.instances.values().map(|instance| (instance.id, instance.name.clone())).collect(),
        }
    }

    /// Returns the resolved sinks of the feeds that are sent from this site, by feed name.
    ///
    /// # Errors
    /// A variable is not set, or a file cannot be read.
    pub fn sinks_at(&self, site: &str) -> Result<BTreeMap<String, SinkAccess>, ConfigError> {
        let here = self.feeds.values().filter(|feed| self.instances[&feed.from].site == site);
        let sinks =
            here.filter_map(|feed| Some(self.sink_of(feed)?.map(|access| (feed.name.clone(), access))));
        sinks.collect::<Result<_, _>>().map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }

    /// Resolves the feed's sink, if it has one.
    pub fn sink_of(&self, feed: &Feed) -> Option<Result<SinkAccess, ConfigProblem>> {
        let sink = &self.sinks[feed.to.as_ref()?];
        Some(sink.access(&self.file, &self.cluster, feed, self.tables_sent_like(feed)))
    }

    /// The tables of this feed, and of each other one that is sent to the same broker by the same topic template.
    fn tables_sent_like(&self, feed: &Feed) -> Vec<TableFilter> {
        let destination = |feed: &Feed| Some(self.sinks[feed.to.as_ref()?].destination(feed));
        let alike = self.feeds.values().filter(|other| destination(other) == destination(feed));
        alike.map(|feed| feed.transforms.at_target(&feed.tables)).collect()
    }
}
