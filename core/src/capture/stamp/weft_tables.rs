//! Decodes the rows of `weft.mark` and `weft.heartbeat` when they appear in the binlog. These rows are not
//! replicated, but stamping needs their contents.

use crate::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::image::Values;
use crate::capture::binlog::rows::RowsEvent;
use crate::capture::binlog::table_map::{ColumnShape, TableMap, TableShape};
use crate::capture::binlog::value::Value;
use crate::capture::mark::{Epoch, Mark};
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::TableVersion;
use crate::common::tables::WEFT_SCHEMA;
use crate::common::time::Micros;

use crate::capture::stamp::scan_result::MarkIdentity;
use crate::capture::stamp::scan_result::ScanError;

/// Columns of `weft.mark`, in order.
const MARK_COLUMNS: [&str; 5] = ["channel", "source", "shard", "epoch", "body"];
/// Columns of `weft.heartbeat`, in order.
const HEARTBEAT_COLUMNS: [&str; 3] = ["instance", "written", "node"];

/// The table `weft.mark` or `weft.heartbeat`.
#[derive(Debug, Clone)]
pub(super) struct WeftTable {
    kind: WeftTableKind,
    version: TableVersion,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WeftTableKind {
    Mark,
    Heartbeat,
}

/// The contents of a row of such a table.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum WeftRow {
    /// A mark. Its body is `None` if it has not been filled in yet.
    Mark(MarkIdentity, Option<Box<Mark>>),
    Heartbeat(Micros),
    /// The heartbeat of another instance, which is ignored.
    Nothing,
}

impl WeftTable {
    /// Returns the table if the table map is for one of the two. Their column names are known, so the server
    /// is never asked, even if the binlog lacks the names.
    pub(super) fn of(map: &TableMap<'_>) -> Result<Option<WeftTable>, ScanError> {
        // Most tables are not Weft's, so avoid allocating their names.
        if !map.is_in(WEFT_SCHEMA) {
            return Ok(None);
        }
        let (kind, columns): (_, &[&str]) = match (WEFT_SCHEMA, map.name().table.as_str()) {
            (WEFT_SCHEMA, "mark") => (WeftTableKind::Mark, &MARK_COLUMNS),
            (WEFT_SCHEMA, "heartbeat") => (WeftTableKind::Heartbeat, &HEARTBEAT_COLUMNS),
            _ => return Ok(None),
        };
        let columns =
            columns.iter().map(|name| ColumnShape { name: (*name).to_owned(), ..ColumnShape::default() });
        let shape = TableShape { columns: columns.collect(), ..TableShape::default() };
        Ok(Some(WeftTable { kind, version: map.to_table_version(Some(&shape))? }))
    }

    /// Decodes the after images of an event, in order.
    pub(super) fn read(
        &self,
        rows: &RowsEvent<'_>,
        event: &[u8],
        instance: &str,
    ) -> Result<Vec<WeftRow>, ScanError> {
        let images =
            rows.images(&self.version.columns)?.filter_map(|row| row.map(|row| row.after).transpose());
        images.map(|image| self.row(&event[image?], instance)).collect()
    }

    fn row(&self, image: &[u8], instance: &str) -> Result<WeftRow, ScanError> {
        let values: Vec<Value<'_>> =
            Values::new(&self.version.columns, image).collect::<Result<_, Malformed>>()?;
        let value = |name| self.version.column(name).and_then(|index| values.get(index)).copied();
        match self.kind {
            WeftTableKind::Mark => {
                let epoch = match value("epoch") {
                    Some(Value::UInt(epoch)) => Some(epoch),
                    Some(Value::Int(epoch)) => Some(epoch.cast_unsigned()),
                    _ => None,
                };
                match (value("channel"), value("source"), epoch, value("body")) {
                    (
                        Some(Value::Bytes(channel)),
                        Some(Value::Bytes(source)),
                        Some(epoch),
                        Some(Value::Bytes(body)),
                    ) => {
                        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
                        let mark_id = MarkIdentity {
                            channel: text(channel),
                            source: text(source),
                            epoch: Epoch(epoch),
                        };
                        let mark = if body.is_empty() { None } else { Some(Box::new(Mark::decode(body)?)) };
                        Ok(WeftRow::Mark(mark_id, mark))
                    }
                    _ => Err(ScanError::WeftTable { table: "mark" }),
                }
            }
            WeftTableKind::Heartbeat => {
                let written = match value("written") {
                    Some(Value::UInt(written)) => Some(written),
                    Some(Value::Int(written)) => u64::try_from(written).ok(),
                    _ => None,
                };
                match (value("instance"), written) {
                    (Some(Value::Bytes(name)), Some(written)) if name == instance.as_bytes() => {
                        Ok(WeftRow::Heartbeat(Micros(written)))
                    }
                    (Some(Value::Bytes(_)), Some(_)) => Ok(WeftRow::Nothing),
                    _ => Err(ScanError::WeftTable { table: "heartbeat" }),
                }
            }
        }
    }
}

/// The columns `instance` and `node` of the rows that these canonical events write into `weft.heartbeat`. None: the events
/// cannot be read.
pub fn heartbeat_rows(mut events: &[u8], format: &Format) -> Option<Vec<(String, String)>> {
    let (mut heartbeat, mut written) = (None, Vec::new());
    while !events.is_empty() {
        let header = EventHeader::parse(events).ok()?;
        let (event, rest) = events.split_at_checked((header.event_size as usize).max(HEADER_BYTES))?;
        events = rest;
        if header.kind == EventType::TableMap {
            let own = WeftTable::of(&TableMap::parse(event, format).ok()?).ok()?;
            heartbeat = own.filter(|own| own.kind == WeftTableKind::Heartbeat);
            continue;
        }
        let (Some(table), Ok(rows)) = (&heartbeat, RowsEvent::parse(event, format)) else { continue };
        for images in rows.images(&table.version.columns).ok()? {
            let Some(after) = images.ok()?.after else { continue };
            let values: Vec<Value<'_>> =
                Values::new(&table.version.columns, &event[after]).collect::<Result<_, Malformed>>().ok()?;
            let text = |name: &str| match values.get(table.version.column(name)?)? {
                Value::Bytes(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
                _ => None,
            };
            written.push((text("instance")?, text("node")?));
        }
    }
    Some(written)
}
