//! Starts the automatic comparisons of [`crate::watch`] for each instance, and runs them for as long as this
//! node serves that instance.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use weft_actors::caught::Panicked;
use weft_actors::job::{self, Job};
use weft_actors::node::post::Post;

use crate::config::Channel;
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;
use crate::repair::sites::RepairSites;
use crate::watch::comparer::Comparer;
use crate::watch::orphans::OrphanSettler;
use crate::watch::resolver::Resolver;
use crate::watch::watcher::Watcher;

const BROKEN_FOR: Duration = Duration::from_secs(60);

/// Runs for as long as the configuration is in use.
pub fn attend<'a>(runtime: &'a Runtime, sites: &'a dyn RepairSites) -> BoxFuture<'a, ()> {
    join_all(runtime.posts.iter().map(|post| attend_to(runtime, sites, post).boxed())).map(drop).boxed()
}

async fn attend_to(runtime: &Runtime, sites: &dyn RepairSites, post: &Post) {
    let (deployment, marks) = (&*runtime.neighbours.deployment, &runtime.marks[&post.instance]);
    if marks.channels.is_empty() {
        return;
    }
    let start = move || {
        let mut work = vec![marks.keep_reading().boxed()];
        for name in marks.channels.keys() {
            let comparer = Comparer { deployment, channel: &deployment.channels[name], sites };
            work.push(
                keep_running(comparer.channel, move || Resolver::new(comparer, marks).run().boxed()).boxed(),
            );
            work.push(keep_running(comparer.channel, move || watch(runtime, post, comparer).boxed()).boxed());
            work.push(
                keep_running(comparer.channel, move || settle(runtime, post, comparer).boxed()).boxed(),
            );
        }
        Job::new(join_all(work).map(drop))
    };
    post.while_serving(start).await;
}

/// Compares the channel continuously, if that is wanted and the instance is the target of its first direction.
async fn watch(runtime: &Runtime, post: &Post, comparer: Comparer<'_>) -> Infallible {
    let channel = comparer.channel;
    let direction = post.directions.iter().find(|direction| direction.channel == channel.name);
    let direction = direction.filter(|_| channel.directions[0].to == post.instance);
    let (Some(limits), Some(direction)) = (channel.verify, direction) else {
        return std::future::pending().await;
    };
    let watcher = Watcher {
        comparer,
        limits,
        direction,
        servers: &runtime.servers[&post.instance],
        marks: &runtime.marks[&post.instance].channels[&channel.name],
        clock: &WallClock,
        shown: &runtime.watched[&channel.name],
    };
    watcher.run().await
}

/// Settles the orphans of a two-way channel.
async fn settle(runtime: &Runtime, post: &Post, comparer: Comparer<'_>) -> Infallible {
    let direction = post.directions.iter().find(|direction| direction.channel == comparer.channel.name);
    let Some(direction) = direction.filter(|_| comparer.channel.is_two_way()) else {
        return std::future::pending().await;
    };
    let (instance, servers) = (&*post.instance, &*runtime.servers[&post.instance]);
    OrphanSettler { comparer, instance, servers, target: direction.target() }.run().await
}

async fn keep_running<'a>(channel: &Channel, run: impl Fn() -> BoxFuture<'a, Infallible>) -> Infallible {
    let report = |panicked: Panicked| {
        tracing::error!(
            channel = channel.name,
            %panicked,
            "an automatic comparison restarts in a minute, because of an internal error. Please report this \
             bug"
        );
    };
    job::restart_after_panics(BROKEN_FOR, run, report).await
}
