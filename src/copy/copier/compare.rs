//! Makes a table equal at all instances that have it: a repair that goes on where it was.

use futures::FutureExt;
use weft_actors::board::Board;
use weft_actors::node::fill::CopyError;
use weft_core::repair::Authority;
use weft_mysql::apply::table_session::jobs::StoredJob;

use super::{Copier, CopyPass, in_time};
use crate::copy::sites::DirectionRequest;
use crate::copy::surplus::DeletedBy;
use crate::repair::barrier;
use crate::repair::mend::{MendTerms, TableMender};
use crate::repair::report::RepairKey;
use crate::repair::scope::TableScope;
use crate::repair::sites::RepairError;

/// In the conflict log.
const WHO: &str = "copy";

impl CopyPass<'_> {
    /// Where rows were evicted meanwhile it goes round once more, and none is: one that the source has too must not stay
    /// lost. That is so where two values are one only at the target, by a mask or a collation.
    pub(super) async fn compare(&self, stored: StoredJob) -> Result<StoredJob, CopyError> {
        let Copier { route, book, repairs, .. } = self.copier;
        let (mut stored, mut was_stale) = (self.round(stored).await?, false);
        book.direction.copy.stale.update(|stale| was_stale = stale.remove(&stored.job.into));
        if !was_stale {
            return Ok(stored);
        }
        // A batch that began before may still evict.
        barrier::pass(repairs, &route.scope(&stored.job.table)?).await?;
        if !in_time(self.session.lock().await.has_evicted(&route.name(), &stored.job.into)).await? {
            return Ok(stored);
        }
        stored.job.compare_again();
        self.save(&stored).await?;
        book.got_on(&stored, 0);
        self.round(stored).await
    }

    async fn round(&self, mut stored: StoredJob) -> Result<StoredJob, CopyError> {
        let Copier { route, book, repairs, .. } = self.copier;
        let scope = route.scope(&stored.job.table)?;
        self.require_filled(&scope).await?;
        let pair = self.copier.planner().inspect(std::slice::from_ref(&stored.job.table)).await?.pop();
        if pair.is_some_and(|pair| pair.source.is_keyless) {
            return self.compare_keyless(stored, &scope).boxed().await;
        }
        let ranks = match &stored.job.right {
            Some(right) => vec![scope.writer(right)?],
            None if self.has_only_rows_of_source(&stored.job, &scope) => {
                vec![scope.writer(&route.direction.from)?]
            }
            None => route.ranks(&scope),
        };
        if scope.copies.len() > 2 {
            // What was under way between two of them when a channel began may never reach the third.
            barrier::pass(repairs, &scope).await?;
        }
        self.guard_deletes(&mut stored, DeletedBy::Comparison).await?;
        let (mended, left) = (Board::new(stored.job.rows_mended), Board::new(None));
        let report = |key: RepairKey| match key.repaired {
            true => mended.update(|mended| *mended += 1),
            false => left.set(Some(format!("key ({}): {}", key.named(), key.why))),
        };
        let terms = MendTerms {
            channel: &route.channel.name,
            who: WHO,
            authority: Authority::Ranked(ranks),
            applies: true,
        };
        let mut mender = match TableMender::open(repairs, scope, terms, &report).await {
            Err(_) if self.is_dropped(&stored).await? => Err(CopyError::Dropped),
            opened => opened.map_err(CopyError::from),
        }?;
        // The gap may have had the statement, and values that no change will bring.
        if let Some((column, instance)) = mender.lacking().filter(|_| stored.job.bridges) {
            return Err(CopyError::Waits(format!(
                "column {column} is missing at {instance}; run SET sql_log_bin = 0, and then ALTER the \
                 table so that it has the same columns at all sites"
            )));
        }
        mender.aim(&mut stored.job.compared_to);
        book.got_on(&stored, 0);
        let mut cursor = stored.job.compared_to.clone();
        while let Some(rows) = mender.mend_stretch(&mut cursor).await? {
            let more = rows.saturating_sub(stored.job.rows_compared);
            (stored.job.rows_compared, stored.job.rows_mended) =
                (stored.job.rows_compared + more, mended.get());
            // The next try begins before the first row that was left.
            if left.get().is_none() {
                stored.job.compared_to = cursor.clone();
            }
            self.save(&stored).await?;
            book.got_on(&stored, more);
        }
        left.get().map_or(Ok(stored), |why| Err(CopyError::Waits(why)))
    }

    pub(super) async fn is_dropped(&self, stored: &StoredJob) -> Result<bool, CopyError> {
        Ok(self.copier.planner().inspect(std::slice::from_ref(&stored.job.table)).await?.is_empty())
    }

    /// Rows that chunks are about to bring would be mended one by one.
    async fn require_filled(&self, scope: &TableScope) -> Result<(), CopyError> {
        for direction in &scope.directions {
            let Some(copy) = scope.copies.iter().find(|copy| copy.instance == direction.to) else { continue };
            if self
                .copier
                .sites
                .ask_direction(direction, DirectionRequest::IsFilling(copy.table.clone()))
                .await?
            {
                return Err(CopyError::Waits(format!(
                    "the table will be compared after its rows have been copied to {}",
                    direction.to
                )));
            }
        }
        Ok(())
    }
}

impl From<RepairError> for CopyError {
    fn from(error: RepairError) -> CopyError {
        match error {
            RepairError::Away(why) => {
                CopyError::Interrupted(format!("the comparison requires all sites to be available: {why}"))
            }
            error => CopyError::Waits(error.to_string()),
        }
    }
}
