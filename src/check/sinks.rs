//! Tries the sink of each feed from this machine: the connection, TLS, the login and the permission to write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use weft_sinks::SinkError;

use super::facts::InstanceFacts;
use super::finding::Finding;
use crate::config::{Deployment, Feed, SinkAccess};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const AT_ONCE: usize = 8;

/// `facts` has the instances that could be examined. For the others, the topics of the tables are not known.
pub(super) async fn look(
    deployment: &Deployment,
    site: Option<&str>,
    facts: &BTreeMap<String, InstanceFacts>,
) -> Vec<Finding> {
    let is_wanted = |feed: &&Feed| site.is_none_or(|site| deployment.instances[&feed.from].site == site);
    let feeds = deployment.feeds.values().filter(is_wanted);
    let tries: Vec<_> = feeds.map(|feed| try_sink(deployment, feed, facts.get(&feed.from))).collect();
    let findings: Vec<Option<Finding>> = stream::iter(tries).buffered(AT_ONCE).collect().await;
    findings.into_iter().flatten().collect()
}

async fn try_sink(deployment: &Deployment, feed: &Feed, facts: Option<&InstanceFacts>) -> Option<Finding> {
    let named = format!("feed {}, sink {}", feed.name, feed.to.as_ref()?);
    let sink = match deployment.sink_of(feed)? {
        Ok(sink) => sink,
        Err(problem) => {
            let what = format!("{named}: the sink was not tried: {problem}");
            return Some(Finding::warning(
                "sink-untried",
                &feed.from,
                what,
                "run weft check on a node of the site",
            ));
        }
    };
    let topics = topics_of(feed, &sink, facts);
    let trying = async {
        let mut publisher = weft_sinks::connect_with_timeout(&sink.options, 0, ANSWER_WITHIN).await?;
        publisher.check_access(&topics).await
    };
    let error = trying.await.err()?;
    let (code, fix) = match error {
        SinkError::Unreachable { .. } => ("sink-unreachable", "start the sink, or correct its url"),
        _ => ("sink-refused", "correct the sink's settings or the broker as described"),
    };
    Some(Finding::error(code, &feed.from, format!("{named}: {error}"), fix))
}

/// The topics of the feed's existing tables, of its statements and of its END lines.
fn topics_of(feed: &Feed, sink: &SinkAccess, facts: Option<&InstanceFacts>) -> Vec<Arc<str>> {
    let routing = &sink.routing;
    let of_tables = facts.into_iter().flat_map(|facts| facts.chosen(&feed.tables)).map(|table| {
        let name = feed.transforms.of(&table.name).map_or(&table.name, |transform| transform.target());
        Arc::from(routing.topic_of(name, &sink.topic_tables))
    });
    let all: BTreeSet<Arc<str>> =
        of_tables.chain(routing.statements.clone()).chain(routing.ends.clone()).collect();
    all.into_iter().collect()
}
