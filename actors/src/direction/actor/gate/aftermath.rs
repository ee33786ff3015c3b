//! What must be stored before a direction moves past a statement: the copies that it calls for, and which tables are
//! unverified. Both may be stored twice.

use weft_core::channel::statement::Taken;
use weft_core::ddl::DdlPolicy;
use weft_core::ddl::doubt::cause_of_doubt;
use weft_core::ddl::row_move::Crossing;
use weft_core::ddl::settlement::Settlement;
use weft_core::ddl::statement::SchemaChange;
use weft_core::scn::Scn;
use weft_core::site::DirectionName;
use weft_core::stop::StopCode;
use weft_core::tables::TableName;
use weft_core::transaction::Ddl;
use weft_core::unverified::{Doubt, DoubtCause};

use crate::direction::args::DirectionArgs;
use crate::ports::TargetError;

pub fn crossing(args: &DirectionArgs, ddl: &Ddl, scn: Scn) -> Option<Crossing> {
    Crossing::in_channel(ddl, scn, &args.schedule.tables)
}

/// `how` is what became of the statement. One that a person ran at the target, or that the channel ignores, counts as run.
pub async fn store(
    args: &DirectionArgs,
    (scn, change): (Scn, &SchemaChange),
    how: Settlement,
) -> Result<(), TargetError> {
    let Some(holding) = &args.holding else { return Ok(()) };
    let mut entered = crossing(args, &change.ddl, scn).map(|crossing| crossing.entered).unwrap_or_default();
    // The values that the source's server gave to the new column are in no binlog.
    if holding.policy == DdlPolicy::Replicate
        && holding.is_compared
        && how == Settlement::Ran
        && change.fills_differently()
        && let Some(table) = change.tables_in(&args.schedule.tables).last()
        && !entered.contains(table)
        && args.target.has_any(&Taken::Rows(table.clone())).await?
    {
        entered.push(table.clone());
    }
    if !entered.is_empty() && !matches!(how, Settlement::Skipped | Settlement::Echo(_)) {
        let direction = DirectionName {
            channel: args.channel.clone(),
            from: args.source.clone(),
            to: args.target_name.clone(),
        };
        // Where both sites ran the statement, each brought rows of its own and neither is right.
        let ordered = holding.source.order_copy(&direction, &entered, scn, how.twin().is_none()).await;
        ordered.map_err(|why| {
            TargetError::Busy(StopCode::DdlInProgress.because(format!(
                "the statement wrote data that is not in the binlog, and its copy cannot be started \
                 yet: {why}"
            )))
        })?;
    }
    let mut cause = match how {
        Settlement::Skipped => Some(DoubtCause::SkippedStatement),
        Settlement::Needless if change.may_delete_rows() => None,
        _ => cause_of_doubt(change, holding.policy, holding.two_way),
    };
    // Without a primary key, another unique key may now identify the rows that are in flight.
    if cause.is_none()
        && holding.two_way
        && change.may_promote_key()
        && let Some(table) = change.tables_in(&args.schedule.tables).last()
        && holding.target.lacks_primary_key(&args.at_target(table)).await?
    {
        cause = Some(DoubtCause::RowsDuringAlter);
    }
    let Some(cause) = cause else { return Ok(()) };
    // A statement whose tables were not recognised may have changed any.
    let tables: Vec<TableName> =
        change.tables_in(&args.schedule.tables).map(|name| args.at_target(name)).collect();
    if tables.is_empty() && !change.ddl.tables.is_empty() {
        return Ok(());
    }
    args.target.mark_unverified(&Doubt::of(cause, tables)).await
}
