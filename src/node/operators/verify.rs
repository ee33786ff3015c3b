//! Runs the comparisons that operators start on this node, one at a time and in the background, and keeps
//! their results in memory. The comparison itself is in [`crate::verify`].

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use weft_actors::panics::catch_panic;
use weft_actors::ports::Clock;
use weft_actors::task;
use weft_core::apply::verify::recheck::RecheckLimits;
use weft_core::common::tables::TableName;

use crate::admin::verify::{
    ChannelFindings, DifferentKey, Dismissal, Run, RunPair, RunState, RunTable, TableFinding, TableState,
    Verifications, no_such_run,
};
use crate::admin::{AdminState, CommandError, Compared};
use crate::config::{Channel, Deployment};
use crate::node::node_metrics::show_compared;
use crate::node::operators::repair::{RepairListener, ServingNodes};
use crate::node::operators::run_notes::{not_applying, note_repair};
use crate::node::peers::forward::{InstanceRouter, refused};
use crate::node::peers::remote_queries::Readers;
use crate::node::rpc::Rpc;
use crate::node::runtime::CurrentRuntime;
use crate::node::wall_clock::WallClock;
use crate::repair::findings;
use crate::repair::report::RepairRun;
use crate::repair::sites::{ComparisonResult, RepairRequest, RepairSites};
use crate::verify::report::{ChannelReport, RowDifference, TableReport};
use crate::verify::{ComparisonListener, PairToCompare, Verdict, compare_for, pairs};

/// How many runs are kept for operators to inspect.
const RUNS_MAX: usize = 10;
/// The comparison of a table stops at this many differing keys, because such a table should be copied again.
const DIFFERENCES_MAX: usize = 1_000;
/// The maximum number of differing keys that are shown for a table.
const KEYS_MAX: usize = 100;

/// The node's comparisons since it was started.
pub struct Comparisons {
    current: CurrentRuntime,
    pub readers: Readers,
    sites: Arc<ServingNodes>,
    runs: Runs,
    /// Provides the status. It is set later, because it contains this value.
    pub node: OnceLock<Weak<dyn AdminState>>,
}

/// The runs, newest first, each with its task.
type Runs = Arc<Mutex<VecDeque<(Run, AbortHandle)>>>;

fn lock(runs: &Runs) -> MutexGuard<'_, VecDeque<(Run, AbortHandle)>> {
    runs.lock().unwrap_or_else(PoisonError::into_inner)
}

fn now_ms() -> u64 {
    WallClock.now().0 / 1_000
}

impl Comparisons {
    pub fn new(current: CurrentRuntime, rpc: Rpc) -> Comparisons {
        let sites = Arc::new(ServingNodes::new(InstanceRouter { current: current.clone(), rpc }));
        Comparisons {
            current,
            readers: sites.readers.clone(),
            sites,
            runs: Runs::default(),
            node: OnceLock::new(),
        }
    }

    /// Returns a function that updates the kept comparisons with the result of a repair.
    pub fn repair_listener(&self) -> RepairListener {
        let runs = self.runs.clone();
        Arc::new(move |repair: &RepairRun| {
            lock(&runs).iter_mut().for_each(|(run, _)| note_repair(run, repair))
        })
    }
}

fn channel_named<'a>(deployment: &'a Deployment, channel: &str) -> Result<&'a Channel, CommandError> {
    deployment.channels.get(channel).ok_or_else(|| {
        let names: Vec<&str> = deployment.channels.keys().map(String::as_str).collect();
        CommandError::NotFound(format!(
            "there is no channel {channel}. Choose one of these: {}",
            names.join(", ")
        ))
    })
}

impl Verifications for Comparisons {
    fn start(&self, channel: &str) -> Result<u64, CommandError> {
        let deployment = self.current.get().neighbours.deployment.clone();
        let compared = Arc::new(channel_named(&deployment, channel)?.clone());
        let mut runs = lock(&self.runs);
        if let Some((run, _)) = runs.iter().find(|(run, _)| run.state == RunState::Running) {
            return Err(CommandError::Conflict(format!(
                "node {} is already comparing channel {} (run {}). Wait until that comparison has finished, \
                 or stop it",
                self.current.get().neighbours.own,
                run.channel,
                run.id
            )));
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
            not_applying: Vec::new(),
        };
        // The task finds its run in the list, because the lock is held until the run has been added.
        let pairs = pairs::of(&deployment, Some(channel), |instance| self.readers.place(instance));
        let progress = RunProgress {
            id,
            runs: self.runs.clone(),
            channel: compared,
            sites: self.sites.clone(),
            node: self.node.get().cloned(),
            differences_seen: 0,
        };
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
            return Err(CommandError::Conflict(format!("comparison {id} has already ended")));
        }
        task.abort();
        (run.state, run.ended_ms) = (RunState::Stopped, Some(now_ms()));
        Ok(())
    }

    fn report(&self, found: ChannelFindings) -> BoxFuture<'_, Result<(), CommandError>> {
        async move {
            let (deployment, arrived) = (self.current.get().neighbours.deployment.clone(), Instant::now());
            let channel = channel_named(&deployment, &found.channel)?;
            for TableFinding { schema, table, different, problem } in found.tables {
                let finding = match (different, problem) {
                    (0, None) => ComparisonResult::EqualRows {
                        took: Duration::from_millis(found.took_ms) + arrived.elapsed(),
                    },
                    (rows, problem) => ComparisonResult::Different { rows, problem },
                };
                findings::publish(&*self.sites, channel, &TableName::new(schema, table), &finding).await;
            }
            Ok(())
        }
        .boxed()
    }

    fn dismiss(&self, Dismissal { channel, table }: Dismissal) -> BoxFuture<'_, Result<u64, CommandError>> {
        async move {
            let (deployment, mut dismissed) = (self.current.get().neighbours.deployment.clone(), 0);
            for instance in findings::instances(channel_named(&deployment, &channel)?) {
                let request = RepairRequest::Dismiss { channel: channel.clone(), table: table.clone() };
                let answer = self.sites.ask_once(instance, request).await.and_then(|answer| answer.handled());
                dismissed += answer.map_err(|error| {
                    refused(format!(
                        "the unverified and differing tables at {instance} could not be dismissed: {error}"
                    ))
                })?;
            }
            if dismissed == 0 {
                let what = table.map_or_else(|| "no table".to_owned(), |table| format!("no table {table}"));
                return Err(CommandError::NotFound(format!(
                    "channel {channel} has {what} that is unverified or known to differ. To list such \
                     tables, run weft status"
                )));
            }
            Ok(dismissed as u64)
        }
        .boxed()
    }
}

async fn work(deployment: Arc<Deployment>, pairs: Vec<PairToCompare>, mut progress: RunProgress) {
    let began = Instant::now();
    let report = match catch_panic(compare_for(pairs, RecheckLimits::default(), &mut progress)).await {
        Ok(report) => report,
        Err(panicked) => {
            return progress.end(
                RunState::Incomplete,
                Some(format!(
                    "the comparison failed because of an internal error ({panicked}). Please report this \
                     bug"
                )),
            );
        }
    };
    let is_inconclusive = report.verdict() == Verdict::Different && progress.note_waiting_changes(None);
    for (table, mut finding) in findings::of_pairs(&progress.channel, &report.channels, began.elapsed()) {
        if is_inconclusive && matches!(finding, ComparisonResult::Different { .. }) {
            continue;
        }
        if let ComparisonResult::EqualRows { took } = &mut finding {
            // Publishing many tables takes time too.
            *took = began.elapsed();
        }
        findings::publish(&*progress.sites, &progress.channel, &table, &finding).await;
    }
    let found: Vec<Compared> = report.channels.iter().filter_map(compared).collect();
    if let Err(error) = show_compared(&deployment, &found, WallClock.now()) {
        tracing::warn!(%error, "the result of a comparison could not be added to the metrics");
    }
    let problems: Vec<&str> =
        report.channels.iter().flat_map(|channel| &channel.problems).map(String::as_str).collect();
    let state = match report.verdict() {
        Verdict::Identical => RunState::Identical,
        Verdict::Different => RunState::Different,
        Verdict::CouldNotCompare => RunState::Incomplete,
    };
    tracing::info!(run = progress.id, ?state, "a comparison has ended");
    progress.end(state, (!problems.is_empty()).then(|| problems.join("; ")));
}

/// Returns the result in the form in which `weft verify --admin` reports it.
fn compared(channel: &ChannelReport) -> Option<Compared> {
    Some(Compared {
        channel: channel.channel.clone(),
        left: channel.left.clone(),
        right: channel.right.clone(),
        different: channel.different()?,
    })
}

/// Records the progress of a run.
struct RunProgress {
    id: u64,
    runs: Runs,
    channel: Arc<Channel>,
    sites: Arc<ServingNodes>,
    node: Option<Weak<dyn AdminState>>,
    /// The number of differences found so far in the current table.
    differences_seen: usize,
}

impl RunProgress {
    /// Records the directions that do not apply changes now. Returns whether there has been any during this run.
    fn note_waiting_changes(&self, table: Option<&TableName>) -> bool {
        let directions = self.node.as_ref().and_then(Weak::upgrade).map(|node| node.status().channels);
        let table = table.map(ToString::to_string);
        let causes = not_applying(&directions.unwrap_or_default(), &self.channel.name, table.as_deref());
        let mut has_any = false;
        self.note(|run| {
            run.not_applying.extend(causes);
            run.not_applying.sort();
            run.not_applying.dedup();
            has_any = !run.not_applying.is_empty();
        });
        has_any
    }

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

impl ComparisonListener for RunProgress {
    fn tables(&mut self, pair: &PairToCompare, tables: &BTreeSet<TableName>) {
        let table = |name: &TableName| RunTable { table: name.to_string(), ..RunTable::default() };
        let pair = RunPair {
            left: pair.left.0.clone(),
            right: pair.right.0.clone(),
            tables: tables.iter().map(table).collect(),
        };
        self.note(|run| run.pairs.push(pair));
    }

    fn on_progress(&mut self, pair: &PairToCompare, found: &TableReport) {
        self.table(pair, found, TableState::Running);
        // A direction may be resumed before a large table has been compared to its end.
        if std::mem::replace(&mut self.differences_seen, found.differences.len()) < found.differences.len() {
            self.note_waiting_changes(Some(&found.table));
        }
    }

    fn compared(&mut self, pair: &PairToCompare, found: &TableReport) {
        self.table(pair, found, TableState::Done);
        self.differences_seen = 0;
        // The difference is published at once, because the run may last for hours more, or be stopped.
        if let Some(difference) = findings::difference_in(found)
            && !self.note_waiting_changes(Some(&found.table))
        {
            let (sites, channel) = (self.sites.clone(), self.channel.clone());
            let table = findings::name_at_first(&channel, &pair.right.0, &found.table);
            task::spawn(async move { findings::publish(&*sites, &channel, &table, &difference).await });
        }
    }

    /// The source's values are unmasked, and a viewer may read the result.
    fn wants_values(&self) -> bool {
        let transforms = self.channel.transforms(&self.channel.directions[0]);
        transforms.list.iter().all(|transform| transform.masks.is_empty())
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
        values: one.rows.iter().map(|row| (row.at.clone(), row.values.iter().cloned().collect())).collect(),
        resolved: None,
    };
    RunTable {
        table: found.table.to_string(),
        state,
        rows: found.rows,
        shape: found.shape.clone(),
        different: found.differences.len() as u64,
        keys: found.differences.iter().take(KEYS_MAX).map(key).collect(),
        problems: found.problems.clone(),
        resolved: None,
    }
}
