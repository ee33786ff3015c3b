//! The barrier, which waits until targets have applied everything that their sources had committed.
//!
//! `weft wait`, home moves, switchovers and repairs all rely on it. It takes the source's position and then
//! waits for the watermark of each direction. The nodes that serve the instances reply as soon as they have
//! made that progress. Nothing is written, so a source may be read-only.
//!
//! | Module | Purpose |
//! |---|---|
//! | `request` | The requests to the nodes that serve the instances. |
//! | `route` | The directions from one instance to another, through relays. |

pub mod request;
mod route;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all, try_join_all};
use tokio::time::{Instant, sleep, sleep_until};
use weft_actors::arrival::{ArrivalProbe, arrival};
use weft_actors::shared_cell::SharedCell;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;

use request::{BarrierReply, BarrierRequest, BarrierSites, SeenCommits};
pub use route::Route;

/// The shortest time between two requests that a node could not fulfil.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How long a node holds a request for a watermark. The first is short, so that a short timeout has a reason to report.
const HOLD_FIRST: Duration = Duration::from_millis(100);
const HOLD_LATER: Duration = Duration::from_secs(1);
/// A given position is checked at its source only if the target has not reached it after this time.
const CHECK_AFTER: Duration = Duration::from_millis(100);
const UNEXPECTED_REPLY: &str = "a node sent an unexpected reply. Run the same release of Weft on all nodes";

/// The source does not have a transaction that the caller has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissingCommit;

/// Waits without a time limit: through pauses, held tables, copies, failures of nodes and changes of primaries. All
/// methods are cancel-safe, and several can run at once.
pub struct Barrier<'a> {
    sites: &'a dyn BarrierSites,
    /// Why the barrier is waiting, by instance or direction.
    obstacles: SharedCell<BTreeMap<String, String>>,
}

impl<'a> Barrier<'a> {
    pub fn new(sites: &'a dyn BarrierSites) -> Barrier<'a> {
        Barrier { sites, obstacles: SharedCell::default() }
    }

    /// Returns sentences that say what the barrier is waiting for, or was waiting for when its future was
    /// dropped.
    pub fn waits_for(&self) -> Vec<String> {
        self.obstacles.get().into_values().collect()
    }

    /// The SCN that covers everything that the instance has committed until now.
    pub async fn position(&self, instance: &str) -> Scn {
        loop {
            if let Ok(position) = self.position_after(instance, &SeenCommits::default()).await {
                return position;
            }
        }
    }

    /// Returns once each direction has applied everything that its source has committed until now.
    pub async fn pass(&self, directions: &[DirectionName]) {
        let sources: BTreeSet<&str> = directions.iter().map(|direction| direction.from.as_str()).collect();
        let route_from = |from: &str| {
            let outgoing = directions.iter().filter(|direction| direction.from == from);
            Route {
                from: from.to_owned(),
                paths: outgoing.map(|direction| vec![direction.clone()]).collect(),
            }
        };
        let routes: Vec<Route> = sources.into_iter().map(route_from).collect();
        let all: Vec<_> = routes.iter().map(|route| self.deliver(route)).collect();
        join_all(all).await;
    }

    /// Returns once the route's target has applied everything that its source has committed until now.
    pub async fn deliver(&self, route: &Route) {
        while self.deliver_seen(route, &SeenCommits::default()).await.is_err() {}
    }

    /// The same up to `seen.scn`, if there is one. A target that is already past it is not delayed by its source.
    ///
    /// # Errors
    /// The source lacks what the caller has seen.
    pub async fn deliver_seen(&self, route: &Route, seen: &SeenCommits) -> Result<(), MissingCommit> {
        let Some(position) = seen.scn else {
            let position = self.position_after(&route.from, seen).await?;
            return self.follow_all(route, position, seen).await;
        };
        let is_missing = async {
            sleep(CHECK_AFTER).await;
            self.position_after(&route.from, seen).await.is_err()
        };
        tokio::select! {
            arrived = self.follow_all(route, position, seen) => arrived,
            true = is_missing => Err(MissingCommit),
        }
    }

    async fn follow_all(
        &self,
        route: &Route,
        position: Scn,
        seen: &SeenCommits,
    ) -> Result<(), MissingCommit> {
        let all: Vec<_> = route.paths.iter().map(|path| self.follow(path, position, seen)).collect();
        try_join_all(all).await.map(drop)
    }

    /// Follows the changes up to `position` along one path.
    async fn follow(
        &self,
        path: &[DirectionName],
        position: Scn,
        seen: &SeenCommits,
    ) -> Result<(), MissingCommit> {
        let (first, relayed) = path.split_first().expect("a path has a direction");
        let nothing = SeenCommits::default();
        loop {
            let epochs: Vec<_> = relayed.iter().map(|hop| self.position(&hop.from)).collect();
            let before = join_all(epochs).await;
            arrival(&PatientProbe { barrier: self, direction: first, seen }, Some(position)).await?;
            let mut has_same_relays = true;
            for (direction, before) in relayed.iter().zip(before) {
                let wanted = self.position(&direction.from).await;
                let passed =
                    arrival(&PatientProbe { barrier: self, direction, seen: &nothing }, Some(wanted)).await?;
                has_same_relays &= passed.is_some_and(|passed| passed.epoch == before.epoch);
            }
            // A replica that was promoted at a relay may lack changes that had already arrived there.
            if has_same_relays {
                return Ok(());
            }
        }
    }

    async fn position_after(&self, instance: &str, seen: &SeenCommits) -> Result<Scn, MissingCommit> {
        let note =
            |why: &str| self.note(instance, format!("the position of {instance} is not known yet: {why}"));
        note("its node has not replied");
        let mut goal = None;
        loop {
            let asked = Instant::now();
            let request = BarrierRequest::Position { seen: seen.clone(), goal };
            match self.sites.ask_serving_node(instance, request).await {
                Ok(BarrierReply::Reached(position)) => {
                    self.clear(instance);
                    return Ok(position);
                }
                Ok(BarrierReply::Missing) => return Err(MissingCommit),
                Ok(BarrierReply::Capturing(end)) => {
                    goal = Some(end);
                    note("Weft has not read its binlog to the end. If this persists, check weft status");
                }
                Err(why) => note(&why),
                Ok(_) => note(UNEXPECTED_REPLY),
            }
            sleep_until(asked + ASK_AGAIN_AFTER).await;
        }
    }

    async fn watermark(&self, direction: &DirectionName, wanted: Scn) -> Scn {
        let (name, DirectionName { channel, from, to }) = (direction.to_string(), direction);
        let note =
            |why: &str| self.note(&name, format!("channel {name} has not reached SCN {wanted}: {why}"));
        note("the changes are still on their way");
        let mut within = HOLD_FIRST;
        loop {
            let asked = Instant::now();
            let request =
                BarrierRequest::Watermark { channel: channel.clone(), from: from.clone(), wanted, within };
            match self.sites.ask_serving_node(to, request).await {
                Ok(BarrierReply::Reached(watermark)) if watermark >= wanted => {
                    self.clear(&name);
                    return watermark;
                }
                Ok(BarrierReply::Behind(why)) | Err(why) => note(&why),
                Ok(_) => note(UNEXPECTED_REPLY),
            }
            within = HOLD_LATER;
            sleep_until(asked + ASK_AGAIN_AFTER).await;
        }
    }

    fn note(&self, subject: &str, obstacle: String) {
        self.obstacles.update(|obstacles| obstacles.insert(subject.to_owned(), obstacle));
    }

    fn clear(&self, subject: &str) {
        self.obstacles.update(|obstacles| obstacles.remove(subject));
    }
}

/// Asks again until it has a reply.
struct PatientProbe<'a> {
    barrier: &'a Barrier<'a>,
    direction: &'a DirectionName,
    /// A new primary of the source must have these too.
    seen: &'a SeenCommits,
}

impl ArrivalProbe for PatientProbe<'_> {
    type Error = MissingCommit;

    fn position(&self) -> BoxFuture<'_, Result<Option<Scn>, MissingCommit>> {
        async move { self.barrier.position_after(&self.direction.from, self.seen).await.map(Some) }.boxed()
    }

    fn watermark(&self, wanted: Option<Scn>) -> BoxFuture<'_, Result<Option<Scn>, MissingCommit>> {
        async move { Ok(Some(self.barrier.watermark(self.direction, wanted.unwrap_or_default()).await)) }
            .boxed()
    }
}
