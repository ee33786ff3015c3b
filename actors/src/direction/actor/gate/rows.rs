//! Examines and records rows that trip the mass-delete guard, do not fit the target, or are skipped.

use std::sync::Arc;

use weft_core::apply::hold::delete_guard::{DeleteCount, MINUTE_US, deletes};
use weft_core::apply::hold::queue::GuardTrip;
use weft_core::apply::hold::release::{Hold, HoldKind, WayOut};
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::tables::TableName;
use weft_core::common::transaction::Body;
use weft_core::common::unverified::{Doubt, DoubtCause};
use weft_core::transport::delivery::Delivery;

use super::history::history_of;
use crate::direction::args::{DirectionArgs, PullFrom, StartPull};
use crate::direction::holding::{GateOutcome, HeldQueueLink, Holding};
use crate::ports::TargetError;
use crate::pulled::Pulled;

pub async fn count(
    args: &DirectionArgs,
    holding: &Holding,
    losses: DeleteCount,
) -> Result<GateOutcome, TargetError> {
    let rows = holding.target.count(&args.at_target(&losses.at.table), losses.count_to).await?;
    // A missing table loses no rows. Applying the change will report that it is missing.
    Ok(GateOutcome::Counted(losses.clone(), rows.unwrap_or(losses.count_to)))
}

/// Counts the deletes that one decision of the operator covers, which are those within a minute of the first.
/// It uses a separate pull and keeps no rows, because they may not fit into memory.
pub async fn tally(pulls: StartPull, after: Scn, at: GuardTrip, held_queue: HeldQueueLink) {
    let mut pull = pulls(PullFrom { after: Some(after), ..PullFrom::default() });
    let (mut whole, mut open) = (0, 0);
    while let Some(pulled) = pull.pulled.recv().await {
        let transaction = match &pulled {
            Pulled::Delivery(delivery, bytes) => {
                pull.control.credit(*bytes);
                &delivery.transaction
            }
            Pulled::Restarted { .. } => {
                open = 0;
                continue;
            }
            _ => continue,
        };
        match &transaction.header.body {
            Body::Heartbeat { written } if written.since(at.time) > MINUTE_US => return,
            Body::Rows(rows) if transaction.header.scn >= at.scn => open += deletes(rows, &at.table),
            _ => {}
        }
        if open > 0 && transaction.completes().is_some() {
            whole += std::mem::take(&mut open);
            held_queue
                .report
                .update(|report| report.hold.iter_mut().for_each(|hold| hold.rows = Some(whole)));
        }
    }
}

/// Marks the tables of skipped rows as unverified, and records and counts the rows.
pub async fn discard(args: &DirectionArgs, deliveries: &[Arc<Delivery>]) -> Result<GateOutcome, TargetError> {
    let tables = deliveries.iter().flat_map(|delivery| &delivery.tables);
    let doubt = Doubt::of(DoubtCause::SkippedChange, tables.map(|table| table.name.clone()));
    if !doubt.tables.is_empty() {
        args.target.mark_unverified(&doubt).await?;
    }
    let rows = args.holding().target.record_discards(deliveries).await?;
    args.metrics.discarded(rows);
    args.held_queue()
        .map_or(&args.status_cell, |held_queue| &held_queue.main)
        .update(|status| status.rows_skipped += rows);
    tracing::warn!(direction = args.direction(), rows, "skipped rows are recorded in the conflict log");
    Ok(GateOutcome::Settled)
}

/// Decides how to hold the change at `scn`, which does not fit the target. `tables` are its tables, by their
/// names at the target.
pub async fn misfit(
    (args, holding): (&DirectionArgs, &Holding),
    (scn, why): (Scn, Reason),
    mut tables: Vec<TableName>,
) -> Result<GateOutcome, TargetError> {
    // If the reason names the wrong tables, the change stops the main queue again, and the others are held
    // then.
    if tables.iter().any(|table| why.tables.contains(table)) {
        tables.retain(|table| why.tables.contains(table));
    }
    let at_source = tables.iter().map(|table| args.at_source(table)).collect();
    let mut hold = Hold::new(scn, HoldKind::RefusedRows { missing: None }, why);
    let Some(held_queue) = &holding.held_queue else { return Ok(GateOutcome::Waits(hold, at_source)) };
    for table in &tables {
        if holding.target.count(table, 0).await?.is_some() {
            continue;
        }
        hold.kind = HoldKind::RefusedRows { missing: Some(args.at_source(table)) };
        let is_dropped = holding.two_way
            && history_of(args, holding, std::slice::from_ref(table), args.clock.now()).ends_with_drop();
        if !is_dropped {
            break;
        }
        // The source wrote the rows before it received the DROP. They are discarded only once it has dropped
        // the table too.
        let (source, target) = (&args.source, &args.target_name);
        let there = holding.source.look(source, &args.at_source(table), args.clock.now()).await;
        if there.is_ok_and(|there| there.definition.is_none()) {
            let what =
                format!("skipped: the held rows of {table}, because both sites have dropped the table");
            let order = hold.order(WayOut::Skip, held_queue.bound.get(), args.schedule.consistency);
            holding.target.add_order(held_queue.id, &order, Some((scn, &what))).await?;
            return Ok(GateOutcome::Ordered);
        }
        hold.why = StopCode::TableMissing.because(format!(
            "{table} was dropped at {target}, but {source} wrote to it and may still have it. These rows \
             are applied if you restore the table at {target}, and are discarded once it is dropped at \
             {source} too"
        ));
        break;
    }
    Ok(GateOutcome::Waits(hold, at_source))
}
