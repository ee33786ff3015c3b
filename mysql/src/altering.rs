//! Tables that pt-online-schema-change copies into new ones at this moment.
//!
//! It has triggers bring the changes of the old table into the new one. Replayed rows fire none, as a native replica's do
//! not. Where the target's binlog is read, Weft sees the triggers in time and writes by SQL; elsewhere the rows that arrive
//! meanwhile are missing once the new table takes the old one's place.
//! (<https://docs.percona.com/percona-toolkit/pt-online-schema-change.html>)

use std::collections::BTreeSet;
use std::time::Duration;

use mysql_async::Error;
use tokio::time::timeout;
use weft_core::tables::TableName;

use super::ask::Ask;
use super::conn::Conn;
use super::connect::{SessionRole, connect};
use super::servers::Servers;

/// What to do in its place.
pub const INSTEAD: &str =
    "stop it, drop its triggers and its new table, and use gh-ost, which reads the binlog";

/// What is wrong with a table that is copied.
pub fn what(table: &TableName) -> String {
    format!("pt-online-schema-change copies table {table}: rows that arrive meanwhile will be missing in it")
}

/// How long the question may take.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// The tables that are copied now, by name.
///
/// # Errors
/// The server does not answer.
pub async fn read(conn: &mut Conn) -> Result<Vec<TableName>, Error> {
    let of_triggers = "SELECT event_object_schema, event_object_table FROM information_schema.triggers \
                       WHERE trigger_name LIKE 'pt\\_osc\\_%'";
    let triggered: Vec<(String, String)> = conn.query(of_triggers).await?;
    // MySQL shows triggers only to who may make some. A table that has had such a name for long is a user's own.
    let of_copies = "SELECT table_schema, table_name FROM information_schema.tables \
                     WHERE table_name LIKE '\\_%\\_new' AND create_time > NOW() - INTERVAL 2 DAY";
    let copies: Vec<(String, String)> = conn.query(of_copies).await?;
    Ok(copied(triggered, copies))
}

/// `_orders_new` is the copy of `orders`; where there is such a table already, `__orders_new`.
fn copied(triggered: Vec<(String, String)>, copies: Vec<(String, String)>) -> Vec<TableName> {
    let original = |(schema, copy): (String, String)| {
        let name = copy.strip_suffix("_new")?.trim_start_matches('_').to_owned();
        (!name.is_empty()).then_some((schema, name))
    };
    let all: BTreeSet<TableName> = triggered
        .into_iter()
        .chain(copies.into_iter().filter_map(original))
        .map(|(schema, table)| TableName::new(schema, table))
        .collect();
    all.into_iter().collect()
}

/// The same at the instance's primary; None: it does not answer.
pub async fn look(servers: &Servers) -> Option<Vec<TableName>> {
    let looking = async {
        let mut conn = connect(&servers.reached().await?, SessionRole::Control).await.ok()?;
        read(&mut conn).await.ok()
    };
    timeout(ANSWER_MAX, looking).await.ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_known_by_its_triggers_and_by_its_copy() {
        let pairs = |tables: &[&str]| {
            tables.iter().map(|table| ("shop".to_owned(), (*table).to_owned())).collect::<Vec<_>>()
        };
        let found =
            copied(pairs(&["orders", "orders", "orders"]), pairs(&["_orders_new", "__users_new", "__new"]));
        assert_eq!(found, [TableName::new("shop", "orders"), TableName::new("shop", "users")]);
    }
}
