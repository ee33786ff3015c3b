//! Counts the rows that a copy would delete before it changes a table, and makes the copy wait for approval
//! if they are many.

use weft_core::apply::copy::deletes::DeletedBy;
use weft_core::apply::copy::job::{CopyStep, StoredJob};

use super::{Copier, CopyPass};
use crate::node::fill::CopyError;

impl CopyPass<'_> {
    /// The target is counted before it is filled, as the copied rows would make the share look smaller. Other instances are
    /// counted before the comparison, which is the first step that needs them.
    pub(super) async fn guard_deletes(&self, stored: &mut StoredJob, by: DeletedBy) -> Result<(), CopyError> {
        let Copier { route, job_list, comparisons, .. } = self.copier;
        if !stored.job.compares {
            return Ok(());
        }
        let (losers, before) = (comparisons.losers(&stored.job, by)?, stored.job.deletes.clone());
        for (loser, instance) in losers {
            let is_due = stored.job.step == CopyStep::Compare || instance == job_list.direction.to;
            if is_due && !stored.job.deletes.has_counted(&instance) {
                let counted = comparisons.count_deletes(&stored.job, loser).await;
                if counted.is_err() && self.is_dropped(stored).await? {
                    return Err(CopyError::Dropped);
                }
                stored.job.deletes.add(counted?);
            }
        }
        if stored.job.deletes != before {
            self.save(stored).await?;
            job_list.record_progress(stored, 0);
            job_list.signal_stale(route);
        }
        match job_list.approval_needed(&stored.job) {
            Some(why) => Err(CopyError::Waits(why)),
            None => Ok(()),
        }
    }
}
