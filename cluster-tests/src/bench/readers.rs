//! Benchmarks how much the readers of a feed slow down a channel, when both catch up with the same backlog.

use std::process::{Command, Stdio};
use std::time::Instant;

use super::backlog::Backlog;
use super::feed::{FEED, status, url};
use super::figures::{Figure, Spread, Target};
use super::prepared::Prepared;
use super::weft::{BJ, BenchChannel, SHARDS, Sites};
use crate::nodes::PATIENCE;
use crate::process::Process;
use crate::servers::Flavour;
use crate::wait::watch_for;

const READERS: usize = 10;

/// What runs beside the channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CompetingLoad {
    Nothing,
    Readers,
    /// Unrelated programs that keep the processors busy, as a control for the cost of that alone.
    Idlers,
}

pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let prepared = Prepared::make(flavour, Backlog::B, percent).await;
    let (mut beside_readers, mut beside_idlers) = (Vec::new(), Vec::new());
    for round in 0..rounds as usize {
        let (mut order, mut rates) =
            ([CompetingLoad::Nothing, CompetingLoad::Readers, CompetingLoad::Idlers], [0.0; 3]);
        order.rotate_left(round % 3);
        for beside in order {
            rates[beside as usize] = channel_rate(&prepared, beside).await;
        }
        let [alone, readers, idlers] = rates;
        eprintln!("  {alone:.0} rows/s alone, {readers:.0} beside readers, {idlers:.0} beside idlers");
        beside_readers.push(readers / alone);
        beside_idlers.push(idlers / alone);
    }
    let all = [("ten readers", beside_readers), ("programs of the lowest priority", beside_idlers)];
    Vec::from(all.map(|(beside, shares)| Figure {
        what: format!("B, {}, a channel beside {beside}, to one alone", flavour.name()),
        unit: "x",
        measured: Spread::of(shares),
        target: Target::AtLeast(0.95),
    }))
}

/// In rows a second.
async fn channel_rate(prepared: &Prepared, beside: CompetingLoad) -> f64 {
    let sites = Sites::paused(prepared, false, (BenchChannel::One, SHARDS), FEED).await;
    let changes = url(&sites, "/changes?after=oldest");
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let (count, program) = match beside {
        CompetingLoad::Nothing => (0, &[][..]),
        CompetingLoad::Readers => (READERS, &["curl", "-sfN", "--noproxy", "*", &changes][..]),
        CompetingLoad::Idlers => (processors, &["sha256sum", "/dev/zero"][..]),
    };
    // Readers would be on other machines, so they get only what the processors have left.
    let idling = |_| {
        let mut command = Command::new("chrt");
        command.args(["--idle", "0"]).args(program).stdout(Stdio::null());
        Process::spawn(command)
    };
    let _running: Vec<Process> = (0..count).map(idling).collect();
    let readers = if beside == CompetingLoad::Readers { READERS } else { 0 };
    let all_read =
        async || (status(&sites).await?.reader_count == readers).then_some(()).ok_or_else(String::new);
    watch_for(PATIENCE, "all readers have begun", all_read).await;
    let began = Instant::now();
    sites.order(BJ, "resume").await;
    sites.wait_target(&prepared.end).await;
    prepared.rows as f64 / began.elapsed().as_secs_f64()
}
