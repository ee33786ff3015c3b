//! Comparisons that operators have this node make: one at a time, beside its work.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::task::AbortHandle;
use weft_actors::caught::caught;
use weft_actors::ports::Clock;
use weft_actors::task;
use weft_core::tables::TableName;
use weft_core::verify::settle::Patience;

use crate::admin::verify::{
    DifferentKey, Run, RunPair, RunState, RunTable, TableState, Verifications, no_such_run,
};
use crate::admin::{CommandError, Compared};
use crate::config::Deployment;
use crate::node::peers::readers::Readers;
use crate::node::rpc::Rpc;
use crate::node::runtime::CurrentRuntime;
use crate::node::vitals::show_compared;
use crate::node::wall_clock::WallClock;
use crate::verify::report::{ChannelReport, RowDifference, TableReport};
use crate::verify::{Listener, PairToCompare, Verdict, compare_for, pairs};

/// Runs that are kept to be looked at.
const RUNS_MAX: usize = 10;
/// A table is left at so many keys that differ: whoever sees them copies it again.
const DIFFERENCES_MAX: usize = 1_000;
/// Keys that are shown of a table.
const KEYS_MAX: usize = 100;

/// The node's comparisons since it was started.
pub struct Comparisons {
    current: CurrentRuntime,
    pub readers: Readers,
    runs: Runs,
}

/// The newest first, each with its task.
type Runs = Arc<Mutex<VecDeque<(Run, AbortHandle)>>>;

fn lock(runs: &Runs) -> MutexGuard<'_, VecDeque<(Run, AbortHandle)>> {
    runs.lock().unwrap_or_else(PoisonError::into_inner)
}

fn now_ms() -> u64 {
    WallClock.now().0 / 1_000
}

impl Comparisons {
    pub fn new(current: CurrentRuntime, rpc: Rpc) -> Comparisons {
        let readers = Readers::new(current.clone(), rpc);
        Comparisons { current, readers, runs: Runs::default() }
    }
}

impl Verifications for Comparisons {
    fn start(&self, channel: &str) -> Result<u64, CommandError> {
        let deployment = self.current.get().neighbours.deployment.clone();
        if !deployment.channels.contains_key(channel) {
            let names: Vec<&str> = deployment.channels.keys().map(String::as_str).collect();
            let names = names.join(", ");
            return Err(CommandError::NotFound(format!("there is no channel {channel}; there are {names}")));
        }
        let mut runs = lock(&self.runs);
        if let Some((run, _)) = runs.iter().find(|(run, _)| run.state == RunState::Running) {
            let what = format!("this node compares {} now (run {})", run.channel, run.id);
            return Err(CommandError::Conflict(format!("{what}; wait for its end, or stop it")));
        }
        let id = runs.front().map_or(1, |(last, _)| last.id + 1);
        let run = Run {
            id,
            channel: channel.to_owned(),
            state: RunState::Running,
            started_ms: now_ms(),
            ended_ms: None,
            pairs: Vec::new(),
            problem: None,
        };
        // It finds its run once the lock is free.
        let pairs = pairs::of(&deployment, Some(channel), |instance| self.readers.place(instance));
        let progress = RunProgress { id, runs: self.runs.clone() };
        let task = task::spawn(work(deployment, pairs, progress));
        runs.push_front((run, task.abort_handle()));
        runs.truncate(RUNS_MAX);
        Ok(id)
    }

    fn runs(&self) -> Vec<Run> {
        lock(&self.runs).iter().map(|(run, _)| run.clone()).collect()
    }

    fn stop(&self, id: u64) -> Result<(), CommandError> {
        let mut runs = lock(&self.runs);
        let (run, task) = runs.iter_mut().find(|(run, _)| run.id == id).ok_or_else(|| no_such_run(id))?;
        if run.state != RunState::Running {
            return Err(CommandError::Conflict(format!("run {id} has ended already")));
        }
        task.abort();
        (run.state, run.ended_ms) = (RunState::Stopped, Some(now_ms()));
        Ok(())
    }
}

async fn work(deployment: Arc<Deployment>, pairs: Vec<PairToCompare>, mut progress: RunProgress) {
    let report = match caught(compare_for(pairs, Patience::default(), &mut progress)).await {
        Ok(report) => report,
        Err(panicked) => {
            return progress
                .end(RunState::Incomplete, Some(format!("comparing broke: {panicked}; report this")));
        }
    };
    let found: Vec<Compared> = report.channels.iter().filter_map(compared).collect();
    if let Err(error) = show_compared(&deployment, &found, WallClock.now()) {
        tracing::warn!(%error, "what a comparison found is not in the metrics");
    }
    let problems: Vec<&str> =
        report.channels.iter().flat_map(|channel| &channel.problems).map(String::as_str).collect();
    let state = match report.verdict() {
        Verdict::Identical => RunState::Identical,
        Verdict::Different => RunState::Different,
        Verdict::CouldNotCompare => RunState::Incomplete,
    };
    tracing::info!(run = progress.id, ?state, "compared");
    progress.end(state, (!problems.is_empty()).then(|| problems.join("; ")));
}

/// As `weft verify --admin` tells it.
fn compared(channel: &ChannelReport) -> Option<Compared> {
    Some(Compared {
        channel: channel.channel.clone(),
        left: channel.left.clone(),
        right: channel.right.clone(),
        different: channel.different()?,
    })
}

/// Writes down how a run goes on.
struct RunProgress {
    id: u64,
    runs: Runs,
}

impl RunProgress {
    /// Changes the run, unless it was stopped.
    fn note(&self, change: impl FnOnce(&mut Run)) {
        let mut runs = lock(&self.runs);
        let run = runs.iter_mut().map(|(run, _)| run).find(|run| run.id == self.id);
        if let Some(run) = run.filter(|run| run.state == RunState::Running) {
            change(run);
        }
    }

    fn end(&self, state: RunState, problem: Option<String>) {
        self.note(|run| {
            (run.state, run.ended_ms, run.problem) = (state, Some(now_ms()), problem);
        });
    }

    fn table(&self, pair: &PairToCompare, found: &TableReport, state: TableState) {
        let name = found.table.to_string();
        self.note(|run| {
            let pair = run.pairs.iter_mut().find(|one| one.left == pair.left.0 && one.right == pair.right.0);
            let table = pair.and_then(|pair| pair.tables.iter_mut().find(|table| table.table == name));
            table.into_iter().for_each(|table| *table = shown(found, state));
        });
    }
}

impl Listener for RunProgress {
    fn tables(&mut self, pair: &PairToCompare, tables: &BTreeSet<TableName>) {
        let table = |name: &TableName| RunTable { table: name.to_string(), ..RunTable::default() };
        let pair = RunPair {
            left: pair.left.0.clone(),
            right: pair.right.0.clone(),
            tables: tables.iter().map(table).collect(),
        };
        self.note(|run| run.pairs.push(pair));
    }

    fn goes_on(&mut self, pair: &PairToCompare, found: &TableReport) {
        self.table(pair, found, TableState::Running);
    }

    fn compared(&mut self, pair: &PairToCompare, found: &TableReport) {
        self.table(pair, found, TableState::Done);
    }

    fn differences_max(&self) -> usize {
        DIFFERENCES_MAX
    }
}

fn shown(found: &TableReport, state: TableState) -> RunTable {
    let key = |one: &RowDifference| DifferentKey {
        key: one.key.iter().cloned().collect(),
        missing_at: one.missing_at.clone(),
        columns: one.columns.clone(),
    };
    RunTable {
        table: found.table.to_string(),
        state,
        rows: found.rows,
        shape: found.shape.clone(),
        different: found.differences.len() as u64,
        keys: found.differences.iter().take(KEYS_MAX).map(key).collect(),
        problems: found.problems.clone(),
    }
}
