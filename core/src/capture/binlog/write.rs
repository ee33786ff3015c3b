//! Builds the `BINLOG` statements with which the applier replays row images at a target.
//!
//! A statement holds canonical events in base64: the table maps of all its tables, and then rows events with
//! many images each. Only the last event has the end-of-statement flag. The server thus opens all tables
//! once, which matters because after each statement it scans everything that the transaction has locked and
//! changed. The session must first receive the source's format description event ([`binlog_statement`] of
//! [`Format::canonical`](crate::capture::binlog::format::Format::canonical)).
//!
//! `BINLOG` leaves the session's `timestamp` at the time of its events. Everything after it would get that
//! old time, including the transaction in the target's binlog. `SET timestamp = DEFAULT` must therefore run
//! between the last `BINLOG` and `COMMIT`.

use std::collections::{HashMap, VecDeque};
use std::io::Write as _;

use base64::engine::{GeneralPurposeConfig, Simd};
use base64::write::EncoderStringWriter;

use crate::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES, set_event_size};
use crate::capture::binlog::key_image::KeyImage;
use crate::capture::binlog::rows::{
    COMPLETE_ROWS, NO_FOREIGN_KEY_CHECKS, RowsKind, STATEMENT_END, all_columns,
};
use crate::capture::binlog::table_map::TableMap;
use crate::common::byte_cursor::Malformed;
use crate::common::flavour::Flavour;

/// The table id of a statement's first table. Further tables get the next numbers. They cannot clash with the
/// server's own ids, because a table map defines an id for one statement only.
const TABLE_ID: u64 = 1;
/// The maximum number of tables in one statement. The server searches their list linearly for each row.
const TABLES_MAX: usize = 32;
/// Rows events are closed above this; servers write them in a few KiB, so this is generous.
const ROWS_EVENT_BYTES_MAX: usize = 8 << 20;
/// Text around the base64.
const STATEMENT_EXTRA_BYTES: usize = "BINLOG ''".len();
/// Where the flags of a table map or rows event are, after its table id.
pub(crate) const FLAGS_AT: usize = HEADER_BYTES + 6;
/// The number of statement buffers that are kept: one statement runs while the next is written.
const SPARE_MAX: usize = 2;

/// The statement that hands these events to a session.
pub fn binlog_statement(events: &[u8]) -> String {
    let mut statement = String::new();
    write_statement([events], &mut statement);
    statement
}

/// Writes a statement from events that are in several slices.
fn write_statement<const N: usize>(events: [&[u8]; N], statement: &mut String) {
    let bytes: usize = events.iter().map(|some| some.len()).sum();
    statement.reserve(bytes.div_ceil(3) * 4 + STATEMENT_EXTRA_BYTES);
    statement.push_str("BINLOG '");
    let base64 = Simd::standard(GeneralPurposeConfig::new());
    let mut text = EncoderStringWriter::from_consumer(&mut *statement, &base64);
    events.iter().for_each(|some| text.write_all(some).expect("a string takes all"));
    text.into_inner();
    statement.push('\'');
}

/// A format description event under which all MySQL versions can read replayed events. It has the post-header
/// lengths of table maps and of both versions of rows events, and no checksums.
///
/// A source's own event would work too. But a session that receives one cannot commit under its own GTID
/// until `gtid_next` is set again, which is not allowed inside a transaction. So this event is sent when the
/// session opens, before the source is known.
///
/// The layout is described in [`crate::capture::binlog::format`].
pub fn mysql_format() -> Vec<u8> {
    own_format(b"8.0.0")
}

/// Like [`mysql_format`] for MariaDB. It is used for events that Weft builds before the session has received
/// a source's format.
pub fn mariadb_format() -> Vec<u8> {
    own_format(b"10.5.0-MariaDB")
}

fn own_format(version: &[u8]) -> Vec<u8> {
    /// By event type, from 1 to 32.
    const POST_HEADERS: [u8; 32] = [
        0, 13, 0, 8, 0, 0, 0, 0, 4, 0, 4, 0, 0, 0, 89, 0, 4, 26, 8, 0, 0, 0, 8, 8, 8, 2, 0, 0, 0, 10, 10, 10,
    ];
    const VERSION_BYTES: usize = 50;
    let header = EventHeader {
        timestamp: 0,
        kind: EventType::FormatDescription,
        server_id: 1,
        event_size: 0,
        log_pos: 0,
        flags: 0,
    };
    let mut event = header.to_bytes().to_vec();
    event.extend_from_slice(&4u16.to_le_bytes());
    event.extend(version.iter().copied().chain(std::iter::repeat(0)).take(VERSION_BYTES));
    event.extend_from_slice(&0u32.to_le_bytes());
    event.push(HEADER_BYTES as u8);
    event.extend_from_slice(&POST_HEADERS);
    // The checksum algorithm is none, but four checksum bytes follow anyway.
    event.extend_from_slice(&[0; 5]);
    set_event_size(&mut event);
    event
}

/// What all rows of an event have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EventContents {
    kind: RowsKind,
    /// Whether the before images have only some columns.
    keys: bool,
}

/// The columns that before-images and after-images have, as bitmaps. None: all of them.
type ImageColumns<'a> = [Option<&'a [u8]>; 2];

/// Collects row images into `BINLOG` statements, in the order in which they are added. It reuses its buffers
/// and those of returned statements, because allocating costs more than filling them.
#[derive(Debug)]
pub struct ReplayBuilder {
    /// Bytes of events in one statement.
    limit_bytes: usize,
    v2: bool,
    /// The table map event of the rows that are being added; empty: none yet.
    table_map: Vec<u8>,
    /// The table ids in the current statement. The key is the table map from its flags onwards, because the
    /// headers differ in their time.
    tables: HashMap<Vec<u8>, u64>,
    /// The table map events of this statement.
    maps: Vec<u8>,
    /// Its rows events.
    rows: Vec<u8>,
    /// What the rows event that is open holds, and where it starts in `rows`.
    open: Option<(EventContents, usize)>,
    /// Where the last finished rows event starts. It may still need the end-of-statement flag.
    last: usize,
    /// The finished statements that have not been taken yet.
    statements: VecDeque<String>,
    spare: Vec<String>,
}

impl ReplayBuilder {
    /// `limit_bytes` is the greatest length of a statement's text, which must be below the target's
    /// `max_allowed_packet`; a single row that is larger still goes out, in a statement of its own.
    /// Writes rows events of the version that servers of this flavour write: 1 on MariaDB, 2 on MySQL.
    pub fn new(limit_bytes: usize, flavour: Flavour) -> ReplayBuilder {
        ReplayBuilder {
            limit_bytes: limit_bytes.saturating_sub(STATEMENT_EXTRA_BYTES) / 4 * 3,
            v2: flavour == Flavour::MySql,
            table_map: Vec::new(),
            tables: HashMap::new(),
            maps: Vec::new(),
            rows: Vec::new(),
            open: None,
            last: 0,
            statements: VecDeque::new(),
            spare: Vec::new(),
        }
    }

    /// Adds rows of one table: one image each, updates a before- and an after-image. With `key`, which is that
    /// table's, no more than the key of each before-image is sent.
    ///
    /// # Errors
    /// `table_map_event` is not a table map event, an update has no after-image, or an image has no key.
    pub fn rows<'a>(
        &mut self,
        kind: RowsKind,
        table_map_event: &[u8],
        key: Option<&KeyImage<'_>>,
        images: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<(), Malformed> {
        let columns = TableMap::column_count_of(table_map_event)?;
        // Rows of one table from many transactions go together.
        if self.table_map.get(FLAGS_AT..) != table_map_event.get(FLAGS_AT..) {
            self.close_event();
            self.table_map = table_map_event.to_vec();
        }
        let key = key.filter(|_| kind != RowsKind::Write);
        let holds = EventContents { kind, keys: key.is_some() };
        let mut images = images.into_iter();
        while let Some(first) = images.next() {
            let second: &[u8] = if kind == RowsKind::Update {
                images.next().ok_or(Malformed::Short { what: "list of before- and after-images" })?
            } else {
                &[]
            };
            self.make_room(holds, [key.map(KeyImage::columns), None], columns, first.len() + second.len());
            match key {
                Some(key) => key.cut(first, &mut self.rows)?,
                None => self.rows.extend_from_slice(first),
            }
            self.rows.extend_from_slice(second);
        }
        Ok(())
    }

    /// Adds deletes and updates of one table, each as its before-image and after-image. These have only the columns at
    /// `places`, which must include the primary key.
    ///
    /// # Errors
    /// `table_map_event` is not a table map event.
    pub fn partial_rows<'a>(
        &mut self,
        table_map_event: &[u8],
        places: &[usize],
        rows: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Result<(), Malformed> {
        let columns = TableMap::column_count_of(table_map_event)?;
        let mut bitmap = vec![0_u8; columns.div_ceil(8)];
        places.iter().for_each(|at| bitmap[at / 8] |= 1 << (at % 8));
        self.close_event();
        self.table_map = table_map_event.to_vec();
        for (before, after) in rows {
            let holds =
                EventContents { kind: after.map_or(RowsKind::Delete, |_| RowsKind::Update), keys: true };
            let after = after.unwrap_or_default();
            self.make_room(holds, [Some(bitmap.as_slice()); 2], columns, before.len() + after.len());
            self.rows.extend_from_slice(before);
            self.rows.extend_from_slice(after);
        }
        self.close_event();
        Ok(())
    }

    /// Takes the next finished statement, if there is one.
    pub fn next_statement(&mut self) -> Option<String> {
        self.statements.pop_front()
    }

    /// Finishes the current statement. Later rows start a new one, with their own time.
    pub fn end(&mut self) {
        self.end_statement();
        self.table_map.clear();
    }

    /// Keeps the buffer of a statement that was run, for reuse.
    pub fn give_back(&mut self, mut statement: String) {
        if self.spare.len() < SPARE_MAX && statement.capacity() <= self.kept_bytes() {
            statement.clear();
            self.spare.push(statement);
        }
    }

    /// All statements that were not taken yet, with the last one, to be run in this order.
    pub fn statements(mut self) -> Vec<String> {
        self.end();
        self.statements.into()
    }

    /// Makes sure that a rows event of this kind is open, and has room for this many bytes.
    fn make_room(&mut self, holds: EventContents, present: ImageColumns<'_>, columns: usize, bytes: usize) {
        let head = HEADER_BYTES + 10 + 9 + 2 * columns.div_ceil(8);
        let needed = self.table_map.len() + head + bytes;
        if !self.rows.is_empty() && self.maps.len() + self.rows.len() + needed > self.limit_bytes {
            self.end_statement();
        }
        if let Some((open, at)) = self.open
            && (open != holds || self.rows.len() - at + bytes > ROWS_EVENT_BYTES_MAX)
        {
            self.close_event();
        }
        if self.open.is_some() {
            return;
        }
        if self.tables.len() == TABLES_MAX && !self.tables.contains_key(&self.table_map[FLAGS_AT..]) {
            self.end_statement();
        }
        let table_id = self.table_id();
        self.open = Some((holds, self.rows.len()));
        let timestamp = EventHeader::parse(&self.table_map).map_or(0, |header| header.timestamp);
        let server_id = EventHeader::parse(&self.table_map).map_or(0, |header| header.server_id);
        let head = RowsHead { kind: holds.kind, v2: self.v2, table_id, columns, timestamp, server_id };
        head.push(&mut self.rows, present);
    }

    /// The id of the table whose rows are being added, in this statement.
    fn table_id(&mut self) -> u64 {
        let next = TABLE_ID + self.tables.len() as u64;
        if let Some(id) = self.tables.get(&self.table_map[FLAGS_AT..]) {
            return *id;
        }
        self.tables.insert(self.table_map[FLAGS_AT..].to_vec(), next);
        let at = self.maps.len();
        self.maps.extend_from_slice(&self.table_map);
        // Clear the position, because the event is in no file.
        self.maps[at + 13..at + 17].fill(0);
        self.maps[at + HEADER_BYTES..at + FLAGS_AT].copy_from_slice(&next.to_le_bytes()[..6]);
        next
    }

    fn close_event(&mut self) {
        if let Some((_, at)) = self.open.take() {
            set_event_size(&mut self.rows[at..]);
            self.last = at;
        }
    }

    /// Sets the end-of-statement flag on the last event.
    fn end_events(&mut self) {
        self.close_event();
        self.tables.clear();
        if !self.rows.is_empty() {
            self.rows[self.last + FLAGS_AT] |= STATEMENT_END as u8;
        }
    }

    fn end_statement(&mut self) {
        self.end_events();
        if !self.maps.is_empty() {
            let mut statement = self.spare.pop().unwrap_or_default();
            write_statement([&self.maps, &self.rows], &mut statement);
            self.statements.push_back(statement);
        }
        let kept_bytes = self.kept_bytes();
        for events in [&mut self.maps, &mut self.rows] {
            events.clear();
            events.shrink_to(kept_bytes);
        }
    }

    /// The largest buffer that is kept. Only a statement with a very large row needs more.
    fn kept_bytes(&self) -> usize {
        self.limit_bytes.saturating_mul(2)
    }
}

/// The part of a rows event before its images.
pub(crate) struct RowsHead {
    pub kind: RowsKind,
    pub v2: bool,
    pub table_id: u64,
    pub columns: usize,
    pub timestamp: u32,
    pub server_id: u32,
}

impl RowsHead {
    /// Header, post-header, column count and bitmaps.
    pub(crate) fn push(&self, events: &mut Vec<u8>, [before, after]: ImageColumns<'_>) {
        let kind = match (self.kind, self.v2) {
            (RowsKind::Write, false) => EventType::WriteRowsV1,
            (RowsKind::Update, false) => EventType::UpdateRowsV1,
            (RowsKind::Delete, false) => EventType::DeleteRowsV1,
            (RowsKind::Write, true) => EventType::WriteRowsV2,
            (RowsKind::Update, true) => EventType::UpdateRowsV2,
            (RowsKind::Delete, true) => EventType::DeleteRowsV2,
        };
        let (timestamp, server_id) = (self.timestamp, self.server_id);
        let header = EventHeader { timestamp, kind, server_id, event_size: 0, log_pos: 0, flags: 0 };
        events.extend_from_slice(&header.to_bytes());
        events.extend_from_slice(&self.table_id.to_le_bytes()[..6]);
        let complete = if before.is_some() { 0 } else { COMPLETE_ROWS };
        events.extend_from_slice(&(NO_FOREIGN_KEY_CHECKS | complete).to_le_bytes());
        if self.v2 {
            // Length of the extra data, which counts itself.
            events.extend_from_slice(&2u16.to_le_bytes());
        }
        match u8::try_from(self.columns) {
            Ok(small @ 0..=250) => events.push(small),
            _ => {
                events.push(252);
                events.extend_from_slice(&(self.columns as u16).to_le_bytes());
            }
        }
        for present in [before, after].into_iter().take(1 + usize::from(self.kind == RowsKind::Update)) {
            match present {
                Some(bitmap) => events.extend_from_slice(bitmap),
                None => events.extend(all_columns(self.columns)),
            }
        }
    }
}

/// Builds a canonical table map and a rows event that write or delete one row. The rows event has the version
/// that this flavour writes, so the flavour of the table map can be recognized even if another server logs
/// the events again.
///
/// # Errors
/// `table_map_event` is not a table map event.
pub fn row_event(
    kind: RowsKind,
    table_map_event: &[u8],
    image: &[u8],
    flavour: Flavour,
) -> Result<Vec<u8>, Malformed> {
    let mut builder = ReplayBuilder::new(usize::MAX, flavour);
    builder.rows(kind, table_map_event, None, [image])?;
    builder.end_events();
    Ok([builder.maps, builder.rows].concat())
}

/// The flavour that [`row_event`] was given.
///
/// # Errors
/// They are not such events.
pub fn row_event_flavour(events: &[u8]) -> Result<Flavour, Malformed> {
    let table_map = EventHeader::parse(events)?;
    let rows = events.get(table_map.event_size as usize..);
    let rows = EventHeader::parse(rows.ok_or(Malformed::Short { what: "table map of a row" })?)?;
    Ok(match rows.kind {
        EventType::WriteRowsV2 | EventType::UpdateRowsV2 | EventType::DeleteRowsV2 => Flavour::MySql,
        _ => Flavour::MariaDb,
    })
}

#[cfg(test)]
#[path = "write_tests.rs"]
mod tests;
