//! The first step of stamping. It parses a transaction's events into a list of row changes with key hashes
//! and image offsets, but without versions yet.
//!
//! All later stages use this list, and none parses the events again. Rows of the server's and Weft's own
//! tables are left out, but the contents of marks, heartbeats and the conflict log are collected.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hashbrown::HashMap;
use smallvec::SmallVec;
use thin_vec::ThinVec;

use super::carried::{self, CarriedChange};
use super::current_rows::CurrentRows;
use super::feed_rows::{FedIndexes, FedScan};
use super::verdicts::{ConflictLog, OverturnedConflict};
use super::weft_tables::{WeftRow, WeftTable};
use super::{MergedTables, PlacedMark};
use crate::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::image::Values;
use crate::capture::binlog::query;
use crate::capture::binlog::rows::{RowImages, RowsEvent, RowsKind};
use crate::capture::binlog::table_map::TableMap;
use crate::capture::binlog::value::Value;
use crate::capture::binlog::write;
use crate::capture::key::TableKeys;
use crate::capture::stamp::scan_result::MarkIdentity;
use crate::capture::stamp::scan_result::ScanError;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{CatalogId, TableVersion};
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, ended_at};
use crate::common::tables::TableFilter;
use crate::common::time::Micros;
use crate::common::transaction::note::{NoteStamp, RowNote};
use crate::common::transaction::{
    Moved, ParentSide, ParentStamp, RowKind, RowStamp, Rows, Span, TableUse, UniqueStamp,
};
use crate::common::version::Version;

/// What is known of a table map.
#[derive(Debug, Clone)]
pub enum Resolved {
    /// The table is captured, and has this version.
    Wanted(CatalogId, Arc<TableVersion>),
    /// The table's rows are left out.
    LeftOut,
    /// The table's definition must first be read from the server.
    Unknown,
}

/// Finds what is known of a table map.
pub type Resolve<'a> = dyn FnMut(&TableMap<'_>) -> Resolved + 'a;

/// A transaction, or a chunk of a large one, before it is stamped.
#[derive(Debug, Clone, PartialEq)]
pub struct Scanned {
    /// Versions and bases are not set yet, but for the versions of rows that a mark carries; `part` is
    /// not set at all.
    pub rows: Rows,
    /// The events that the spans refer to: the scanned events, followed by those that marks carry.
    pub raw: Bytes,
    /// In order; a mark comes before the rows that it names.
    pub marks: Vec<PlacedMark>,
    /// The identities of all marks, including those whose body is still empty.
    pub mark_ids: Vec<MarkIdentity>,
    /// The instance's own heartbeat, if it is in the transaction.
    pub heartbeat: Option<Micros>,
    /// The conflicts that the transaction closes as overturned.
    pub overturned: Vec<OverturnedConflict>,
    pub merged: MergedTables,
    /// The tables that feeds have, as indexes into `rows.tables`.
    pub fed: FedIndexes,
}

/// Scans the transactions of one instance, and caches what it computes for each table.
#[derive(Debug)]
pub struct Scanner {
    instance: String,
    keys: HashMap<CatalogId, TableKeys>,
    /// The tables that use the merge rule. The next field caches the result for each table.
    merges: Vec<TableFilter>,
    is_merged: HashMap<CatalogId, bool>,
    fed: FedScan,
    /// This field and the next are cleared for each transaction, and kept only to reuse their memory.
    maps: HashMap<u64, Mapped>,
    table_of: HashMap<CatalogId, u16>,
}

impl Scanner {
    /// `instance` is the full name of the captured instance (`site.instance`), by which its heartbeats are
    /// recognized.
    pub fn new(instance: &str) -> Scanner {
        let (keys, maps, table_of) = (HashMap::new(), HashMap::new(), HashMap::new());
        let (merges, is_merged) = (Vec::new(), HashMap::new());
        Scanner {
            instance: instance.to_owned(),
            keys,
            merges,
            is_merged,
            fed: FedScan::default(),
            maps,
            table_of,
        }
    }

    /// Sets the tables that use the merge rule.
    #[must_use]
    pub fn merging(self, merges: Vec<TableFilter>) -> Scanner {
        Scanner { merges, ..self }
    }

    /// Sets the tables of feeds (`fed`) and those of channels (`replicated`).
    #[must_use]
    pub fn feeding(self, fed: Vec<TableFilter>, replicated: Vec<TableFilter>) -> Scanner {
        Scanner { fed: FedScan::new(InstanceId::of(&self.instance), fed, replicated), ..self }
    }

    /// Scans a transaction, or a chunk of a large one in which `rows_before` rows came before it (the
    /// sum of `rows.rows.len()` of the chunks before). Every chunk brings the table maps that it
    /// needs. `events` are canonical table map and rows events, unpacked.
    ///
    /// # Errors
    /// See [`ScanError`]; the ledger is not involved yet, so a scan can be repeated.
    pub fn scan(
        &mut self,
        events: &Bytes,
        format: &Format,
        rows_before: u32,
        resolve: &mut Resolve<'_>,
    ) -> Result<Scanned, ScanError> {
        if u32::try_from(events.len()).is_err() {
            return Err(ScanError::TooLarge(events.len()));
        }
        self.maps.clear();
        self.table_of.clear();
        let mut scan = Scan {
            instance: &self.instance,
            keys: &mut self.keys,
            format,
            resolve,
            maps: &mut self.maps,
            table_of: &mut self.table_of,
            rows_before,
            rows: Rows::default(),
            marks: Vec::new(),
            mark_ids: Vec::new(),
            heartbeat: None,
            overturned: Vec::new(),
            versions: SmallVec::new(),
        };
        let statement_bytes = query::leading(events).map_or(0, <[u8]>::len);
        scan.events(&events[statement_bytes..], statement_bytes, format)?;
        let raw = scan.append_carried(events)?;
        let Scan { mut rows, marks, mark_ids, heartbeat, overturned, versions, .. } = scan;
        let mut merged = MergedTables::default();
        for ((index, used), version) in
            (0..).zip(&rows.tables).zip(versions).filter(|_| !self.merges.is_empty())
        {
            let is_merged = || self.merges.iter().any(|tables| tables.chooses(&used.name));
            if *self.is_merged.entry(used.version).or_insert_with(is_merged) {
                merged.0.push((index, version));
            }
        }
        let fed = self.fed.take(&mut rows);
        Ok(Scanned { rows, raw, marks, mark_ids, heartbeat, overturned, merged, fed })
    }
}

/// What a table id stands for.
#[derive(Debug, Clone)]
enum Mapped {
    Table {
        index: u16,
        id: CatalogId,
        version: Arc<TableVersion>,
    },
    Own(Box<WeftTable>),
    Conflicts(ConflictLog),
    /// A table whose rows are skipped: a system table, another table of Weft, or one that is not captured.
    PassedOver,
}

/// A rows event of a replicated table.
struct EventRows<'a> {
    version: &'a TableVersion,
    id: CatalogId,
    /// Index into `rows.tables`.
    table: u16,
    event: &'a [u8],
    /// The offset of the event in the raw bytes.
    at: usize,
}

struct Scan<'a, 'r> {
    instance: &'a str,
    keys: &'a mut HashMap<CatalogId, TableKeys>,
    format: &'a Format,
    resolve: &'a mut Resolve<'r>,
    maps: &'a mut HashMap<u64, Mapped>,
    /// Index into `rows.tables`.
    table_of: &'a mut HashMap<CatalogId, u16>,
    rows_before: u32,
    rows: Rows,
    marks: Vec<PlacedMark>,
    mark_ids: Vec<MarkIdentity>,
    heartbeat: Option<Micros>,
    overturned: Vec<OverturnedConflict>,
    /// Parallel to `rows.tables`.
    versions: SmallVec<[Arc<TableVersion>; 2]>,
}

impl Scan<'_, '_> {
    /// Scans events that will be at `offset` in the raw bytes.
    fn events(&mut self, events: &[u8], offset: usize, format: &Format) -> Result<(), ScanError> {
        let mut at = 0;
        while at < events.len() {
            let header = EventHeader::parse(&events[at..])?;
            let len = header.event_size as usize;
            if len < HEADER_BYTES || len > events.len() - at {
                return Err(Malformed::Short { what: "event in a transaction" }.into());
            }
            let event = &events[at..at + len];
            match header.kind {
                EventType::TableMap => self.table_map(event, offset + at, format)?,
                _ => self.rows_event(event, offset + at, header.kind, format)?,
            }
            at += len;
        }
        Ok(())
    }

    fn table_map(&mut self, event: &[u8], at: usize, format: &Format) -> Result<(), ScanError> {
        let map = TableMap::parse(event, format)?;
        let mapped = if let Some(own) = WeftTable::of(&map)? {
            Mapped::Own(Box::new(own))
        } else if map.is_internal() {
            ConflictLog::of(&map).map_or(Mapped::PassedOver, Mapped::Conflicts)
        } else {
            match (self.resolve)(&map) {
                Resolved::Wanted(id, version) if version.columns.len() == map.column_count() => {
                    let span = Span { at: at as u32, len: event.len() as u32 };
                    let index = self.table(id, &map, span)?;
                    if self.versions.len() == usize::from(index) {
                        self.versions.push(version.clone());
                    }
                    Mapped::Table { index, id, version }
                }
                Resolved::LeftOut => Mapped::PassedOver,
                Resolved::Wanted(..) | Resolved::Unknown => {
                    let (table_map, flavour) = (event.to_vec(), format.flavour);
                    return Err(ScanError::UnknownTable { name: map.name(), table_map, flavour });
                }
            }
        };
        self.maps.insert(map.table_id, mapped);
        Ok(())
    }

    fn table(&mut self, id: CatalogId, map: &TableMap<'_>, table_map: Span) -> Result<u16, ScanError> {
        if let Some(index) = self.table_of.get(&id) {
            return Ok(*index);
        }
        let index = self.rows.tables.len();
        let index = u16::try_from(index).map_err(|_| ScanError::TooLarge(index))?;
        self.rows.tables.push(TableUse { name: map.name(), version: id, table_map });
        self.table_of.insert(id, index);
        Ok(index)
    }

    fn rows_event(
        &mut self,
        event: &[u8],
        at: usize,
        kind: EventType,
        format: &Format,
    ) -> Result<(), ScanError> {
        let is_rows = matches!(
            kind,
            EventType::WriteRowsV1
                | EventType::UpdateRowsV1
                | EventType::DeleteRowsV1
                | EventType::WriteRowsV2
                | EventType::UpdateRowsV2
                | EventType::DeleteRowsV2
        );
        if !is_rows {
            return Err(ScanError::Unexpected(kind.code()));
        }
        let rows = RowsEvent::parse(event, format)?;
        // A cheap copy: an Arc, or one of Weft's own few small tables.
        match self.maps.get(&rows.table_id).cloned() {
            Some(Mapped::Table { index, id, version }) => {
                let of = EventRows { version: &version, id, table: index, event, at };
                let (present, mut values) = (CurrentRows::of(&version), KeyValues::new());
                for images in rows.images(&version.columns)? {
                    let (images, row) = (images?, self.rows.rows.len() as u32);
                    let ended = present.ended(&images, event)?.map(ended_at);
                    self.row(&of, &present.images(images, event)?, &mut values)?;
                    self.rows.unique.extend(ended.map(|hash| UniqueStamp {
                        row,
                        hash,
                        after: false,
                        changed: false,
                    }));
                }
            }
            Some(Mapped::Own(own)) => {
                for said in own.read(&rows, event, self.instance)? {
                    match said {
                        WeftRow::Mark(mark_ids, mark) => {
                            self.mark_ids.push(mark_ids);
                            let rows_before = self.rows.rows.len();
                            self.marks.extend(mark.map(|mark| PlacedMark { rows_before, mark: *mark }));
                        }
                        WeftRow::Heartbeat(written) => self.heartbeat = self.heartbeat.max(Some(written)),
                        WeftRow::Nothing => {}
                    }
                }
            }
            Some(Mapped::Conflicts(log)) => self.overturned.extend(log.overturned(&rows, event)),
            Some(Mapped::PassedOver) => {}
            // The server's dummy event at a statement's end names no table and has no rows.
            None if rows.rows_at == event.len() => {}
            None => return Err(ScanError::NoTableMap(rows.table_id)),
        }
        Ok(())
    }

    /// `values` is a scratch buffer that is reused.
    fn row<'a>(
        &mut self,
        of: &EventRows<'a>,
        images: &RowImages,
        values: &mut KeyValues<'a>,
    ) -> Result<(), ScanError> {
        let Some(kind) = images.kind() else { return Ok(()) };
        let keys = self.keys.entry(of.id).or_insert_with(|| TableKeys::new(of.version));
        let mut hashes = |image: &Option<Range<usize>>| {
            image.clone().map(|image| Hashes::of(keys, of.version, &of.event[image], values)).transpose()
        };
        let (before, after) = (hashes(&images.before)?, hashes(&images.after)?);
        let span = |image: &Option<Range<usize>>| {
            image.as_ref().map_or(Span::NONE, |image| Span {
                at: (of.at + image.start) as u32,
                len: image.len() as u32,
            })
        };
        let key_of = |hashes: &Option<Hashes>| hashes.as_ref().map(|hashes| hashes.primary);
        let (old, new) = (key_of(&before), key_of(&after));
        let moved = old.filter(|old| new.is_some_and(|new| new != *old));
        let index = self.rows.rows.len() as u32;
        self.rows.rows.push(RowStamp {
            row: self.rows_before.saturating_add(index).saturating_add(1),
            table: of.table,
            kind: match kind {
                RowsKind::Write => RowKind::Insert,
                RowsKind::Update => RowKind::Update,
                RowsKind::Delete => RowKind::Delete,
            },
            key: new.or(old).unwrap_or(KeyHash::NONE),
            moved: moved.map(|key| Box::new(Moved { key, base: None })),
            version: UNSTAMPED,
            base: None,
            before: span(&images.before),
            after: span(&images.after),
        });
        let (before, after) = (before.unwrap_or_default(), after.unwrap_or_default());
        push_unique(&mut self.rows.unique, index, &before.unique, &after.unique);
        push_parents(&mut self.rows.parents, index, &before.parents, &after.parents);
        Ok(())
    }

    /// Appends the changes that marks carry. They left no event, because the row was already evicted, deleted
    /// or equal, but they must still reach every site.
    fn append_carried(&mut self, events: &Bytes) -> Result<Bytes, ScanError> {
        let marks = std::mem::take(&mut self.marks);
        let mut raw: Option<BytesMut> = None;
        for (carried, note) in carried::with_notes(&marks, &self.rows.rows) {
            let raw =
                raw.get_or_insert_with(|| BytesMut::from(&[&events[..], &carried::divider()].concat()[..]));
            self.carried(&carried, raw.len())?;
            if let Some((note, row)) = note.zip(self.rows.rows.last_mut()) {
                self.rows.notes.push(NoteStamp { row: row.row, note });
                // A request must not enter any ledger.
                if note == RowNote::Request {
                    row.key = KeyHash::NONE;
                }
            }
            raw.extend_from_slice(carried.events);
            if u32::try_from(raw.len()).is_err() {
                return Err(ScanError::TooLarge(raw.len()));
            }
        }
        self.marks = marks;
        Ok(raw.map_or_else(|| events.clone(), BytesMut::freeze))
    }

    fn carried(&mut self, carried: &CarriedChange<'_>, offset: usize) -> Result<(), ScanError> {
        let from = self.rows.rows.len();
        let flavour = write::row_event_flavour(carried.events)?;
        let format =
            if flavour == self.format.flavour { self.format } else { &self.format.of_flavour(flavour) };
        self.events(carried.events, offset, format)?;
        match &mut self.rows.rows[from..] {
            [row] if row.key == carried.key && row.moved.is_none() && carried.may_be(row.kind) => {
                if carried.version.removed {
                    row.kind = RowKind::Evict;
                }
                row.version = carried.version;
                Ok(())
            }
            _ => Err(ScanError::WrongCarried),
        }
    }
}

/// The placeholder version of a row that is not stamped yet.
pub const UNSTAMPED: Version = Version::new(Micros::ZERO, InstanceId(0));

/// In most tables, all key columns are among this many leading columns, so their values need no allocation.
const KEY_COLUMNS: usize = 8;
/// The values of a row up to its last key column.
type KeyValues<'a> = SmallVec<[Value<'a>; KEY_COLUMNS]>;

/// The key hashes of one row image.
#[derive(Default)]
struct Hashes {
    primary: KeyHash,
    unique: Vec<Option<KeyHash>>,
    parents: Vec<Option<KeyHash>>,
}

impl Hashes {
    fn of<'a>(
        keys: &mut TableKeys,
        version: &'a TableVersion,
        image: &'a [u8],
        values: &mut KeyValues<'a>,
    ) -> Result<Hashes, ScanError> {
        values.clear();
        // The columns after the last key column are not decoded.
        for value in Values::new(&version.columns, image).take(keys.columns_needed()) {
            values.push(value?);
        }
        let unique = keys.unique(&version.columns, values).collect();
        let parents = keys.parents(&version.columns, values).collect();
        Ok(Hashes { primary: keys.primary(&version.columns, values), unique, parents })
    }
}

/// The values of unique keys before and after a change, as stamps.
pub(crate) fn push_unique(
    out: &mut ThinVec<UniqueStamp>,
    row: u32,
    before: &[Option<KeyHash>],
    after: &[Option<KeyHash>],
) {
    for key in 0..before.len().max(after.len()) {
        let old = before.get(key).copied().flatten();
        let new = after.get(key).copied().flatten();
        let changed = old != new;
        let given_up = old.filter(|_| changed).map(|hash| UniqueStamp { row, hash, after: false, changed });
        out.extend(given_up);
        out.extend(new.map(|hash| UniqueStamp { row, hash, after: true, changed }));
    }
}

/// Adds a stamp for each parent that a change starts or stops referring to. A child that keeps its parent may
/// be reordered with the parent's changes, because it can neither precede nor outlive the parent.
fn push_parents(
    out: &mut ThinVec<ParentStamp>,
    row: u32,
    before: &[Option<KeyHash>],
    after: &[Option<KeyHash>],
) {
    for key in 0..before.len().max(after.len()) {
        let old = before.get(key).copied().flatten();
        let new = after.get(key).copied().flatten();
        if old != new {
            let stamp = |hash| ParentStamp { row, hash, side: ParentSide::Child };
            out.extend(old.into_iter().chain(new).map(stamp));
        }
    }
}

#[cfg(test)]
#[path = "scan_tests.rs"]
mod tests;
