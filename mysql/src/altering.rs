//! Tables that pt-online-schema-change copies into new ones at this moment.
//!
//! It has triggers bring the changes of the old table into the new one. Replayed rows fire none, as a native replica's do
//! not: so rows go by SQL meanwhile. Where the target's binlog is read, that tells of the triggers in time. Elsewhere each
//! batch asks for the new table, which costs less. That leaves a new table with another name than the usual one, or one
//! that Weft's account does not see: it will lack the rows that arrive meanwhile.
//! (<https://docs.percona.com/percona-toolkit/pt-online-schema-change.html>)

use std::time::Duration;

use mysql_async::Error;
use tokio::time::timeout;
use weft_core::tables::TableName;

use super::ask::Ask;
use super::conn::Conn;
use super::connect::{SessionRole, connect};
use super::servers::Servers;

/// What to do in its place.
pub const INSTEAD: &str = "stop it, drop its triggers and its new table, and run it without --new-table-name, with SELECT on the schema granted to Weft";

/// What is wrong with a table that is copied.
pub fn what(table: &TableName) -> String {
    format!("pt-online-schema-change copies table {table}: rows that arrive meanwhile will be missing in it")
}

/// How long the question may take.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// The usual name of a table's copy. Where that is taken the tool uses another one, and there is such a table all the same.
pub(crate) fn copy_of(table: &str) -> String {
    const NAME_CHARACTERS_MAX: usize = 64;
    format!("_{table}_new").chars().take(NAME_CHARACTERS_MAX).collect()
}

/// The tables that are copied now into one that no batch finds, by name. MySQL shows triggers only to who may make some.
///
/// # Errors
/// The server does not answer.
pub async fn read(conn: &mut Conn) -> Result<Vec<TableName>, Error> {
    let of_triggers = "SELECT DISTINCT event_object_schema, event_object_table FROM information_schema.triggers \
                       WHERE trigger_name LIKE 'pt\\_osc\\_%' ORDER BY 1, 2";
    let of_copy = "SELECT 1 FROM information_schema.tables WHERE table_schema = ? AND table_name = ?";
    let mut unseen = Vec::new();
    for (schema, table) in conn.query::<(String, String), _>(of_triggers).await? {
        if conn.exec_first::<u8, _, _>(of_copy, (&schema, copy_of(&table))).await?.is_none() {
            unseen.push(TableName::new(schema, table));
        }
    }
    Ok(unseen)
}

/// The same at the instance's primary; None: it does not answer.
pub async fn look(servers: &Servers) -> Option<Vec<TableName>> {
    let looking = async {
        let mut conn = connect(&servers.reached().await?, SessionRole::Control).await.ok()?;
        read(&mut conn).await.ok()
    };
    timeout(ANSWER_MAX, looking).await.ok()?
}
