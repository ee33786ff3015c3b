//! Handles the requests for an instance's current position, and for waiting until another instance has
//! applied a position (`weft wait`). Both work for instances of any site, by means of a [`Barrier`].

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::timeout;
use weft_core::common::instance::InstanceId;
use weft_core::outputs::feed::position::FeedPosition;

use crate::admin::CommandError;
use crate::admin::waits::{WaitError, WaitOrder, WaitPoint, Waits};
use crate::barrier::request::{BarrierReply, BarrierRequest, SeenCommits};
use crate::barrier::{Barrier, MissingCommit, Route};
use crate::config::{Deployment, Span};
use crate::node::peers::forward::{InstanceRouter, known, other_release, refused};

/// This is shorter than the time for which commands wait for a response.
const POSITION_MAX: Duration = Duration::from_secs(8);

impl Waits for InstanceRouter {
    fn current_position(&self, instance: String) -> BoxFuture<'_, Result<FeedPosition, WaitError>> {
        current_position(self, instance).boxed()
    }

    fn wait(&self, order: WaitOrder) -> BoxFuture<'_, Result<(), WaitError>> {
        wait(self, order).boxed()
    }
}

async fn current_position(router: &InstanceRouter, instance: String) -> Result<FeedPosition, WaitError> {
    known(&router.current.get(), &instance)?;
    if !router.current.get().neighbours.deployment.is_source(&instance) {
        return Err(
            refused(format!("{instance} has no position, because no channel or feed reads from it")).into()
        );
    }
    let barrier = Barrier::new(router);
    let Ok(scn) = timeout(POSITION_MAX, barrier.position(&instance)).await else {
        return Err(WaitError::TimedOut(barrier.waits_for().join("; ")));
    };
    match router.ask(instance, BarrierRequest::Describe(scn)).await? {
        BarrierReply::Described(position) => Ok(position),
        _ => Err(other_release().into()),
    }
}

async fn wait(router: &InstanceRouter, order: WaitOrder) -> Result<(), WaitError> {
    let WaitOrder { from, to, up_to, .. } = &order;
    known(&router.current.get(), to)?;
    known(&router.current.get(), from)?;
    let deployment = router.current.get().neighbours.deployment.clone();
    let route = route(&deployment, &order)?;
    let seen = seen_commits(from, up_to)?;
    let barrier = Barrier::new(router);
    match timeout(order.timeout, barrier.deliver_seen(&route, &seen)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(MissingCommit)) => {
            let what = match up_to {
                WaitPoint::Position(position) => format!("the transaction at position {position}"),
                _ => format!("the GTID {}", seen.gtids),
            };
            Err(WaitError::Refused(refused(format!(
                "{from} does not have {what}. It was committed at another instance, or was lost when the primary \
                 of {from} failed"
            ))))
        }
        Err(_) => Err(WaitError::TimedOut(format!(
            "{to} has not applied the changes of {from} within {}: {}",
            Span(order.timeout),
            barrier.waits_for().join("; ")
        ))),
    }
}

fn route(deployment: &Deployment, order: &WaitOrder) -> Result<Route, CommandError> {
    let (from, to, channel) = (&order.from, &order.to, order.channel.as_deref());
    if let Some(channel) = channel.filter(|channel| !deployment.channels.contains_key(*channel)) {
        let names: Vec<&str> = deployment.channels.keys().map(String::as_str).collect();
        let names = names.join(", ");
        return Err(CommandError::NotFound(format!(
            "there is no channel {channel}. Choose one of these: {names}"
        )));
    }
    Route::between(deployment, from, to, channel).ok_or_else(|| {
        let subject = channel.map_or_else(
            || "no channel replicates".to_owned(),
            |name| format!("channel {name} does not replicate"),
        );
        refused(format!("{subject} changes from {from} to {to}. Run weft channel list to see the directions"))
    })
}

fn seen_commits(from: &str, up_to: &WaitPoint) -> Result<SeenCommits, CommandError> {
    match up_to {
        WaitPoint::Now => Ok(SeenCommits::default()),
        WaitPoint::Gtids(gtids) => Ok(SeenCommits { scn: None, gtids: gtids.to_string() }),
        WaitPoint::Position(position) if position.instance == InstanceId::of(from) => {
            let gtids = position.gtid.as_ref().map(ToString::to_string).unwrap_or_default();
            Ok(SeenCommits { scn: Some(position.scn), gtids })
        }
        WaitPoint::Position(position) => Err(refused(format!(
            "the position {position} belongs to another instance than {from}. Name that instance as the source"
        ))),
    }
}
