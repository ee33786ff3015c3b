//! Comparing tables whose rows change by [cascades](weft_core::transport::cascade) that the source does not log.
//!
//! While such a table is incomplete, a cascade at the target misses the descendants of the missing rows. A chunk may also
//! bring a row that a cascade has changed since it was read. So these tables are always compared, from the top down.

use weft_core::apply::copy::job::StoredJob;
use weft_core::apply::copy::safety::{compared_first, is_cascaded_into};
use weft_core::common::tables::TableName;
use weft_core::common::unverified::{Doubt, DoubtCause};

use super::{CopyPass, in_time};
use crate::node::fill::CopyError;

/// A cascade can move a wrong row into the part of a table that was compared, for as long as there are wrong rows.
const ROUNDS_MAX: u32 = 3;

impl CopyPass<'_> {
    /// Compares a table, with care for the cascades that pass through it.
    pub(super) async fn compare_in_order(&self, mut stored: StoredJob) -> Result<StoredJob, CopyError> {
        let (job_list, into) = (self.copier.job_list, stored.job.into.clone());
        let graph = job_list.direction.target().cascades();
        if !is_cascaded_into(&graph, &into) {
            return self.compare(stored).await;
        }
        let below = graph.descendants(&into);
        let open = job_list.unfinished().into_iter().filter(|other| other.job.is_open());
        let open: Vec<TableName> = open.map(|other| other.job.into).collect();
        if let Some(above) = compared_first(&graph, &into, &open) {
            return Err(CopyError::Waits(format!(
                "the table will be compared after {above}, from which deletes and updates cascade into it"
            )));
        }
        for round in 1..=ROUNDS_MAX {
            let repaired_before = stored.job.rows_mended;
            stored = self.compare(stored).await?;
            let is_last = round == ROUNDS_MAX || stored.job.rows_mended == repaired_before;
            if is_last {
                break;
            }
            stored.job.compare_again();
            self.save(&stored).await?;
            job_list.record_progress(&stored, 0);
        }
        let doubt =
            Doubt::of(DoubtCause::CascadesUncertain, below.into_iter().filter(|table| !open.contains(table)));
        if !doubt.tables.is_empty() {
            in_time(job_list.direction.target().mark_unverified(&doubt)).await?;
        }
        Ok(stored)
    }
}
