//! Copies and compares a table without a primary key. Such a table is filled by a
//! [reload](weft_core::apply::copy::reload), which replaces all rows of the target, and it is reloaded again if a
//! comparison finds that it differs.

use tokio::time::Instant;
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::apply::copy::deletes::DeletedBy;
use weft_core::apply::copy::job::StoredJob;
use weft_core::common::unverified::{Doubt, DoubtCause};

use super::{Copier, CopyPass, in_time};
use crate::node::fill::{ChunkQuery, CopyError, reload};

impl CopyPass<'_> {
    /// Call it only while the direction runs, and after the copies into the source have filled the table.
    pub(super) async fn reload(
        &self,
        mut stored: StoredJob,
        size: ChunkSize,
    ) -> Result<StoredJob, CopyError> {
        let Copier { job_list, comparisons, snapshots, .. } = self.copier;
        let context = self.copier.context(&stored.job.table);
        let pair = self.copier.plans.inspect(std::slice::from_ref(&stored.job.table)).await?.pop();
        let pair = pair.ok_or(CopyError::Dropped)?;
        if !context.before_reload(&mut stored.job, &pair).map_err(CopyError::Waits)? {
            return Ok(stored);
        }
        self.guard_deletes(&mut stored, DeletedBy::Reload).await?;
        // It is stored as a job that compares, in case it is interrupted and the table gets a key meanwhile.
        (stored.job.filled_to, stored.job.rows_filled) = (None, 0);
        self.save(&stored).await?;
        job_list.record_progress(&stored, 0);
        let (began, first) =
            (Instant::now(), ChunkQuery { table: stored.job.table.clone(), after: None, size });
        let count = |rows: u64| {
            stored.job.rows_filled += rows;
            job_list.record_progress(&stored, rows);
        };
        reload(&job_list.direction, snapshots, first, count).await?;
        // The changes of a reload do not cascade, and its table misses the cascades that run meanwhile.
        let below = job_list.direction.target().cascades().descendants(&stored.job.into);
        if !below.is_empty() {
            let doubt = Doubt::of(DoubtCause::CascadesUncertain, below);
            in_time(job_list.direction.target().mark_unverified(&doubt)).await?;
        }
        if context.after_reload(&mut stored.job, &pair) {
            comparisons.report_equal(&stored.job.table, began.elapsed()).await;
        }
        Ok(stored)
    }

    /// Compares the target with the source. Other instances are left to their own copies.
    pub(super) async fn compare_keyless(&self, mut stored: StoredJob) -> Result<StoredJob, CopyError> {
        let Copier { job_list, comparisons, .. } = self.copier;
        // Equal tables prove nothing before the directions have started.
        comparisons.pass_barrier(&stored.job.table).await?;
        let (rows, is_equal) = comparisons.compare_keyless(&stored.job.table).await?;
        stored.job.rows_compared = rows;
        if is_equal {
            return Ok(stored);
        }
        self.copier.context(&stored.job.table).reload_again(&mut stored.job).map_err(CopyError::Waits)?;
        self.save(&stored).await?;
        job_list.record_progress(&stored, 0);
        Err(CopyError::Waits(
            "the table has no primary key and differs, so all its rows will be copied".to_owned(),
        ))
    }
}
