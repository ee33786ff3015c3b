//! Writes the results of a benchmark run as Markdown tables, JSON and a chart.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::comparison::{NativeComparison, Round};
use super::figures::{Figure, Spread, Target, number};
use super::plot;

/// All that a run measured.
#[derive(Debug, Default)]
pub struct Report {
    pub races: Vec<NativeComparison>,
    /// The results of all benchmarks other than the comparisons with native replication.
    pub others: Vec<Figure>,
}

impl Report {
    fn figures(&self) -> Vec<Figure> {
        let races = self.races.iter().flat_map(NativeComparison::figures);
        races.chain(self.memory()).chain(self.others.iter().cloned()).collect()
    }

    /// Returns the peak memory of any node while it caught up.
    fn memory(&self) -> Option<Figure> {
        let rounds: Vec<&Round> = self.races.iter().flat_map(|race| &race.rounds).collect();
        (!rounds.is_empty()).then(|| Figure {
            what: "memory of a node besides the mapped buffer, at most".to_owned(),
            unit: "MiB",
            measured: Spread::of(rounds.iter().map(|round| round.weft.memory_mib as f64)),
            target: Target::AtMost(256.0),
        })
    }

    /// As Markdown.
    pub fn tables(&self) -> String {
        let mut text = String::new();
        if !self.races.is_empty() {
            text += "| backlog | native, rows/s (workers) | Weft, rows/s (shards) | native, CPU ms per 1,000 rows | Weft |\n";
            text += "|---|---|---|---|---|\n";
        }
        for race in &self.races {
            text += &format!(
                "| {} | {} ({}) | {} ({}) | {} | {} |\n",
                race.what(),
                range(race.spread(|round| round.native.rows_per_second())),
                race.workers,
                range(race.spread(|round| round.weft.rows_per_second())),
                race.shards,
                range(race.spread(|round| round.native.cpu_ms())),
                range(race.spread(|round| round.weft.cpu_ms())),
            );
        }
        text += "\n| what | target | measured | |\n|---|---|---|---|\n";
        for figure in self.figures() {
            let met = if figure.is_met() { "met" } else { "missed" };
            let (target, measured, unit) = (figure.target, range(figure.measured), figure.unit);
            text += &format!("| {} | {target} {unit} | {measured} {unit} | {met} |\n", figure.what);
        }
        text
    }

    /// Writes `bench.md`, `bench.json` and `bench.svg` into the directory.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn write(&self, directory: &Path) -> std::io::Result<()> {
        fs::create_dir_all(directory)?;
        let figures = self.figures();
        fs::write(directory.join("bench.md"), self.tables())?;
        fs::write(directory.join("bench.json"), format!("{:#}\n", self.json(&figures)))?;
        fs::write(directory.join("bench.svg"), plot::svg(&figures))
    }

    fn json(&self, figures: &[Figure]) -> Value {
        let figures = figures.iter().map(|figure| {
            json!({ "what": figure.what, "unit": figure.unit, "measured": figure.measured.json(),
                "target": figure.target.to_string(), "met": figure.is_met() })
        });
        let races: Vec<Value> = self.races.iter().map(NativeComparison::json).collect();
        json!({ "races": races, "figures": figures.collect::<Vec<Value>>() })
    }
}

/// Formats the median with the minimum and maximum.
fn range(spread: Spread) -> String {
    format!("{} ({} to {})", number(spread.median), number(spread.min), number(spread.max))
}
