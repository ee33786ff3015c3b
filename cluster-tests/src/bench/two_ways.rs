//! What it costs that both sites may write: last-write-wins against one way, both directions at once, and merging.

use super::figures::{Figure, Spread, Target};
use super::prepared::Prepared;
use super::weft::{self, BenchWays};
use crate::bench::backlog::Backlog;
use crate::servers::Flavour;

/// Catches up with single-row inserts, one way, two ways, and both ways at once, so many times.
pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let one_sided = Prepared::make(flavour, Backlog::B, percent).await;
    let mut two_sided = Prepared::make(flavour, Backlog::B, percent).await;
    two_sided.write_target(percent).await;
    let (mut against_one_way, mut at_once) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        let one_way = weft::catch_up(&one_sided, false, BenchWays::One, weft::SHARDS).await.rows_per_second();
        let alone = weft::catch_up(&one_sided, false, BenchWays::Both, weft::SHARDS).await.rows_per_second();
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

/// What it costs to merge where no rows conflict, with each backlog. In A most updates are of rows that nobody has a
/// version of, which are read.
pub async fn measure_merging(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let mut figures = Vec::new();
    for backlog in [Backlog::A, Backlog::B, Backlog::C] {
        let prepared = Prepared::make(flavour, backlog, percent).await;
        let mut ratios = Vec::new();
        for round in 1..=rounds {
            let plain =
                weft::catch_up(&prepared, false, BenchWays::Both, weft::SHARDS).await.rows_per_second();
            let merged =
                weft::catch_up(&prepared, false, BenchWays::Merged, weft::SHARDS).await.rows_per_second();
            eprintln!("  {backlog:?}, round {round}: last-write-wins {plain:.0} rows/s, merge {merged:.0}");
            ratios.push(merged / plain);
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
