//! Counts the rows that a job would delete before it changes the table, and has it wait for approval if they are many.

use weft_actors::node::fill::CopyError;
use weft_core::copy::job::CopyStep;
use weft_mysql::apply::table_session::jobs::StoredJob;

use super::{Copier, CopyPass};
use crate::copy::surplus::{DeleteScope, DeletedBy};
use crate::repair::sites::RepairError;

impl CopyPass<'_> {
    /// The target is counted before it is filled, as the copied rows would make the share look smaller. Other instances are
    /// counted before the comparison, which is the first step that needs them.
    pub(super) async fn guard_deletes(&self, stored: &mut StoredJob, by: DeletedBy) -> Result<(), CopyError> {
        let Copier { route, book, repairs, .. } = self.copier;
        if !stored.job.compares {
            return Ok(());
        }
        let (scope, before) = (DeleteScope::of(route, &stored.job)?, stored.job.deletes.clone());
        for (loser, instance) in scope.losers(by) {
            let is_due = stored.job.step == CopyStep::Compare || instance == route.direction.to;
            if is_due && !stored.job.deletes.has_counted(instance) {
                let counted = scope.count(loser, &|instance| repairs.server(instance)).await;
                if counted.is_err() && self.is_dropped(stored).await? {
                    return Err(CopyError::Dropped);
                }
                stored.job.deletes.add(counted.map_err(RepairError::from)?);
            }
        }
        if stored.job.deletes != before {
            self.save(stored).await?;
            book.got_on(stored, 0);
            book.signal_stale(route);
        }
        match book.approval_needed(&stored.job) {
            Some(why) => Err(CopyError::Waits(why)),
            None => Ok(()),
        }
    }
}
