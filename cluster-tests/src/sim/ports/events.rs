//! Encodes the model database's binlog as real binlog events, as MariaDB sends them to a replica without
//! checksums.

mod own_tables;

use weft_core::capture::binlog::event::{
    CHECKSUM_BYTES, EventHeader, EventType, FLAG_ARTIFICIAL, HEADER_BYTES,
};
use weft_core::capture::binlog::resume::log_name;
use weft_core::capture::binlog::rows::NO_FOREIGN_KEY_CHECKS;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::scn::LogPosition;
use weft_core::common::time::Micros;
use weft_core::transport::filter::resolver::Ruling;

use crate::sim::database::conflict_log::ConflictLogWrite;
use crate::sim::database::{BinlogEvent, LOG_BASE, LoggedTransaction, MarkId};
use crate::sim::row::{self, LINKED, Row, TableId, UNIQUE_BIT};
use crate::sim::topology::ModelInstanceId;

const SHORT: u8 = 2;
const LONGLONG: u8 = 8;
const VARCHAR: u8 = 15;
const BLOB: u8 = 252;
/// Event types that the format description event tells of.
const TYPES: usize = 171;
const ENDS_STATEMENT: u8 = 1;
/// Flags of a GTID event.
const STANDALONE: u8 = 1;
const TRANSACTIONAL: u8 = 4;
/// The flags of a rows event follow its table id.
const FLAGS_AT: usize = HEADER_BYTES + 6;

/// Head of an event: who wrote it, when in seconds, and the position after it.
#[derive(Debug, Clone, Copy)]
struct Head {
    server_id: u32,
    second: u32,
    log_pos: u32,
}

impl Head {
    fn event(self, kind: EventType, flags: u16, body: &[u8]) -> Vec<u8> {
        let header = EventHeader {
            timestamp: self.second,
            kind,
            server_id: self.server_id,
            event_size: (HEADER_BYTES + body.len()) as u32,
            log_pos: self.log_pos,
            flags,
        };
        [&header.to_bytes()[..], body].concat()
    }
}

/// What a dump that begins or continues at the position of a file sends first.
pub fn file(server_id: u32, at: LogPosition) -> Vec<Vec<u8>> {
    let head = Head { server_id, second: 0, log_pos: 0 };
    let mut rotate = at.log_pos.to_le_bytes().to_vec();
    rotate.extend(log_name(LOG_BASE, at.log_index).bytes());
    // Each file has a time of its own.
    let written = Head { second: 1_600_000_000 + at.log_index, ..head };
    vec![
        head.event(EventType::Rotate, FLAG_ARTIFICIAL, &rotate),
        written.event(EventType::FormatDescription, FLAG_ARTIFICIAL, &format()),
    ]
}

fn format() -> Vec<u8> {
    let mut body = vec![4, 0];
    let mut version = b"10.11.6-MariaDB-log".to_vec();
    version.resize(50, 0);
    body.extend(version);
    body.extend([0; 4]);
    body.push(HEADER_BYTES as u8);
    let mut lengths = vec![0_u8; TYPES];
    let post_headers =
        [(2, 13), (4, 8), (15, 57 + TYPES as u8), (19, 8), (23, 8), (24, 8), (25, 8), (162, 19)];
    for (code, length) in post_headers {
        lengths[code - 1] = length;
    }
    body.extend(lengths);
    body.push(0);
    body.extend([0; CHECKSUM_BYTES]);
    body
}

/// The events of a transaction, as the server with this id has them.
pub fn transaction(place: ModelInstanceId, server_id: u32, logged: &LoggedTransaction) -> Vec<Vec<u8>> {
    let end = logged.end.log_pos as u32;
    // Only the end of a transaction is a place to go on at.
    let within = Head {
        server_id: logged.gtid.server_id,
        second: (logged.written().0 / 1_000_000) as u32,
        log_pos: end - 1,
    };
    // A replica does not know when the COMMIT came.
    let committed = if server_id == within.server_id { logged.time } else { logged.written() };
    let commit = Head { second: (committed.0 / 1_000_000) as u32, ..within };
    let mut gtid = logged.gtid.sequence.to_le_bytes().to_vec();
    gtid.extend(logged.gtid.domain.to_le_bytes());
    gtid.extend([if logged.statement().is_some() { STANDALONE } else { TRANSACTIONAL }, 0, 0, 0, 0, 0, 0]);
    let mut events = vec![commit.event(EventType::Gtid, 0, &gtid)];
    if let Some(statement) = logged.statement() {
        events.push(query(
            Head { log_pos: end, ..commit },
            &row::name(statement.table).schema,
            &statement.text,
        ));
        return events;
    }
    for (at, event) in logged.events.iter().enumerate() {
        events.extend(match event {
            BinlogEvent::Row { table, before, after } => {
                let [map, mut rows] = row(within, *table, *before, *after);
                let is_unchecked =
                    logged.foreign || logged.events.get(at + 1) == Some(&BinlogEvent::Unchecked);
                if is_unchecked && LINKED.contains(table) {
                    rows[FLAGS_AT] |= NO_FOREIGN_KEY_CHECKS as u8;
                }
                [map, rows]
            }
            BinlogEvent::Mark { epoch, mark, of } => self::mark(within, place, *of, *epoch, mark),
            BinlogEvent::Restated(mark) => mark_row(within, ["/repair", ""], 0, Epoch(0), mark),
            BinlogEvent::Heartbeat(written) => heartbeat(within, &place.name(), *written),
            BinlogEvent::ConflictLog(ConflictLogWrite::Close {
                key,
                ruling: Ruling::Overturned,
                stands_for,
                ..
            }) => own_tables::overturned(within, *key, *stands_for),
            BinlogEvent::Statement(_) => unreachable!("a statement is the only event of its entry"),
            // A server logs no transaction without rows.
            BinlogEvent::Holding(_) | BinlogEvent::ConflictLog(_) if at == 0 => {
                own_tables::unread_row(within)
            }
            // They say nothing to a reader.
            BinlogEvent::Credit(..)
            | BinlogEvent::Holding(_)
            | BinlogEvent::ConflictLog(_)
            | BinlogEvent::Conflict { .. }
            | BinlogEvent::Unchecked
            | BinlogEvent::Orphan(_)
            | BinlogEvent::LostWithParent(_)
            | BinlogEvent::Unlogged { .. } => continue,
        });
    }
    events.push(Head { log_pos: end, ..commit }.event(
        EventType::Xid,
        0,
        &logged.gtid.sequence.to_le_bytes(),
    ));
    events
}

/// A statement of a session that has no settings of its own.
fn query(head: Head, schema: &str, statement: &str) -> Vec<u8> {
    let mut body = vec![0; 8];
    body.extend([schema.len() as u8, 0, 0, 0, 0]);
    body.extend(schema.bytes());
    body.push(0);
    body.extend(statement.bytes());
    head.event(EventType::Query, 0, &body)
}

/// Table map and rows event that insert a row.
pub fn insert(table: TableId, inserted: Row) -> [Vec<u8>; 2] {
    row(Head { server_id: 0, second: 0, log_pos: 0 }, table, None, Some(inserted))
}

fn row(head: Head, table: TableId, before: Option<Row>, after: Option<Row>) -> [Vec<u8>; 2] {
    let name = row::name(table);
    let map = table_map(
        head,
        (table as u8, &name.schema, &name.table),
        &[SHORT, SHORT, SHORT, LONGLONG],
        &[],
        UNIQUE_BIT,
    );
    let kind = match (before, after) {
        (None, _) => EventType::WriteRowsV1,
        (Some(_), Some(_)) => EventType::UpdateRowsV1,
        (Some(_), None) => EventType::DeleteRowsV1,
    };
    let images: Vec<u8> = [before, after].into_iter().flatten().flat_map(|row| row.image(table)).collect();
    [map, rows(head, kind, table as u8, 4, &images)]
}

fn mark(head: Head, place: ModelInstanceId, of: MarkId, epoch: Epoch, mark: &Mark) -> [Vec<u8>; 2] {
    let source = ModelInstanceId::of(of.source.into());
    let name = of.line.map_or_else(|| place.channel(source.site), |line| line.to_string());
    mark_row(head, [name.as_str(), source.name().as_str()], of.shard, epoch, mark)
}

fn mark_row(
    head: Head,
    channel_and_source: [&str; 2],
    shard: u16,
    epoch: Epoch,
    mark: &Mark,
) -> [Vec<u8>; 2] {
    let mut image = vec![0];
    for text in channel_and_source {
        image.extend((text.len() as u16).to_le_bytes());
        image.extend(text.bytes());
    }
    image.extend(shard.to_le_bytes());
    image.extend(epoch.0.to_le_bytes());
    let body = mark.encode();
    image.extend((body.len() as u32).to_le_bytes());
    image.extend(body);
    let types = [VARCHAR, VARCHAR, SHORT, LONGLONG, BLOB];
    let map = table_map(head, (100, "weft", "mark"), &types, &[0, 1, 8, 2, 4], 0);
    [map, rows(head, EventType::WriteRowsV1, 100, 5, &image)]
}

fn heartbeat(head: Head, instance: &str, written: Micros) -> [Vec<u8>; 2] {
    let mut image = vec![0];
    image.extend((instance.len() as u16).to_le_bytes());
    image.extend(instance.bytes());
    image.extend(written.0.to_le_bytes());
    image.extend([1, 0, b'n']);
    let map = table_map(head, (101, "weft", "heartbeat"), &[VARCHAR, LONGLONG, VARCHAR], &[8, 2, 0, 1], 0);
    [map, rows(head, EventType::WriteRowsV1, 101, 3, &image)]
}

fn table_map(
    head: Head,
    (id, schema, table): (u8, &str, &str),
    types: &[u8],
    meta: &[u8],
    nullable: u8,
) -> Vec<u8> {
    let mut body = vec![id, 0, 0, 0, 0, 0, 1, 0];
    for name in [schema, table] {
        body.push(name.len() as u8);
        body.extend(name.bytes());
        body.push(0);
    }
    body.push(types.len() as u8);
    body.extend(types);
    body.push(meta.len() as u8);
    body.extend(meta);
    body.extend(std::iter::repeat_n(nullable, types.len().div_ceil(8)));
    head.event(EventType::TableMap, 0, &body)
}

fn rows(head: Head, kind: EventType, table: u8, columns: u8, images: &[u8]) -> Vec<u8> {
    let mut body = vec![table, 0, 0, 0, 0, 0, ENDS_STATEMENT, 0, columns];
    let all: Vec<u8> =
        (0..columns).step_by(8).map(|first| u8::MAX >> (8 - (columns - first).min(8))).collect();
    body.extend(&all);
    if kind == EventType::UpdateRowsV1 {
        body.extend(&all);
    }
    body.extend(images);
    head.event(kind, 0, &body)
}
