//! Benchmarks the cost of cascading foreign keys, both while no parent is deleted and when a delete cascades
//! through a two-way channel.

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::native;
use super::prepared::Prepared;
use super::weft::{self, BenchChannel, SHARDS};
use crate::servers::Flavour;

pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let mut figures = without_removals(flavour, percent, rounds).await;
    // MySQL 9.7 logs its cascades, so they are ordinary deletes.
    if flavour.is_mariadb() {
        figures.extend(cascade_two_ways(flavour, percent, rounds).await);
    }
    figures
}

/// Inserts the same rows into a table with a cascading key and into one without.
async fn without_removals(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let plain = Prepared::make(flavour, Backlog::B, percent).await;
    let linked = Prepared::make(flavour, Backlog::Linked, percent).await;
    let mut figures = Vec::new();
    for ways in [BenchChannel::One, BenchChannel::Both] {
        let mut ratios = Vec::new();
        for round in 1..=rounds {
            let mut rates = [0.0; 2];
            // Each goes first in every second round.
            for at in [round as usize % 2, 1 - round as usize % 2] {
                rates[at] =
                    weft::catch_up([&plain, &linked][at], false, ways, SHARDS).await.rows_per_second();
            }
            eprintln!("  {}, round {round}: without and with a foreign key {rates:.0?} rows/s", ways.name());
            ratios.push(rates[1] / rates[0]);
        }
        figures.push(Figure {
            what: format!(
                "B with a cascading key, {}: rate, to B without one, {}",
                ways.name(),
                flavour.name()
            ),
            unit: "x",
            measured: Spread::of(ratios),
            target: Target::AtLeast(0.9),
        });
    }
    figures
}

async fn cascade_two_ways(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let prepared = Prepared::make(flavour, Backlog::Cascade, percent).await;
    let [mut times, mut sent, mut entries, mut memory] = [const { Vec::new() }; 4];
    for round in 1..=rounds {
        // The backlog is one transaction, so more workers would not help.
        let native = native::catch_up(&prepared, false, 0).await.took;
        let run = weft::cascade_two_ways(&prepared).await;
        eprintln!(
            "  round {round}: native {native:.1?}; Weft {:.1?}, and {:.1?} back",
            run.there.took, run.back
        );
        times.push(run.there.took.as_secs_f64() / native.as_secs_f64());
        sent.push(run.rows_back as f64 / prepared.rows as f64);
        entries.push(run.ledger_keys / prepared.rows as f64);
        memory.push(run.there.memory_mib as f64);
    }
    let figure = |what: &str, unit, measured: Vec<f64>, most| Figure {
        what: format!("Cascade with last-write-wins: {what}, {}", flavour.name()),
        unit,
        measured: Spread::of(measured),
        target: Target::AtMost(most),
    };
    vec![
        figure("time, to native's", "x", times, 2.0),
        figure("rows sent back for each cascaded row", "x", sent, 1.0),
        // The parents have entries too.
        figure("ledger entries for each cascaded row", "x", entries, 1.01),
        figure("memory of a node", "MiB", memory, 256.0),
    ]
}
