//! Maintains a site's copy of a home map. It stores the initial map, exchanges the map with the other sites,
//! and closes buckets that are moving away.

use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};
use weft_core::cluster::home::{MapChange, SharedMap, SiteMap};

use super::request::{HomeQuestion, MapSites};
use crate::node::serving::homes::LocalMap;

const EXCHANGE_EVERY: Duration = Duration::from_secs(1);
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Returns the tasks that maintain the map. They never end.
pub fn keep<'a>(local: &'a LocalMap, sites: MapSites<'a>) -> Vec<BoxFuture<'a, ()>> {
    let mut work = vec![keep_loading(local, sites).boxed(), keep_closing(local).boxed()];
    for site in other_sites(local) {
        work.push(keep_exchanging(local, sites, site).boxed());
    }
    work
}

fn other_sites(local: &LocalMap) -> Vec<&str> {
    local.options.instances.keys().map(String::as_str).filter(|site| *site != local.site).collect()
}

/// A former serving node may still have written the map, and a promoted replica may have an older one.
async fn keep_loading(local: &LocalMap, sites: MapSites<'_>) {
    loop {
        let loaded = match local.load().await {
            Ok(None) => store_first(local, sites).await,
            other => other.map(drop),
        };
        let problem = loaded.err();
        if let Some(problem) = problem.as_ref().filter(|_| local.not_stored.get() != problem) {
            tracing::warn!(map = local.options.name, instance = local.instance, %problem,
                "cannot load a home map; Weft will retry");
        }
        let pause = if problem.is_some() { TRY_AGAIN_AFTER } else { EXCHANGE_EVERY };
        local.not_stored.set(problem);
        sleep(pause).await;
    }
}

/// `initial` is used only if every other site replies that it has no map. Otherwise a new or rebuilt instance would open
/// buckets that have moved since.
async fn store_first(local: &LocalMap, sites: MapSites<'_>) -> Result<(), String> {
    let others = other_sites(local);
    let asking: Vec<_> = others.iter().map(|site| sites.stored(site)).collect();
    let replies = join_all(asking).await;
    let (mut found, mut silent): (Option<SharedMap>, _) = (None, None);
    for (site, reply) in others.into_iter().zip(replies) {
        match reply {
            Ok(Some(theirs)) => {
                local.require_same_rule(&theirs)?;
                found.get_or_insert_with(|| theirs.clone()).merge(&theirs);
            }
            Ok(None) => {}
            Err(why) => silent = Some(format!("site {site} must first report whether it has the map: {why}")),
        }
    }
    let shared = match (found, silent) {
        (Some(shared), _) => shared,
        (None, Some(why)) => return Err(why),
        (None, None) => SharedMap::new(local.options.rule.clone(), &local.options.initial),
    };
    local.store.create(&local.site, &shared).await.map_err(|error| error.to_string())?;
    tracing::info!(map = local.options.name, instance = local.instance, "stored a new home map");
    local.reload().await.map(drop)
}

/// Exchanges the map every second, and at once when it changes.
async fn keep_exchanging(local: &LocalMap, sites: MapSites<'_>, site: &str) {
    loop {
        let own = local.until(|_| true).await;
        let exchanged = match sites.report(site, HomeQuestion::Exchange(own.shared.clone())).await {
            Ok(theirs) => local.merge(&theirs.shared).await.map(drop),
            Err(why) => Err(why),
        };
        if let Err(why) = exchanged {
            tracing::debug!(map = local.options.name, site, why, "a home map was not exchanged");
        }
        let version = own.version;
        let _ = timeout(EXCHANGE_EVERY, local.until(move |map| map.version != version)).await;
    }
}

async fn keep_closing(local: &LocalMap) {
    loop {
        let closing = local.until(|map: &SiteMap| !map.closing().is_empty()).await.closing();
        let _ = timeout(local.options.drain, local.until(|map: &SiteMap| !map.may_drain())).await;
        let (map, instance, buckets) = (&local.options.name, &local.instance, closing.to_string());
        let close = MapChange::Close(closing);
        while let Err(why) = local.change(&close).await {
            if local.not_closed.get().as_ref() != Some(&why) {
                tracing::warn!(map, instance, buckets, why, "cannot close buckets yet; Weft will retry");
            }
            local.not_closed.set(Some(why));
            sleep(TRY_AGAIN_AFTER).await;
        }
        local.not_closed.set(None);
        tracing::info!(map, instance, buckets, "closed buckets that are moving to another site");
    }
}
