//! Copies a table without a key. Its rows cannot be read in ranges or matched with changes, so the whole
//! table is *reloaded*:
//!
//! 1. The direction diverts the table's changes from its stream. Other tables keep replicating.
//! 2. The source opens a snapshot at an exact SCN. The changes up to that SCN are dropped, and later ones are
//!    buffered in memory.
//! 3. The target's table is emptied. It gets the rows of the snapshot, and then the buffered changes.
//! 4. When the last buffered change is scheduled, the table's changes stay in the stream again.
//! 5. Once the watermark has passed that point, a mark stores it, so that recovery never replays those
//!    changes.
//!
//! Only then may the job be stored as filled. No other progress is stored, so an interrupted reload starts
//! again from step 1.

use std::collections::VecDeque;
use std::sync::Arc;

use super::chunk::ChunkSize;
use super::window::may_alter;
use crate::common::catalog::{TableVersion, UNLISTED};
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Ddl, RowKind, RowStamp, Rows, Span, TableUse};
use crate::transport::delivery::{ChunkTask, Delivery};

/// The limit on the bytes of changes that are buffered for one table.
pub const BUFFERED_BYTES_MAX: usize = 256 << 20;

/// Some rows of the snapshot, as a transaction at the snapshot's SCN.
#[derive(Debug)]
pub struct SnapshotPart {
    pub rows: Delivery,
    pub is_last: bool,
}

/// What the direction is to schedule as a chunk.
#[derive(Debug)]
pub enum ReloadWrite {
    /// Rows that have not been transformed yet.
    Rows(Arc<Delivery>),
    Task(ChunkTask),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReloadEnd {
    Complete,
    /// The table was altered, or the source is another server now.
    Void,
    /// More than [`BUFFERED_BYTES_MAX`] of changes had to be buffered.
    TooManyChanges,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReloadPhase {
    Emptying,
    Writing,
    /// The changes after this SCN stay in the stream.
    Rejoined(Scn),
    Marking,
    Ended(ReloadEnd),
}

/// The reload of one table, within one incarnation of a direction. It has at most one write in flight.
#[derive(Debug)]
pub struct Reload {
    /// The table's name at the source.
    table: TableName,
    /// The table's name at the target.
    into: TableName,
    size: ChunkSize,
    phase: ReloadPhase,
    is_writing: bool,
    /// The snapshot's SCN, or `None` until its first part arrives.
    snapshot: Option<Scn>,
    part: Option<Delivery>,
    has_last_part: bool,
    /// The transactions that changed the table before the snapshot's SCN was known.
    early: Vec<Arc<Delivery>>,
    buffered: VecDeque<BufferedChanges>,
    /// The total size of `early` and `buffered`.
    buffered_bytes: usize,
}

impl Reload {
    /// Call this before requesting the snapshot. Buffered changes are written in chunks of `size`.
    pub fn new(table: TableName, into: TableName, size: ChunkSize) -> Reload {
        Reload {
            table,
            into,
            size,
            phase: ReloadPhase::Emptying,
            is_writing: false,
            snapshot: None,
            part: None,
            has_last_part: false,
            early: Vec::new(),
            buffered: VecDeque::new(),
            buffered_bytes: 0,
        }
    }

    /// The table's name at the source.
    pub fn table(&self) -> &TableName {
        &self.table
    }

    /// Returns how the reload ended, or `None` while it is running.
    pub fn end(&self) -> Option<ReloadEnd> {
        if let ReloadPhase::Ended(end) = self.phase { Some(end) } else { None }
    }

    fn diverts(&self) -> bool {
        matches!(self.phase, ReloadPhase::Emptying | ReloadPhase::Writing)
    }

    /// Takes a transaction from the stream, before any transform, and returns it without the table's changes.
    pub fn divert(&mut self, delivery: Arc<Delivery>) -> Arc<Delivery> {
        if let Body::Ddl(ddl) = &delivery.transaction.header.body {
            self.altered(ddl);
        }
        let Some(rows) = delivery.transaction.rows().filter(|_| self.diverts()) else { return delivery };
        if !rows.tables.iter().any(|used| used.name == self.table) {
            return delivery;
        }
        if delivery.tables.iter().any(|table| table.name == self.table && !table.is_keyless()) {
            self.phase = ReloadPhase::Ended(ReloadEnd::Void);
            return delivery;
        }
        let others = delivery.keeping(|row| rows.tables[usize::from(row.table)].name != self.table);
        self.keep(&delivery);
        if self.buffered_bytes > BUFFERED_BYTES_MAX {
            self.phase = ReloadPhase::Ended(ReloadEnd::TooManyChanges);
        }
        Arc::new(others)
    }

    fn keep(&mut self, delivery: &Arc<Delivery>) {
        let (transaction, Some(snapshot)) = (&delivery.transaction, self.snapshot) else {
            self.buffered_bytes += delivery.transaction.raw.len();
            return self.early.push(delivery.clone());
        };
        let Some(rows) = transaction.rows().filter(|_| transaction.header.scn.transaction() > snapshot)
        else {
            return;
        };
        for row in rows.rows.iter().filter(|row| rows.tables[usize::from(row.table)].name == self.table) {
            let at = usize::from(row.table);
            if !self
                .buffered
                .back()
                .is_some_and(|last| last.has_room(&delivery.tables[at], &delivery.format, self.size))
            {
                self.buffered.push_back(BufferedChanges::new(
                    delivery,
                    &delivery.tables[at],
                    rows.tables[at].table_map,
                ));
            }
            self.buffered.back_mut().expect("one has room").push(delivery, row);
            self.buffered_bytes += bytes_of(row);
        }
    }

    /// A statement is about to run at the target.
    pub fn altered(&mut self, ddl: &Ddl) {
        if self.diverts() && may_alter(ddl, &self.table) {
            self.phase = ReloadPhase::Ended(ReloadEnd::Void);
        }
    }

    /// Returns whether the reload is ready for the next part of the snapshot.
    pub fn wants_part(&self) -> bool {
        self.part.is_none() && !self.has_last_part
    }

    pub fn arrived(&mut self, SnapshotPart { rows, is_last }: SnapshotPart) {
        if self.snapshot.replace(rows.transaction.header.scn).is_none() {
            self.buffered_bytes = 0;
            std::mem::take(&mut self.early).iter().for_each(|delivery| self.keep(delivery));
        }
        let has_rows = rows.transaction.rows().is_some_and(|rows| !rows.rows.is_empty());
        (self.part, self.has_last_part) = (has_rows.then_some(rows), is_last);
    }

    /// What to schedule now, between two transactions. `pushed_to` is the last one that the scheduler has.
    pub fn next_write(&mut self, pushed_to: Scn, watermark: Scn) -> Option<ReloadWrite> {
        // The target's rows stay until it is sure that the source can be read.
        let snapshot = self.snapshot.filter(|_| !self.is_writing)?;
        // A promoted server may send changes again that the snapshot has, or lack some.
        if self.diverts() && pushed_to.epoch > snapshot.epoch {
            self.phase = ReloadPhase::Ended(ReloadEnd::Void);
        }
        let write = match self.phase {
            ReloadPhase::Emptying => Some(ReloadWrite::Task(ChunkTask::DeleteSome(self.into.clone()))),
            ReloadPhase::Writing => {
                self.next_rows(pushed_to, snapshot).map(|rows| ReloadWrite::Rows(Arc::new(rows)))
            }
            _ => None,
        };
        let write = write.or_else(|| self.next_mark(watermark));
        self.is_writing = write.is_some();
        write
    }

    fn next_rows(&mut self, pushed_to: Scn, snapshot: Scn) -> Option<Delivery> {
        // Inserts do not depend on the snapshot's rows, so an append-only table's changes need not pile up.
        let may_go_first = self.buffered.len() > 1 && self.buffered[0].only_inserts();
        if !may_go_first && (self.part.is_some() || !self.has_last_part) {
            return self.part.take();
        }
        let changes = self.buffered.pop_front();
        self.buffered_bytes -=
            changes.iter().flat_map(|changes| &changes.rows.rows).map(bytes_of).sum::<usize>();
        if self.buffered.is_empty() && pushed_to >= snapshot {
            self.phase = ReloadPhase::Rejoined(pushed_to);
        }
        changes.map(|changes| changes.into_chunk(snapshot))
    }

    fn next_mark(&mut self, watermark: Scn) -> Option<ReloadWrite> {
        matches!(self.phase, ReloadPhase::Rejoined(at) if watermark >= at).then(|| {
            self.phase = ReloadPhase::Marking;
            ReloadWrite::Task(ChunkTask::Mark)
        })
    }

    /// Records that the last write has committed and affected `rows` rows.
    pub fn written(&mut self, rows: u64) {
        self.is_writing = false;
        match self.phase {
            ReloadPhase::Emptying if rows == 0 => self.phase = ReloadPhase::Writing,
            ReloadPhase::Marking => self.phase = ReloadPhase::Ended(ReloadEnd::Complete),
            _ => {}
        }
    }
}

/// Returns the memory that a buffered change uses.
fn bytes_of(row: &RowStamp) -> usize {
    size_of::<RowStamp>() + row.before.len as usize + row.after.len as usize
}

/// Changes of one version of the table, in their order, which will be one chunk.
#[derive(Debug)]
struct BufferedChanges {
    table: Arc<TableVersion>,
    format: Arc<[u8]>,
    /// The commit time of the first change.
    commit_time: Micros,
    rows: Rows,
    /// The table map event, and then the images.
    raw: Vec<u8>,
}

impl BufferedChanges {
    fn new(delivery: &Delivery, table: &Arc<TableVersion>, table_map: Span) -> BufferedChanges {
        let mut raw = Vec::new();
        let table_map = append(&mut raw, delivery.transaction.bytes(table_map));
        let tables = [TableUse { name: table.name.clone(), version: UNLISTED, table_map }].into();
        BufferedChanges {
            table: table.clone(),
            format: delivery.format.clone(),
            commit_time: delivery.transaction.header.commit_time,
            rows: Rows { tables, ..Rows::default() },
            raw,
        }
    }

    fn has_room(&self, table: &Arc<TableVersion>, format: &Arc<[u8]>, size: ChunkSize) -> bool {
        (self.rows.rows.len() as u64) < size.rows
            && (self.raw.len() as u64) < size.bytes
            && self.table == *table
            && self.format == *format
    }

    fn push(&mut self, delivery: &Delivery, row: &RowStamp) {
        let [before, after] =
            [row.before, row.after].map(|image| append(&mut self.raw, delivery.transaction.bytes(image)));
        let number = self.rows.rows.len() as u32 + 1;
        self.rows.rows.push(RowStamp { row: number, table: 0, before, after, ..row.clone() });
    }

    fn only_inserts(&self) -> bool {
        self.rows.rows.iter().all(|row| row.kind == RowKind::Insert)
    }

    fn into_chunk(self, scn: Scn) -> Delivery {
        Delivery::unlogged(
            (scn, self.commit_time),
            self.rows,
            self.raw.into(),
            [self.table].into(),
            self.format,
        )
    }
}

fn append(raw: &mut Vec<u8>, bytes: &[u8]) -> Span {
    let span =
        if bytes.is_empty() { Span::NONE } else { Span { at: raw.len() as u32, len: bytes.len() as u32 } };
    raw.extend_from_slice(bytes);
    span
}
