//! Reads what a switchover must know about a server besides its fence: missing privileges, tables and open
//! transactions.

use std::collections::BTreeMap;

use mysql_async::{Error, Row};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::grants::Grants;

/// The `GRANT` statements that an instance's accounts need for a switchover. `apply` is the separate account that writes
/// to the tables, if there is one.
pub fn missing_grants(flavour: Flavour, main: &Grants, apply: Option<&Grants>) -> Vec<String> {
    // The first writes to a read-only server. The others set read_only, and see other sessions' transactions.
    let wanted: &[&str] = match flavour {
        Flavour::MariaDb => &["READ_ONLY ADMIN", "PROCESS"],
        Flavour::MySql => &["CONNECTION_ADMIN", "SYSTEM_VARIABLES_ADMIN", "PROCESS", "XA_RECOVER_ADMIN"],
    };
    let apply = apply.filter(|apply| apply.account != main.account).map(|apply| (apply, &wanted[..1]));
    let statement = |(grants, wanted): (&Grants, &[&str])| {
        let lacking: Vec<&str> = wanted.iter().copied().filter(|one| !grants.everywhere(one)).collect();
        (!lacking.is_empty()).then(|| format!("GRANT {} ON *.* TO {}", lacking.join(", "), grants.account))
    };
    std::iter::once((main, wanted)).chain(apply).filter_map(statement).collect()
}

/// The applications' tables that the account can see.
pub(super) async fn tables(conn: &mut Conn) -> Result<Vec<TableName>, Error> {
    let select = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE IN ('BASE TABLE', \
                  'SYSTEM VERSIONED') AND TABLE_SCHEMA NOT IN ('mysql', 'sys', 'performance_schema', \
                  'information_schema', 'weft')";
    let rows: Vec<(String, String)> = conn.query(select).await?;
    Ok(rows.into_iter().map(|(schema, table)| TableName::new(schema, table)).collect())
}

/// The transactions that have changed rows and have not ended: something that identifies each, and its description.
pub(super) async fn unfinished(conn: &mut Conn) -> Result<BTreeMap<String, String>, Error> {
    let select = "SELECT CAST(trx_id AS CHAR), trx_mysql_thread_id FROM information_schema.INNODB_TRX WHERE \
                  trx_rows_modified > 0 AND trx_mysql_thread_id <> 0";
    let open: Vec<(String, u64)> = conn.query(select).await?;
    let open =
        open.into_iter().map(|(id, session)| (id, format!("the open transaction of connection {session}")));
    let prepared: Vec<Row> = conn.query("XA RECOVER").await?;
    let prepared = prepared.iter().map(|row| {
        let xid: Vec<u8> = row.get_opt(3).and_then(Result::ok).unwrap_or_default();
        let named = format!("the prepared XA transaction '{}'", xid.escape_ascii());
        (named.clone(), named)
    });
    Ok(open.chain(prepared).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_apply_account_needs_only_to_write_to_a_read_only_server() {
        let main = Grants::parse("weft@%", ["GRANT PROCESS ON *.* TO `weft`@`%`"]);
        let apply = Grants::parse("apply@%", []);
        assert_eq!(
            missing_grants(Flavour::MySql, &main, Some(&apply)),
            [
                "GRANT CONNECTION_ADMIN, SYSTEM_VARIABLES_ADMIN, XA_RECOVER_ADMIN ON *.* TO 'weft'@'%'",
                "GRANT CONNECTION_ADMIN ON *.* TO 'apply'@'%'"
            ]
        );
        let root = Grants::parse("root@%", ["GRANT ALL PRIVILEGES ON *.* TO `root`@`%`"]);
        assert!(missing_grants(Flavour::MariaDb, &root, Some(&root)).is_empty());
    }
}
