//! Copies the existing rows of tables for one direction (an initial load). The copier runs its jobs in
//! passes. Each pass opens one session at the target and starts from the jobs stored there, so that any other
//! node can take over. The decisions are made in [`weft_core::apply::copy`].
//!
//! | Module | Contents |
//! |---|---|
//! | `ports` | What the copier needs from its node. |
//! | `sites` | The requests to the nodes that serve the instances. |
//! | `report` | The JSON of `/v1/copies`. |
//! | `job_list` | The jobs of the direction, and their progress. |
//! | `table_moves` | Restarts the jobs whose tables were renamed, truncated or dropped. |
//! | `delete_guard` | Makes a job wait for approval if it would delete many rows. |
//! | `prepare` | Creates the tables, and resumes the channel after a gap. |
//! | `objects` | Creates views, triggers, routines and events. |
//! | `fill` | Copies the rows. |
//! | `compare` | Repairs the rows that still differ. |
//! | `cascades` | Orders and repeats the comparisons of tables with cascading foreign keys. |
//! | `keyless` | Copies and compares a table without a key. |

mod cascades;
mod compare;
mod delete_guard;
mod fill;
pub mod job_list;
mod keyless;
mod objects;
pub mod ports;
mod prepare;
pub mod report;
pub mod sites;
mod table_moves;

use std::convert::Infallible;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use weft_core::apply::copy::job::{CopyStep, StoredJob};
use weft_core::apply::copy::safety::CopyContext;
use weft_core::common::tables::TableName;

use crate::node::fill::{ChunkSource, CopyError};
use crate::panics::catch_panic;
use job_list::CopyJobList;
use ports::{CopyComparisons, CopyPlans, CopySession, CopyTarget, CopyTopology};
use sites::CopySites;

const TABLES_AT_ONCE: usize = 2;
/// The pause between two passes, while there is work left.
const AGAIN_AFTER: Duration = Duration::from_millis(500);
/// A table that waits is tried again after this.
const TABLE_AGAIN_AFTER: Duration = Duration::from_secs(1);
const TABLE_AGAIN_MAX: Duration = Duration::from_secs(60);
const SHOW_EVERY: Duration = Duration::from_millis(500);
/// The session is given up if the target does not respond for this long.
const SILENCE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct Copier<'a> {
    pub route: &'a dyn CopyTopology,
    pub job_list: &'a CopyJobList,
    pub sites: &'a dyn CopySites,
    pub plans: &'a dyn CopyPlans,
    pub comparisons: &'a dyn CopyComparisons,
    pub chunks: &'a dyn ChunkSource,
    /// The parts of snapshots, for tables without a key.
    pub snapshots: &'a dyn ChunkSource,
    pub target: &'a dyn CopyTarget,
}

struct CopyPass<'a> {
    copier: Copier<'a>,
    session: Mutex<Box<dyn CopySession>>,
}

/// Clears the job list when the copier ends, for whatever reason.
struct ClearOnDrop<'a>(&'a CopyJobList);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Copier<'_> {
    /// Run it while this node applies the direction, and drop it afterwards.
    pub async fn run(self) -> Infallible {
        let _open = ClearOnDrop(self.job_list);
        let showing = async {
            loop {
                self.job_list.show();
                sleep(SHOW_EVERY).await;
            }
        };
        let working = async {
            loop {
                tokio::select! {
                    () = self.job_list.ordered.notified() => {}
                    () = self.pass_and_rest().boxed() => {}
                }
            }
        };
        tokio::select! {
            never = showing => never,
            never = working => never,
        }
    }

    async fn pass_and_rest(self) {
        let (job_list, signals) = (self.job_list, &self.job_list.direction.copy);
        let broke = |why| {
            CopyError::Interrupted(format!(
                "the copy failed with an internal error: {why}; please report this bug"
            ))
        };
        let ended = catch_panic(self.pass().boxed()).await.unwrap_or_else(|why| Err(broke(why)));
        job_list.signal_stale(self.route);
        job_list.interrupted(ended.as_ref().err().map(CopyError::to_string));
        job_list.show();
        let pause = if job_list.has_work() { AGAIN_AFTER } else { 10 * AGAIN_AFTER };
        tokio::select! {
            () = signals.recovered.notified() => {}
            () = sleep(pause), if job_list.has_work() || ended.is_err() || !job_list.unfinished().is_empty() => {}
        }
    }

    async fn pass(self) -> Result<(), CopyError> {
        let (Copier { route, job_list, .. }, signals) = (self, &self.job_list.direction.copy);
        let mut session = in_time(self.target.open_session()).await?;
        let planned = in_time(job_list.load(route, &mut *session)).await?;
        if let Some(contents) = route.start_contents().filter(|contents| *contents != planned) {
            let jobs = self.plans.plan_start(planned).await?;
            return in_time(job_list.order(route, &mut *session, jobs, Some(&contents))).await;
        }
        let pass = CopyPass { copier: self, session: Mutex::new(session) };
        let followed = pass.follow().boxed().await;
        if followed == Ok(true) {
            return Ok(());
        }
        let statement_settled = pass.next_statement_settled();
        pass.prepare().boxed().await?;
        job_list.signal_stale(route);
        signals.is_unplanned.set(false);
        job_list.direction.wake();
        // The error is raised only now, so that changes are applied even if the source cannot report its
        // statements.
        followed?;
        if pass.bridge().boxed().await? && pass.follow().boxed().await? {
            return Ok(());
        }
        pass.objects().boxed().await?;
        let rows = async {
            signals.is_filling.set(!job_list.due(CopyStep::Fill).is_empty());
            pass.fill().boxed().await?;
            signals.is_filling.set(false);
            pass.each(CopyStep::Compare, |stored| pass.compare_in_order(stored).boxed()).await
        };
        // The rows of other tables can take hours, and a table that no longer has to wait needs a new pass.
        tokio::select! {
            ended = rows => ended,
            () = statement_settled => Ok(()),
        }
    }

    fn context(&self, table: &TableName) -> CopyContext {
        CopyContext {
            direction: self.route.name(),
            is_two_way: self.route.is_two_way(),
            terms: self.route.terms(table),
            is_relayed: !self.route.upstream(table).is_empty(),
            transforms: self.route.transforms(),
        }
    }
}

impl CopyPass<'_> {
    /// Runs this step for all jobs that are due for it.
    async fn each<'a>(
        &'a self,
        step: CopyStep,
        take: impl Fn(StoredJob) -> BoxFuture<'a, Result<StoredJob, CopyError>> + Sync,
    ) -> Result<(), CopyError> {
        let one = |stored: StoredJob| {
            let (began, taking) = (Instant::now(), take(stored.clone()));
            async move {
                let taken = taking.await;
                // A comparison that leaves differences pauses for about as long as it has worked.
                let spent = if step == CopyStep::Compare { began.elapsed() } else { Duration::ZERO };
                self.settle(stored, taken, (TABLE_AGAIN_AFTER + spent).min(TABLE_AGAIN_MAX)).await
            }
        };
        stream::iter(self.copier.job_list.due(step))
            .map(one)
            .buffer_unordered(TABLES_AT_ONCE)
            .try_collect()
            .await
    }

    /// Stores that the job has completed its step, or records why it has not.
    async fn settle(
        &self,
        mut stored: StoredJob,
        taken: Result<StoredJob, CopyError>,
        pause: Duration,
    ) -> Result<(), CopyError> {
        match taken {
            Ok(taken) => {
                stored = taken;
                if stored.job.step >= CopyStep::Fill {
                    self.require_unmoved(&stored.job).await?;
                }
                stored.job.advance();
            }
            Err(CopyError::Dropped) => {
                self.require_unmoved(&stored.job).await?;
                if self.forget_if_gone(&stored).await? {
                    return Ok(());
                }
                (stored.job.is_stopped, stored.job.is_dropped) = (true, true);
            }
            Err(CopyError::Waits(why)) => {
                self.copier.job_list.waits(&stored.job.table, why, pause);
                return Ok(());
            }
            Err(interrupted) => return Err(interrupted),
        }
        self.save(&stored).await?;
        self.copier.job_list.record_progress(&stored, 0);
        if !stored.job.is_open() {
            let (direction, job) = (self.copier.route.name(), &stored.job);
            tracing::info!(%direction, table = %job.table, dropped = job.is_stopped, "the copy of a table has ended");
        }
        Ok(())
    }

    async fn save(&self, stored: &StoredJob) -> Result<(), CopyError> {
        in_time(self.session.lock().await.save(&self.copier.route.name(), stored)).await
    }
}

async fn in_time<T, E: Into<CopyError>>(asked: impl Future<Output = Result<T, E>>) -> Result<T, CopyError> {
    let silent = |_| {
        CopyError::Interrupted(format!(
            "the copy's target did not respond within {} s",
            SILENCE_MAX.as_secs()
        ))
    };
    timeout(SILENCE_MAX, asked).await.map_err(silent)?.map_err(E::into)
}
