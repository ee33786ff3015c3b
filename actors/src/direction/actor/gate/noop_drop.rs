//! Recognizes a `DROP TABLE IF EXISTS` that dropped nothing at its source, in a channel that does not replicate DDL.
//!
//! Scripts drop a table before they create it. If such a script runs at all sites at once, the `DROP` arrives when the target
//! already has its new table, and would stop the direction.

use weft_core::capture::ddl::statement::SchemaChange;
use weft_core::capture::schema_history::existence::drops_if_exists;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::Ddl;
use weft_core::common::unverified::{Doubt, DoubtCause};

use super::history::history_of;
use crate::direction::args::DirectionArgs;
use crate::ports::TargetError;

/// The script may run at the target this long before it runs at the source, in microseconds.
const AT_ONCE_US: u64 = 60_000_000;

/// Whether the direction may pass over the statement, which has this SCN and time. That requires that the source's binlog shows
/// no trace of the tables, and that those of the target are new. Neither is a proof, so the tables are marked as unverified.
pub async fn passes(
    args: &DirectionArgs,
    ddl: &Ddl,
    (scn, time): (Scn, Micros),
) -> Result<bool, TargetError> {
    let Some(holding) = args.holding.as_ref().filter(|_| drops_if_exists(ddl)) else { return Ok(false) };
    let tables: Vec<TableName> =
        SchemaChange::read(ddl.clone()).tables_in(&args.schedule.tables).cloned().collect();
    let mut kept = Vec::new();
    for table in &tables {
        let at_target = args.at_target(table);
        let Some(is_young) = holding.target.is_created_since(&at_target, time.minus(AT_ONCE_US)).await?
        else {
            continue;
        };
        let is_new =
            is_young || history_of(args, holding, std::slice::from_ref(&at_target), time).has_create();
        if !is_new || holding.source.has_seen(&args.source, table, scn).await != Ok(false) {
            return Ok(false);
        }
        kept.push(at_target);
    }
    if kept.is_empty() {
        return Ok(false);
    }
    args.target.mark_unverified(&Doubt::of(DoubtCause::RowsWithoutEvents, kept)).await.map(|()| true)
}
