//! Serves feeds at this node: streams them to HTTP clients, and publishes them to sinks such as Kafka.
//!
//! | Module | Purpose |
//! |---|---|
//! | `threads` | The low-priority thread pool that produces the lines. |
//! | `pace` | Throttles readers while a channel catches up. |
//! | `memory` | Returns the memory of readers that have left. |
//! | `existing_rows` | Reads the existing rows of tables. |
//! | `masked_tables` | Checks that masked and filtered tables can be followed. |
//! | `local` | Reads from this node's own history. |
//! | `relay` | Reads through the node that serves the instance, when necessary. |
//! | `registry` | Tracks readers and sinks. |
//! | `response` | Streams one response. |
//! | `publish` | Connects a publisher to its sink and its feed. |
//! | `commands` | Handles operators' commands and queries. |
//! | `view` | Builds the status and the metrics. |

mod commands;
mod existing_rows;
mod local;
mod masked_tables;
mod memory;
mod pace;
mod publish;
mod registry;
mod relay;
mod response;
mod threads;
mod view;

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use weft_actors::site::Group;
use weft_actors::status::feed::FeedStatus;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};

use crate::admin::CommandError;
use crate::admin::feeds::{FeedCommanded, FeedRequest, FeedTable, FeedVerb, Feeds};
use crate::node::rpc::Rpc;
use crate::node::runtime::{CurrentRuntime, Runtime};
pub use commands::FeedOrders;
pub(super) use pace::pause_after;
use registry::FeedRegistry;
pub use relay::Relays;
use response::FeedResponse;

pub struct NodeFeeds {
    pub relays: Arc<Relays>,
    pub orders: FeedOrders,
    current: CurrentRuntime,
    group: Group,
    registry: Arc<FeedRegistry>,
}

impl NodeFeeds {
    pub fn new(current: CurrentRuntime, group: Group, rpc: Rpc) -> NodeFeeds {
        let registry = Arc::new(FeedRegistry::default());
        let relays = Arc::new(Relays::new(current.clone(), rpc.clone()));
        let orders =
            FeedOrders { current: current.clone(), group: group.clone(), rpc, registry: registry.clone() };
        NodeFeeds { relays, orders, current, group, registry }
    }

    /// Publishes the feeds of the instances that this node serves, and throttles readers. Runs until the
    /// future is dropped.
    pub async fn attend(&self, runtime: &Arc<Runtime>) {
        let mut sending = JoinSet::new();
        for feed in runtime.sinks.keys() {
            let status_cell = self.registry.sink(feed);
            let sent = publish::keep_sending(runtime.clone(), feed.clone(), self.group.clone(), status_cell);
            sending.spawn_on(sent.boxed(), threads::handle());
        }
        tokio::join!(pace::keep_ration(runtime), memory::keep_returning(&self.registry));
        std::future::pending().await
    }

    /// Returns this node's part of the status of all feeds.
    pub fn status(&self, runtime: &Runtime) -> Vec<FeedStatus> {
        view::own(runtime, &self.registry)
    }

    pub fn measure(&self) {
        view::measure(&self.status(&self.current.get()), &self.registry);
    }
}

impl Feeds for NodeFeeds {
    fn read(&self, request: FeedRequest) -> BoxFuture<'_, Result<mpsc::Receiver<Bytes>, FeedError>> {
        let (begun, has_begun) = oneshot::channel();
        let answer =
            FeedResponse::new(request, self.current.clone(), self.relays.clone(), self.registry.clone());
        threads::handle().spawn(answer.run(begun).boxed());
        let broke = |_| {
            Err(FeedErrorKind::Unavailable
                .error("the request failed because of an internal error. See the node's log for the cause"))
        };
        has_begun.map(move |begun| begun.unwrap_or_else(broke)).boxed()
    }

    fn tables(
        &self,
        feed: String,
        at: Option<String>,
    ) -> BoxFuture<'_, Result<Vec<FeedTable>, CommandError>> {
        self.orders.tables(feed, at).boxed()
    }

    fn command(&self, feed: String, verb: FeedVerb) -> BoxFuture<'_, Result<FeedCommanded, CommandError>> {
        self.orders.command(feed, verb).boxed()
    }
}
