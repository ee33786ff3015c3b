//! Examines and records rows that trip the mass-delete guard, do not fit the target, or are skipped.

use std::sync::Arc;

use weft_core::delivery::Delivery;
use weft_core::hold::fuse::{Losses, MINUTE_US, deletes};
use weft_core::hold::line::BlownFuse;
use weft_core::hold::waiting::{Hold, HoldKind, WayOut};
use weft_core::scn::Scn;
use weft_core::stop::{Reason, StopCode};
use weft_core::tables::TableName;
use weft_core::transaction::Body;
use weft_core::unverified::{Doubt, DoubtCause};

use super::history::history_of;
use crate::direction::args::{DirectionArgs, PullFrom, StartPull};
use crate::direction::holding::{Finding, Holding, SideLink};
use crate::ports::TargetError;
use crate::pulled::Pulled;

pub async fn count(args: &DirectionArgs, holding: &Holding, losses: Losses) -> Result<Finding, TargetError> {
    let rows = holding.target.count(&args.at_target(&losses.at.table), losses.count_to).await?;
    // A missing table loses no rows. Applying the change will report that it is missing.
    Ok(Finding::Counted(losses.clone(), rows.unwrap_or(losses.count_to)))
}

/// Counts the deletes that one decision of the operator covers, which are those within a minute of the first.
/// It uses a separate pull and keeps no rows, because they may not fit into memory.
pub async fn tally(pulls: StartPull, after: Scn, at: BlownFuse, side: SideLink) {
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
            side.report.update(|report| report.hold.iter_mut().for_each(|hold| hold.rows = Some(whole)));
        }
    }
}

/// Marks the tables of skipped rows as unverified, and records and counts the rows.
pub async fn discard(args: &DirectionArgs, deliveries: &[Arc<Delivery>]) -> Result<Finding, TargetError> {
    let tables = deliveries.iter().flat_map(|delivery| &delivery.tables);
    let doubt = Doubt::of(DoubtCause::SkippedChange, tables.map(|table| table.name.clone()));
    if !doubt.tables.is_empty() {
        args.target.mark_unverified(&doubt).await?;
    }
    let rows = args.holding().target.record_discards(deliveries).await?;
    args.metrics.discarded(rows);
    args.side().map_or(&args.board, |side| &side.main).update(|status| status.rows_skipped += rows);
    tracing::warn!(direction = args.direction(), rows, "skipped rows are recorded in the conflict log");
    Ok(Finding::Settled)
}

/// Decides how to hold the change at `scn`, which does not fit the target. `tables` are its tables, by their
/// names at the target.
pub async fn misfit(
    (args, holding): (&DirectionArgs, &Holding),
    (scn, why): (Scn, Reason),
    mut tables: Vec<TableName>,
) -> Result<Finding, TargetError> {
    // If the reason names the wrong tables, the change stops the main queue again, and the others are held
    // then.
    if tables.iter().any(|table| why.tables.contains(table)) {
        tables.retain(|table| why.tables.contains(table));
    }
    let at_source = tables.iter().map(|table| args.at_source(table)).collect();
    let mut hold = Hold::new(scn, HoldKind::Misfit { missing: None }, why);
    let Some(side) = &holding.side else { return Ok(Finding::Waits(hold, at_source)) };
    for table in &tables {
        if holding.target.count(table, 0).await?.is_some() {
            continue;
        }
        hold.kind = HoldKind::Misfit { missing: Some(args.at_source(table)) };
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
            let order = hold.order(WayOut::Skip, side.bound.get(), args.schedule.consistency);
            holding.target.add_order(side.id, &order, Some((scn, &what))).await?;
            return Ok(Finding::Ordered);
        }
        hold.why = StopCode::TableMissing.because(format!(
            "{table} was dropped at {target}, but {source} wrote to it and may still have it. These rows \
             are applied if you restore the table at {target}, and are discarded once it is dropped at \
             {source} too"
        ));
        break;
    }
    Ok(Finding::Waits(hold, at_source))
}
