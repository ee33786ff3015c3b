//! Checks whether this node can reach what it needs to serve an instance: the database, and the sites from
//! which changes arrive. If only this node is cut off, the site can assign the instance to another node.
//!
//! This module also starts the other background tasks that run for as long as one configuration is in use.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::{join_all, join5};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use weft_actors::board::Board;
use weft_actors::node::post::{Looked, Post, Role};
use weft_actors::ports::archive::WritableArchive;
use weft_actors::task;
use weft_core::site::Sight;
use weft_core::site::pulse::{Pulse, Rhythm};
use weft_core::time::Micros;

use crate::node::operators::{conflicts, switchover, watch};
use crate::node::runtime::Runtime;
use crate::node::view::stalls;
use crate::node::view::status::NodeState;
use crate::node::{auto_increment, hazards};
use weft_mysql::probe::PrimaryProbe;
use weft_mysql::servers::Servers;

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The pause between two probes of a database.
const ASK_AFTER: Duration = Duration::from_millis(300);
/// A database is reported as down after it has been silent for this long. That is longer than a busy one
/// keeps a new session waiting.
const DOWN_AFTER: Duration = Duration::from_secs(3);

/// The handle of the background tasks of one configuration.
pub struct Looking(JoinHandle<()>);

impl Looking {
    /// Stops the tasks, and returns when they no longer hold any part of the runtime.
    pub async fn end(self) {
        self.0.abort();
        let _ = self.0.await;
    }
}

/// Starts the connectivity checks, and the tasks for copies, feeds, home maps, switchovers, archives and
/// comparisons.
pub fn look_out(state: Arc<NodeState>, runtime: Arc<Runtime>) -> Looking {
    Looking(task::spawn(task::vital("monitoring databases, copies and feeds", async move {
        let lookouts = runtime.posts.iter().map(|post| {
            let servers = runtime.servers[&post.instance].clone();
            let answered = Board::default();
            join5(
                keep_asking(servers, answered.clone()),
                Lookout::new(&state, &runtime, post, answered).keep_looking(),
                hazards::keep_looking(&runtime, post),
                auto_increment::keep_looking(&runtime, post),
                conflicts::keep_counting(&runtime, post),
            )
        });
        let router = &state.switchovers.0;
        let fences: Vec<_> =
            runtime.posts.iter().map(|post| switchover::keep(router, &state.audit, &runtime, post)).collect();
        tokio::join!(
            join_all(lookouts),
            join_all(fences),
            stalls::keep_looking(&state, &runtime),
            state.copies.attend(&runtime),
            state.feeds.attend(&runtime),
            state.homes.attend(&runtime),
            state.archives.attend(&runtime),
            watch::attend(&runtime, &*state.repairs.sites)
        );
    })))
}

/// Keeps probing the database, and records when it last responded.
async fn keep_asking(servers: Arc<Servers>, answered: Board<Option<Instant>>) {
    let mut probe = PrimaryProbe::new(servers);
    loop {
        if probe.answers().await {
            answered.update(|at| *at = Some(Instant::now()));
        }
        sleep(ASK_AFTER).await;
    }
}

/// Monitors the connectivity for one instance.
struct Lookout<'a> {
    state: &'a NodeState,
    runtime: &'a Runtime,
    post: &'a Post,
    began: Instant,
    answered: Board<Option<Instant>>,
    database: Pulse,
    /// When the database last counted as reachable, measured from `began`.
    there_at: Duration,
    /// The newest heartbeat that this node has read.
    heartbeat: Option<(Micros, Micros)>,
    /// The other sites that changes for the instance come from.
    sites: BTreeMap<String, Pulse>,
}

impl<'a> Lookout<'a> {
    fn new(
        state: &'a NodeState,
        runtime: &'a Runtime,
        post: &'a Post,
        answered: Board<Option<Instant>>,
    ) -> Lookout<'a> {
        let pulse = |rhythm| Pulse::new(rhythm, Duration::ZERO);
        let sources = post
            .directions
            .iter()
            .map(|direction| &runtime.neighbours.deployment.instances[&direction.from].site);
        let others = sources.filter(|site| **site != state.node.site);
        let sites = others.map(|site| (site.clone(), pulse(Rhythm::SITE))).collect();
        let database = pulse(Rhythm::DATABASE);
        Lookout {
            state,
            runtime,
            post,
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
            let looked = self.look();
            self.post.looked.update(|known| *known = looked);
            let now = self.began.elapsed();
            if !self.post.is_served() || self.database.counts(true, now) {
                self.there_at = now;
            }
            let silence = now - self.there_at + Rhythm::DATABASE.lost_after;
            self.runtime.is_down[&self.post.instance].update(|is_down| *is_down = silence >= DOWN_AFTER);
            sleep(LOOK_EVERY).await;
        }
    }

    fn look(&mut self) -> Option<Looked> {
        let now = self.began.elapsed();
        if let Some(at) = self.answered.get() {
            self.database.answered(at.saturating_duration_since(self.began));
        }
        self.hear_sites();
        let role = self.post.role.borrow().clone();
        if matches!(role, Role::Rest | Role::Leave) {
            return None;
        }
        let serves = matches!(role, Role::Serve { .. });
        let capture = self.post.captured.as_ref().map(|captured| captured.args.board.get());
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
            self.runtime.archives.get(&self.post.instance).is_some_and(|plan| plan.archive.0.is_failing());
        let sight = Sight {
            serves,
            fails_here: archive_fails || capture.as_ref().is_some_and(|capture| capture.fails_here),
            lacks_history: capture.as_ref().is_some_and(|capture| capture.lacks_history),
            database: self.database.counts(serves, now),
            heard: self.sites.values().filter(|site| site.counts(serves, now)).count(),
            served_with: self.runtime.neighbours.served_with(&self.post.instance),
        };
        sight.judge().map(|reach| Looked { reach, serves })
    }

    /// Records when a node of each of the other sites last responded to this node.
    fn hear_sites(&mut self) {
        let heard = self.state.heard.lock().unwrap_or_else(PoisonError::into_inner);
        for (report, at) in heard.values() {
            if let Some(site) = self.sites.get_mut(&report.site) {
                site.answered(at.saturating_duration_since(self.began.into_std()));
            }
        }
    }
}
