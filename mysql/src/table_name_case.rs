//! Reads whether a server compares table names case-sensitively (`lower_case_table_names`), and lists its
//! schemas.

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use weft_core::common::tables::NameCase;

/// The query whose result [`NameCase::of_setting`] takes.
pub const NAME_CASE: &str = "SELECT @@GLOBAL.lower_case_table_names";

/// The query that lists the schemas that the account can see.
pub const SCHEMAS: &str = "SELECT SCHEMA_NAME FROM information_schema.SCHEMATA";

pub async fn name_case(conn: &mut Conn) -> Result<NameCase, mysql_async::Error> {
    Ok(NameCase::of_setting(conn.query_first(NAME_CASE).await?.unwrap_or_default()))
}
