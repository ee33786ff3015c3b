//! Parses query events, which hold the SQL statements in the binlog.
//!
//! The body starts with a post-header of 13 bytes: thread id (4), seconds of execution (4), length of the
//! schema name (1), error code (2), and length of the status variables (2). The status variables, the schema,
//! a zero byte and the statement follow. MariaDB's compressed query events compress the statement. An execute
//! load query event has 13 more bytes after the post-header. Source: MariaDB Knowledge Base, "QUERY_EVENT",
//! "EXECUTE_LOAD_QUERY_EVENT".

use std::borrow::Cow;
use std::ops::Range;

use super::event::{self, EventHeader, EventType};
use super::format::Format;
use super::rows::{RowsError, unpacked};
use super::settings::SessionSettings;
use super::statement_text::decode;
use crate::common::byte_cursor::Cursor;
use crate::common::byte_cursor::Malformed;

/// A statement, with the session's default schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query<'a> {
    /// Error code that the statement ended with; 0: none.
    pub error_code: u16,
    /// The default schema, or empty if the session had none.
    pub schema: Cow<'a, str>,
    /// The statement, decoded from the client's character set. Invalid bytes are replaced.
    pub statement: Cow<'a, str>,
    pub settings: SessionSettings,
}

/// Where the parts of a query event are.
struct QueryLayout {
    error_code: u16,
    /// The status variables.
    status: Range<usize>,
    schema: Range<usize>,
    statement_at: usize,
}

fn layout(event: &[u8], format: &Format) -> Result<QueryLayout, Malformed> {
    let kind = EventHeader::parse(event)?.kind;
    let mut cursor = Cursor::new(event::body(event), "query event");
    let post_header = format.post_header_len(kind).unwrap_or(13);
    let extra = post_header.checked_sub(11).ok_or(cursor.invalid(post_header as u64))?;
    cursor.take(8)?;
    let schema_len = usize::from(cursor.u8()?);
    let error_code = cursor.u16()?;
    let status_len = if extra >= 2 { usize::from(cursor.u16()?) } else { 0 };
    cursor.take(extra.saturating_sub(2))?;
    let status_at = event.len() - cursor.rest().len();
    cursor.take(status_len)?;
    let schema_at = event.len() - cursor.rest().len();
    cursor.take(schema_len + 1)?;
    let statement_at = event.len() - cursor.rest().len();
    let (status, schema) = (status_at..status_at + status_len, schema_at..schema_at + schema_len);
    Ok(QueryLayout { error_code, status, schema, statement_at })
}

/// The query event that raw bytes begin with: those of a statement, or of the rows of `CREATE TABLE … SELECT`.
pub fn leading(raw: &[u8]) -> Option<&[u8]> {
    let header = EventHeader::parse(raw).ok()?;
    let is_query = matches!(header.kind, EventType::Query | EventType::QueryCompressed);
    raw.get(..header.event_size as usize).filter(|_| is_query)
}

/// Whether a canonical query event is the plain BEGIN that each transaction of MySQL has: it need not be taken apart.
///
/// # Errors
/// It ends early.
pub fn is_plain_begin(event: &[u8], format: &Format) -> Result<bool, Malformed> {
    Ok(event.ends_with(b"BEGIN") && event.get(layout(event, format)?.statement_at..) == Some(b"BEGIN"))
}

/// The statement of a canonical query event that is not compressed, in the client's character set.
///
/// # Errors
/// It ends early.
pub fn statement_bytes<'a>(event: &'a [u8], format: &Format) -> Result<&'a [u8], Malformed> {
    Ok(&event[layout(event, format)?.statement_at..])
}

impl<'a> Query<'a> {
    /// Reads a canonical query event, compressed or not.
    ///
    /// # Errors
    /// It ends early, or its compressed statement is damaged.
    pub fn parse(event: &'a [u8], format: &Format) -> Result<Query<'a>, RowsError> {
        let found = layout(event, format)?;
        let schema = String::from_utf8_lossy(&event[found.schema]);
        let header = EventHeader::parse(event)?;
        let settings = SessionSettings::read(&event[found.status], header.timestamp, format.flavour);
        let collation = settings.collations.map(|collations| collations.client);
        let statement = if header.kind == EventType::QueryCompressed {
            let plain = unpacked(event, EventType::Query, found.statement_at)?;
            Cow::Owned(decode(collation, &plain[found.statement_at..]).into_owned())
        } else {
            decode(collation, &event[found.statement_at..])
        };
        Ok(Query { error_code: found.error_code, schema, statement, settings })
    }
}
