//! The target's foreign keys, as far as they decide which tables are held together.

use std::collections::{BTreeMap, BTreeSet};

use mysql_async::Error;
use weft_actors::ports::TargetError;
use weft_core::apply::hold::ties::{ForeignKeyGraph, ForeignKeyLink};
use weft_core::common::tables::TableName;

use super::TargetOptions;
use super::watchdog::watched;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};

const COLUMNS: &str = "SELECT TABLE_NAME, CONSTRAINT_NAME, REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, \
                       REFERENCED_COLUMN_NAME FROM information_schema.KEY_COLUMN_USAGE WHERE TABLE_SCHEMA = ? AND \
                       REFERENCED_TABLE_NAME IS NOT NULL";
/// An account may see a key's columns but not its rules. Such a key is taken to cascade.
const RESTRICTING: &str = "SELECT TABLE_NAME, CONSTRAINT_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE \
                           CONSTRAINT_SCHEMA = ? AND DELETE_RULE IN ('RESTRICT', 'NO ACTION') AND UPDATE_RULE IN \
                           ('RESTRICT', 'NO ACTION')";

/// See [`weft_actors::ports::holding::HoldingTarget::foreign_keys`].
pub(super) async fn read(
    options: &TargetOptions,
    mut schemas: BTreeSet<String>,
) -> Result<ForeignKeyGraph, TargetError> {
    let conn = connect(&options.endpoint, SessionRole::Control).await?;
    watched(options, conn, |mut conn| async move {
        let failed =
            |error| TargetError::from(options.failure(&error, "reading the foreign keys of held tables"));
        let (mut graph, mut asked) = (ForeignKeyGraph::default(), BTreeSet::new());
        // Without the name of a schema, MariaDB would open every table that it has.
        while let Some(schema) = schemas.pop_first() {
            if asked.insert(schema.clone()) {
                let links = of_schema(&mut conn, &schema).await.map_err(failed)?;
                schemas.extend(links.iter().map(|link| link.parent.schema.to_string()));
                graph.0.extend(links);
            }
        }
        conn.disconnect().await.map_err(failed)?;
        Ok(graph)
    })
    .await
}

async fn of_schema(conn: &mut Conn, schema: &str) -> Result<Vec<ForeignKeyLink>, Error> {
    let columns: Vec<(String, String, String, String, String)> = conn.exec(COLUMNS, (schema,)).await?;
    let restricting: Vec<(String, String)> = conn.exec(RESTRICTING, (schema,)).await?;
    let restricting = BTreeSet::from_iter(restricting);
    let mut links = BTreeMap::new();
    for (child, name, parent_schema, parent, column) in columns {
        let link = links.entry((child, name)).or_insert_with_key(|key: &(String, String)| ForeignKeyLink {
            child: TableName::new(schema, key.0.as_str()),
            parent: TableName::new(parent_schema, parent),
            parent_columns: Vec::new(),
            cascades: !restricting.contains(key),
        });
        link.parent_columns.push(column);
    }
    Ok(links.into_values().collect())
}
