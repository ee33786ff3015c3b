//! Reads the definitions of the tables that a member contributes to a global binlog.

use std::collections::BTreeMap;

use mysql_async::Error;
use weft_core::apply::copy::definition::PrintedTable;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::NameCase;
use weft_core::outputs::global::route::GlobalRoutes;
use weft_core::outputs::global::schema::{MemberTables, ServerTraits};

use crate::checked_query::CheckedQuery;
use crate::collation;
use crate::conn::Conn;
use crate::definition::{Aspect, Definitions, Scope, create_table};
use crate::table_name_case::name_case;

/// Two results are equal unless a definition has changed between them.
///
/// # Errors
/// The server does not respond.
pub async fn read(conn: &mut Conn, routes: &GlobalRoutes) -> Result<MemberTables, Error> {
    let server: Option<(String, String)> =
        conn.query_first("SELECT VERSION(), @@GLOBAL.collation_server").await?;
    let (version, collation) = server.unwrap_or_default();
    let case = name_case(conn).await?;
    let routes = routes.clone().in_case(case);
    let defaults: Vec<(String, String)> = conn
        .query("SELECT character_set_name, default_collate_name FROM information_schema.character_sets")
        .await?;
    let schemas: Vec<(String, String)> =
        conn.query("SELECT schema_name, default_collation_name FROM information_schema.schemata").await?;
    let all = Definitions::read(conn, Scope::All, &[Aspect::Storage]).await?;
    let names = all.base_tables().map(|(name, _)| name.clone());
    let chosen = Vec::from_iter(names.filter(|name| routes.tables.chooses(&case.name(name.clone()))));
    let mut tables = BTreeMap::new();
    for name in chosen {
        let text = create_table::text(conn, &name).await?;
        let Some(printed) = text.as_deref().and_then(PrintedTable::read) else { continue };
        let rest = printed.without_name_and_counter().concat();
        tables.insert(name, format!("CREATE TABLE t ({rest}"));
    }
    Ok(MemberTables {
        server: ServerTraits {
            flavour: Flavour::of_version(&version),
            ignores_case: case == NameCase::Ignored,
            collation_ids: collation::read(conn).await?.into_iter().collect(),
            default_collations: defaults.into_iter().collect(),
        },
        collation,
        schemas: schemas.into_iter().filter(|(schema, _)| routes.may_read(schema)).collect(),
        tables,
    })
}
