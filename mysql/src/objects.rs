//! Reads the definitions of views, triggers, stored routines and events. [`weft_core::capture::ddl::objects`] decides
//! what to do with them.
//!
//! | Module | Purpose |
//! |---|---|
//! | `query` | Builds the `information_schema` queries, which `weft verify` runs too. |
//! | `privileges` | Lists the privileges needed to see and to create the objects. |

pub mod privileges;
pub mod query;

use mysql_async::{Error, Params, Row, Value};
use weft_core::capture::ddl::objects::definition::{ObjectListing, ObjectRequest, PrintedObject};
use weft_core::capture::ddl::objects::trigger::ReplayedTable;
use weft_core::capture::ddl::objects::{ObjectKind, StoredObject};
use weft_core::common::tables::{NameCase, TableName};

use crate::checked_query::{CheckedQuery, TextRow};
use crate::conn::Conn;
use crate::connect::{Endpoint, SessionRole, cause, connect, is_connection_lost};
use crate::grants::Grants;
use crate::table_name_case::name_case;
use privileges::lacking_to_read;
use query::ObjectQuery;

/// Why the stored objects could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ObjectsError {
    /// The account lacks privileges, so the server would silently omit objects. Contains the `GRANT`
    /// statements that fix this.
    #[error("Weft's account cannot see the stored objects. Run this on that server: {0}")]
    Hidden(String),
    #[error("{}", cause(.0))]
    Query(#[from] Error),
}

/// Reads the objects on a new session.
///
/// # Errors
/// A one-line description of the failure.
pub async fn at(endpoint: &Endpoint, question: &ObjectRequest) -> Result<ObjectListing, String> {
    let mut conn = connect(endpoint, SessionRole::Control).await.map_err(|error| error.to_string())?;
    let look = read(&mut conn, question).await.map_err(|error| error.to_string())?;
    // The result is complete, so an error in disconnecting does not matter.
    let _ = conn.disconnect().await;
    Ok(look)
}

/// Requires a session with the role [`SessionRole::Control`], because `sql_mode` changes how a view is
/// printed.
pub(crate) async fn read(conn: &mut Conn, question: &ObjectRequest) -> Result<ObjectListing, ObjectsError> {
    let (dialect, grants) = (conn.dialect(), Grants::read(conn).await?);
    if let Some(fix) = lacking_to_read(dialect, &grants, &question.objects).statements(&grants) {
        return Err(ObjectsError::Hidden(fix));
    }
    let mut look = ObjectListing {
        flavour: dialect.flavour(),
        ignores_case: name_case(conn).await? == NameCase::Ignored,
        schema_collation: None,
        definitions: Vec::new(),
        tables: Vec::new(),
    };
    if let Some(first) = question.objects.first() {
        let select = "SELECT DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = ?";
        look.schema_collation = conn.exec_first(select, (&*first.name.schema,)).await?;
    }
    for object in &question.objects {
        let query = ObjectQuery::of(dialect, object);
        let values = Params::Positional(query.values.iter().map(Value::from).collect());
        let rows: Vec<TextRow> = conn.exec(&query.sql, values).await?;
        look.definitions.extend(query.definitions(rows, look.ignores_case));
    }
    if question.prints {
        let collations: Vec<(String, u64)> = conn.query(dialect.collations()).await?;
        for definition in &mut look.definitions {
            definition.printed = printed(conn, &definition.object, &collations).await?;
        }
    }
    for table in &question.tables {
        look.tables.extend(replayed_table(conn, table, &grants).await?);
    }
    Ok(look)
}

/// Runs `SHOW CREATE`. Returns `None` if the object no longer exists, or the server does not print it.
async fn printed(
    conn: &mut Conn,
    object: &StoredObject,
    collations: &[(String, u64)],
) -> Result<Option<PrintedObject>, Error> {
    let show = format!("SHOW CREATE {} {}", object.kind.keyword(), object.name.quoted());
    let row: Row = match conn.query_first(show).await {
        Ok(Some(row)) => row,
        Err(error) if is_connection_lost(&error) => return Err(error),
        Ok(None) | Err(_) => return Ok(None),
    };
    let text = |at: usize| {
        let bytes = row.get_opt::<Vec<u8>, _>(at)?.ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    };
    // The character set and the collation follow the statement.
    let (sql_mode, time_zone, statement_at) = match object.kind {
        ObjectKind::View => (Some(String::new()), None, 1),
        ObjectKind::Event => (text(1), text(2), 3),
        _ => (text(1), None, 2),
    };
    let first_id = |is_wanted: &dyn Fn(&str) -> bool| {
        let ids = collations.iter().filter(|(name, _)| is_wanted(name)).map(|(_, id)| *id);
        u16::try_from(ids.min()?).ok()
    };
    let whole = || {
        let (client, connection) = (text(statement_at + 1)?, text(statement_at + 2)?);
        // The name of a collation begins with that of its character set.
        let client = first_id(&|name| name.split('_').next() == Some(client.as_str()))?;
        let collations = (client, first_id(&|name| name == connection)?);
        Some(PrintedObject { statement: text(statement_at)?, sql_mode: sql_mode?, time_zone, collations })
    };
    Ok(whole())
}

/// Returns `None` if the table does not exist.
async fn replayed_table(
    conn: &mut Conn,
    name: &TableName,
    grants: &Grants,
) -> Result<Option<ReplayedTable>, Error> {
    const OF_TABLE: &str = "WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?";
    let (dialect, named) = (conn.dialect(), (&*name.schema, &*name.table));
    let select = format!(
        "SELECT TABLE_TYPE = 'SYSTEM VERSIONED', {} FROM information_schema.TABLES {OF_TABLE}",
        dialect.replays_faithfully()
    );
    let found: Option<(bool, bool)> = conn.exec_first(select, named).await?;
    let Some((is_versioned, is_faithful)) = found else { return Ok(None) };
    let select = format!(
        "SELECT CONCAT_WS(' ', LOWER(COLUMN_NAME), COLUMN_TYPE, COLLATION_NAME, IS_NULLABLE, IF(COLUMN_KEY = 'PRI', 'key', \
         NULL)), {} FROM information_schema.COLUMNS {OF_TABLE} ORDER BY ORDINAL_POSITION",
        dialect.is_generated()
    );
    let columns: Vec<(String, bool)> = conn.exec(select, named).await?;
    Ok(Some(ReplayedTable {
        name: name.clone(),
        flavour: dialect.flavour(),
        is_versioned,
        omits_generated: dialect.leaves_generated_out()
            && columns.iter().any(|(_, is_generated)| *is_generated),
        computes_generated: dialect.computes_replayed(),
        may_replay: is_faithful && dialect.replay_privileges().iter().all(|one| grants.everywhere(one)),
        columns: columns.into_iter().map(|(column, _)| column).collect(),
    }))
}
