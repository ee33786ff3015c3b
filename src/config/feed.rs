//! Validates the `[feeds.NAME]` sections. A feed publishes the changes of some tables.

use weft_core::common::tables::TableFilter;
use weft_core::transport::filter::transform::Transforms;

use super::channel::tables;
use super::error::ConfigProblem;
use super::raw::{RawFeed, RawFeedStart};
use super::transform;

/// A validated feed: the tables of one instance whose changes are published.
#[derive(Debug, Clone)]
pub struct Feed {
    pub name: String,
    /// Full name of the instance.
    pub from: String,
    pub tables: TableFilter,
    pub transforms: Transforms,
    /// The name of the feed's sink. `None` if the feed is only read over HTTP.
    pub to: Option<String>,
    /// Whether the sink first receives the existing rows.
    pub copies: bool,
}

impl Feed {
    pub(super) fn check(name: &str, raw: &RawFeed) -> Result<Feed, ConfigProblem> {
        let key = format!("feeds.{name}");
        let tables = tables(&format!("{key}.tables"), &raw.tables)?;
        let transforms =
            transform::transforms(&key, raw.transform.as_deref().unwrap_or_default(), &tables, false)?;
        if raw.start.is_some() && raw.to.is_none() {
            let cause = "it applies only to a feed that is sent to a sink. An HTTP reader chooses its own start, \
                 for example with after=copy in its URL";
            return Err(malformed(format!("{key}.start"), cause, "either a sink in the key to, or no start"));
        }
        Ok(Feed {
            name: name.to_owned(),
            from: raw.from.clone(),
            tables: transforms.at_source(&tables),
            transforms,
            to: raw.to.clone(),
            copies: raw.start == Some(RawFeedStart::Copy),
        })
    }

    pub(super) fn fill(&self, topic: &str) -> String {
        topic.replace("{instance}", &self.from).replace("{feed}", &self.name)
    }
}

pub(super) fn malformed(key: String, cause: &str, allowed: &str) -> ConfigProblem {
    ConfigProblem::Malformed { key, cause: cause.to_owned(), allowed: allowed.to_owned() }
}
