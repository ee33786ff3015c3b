//! Connects a feed's [publisher](weft_actors::publisher) to the configured sink and to this node's history.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::publisher::ports::{FeedParts, SinkPorts};
use weft_actors::publisher::status::SinkStatus;
use weft_actors::publisher::{self, PublisherArgs};
use weft_actors::shared_cell::SharedCell;
use weft_actors::site::Group;
use weft_core::outputs::feed::batching::BatchRules;
use weft_core::outputs::feed::error::FeedError;
use weft_core::outputs::feed::position::{FeedPosition, FeedStart};
use weft_sinks::{Publisher, SinkError, SinkKind};

use super::local;
use super::pace::PacedReader;
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;

struct ConfiguredSink {
    runtime: Arc<Runtime>,
    feed: String,
}

/// Runs until it is dropped. It returns at once if the feed's instance is at another site.
pub(super) async fn keep_sending(
    runtime: Arc<Runtime>,
    name: String,
    group: Group,
    status_cell: SharedCell<SinkStatus>,
) {
    let (deployment, sink) = (&runtime.neighbours.deployment, &runtime.sinks[&name]);
    let feed = &deployment.feeds[&name];
    let Some(worker) = runtime.workers.iter().find(|worker| worker.instance == feed.from) else { return };
    let args = PublisherArgs {
        feed: name.clone(),
        copies: feed.copies,
        routing: sink.routing.clone(),
        topic_tables: sink.topic_tables.clone(),
        digest: deployment.view(feed, None).digest(),
        is_exact: sink.is_exact,
        batching: BatchRules {
            in_transactions: sink.options.exactly_once,
            is_webhook: sink.kind == SinkKind::Webhook,
        },
        worker: worker.clone(),
        group,
        clock: Arc::new(WallClock),
        ports: Arc::new(ConfiguredSink { runtime: runtime.clone(), feed: name }),
        status_cell,
    };
    publisher::run(args).await;
}

impl SinkPorts for ConfiguredSink {
    fn connect(&self, epoch: u64) -> BoxFuture<'_, Result<Box<dyn Publisher>, SinkError>> {
        weft_sinks::connect(&self.runtime.sinks[&self.feed].options, epoch).boxed()
    }

    fn read(&self, after: FeedPosition) -> BoxFuture<'_, Result<Box<dyn FeedParts>, FeedError>> {
        async move {
            let reader = local::open(&self.runtime, &self.feed, FeedStart::After(after), None).await?;
            let reader = reader.in_format(self.runtime.sinks[&self.feed].routing.format);
            Ok(Box::new(PacedReader::new(reader.describing(), &self.runtime)) as Box<dyn FeedParts>)
        }
        .boxed()
    }
}
