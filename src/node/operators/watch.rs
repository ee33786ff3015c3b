//! Runs a watcher for each channel that is compared all the time, while this node applies its first direction.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use weft_actors::caught::caught;
use weft_actors::node::post::Role;

use crate::config::Channel;
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;
use crate::repair::sites::RepairSites;
use crate::watch::watcher::Watcher;

const BROKEN_FOR: Duration = Duration::from_secs(60);

/// For as long as the configuration runs.
pub fn attend<'a>(runtime: &'a Runtime, sites: &'a dyn RepairSites) -> BoxFuture<'a, ()> {
    let channels = runtime.neighbours.deployment.channels.values();
    join_all(channels.map(|channel| attend_to(runtime, sites, channel).boxed())).map(drop).boxed()
}

async fn attend_to(runtime: &Runtime, sites: &dyn RepairSites, channel: &Channel) -> Option<()> {
    let (limits, to) = (channel.verify?, &channel.directions[0].to);
    let post = runtime.posts.iter().find(|post| post.instance == *to)?;
    let watcher = Watcher {
        deployment: &runtime.neighbours.deployment,
        channel,
        limits,
        direction: post.directions.iter().find(|direction| direction.channel == channel.name)?,
        servers: &runtime.servers[to],
        sites,
        clock: &WallClock,
        shown: &runtime.watched[&channel.name],
    };
    let mut role = post.role.subscribe();
    loop {
        let serving = role.wait_for(|role| matches!(role, Role::Serve { .. })).await.ok()?.clone();
        tokio::select! {
            never = keep_running(&watcher) => match never {},
            _ = role.wait_for(|role| *role != serving) => {}
        }
    }
}

/// A row that breaks it is met again after a restart: replication need not end for that. Its round is late, and alerted.
async fn keep_running(watcher: &Watcher<'_>) -> Infallible {
    loop {
        let Err(panicked) = caught(watcher.run()).await;
        tracing::error!(channel = watcher.channel.name, %panicked, "comparing broke; report this");
        tokio::time::sleep(BROKEN_FOR).await;
    }
}
