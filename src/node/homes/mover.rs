//! Carries out the moves of a home map's buckets to this site. It needs only the claims that are stored in
//! the map, so another node can take over at any time.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::sleep;
use weft_core::cluster::home::{BucketMove, HomeClaim, MapChange, MoveStep, SiteMap};
use weft_core::common::instance::DirectionName;

use super::request::{HomeQuestion, MapSites};
use crate::barrier::Barrier;
use crate::config::HomeOptions;
use crate::node::serving::homes::LocalMap;

const ASK_AGAIN_AFTER: Duration = Duration::from_millis(25);
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Never returns.
pub async fn keep_moving(local: &LocalMap, sites: MapSites<'_>) {
    let mut running: FuturesUnordered<BoxFuture<'_, HomeClaim>> = FuturesUnordered::new();
    let mut started: BTreeSet<HomeClaim> = BTreeSet::new();
    loop {
        let known = started.clone();
        let has_new_claim = move |map: &SiteMap| !map.pending_claims().is_subset(&known);
        tokio::select! {
            Some(claim) = running.next() => {
                local.waits_for.update(|waits| waits.remove(&claim));
                started.remove(&claim);
            }
            map = local.until(has_new_claim) => {
                for claim in map.pending_claims().into_iter().filter(|claim| started.insert(claim.clone())) {
                    let all = local.options.instances.keys().cloned().collect();
                    let steps = BucketMove::new(&map.shared, claim, all, local.options.decider.as_deref());
                    running.push(Mover { local, sites, steps }.run().boxed());
                }
            }
        }
    }
}

/// Returns once each of the sites has applied everything that the others have committed until now.
pub async fn pass_barrier(barrier: &Barrier<'_>, options: &HomeOptions, sites: &BTreeSet<String>) {
    let directions = options.directions_among(sites);
    let hops = options.hops_among(sites).unwrap_or(sites.len());
    if hops == 1 {
        return barrier.pass(&directions).await;
    }
    // A replica that is promoted at a relay may lack changes that had already arrived there.
    loop {
        let before = source_epochs(barrier, &directions).await;
        for _ in 0..hops {
            barrier.pass(&directions).await;
        }
        if source_epochs(barrier, &directions).await == before {
            return;
        }
    }
}

async fn source_epochs(barrier: &Barrier<'_>, directions: &[DirectionName]) -> Vec<u32> {
    let positions: Vec<_> = directions.iter().map(|direction| barrier.position(&direction.from)).collect();
    join_all(positions).await.iter().map(|position| position.epoch).collect()
}

struct Mover<'a> {
    local: &'a LocalMap,
    sites: MapSites<'a>,
    steps: BucketMove,
}

impl Mover<'_> {
    /// Returns its claim when the buckets are open, or all of them have a greater claim.
    async fn run(mut self) -> HomeClaim {
        let (local, claim) = (self.local, self.steps.claim.clone());
        let own = claim.clone();
        let has_ended = move |map: &SiteMap| !map.pending_claims().contains(&own);
        tokio::select! {
            () = self.take_steps() => {}
            _ = local.until(has_ended) => {}
        }
        claim
    }

    async fn take_steps(&mut self) {
        while let Some(step) = self.steps.step() {
            match step {
                MoveStep::Confirm => self.confirm_all().await,
                MoveStep::Barrier => self.barrier().await,
                MoveStep::Settle => self.settle().await,
                MoveStep::Open => self.open().await,
            }
            self.steps.advance();
        }
    }

    fn note(&self, waits_for: String) {
        self.local.waits_for.update(|waits| waits.insert(self.steps.claim.clone(), waits_for));
    }

    async fn confirm_all(&self) {
        let all: Vec<_> = self.steps.sites.iter().map(|site| self.confirm(site)).collect();
        join_all(all).await;
    }

    async fn confirm(&self, site: &str) {
        loop {
            let (waits_for, pause) = match self.why_unconfirmed(site).await {
                Ok(None) => return,
                Ok(Some(why)) => {
                    (format!("site {site} has not closed the buckets yet: {why}"), ASK_AGAIN_AFTER)
                }
                Err(why) => (format!("site {site} has not confirmed the move: {why}"), TRY_AGAIN_AFTER),
            };
            self.note(waits_for);
            sleep(pause).await;
        }
    }

    async fn why_unconfirmed(&self, site: &str) -> Result<Option<String>, String> {
        let own = self.local.current().await?;
        let theirs = self.sites.report(site, HomeQuestion::Exchange(own.shared.clone())).await?;
        let own = self.local.merge(&theirs.shared).await?;
        if self.steps.is_confirmed_by(&own.shared, &theirs.shared, &theirs.writable) {
            return Ok(None);
        }
        let usual = "it waits for the drain time, and then for the transactions that have locked weft.home";
        Ok(Some(theirs.not_closed.unwrap_or_else(|| usual.to_owned())))
    }

    async fn barrier(&self) {
        let barrier = Barrier::new(self.sites.router);
        let report = async {
            loop {
                self.note(format!(
                    "the sites are exchanging their last changes: {}",
                    barrier.waits_for().join("; ")
                ));
                sleep(ASK_AGAIN_AFTER).await;
            }
        };
        tokio::select! {
            biased;
            () = pass_barrier(&barrier, &self.local.options, &self.steps.sites) => {}
            () = report => {}
        }
    }

    async fn settle(&self) {
        let Some(site) = &self.local.options.decider else { return };
        // The first reply limits the wait to the conflicts that are open now.
        let mut at_most = u64::MAX;
        loop {
            match self.sites.open_conflict(site, at_most).await {
                Ok(None) => return,
                Ok(Some(id)) => {
                    at_most = id;
                    self.note(format!("site {site} has not resolved conflict {id} yet"));
                    sleep(ASK_AGAIN_AFTER).await;
                }
                Err(why) => {
                    self.note(format!("site {site} has not reported its open conflicts: {why}"));
                    sleep(TRY_AGAIN_AFTER).await;
                }
            }
        }
    }

    async fn open(&self) {
        let open = MapChange::Open(self.steps.claim.clone());
        self.note(format!("{} is opening the buckets", self.local.instance));
        while let Err(why) = self.local.change(&open).await {
            self.note(format!("{} cannot open the buckets yet: {why}", self.local.instance));
            sleep(TRY_AGAIN_AFTER).await;
        }
        let (map, generation) = (&self.local.options.name, self.steps.claim.generation);
        tracing::info!(map, instance = self.local.instance, generation, "a move of buckets has ended");
    }
}
