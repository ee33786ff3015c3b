//! Handles `weft switchover`, which moves all writes from one instance to another and makes the old one
//! read-only. Any node can start a switchover, and the node that serves the new instance drives it.
//!
//! | Module | Purpose |
//! |---|---|
//! | `requests` | The requests to the node that serves an instance. |
//! | `proof` | Finds the channels that move, and waits until the new instance has everything. |
//! | `start` | Runs the checks before anything is changed. |
//! | `driver` | Maintains an instance's fence, and drives the switchover to it. |

mod driver;
mod proof;
mod requests;
mod start;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::cluster::switchover::order::SwitchoverOrder;
use weft_core::cluster::switchover::record::{Switchover, WriteAccess};

use crate::admin::CommandError;
use crate::admin::switchovers::{StartSwitchover, Switchovers, WritesView};
use crate::node::peers::forward::{InstanceRouter, refused};
use crate::node::serving::switchover::WritesReport;
pub use driver::keep;
pub use requests::SwitchoverRequest;
use requests::order;

/// Answers the admin API.
pub struct NodeSwitchovers(pub InstanceRouter);

fn view(instance: &str, report: WritesReport) -> WritesView {
    WritesView::new(instance, &report.writes, report.bypassed_at, report.waits_for)
}

impl Switchovers for NodeSwitchovers {
    fn start(&self, wanted: StartSwitchover) -> BoxFuture<'_, Result<Switchover, CommandError>> {
        async move { start::start(&self.0, &wanted).await }.boxed()
    }

    fn show(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>> {
        async move { Ok(view(&instance, order(&self.0, &instance, SwitchoverOrder::Maintain).await?)) }
            .boxed()
    }

    fn abort(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>> {
        async move {
            let now = order(&self.0, &instance, SwitchoverOrder::Maintain).await?;
            let none =
                || refused(format!("no switchover to {instance} is running, so there is nothing to abort"));
            let id = now.writes.record.running().ok_or_else(none)?.id;
            Ok(view(&instance, order(&self.0, &instance, SwitchoverOrder::Abort(id)).await?))
        }
        .boxed()
    }

    fn release(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>> {
        async move {
            let now = order(&self.0, &instance, SwitchoverOrder::Release).await?;
            if now.writes.record.wanted_fence().is_none() || now.writes.access() == WriteAccess::Open {
                return Err(refused(format!("{instance} is not fenced, so there is nothing to release")));
            }
            Ok(view(&instance, now))
        }
        .boxed()
    }
}
