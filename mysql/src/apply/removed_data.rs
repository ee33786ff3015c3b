//! Checks whether the target has the tables or rows that a destructive statement of the source removes, and
//! counts them. If it has none, the statement is harmless.

use std::time::Duration;

use weft_actors::ports::TargetError;
use weft_core::capture::binlog::classify::ALL_TABLES;
use weft_core::common::tables::TableName;
use weft_core::transport::channel::statement::RemovedByStatement;

use super::{TargetOptions, watchdog};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};

/// Finding that a table is empty can be slow if it has many deleted rows.
const LOOK_MAX: Duration = Duration::from_secs(10);

/// See [`weft_actors::ports::Target::has_any`].
pub(super) async fn has_any(
    options: &TargetOptions,
    taken: &RemovedByStatement,
) -> Result<bool, TargetError> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    let look = async {
        match taken {
            RemovedByStatement::Tables(tables) => any_there(&mut conn, tables).await,
            RemovedByStatement::Rows(table) => {
                let is_there = any_there(&mut conn, std::slice::from_ref(table)).await?;
                Ok(is_there && has_rows(&mut conn, table).await?)
            }
        }
    };
    match tokio::time::timeout(LOOK_MAX, look).await {
        Ok(found) => found.map_err(|error| options.failure(&error, "looking for tables").into()),
        Err(_) => Ok(true),
    }
}

/// See [`weft_actors::ports::holding::HoldingTarget::count`].
pub(super) async fn count(
    options: &TargetOptions,
    table: &TableName,
    most: u64,
) -> Result<Option<u64>, TargetError> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    let id = u64::from(conn.id());
    let counted = async {
        let is_there = any_there(&mut conn, std::slice::from_ref(table)).await?;
        if table.is_schema() {
            let select = "SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = ?";
            let schema: Option<u8> = conn.exec_first(select, (table.schema.as_str(),)).await?;
            return Ok(schema.map(|_| u64::from(is_there)));
        } else if !is_there {
            return Ok(None);
        }
        conn.query_first(format!("SELECT COUNT(*) FROM (SELECT 1 FROM {} LIMIT {most}) t", table.quoted()))
            .await
    };
    let failed = |error| TargetError::from(options.failure(&error, &format!("counting the rows of {table}")));
    watchdog::while_active(options, id, async { counted.await.map_err(failed) }).await
}

async fn any_there(conn: &mut Conn, tables: &[TableName]) -> Result<bool, mysql_async::Error> {
    // Views and sequences are not replicated, so a statement that removes one costs no rows.
    const OF_SCHEMA: &str = "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_TYPE NOT IN ('VIEW', 'SEQUENCE')";
    for TableName { schema, table } in tables {
        let found: Option<u8> = match table.as_str() {
            ALL_TABLES => conn.exec_first(OF_SCHEMA, (schema.as_str(),)).await?,
            table => {
                let one = format!("{OF_SCHEMA} AND TABLE_NAME = ?");
                conn.exec_first(one, (schema.as_str(), table)).await?
            }
        };
        if found.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn has_rows(conn: &mut Conn, table: &TableName) -> Result<bool, mysql_async::Error> {
    let row: Option<u8> = conn.query_first(format!("SELECT 1 FROM {} LIMIT 1", table.quoted())).await?;
    Ok(row.is_some())
}
