//! Tracks the copy jobs of one direction. It holds the jobs as the target's table `weft.copy` stores them,
//! together with the progress and problems that only this node knows. The copier, the admin API and the
//! metrics all use it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use weft_core::apply::applier::batch::StaleTables;
use weft_core::apply::copy::job::{CopyStep, StoredJob, TableJob};
use weft_core::apply::copy::rate::RowRate;
use weft_core::capture::quoting::shell_word;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{NameCase, TableFilter, TableName};

use super::ports::{CopySession, CopyTopology};
use super::report::{CopiedTable, CopyState, DeletedRows, DirectionCopy};
use crate::metrics;
use crate::node::direction::RunningDirection;
use crate::node::fill::CopyError;

const UNPLANNED: &str = "determining which tables to copy";

pub struct CopyJobList {
    pub direction: Arc<RunningDirection>,
    /// Notified when jobs are replaced. The copier then drops its pass, and starts again from what is stored.
    pub(super) ordered: Notify,
    state: Mutex<JobListState>,
    opened: Instant,
}

#[derive(Default)]
struct JobListState {
    is_loaded: bool,
    entries: BTreeMap<TableName, JobEntry>,
    /// Why all tables are waiting.
    problem: Option<String>,
    rate: RowRate,
    /// The rows that this node has read or compared.
    rows: u64,
}

struct JobEntry {
    stored: StoredJob,
    /// Why the job waits, and until when.
    problem: Option<(String, Instant)>,
}

impl CopyJobList {
    /// `copies` is true if the channel has `start = "copy"`.
    pub fn new(direction: Arc<RunningDirection>, copies: bool) -> CopyJobList {
        direction.copy.is_unplanned.set(copies);
        direction.copy.current_status.set(copies.then(|| UNPLANNED.to_owned()));
        CopyJobList { direction, ordered: Notify::new(), state: Mutex::default(), opened: Instant::now() }
    }

    fn state(&self) -> MutexGuard<'_, JobListState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the jobs again. Returns the tables that `start = "copy"` has already planned.
    pub(super) async fn load(
        &self,
        route: &dyn CopyTopology,
        session: &mut dyn CopySession,
    ) -> Result<TableFilter, CopyError> {
        let stored = session.jobs(&route.name()).await?;
        let mut state = self.state();
        let mut before = std::mem::take(&mut state.entries);
        for stored in stored.jobs.into_iter().filter(|stored| route.carries(&stored.job.table)) {
            let same = before.remove(&stored.job.table).filter(|before| before.stored.order == stored.order);
            state.entries.insert(
                stored.job.table.clone(),
                JobEntry { stored, problem: same.and_then(|same| same.problem) },
            );
        }
        state.is_loaded = true;
        Ok(stored.planned)
    }

    /// Stores jobs that replace those of the same tables, and wakes the copier.
    ///
    /// # Errors
    /// This method and those below fail if the target cannot store the jobs.
    pub async fn order(
        &self,
        route: &dyn CopyTopology,
        session: &mut dyn CopySession,
        jobs: Vec<TableJob>,
        planned: Option<&TableFilter>,
    ) -> Result<(), CopyError> {
        self.load(route, session).await?;
        let succeeding = |job: TableJob| match self.state().entries.get(&job.table) {
            Some(before) => job.succeeding(&before.stored.job),
            None => job,
        };
        let jobs: Vec<TableJob> = jobs.into_iter().map(succeeding).collect();
        self.replace(route, session, &jobs, planned).await
    }

    /// Stores the jobs exactly as they are, and wakes the copier.
    pub(super) async fn replace(
        &self,
        route: &dyn CopyTopology,
        session: &mut dyn CopySession,
        jobs: &[TableJob],
        planned: Option<&TableFilter>,
    ) -> Result<(), CopyError> {
        session.order(&route.name(), jobs, planned).await?;
        let loaded = self.load(route, session).await;
        self.show();
        self.ordered.notify_one();
        loaded.map(drop)
    }

    /// Stops all open jobs, or one table's job. Returns how many jobs that was.
    pub async fn stop(
        &self,
        route: &dyn CopyTopology,
        session: &mut dyn CopySession,
        table: Option<&str>,
    ) -> Result<usize, CopyError> {
        self.change(route, session, table, TableJob::is_open, |job| job.is_stopped = true).await
    }

    /// Approves the deletes of the jobs that wait for that, or of one table's job. Returns how many jobs that was.
    pub async fn approve(
        &self,
        route: &dyn CopyTopology,
        session: &mut dyn CopySession,
        table: Option<&str>,
    ) -> Result<usize, CopyError> {
        self.change(route, session, table, TableJob::needs_approval, |job| job.deletes.approve()).await
    }

    async fn change(
        &self,
        route: &dyn CopyTopology,
        session: &mut dyn CopySession,
        table: Option<&str>,
        is_wanted: fn(&TableJob) -> bool,
        change: fn(&mut TableJob),
    ) -> Result<usize, CopyError> {
        let stored = session.jobs(&route.name()).await?.jobs;
        let mut jobs: Vec<TableJob> = stored.into_iter().map(|stored| stored.job).collect();
        jobs.retain(|job| is_wanted(job) && table.is_none_or(|name| route.is_called(&job.table, name)));
        jobs.iter_mut().for_each(change);
        if !jobs.is_empty() {
            self.replace(route, session, &jobs, None).await?;
        }
        Ok(jobs.len())
    }

    /// The jobs that are open or stopped.
    pub(super) fn unfinished(&self) -> Vec<StoredJob> {
        let state = self.state();
        state
            .entries
            .values()
            .map(|entry| &entry.stored)
            .filter(|stored| stored.job.is_unfinished())
            .cloned()
            .collect()
    }

    /// See [`TableJob::followed_to`].
    pub fn followed_to(&self, table: &TableName) -> Option<Scn> {
        self.state().entries.get(table)?.stored.job.followed_to
    }

    /// Forgets a job that was deleted at the target.
    pub(super) fn forget(&self, stored: &StoredJob) {
        self.state()
            .entries
            .retain(|table, entry| *table != stored.job.table || entry.stored.order != stored.order);
    }

    /// The open jobs at this step that need not wait any longer.
    pub(super) fn due(&self, step: CopyStep) -> Vec<StoredJob> {
        self.due_among(|job| job.step == step && !job.table.is_stored_objects())
    }

    /// The same for the jobs of stored objects, at any step.
    pub(super) fn due_objects(&self) -> Vec<StoredJob> {
        self.due_among(|job| job.table.is_stored_objects())
    }

    fn due_among(&self, is_wanted: impl Fn(&TableJob) -> bool) -> Vec<StoredJob> {
        let is_due = |JobEntry { stored, problem }: &&JobEntry| {
            stored.job.is_open()
                && !stored.job.needs_approval()
                && is_wanted(&stored.job)
                && problem.as_ref().is_none_or(|(_, until)| *until <= Instant::now())
        };
        self.state().entries.values().filter(is_due).map(|entry| entry.stored.clone()).collect()
    }

    /// Tells the direction in which tables it may evict rows.
    pub(super) fn signal_stale(&self, route: &dyn CopyTopology) {
        let state = self.state();
        let jobs = state.entries.values().map(|entry| &entry.stored.job);
        let stale = jobs.filter(|job| job.expects_stale_rows() && route.is_only_way(&job.table));
        self.direction.copy.stale.set(stale.map(|job| job.into.clone()).collect());
    }

    /// Records the job's new state, and that it has advanced by this many rows.
    pub(super) fn record_progress(&self, stored: &StoredJob, rows: u64) {
        metrics::COPY_ROWS.counter(&self.labels()).increment(rows);
        let mut state = self.state();
        (state.rows, state.problem) = (state.rows + rows, None);
        if let Some(entry) =
            state.entries.get_mut(&stored.job.table).filter(|entry| entry.stored.order == stored.order)
        {
            *entry = JobEntry { stored: stored.clone(), problem: None };
        }
    }

    pub(super) fn waits(&self, table: &TableName, why: String, pause: Duration) {
        let mut state = self.state();
        let Some(entry) = state.entries.get_mut(table) else { return };
        if entry.problem.as_ref().is_none_or(|(told, _)| *told != why) {
            tracing::warn!(direction = %self.direction.name(), %table, reason = why, "the copy of a table is waiting");
        }
        entry.problem = Some((why, Instant::now() + pause));
    }

    /// Records why all tables are waiting, or that they no longer are.
    pub(super) fn interrupted(&self, why: Option<String>) {
        self.state().problem = why;
    }

    pub(super) fn has_work(&self) -> bool {
        self.direction.copy.is_unplanned.get()
            || self.state().entries.values().any(|entry| entry.stored.job.is_open())
    }

    /// Whether rows are still to be filled into the table of this name at the target, or that is not known yet.
    /// The target may ignore case, and to wait for another table does no harm.
    pub fn is_filling(&self, table: &TableName) -> bool {
        let lower = |name: &TableName| NameCase::Ignored.name(name.clone());
        let state = self.state();
        let mut jobs = state.entries.values().map(|entry| &entry.stored.job);
        !state.is_loaded
            || self.direction.copy.is_unplanned.get()
            || jobs.any(|job| job.has_pending_step(CopyStep::Fill) && lower(&job.into) == lower(table))
    }

    pub fn report(&self) -> DirectionCopy {
        let (has_work, state) = (self.has_work(), self.state());
        let tables: Vec<CopiedTable> = state
            .entries
            .values()
            .map(|entry| entry.report(self.needs_operator(&entry.stored.job)))
            .collect();
        let rows_left = tables.iter().map(|table| table.rows_left).sum();
        let (ended, is_unknown) =
            (state.is_loaded && !has_work, !state.is_loaded || self.direction.copy.is_unplanned.get());
        let is_moving = tables.iter().any(|table| table.state != CopyState::Done && table.problem.is_none());
        let DirectionName { channel, from, to } = self.direction.name();
        DirectionCopy {
            channel,
            from,
            to,
            ended,
            rows: tables.iter().map(|table| table.rows_copied + table.rows_compared).sum(),
            rows_left,
            rows_per_second: if ended { 0 } else { state.rate.per_second() },
            seconds_left: state.rate.seconds_for(rows_left).filter(|_| is_moving),
            problem: state
                .problem
                .clone()
                .filter(|_| !ended)
                .or_else(|| is_unknown.then(|| UNPLANNED.to_owned())),
            tables,
        }
    }

    /// Why the job waits for approval, with the commands that give or refuse it.
    pub(super) fn approval_needed(&self, job: &TableJob) -> Option<String> {
        job.needs_approval().then(|| {
            let deletes: Vec<String> = DeletedRows::of(job.deletes.counted()).iter().map(ToString::to_string).collect();
            let arguments = self.arguments(job);
            format!(
                "{}, which is more than a fifth of the table; to delete them, run: weft copy approve {arguments}; to keep \
                 them, run: weft copy stop {arguments}",
                deletes.join(" and ")
            )
        })
    }

    /// Why the job will not finish by itself, and what to do.
    fn needs_operator(&self, job: &TableJob) -> Option<String> {
        let RunningDirection { from, to, .. } = &*self.direction;
        if job.is_dropped {
            Some(format!(
                "{from} no longer has the table, and {to} has an incomplete copy of it; drop or rename the table at {to}"
            ))
        } else if job.is_stopped {
            Some(format!(
                "the table may be incomplete at {to}; to finish the copy, run: weft copy start {}",
                self.arguments(job)
            ))
        } else {
            self.approval_needed(job)
        }
    }

    /// What names the job in a `weft copy` command.
    fn arguments(&self, job: &TableJob) -> String {
        let RunningDirection { channel, to, .. } = &*self.direction;
        format!("{channel} --to {to} --table {}", shell_word(&job.table.to_string()))
    }

    /// Brings the rate, the direction's status and the metrics up to date.
    pub(super) fn show(&self) {
        let has_work = self.has_work();
        let unfinished = {
            let JobListState { rate, rows, entries, .. } = &mut *self.state();
            match has_work {
                true => rate.note(self.opened.elapsed(), *rows),
                false => *rate = RowRate::default(),
            }
            entries.values().filter(|entry| entry.stored.job.is_unfinished()).count()
        };
        let report = (has_work || unfinished > 0).then(|| self.report());
        metrics::COPY_ROWS.counter(&self.labels()).increment(0);
        metrics::COPY_TABLES_LEFT.gauge(&self.labels()).set(unfinished as f64);
        metrics::COPY_ROWS_LEFT
            .gauge(&self.labels())
            .set(report.as_ref().map_or(0, |report| report.rows_left) as f64);
        let line = report.map(|report| report.line());
        self.direction.copy.incomplete.set(line.clone().filter(|_| !has_work));
        self.direction.copy.current_status.set(line.filter(|_| has_work));
    }

    /// Forgets the jobs, because this node no longer runs them.
    pub(super) fn close(&self) {
        *self.state() = JobListState::default();
        self.direction.copy.is_filling.set(false);
        self.direction.copy.stale.set(StaleTables::default());
        self.show();
    }

    fn labels(&self) -> [(&'static str, &str); 3] {
        let RunningDirection { channel, from, to, .. } = &*self.direction;
        [("channel", channel), ("source", from), ("target", to)]
    }
}

impl JobEntry {
    fn report(&self, needs_operator: Option<String>) -> CopiedTable {
        let job = &self.stored.job;
        let problem = needs_operator.or_else(|| self.problem.as_ref().map(|(why, _)| why.clone()));
        let state = match job.step {
            _ if job.is_stopped => CopyState::Stopped,
            _ if problem.is_some() => CopyState::Waiting,
            CopyStep::Done => CopyState::Done,
            CopyStep::Fill if job.rows_filled > 0 => CopyState::Copying,
            CopyStep::Compare if !job.compared_to.of.is_empty() => CopyState::Comparing,
            _ => CopyState::Waiting,
        };
        CopiedTable {
            table: job.table.to_string(),
            state,
            rows_copied: job.rows_filled,
            rows_compared: job.rows_compared,
            rows_repaired: job.rows_mended,
            rows_left: job.rows_left(),
            problem,
            renamed_from: job.renamed_from.as_ref().map(ToString::to_string),
            deletes: DeletedRows::of(job.deletes.counted()),
            needs_approval: job.needs_approval(),
        }
    }
}
