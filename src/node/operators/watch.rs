//! Starts the automatic comparisons of [`crate::watch`] for each instance, and runs them for as long as this
//! node serves that instance.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use weft_actors::job::{self, Job};
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::panics::Panicked;

use crate::config::Channel;
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;
use crate::repair::sites::RepairSites;
use crate::watch::comparer::Comparer;
use crate::watch::continuous::ContinuousComparison;
use crate::watch::orphans::OrphanSettler;
use crate::watch::rechecker::MarkedTableChecker;

const BROKEN_FOR: Duration = Duration::from_secs(60);

/// Runs for as long as the configuration is in use.
pub fn attend<'a>(runtime: &'a Runtime, sites: &'a dyn RepairSites) -> BoxFuture<'a, ()> {
    join_all(runtime.workers.iter().map(|worker| attend_to(runtime, sites, worker).boxed())).map(drop).boxed()
}

async fn attend_to(runtime: &Runtime, sites: &dyn RepairSites, worker: &InstanceWorker) {
    let deployment = &*runtime.neighbours.deployment;
    let Some(marks) = runtime.marks.get(&worker.instance).filter(|marks| !marks.channels.is_empty()) else {
        return;
    };
    let start = move || {
        let mut work = vec![marks.keep_reading().boxed()];
        for name in marks.channels.keys() {
            let comparer = Comparer { deployment, channel: &deployment.channels[name], sites };
            work.push(
                keep_running(comparer.channel, move || {
                    MarkedTableChecker::new(comparer, marks).run().boxed()
                })
                .boxed(),
            );
            work.push(
                keep_running(comparer.channel, move || watch(runtime, worker, comparer).boxed()).boxed(),
            );
            work.push(
                keep_running(comparer.channel, move || settle(runtime, worker, comparer).boxed()).boxed(),
            );
        }
        Job::new(join_all(work).map(drop))
    };
    worker.while_serving(start).await;
}

/// Compares the channel continuously, if that is wanted and the instance is the target of its first direction.
async fn watch(runtime: &Runtime, worker: &InstanceWorker, comparer: Comparer<'_>) -> Infallible {
    let channel = comparer.channel;
    let direction = worker.directions.iter().find(|direction| direction.channel == channel.name);
    let direction = direction.filter(|_| channel.directions[0].to == worker.instance);
    let (Some(limits), Some(direction)) = (channel.verify, direction) else {
        return std::future::pending().await;
    };
    let watcher = ContinuousComparison {
        comparer,
        limits,
        direction,
        servers: &runtime.servers[&worker.instance],
        marks: &runtime.marks[&worker.instance].channels[&channel.name],
        clock: &WallClock,
        shown: &runtime.watched[&channel.name],
    };
    watcher.run().await
}

/// Settles the orphans of a two-way channel.
async fn settle(runtime: &Runtime, worker: &InstanceWorker, comparer: Comparer<'_>) -> Infallible {
    let direction = worker.directions.iter().find(|direction| direction.channel == comparer.channel.name);
    let Some(direction) = direction.filter(|_| comparer.channel.is_two_way()) else {
        return std::future::pending().await;
    };
    let (instance, servers) = (&*worker.instance, &*runtime.servers[&worker.instance]);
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
