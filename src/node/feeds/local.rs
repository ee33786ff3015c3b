//! A reader of the history that this node has, for as long as the node runs one configuration.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::feed::reader::{FeedPart, FeedReader};
use weft_core::feed::error::{FeedError, FeedErrorKind};
use weft_core::feed::position::FeedStart;
use weft_core::tables::TableFilter;

use super::existing::TableReader;
use super::hidden::require_traceable;
use super::pace::PacedReader;
use crate::config::Feed;
use crate::node::runtime::Runtime;

pub(super) struct LocalReader {
    reader: PacedReader,
    pub closed: CancellationToken,
}

pub(super) fn known<'a>(runtime: &'a Runtime, name: &str) -> Result<&'a Feed, FeedError> {
    let feed = runtime.neighbours.deployment.feeds.get(name);
    feed.ok_or_else(|| match runtime.is_open {
        true => FeedErrorKind::NoSuchFeed
            .error(format!("there is no feed {name}. To list the feeds, run weft feed list")),
        false => reconfigured(),
    })
}

/// None: the instance is at another site, or the node has nothing open.
pub(super) fn capture<'a>(runtime: &'a Runtime, feed: &Feed) -> Option<&'a Arc<ReplicatorArgs>> {
    let post = runtime.posts.iter().find(|post| post.instance == feed.from)?;
    post.captured.as_ref().map(|captured| &captured.args)
}

pub(super) fn reconfigured() -> FeedError {
    FeedErrorKind::Elsewhere
        .error("this node is shutting down or loading a new configuration. Try again, or try another node")
}

pub(super) async fn open(
    runtime: &Runtime,
    name: &str,
    after: FeedStart,
    tables: Option<TableFilter>,
) -> Result<FeedReader, FeedError> {
    let feed = known(runtime, name)?;
    let args = capture(runtime, feed).ok_or_else(reconfigured)?;
    let existing = Box::new(TableReader::new(args.clone(), runtime.servers[&feed.from].clone()));
    let view = runtime.neighbours.deployment.view(feed, tables);
    let opening = async {
        let reader = FeedReader::open(args.clone(), view.clone(), after, existing).await?;
        require_traceable(args, &runtime.servers[&feed.from], &view).await.map(|()| reader)
    };
    runtime.closed.run_until_cancelled(opening).await.ok_or_else(reconfigured)?
}

impl LocalReader {
    pub async fn open(
        runtime: &Runtime,
        name: &str,
        after: FeedStart,
        tables: Option<TableFilter>,
    ) -> Result<LocalReader, FeedError> {
        let reader = PacedReader::new(open(runtime, name, after, tables).await?, runtime);
        Ok(LocalReader { reader, closed: runtime.closed.clone() })
    }

    pub async fn next(&mut self, records_max: u64) -> Result<FeedPart, FeedError> {
        self.closed.run_until_cancelled(self.reader.next(records_max)).await.ok_or_else(reconfigured)?
    }
}
