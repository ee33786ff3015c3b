//! Finds the channels that a switchover moves, and proves that the new instance has applied every change of
//! the other instances.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use weft_core::cluster::switchover::record::{Switchover, UnprovenSource};

use super::requests::{REPLY_WITHIN, SwitchoverReply, SwitchoverRequest, ask};
use crate::barrier::{Barrier, Route};
use crate::config::{Channel, Deployment};
use crate::node::peers::forward::InstanceRouter;

/// One attempt at the proof. A target that lags more is not worth closing the writes for.
const PROVE_FOR: Duration = Duration::from_secs(2);
/// The last attempt, after the deadline of a forced switchover.
const ASSESS_FOR: Duration = Duration::from_secs(1);

/// The two-way channels that connect the two instances, directly or through others. `read_only` is a setting of the
/// whole server, so they all move together.
pub fn moved_channels<'a>(deployment: &'a Deployment, from: &str, to: &str) -> Vec<&'a Channel> {
    let has = |channel: &Channel, instance: &str| channel.instances().any(|one| one == instance);
    let mut moved: BTreeMap<&str, &Channel> = BTreeMap::new();
    for channel in deployment.channels.values().filter(|channel| channel.is_two_way() && has(channel, from)) {
        let group = deployment.group(channel);
        if group.iter().any(|member| has(member, to)) {
            moved.extend(group.into_iter().map(|member| (member.name.as_str(), member)));
        }
    }
    moved.into_values().collect()
}

/// The changes of one instance that reach the new instance through one channel.
struct IncomingRoute {
    origin: String,
    channel: String,
    route: Route,
}

/// Third sites count too: what they wrote may have reached the old instance, and not yet the new one.
fn incoming_routes(deployment: &Deployment, Switchover { from, to, .. }: &Switchover) -> Vec<IncomingRoute> {
    let moved = moved_channels(deployment, from, to);
    let origins: BTreeSet<&str> = moved.iter().flat_map(|channel| channel.instances()).collect();
    let mut routes = Vec::new();
    for channel in moved.iter().filter(|channel| channel.instances().any(|one| one == to)) {
        for origin in origins.iter().filter(|origin| **origin != to.as_str()) {
            if let Some(route) = Route::between(deployment, origin, to, Some(&channel.name)) {
                routes.push(IncomingRoute {
                    origin: (*origin).to_owned(),
                    channel: channel.name.clone(),
                    route,
                });
            }
        }
    }
    routes
}

/// Waits until the new instance has everything that the others have committed so far.
///
/// # Errors
/// What it was still waiting for after a short while.
pub async fn prove(router: &InstanceRouter, switchover: &Switchover) -> Result<(), String> {
    let routes = incoming_routes(&router.current.get().neighbours.deployment, switchover);
    if !routes.iter().any(|incoming| incoming.origin == switchover.from) {
        return Err(format!(
            "no two-way channel connects {} and {} any longer",
            switchover.from, switchover.to
        ));
    }
    let barrier = Barrier::new(router);
    let all: Vec<_> = routes.iter().map(|incoming| barrier.deliver(&incoming.route)).collect();
    timeout(PROVE_FOR, join_all(all)).await.map(drop).map_err(|_| barrier.waits_for().join("; "))
}

/// What the new instance may lack. Unless `is_closed`, the old instance is at risk even if it has nothing more now.
pub async fn assess(
    router: &InstanceRouter,
    switchover: &Switchover,
    is_closed: bool,
) -> Vec<UnprovenSource> {
    let routes = incoming_routes(&router.current.get().neighbours.deployment, switchover);
    let barrier = Barrier::new(router);
    let all: Vec<_> =
        routes.iter().map(|incoming| timeout(ASSESS_FOR, barrier.deliver(&incoming.route))).collect();
    let delivered = join_all(all).await;
    let received = match ask(router, &switchover.to, SwitchoverRequest::Received, REPLY_WITHIN).await {
        Ok(SwitchoverReply::Received(received)) => received,
        _ => Vec::new(),
    };
    let mut at_risk = Vec::new();
    for (IncomingRoute { origin, channel, .. }, delivered) in routes.iter().zip(delivered) {
        if delivered.is_ok() && (is_closed || *origin != switchover.from) {
            continue;
        }
        let last = received.iter().find(|last| last.channel == *channel);
        at_risk.push(UnprovenSource {
            instance: origin.clone(),
            channel: channel.clone(),
            // The SCN of a relay means nothing at the origin.
            scn: last.filter(|last| last.instance == *origin).and_then(|last| last.scn),
            time_ms: last.and_then(|last| last.time_ms),
        });
    }
    at_risk
}
