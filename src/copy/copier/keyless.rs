//! The steps of a table without a key. It is filled by a [reload](weft_core::copy::reload), which replaces all rows of the
//! target, and it is reloaded again if a comparison finds that it differs.

use tokio::time::Instant;
use weft_actors::node::fill::{ChunkQuery, CopyError, reload};
use weft_core::copy::chunk::ChunkSize;
use weft_core::copy::deletes::SurplusRows;
use weft_core::copy::job::CopyStep;
use weft_core::paste::shell_word;
use weft_core::unverified::{Doubt, DoubtCause};
use weft_mysql::apply::table_session::jobs::StoredJob;

use super::{Copier, CopyPass, in_time};
use crate::copy::surplus::DeletedBy;
use crate::repair::keyless::compare_whole;
use crate::repair::scope::TableScope;
use crate::repair::sites::{ComparisonResult, RepairError};
use crate::repair::{barrier, findings};
use crate::verify::survey::Survey;

impl CopyPass<'_> {
    /// Call it only while the direction runs, and after the copies into the source have filled the table.
    pub(super) async fn reload(
        &self,
        mut stored: StoredJob,
        size: ChunkSize,
    ) -> Result<StoredJob, CopyError> {
        let Copier { route, book, repairs, snapshots, .. } = self.copier;
        let terms = route.terms(&stored.job.table);
        let pair = self.copier.planner().inspect(std::slice::from_ref(&stored.job.table)).await?.pop();
        let pair = pair.ok_or(CopyError::Dropped)?;
        if pair.is_keyless_and_empty() && (pair.is_target_empty() || terms.is_fan_in) {
            return Ok(stored);
        }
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
        self.guard_deletes(&mut stored, DeletedBy::Reload).await?;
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
        // The changes of a reload do not cascade, and its table misses the cascades that run meanwhile.
        let below = book.direction.target().cascades().descendants(&stored.job.into);
        if !below.is_empty() {
            let doubt = Doubt::of(DoubtCause::CascadesUncertain, below);
            in_time(book.direction.target().mark_unverified(&doubt)).await?;
        }
        let is_child = pair.source.definition.contains(" REFERENCES ");
        if route.channel.is_two_way() || terms.is_shared {
            // Rows that were written at the target meanwhile may be missing there, or be there twice.
            stored.job.may_replace = false;
        } else if !is_child {
            stored.job.compares = false;
            let finding = ComparisonResult::EqualRows { took: began.elapsed() };
            findings::publish(repairs, route.channel, &stored.job.table, &finding).await;
        }
        Ok(stored)
    }

    /// Compares the target with the source. Other instances are left to their own copies.
    pub(super) async fn compare_keyless(
        &self,
        mut stored: StoredJob,
        scope: &TableScope,
    ) -> Result<StoredJob, CopyError> {
        let Copier { route, book, repairs, .. } = self.copier;
        let (channel, from, to) = (&route.channel.name, &route.direction.from, &route.direction.to);
        // Equal tables prove nothing before the directions have started.
        barrier::pass(repairs, scope).await?;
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
