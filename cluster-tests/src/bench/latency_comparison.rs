//! Compares the replication latency of Weft and native replication, both when idle and at half of the maximum
//! write rate.

use std::time::Duration;

use super::figures::{Figure, Spread, Target};
use super::latency::{self, InsertLoad, Latency};
use super::prepared::Prepared;
use super::weft::{BenchChannel, SHARDS, Sites};
use super::{backlog::Backlog, native};
use crate::servers::Flavour;

/// How long clients write to find their maximum rate.
const TRIAL: Duration = Duration::from_secs(3);

/// First ids of the timed rows: with little to do, and under load.
const IDS: [u64; 2] = [1_000_000_000, 1_500_000_000];

/// What the rounds brought.
#[derive(Default)]
struct DelayRounds {
    /// Median above that of native replication; one way, and last-write-wins.
    above_native: [Vec<f64>; 2],
    p99: [Vec<f64>; 2],
    p99_loaded: Vec<f64>,
}

/// Times single rows so many times.
pub async fn measure(flavour: Flavour, rounds: u32) -> Vec<Figure> {
    let prepared = Prepared::make(flavour, Backlog::B, 0).await;
    let mut seen = DelayRounds::default();
    for round in 1..=rounds {
        let (source, target) = native::replica(&prepared).await;
        let native = latency::measure(&source, &target, IDS[0]).await;
        drop((source, target));
        for (index, ways) in [BenchChannel::One, BenchChannel::Both].into_iter().enumerate() {
            let sites = Sites::start(&prepared, false, ways, SHARDS).await;
            sites.wait_target(&prepared.end).await;
            let light = latency::measure(&sites.source, &sites.target, IDS[0]).await;
            seen.above_native[index].push(light.p50 - native.p50);
            seen.p99[index].push(light.p99);
            eprintln!("  round {round}: {}: {}; native: {}", ways.name(), said(light), said(native));
            if ways == BenchChannel::One {
                let loaded = half_loaded(&sites).await;
                seen.p99_loaded.push(loaded.p99);
                eprintln!("  round {round}: at half of the clients' rate: {}", said(loaded));
            }
        }
    }
    figures(flavour, seen)
}

/// Times rows while clients write half of what they can while Weft replicates.
async fn half_loaded(sites: &Sites) -> Latency {
    let load = InsertLoad::start(&sites.source, 0, None).await;
    tokio::time::sleep(TRIAL).await;
    let per_second = load.finish().await as f64 / TRIAL.as_secs_f64();
    sites.wait_target(&sites.source.binlog_position().await).await;
    let load = InsertLoad::start(&sites.source, 1, Some(per_second / 2.0)).await;
    let latency = latency::measure(&sites.source, &sites.target, IDS[1]).await;
    load.finish().await;
    latency
}

fn said(latency: Latency) -> String {
    format!("p50 {:.1} ms, p99 {:.1} ms", latency.p50, latency.p99)
}

fn figures(flavour: Flavour, seen: DelayRounds) -> Vec<Figure> {
    let figure = |what: &str, measured, most| Figure {
        what: format!("latency {what}, {}", flavour.name()),
        unit: "ms",
        measured: Spread::of(measured),
        target: Target::AtMost(most),
    };
    let [one_way, both_ways] = seen.above_native;
    let [one_way_p99, both_ways_p99] = seen.p99;
    vec![
        figure("one way: p50 above native's", one_way, 1.0),
        figure("one way: p99", one_way_p99, 10.0),
        figure("last-write-wins: p50 above native's", both_ways, 2.0),
        figure("last-write-wins: p99", both_ways_p99, 10.0),
        figure("at half of the clients' rate, one way: p99", seen.p99_loaded, 50.0),
    ]
}
