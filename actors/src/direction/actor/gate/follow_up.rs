//! Stores the follow-up work of a DDL statement before the direction moves past it: the table copies that it
//! calls for, and which tables are unverified. Storing either of them twice does no harm.

use weft_core::apply::hold::settle::TablesToCopy;
use weft_core::capture::ddl::settlement::Settlement;
use weft_core::capture::ddl::statement::SchemaChange;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::unverified::DoubtCause;
use weft_core::transport::channel::statement::RemovedByStatement;

use super::ddl_rules;
use crate::direction::args::DirectionArgs;
use crate::ports::TargetError;

/// `how` says how the statement was settled.
pub async fn store(
    args: &DirectionArgs,
    (scn, change): (Scn, &SchemaChange),
    how: Settlement,
) -> Result<(), TargetError> {
    let Some(holding) = &args.holding else { return Ok(()) };
    let rules = ddl_rules(args, holding);
    let TablesToCopy { entered: mut tables, filled, source_is_right } =
        rules.tables_to_copy((scn, change), how);
    if let Some(table) = filled
        && args.target.has_any(&RemovedByStatement::Rows(table.clone())).await?
    {
        tables.push(table);
    }
    if !tables.is_empty() {
        let direction = DirectionName {
            channel: args.channel.clone(),
            from: args.source.clone(),
            to: args.target_name.clone(),
        };
        let ordered = holding.source.order_copy(&direction, &tables, scn, source_is_right).await;
        ordered.map_err(|why| {
            TargetError::Busy(StopCode::DdlInProgress.because(format!(
                "the statement wrote data that is not in the binlog, and its copy cannot be started \
                 yet: {why}"
            )))
        })?;
    }
    let mut cause = rules.doubt_cause(change, how);
    if cause.is_none()
        && let Some(table) = rules.table_with_changed_keys(change)
        && holding.target.lacks_primary_key(&args.at_target(table)).await?
    {
        cause = Some(DoubtCause::RowsDuringAlter);
    }
    let doubt = cause.and_then(|cause| rules.doubt(change, cause, |name| args.at_target(name)));
    let Some(doubt) = doubt else { return Ok(()) };
    args.target.mark_unverified(&doubt).await
}
