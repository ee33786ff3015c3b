//! Asks a server which AUTO_INCREMENT values it generates, and for which columns.

use weft_core::common::tables::TableName;
use weft_core::transport::channel::auto_increment::AutoIncrementSeries;

use super::checked_query::CheckedQuery;
use super::connect::{SessionRole, connect};
use super::definition::{Aspect, Definitions, Scope};
use super::servers::Servers;

/// Returns the primary's series, and the AUTO_INCREMENT column of each of the tables, if it has one. Returns `None` if
/// the server does not answer.
pub async fn look(
    servers: &Servers,
    tables: &[&TableName],
) -> Option<(AutoIncrementSeries, Vec<Option<String>>)> {
    let mut conn = connect(&servers.reached().await?, SessionRole::Control).await.ok()?;
    let question = "SELECT @@GLOBAL.auto_increment_increment, @@GLOBAL.auto_increment_offset";
    let (step, offset) = conn.query_first(question).await.ok()??;
    let mut columns = Vec::new();
    for table in tables {
        let read = Definitions::read(&mut conn, Scope::Table(table), &[Aspect::Columns]).await.ok()?;
        let column = read.asked_as(table).columns.into_iter().find(|column| column.auto_increment);
        columns.push(column.map(|column| column.name));
    }
    conn.disconnect().await.ok();
    Some((AutoIncrementSeries { step, offset }, columns))
}
