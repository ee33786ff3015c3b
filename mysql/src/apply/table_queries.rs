//! Queries the current state of the target's tables outside of any batch. Each query opens its own
//! connection.

use std::collections::BTreeSet;

use mysql_async::Error;
use weft_actors::ports::TargetError;
use weft_core::capture::ddl::origin::StatementId;
use weft_core::common::catalog::TableVersion;
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::time::Micros;

use super::{TargetOptions, ddl_session, shape, watchdog};
use crate::checked_query::CheckedQuery;
use crate::connect::{SessionRole, connect};
use crate::table_name_case;

/// See [`weft_actors::ports::holding::HoldingTarget::definition`].
pub(super) async fn definition(
    options: &TargetOptions,
    table: &TableName,
) -> Result<Option<TableVersion>, TargetError> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    let (id, doing) = (u64::from(conn.id()), format!("reading the definition of {table}"));
    while_active(options, id, &doing, shape::present_table(&mut conn, table)).await
}

/// See [`weft_actors::ports::holding::HoldingTarget::lacks_primary_key`].
pub(super) async fn lacks_primary_key(
    options: &TargetOptions,
    table: &TableName,
) -> Result<bool, TargetError> {
    const LACKS: &str = "SELECT 1 FROM information_schema.TABLES t WHERE t.TABLE_SCHEMA = ? AND t.TABLE_NAME = ? AND \
                         NOT EXISTS (SELECT 1 FROM information_schema.STATISTICS s WHERE s.TABLE_SCHEMA = ? AND \
                         s.TABLE_NAME = ? AND s.INDEX_NAME = 'PRIMARY')";
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    let (id, doing) = (u64::from(conn.id()), format!("reading the keys of {table}"));
    let (schema, name) = (table.schema.as_str(), table.table.as_str());
    let found: Option<u8> =
        while_active(options, id, &doing, conn.exec_first(LACKS, (schema, name, schema, name))).await?;
    Ok(found.is_some())
}

pub(super) async fn name_case(options: &TargetOptions) -> Result<NameCase, TargetError> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    let id = u64::from(conn.id());
    while_active(options, id, "reading lower_case_table_names", table_name_case::name_case(&mut conn)).await
}

/// See [`weft_actors::ports::holding::StatementSession::accounted`].
pub(super) async fn accounted(
    options: &TargetOptions,
    ids: &[StatementId],
) -> Result<BTreeSet<StatementId>, TargetError> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    let id = u64::from(conn.id());
    while_active(options, id, "reading weft.ddl", ddl_session::accounted(&mut conn, options, ids)).await
}

/// See [`weft_actors::ports::holding::HoldingTarget::is_created_since`].
pub(super) async fn is_created_since(
    options: &TargetOptions,
    table: &TableName,
    since: Micros,
) -> Result<Option<bool>, TargetError> {
    const IS_NEW: &str = "SELECT IFNULL(UNIX_TIMESTAMP(t.CREATE_TIME) >= ? AND t.CREATE_TIME > (SELECT m.CREATE_TIME \
                          FROM information_schema.TABLES m WHERE m.TABLE_SCHEMA = 'weft' AND m.TABLE_NAME = 'mark'), 0) \
                          FROM information_schema.TABLES t WHERE t.TABLE_SCHEMA = ? AND t.TABLE_NAME = ?";
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    let (id, doing) = (u64::from(conn.id()), format!("reading when {table} was created"));
    let values = (since.0 / 1_000_000, table.schema.as_str(), table.table.as_str());
    let is_new: Option<u8> = while_active(options, id, &doing, conn.exec_first(IS_NEW, values)).await?;
    Ok(is_new.map(|is_new| is_new == 1))
}

/// Waits for the result on the connection with this id, for as long as the server is working on it.
async fn while_active<T>(
    options: &TargetOptions,
    id: u64,
    doing: &str,
    question: impl Future<Output = Result<T, Error>>,
) -> Result<T, TargetError> {
    let failed = |error| TargetError::from(options.failure(&error, doing));
    watchdog::while_active(options, id, async { question.await.map_err(failed) }).await
}
