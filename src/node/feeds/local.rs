//! Opens a feed reader on this node's own history of the instance. The reader ends when the node loads
//! another configuration.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::feed::failover::translate;
use weft_actors::feed::reader::{FeedPart, FeedReader};
use weft_core::common::tables::TableFilter;
pub(super) use weft_core::outputs::feed::error::reconfigured;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::failover::notice::FailoverNotice;
use weft_core::outputs::feed::position::FeedStart;

use super::existing_rows::{TableReader, require_keys};
use super::masked_tables::require_traceable;
use super::pace::PacedReader;
use crate::admin::feeds::FeedRequest;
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

/// Returns `None` if the feed's instance is at another site, or the node has no configuration open.
pub(super) fn capture<'a>(runtime: &'a Runtime, feed: &Feed) -> Option<&'a Arc<ReplicatorArgs>> {
    let worker = runtime.workers.iter().find(|worker| worker.instance == feed.from)?;
    worker.captured.as_ref().map(|captured| &captured.args)
}

pub(super) async fn open(
    runtime: &Runtime,
    name: &str,
    after: FeedStart,
    tables: Option<TableFilter>,
) -> Result<FeedReader, FeedError> {
    let feed = known(runtime, name)?;
    let args = capture(runtime, feed).ok_or_else(reconfigured)?;
    let existing = Box::new(TableReader::new(args.clone(), runtime.table_origin(&feed.from)));
    let view = runtime.neighbours.deployment.view(feed, tables);
    let opening = async {
        let reader = FeedReader::open(args.clone(), view.clone(), after, existing).await?;
        require_traceable(args, &runtime.table_origin(&feed.from), &view).await.map(|()| reader)
    };
    runtime.closed.run_until_cancelled(opening).await.ok_or_else(reconfigured)?
}

/// Returns where the reader starts, and the notice that it receives if it fails over from another site.
async fn start_of(
    runtime: &Runtime,
    request: &FeedRequest,
) -> Result<(FeedStart, Option<FailoverNotice>), FeedError> {
    let (feed, deployment) = (known(runtime, &request.feed)?, &runtime.neighbours.deployment);
    let args = capture(runtime, feed).ok_or_else(reconfigured)?;
    let read = match &request.after {
        FeedStart::After(read) if request.failover && read.instance != args.id => read,
        after => return Ok((after.clone(), None)),
    };
    let routes = deployment.failover_routes(feed, read.instance).map_err(|why| {
        FeedErrorKind::Foreign
            .error(format!("feed {} of {} cannot continue from this position: {why}", feed.name, feed.from))
            .with_reader_advice("Use another feed, or start again with after=copy")
    })?;
    let view = deployment.view(feed, request.tables.clone());
    let translating = async {
        let translated = translate(args, &view, &routes, read).await?;
        require_keys(args, &runtime.table_origin(&feed.from), &view).await.map(|()| translated)
    };
    let (position, notice) =
        runtime.closed.run_until_cancelled(translating).await.ok_or_else(reconfigured)??;
    tracing::info!(
        feed = feed.name,
        reader = request.who,
        from = notice.from,
        scn = %position.scn,
        unreceived = ?notice.unreceived,
        "a reader fails over from another site"
    );
    Ok((FeedStart::After(position), Some(notice)))
}

impl LocalReader {
    pub async fn open(runtime: &Runtime, request: &FeedRequest) -> Result<LocalReader, FeedError> {
        let (after, notice) = start_of(runtime, request).await?;
        let reader = open(runtime, &request.feed, after, request.tables.clone()).await?.announcing(notice);
        let reader = reader.in_format(request.format);
        Ok(LocalReader { reader: PacedReader::new(reader, runtime), closed: runtime.closed.clone() })
    }

    pub async fn next(&mut self, records_max: u64) -> Result<FeedPart, FeedError> {
        self.closed.run_until_cancelled(self.reader.next(records_max)).await.ok_or_else(reconfigured)?
    }
}
