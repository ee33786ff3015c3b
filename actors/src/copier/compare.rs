//! The comparison step of a copy. It makes a table equal at all instances that have it, with a repair that
//! resumes from its stored cursor.

use futures::FutureExt;
use weft_core::apply::copy::deletes::DeletedBy;
use weft_core::apply::copy::job::StoredJob;

use super::ports::{ComparedScope, RepairProgress};
use super::sites::DirectionRequest;
use super::{Copier, CopyPass, in_time};
use crate::node::fill::CopyError;
use crate::shared_cell::SharedCell;

impl CopyPass<'_> {
    /// If rows were evicted meanwhile, a second round runs without evictions, because a row that the source has must not
    /// stay lost. That happens if a mask or a collation makes two values equal only at the target.
    pub(super) async fn compare(&self, stored: StoredJob) -> Result<StoredJob, CopyError> {
        let Copier { route, job_list, comparisons, .. } = self.copier;
        let (mut stored, mut was_stale) = (self.round(stored).await?, false);
        job_list.direction.copy.stale.update(|stale| was_stale = stale.remove(&stored.job.into));
        if !was_stale {
            return Ok(stored);
        }
        // A batch that began before may still evict.
        comparisons.pass_barrier(&stored.job.table).await?;
        if !in_time(self.session.lock().await.has_evicted(&route.name(), &stored.job.into)).await? {
            return Ok(stored);
        }
        stored.job.compare_again();
        self.save(&stored).await?;
        job_list.record_progress(&stored, 0);
        self.round(stored).await
    }

    async fn round(&self, mut stored: StoredJob) -> Result<StoredJob, CopyError> {
        let Copier { job_list, comparisons, .. } = self.copier;
        let table = stored.job.table.clone();
        let scope = comparisons.scope(&table)?;
        self.require_filled(&scope).await?;
        let pair = self.copier.plans.inspect(std::slice::from_ref(&stored.job.table)).await?.pop();
        if pair.is_some_and(|pair| pair.source.is_keyless) {
            return self.compare_keyless(stored).boxed().await;
        }
        let graph = job_list.direction.target().cascades();
        let trusts_source =
            self.copier.context(&table).has_only_rows_of_source(&stored.job, scope.writers, &graph);
        let right = stored.job.right.as_deref().or(trusts_source.then_some(job_list.direction.from.as_str()));
        let ranks = comparisons.ranks(&table, right)?;
        if scope.instances > 2 {
            // A change that was in transit between two of them when a channel began may never reach the third.
            comparisons.pass_barrier(&table).await?;
        }
        self.guard_deletes(&mut stored, DeletedBy::Comparison).await?;
        let progress = SharedCell::new(RepairProgress { rows_repaired: stored.job.rows_mended, left: None });
        let opened = comparisons.open_repair(&table, ranks, progress.clone()).await;
        if opened.is_err() && self.is_dropped(&stored).await? {
            return Err(CopyError::Dropped);
        }
        let mut repair = opened?;
        // The gap may have contained the ALTER, and column values that no later change will bring.
        if let Some((column, instance)) = repair.missing_column().filter(|_| stored.job.bridges) {
            return Err(CopyError::Waits(format!(
                "column {column} is missing at {instance}; run SET sql_log_bin = 0, and then ALTER the \
                 table so that it has the same columns at all sites"
            )));
        }
        repair.adapt(&mut stored.job.compared_to);
        job_list.record_progress(&stored, 0);
        let mut cursor = stored.job.compared_to.clone();
        while let Some(rows) = repair.next_stretch(&mut cursor).await? {
            let RepairProgress { rows_repaired, left } = progress.get();
            let more = rows.saturating_sub(stored.job.rows_compared);
            (stored.job.rows_compared, stored.job.rows_mended) =
                (stored.job.rows_compared + more, rows_repaired);
            // The next attempt starts before the first row that could not be repaired.
            if left.is_none() {
                stored.job.compared_to = cursor.clone();
            }
            self.save(&stored).await?;
            job_list.record_progress(&stored, more);
        }
        progress.get().left.map_or(Ok(stored), |why| Err(CopyError::Waits(why)))
    }

    pub(super) async fn is_dropped(&self, stored: &StoredJob) -> Result<bool, CopyError> {
        Ok(self.copier.plans.inspect(std::slice::from_ref(&stored.job.table)).await?.is_empty())
    }

    /// Waits for copies that are still filling the table, because their rows would otherwise be repaired one
    /// by one.
    async fn require_filled(&self, scope: &ComparedScope) -> Result<(), CopyError> {
        for (direction, table) in &scope.arrivals {
            if self.copier.sites.ask_direction(direction, DirectionRequest::IsFilling(table.clone())).await? {
                return Err(CopyError::Waits(format!(
                    "the table will be compared after its rows have been copied to {}",
                    direction.to
                )));
            }
        }
        Ok(())
    }
}
