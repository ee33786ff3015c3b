//! Reads the foreign keys that [change rows by themselves](weft_core::transport::cascade), and whether a server logs those rows.
//!
//! Their actions come from `SHOW CREATE TABLE`, because MariaDB hides them in `information_schema` from an account that can
//! only read the table.

use std::time::Duration;

use futures::FutureExt;
use mysql_async::Error;
use tokio::time::timeout;
use weft_actors::ports::SourceError;
use weft_core::apply::copy::definition::PrintedTable;
use weft_core::common::tables::{NameCase, TableFilter, TableName, may_be_chosen};
use weft_core::transport::cascade::CascadeKey;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::connect::{SessionRole, connect};
use super::definition::{Aspect, Definitions, Scope, create_table};
use super::reusable_session::ReusableSession;
use super::servers::Servers;
use super::table_name_case::{SCHEMAS, name_case};

/// The timeout is long because MariaDB opens every table to list the foreign keys.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of tables in one query for foreign keys.
const ASKED_AT_ONCE: usize = 500;

/// One action of a foreign key, as `weft check` gets it from nodes of all releases.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Cascade {
    pub constraint: String,
    /// For example `ON DELETE CASCADE`.
    pub rule: String,
}

impl Cascade {
    pub fn all_of(keys: &[CascadeKey]) -> Vec<Cascade> {
        let mut cascades = Vec::new();
        for key in keys {
            cascades
                .extend(key.rules().into_iter().map(|rule| Cascade { constraint: key.name.clone(), rule }));
        }
        cascades
    }
}

/// Whether the binlog has the rows that foreign keys change.
pub(crate) async fn are_logged(conn: &mut Conn) -> Result<bool, Error> {
    if !conn.dialect().can_log_cascades() {
        return Ok(false);
    }
    Ok(conn.query_first("SELECT @@GLOBAL.innodb_native_foreign_keys").await? == Some(0_u8))
}

/// Returns the cascading foreign keys of which this table is the child. Table names are normalized according
/// to `case`.
///
/// # Errors
/// The server does not respond.
pub async fn of_table(conn: &mut Conn, table: &TableName, case: NameCase) -> Result<Vec<CascadeKey>, Error> {
    Ok(all_of_table(conn, table, case).await?.into_iter().filter(CascadeKey::acts).collect())
}

/// Like [`of_table`], but includes the foreign keys that do not cascade.
///
/// # Errors
/// The server does not respond.
pub async fn all_of_table(
    conn: &mut Conn,
    table: &TableName,
    case: NameCase,
) -> Result<Vec<CascadeKey>, Error> {
    let text = create_table::text(conn, table).await?.unwrap_or_default();
    let keys = PrintedTable::read(&text).map(|printed| printed.all_foreign_keys(table)).unwrap_or_default();
    let as_compared =
        |key: CascadeKey| CascadeKey { child: case.name(key.child), parent: case.name(key.parent), ..key };
    Ok(keys.into_iter().map(as_compared).collect())
}

/// The foreign keys of all tables that one of the filters chooses, sorted. No other table is opened.
pub(crate) async fn of_tables(conn: &mut Conn, filters: &[TableFilter]) -> Result<Vec<CascadeKey>, Error> {
    const TABLES: &str =
        "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = ?";
    let case = name_case(conn).await?;
    let filters: Vec<TableFilter> = filters.iter().map(|filter| case.filter(filter.clone())).collect();
    let is_chosen = |schema: &str, table: &str| {
        let name = case.name(TableName::new(schema, table));
        !name.is_internal() && filters.iter().any(|filter| may_be_chosen(filter, &name))
    };
    let (mut schemas, mut keys): (Vec<String>, Vec<CascadeKey>) = (conn.query(SCHEMAS).await?, Vec::new());
    schemas.retain(|schema| is_chosen(schema, "*"));
    for schema in &schemas {
        let mut listed: Vec<(String, String)> = conn.exec(TABLES, (schema.as_str(),)).await?;
        listed.retain(|(schema, table)| is_chosen(schema, table));
        let names: Vec<&str> = listed.iter().map(|(_, table)| table.as_str()).collect();
        for names in names.chunks(ASKED_AT_ONCE) {
            let found =
                Definitions::read(conn, Scope::Tables { schema, names }, &[Aspect::References]).await?;
            let children: Vec<TableName> = found.tables().map(|(name, _)| name.clone()).collect();
            for child in children {
                if is_chosen(&child.schema, &child.table) {
                    keys.extend(all_of_table(conn, &child, case).await?);
                }
            }
        }
    }
    keys.sort();
    // MariaDB may also return a table or schema whose name differs only in case.
    keys.dedup();
    Ok(keys)
}

/// Returns the cascading foreign keys of the chosen tables, or none if the server logs cascades.
async fn unlogged(conn: &mut Conn, filters: Vec<TableFilter>) -> Result<Vec<CascadeKey>, Error> {
    if are_logged(conn).await? {
        return Ok(Vec::new());
    }
    Ok(of_tables(conn, &filters).await?.into_iter().filter(CascadeKey::acts).collect())
}

/// See [`weft_actors::ports::SourceMetadata::unlogged_cascades`].
pub(super) async fn at(
    session: &ReusableSession,
    filters: &[TableFilter],
) -> Result<Vec<CascadeKey>, SourceError> {
    session.run("reading foreign keys", |conn| unlogged(conn, filters.to_vec()).boxed()).await
}

/// The cascades that a server does not log.
#[derive(Debug)]
pub struct UnloggedCascades {
    pub case: NameCase,
    pub keys: Vec<CascadeKey>,
}

/// Reads all unlogged cascades at the instance's primary. Returns `None` if it does not respond.
pub async fn look(servers: &Servers) -> Option<UnloggedCascades> {
    let looking = async {
        let mut conn = connect(&servers.reached().await?, SessionRole::Control).await.ok()?;
        let case = name_case(&mut conn).await.ok()?;
        let keys = unlogged(&mut conn, vec![TableFilter::new(["*.*"])]).await.ok()?;
        Some(UnloggedCascades { case, keys })
    };
    timeout(REPLY_TIMEOUT, looking).await.ok()?
}
