//! Handles `weft home move`. It checks that the move can succeed, claims the buckets for their new site, and
//! waits for the result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use weft_core::cluster::home::{BucketSet, SharedMap};

use super::mover::pass_barrier;
use super::request::{HomeQuestion, HomeReport, InboundState, MapSites};
use crate::admin::CommandError;
use crate::admin::homes::{MoveOrder, MoveResult, SiteAtRisk};
use crate::barrier::Barrier;
use crate::config::Span;
use crate::node::peers::forward::refused;

/// A planned move is refused if the sites do not catch up within this time, because its buckets would stay closed for long.
const CATCH_UP_MAX: Duration = Duration::from_secs(20);
/// Even an order that does not wait for its move allows this time, or the move could never start.
const CATCH_UP_MIN: Duration = Duration::from_secs(2);
/// How often what the move waits for is read again.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Starts the move unless it has started already, and waits for it until the order's timeout.
pub async fn move_buckets(sites: MapSites<'_>, order: &MoveOrder) -> Result<MoveResult, CommandError> {
    let deadline = Instant::now() + order.timeout;
    let taking_part = taking_part(sites, order)?;
    let mut report = start(sites, order, &taking_part).await.map_err(refused)?;
    let mut silence = None;
    loop {
        let mut result = result_of(&report, order)?;
        let left = deadline.saturating_duration_since(Instant::now());
        if result.finished || left.is_zero() {
            result.waits_for = silence.or(result.waits_for);
            return Ok(result);
        }
        let watch = HomeQuestion::Watch { after: Some(report.version), within: left.min(LOOK_EVERY) };
        match sites.report(&order.to, watch).await {
            Ok(newer) => (report, silence) = (newer, None),
            Err(why) => {
                silence = Some(format!("site {} does not report on the move: {why}", order.to));
                sleep(left.min(LOOK_EVERY)).await;
            }
        }
    }
}

/// Checks the names and numbers of the order, and returns the sites that it does not leave out.
fn taking_part(sites: MapSites<'_>, order: &MoveOrder) -> Result<BTreeSet<String>, CommandError> {
    let (options, count) = (sites.options, sites.options.rule.buckets());
    let all: Vec<String> = options.instances.keys().cloned().collect();
    if let Some(site) = order.without.iter().chain([&order.to]).find(|site| !all.contains(site)) {
        return Err(CommandError::NotFound(format!(
            "home map {} has no site {site}. Choose one of these: {}",
            options.name,
            all.join(", ")
        )));
    }
    if let Some(bucket) = order.buckets.greatest().filter(|bucket| *bucket >= count) {
        return Err(CommandError::NotFound(format!(
            "home map {} has no bucket {bucket}. Its buckets are 0-{}",
            options.name,
            count - 1
        )));
    }
    let taking_part: BTreeSet<String> =
        all.into_iter().filter(|site| !order.without.contains(site)).collect();
    if options.hops_among(&taking_part).is_none() {
        return Err(refused(format!(
            "the remaining sites of home map {} are connected only through a site that the move leaves out. Also \
             leave out the sites that cannot reach {}",
            options.name, order.to
        )));
    }
    Ok(taking_part)
}

/// Returns the new home's map, which has the claim.
async fn start(
    sites: MapSites<'_>,
    order: &MoveOrder,
    taking_part: &BTreeSet<String>,
) -> Result<HomeReport, String> {
    let not_started = |why: String| format!("the move was not started: {why}");
    // The new home may just have reconnected, and must know all earlier moves before it claims.
    let (mut known, mut silent): (Option<SharedMap>, _) = (None, None);
    let asking: Vec<_> = taking_part.iter().map(|site| sites.report(site, HomeQuestion::Stored)).collect();
    for (site, reply) in taking_part.iter().zip(join_all(asking).await) {
        match reply {
            Ok(theirs) => known.get_or_insert_with(|| theirs.shared.clone()).merge(&theirs.shared),
            Err(why) if *site == order.to => return Err(not_started(why)),
            Err(why) => {
                let advice = format!("If that site is lost, force the move with --without {site}");
                silent = Some(not_started(format!("site {site} does not report its map: {why}. {advice}")));
            }
        }
    }
    let known = known.expect("the new home takes part, and has replied");
    let report = sites.report(&order.to, HomeQuestion::Exchange(known)).await.map_err(not_started)?;
    let needs_claim = !report.shared.to_claim(&order.to, &order.buckets, &order.without).is_empty();
    let is_under_way = !needs_claim && !moving(&report, &order.buckets).is_empty();
    if let Some(why) = silent.filter(|_| !is_under_way) {
        return Err(why);
    } else if !needs_claim {
        return Ok(report);
    }
    let inbound = running_directions(sites, taking_part).await.map_err(not_started)?;
    if order.without.is_empty() {
        catch_up(sites, taking_part, catch_up_limit(order.timeout)).await.map_err(not_started)?;
    }
    let received = |site: &String| {
        let from = &sites.options.instances[site];
        let from_site =
            |states: &Vec<InboundState>| Some(states.iter().find(|one| one.from == *from)?.received);
        // Without a direct channel, the new home gets what the relays have received.
        let direct = inbound.get(&order.to).and_then(from_site);
        (site.clone(), direct.or_else(|| inbound.values().filter_map(from_site).min()).flatten())
    };
    let without = order.without.iter().map(received).collect();
    let claim = HomeQuestion::Claim { buckets: order.buckets.clone(), without };
    sites.report(&order.to, claim).await.map_err(|why| format!("the move may not have started: {why}"))
}

/// The directions into each site. It fails unless all directions between these sites run.
async fn running_directions(
    sites: MapSites<'_>,
    taking_part: &BTreeSet<String>,
) -> Result<BTreeMap<String, Vec<InboundState>>, String> {
    let asking: Vec<_> = taking_part.iter().map(|site| sites.inbound(site)).collect();
    let mut inbound = BTreeMap::new();
    for (site, reply) in taking_part.iter().zip(join_all(asking).await) {
        let states = reply?;
        let takes_part = |state: &&InboundState| {
            taking_part.iter().any(|site| sites.options.instances[site] == state.from)
        };
        if let Some(obstacle) = states.iter().filter(takes_part).find_map(|state| state.obstacle.clone()) {
            return Err(obstacle);
        }
        inbound.insert(site.clone(), states);
    }
    Ok(inbound)
}

fn catch_up_limit(order_timeout: Duration) -> Duration {
    order_timeout.clamp(CATCH_UP_MIN, CATCH_UP_MAX)
}

async fn catch_up(
    sites: MapSites<'_>,
    taking_part: &BTreeSet<String>,
    limit: Duration,
) -> Result<(), String> {
    let barrier = Barrier::new(sites.router);
    let passed = timeout(limit, pass_barrier(&barrier, sites.options, taking_part)).await;
    let or_longer = if limit < CATCH_UP_MAX { ", or with a longer timeout" } else { "" };
    passed.map_err(|_| {
        format!(
            "replication did not catch up within {} ({}). Repeat the move when the lag is smaller{or_longer}",
            Span(limit),
            barrier.waits_for().join("; ")
        )
    })
}

fn moving(report: &HomeReport, buckets: &BucketSet) -> BucketSet {
    report.shared.select(|state| !state.is_open()).intersection(buckets)
}

fn result_of(report: &HomeReport, order: &MoveOrder) -> Result<MoveResult, CommandError> {
    let lost = report.shared.select(|state| state.claim.site != order.to).intersection(&order.buckets);
    if let Some(winner) = lost.greatest().and_then(|bucket| report.shared.state(bucket)) {
        return Err(refused(format!(
            "another move has claimed buckets {lost}, for example for site {}. The move to {} continues only for its \
             other buckets. Run weft home show to see the map",
            winner.claim.site, order.to
        )));
    }
    let moving = moving(report, &order.buckets);
    let left_out = report.shared.left_out(&order.buckets);
    let own = report.waits_for.iter().find(|(claim, _)| report.shared.moving_under(claim).overlaps(&moving));
    let waits_for =
        own.map_or_else(|| format!("site {} is starting the move", order.to), |(_, text)| text.clone());
    Ok(MoveResult {
        finished: moving.is_empty(),
        proven: moving.is_empty() && left_out.is_empty(),
        at_risk: left_out.into_iter().map(|(site, risk)| SiteAtRisk::new(site, &risk)).collect(),
        waits_for: (!moving.is_empty()).then_some(waits_for),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_catches_up_for_its_timeout_within_limits() {
        let limits = [0, 5, 3_600].map(|seconds| catch_up_limit(Duration::from_secs(seconds)).as_secs());
        assert_eq!(limits, [2, 5, 20]);
    }
}
