//! Starts an application's reader, and connects it to the node that captures its instance.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::gateway::reads::{AppReads, AppSource};
use weft_actors::task::{spawn, vital};
use weft_core::outputs::gateway::app::AppSpec;
use weft_core::outputs::gateway::error::GatewayError;
use weft_core::outputs::gateway::source::{SourceReply, SourceRequest};

use crate::node::app_source::{self, AppSourceRequest};
use crate::node::feeds::pause_after;
use crate::node::rpc::Rpc;
use crate::node::runtime::Runtime;

/// Runs the reader until the runtime is closed. Returns `None` if this node keeps no history of the instance.
pub(super) fn start(
    runtime: &Arc<Runtime>,
    rpc: &Rpc,
    spec: Arc<AppSpec>,
    instance: &str,
) -> Option<Arc<AppReads>> {
    let worker = runtime.workers.iter().find(|worker| worker.instance == instance)?;
    let args = worker.captured.as_ref()?.args.clone();
    let (app, instance) = (spec.name.clone(), instance.to_owned());
    let source = SiteSource { runtime: Arc::downgrade(runtime), rpc: rpc.clone(), app, instance };
    let reads = Arc::new(AppReads::new(spec, args, Box::new(source)));
    let (running, closed) = (reads.clone(), runtime.closed.clone());
    spawn(vital("an application of the sync gateway", async move {
        closed.run_until_cancelled(running.run()).await;
        running.close();
    }));
    Some(reads)
}

struct SiteSource {
    /// A slow client must not keep an old configuration alive.
    runtime: Weak<Runtime>,
    rpc: Rpc,
    app: String,
    instance: String,
}

impl AppSource for SiteSource {
    fn ask(&self, request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, GatewayError>> {
        let closed =
            || GatewayError::unavailable("this node is shutting down or loading a new configuration");
        async move {
            let runtime = self.runtime.upgrade().ok_or_else(closed)?;
            let request = AppSourceRequest { app: self.app.clone(), request };
            let asking = app_source::ask(&runtime, &self.rpc, &self.instance, request);
            runtime.closed.run_until_cancelled(asking).await.ok_or_else(closed)?
        }
        .boxed()
    }

    fn pause_after(&self, worked: Duration) -> Duration {
        self.runtime.upgrade().map_or(Duration::ZERO, |runtime| pause_after(&runtime, worked))
    }
}
