//! Orders copies of tables that the target lacks. The node carries out such an order only for a channel with
//! `start = "copy"`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::capture::ddl::statement::SchemaChange;
use weft_core::common::instance::DirectionName;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::tables::TableName;

use crate::direction::args::DirectionArgs;
use crate::task;

/// A new table's rows wait this long for the copy to create it. After that they stop the direction, or are
/// held, until it exists.
const CREATED_WITHIN: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Orders a copy of the table that a statement has created, if the channel does not run that statement at the
/// target.
pub async fn after_statement(args: &DirectionArgs, change: &SchemaChange) {
    if !change.creates_table() {
        return;
    }
    let tables: Vec<TableName> = change.tables_in(&args.schedule.tables).cloned().collect();
    let ordered = order(args, &tables, true).await;
    let deadline = Instant::now() + CREATED_WITHIN;
    for table in &ordered {
        while Instant::now() < deadline && matches!(args.holding().target.count(table, 0).await, Ok(None)) {
            sleep(LOOK_EVERY).await;
        }
    }
}

/// Orders copies after a change was rejected because its table is missing. Each retry of the change calls
/// this again, until the tables exist. `tables` are the names at the target.
pub fn after_refusal(args: &Arc<DirectionArgs>, why: &Reason, tables: &[TableName]) {
    if why.code == StopCode::TableMissing && args.holding.is_some() {
        let tables = if why.tables.is_empty() { tables } else { &why.tables };
        let (args, tables) = (args.clone(), Vec::from_iter(tables.iter().map(|table| args.at_source(table))));
        task::spawn(async move { drop(order(&args, &tables, false).await) });
    }
}

/// A failure must not stop the other tables, for example while the source's server is down.
async fn order(args: &DirectionArgs, tables: &[TableName], are_new: bool) -> Vec<TableName> {
    let direction = DirectionName {
        channel: args.channel.clone(),
        from: args.source.clone(),
        to: args.target_name.clone(),
    };
    args.holding().source.copy_missing(&direction, tables, are_new).await.unwrap_or_else(|reason| {
        tracing::warn!(%direction, reason, "the copy of a missing table could not be started; its next row will start it");
        Vec::new()
    })
}
