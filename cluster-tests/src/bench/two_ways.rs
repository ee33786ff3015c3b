//! Benchmarks the cost of two-way replication: last-write-wins compared with a one-way channel, both
//! directions at once, and the merge rule.

use super::figures::{Figure, Spread, Target};
use super::prepared::Prepared;
use super::weft::{self, BenchChannel};
use crate::bench::backlog::Backlog;
use crate::servers::Flavour;

/// Catches up with single-row inserts, one way, two ways, and both ways at once, so many times.
pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let one_sided = Prepared::make(flavour, Backlog::B, percent).await;
    let mut two_sided = Prepared::make(flavour, Backlog::B, percent).await;
    two_sided.write_target(percent).await;
    let (mut against_one_way, mut at_once) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        let one_way =
            weft::catch_up(&one_sided, false, BenchChannel::One, weft::SHARDS).await.rows_per_second();
        let alone =
            weft::catch_up(&one_sided, false, BenchChannel::Both, weft::SHARDS).await.rows_per_second();
        let both = weft::catch_up_both(&two_sided).await;
        eprintln!(
            "  round {round}: one way {one_way:.0} rows/s, last-write-wins {alone:.0}, both at once {both:.0?}"
        );
        against_one_way.push(alone / one_way);
        at_once.push(both[0].min(both[1]) / alone);
    }
    let figure = |what: &str, measured, least| Figure {
        what: format!("{what}, {}", flavour.name()),
        unit: "x",
        measured: Spread::of(measured),
        target: Target::AtLeast(least),
    };
    vec![
        figure("B with last-write-wins: rate, to one way", against_one_way, 0.5),
        figure("B in both directions at once: rate of the slower, to its rate alone", at_once, 0.4),
    ]
}

/// Measures the cost of the merge rule when no rows conflict. In backlog A, most updated rows have no known
/// version, so the applier must read them.
pub async fn measure_merging(
    flavour: Flavour,
    backlogs: &[Backlog],
    percent: u64,
    rounds: u32,
) -> Vec<Figure> {
    let mut figures = Vec::new();
    for &backlog in backlogs {
        let prepared = Prepared::make(flavour, backlog, percent).await;
        let mut ratios = Vec::new();
        for round in 1..=rounds {
            let run = async |ways| weft::catch_up(&prepared, false, ways, weft::SHARDS).await;
            // Each goes first in every second round.
            let first = if round % 2 == 0 { Some(run(BenchChannel::Merged).await) } else { None };
            let plain = run(BenchChannel::Both).await;
            let merged = match first {
                Some(merged) => merged,
                None => run(BenchChannel::Merged).await,
            };
            eprintln!("  {backlog:?}, round {round}: last-write-wins {plain:?}, merge {merged:?}");
            ratios.push(merged.rows_per_second() / plain.rows_per_second());
        }
        figures.push(Figure {
            what: format!(
                "{backlog:?} at the site that merges: rate, to last-write-wins, {}",
                flavour.name()
            ),
            unit: "x",
            measured: Spread::of(ratios),
            target: Target::AtLeast(0.9),
        });
    }
    figures
}
