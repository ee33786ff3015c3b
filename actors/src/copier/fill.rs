//! The fill step of a copy. It copies each table's rows to the target in chunks, and stores a cursor so that
//! it can resume.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{FutureExt, TryStreamExt};
use tokio::time::{Instant, sleep_until};
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::apply::copy::deletes::DeletedBy;
use weft_core::apply::copy::job::{CopyConditions, CopyStep, StoredJob, TableJob};
use weft_core::common::instance::DirectionName;
use weft_core::common::time::{JUMP_MAX_US, Micros};

use super::sites::{CopyRequest, DirectionRequest};
use super::{Copier, CopyPass, TABLE_AGAIN_AFTER, in_time};
use crate::node::fill::{ChunkQuery, CopyError, fill, not_running};

const SAVE_EVERY: Duration = Duration::from_secs(1);
/// This many of a table's first rows are copied once more at the end.
const PROBE_ROWS: u64 = 100;

impl CopyPass<'_> {
    pub(super) async fn fill(&self) -> Result<(), CopyError> {
        let Copier { route, job_list, .. } = self.copier;
        if job_list.due(CopyStep::Fill).is_empty() {
            return Ok(());
        }
        if !job_list.direction.status_cell.get().phase.runs() {
            return Err(not_running());
        }
        self.announce().await?;
        let packet_bytes = in_time(self.session.lock().await.packet_bytes()).await?;
        let size = route.chunk_size(packet_bytes);
        let writable_at = self.writable_at().await?;
        let one = |stored| async move {
            let filled = self.fill_table(stored, size).await?;
            sleep_until(writable_at).await;
            Ok(filled)
        };
        self.each(CopyStep::Fill, |stored| one(stored).boxed()).await
    }

    /// Copied rows are not relayed. So each instance that gets the source's changes through the target is asked to copy
    /// the table from the target.
    async fn announce(&self) -> Result<(), CopyError> {
        let Copier { route, job_list, sites, .. } = self.copier;
        let (mut orders, mut announced) =
            (BTreeMap::<DirectionName, Vec<TableJob>>::new(), job_list.due(CopyStep::Fill));
        announced
            .retain(|stored| !stored.job.is_announced && !route.downstream(&stored.job.table).is_empty());
        if announced.is_empty() {
            return Ok(());
        }
        let case = in_time(self.session.lock().await.name_case()).await?;
        for StoredJob { job, .. } in &announced {
            // This is the name in the target's binlog. The next copy finds the table's changes and transforms by this name.
            let table = case.name(job.into.clone());
            for next in route.downstream(&job.table) {
                let rows = (job.rows_expected, Some(0));
                let onward =
                    TableJob::plan(table.clone(), next.target_of(&table), rows, CopyConditions::default());
                orders.entry(next.name()).or_default().push(onward);
            }
        }
        let mut unheard = None;
        for (next, jobs) in orders {
            if let Err(error) = sites.ask_direction::<()>(&next, DirectionRequest::Order(jobs)).await {
                unheard = Some(format!(
                    "the table must also be copied to {}, but that copy could not be started: {error}",
                    next.to
                ));
            }
        }
        for mut stored in announced {
            if let Some(why) = &unheard {
                job_list.waits(&stored.job.table, why.clone(), TABLE_AGAIN_AFTER);
                continue;
            }
            stored.job.is_announced = true;
            self.save(&stored).await?;
            job_list.record_progress(&stored, 0);
        }
        Ok(())
    }

    /// Returns when the target's clock will have passed the versions that the source knows. Copied rows have no version,
    /// so only the clock makes a write at the target newer than the row that it changes.
    async fn writable_at(&self) -> Result<Instant, CopyError> {
        let Copier { route, job_list, sites, .. } = self.copier;
        if !route.is_two_way() {
            return Ok(Instant::now());
        }
        let newest: Micros = sites.ask(&job_list.direction.from, CopyRequest::NewestVersion).await?;
        let clock = in_time(self.session.lock().await.clock()).await?;
        Ok(Instant::now() + Duration::from_micros(newest.plus(1_000_000).since(clock).min(JUMP_MAX_US)))
    }

    async fn fill_table(&self, mut stored: StoredJob, size: ChunkSize) -> Result<StoredJob, CopyError> {
        let Copier { route, job_list, sites, chunks, .. } = self.copier;
        let table = stored.job.table.clone();
        if !stored.job.is_announced && !route.downstream(&table).is_empty() {
            return Err(CopyError::Waits(format!(
                "the copy starts after the instances that replicate from {} have been notified",
                job_list.direction.to
            )));
        }
        for before in route.upstream(&table) {
            if sites.ask_direction(&before, DirectionRequest::IsFilling(table.clone())).await? {
                return Err(CopyError::Waits(format!(
                    "the table must first be copied from {} to {}",
                    before.from, before.to
                )));
            }
        }
        self.guard_deletes(&mut stored, DeletedBy::Comparison).await?;
        match self.walk(&mut stored, size).await {
            Err(CopyError::Keyless) => return self.reload(stored, size).boxed().await,
            walked => walked?,
        }
        if stored.job.compares || stored.job.filled_to.is_none() {
            return Ok(stored);
        }
        // The first rows are missing again if somebody emptied the target's table meanwhile.
        let first =
            ChunkQuery { table, after: None, size: ChunkSize { rows: size.rows.min(PROBE_ROWS), ..size } };
        let again = fill(&job_list.direction, chunks, first).try_next().await?;
        if again.is_some_and(|again| again.inserted + again.in_doubt > 0) {
            let compares = !route.terms(&stored.job.table).is_fan_in;
            stored.job = TableJob { compares, filled_to: None, rows_filled: 0, ..stored.job };
            self.save(&stored).await?;
            self.walk(&mut stored, size).await?;
        }
        Ok(stored)
    }

    /// Copies chunks up to the table's end. The cursor stays before the last chunk.
    async fn walk(&self, stored: &mut StoredJob, size: ChunkSize) -> Result<(), CopyError> {
        let Copier { job_list, chunks, .. } = self.copier;
        let first = ChunkQuery { table: stored.job.table.clone(), after: stored.job.filled_to.clone(), size };
        let (mut filled, mut due) = (fill(&job_list.direction, chunks, first), Instant::now());
        while let Some(chunk) = filled.try_next().await? {
            stored.job.rows_filled += chunk.read;
            stored.job.compares |= chunk.in_doubt > 0;
            job_list.record_progress(stored, chunk.read);
            let Some(next) = chunk.next else { break };
            stored.job.filled_to = Some(next);
            if Instant::now() >= due {
                self.save(stored).await?;
                due = Instant::now() + SAVE_EVERY;
            }
        }
        Ok(())
    }
}
