//! Checks the foreign keys after a DDL statement, so that a queue carries out the
//! [cascades](weft_core::transport::cascade) of later changes with the right ones. The queue restarts if the target's
//! keys have changed, and waits if they differ from the source's.

use std::sync::Arc;

use weft_core::apply::hold::release::HoldKind;
use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::tables::TableName;
use weft_core::common::unverified::{Doubt, DoubtCause};
use weft_core::transport::cascade::{CascadeKey, may_change_keys, mismatches};

use super::statement::{StatementRunner, waits};
use crate::direction::holding::GateOutcome;
use crate::ports::TargetError;

/// Settles a statement, and then makes sure that the changes after it cascade by the right keys.
pub async fn settle(runner: StatementRunner<'_>) -> Result<GateOutcome, TargetError> {
    let StatementRunner { args, holding, statement, .. } = runner;
    let (found, ddl) = (runner.settle().await?, &statement.change.ddl);
    let is_of_tables = matches!(found, GateOutcome::Settled) && statement.object.is_none();
    if !is_of_tables || !args.target.cascades().may_be_changed_by(ddl) {
        return Ok(found);
    }
    if args.target.has_other_cascades().await? {
        // The queue restarts, reaches the statement again and finds it settled.
        return Ok(GateOutcome::Ordered);
    }
    if holding.policy != DdlPolicy::Replicate && !statement.is_skipped && may_change_keys(&ddl.statement) {
        for table in statement.tables.iter().filter(|table| !table.is_schema()) {
            if let Some(why) = await_same_keys(&runner, table).await? {
                return Ok(waits(statement, HoldKind::Unrunnable, why));
            }
        }
    }
    Ok(found)
}

/// An operator must change the target's keys by hand. Returns why the table still waits for that.
async fn await_same_keys(
    runner: &StatementRunner<'_>,
    table: &TableName,
) -> Result<Option<Reason>, TargetError> {
    let StatementRunner { args, holding, statement, .. } = *runner;
    let (source, target, into) = (&args.source, &args.target_name, args.at_target(table));
    if holding.target.count(&into, 0).await?.is_none() {
        return Ok(None);
    }
    let look = match holding.source.look(source, table, statement.time).await {
        Ok(look) => look,
        Err(why) => {
            let why = format!(
                "the foreign keys of {table} cannot be read at {source}: {why}. Weft retries automatically"
            );
            return Ok(Some(StopCode::NodeUnreachable.because(why)));
        }
    };
    let Some(keys) = look.unlogged_cascades else { return Ok(None) };
    let at_source: Vec<CascadeKey> = keys.iter().map(|key| args.transforms.key_at_target(key)).collect();
    let own = args.target.cascades().table(&into).map(|table| table.own.clone()).unwrap_or_default();
    let at_target: Vec<CascadeKey> =
        own.into_iter().map(Arc::unwrap_or_clone).filter(CascadeKey::acts).collect();
    if holding.two_way && at_source.is_empty() && at_target.is_empty() {
        return Ok(None);
    }
    if let Some(mismatch) = mismatches(&at_source, &at_target).first() {
        let fix = format!("Run this at {target}: {}; Weft then continues automatically", mismatch.fix());
        return Ok(Some(StopCode::TableDiffers.because(mismatch.what(source, target)).and(fix)));
    }
    if !statement.change.creates_table() {
        // The target may have been altered before it had all the changes that precede the statement.
        args.target.mark_unverified(&Doubt::of(DoubtCause::CascadesUncertain, [into])).await?;
    }
    Ok(None)
}
