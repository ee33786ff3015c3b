//! Counts the rows that a job would delete: exactly before it starts, and as far as time allows for a preview.

use futures::{FutureExt, StreamExt, stream};
use tokio::time::{Instant, timeout_at};
use weft_core::apply::copy::deletes::{DeletedBy, SurplusRows};
use weft_core::apply::copy::job::TableJob;

use super::plan::PlannedJob;
use super::route::CopyRoute;
use crate::repair::scope::TableScope;
use crate::repair::sites::RepairError;
use crate::verify::VerifyError;
use crate::verify::session::SideServer;
use crate::verify::survey::Survey;
use crate::verify::survey::surplus::SurplusCount;

/// Tables that a preview counts at the same time.
const PREVIEWED_AT_ONCE: usize = 4;

/// Where the queries for an instance are run.
pub type ServerOf<'a> = &'a (dyn Fn(&str) -> SideServer + Sync);

/// The instances at which the comparison of one table deletes rows.
pub struct DeleteScope {
    scope: TableScope,
    /// Indexes of the instances that are right. A row that any of them has is kept.
    keepers: Vec<usize>,
}

impl DeleteScope {
    /// Unless one instance is named as right, a row of any instance that takes writes is copied to the others.
    ///
    /// # Errors
    /// The table cannot be compared.
    pub fn of(route: CopyRoute<'_>, job: &TableJob) -> Result<DeleteScope, RepairError> {
        let scope = route.scope(&job.table)?;
        let keepers = match &job.right {
            Some(right) => vec![scope.writer(right)?],
            None => (0..scope.writers).collect(),
        };
        Ok(DeleteScope { scope, keepers })
    }

    /// The index and name of each instance that may lose rows.
    pub fn losers(&self, by: DeletedBy) -> Vec<(usize, &str)> {
        let may_lose = |at: &usize| {
            let transform = self.scope.copies[*at].transform.as_ref();
            let is_filtered = transform.is_some_and(|transform| transform.condition.is_some());
            by.may_delete(self.keepers.contains(at), is_filtered)
        };
        (0..self.scope.copies.len())
            .filter(may_lose)
            .map(|at| (at, &*self.scope.copies[at].instance))
            .collect()
    }

    /// # Errors
    /// A server does not answer, or the table is missing or has another primary key somewhere.
    pub async fn count(&self, loser: usize, server: ServerOf<'_>) -> Result<SurplusRows, VerifyError> {
        let mut count = SurplusCount::default();
        self.continue_count(loser, server, &mut count).await?;
        Ok(self.exact(loser, &count))
    }

    fn exact(&self, loser: usize, count: &SurplusCount) -> SurplusRows {
        let instance = self.scope.copies[loser].instance.clone();
        SurplusRows { instance, rows: count.surplus, table_rows: count.examined, is_exact: !count.is_sampled }
    }

    async fn continue_count(
        &self,
        loser: usize,
        server: ServerOf<'_>,
        count: &mut SurplusCount,
    ) -> Result<(), VerifyError> {
        // A survey takes its column names from its first instance, so that one is always included.
        let needed: Vec<usize> = (0..self.scope.copies.len())
            .filter(|at| *at == 0 || *at == loser || self.keepers.contains(at))
            .collect();
        let copies: Vec<_> = needed.iter().map(|at| self.scope.copies[*at].clone()).collect();
        let place = |at: &usize| needed.partition_point(|earlier| earlier < at);
        let keepers: Vec<usize> = self.keepers.iter().map(place).collect();
        let mut survey = Survey::open(&copies, server).await?;
        while !count.is_complete {
            survey.count_surplus(place(&loser), &keepers, count).await?;
        }
        Ok(())
    }
}

/// Notes in each job what it would delete. What cannot be counted by the deadline is estimated.
pub async fn preview(route: CopyRoute<'_>, jobs: &mut [PlannedJob], server: ServerOf<'_>, deadline: Instant) {
    let compared = jobs.iter_mut().filter(|planned| planned.job.compares && planned.refused.is_none());
    let previews: Vec<_> =
        compared.map(|planned| preview_one(route, planned, server, deadline).boxed()).collect();
    stream::iter(previews).buffer_unordered(PREVIEWED_AT_ONCE).collect::<()>().await;
}

async fn preview_one(
    route: CopyRoute<'_>,
    planned: &mut PlannedJob,
    server: ServerOf<'_>,
    deadline: Instant,
) {
    let Ok(scope) = DeleteScope::of(route, &planned.job) else { return };
    let (source_rows, target_rows) = (planned.job.rows_expected, planned.target_rows);
    for (loser, instance) in scope.losers(DeletedBy::Comparison) {
        let (table_rows, authoritative_rows) = match instance {
            _ if instance == route.direction.to => (target_rows, source_rows),
            _ if instance == route.direction.from => (source_rows, target_rows),
            _ => (source_rows, source_rows),
        };
        if instance == route.direction.to && target_rows == 0 {
            continue;
        }
        let mut count = SurplusCount::default();
        if Instant::now() < deadline {
            // The estimate stands in for an error too. The job reports the error when it counts the rows itself.
            let _ = timeout_at(deadline, scope.continue_count(loser, server, &mut count)).await;
        }
        planned.deletes.push(match count.is_complete {
            true => scope.exact(loser, &count),
            false => SurplusRows::estimate(
                instance.to_owned(),
                (count.surplus, count.examined),
                table_rows,
                authoritative_rows,
            ),
        });
    }
}
