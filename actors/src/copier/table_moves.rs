//! Updates the copy jobs when the source renames, truncates or drops a table that is being copied. The
//! decisions are made in [`weft_core::apply::copy::moves`].

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::sleep;
use weft_core::apply::copy::job::{CopyStep, StoredJob, TableJob};
use weft_core::apply::copy::moves::TableMoves;
use weft_core::apply::copy::safety::has_passed_statement;
use weft_core::common::tables::TableName;

use super::sites::moved;
use super::{Copier, CopyPass, TABLE_AGAIN_AFTER, in_time};
use crate::node::fill::CopyError;

impl CopyPass<'_> {
    /// Restarts the jobs that the source's statements concern, and tidies up after dropped tables.
    /// Returns whether jobs were replaced.
    pub(super) async fn follow(&self) -> Result<bool, CopyError> {
        let Copier { route, job_list, .. } = self.copier;
        let mut unfinished = job_list.unfinished();
        if unfinished.is_empty()
            || unfinished.iter().any(|stored| stored.job.has_pending_step(CopyStep::Bridge))
        {
            return Ok(false);
        }
        // The tables are looked at first, so that the moves include the statement that made one vanish.
        let stopped = unfinished.iter().filter(|stored| stored.job.is_stopped);
        let stopped: Vec<TableName> = stopped.map(|stored| stored.job.table.clone()).collect();
        let at_source = self.copier.plans.inspect(&stopped).await?;
        let after = unfinished.iter().filter_map(|stored| stored.job.followed_to).min();
        let Some(moves) = self.copier.plans.moves(after).await? else { return Ok(false) };
        let place =
            |table: &TableName| route.carries(table).then(|| (route.target_of(table), route.terms(table)));
        let mut replaced = moves.follow(unfinished.iter().map(|stored| &stored.job), place);
        unfinished.retain(|stored| replaced.iter().all(|job| job.table != stored.job.table));
        for mut stored in unfinished {
            let is_there = at_source.iter().any(|pair| pair.table == stored.job.table);
            if stored.job.is_stopped && !is_there && self.forget_if_gone(&stored).await? {
                continue;
            } else if stored.job.is_dropped && is_there {
                replaced.push(moves.restart(&stored.job, route.terms(&stored.job.table)));
            } else if stored.job.followed_to.is_none() {
                stored.job.followed_to = Some(moves.upto);
                self.save(&stored).await?;
                job_list.record_progress(&stored, 0);
            }
        }
        if replaced.is_empty() {
            return Ok(false);
        }
        in_time(job_list.replace(route, &mut **self.session.lock().await, &replaced, None)).await?;
        Ok(true)
    }

    /// Ends the pass if a statement concerns the job, so that the next pass follows it.
    pub(super) async fn require_unmoved(&self, job: &TableJob) -> Result<(), CopyError> {
        let moves: Option<TableMoves> = match job.followed_to {
            Some(after) => self.copier.plans.moves(Some(after)).await?,
            None => None,
        };
        match moves.is_some_and(|moves| moves.concern(job)) {
            true => Err(moved(&job.table)),
            false => Ok(()),
        }
    }

    /// The target's table must not be created or filled while it still has the name or the rows from before a statement.
    pub(super) fn require_statement_settled(&self, job: &TableJob) -> Result<(), CopyError> {
        let (Copier { job_list, .. }, Some(scn)) = (self.copier, job.waits_for) else { return Ok(()) };
        let status = job_list.direction.status_cell.get();
        let held = status.held.iter().map(|held| (&held.line, held.watermark));
        if has_passed_statement(scn, &job.table, status.watermark, held) {
            return Ok(());
        }
        let (from, to) = (&job_list.direction.from, &job_list.direction.to);
        Err(CopyError::Waits(format!(
            "a statement at {from} renamed, emptied or dropped the table (SCN {scn}); the copy continues once that \
             statement was run or skipped at {to}: see weft status and weft held list"
        )))
    }

    /// Completes when one of the jobs that are waiting for a statement at the time of the call is due again.
    pub(super) fn next_statement_settled(&self) -> BoxFuture<'_, ()> {
        let mut waiting = self.copier.job_list.unfinished();
        waiting.retain(|stored| stored.job.is_open() && self.require_statement_settled(&stored.job).is_err());
        async move {
            while waiting.iter().all(|stored| self.require_statement_settled(&stored.job).is_err()) {
                sleep(TABLE_AGAIN_AFTER).await;
            }
            sleep(TABLE_AGAIN_AFTER).await;
        }
        .boxed()
    }

    /// Removes the job of a table that the source no longer has, unless the target still has it.
    pub(super) async fn forget_if_gone(&self, stored: &StoredJob) -> Result<bool, CopyError> {
        let (Copier { route, job_list, .. }, mut session) = (self.copier, self.session.lock().await);
        let is_gone = in_time(session.forget_if_missing(&route.name(), stored)).await?;
        if is_gone {
            job_list.forget(stored);
            tracing::info!(direction = %route.name(), table = %stored.job.table, "the copy of a table has ended, because neither site has a table of that name");
        }
        Ok(is_gone)
    }
}
