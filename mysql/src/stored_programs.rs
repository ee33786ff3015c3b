//! Reads the SQL text of views, triggers and routines, to find out which other tables a write that was logged
//! as a statement may have changed.

use futures::FutureExt;
use mysql_async::Error;
use weft_actors::ports::SourceError;
use weft_core::capture::binlog::programs::{ProgramEntry, StoredProgram};
use weft_core::common::tables::TableName;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::connect::is_connection_lost;
use super::grants::Grants;
use super::reusable_session::ReusableSession;

// Each query names one object, so that the server opens no other tables.
const VIEW: &str =
    "SELECT VIEW_DEFINITION FROM information_schema.VIEWS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?";
const TRIGGERS: &str = "SELECT ACTION_STATEMENT FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = ? AND EVENT_OBJECT_TABLE = ?";
const ROUTINES: &str = "SELECT ROUTINE_DEFINITION FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = ? AND ROUTINE_NAME = ?";

/// See [`weft_actors::ports::SourceMetadata::programs`].
pub(super) async fn at(
    session: &ReusableSession,
    entry: &ProgramEntry,
) -> Result<Vec<StoredProgram>, SourceError> {
    // If the server cannot show a program, directions stop at that change, but capture continues.
    let or_hidden = |read| match read {
        Err(error @ Error::Server(_)) if !is_connection_lost(&error) => Ok(vec![StoredProgram::Hidden]),
        read => read,
    };
    session
        .run("reading views, triggers and routines", |conn| read(conn, entry.clone()).map(or_hidden).boxed())
        .await
}

async fn read(conn: &mut Conn, entry: ProgramEntry) -> Result<Vec<StoredProgram>, Error> {
    let name = entry.name();
    let mut programs = match entry {
        ProgramEntry::Called(_) => texts(conn, ROUTINES, name, StoredProgram::Body).await?,
        ProgramEntry::Read(_) | ProgramEntry::Written(_) => {
            texts(conn, VIEW, name, StoredProgram::View).await?
        }
    };
    if let ProgramEntry::Written(_) = entry {
        programs.extend(texts(conn, TRIGGERS, name, StoredProgram::Body).await?);
    }
    if !lists_all(&Grants::read(conn).await?, &entry) {
        programs.push(StoredProgram::Unlisted);
    }
    Ok(programs)
}

/// Whether the server shows the account every program that the entry can run.
fn lists_all(grants: &Grants, entry: &ProgramEntry) -> bool {
    match entry {
        ProgramEntry::Written(table) => grants.on_table("TRIGGER", table),
        ProgramEntry::Read(table) => grants.on_table("SELECT", table),
        ProgramEntry::Called(_) => {
            grants.everywhere("SHOW_ROUTINE") || grants.on_table("SELECT", &TableName::new("mysql", "proc"))
        }
    }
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
