//! Merges a table's existing rows into a feed, for a reader that starts with a copy.
//!
//! As in a [copy](crate::apply::copy), each chunk is read after a write that makes all changes that the reader has
//! received visible. The reader then continues to the chunk's `high`, where the chunk is sent. Until the copy
//! ends, the before and after images of a change are each handled by their key:
//!
//! | The key is | The change is |
//! |---|---|
//! | at or before the cursor | sent |
//! | in the range of the waiting chunk | applied to the chunk |
//! | after that range | omitted, because a later chunk will contain its result |
//!
//! Each row therefore arrives once, and every later change applies to the row that the reader has. When that
//! cannot be guaranteed, the cursor records it ([`Changelog`]). All changes are then sent, and a chunk omits
//! only the rows that changed while it waited.

mod held;
mod order;

use std::sync::Arc;

use hashbrown::HashMap;

use super::position::{Changelog, CopyCursor};
use crate::apply::copy::chunk::KeyCursor;
use crate::capture::binlog::resume::captured_flavour;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{CatalogEntry, TableVersion};
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::transport::delivery::Delivery;
use held::{HeldChunk, ReleasedChunk};
use order::{KeyOrder, SortKey};

/// The result of one read of existing rows.
#[derive(Debug)]
pub struct ExistingChunk {
    /// The rows, or `None` if the read only found that a table is gone or that no table is left.
    pub rows: Option<Delivery>,
    /// The table that was read, even if it had no more rows.
    pub table: Option<TableVersion>,
    /// The key of each row, in the same order.
    pub keys: Vec<KeyCursor>,
    /// Where the next read starts, or `None` if all tables have been read.
    pub next: Option<CopyCursor>,
    /// The read saw no change after this SCN.
    pub high: Scn,
}

/// The progress of one reader's copy.
#[derive(Debug)]
pub(super) struct FeedCopy {
    /// The cursor in the reader's position. It never has the key of a row that a `where` filter hides.
    sent: CopyCursor,
    /// The key after which the next chunk of that table is read. The filter hides all rows between the two.
    read: Option<KeyCursor>,
    held: Option<HeldChunk>,
    /// The order of the table that a chunk was last read from.
    order: Option<KeyOrder>,
    /// There was DDL, so the tables must be listed again.
    tables_changed: bool,
}

/// What the copy has decided about the rows of one frame, by their numbers.
#[derive(Debug, Default)]
pub(super) struct PlacedChanges {
    /// Whether the reader lacks the row before the change, and the row after it.
    pub withheld: HashMap<u32, [bool; 2]>,
    /// Rows between the two cursors. If the reader gets one, its position must move there.
    past_sent: HashMap<u32, (SortKey, KeyCursor)>,
}

impl FeedCopy {
    pub fn new(cursor: CopyCursor) -> FeedCopy {
        FeedCopy { read: cursor.key.clone(), sent: cursor, held: None, order: None, tables_changed: false }
    }

    pub fn cursor(&self) -> &CopyCursor {
        &self.sent
    }

    /// Returns where to read the next chunk, and whether the tables must be listed again. Returns `None`
    /// while a chunk is waiting.
    pub fn wants_chunk(&mut self) -> Option<(CopyCursor, bool)> {
        let cursor = || CopyCursor { key: self.read.clone(), ..self.sent.clone() };
        let cursor = self.held.is_none().then(cursor)?;
        Some((cursor, std::mem::take(&mut self.tables_changed)))
    }

    pub fn hold(&mut self, chunk: ExistingChunk, catalog: &[Arc<CatalogEntry>]) {
        let mut end = None;
        if let Some(table) = &chunk.table {
            if table.name != self.sent.table {
                (self.sent, self.read) = (self.sent.moved_to(CopyCursor::before(table.name.clone())), None);
            }
            let order = KeyOrder::of(table, captured_flavour(catalog));
            // The server's order is checked, because a row on the wrong side of the cursor would lose its changes.
            let keys: Option<Vec<SortKey>> =
                self.read.iter().chain(&chunk.keys).map(|key| order.of_cursor(key)).collect();
            match keys.filter(|keys| keys.is_sorted_by(|one, next| one < next)) {
                Some(mut keys) => {
                    end = keys.pop().filter(|_| chunk.next.as_ref().is_some_and(|next| next.key.is_some()))
                }
                None => self.give_up_table(),
            }
            self.order = Some(order);
        }
        self.held = Some(HeldChunk::new(chunk, end));
    }

    /// Sends all further changes of the current table. Changes that were applied to a waiting chunk are read again.
    fn give_up_table(&mut self) {
        if self.sent.changelog == Changelog::Exact {
            (self.sent.changelog, self.held) = (Changelog::ExactFromNextTable, None);
        }
    }

    /// Drops a waiting chunk from an earlier epoch, because the new epoch may still deliver changes that the
    /// chunk already contains.
    pub fn epoch_is(&mut self, epoch: u32) {
        self.held.take_if(|held| held.chunk.high.epoch < epoch);
    }

    /// After DDL, a waiting chunk may be of another table. `refilled` is the first table that may have got rows without row
    /// events. If the copy has passed it, the copy goes back and repeats rows.
    pub fn altered(&mut self, refilled: Option<&TableName>) {
        (self.held, self.tables_changed) = (None, true);
        let has_begun = self.read.is_some() || self.sent.changelog != Changelog::Exact;
        if let Some(table) =
            refilled.filter(|table| **table < self.sent.table || **table == self.sent.table && has_begun)
        {
            self.sent = CopyCursor { changelog: Changelog::Upserts, ..CopyCursor::before(table.clone()) };
            self.read = None;
        }
    }

    /// Decides which of the changes the reader gets. They are not transformed yet.
    pub fn place(&mut self, changes: &Delivery) -> Result<PlacedChanges, Malformed> {
        let mut placed = PlacedChanges::default();
        let Some(rows) = changes.transaction.rows() else { return Ok(placed) };
        if self.sent.changelog == Changelog::Exact && self.place_in_table(changes, &mut placed).is_none() {
            placed = PlacedChanges::default();
            self.give_up_table();
        }
        if self.sent.changelog != Changelog::Upserts {
            let later =
                rows.rows.iter().filter(|row| changes.tables[usize::from(row.table)].name > self.sent.table);
            placed.withheld.extend(later.map(|row| (row.row, [true; 2])));
        }
        self.held.as_mut().map_or(Ok(()), |held| held.note(changes)).map(|()| placed)
    }

    /// Places the changes of the current table. Returns `None` if the order of their keys is not known.
    fn place_in_table(&mut self, changes: &Delivery, placed: &mut PlacedChanges) -> Option<()> {
        let is_current = |table: &&Arc<TableVersion>| table.name == self.sent.table;
        let mut versions = changes.tables.iter().filter(is_current).peekable();
        if versions.peek().is_none() {
            return Some(());
        }
        let order = self.order.as_ref().filter(|order| versions.all(|table| order.fits(table)))?;
        let bound =
            |key: &Option<KeyCursor>| key.as_ref().map_or(Some(None), |key| order.of_cursor(key).map(Some));
        let (sent, read) = (bound(&self.sent.key)?, bound(&self.read)?);
        for row in &changes.transaction.rows()?.rows {
            let table = &changes.tables[usize::from(row.table)];
            let sides = [row.before, row.after].into_iter().enumerate();
            for (side, image) in sides.filter(|(_, image)| image.len > 0 && table.name == self.sent.table) {
                let (image, is_after) = (changes.transaction.bytes(image), side == 1);
                let key = order.of_row(table, image)?;
                if Some(&key) <= read.as_ref() {
                    if is_after && Some(&key) > sent.as_ref() {
                        placed.past_sent.insert(row.row, (key, order.cursor_at(table, image)?));
                    }
                    continue;
                }
                placed.withheld.entry(row.row).or_default()[side] = true;
                let covers = |held: &&mut HeldChunk| held.end.as_ref().is_none_or(|end| key <= *end);
                let Some(held) = self.held.as_mut().filter(covers) else { continue };
                if !is_after {
                    held.remove(&key);
                } else if !held.keep(key, changes, row) {
                    self.held = None;
                }
            }
        }
        Some(())
    }

    /// Moves the reader's cursor over the rows that the filter no longer hides. `shown` are the transformed changes.
    pub fn sends(&mut self, placed: &PlacedChanges, shown: &Delivery) {
        let rows =
            shown.transaction.rows().into_iter().flat_map(|rows| &rows.rows).filter(|row| row.after.len > 0);
        let last = rows.filter_map(|row| placed.past_sent.get(&row.row)).max_by_key(|(key, _)| key);
        if let Some((_, cursor)) = last {
            self.sent.key = Some(cursor.clone());
        }
    }

    /// Takes the waiting chunk if all frames up to its place are written.
    pub fn take_due(&mut self, read_to: Scn) -> Option<DueChunk> {
        let mut held = self.held.take_if(|held| held.chunk.high <= read_to)?;
        let next = held.chunk.next.take();
        let Some(ReleasedChunk { rows, keys }) = held.release(self.order.as_ref()) else {
            self.give_up_table();
            return None;
        };
        Some(DueChunk { rows, keys, next })
    }

    /// Advances past a chunk of which the reader gets the rows `shown`. Returns `None` if the copy has ended.
    pub fn after(mut self, chunk: DueChunk, shown: &[Arc<Delivery>]) -> Option<FeedCopy> {
        let next = chunk.next?;
        if next.key.is_none() {
            (self.sent, self.read) = (self.sent.moved_to(next), None);
            return Some(self);
        }
        let lasts = shown.iter().filter_map(|rows| rows.transaction.rows()?.rows.last());
        let lasts = lasts.filter_map(|row| chunk.keys.get(row.row as usize - 1));
        let last = lasts.max_by_key(|key| self.order.as_ref().and_then(|order| order.of_cursor(key)));
        (self.sent.key, self.read) = (last.cloned().or(self.sent.key.take()), next.key);
        Some(self)
    }
}

/// A chunk that is due to be sent.
#[derive(Debug)]
pub(super) struct DueChunk {
    pub rows: Vec<Delivery>,
    /// The key of each row, at the row's number minus 1.
    keys: Vec<KeyCursor>,
    next: Option<CopyCursor>,
}
