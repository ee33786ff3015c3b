//! Runs the product's publisher and feed reader for each instance of a node's site.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::feed::reader::{ExistingRows, FeedReader};
use weft_actors::ports::sink::{Publisher, SinkError};
use weft_actors::publisher::ports::{FeedParts, SinkPorts};
use weft_actors::publisher::{self, PublisherArgs};
use weft_actors::shared_cell::SharedCell;
use weft_actors::site::Group;
use weft_core::outputs::feed::batching::BatchRules;
use weft_core::outputs::feed::captured::{CapturedFeed, CapturedFeeds};
use weft_core::outputs::feed::error::FeedError;
use weft_core::outputs::feed::existing::ExistingChunk;
use weft_core::outputs::feed::outbox::Routing;
use weft_core::outputs::feed::position::{CopyCursor, FeedPosition, FeedStart};
use weft_core::outputs::feed::select::FeedView;
use weft_core::transport::filter::transform::Transforms;

use super::ServiceHost;
use super::sink::{ModelPublisher, is_exactly_once};
use crate::sim::setup::{Scene, Setup};
use crate::sim::topology::{ModelInstanceId, tables};

fn feed_name(place: ModelInstanceId) -> String {
    format!("changes{}", place.id().0)
}

/// The feeds that the instance's capture is configured with.
pub fn captured_feeds(setup: &Setup, place: ModelInstanceId) -> CapturedFeeds {
    let feed = || (feed_name(place), CapturedFeed { tables: tables(), is_sent: true });
    CapturedFeeds(BTreeMap::from_iter((setup.service == Some(Scene::Feeds)).then(feed)))
}

fn view(setup: &Setup, place: ModelInstanceId) -> FeedView {
    FeedView {
        name: feed_name(place),
        instance: place.name(),
        tables: tables(),
        transforms: Transforms::default(),
        narrowed: None,
        origins: (0..setup.shape.sites()).map(|site| (place.at(site).id(), place.at(site).name())).collect(),
    }
}

pub(super) fn start(host: &Arc<ServiceHost>, group: &Group) {
    for (instance, worker) in
        host.instances.iter().zip(&host.workers).filter(|(_, worker)| worker.captured.is_some())
    {
        let (place, status_cell) = (instance.place, SharedCell::default());
        host.services
            .feed_statuses
            .update(|all| all.insert((host.name.clone(), place.group), status_cell.clone()));
        let topic = "{schema}.{table}".to_owned();
        let args = PublisherArgs {
            feed: feed_name(place),
            copies: false,
            routing: Routing { topic, ..Routing::default() },
            topic_tables: vec![tables()],
            digest: view(&host.setup, place).digest(),
            is_exact: is_exactly_once(place),
            batching: BatchRules { in_transactions: is_exactly_once(place), is_webhook: false },
            worker: worker.clone(),
            group: group.clone(),
            clock: host.clock.clone(),
            ports: Arc::new(ModelSinkPorts { host: host.clone(), place }),
            status_cell,
        };
        tokio::spawn(publisher::run(args));
    }
}

struct ModelSinkPorts {
    host: Arc<ServiceHost>,
    place: ModelInstanceId,
}

impl SinkPorts for ModelSinkPorts {
    fn connect(&self, _: u64) -> BoxFuture<'_, Result<Box<dyn Publisher>, SinkError>> {
        let publisher: Box<dyn Publisher> = Box::new(ModelPublisher::new(self.host.clone(), self.place));
        std::future::ready(Ok(publisher)).boxed()
    }

    fn read(&self, after: FeedPosition) -> BoxFuture<'_, Result<Box<dyn FeedParts>, FeedError>> {
        let captured =
            self.host.workers[self.place.group].captured.as_ref().expect("the feed's instance is captured");
        let (args, view) = (captured.args.clone(), view(&self.host.setup, self.place));
        async move {
            let reader =
                FeedReader::open(args, view, FeedStart::After(after), Box::new(NoExistingRows)).await?;
            Ok(Box::new(reader.describing()) as Box<dyn FeedParts>)
        }
        .boxed()
    }
}

struct NoExistingRows;

impl ExistingRows for NoExistingRows {
    fn read<'a>(
        &'a mut self,
        _: &'a FeedView,
        _: (CopyCursor, &'a FeedPosition),
        _: bool,
    ) -> BoxFuture<'a, Result<ExistingChunk, FeedError>> {
        unreachable!("the simulated feeds start before the first row is written")
    }
}
