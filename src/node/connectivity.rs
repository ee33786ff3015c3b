//! Checks whether this node can reach what it needs to serve an instance: the database, and the sites from
//! which changes arrive. If only this node is cut off, the site can assign the instance to another node.
//!
//! This module also starts the other background tasks that run for as long as one configuration is in use.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{Either, join_all, join5};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use weft_actors::node::instance_worker::{InstanceWorker, ReachCheck, Role};
use weft_actors::ports::archive::WritableArchive;
use weft_actors::shared_cell::SharedCell;
use weft_actors::task;
use weft_core::cluster::site::health::{DependencyHealth, HealthThresholds};
use weft_core::cluster::site::{Reach, ReachObservation};
use weft_core::common::time::Micros;

use crate::node::operators::{conflicts, switchover, watch};
use crate::node::runtime::Runtime;
use crate::node::view::stalls;
use crate::node::view::status::NodeState;
use crate::node::{auto_increment, unlogged_cascades};
use weft_mysql::probe::PrimaryProbe;
use weft_mysql::servers::Servers;

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The pause between two probes of a database.
const ASK_AFTER: Duration = Duration::from_millis(300);
/// A database is reported as down after it has been silent for this long. That is longer than a busy one
/// keeps a new session waiting.
const DOWN_AFTER: Duration = Duration::from_secs(3);

/// How long a change in the reachability of its members must last before it can move a global instance.
const MEMBERS_SETTLE: Duration = Duration::from_secs(5);

/// The handle of the background tasks of one configuration.
pub struct BackgroundTasks(JoinHandle<()>);

impl BackgroundTasks {
    /// Stops the tasks, and returns when they no longer hold any part of the runtime.
    pub async fn end(self) {
        self.0.abort();
        let _ = self.0.await;
    }
}

/// Starts the connectivity checks, and the tasks for copies, feeds, home maps, switchovers, archives and
/// comparisons.
pub fn start_background_tasks(state: Arc<NodeState>, runtime: Arc<Runtime>) -> BackgroundTasks {
    BackgroundTasks(task::spawn(task::vital("monitoring databases, copies and feeds", async move {
        let monitors = runtime.workers.iter().map(|worker| {
            let Some(servers) = runtime.servers.get(&worker.instance).cloned() else {
                return Either::Left(keep_judging_global(&runtime, worker));
            };
            let answered = SharedCell::default();
            Either::Right(
                join5(
                    keep_asking(servers, answered.clone()),
                    ConnectivityMonitor::new(&state, &runtime, worker, answered).keep_looking(),
                    unlogged_cascades::keep_looking(&runtime, worker),
                    auto_increment::keep_looking(&runtime, worker),
                    conflicts::keep_counting(&runtime, worker),
                )
                .map(drop),
            )
        });
        let router = &state.switchovers.0;
        let fences: Vec<_> = runtime
            .workers
            .iter()
            .map(|worker| switchover::keep(router, &state.audit, &runtime, worker))
            .collect();
        tokio::join!(
            join_all(monitors),
            join_all(fences),
            stalls::keep_looking(&state, &runtime),
            state.copies.attend(&runtime),
            state.feeds.attend(&runtime),
            state.gateway.attend(&runtime),
            state.homes.attend(&runtime),
            state.archives.attend(&runtime),
            watch::attend(&runtime, &*state.repairs.sites)
        );
    })))
}

/// Scores this node for a global instance, which needs a working disk and a connection to every member.
async fn keep_judging_global(runtime: &Runtime, worker: &InstanceWorker) {
    let is_member = |other: &&Arc<InstanceWorker>| {
        let global = runtime.neighbours.deployment.global(&worker.instance);
        global.is_some_and(|global| global.has_member(&other.instance))
    };
    let members: Vec<&Arc<InstanceWorker>> = runtime.workers.iter().filter(is_member).collect();
    let (mut reaches_all, mut since) = (true, Instant::now());
    loop {
        let role = worker.role.borrow().clone();
        let serves = matches!(role, Role::Serve { .. });
        let now = members.iter().all(|member| member.reach() != Some(Reach::NOTHING));
        if std::mem::replace(&mut reaches_all, now) != now {
            since = Instant::now();
        }
        // Nodes notice a change at different times, so the serving node gets the benefit of the doubt. The log then
        // stays where it is when a member joins, or fails or returns for all nodes.
        let is_fit = if since.elapsed() < MEMBERS_SETTLE { serves } else { reaches_all };
        let sight = ReachObservation {
            serves,
            fails_here: runtime
                .archives
                .get(&worker.instance)
                .is_some_and(|plan| plan.archive.0.is_failing()),
            lacks_history: false,
            database: true,
            heard: is_fit.into(),
            served_with: runtime.neighbours.served_with(&worker.instance),
        };
        let reach = sight.judge().filter(|_| !matches!(role, Role::Rest | Role::Leave));
        worker.reach_check.update(|known| *known = reach.map(|reach| ReachCheck { reach, serves }));
        sleep(LOOK_EVERY).await;
    }
}

/// Keeps probing the database, and records when it last responded.
async fn keep_asking(servers: Arc<Servers>, answered: SharedCell<Option<Instant>>) {
    let mut probe = PrimaryProbe::new(servers);
    loop {
        if probe.answers().await {
            answered.update(|at| *at = Some(Instant::now()));
        }
        sleep(ASK_AFTER).await;
    }
}

/// Monitors the connectivity for one instance.
struct ConnectivityMonitor<'a> {
    state: &'a NodeState,
    runtime: &'a Runtime,
    worker: &'a InstanceWorker,
    began: Instant,
    answered: SharedCell<Option<Instant>>,
    database: DependencyHealth,
    /// When the database last counted as reachable, measured from `began`.
    there_at: Duration,
    /// The newest heartbeat that this node has read.
    heartbeat: Option<(Micros, Micros)>,
    /// The other sites that changes for the instance come from.
    sites: BTreeMap<String, DependencyHealth>,
}

impl<'a> ConnectivityMonitor<'a> {
    fn new(
        state: &'a NodeState,
        runtime: &'a Runtime,
        worker: &'a InstanceWorker,
        answered: SharedCell<Option<Instant>>,
    ) -> ConnectivityMonitor<'a> {
        let health_of = |rhythm| DependencyHealth::new(rhythm, Duration::ZERO);
        let sources = worker
            .directions
            .iter()
            .map(|direction| &runtime.neighbours.deployment.instances[&direction.from].site);
        let others = sources.filter(|site| **site != state.node.site);
        let thresholds_of = |site: &str| {
            let delay_max = runtime.neighbours.routes.delay_to(site);
            delay_max.map_or(HealthThresholds::SITE, HealthThresholds::site_behind_broker)
        };
        let sites = others.map(|site| (site.clone(), health_of(thresholds_of(site)))).collect();
        let database = health_of(HealthThresholds::DATABASE);
        ConnectivityMonitor {
            state,
            runtime,
            worker,
            began: Instant::now(),
            answered,
            database,
            there_at: Duration::ZERO,
            heartbeat: None,
            sites,
        }
    }

    async fn keep_looking(mut self) {
        loop {
            let reach_check = self.look();
            self.worker.reach_check.update(|known| *known = reach_check);
            let now = self.began.elapsed();
            if !self.worker.is_served() || self.database.counts(true, now) {
                self.there_at = now;
            }
            let silence = now - self.there_at + HealthThresholds::DATABASE.lost_after;
            self.runtime.is_down[&self.worker.instance].update(|is_down| *is_down = silence >= DOWN_AFTER);
            sleep(LOOK_EVERY).await;
        }
    }

    fn look(&mut self) -> Option<ReachCheck> {
        let now = self.began.elapsed();
        if let Some(at) = self.answered.get() {
            self.database.answered(at.saturating_duration_since(self.began));
        }
        self.hear_sites();
        let role = self.worker.role.borrow().clone();
        if matches!(role, Role::Rest | Role::Leave) {
            return None;
        }
        let serves = matches!(role, Role::Serve { .. });
        let capture = self.worker.captured.as_ref().map(|captured| captured.args.status_cell.get());
        // A heartbeat from the binlog also proves that the database is up, and arrives even while a busy
        // server delays the probe.
        let heartbeat =
            capture.as_ref().filter(|capture| capture.captures).and_then(|capture| capture.heartbeat);
        let is_new = std::mem::replace(&mut self.heartbeat, heartbeat) != heartbeat;
        if serves && is_new && heartbeat.is_some() {
            self.database.answered(now);
        }
        // The other nodes copy their archives from the one that serves, so all stop with it.
        let archive_fails =
            self.runtime.archives.get(&self.worker.instance).is_some_and(|plan| plan.archive.0.is_failing());
        let sight = ReachObservation {
            serves,
            fails_here: archive_fails || capture.as_ref().is_some_and(|capture| capture.fails_here),
            lacks_history: capture.as_ref().is_some_and(|capture| capture.lacks_history),
            database: self.database.counts(serves, now),
            heard: self.sites.values().filter(|site| site.counts(serves, now)).count(),
            served_with: self.runtime.neighbours.served_with(&self.worker.instance),
        };
        sight.judge().map(|reach| ReachCheck { reach, serves })
    }

    /// Records when a node of each of the other sites last responded to this node.
    fn hear_sites(&mut self) {
        let heard = self.state.heard.lock().unwrap_or_else(PoisonError::into_inner);
        for (report, at) in heard.values() {
            if let Some(site) = self.sites.get_mut(&report.site) {
                site.answered(at.received.saturating_duration_since(self.began.into_std()));
            }
        }
    }
}
