//! How a server compares names of tables.

use super::ask::Ask;
use super::conn::Conn;
use weft_core::tables::NameCase;

/// The query that answers the number for [`NameCase::of_setting`].
pub const NAME_CASE: &str = "SELECT @@GLOBAL.lower_case_table_names";

/// The query that answers the schemas that the account sees.
pub const SCHEMAS: &str = "SELECT SCHEMA_NAME FROM information_schema.SCHEMATA";

/// Asks the server.
pub async fn name_case(conn: &mut Conn) -> Result<NameCase, mysql_async::Error> {
    Ok(NameCase::of_setting(conn.query_first(NAME_CASE).await?.unwrap_or_default()))
}
