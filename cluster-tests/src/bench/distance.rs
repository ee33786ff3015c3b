//! Benchmarks catching up over links with long round-trip times. The applier runs next to its target, so
//! distance should cost nothing.

use std::thread;
use std::time::Duration;

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::prepared::Prepared;
use super::weft::Sites;
use crate::network::{Network, NetworkHost};
use crate::servers::Flavour;

/// Round trips between the sites, in milliseconds.
const ROUND_TRIPS_MS: [u64; 3] = [2, 20, 100];

/// The backlog is this many times larger than in other benchmarks, because a third of the usual one would
/// arrive within a second.
const TIMES: u64 = 3;

/// Measures catching up with each round-trip time and without delay. Returns nothing if no test network can
/// be created.
pub async fn measure(percent: u64, rounds: u32) -> Vec<Figure> {
    let prepared = Prepared::make(Flavour::MariaDb, Backlog::B, TIMES * percent).await;
    // The thread that creates a network stays in its namespace.
    let measured = thread::spawn(move || {
        let network = Network::lay("the part on distance", 2)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Some(
            runtime
                .expect("the system gives what a runtime needs")
                .block_on(rates(network, &prepared, rounds)),
        )
    });
    let measured =
        tokio::task::spawn_blocking(move || measured.join()).await.expect("waiting does not panic");
    measured.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).unwrap_or_default()
}

async fn rates(mut network: Network, prepared: &Prepared, rounds: u32) -> Vec<Figure> {
    let servers = [0, 1].map(|site| network.host(site));
    let nodes = [0, 1].map(|site| network.host(site));
    let mut figures = Vec::new();
    for round_trip_ms in ROUND_TRIPS_MS {
        let mut ratios = Vec::new();
        for round in 1..=rounds {
            let near = rate(&network, prepared, (&servers, &nodes), 0).await;
            let far = rate(&network, prepared, (&servers, &nodes), round_trip_ms).await;
            eprintln!("  round {round}: {near:.0} rows/s; {far:.0} over {round_trip_ms} ms");
            ratios.push(far / near);
        }
        figures.push(Figure {
            what: format!("round trip of {round_trip_ms} ms between sites: rate, to none"),
            unit: "x",
            measured: Spread::of(ratios),
            target: Target::AtLeast(0.85),
        });
    }
    figures
}

async fn rate(
    network: &Network,
    prepared: &Prepared,
    (servers, nodes): (&[NetworkHost; 2], &[NetworkHost; 2]),
    round_trip_ms: u64,
) -> f64 {
    network.line.set(Duration::from_micros(round_trip_ms * 500), 0);
    let sites = Sites::paused_on(prepared, servers, nodes).await;
    sites.rate_under_way(prepared).await
}
