//! Does the jobs of one direction, in passes. Each pass begins from what the target has stored, and has one session there.
//!
//! | file | step |
//! |---|---|
//! | `follow` | restarts the jobs whose tables were renamed, emptied or dropped |
//! | `guard` | has a job wait for approval if it would delete many rows |
//! | `prepare` | makes the tables; goes on behind changes that were lost |
//! | `objects` | creates views, triggers, routines and events |
//! | `fill` | brings the rows |
//! | `compare` | makes equal what still differs |
//! | `cascades` | the order and the rounds of that for tables with cascading foreign keys |
//! | `keyless` | both of these for a table without a key |

mod cascades;
mod compare;
mod fill;
mod follow;
mod guard;
mod keyless;
mod objects;
mod prepare;

use std::convert::Infallible;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use weft_actors::caught::caught;
use weft_actors::node::fill::{ChunkSource, CopyError};
use weft_core::copy::job::CopyStep;
use weft_mysql::apply::table_session::TableSession;
use weft_mysql::apply::table_session::jobs::StoredJob;

use super::book::CopyBook;
use super::instance::ServedInstance;
use super::plan::CopyPlanner;
use super::route::CopyRoute;
use super::sites::CopySites;
use crate::repair::sites::RepairSites;

const TABLES_AT_ONCE: usize = 2;
/// Between two passes, while something is left.
const AGAIN_AFTER: Duration = Duration::from_millis(500);
/// A table that waits is tried again after this.
const TABLE_AGAIN_AFTER: Duration = Duration::from_secs(1);
const TABLE_AGAIN_MAX: Duration = Duration::from_secs(60);
const SHOW_EVERY: Duration = Duration::from_millis(500);
/// A target that says nothing for so long is taken for lost.
const SILENCE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct Copier<'a> {
    pub route: CopyRoute<'a>,
    pub book: &'a CopyBook,
    pub sites: &'a dyn CopySites,
    pub repairs: &'a dyn RepairSites,
    pub chunks: &'a dyn ChunkSource,
    /// The parts of snapshots, for tables without a key.
    pub snapshots: &'a dyn ChunkSource,
    pub target: ServedInstance<'a>,
}

struct CopyPass<'a> {
    copier: Copier<'a>,
    session: Mutex<TableSession>,
}

impl Copier<'_> {
    /// For as long as the node applies the direction.
    pub async fn run(self) -> Infallible {
        let showing = async {
            loop {
                self.book.show();
                sleep(SHOW_EVERY).await;
            }
        };
        let working = async {
            loop {
                tokio::select! {
                    () = self.book.ordered.notified() => {}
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
        let (book, signals) = (self.book, &self.book.direction.copy);
        let broke = |why| {
            CopyError::Interrupted(format!(
                "the copy failed with an internal error: {why}; please report this bug"
            ))
        };
        let ended = caught(self.pass().boxed()).await.unwrap_or_else(|why| Err(broke(why)));
        book.signal_stale(self.route);
        book.interrupted(ended.as_ref().err().map(CopyError::to_string));
        book.show();
        let pause = if book.has_work() { AGAIN_AFTER } else { 10 * AGAIN_AFTER };
        tokio::select! {
            () = signals.recovered.notified() => {}
            () = sleep(pause), if book.has_work() || ended.is_err() || !book.unfinished().is_empty() => {}
        }
    }

    async fn pass(self) -> Result<(), CopyError> {
        let (Copier { route, book, .. }, signals) = (self, &self.book.direction.copy);
        let mut session = in_time(self.target.open()).await?;
        let planned = in_time(book.load(route, &mut session)).await?;
        if route.channel.copies && planned != route.contents() {
            let planner = self.planner();
            let jobs = planner.followed(planner.of_start(planned).boxed()).await?;
            let jobs = jobs.into_iter().map(|planned| planned.job).collect();
            return in_time(book.order(route, &mut session, jobs, Some(&route.contents()))).await;
        }
        let pass = CopyPass { copier: self, session: Mutex::new(session) };
        let followed = pass.follow().boxed().await;
        if followed == Ok(true) {
            return Ok(());
        }
        let statement_settled = pass.next_statement_settled();
        pass.prepare().boxed().await?;
        book.signal_stale(route);
        signals.is_unplanned.set(false);
        book.direction.wake();
        // Only now, so that changes are applied even if the source cannot tell about its statements.
        followed?;
        if pass.bridge().boxed().await? && pass.follow().boxed().await? {
            return Ok(());
        }
        pass.objects().boxed().await?;
        let rows = async {
            signals.is_filling.set(!book.due(CopyStep::Fill).is_empty());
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

    fn planner(&self) -> CopyPlanner<'_> {
        CopyPlanner { route: self.route, sites: self.sites }
    }
}

impl CopyPass<'_> {
    /// Has the jobs that are at this step take it.
    async fn each<'a>(
        &'a self,
        step: CopyStep,
        take: impl Fn(StoredJob) -> BoxFuture<'a, Result<StoredJob, CopyError>> + Sync,
    ) -> Result<(), CopyError> {
        let one = |stored: StoredJob| {
            let (began, taking) = (Instant::now(), take(stored.clone()));
            async move {
                let taken = taking.await;
                // A comparison that leaves rows rests about as long as it worked.
                let spent = if step == CopyStep::Compare { began.elapsed() } else { Duration::ZERO };
                self.settle(stored, taken, (TABLE_AGAIN_AFTER + spent).min(TABLE_AGAIN_MAX)).await
            }
        };
        stream::iter(self.copier.book.due(step)).map(one).buffer_unordered(TABLES_AT_ONCE).try_collect().await
    }

    /// Stores that the job has taken its step, or notes why it has not.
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
                self.copier.book.waits(&stored.job.table, why, pause);
                return Ok(());
            }
            Err(interrupted) => return Err(interrupted),
        }
        self.save(&stored).await?;
        self.copier.book.got_on(&stored, 0);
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
