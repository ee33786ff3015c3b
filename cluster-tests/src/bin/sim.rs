//! The command line of the simulator, which runs real nodes on models of the network, clocks, disks and
//! databases.
//!
//! `sim --seed 7 --verbose` prints everything that happens in one run. `sim --seeds 0..1000` runs many seeds,
//! with all scenes and topologies, and prints their results.

use std::ops::Range;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use cluster_tests::sim::coverage::Situation;
use cluster_tests::sim::setup::RunOptions;
use cluster_tests::sim::{seeds, world};

/// Real nodes on models of network, clocks, disks and databases.
#[derive(Parser)]
struct SimArgs {
    /// One seed.
    #[arg(long, conflicts_with = "seeds", default_value_t = 0)]
    seed: u64,
    /// Many, end exclusive: 0..100.
    #[arg(long, value_parser = range)]
    seeds: Option<Range<u64>>,
    #[command(flatten)]
    options: RunOptions,
    /// Prints all that happens, and the nodes' log.
    #[arg(long, conflicts_with = "seeds")]
    verbose: bool,
}

fn range(text: &str) -> Result<Range<u64>, String> {
    let bounds = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    bounds.ok_or_else(|| "write two numbers, for example 0..100".to_owned())
}

fn main() -> ExitCode {
    let SimArgs { seed, seeds, options, verbose } = SimArgs::parse();
    let has_passed = match seeds {
        Some(seeds) => many(seeds, options),
        None => {
            let ran = world::run(seed, options, verbose);
            ran.inspect(|summary| println!("{summary}")).inspect_err(|failure| println!("{failure}")).is_ok()
        }
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn many(seeds: Range<u64>, options: RunOptions) -> bool {
    let program = std::env::current_exe().expect("a program that runs is somewhere");
    let (coverage, failed) = seeds::run_many(&program, seeds.clone(), options);
    println!("{coverage}\nnot reached: {:?}", coverage.missing(Situation::value_variants()));
    let runs = seeds.count() as u64;
    println!("{runs} runs, {} failed: {failed:?}; {} not judged", failed.len(), coverage.unjudged_runs());
    let judged = coverage.check_judged(runs).inspect_err(|problem| println!("{problem}"));
    failed.is_empty() && judged.is_ok()
}
