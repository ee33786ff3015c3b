//! Runs many simulator seeds in parallel. Each gets its own process, because only the first run of a process
//! is reproducible.

use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::thread;

use super::coverage::Coverage;
use super::setup::RunOptions;

/// Runs one seed by the program `sim`; gives its summary and what it reached.
///
/// # Errors
/// In the first line what did not hold and how to repeat it, then all that was printed.
pub fn run_one(program: &Path, seed: u64, options: RunOptions) -> Result<(String, Coverage), String> {
    let output = Command::new(program).args(options.arguments(seed)).output();
    let output = output.map_err(|cause| format!("{} does not run: {cause}", program.display()))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let mut lines = printed.lines().rev();
    let died = || format!("sim {}: {}", options.arguments(seed).join(" "), output.status);
    let last = lines.next().map_or_else(died, str::to_owned);
    if output.status.success() {
        return Ok((last, Coverage::read(lines.next().unwrap_or_default())));
    }
    Err(format!("{last}\n{printed}{}", String::from_utf8_lossy(&output.stderr)))
}

/// Runs seeds, as many at a time as there are processors, and prints a line for each. Gives what they reached, and
/// those that failed.
pub fn run_many(program: &Path, seeds: Range<u64>, options: RunOptions) -> (Coverage, Vec<u64>) {
    let (left, total) = (Mutex::new(seeds), Mutex::new((Coverage::default(), Vec::new())));
    let next = || left.lock().expect("no holder of the lock panics").next();
    let work = || {
        while let Some(seed) = next() {
            let ran = run_one(program, seed, options);
            let (coverage, failed) = &mut *total.lock().expect("no holder of the lock panics");
            match ran {
                Ok((summary, reached)) => {
                    println!("{summary}");
                    coverage.add(&reached);
                }
                Err(failure) => {
                    println!("{}", failure.lines().next().unwrap_or_default());
                    failed.push(seed);
                }
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    total.into_inner().expect("no holder of the lock panics")
}
