//! Formats binlog events as the columns of `SHOW BINLOG EVENTS`, for the binlog server.

use crate::capture::binlog::control_events::{GtidEvent, Rotate, gtid_list, parse_xid};
use crate::capture::binlog::event::{self, EventHeader, EventType};
use crate::capture::binlog::mysql_gtid::MySqlGtidEvent;
use crate::capture::binlog::query::Query;
use crate::capture::binlog::table_map::TableMap;
use crate::common::byte_cursor::Cursor;
use crate::common::flavour::Flavour;
use crate::common::gtid::GtidSet;
use crate::outputs::archive::file::ArchiveFile;
use crate::outputs::archive::groups::GroupTracker;

const SUPPRESS_USE: u16 = 0x8;
const STATEMENT_END: u16 = 0x1;

/// The column `Event_type`.
pub fn type_name(kind: EventType, flavour: Flavour) -> &'static str {
    use EventType::*;
    match kind {
        Query => "Query",
        Stop => "Stop",
        Rotate => "Rotate",
        IntVar => "Intvar",
        AppendBlock => "Append_block",
        DeleteFile => "Delete_file",
        Rand => "RAND",
        UserVar => "User var",
        FormatDescription => "Format_desc",
        Xid => "Xid",
        BeginLoadQuery => "Begin_load_query",
        ExecuteLoadQuery => "Execute_load_query",
        TableMap => "Table_map",
        WriteRowsV1 => "Write_rows_v1",
        UpdateRowsV1 => "Update_rows_v1",
        DeleteRowsV1 => "Delete_rows_v1",
        Incident => "Incident",
        IgnorableLog if flavour == Flavour::MariaDb => "Ignorable log event",
        IgnorableLog => "Ignorable",
        RowsQuery => "Rows_query",
        WriteRowsV2 => "Write_rows",
        UpdateRowsV2 => "Update_rows",
        DeleteRowsV2 => "Delete_rows",
        Gtid | MysqlGtid => "Gtid",
        MysqlAnonymousGtid => "Anonymous_Gtid",
        MysqlTaggedGtid => "Gtid_tagged_log_event",
        PreviousGtids => "Previous_gtids",
        TransactionContext => "Transaction_context",
        ViewChange => "View_change",
        XaPrepare => "XA_prepare",
        PartialUpdateRows => "Update_rows_partial",
        TransactionPayload => "Transaction_payload",
        AnnotateRows => "Annotate_rows",
        BinlogCheckpoint => "Binlog_checkpoint",
        GtidList => "Gtid_list",
        StartEncryption => "Start_encryption",
        QueryCompressed => "Query_compressed",
        WriteRowsCompressedV1 => "Write_rows_compressed_v1",
        UpdateRowsCompressedV1 => "Update_rows_compressed_v1",
        DeleteRowsCompressedV1 => "Delete_rows_compressed_v1",
        WriteRowsCompressedV2 => "Write_rows_compressed",
        UpdateRowsCompressedV2 => "Update_rows_compressed",
        DeleteRowsCompressedV2 => "Delete_rows_compressed",
        _ => "Unknown",
    }
}

/// Returns the column `Info` for an event of this file, or `None` if its type has no description or it cannot
/// be read.
pub fn info(event: &[u8], tracker: &GroupTracker, file: &ArchiveFile) -> Option<String> {
    use EventType as Kind;
    let (header, event, format) = (EventHeader::parse(event).ok()?, tracker.content(event), tracker.format());
    let (body, text) = (event::body(event), |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned());
    Some(match header.kind {
        Kind::FormatDescription => format!("Server ver: {}, Binlog ver: 4", format.server_version),
        Kind::Rotate => {
            let Rotate { position, file: next } = Rotate::parse(event).ok()?;
            format!("{};pos={position}", file.rename(&next)?)
        }
        Kind::Query | Kind::QueryCompressed => match Query::parse(event, format).ok()? {
            query if query.schema.is_empty() || header.flags & SUPPRESS_USE != 0 => {
                query.statement.into_owned()
            }
            query => format!("use `{}`; {}", query.schema.replace('`', "``"), query.statement),
        },
        Kind::Xid => format!("COMMIT /* xid={} */", parse_xid(event).ok()?),
        Kind::TableMap => {
            let map = TableMap::parse(event, format).ok()?;
            format!("table_id: {} ({}.{})", map.table_id, map.name().schema, map.name().table)
        }
        Kind::Gtid => {
            let GtidEvent { gtid, standalone, group_commit_id, .. } = GtidEvent::parse(event).ok()?;
            let commit = group_commit_id.map(|id| format!(" cid={id}")).unwrap_or_default();
            format!("{}GTID {gtid}{commit}", if standalone { "" } else { "BEGIN " })
        }
        Kind::MysqlGtid | Kind::MysqlAnonymousGtid | Kind::MysqlTaggedGtid => {
            let gtid = MySqlGtidEvent::parse(event).ok()?.gtid;
            format!(
                "SET @@SESSION.GTID_NEXT= '{}'",
                gtid.map_or("ANONYMOUS".to_owned(), |gtid| gtid.to_string())
            )
        }
        Kind::GtidList => {
            let listed: Vec<String> = gtid_list(event).ok()?.iter().map(ToString::to_string).collect();
            format!("[{}]", listed.join(","))
        }
        Kind::PreviousGtids => GtidSet::decode(body).ok()?.to_string(),
        Kind::BinlogCheckpoint => text(body.get(4..)?),
        Kind::AnnotateRows => text(body),
        Kind::RowsQuery => format!("# {}", text(body.get(1..)?)),
        kind if type_name(kind, format.flavour).contains("_rows") => {
            let mut cursor = Cursor::new(body, "rows event");
            let (table, flags) = (cursor.u48().ok()?, cursor.u16().ok()?);
            format!("table_id: {table}{}", if flags & STATEMENT_END != 0 { " flags: STMT_END_F" } else { "" })
        }
        _ => return None,
    })
}
