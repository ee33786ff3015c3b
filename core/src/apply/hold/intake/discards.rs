//! Removes from a delivery the rows that an operator has skipped and those of other queues. Skipped rows are
//! recorded in the conflict log before the queue moves past them.

use std::sync::Arc;

use super::{Arrival, Intake};
use crate::apply::hold::queue::QueueOrder;
use crate::capture::binlog::query::leading;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{Body, RowKind, RowStamp};
use crate::transport::delivery::Delivery;

/// Skipped rows that are recorded together.
#[derive(Debug, Clone)]
pub struct SkippedRows {
    /// Each has only its skipped rows.
    pub deliveries: Vec<Arc<Delivery>>,
    /// These are all skipped rows up to the frame with this SCN (inclusive).
    pub through: Scn,
}

impl Intake {
    /// The delivery without skipped rows and without the rows of other queues. Returns `None` if it has
    /// neither.
    pub(super) fn cut(&self, delivery: &Delivery, time: Micros) -> Option<Delivery> {
        let fates = self.fates(delivery, time)?;
        let rows = delivery.transaction.rows()?;
        let is_applied = |row: &RowStamp| fates(row) == RowTreatment::Applied;
        (!rows.rows.iter().all(is_applied)).then(|| delivery.keeping(is_applied))
    }

    /// The skipped rows of this delivery and of those that wait after it. Returns `None` if this delivery has
    /// none that still need recording.
    pub(super) fn unrecorded(&self, delivery: &Delivery, time: Micros) -> Option<SkippedRows> {
        let scn = delivery.transaction.header.scn;
        let first = (scn > self.recorded_to).then(|| self.discarded(delivery, time))??;
        let mut discards = SkippedRows { deliveries: vec![first], through: scn };
        for (arrival, time) in &self.queue {
            let Arrival::Delivery(next, _) = arrival else { continue };
            let scn = next.transaction.header.scn;
            // A statement may create a table again, whose later rows are then not skipped.
            let is_statement = matches!(next.transaction.header.body, Body::Ddl(_))
                || leading(&next.transaction.raw).is_some();
            let is_too_far = self.until.is_some_and(|until| scn.transaction() > until)
                || self.before.is_some_and(|before| scn >= before);
            if is_statement || is_too_far {
                break;
            }
            discards.deliveries.extend(self.discarded(next, *time));
            discards.through = scn;
        }
        Some(discards)
    }

    fn discarded(&self, delivery: &Delivery, time: Micros) -> Option<Arc<Delivery>> {
        let fates = self.fates(delivery, time)?;
        let rows = delivery.transaction.rows()?;
        let is_skipped = |row: &RowStamp| fates(row) == RowTreatment::Skipped;
        rows.rows.iter().any(is_skipped).then(|| Arc::new(delivery.keeping(is_skipped)))
    }

    /// Returns a function that classifies each row, or `None` if all rows are applied.
    fn fates<'a>(
        &'a self,
        delivery: &'a Delivery,
        time: Micros,
    ) -> Option<impl Fn(&RowStamp) -> RowTreatment + 'a> {
        let rules =
            self.rules.as_ref().filter(|rules| !rules.lines.0.is_empty() || !rules.skipped.is_empty())?;
        let (rows, scn) = (delivery.transaction.rows()?, delivery.transaction.header.scn.transaction());
        let are_own: Vec<bool> =
            rows.tables.iter().map(|one| rules.lines.owner(&one.name) == rules.own).collect();
        Some(move |row: &RowStamp| {
            let at = usize::from(row.table);
            if !are_own[at] {
                RowTreatment::OfAnotherQueue
            } else if [scn, row.scn(scn)].iter().any(|one| rules.skipped.contains(one))
                || self.is_ordered_to_skip(&rows.tables[at].name, row.kind, scn, time)
            {
                RowTreatment::Skipped
            } else {
                RowTreatment::Applied
            }
        })
    }

    fn is_ordered_to_skip(&self, table: &TableName, kind: RowKind, scn: Scn, time: Micros) -> bool {
        let is_remade = |since: Scn| {
            let remakes = |order: &QueueOrder| matches!(order, QueueOrder::Remade(of, at) if of == table && (since..=scn).contains(at));
            self.orders.iter().any(remakes)
        };
        self.orders.iter().any(|order| match order {
            QueueOrder::SkipDeletes(stretch) => {
                stretch.first == scn || kind == RowKind::Delete && stretch.covers(table, scn, time)
            }
            QueueOrder::SkipRows(stretch) => stretch.covers(table, scn, time) && !is_remade(stretch.first),
            _ => false,
        })
    }
}

#[derive(PartialEq, Eq)]
enum RowTreatment {
    Applied,
    Skipped,
    OfAnotherQueue,
}
