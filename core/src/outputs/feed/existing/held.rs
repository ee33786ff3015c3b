//! Holds a chunk of existing rows until the feed's reader reaches the chunk's SCN, and applies the changes
//! that arrive in the meantime to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashSet;

use super::ExistingChunk;
use super::order::{KeyOrder, SortKey};
use crate::apply::copy::chunk::KeyCursor;
use crate::capture::binlog::image::Values;
use crate::capture::key::TableKeys;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{CatalogId, TableVersion};
use crate::common::key_hash::KeyHash;
use crate::common::transaction::{Body, RowKind, RowStamp, Rows, Span, TableUse, Transaction};
use crate::transport::delivery::Delivery;

/// If the changed rows of a chunk need more memory than this, the chunk is read again.
const CHANGED_BYTES_MAX: usize = 1 << 20;
/// What a changed row needs besides its image and the text of its key.
const ROW_OVERHEAD_BYTES: usize = 128;

#[derive(Debug)]
pub(super) struct HeldChunk {
    pub chunk: ExistingChunk,
    /// The keys of the chunk's rows that have not changed.
    unchanged: HashSet<KeyHash>,
    /// The last key of the chunk's range (inclusive), or `None` if the range extends to the end of the table.
    pub end: Option<SortKey>,
    changed: Option<ChangedRows>,
}

/// The newest images of the rows in the chunk's range whose changes the reader did not get.
#[derive(Debug)]
struct ChangedRows {
    used: TableUse,
    format: CatalogId,
    table: Arc<TableVersion>,
    table_map: Vec<u8>,
    /// Any stamp of a row of this table.
    stamp: RowStamp,
    images: BTreeMap<SortKey, Vec<u8>>,
    bytes: usize,
}

/// A chunk that is due to be sent.
#[derive(Debug)]
pub(super) struct ReleasedChunk {
    /// The rows that did not change, and then those that did.
    pub rows: Vec<Delivery>,
    /// The key of each row, at the row's number minus 1.
    pub keys: Vec<KeyCursor>,
}

impl HeldChunk {
    pub fn new(chunk: ExistingChunk, end: Option<SortKey>) -> HeldChunk {
        let rows = chunk.rows.iter().filter_map(|rows| rows.transaction.rows());
        let unchanged = rows.flat_map(|rows| &rows.rows).map(|row| row.key).collect();
        HeldChunk { unchanged, chunk, end, changed: None }
    }

    /// Drops the rows that these changes touch. The keys are computed, because the rows of feeds are captured
    /// without them.
    pub fn note(&mut self, changes: &Delivery) -> Result<(), Malformed> {
        let Some(rows) = changes.transaction.rows() else { return Ok(()) };
        for (index, table) in (0..).zip(&changes.tables) {
            if self.chunk.table.as_ref().is_none_or(|own| own.name != table.name) {
                continue;
            }
            let mut keys = TableKeys::new(table);
            let images =
                rows.rows.iter().filter(|row| row.table == index).flat_map(|row| [row.before, row.after]);
            for image in images.filter(|image| image.len > 0) {
                let values = Values::new(&table.columns, changes.transaction.bytes(image));
                let values: Vec<_> = values.take(keys.columns_needed()).collect::<Result<_, _>>()?;
                self.unchanged.remove(&keys.primary(&table.columns, &values));
            }
        }
        Ok(())
    }

    /// A change has removed the row with this key, or is about to replace it.
    pub fn remove(&mut self, key: &SortKey) {
        if let Some(changed) = &mut self.changed {
            changed.bytes -= changed.images.remove(key).map_or(0, |image| image.len() + ROW_OVERHEAD_BYTES);
        }
    }

    /// Stores the image after a change, to be sent with the chunk. Returns `false` if it cannot be stored,
    /// and the chunk must then be read again.
    pub fn keep(&mut self, key: SortKey, changes: &Delivery, row: &RowStamp) -> bool {
        self.remove(&key);
        let (frame, at) = (&changes.transaction, usize::from(row.table));
        let Some(used) = frame.rows().map(|rows| &rows.tables[at]) else { return false };
        let changed = self.changed.get_or_insert_with(|| ChangedRows {
            used: used.clone(),
            format: frame.header.format,
            table: changes.tables[at].clone(),
            table_map: frame.bytes(used.table_map).to_vec(),
            stamp: row.clone(),
            images: BTreeMap::new(),
            bytes: 0,
        });
        changed.bytes += row.after.len as usize + ROW_OVERHEAD_BYTES;
        changed.images.insert(key, frame.bytes(row.after).to_vec());
        changed.used.version == used.version
            && (changed.bytes <= CHANGED_BYTES_MAX || changed.images.len() == 1)
    }

    /// Returns the current rows of the chunk's range, or `None` if the key of a changed row cannot be written
    /// as a cursor.
    pub fn release(self, order: Option<&KeyOrder>) -> Option<ReleasedChunk> {
        let ExistingChunk { rows, mut keys, .. } = self.chunk;
        let Some(mut read) = rows else { return Some(ReleasedChunk { rows: Vec::new(), keys }) };
        if let Body::Rows(rows) = &mut read.transaction.header.body {
            rows.rows.retain(|row| self.unchanged.contains(&row.key));
            (rows.unique, rows.parents) = Default::default();
        }
        let Some(ChangedRows { used, format, table, table_map: mut raw, stamp, images, .. }) = self.changed
        else {
            return Some(ReleasedChunk { rows: vec![read], keys });
        };
        let mut rows = Rows::default();
        rows.tables.push(TableUse { table_map: Span { at: 0, len: raw.len() as u32 }, ..used });
        for image in images.into_values() {
            keys.push(order?.cursor_at(&table, &image)?);
            let (row, after) = (keys.len() as u32, Span { at: raw.len() as u32, len: image.len() as u32 });
            let (kind, before) = (RowKind::Insert, Span::NONE);
            rows.rows.push(RowStamp { row, table: 0, kind, moved: None, before, after, ..stamp.clone() });
            raw.extend(image);
        }
        let mut header = read.transaction.header.clone();
        (header.format, header.body) = (format, Body::Rows(rows));
        let transaction = Transaction { header, raw: raw.into() };
        let changed = Delivery { transaction, tables: [table].into(), ..read.clone() };
        Some(ReleasedChunk { rows: vec![read, changed], keys })
    }
}
