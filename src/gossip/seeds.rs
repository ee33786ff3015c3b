//! Resolves the peer addresses of the configured nodes, which gossip uses as seeds. It does so repeatedly,
//! because a DNS name may not exist yet or may change.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How often names are resolved.
const LOOK_UP_EVERY: Duration = Duration::from_secs(5);
/// The timeout of one lookup.
const LOOK_UP_MAX: Duration = Duration::from_secs(4);

/// The resolved addresses by `host:port`. A host that was not resolved yet has none.
pub(super) type SeedAddresses = BTreeMap<String, Vec<SocketAddr>>;

/// Resolves the names until all receivers are dropped. It returns early if there are only IP addresses.
pub(super) async fn look_up_for_ever(seeds: Vec<String>, found: watch::Sender<SeedAddresses>) {
    let (addresses, names): (Vec<_>, Vec<_>) =
        seeds.into_iter().partition(|seed| seed.parse::<SocketAddr>().is_ok());
    found.send_modify(|found| {
        found.extend(addresses.into_iter().map(|seed| (seed.clone(), seed.parse().into_iter().collect())));
    });
    while !names.is_empty() && !found.is_closed() {
        let looked_up = join_all(names.iter().map(|name| look_up(name))).await;
        for (name, addresses) in names.iter().zip(looked_up) {
            note(&found, name, addresses);
        }
        sleep(LOOK_UP_EVERY).await;
    }
}

/// Stores the result of a lookup. If it failed, the name keeps its previous addresses.
fn note(found: &watch::Sender<SeedAddresses>, name: &str, addresses: Result<Vec<SocketAddr>, String>) {
    let is_known = found.borrow().contains_key(name);
    match addresses {
        Ok(addresses) => found.send_modify(|found| {
            found.insert(name.to_owned(), addresses);
        }),
        Err(cause) if !is_known => {
            tracing::warn!(address = %name, %cause, "cannot resolve the peer address of another node; retrying");
            found.send_modify(|found| {
                found.insert(name.to_owned(), Vec::new());
            });
        }
        Err(_) => {}
    }
}

/// The addresses of a `host:port`.
pub(super) async fn look_up(name: &str) -> Result<Vec<SocketAddr>, String> {
    match timeout(LOOK_UP_MAX, lookup_host(name)).await {
        Ok(Ok(addresses)) => Ok(addresses.collect()),
        Ok(Err(cause)) => Err(cause.to_string()),
        Err(_) => Err(format!("the DNS lookup did not finish within {} s", LOOK_UP_MAX.as_secs())),
    }
}
