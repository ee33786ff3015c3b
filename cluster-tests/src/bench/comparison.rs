//! The main benchmark: native replication and Weft catch up with the same backlog in alternating rounds, each
//! with its fastest degree of parallelism.

use serde_json::{Value, json};

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::prepared::Prepared;
use super::weft::BenchChannel;
use super::{CatchUp, native, weft};
use crate::servers::Flavour;

/// Native replication and Weft with the same backlog.
#[derive(Debug)]
pub struct NativeComparison {
    pub flavour: Flavour,
    pub backlog: Backlog,
    pub durable: bool,
    /// The fastest number of workers for native replication.
    pub workers: u32,
    /// The fastest number of shards for Weft's channel.
    pub shards: u16,
    pub rounds: Vec<Round>,
}

/// One run of native replication and one of Weft, directly after each other.
#[derive(Debug)]
pub struct Round {
    pub native: CatchUp,
    pub weft: CatchUp,
}

/// With how many workers native replication is fastest.
async fn best_workers(prepared: &Prepared, durable: bool) -> u32 {
    let mut tried = Vec::new();
    for workers in native::workers(prepared.flavour) {
        let run = native::catch_up(prepared, durable, *workers).await;
        eprintln!("  native, {workers} workers: {}", said(&run));
        tried.push((*workers, run.rows_per_second()));
    }
    best(&tried)
}

/// With how many shards Weft is fastest.
async fn best_shards(prepared: &Prepared, durable: bool) -> u16 {
    let mut tried = Vec::new();
    for shards in weft::SHARDS_TRIED {
        let run = weft::catch_up(prepared, durable, BenchChannel::One, shards).await;
        eprintln!("  Weft, {shards} shards: {}", said(&run));
        tried.push((shards, run.rows_per_second()));
    }
    best(&tried)
}

fn best<T: Copy>(tried: &[(T, f64)]) -> T {
    let best = tried.iter().max_by(|a, b| a.1.total_cmp(&b.1));
    best.expect("some numbers are tried").0
}

impl NativeComparison {
    /// Runs the rounds. If `workers` or `shards` is `None`, the fastest number is found first.
    pub async fn run(
        prepared: &Prepared,
        durable: bool,
        (workers, shards): (Option<u32>, Option<u16>),
        rounds: u32,
    ) -> NativeComparison {
        let workers = match workers {
            Some(workers) => workers,
            None => best_workers(prepared, durable).await,
        };
        let shards = match shards {
            Some(shards) => shards,
            None => best_shards(prepared, durable).await,
        };
        let mut race = NativeComparison {
            flavour: prepared.flavour,
            backlog: prepared.backlog,
            durable,
            workers,
            shards,
            rounds: Vec::new(),
        };
        for round in 1..=rounds {
            let native = native::catch_up(prepared, durable, workers).await;
            let weft = weft::catch_up(prepared, durable, BenchChannel::One, shards).await;
            eprintln!("  round {round}: native {}; Weft {}", said(&native), said(&weft));
            race.rounds.push(Round { native, weft });
        }
        race
    }

    pub fn what(&self) -> String {
        let safety = if self.durable { "durable" } else { "relaxed" };
        format!("{:?} {safety}, {}", self.backlog, self.flavour.name())
    }

    /// Returns the median and range of a value over all rounds.
    pub fn spread(&self, of: impl Fn(&Round) -> f64) -> Spread {
        Spread::of(self.rounds.iter().map(of))
    }

    /// Returns the results with their targets.
    pub fn figures(&self) -> Vec<Figure> {
        let is_mariadb = self.flavour.is_mariadb();
        let rate = match (self.backlog, self.durable) {
            (Backlog::A | Backlog::B, true) => 5.0,
            (Backlog::A, false) => {
                if is_mariadb {
                    3.5
                } else {
                    5.0
                }
            }
            (Backlog::B, false) => {
                if is_mariadb {
                    4.5
                } else {
                    10.0
                }
            }
            (Backlog::C | Backlog::Spread | Backlog::Linked, _) => 1.0,
            (Backlog::Cascade, _) => 0.5,
        };
        let mut figures = vec![Figure {
            what: format!("{}: rate, to the best native", self.what()),
            unit: "x",
            measured: self.spread(|round| round.weft.rows_per_second() / round.native.rows_per_second()),
            target: Target::AtLeast(rate),
        }];
        if !matches!(self.backlog, Backlog::C | Backlog::Cascade) {
            figures.push(Figure {
                what: format!("{}: CPU of node and target per row, to native's", self.what()),
                unit: "x",
                measured: self.spread(|round| round.weft.cpu_ms() / round.native.cpu_ms()),
                target: Target::AtMost(0.5),
            });
        }
        figures
    }

    pub fn json(&self) -> Value {
        let run = |run: &CatchUp| {
            json!({ "rows": run.rows, "seconds": run.took.as_secs_f64(), "cpu_seconds": run.cpu.as_secs_f64(),
                "node_memory_mib": run.memory_mib })
        };
        let rounds = self.rounds.iter();
        let rounds = rounds.map(|round| json!({ "native": run(&round.native), "weft": run(&round.weft) }));
        json!({ "what": self.what(), "native_workers": self.workers, "weft_shards": self.shards,
            "rounds": rounds.collect::<Vec<Value>>() })
    }
}

fn said(run: &CatchUp) -> String {
    format!("{:.0} rows/s, {:.1} CPU ms per 1,000 rows", run.rows_per_second(), run.cpu_ms())
}
