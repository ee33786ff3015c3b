//! The steps of a table without a key. It is filled by a [reload](weft_core::copy::reload), which replaces all rows of the
//! target, and it is reloaded again if a comparison finds that it differs.

use tokio::time::Instant;
use weft_actors::node::fill::{ChunkQuery, CopyError, reload};
use weft_core::copy::chunk::ChunkSize;
use weft_core::copy::deletes::SurplusRows;
use weft_core::copy::job::CopyStep;
use weft_core::paste::shell_word;
use weft_mysql::apply::table_session::jobs::StoredJob;

use super::{Copier, CopyPass};
use crate::repair::findings;
use crate::repair::keyless::compare_whole;
use crate::repair::scope::TableScope;
use crate::repair::sites::{ComparisonResult, RepairError};
use crate::verify::survey::Survey;

impl CopyPass<'_> {
    /// The deletes of a job that compares were already guarded.
    pub(super) async fn reload(
        &self,
        mut stored: StoredJob,
        size: ChunkSize,
    ) -> Result<StoredJob, CopyError> {
        let Copier { route, book, repairs, snapshots, .. } = self.copier;
        let terms = route.terms(&stored.job.table);
        if terms.is_fan_in {
            return Err(CopyError::Waits(route.keyless_fan_in()));
        }
        if !std::mem::replace(&mut stored.job.compares, true) {
            // The target has only what the channel has brought, so a second attempt need not count it either.
            let instance = route.direction.to.clone();
            stored.job.deletes.add(SurplusRows { instance, rows: 0, table_rows: 0, is_exact: true });
        }
        if !stored.job.may_replace {
            return Ok(stored);
        }
        // It is stored as a job that compares, in case it is interrupted and the table gets a key meanwhile.
        (stored.job.filled_to, stored.job.rows_filled) = (None, 0);
        self.save(&stored).await?;
        book.got_on(&stored, 0);
        let (began, first) =
            (Instant::now(), ChunkQuery { table: stored.job.table.clone(), after: None, size });
        let count = |rows: u64| {
            stored.job.rows_filled += rows;
            book.got_on(&stored, rows);
        };
        reload(&book.direction, snapshots, first, count).await?;
        if route.channel.is_two_way() || terms.is_shared {
            // Rows that were written at the target meanwhile may be missing there, or be there twice.
            stored.job.may_replace = false;
        } else if !self.has_foreign_key(&stored).await? {
            stored.job.compares = false;
            let finding = ComparisonResult::EqualRows { took: began.elapsed() };
            findings::publish(repairs, route.channel, &stored.job.table, &finding).await;
        }
        Ok(stored)
    }

    /// A cascade changes the rows of such a table without changes of its own, which a reload cannot put in order with its snapshot.
    async fn has_foreign_key(&self, stored: &StoredJob) -> Result<bool, CopyError> {
        let pairs = self.copier.planner().inspect(std::slice::from_ref(&stored.job.table)).await?;
        Ok(pairs.iter().any(|pair| pair.source.definition.contains(" REFERENCES ")))
    }

    /// Compares the target with the source. Other instances are left to their own copies.
    pub(super) async fn compare_keyless(
        &self,
        mut stored: StoredJob,
        scope: &TableScope,
    ) -> Result<StoredJob, CopyError> {
        let Copier { route, book, repairs, .. } = self.copier;
        let (channel, from, to) = (&route.channel.name, &route.direction.from, &route.direction.to);
        let mut pair = scope.copies.clone();
        pair.retain(|copy| copy.instance == *from || copy.instance == *to);
        let mut survey =
            Survey::open(&pair, |instance| repairs.server(instance)).await.map_err(RepairError::from)?;
        let compared = compare_whole(repairs, scope, &mut survey, 1).await?;
        stored.job.rows_compared = compared.rows;
        if compared.different == 0 {
            return Ok(stored);
        }
        if !stored.job.may_replace {
            let table = shell_word(&stored.job.table.to_string());
            return Err(CopyError::Waits(format!(
                "the table has no primary key and differs between {from} and {to}, so it can only be replaced as a whole; \
                 to replace it at {to}, stop writing to it at {to} and run: weft copy start {channel} --to {to} --table \
                 {table} --right {from}"
            )));
        }
        (stored.job.step, stored.job.fills, stored.job.is_announced) = (CopyStep::Fill, true, false);
        self.save(&stored).await?;
        book.got_on(&stored, 0);
        Err(CopyError::Waits(
            "the table has no primary key and differs, so all its rows will be copied".to_owned(),
        ))
    }
}
