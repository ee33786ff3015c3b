//! Reads a server's binlog filters, to find the tables whose changes are not logged and so cannot be
//! replicated.

use mysql_async::{Error, Row};
use weft_core::common::tables::{TableName, WEFT_SCHEMA};

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::definition::{Aspect, Definitions, Scope};

/// The values of `binlog_do_db` and `binlog_ignore_db`.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct BinlogFilters {
    pub do_db: Vec<String>,
    pub ignore_db: Vec<String>,
}

impl BinlogFilters {
    /// Returns `None` if binary logging is off.
    ///
    /// # Errors
    /// The server does not respond, or the account lacks the privilege.
    pub async fn read(conn: &mut Conn) -> Result<Option<BinlogFilters>, Error> {
        let position = conn.dialect().position();
        let row: Option<Row> = conn.query_first(position).await?;
        let list = |row: &Row, column: &str| {
            let text: String = row.get_opt(column).and_then(Result::ok).unwrap_or_default();
            text.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect()
        };
        Ok(row.map(|row| BinlogFilters {
            do_db: list(&row, "Binlog_Do_DB"),
            ignore_db: list(&row, "Binlog_Ignore_DB"),
        }))
    }

    /// Whether changes of the schema are left out of the binlog.
    pub fn hide(&self, schema: &str) -> bool {
        let named = |list: &[String]| list.iter().any(|name| name == schema);
        (!self.do_db.is_empty() && !named(&self.do_db)) || named(&self.ignore_db)
    }
}

/// Lists the user tables that the filters exclude from the binlog, and `weft.mark` if it is excluded too.
pub(crate) async fn unlogged_tables(conn: &mut Conn) -> Result<Vec<TableName>, Error> {
    let filters = BinlogFilters::read(conn).await?.unwrap_or_default();
    if filters == BinlogFilters::default() {
        return Ok(Vec::new());
    }
    let all = Definitions::read(conn, Scope::All, &[Aspect::Storage]).await?;
    let names = all.base_tables().map(|(name, _)| name.clone()).chain([TableName::new(WEFT_SCHEMA, "mark")]);
    Ok(names.filter(|name| filters.hide(&name.schema)).collect())
}
