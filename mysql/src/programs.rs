//! Views, triggers and routines, by which a change that was logged as a statement may have written other tables.

use futures::FutureExt;
use mysql_async::Error;
use weft_actors::ports::SourceError;
use weft_core::binlog::programs::{ProgramEntry, StoredProgram};
use weft_core::tables::TableName;

use super::ask::Ask;
use super::conn::Conn;
use super::connect::is_connection_lost;
use super::lane::Lane;

// Each by its name, for which no server opens other tables.
const TABLE: &str = "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?";
const VIEW: &str =
    "SELECT VIEW_DEFINITION FROM information_schema.VIEWS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?";
const TRIGGERS: &str = "SELECT ACTION_STATEMENT FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = ? AND EVENT_OBJECT_TABLE = ?";
const ROUTINES: &str = "SELECT ROUTINE_DEFINITION FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = ? AND ROUTINE_NAME = ?";

/// See [`weft_actors::ports::Source::programs`].
pub(super) async fn at(lane: &Lane, entry: &ProgramEntry) -> Result<Vec<StoredProgram>, SourceError> {
    // What a server cannot show stops directions at one change, and not the capture.
    let or_hidden = |read| match read {
        Err(error @ Error::Server(_)) if !is_connection_lost(&error) => Ok(vec![StoredProgram::Hidden]),
        read => read,
    };
    lane.run("reading views, triggers and routines", |conn| read(conn, entry.clone()).map(or_hidden).boxed())
        .await
}

async fn read(conn: &mut Conn, entry: ProgramEntry) -> Result<Vec<StoredProgram>, Error> {
    let table = match &entry {
        ProgramEntry::Called(name) => return texts(conn, ROUTINES, name, StoredProgram::Body).await,
        ProgramEntry::Written(table) => table,
    };
    if conn.exec_first::<u8, _, _>(TABLE, (&*table.schema, &*table.table)).await?.is_none() {
        tracing::warn!(
            %table,
            "a change was logged as a statement, and Weft's account sees no such table: if it is a view of replicated ones, or \
             its triggers write some, run weft verify"
        );
    }
    let view = texts(conn, VIEW, table, StoredProgram::View).await?;
    Ok([view, texts(conn, TRIGGERS, table, StoredProgram::Body).await?].concat())
}

async fn texts(
    conn: &mut Conn,
    question: &'static str,
    name: &TableName,
    program: fn(String) -> StoredProgram,
) -> Result<Vec<StoredProgram>, Error> {
    let found: Vec<Option<Vec<u8>>> = conn.exec(question, (&*name.schema, &*name.table)).await?;
    let shown = found.into_iter().map(|text| match text.as_deref() {
        None | Some([]) => StoredProgram::Hidden,
        Some(text) => program(String::from_utf8_lossy(text).into_owned()),
    });
    Ok(shown.collect())
}
