//! The steps with which the applier carries out a foreign key cascade at the target, and the compact storage
//! for the rows that they lock and write.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::key::CascadeKey;
use crate::common::catalog::TableVersion;
use crate::common::flavour::Flavour;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;

#[derive(Debug, Clone)]
pub enum CascadeStep {
    /// Lock the children of some rows, and return them as they are and as they will be.
    Lock(ChildQuery),
    /// Write rows that `Lock` has returned, without triggers and automatic values where that is possible.
    Write(ChildWrite),
    /// Store an orphan record for each of these rows that is there and lacks its parent by this key. The rows are found by
    /// their primary keys, and the parents are read under a shared lock.
    ///
    /// Unless the target merges, a [logged](CascadeRows::is_logged) row may be passed over if its image refers to a parent
    /// that is there.
    NoteOrphans { key: Arc<CascadeKey>, rows: Arc<CascadeRows> },
    /// Put these locked rows into the conflict log as [`ParentDeleted`](crate::transport::filter::verdict::Verdict::ParentDeleted).
    RecordLost(ChildWrite),
    /// Ask the mass-delete guard. This step is not for the session.
    Admit(CascadeLoss),
}

/// What becomes of the rows that a query finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChildChange {
    Delete,
    /// All columns of the foreign key become NULL.
    SetNull,
    /// The columns of the foreign key take the new values of those columns of the parent that have changed.
    Follow,
    /// The query finds the rows that refer to the parent's new values instead, and they are deleted. These are orphans that
    /// an unfinished copy has left in the way of `Follow`.
    MakeRoom,
    /// The rows stay as they are. They are returned whole and all at once, [with their table map](CascadeRows::with_map).
    Keep,
}

#[derive(Debug, Clone)]
pub struct ChildQuery {
    pub key: Arc<CascadeKey>,
    pub change: ChildChange,
    pub parents: Arc<CascadeRows>,
    /// Indexes into `parents`. No two of these rows have the same children.
    pub among: Vec<usize>,
    /// The columns of the child that other keys refer to. The images must have these and the primary key.
    pub referenced: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct ChildWrite {
    /// The key by which the rows were found.
    pub key: Arc<CascadeKey>,
    pub rows: Arc<CascadeRows>,
    /// Indexes into `rows`, end exclusive.
    pub range: Range<usize>,
}

impl ChildWrite {
    pub fn rows(&self) -> impl Iterator<Item = CascadeRow<'_>> {
        self.range.clone().map(|index| self.rows.get(index))
    }
}

/// A table that loses rows to a cascade. Tables have their names at the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CascadeLoss {
    pub table: TableName,
    /// How many more rows the open transaction deletes from it than it inserts.
    pub rows: u64,
    /// The table of the removal.
    pub parent: TableName,
    /// The transaction of the removal, and its commit time.
    pub scn: Scn,
    pub time: Micros,
}

/// For the child tables of cascading keys, how many more rows a batch deletes than it inserts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetDeletes {
    pub tables: BTreeMap<TableName, i64>,
    /// When the source committed the last transaction of the batch.
    pub time: Micros,
}

/// Rows of one table that are all deleted or all updated, packed closely because they may be millions.
#[derive(Debug)]
pub struct CascadeRows {
    /// The columns that the images have. For children, these are only some of the table's.
    pub table: Arc<TableVersion>,
    /// When the first removal was committed at the source.
    pub time: Micros,
    /// The images are from the source's binlog, and were not read at the target.
    pub is_logged: bool,
    /// The table map event that describes the images, if they are whole, and whose format it has.
    pub map: Option<(Vec<u8>, Flavour)>,
    bytes_max: usize,
    images: Vec<u8>,
    rows: Vec<PackedChange>,
}

/// Where the images of a row end. They begin where those of the row before it end.
#[derive(Debug, Clone, Copy)]
struct PackedChange {
    before_end: u32,
    after_end: u32,
    cause: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CascadeRow<'a> {
    pub before: &'a [u8],
    /// `None` if the row is deleted.
    pub after: Option<&'a [u8]>,
    /// The number of the removal that led to this change. A child has that of its parent.
    pub cause: u32,
}

impl CascadeRows {
    /// The memory that one level of a cascade may take: about three million deletes by an integer key. A table with more
    /// children is read again for the rest. That is slow, because the server must pass over the rows that are deleted and not
    /// yet purged, which costs it as much as deleting them did.
    pub const BYTES_MAX: usize = 64 << 20;

    /// Removals as the source has logged them.
    pub fn logged(table: Arc<TableVersion>, time: Micros) -> CascadeRows {
        let (images, rows) = (Vec::new(), Vec::new());
        CascadeRows {
            table,
            time,
            is_logged: true,
            map: None,
            bytes_max: CascadeRows::BYTES_MAX,
            images,
            rows,
        }
    }

    /// Children of these rows. They are [full](CascadeRows::is_full) at `bytes_max`.
    pub fn children(&self, table: Arc<TableVersion>, bytes_max: usize) -> CascadeRows {
        CascadeRows { is_logged: false, bytes_max, ..CascadeRows::logged(table, self.time) }
    }

    #[must_use]
    pub fn with_map(self, map: Vec<u8>, flavour: Flavour) -> CascadeRows {
        CascadeRows { map: Some((map, flavour)), ..self }
    }

    /// Those of the rows whose index is `wanted`. The result is never full.
    pub fn keeping(&self, mut wanted: impl FnMut(usize) -> bool) -> CascadeRows {
        let mut kept =
            CascadeRows { map: self.map.clone(), ..self.children(Arc::clone(&self.table), usize::MAX) };
        (0..self.len()).filter(|index| wanted(*index)).for_each(|index| kept.push(self.get(index)));
        kept
    }

    /// Adds a row, which the caller may do only while these are not full.
    pub fn push(&mut self, row: CascadeRow<'_>) {
        self.images.extend_from_slice(row.before);
        let before_end = self.images.len() as u32;
        self.images.extend_from_slice(row.after.unwrap_or_default());
        self.rows.push(PackedChange { before_end, after_end: self.images.len() as u32, cause: row.cause });
    }

    /// Whether there is no room for more. A query that returns full rows is repeated once they are written.
    pub fn is_full(&self) -> bool {
        self.images.len() + size_of_val(self.rows.as_slice()) >= self.bytes_max
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub fn get(&self, index: usize) -> CascadeRow<'_> {
        let start = index.checked_sub(1).map_or(0, |before| self.rows[before].after_end) as usize;
        let PackedChange { before_end, after_end, cause } = self.rows[index];
        let (before, after) = self.images[start..after_end as usize].split_at(before_end as usize - start);
        CascadeRow { before, after: (!after.is_empty()).then_some(after), cause }
    }
}
