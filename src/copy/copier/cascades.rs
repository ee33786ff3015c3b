//! Comparing tables whose rows change by [cascades](weft_core::cascade) that the source does not log.
//!
//! While such a table is incomplete, a cascade at the target misses the descendants of the missing rows. A chunk may also
//! bring a row that a cascade has changed since it was read. So these tables are always compared, from the top down.

use weft_actors::node::fill::CopyError;
use weft_core::cascade::{CascadeGraph, LinkedTable};
use weft_core::copy::job::TableJob;
use weft_core::tables::TableName;
use weft_core::unverified::{Doubt, DoubtCause};
use weft_mysql::apply::table_session::jobs::StoredJob;

use super::{CopyPass, in_time};
use crate::repair::scope::TableScope;

/// A cascade can move a wrong row into the part of a table that was compared, for as long as there are wrong rows.
const ROUNDS_MAX: u32 = 3;

impl CopyPass<'_> {
    /// Compares a table, with care for the cascades that pass through it.
    pub(super) async fn compare_in_order(&self, mut stored: StoredJob) -> Result<StoredJob, CopyError> {
        let (book, into) = (self.copier.book, stored.job.into.clone());
        let graph = book.direction.target().cascades();
        if !is_child(&graph, &into) {
            return self.compare(stored).await;
        }
        let below = graph.descendants(&into);
        let open = book.unfinished().into_iter().filter(|other| other.job.is_open());
        let open: Vec<TableName> = open.map(|other| other.job.into).collect();
        // Missing rows of a table at the top do no harm, because their removals come from the source.
        let is_above = |other: &&TableName| {
            is_child(&graph, other) && graph.descendants(other).contains(&into) && !below.contains(*other)
        };
        if let Some(above) = open.iter().find(is_above) {
            return Err(CopyError::Waits(format!(
                "the table will be compared after {above}, from which deletes and updates cascade into it"
            )));
        }
        for round in 1..=ROUNDS_MAX {
            let mended = stored.job.rows_mended;
            stored = self.compare(stored).await?;
            let is_last = round == ROUNDS_MAX || stored.job.rows_mended == mended;
            if is_last {
                break;
            }
            stored.job.compare_again();
            self.save(&stored).await?;
            book.got_on(&stored, 0);
        }
        let doubt =
            Doubt::of(DoubtCause::CascadesUncertain, below.into_iter().filter(|table| !open.contains(table)));
        if !doubt.tables.is_empty() {
            in_time(book.direction.target().mark_unverified(&doubt)).await?;
        }
        Ok(stored)
    }

    /// Whether a row without a version that only the target has must be one that a cascade has missed. The source then is
    /// right about it, also two ways.
    pub(super) fn has_only_rows_of_source(&self, job: &TableJob, scope: &TableScope) -> bool {
        let (route, graph) = (self.copier.route, self.copier.book.direction.target().cascades());
        let began_empty = job.may_replace && !route.terms(&job.table).is_shared;
        route.channel.is_two_way() && scope.writers == 2 && began_empty && is_child(&graph, &job.into)
    }
}

fn is_child(graph: &CascadeGraph, table: &TableName) -> bool {
    graph.table(table).is_some_and(LinkedTable::is_cascaded_into)
}
