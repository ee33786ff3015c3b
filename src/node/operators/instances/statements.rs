//! Answers other sites' questions about the statements that an instance has run.

use std::time::Duration;

use weft_core::apply::applier::rekey::RenameProgress;
use weft_core::capture::ddl::history::TableHistory;
use weft_core::capture::schema_history::existence::was_seen;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;

use super::capture_of;
use crate::admin::CommandError;
use crate::node::peers::forward::{capture_is_behind, refused};
use crate::node::runtime::Runtime;

/// A timeout is harmless, because the requesting node retries.
const READ_WITHIN: Duration = Duration::from_secs(2);

/// The statements on the table after `since`, of all that the instance has committed by now.
pub async fn since(
    runtime: &Runtime,
    instance: &str,
    table: TableName,
    since: Scn,
) -> Result<TableHistory, CommandError> {
    let not_read = || refused(capture_is_behind(instance));
    let args = capture_of(runtime, instance).ok_or_else(not_read)?;
    let position = async { runtime.table_origin(instance).open(instance).await?.position().await };
    let (server_id, position) = position.await.map_err(|error| refused(error.to_string()))?;
    if !args.ledger.passed(server_id, position, READ_WITHIN).await {
        return Err(not_read());
    }
    Ok(TableHistory::of(&args.buffer.catalog(), (args.id, since), &[table]))
}

/// See [`weft_actors::ports::holding::SourceTables::rename_progress`].
pub async fn rename_progress(
    runtime: &Runtime,
    asking: &DirectionName,
    table: TableName,
    (row, rename): (Scn, Scn),
) -> Result<RenameProgress, CommandError> {
    let applied = applied_back(runtime, asking, &table);
    let later = since(runtime, &asking.from, table, row).await?;
    Ok(RenameProgress::of(rename, applied, &later))
}

/// How far the opposite direction has applied the table's changes.
fn applied_back(runtime: &Runtime, forth: &DirectionName, table: &TableName) -> Option<Scn> {
    let mut directions = runtime.workers.iter().flat_map(|worker| &worker.directions);
    let back = directions
        .find(|one| one.channel == forth.channel && one.from == forth.to && one.to == forth.from)?;
    let status = back.status_cell.get();
    if status.holds(table) { status.lowest_watermark() } else { status.watermark }
}

/// See [`was_seen`].
pub fn has_seen(
    runtime: &Runtime,
    instance: &str,
    table: &TableName,
    scn: Scn,
) -> Result<bool, CommandError> {
    let args = capture_of(runtime, instance).ok_or_else(|| refused(capture_is_behind(instance)))?;
    Ok(was_seen(&args.buffer.catalog(), table, scn))
}
