//! A captured transaction in memory. Capture creates it, and all later stages only read it. It consists of
//! raw binlog events, and of one *stamp* for each row change, which holds the row's key hash and version.
//!
//! The raw events are in *canonical form*: they are decompressed, they have no checksum, and `event_size` in
//! the 19-byte header is adjusted to match. Each stamp has the offsets of its row images, so no later stage
//! has to parse the events again.

pub mod note;
pub mod packed;

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize};
use smallvec::SmallVec;
use thin_vec::ThinVec;

use crate::common::catalog::CatalogId;
use crate::common::gtid::Gtid;
use crate::common::key_hash::{KeyHash, compensated, upon_compensation};
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName, may_be_chosen};
use crate::common::time::Micros;
use crate::common::version::Version;
use note::{NoteStamp, RowNote};

/// A transaction, or one part of a large one, with its stamps and its raw rows.
#[derive(Debug, Clone, PartialEq)]
pub struct Transaction {
    pub header: TransactionHeader,
    /// Canonical table map and rows events. If there is a query event, it comes first: that of a DDL
    /// statement, or of the statement that created the rows' table. Events that marks
    /// [carry](crate::capture::stamp::carried) come last.
    pub raw: Bytes,
}

/// The part of a frame that is serialized with rkyv.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct TransactionHeader {
    /// `row` is 0, except in the second and later parts of a large transaction. There it is the number of the
    /// last row before the part, so that the SCNs of parts increase too.
    pub scn: Scn,
    /// The id of the server that wrote the binlog.
    pub server_id: u32,
    pub gtid: Option<Gtid>,
    /// The commit time in the binlog. On MariaDB it is the start of the statement, in whole seconds.
    pub commit_time: Micros,
    /// Catalog id of the format description event that `raw` was written under.
    pub format: CatalogId,
    pub body: Body,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub enum Body {
    /// Row changes.
    Rows(Rows),
    /// A DDL statement, or another statement without row events.
    Ddl(Ddl),
    /// The instance's own heartbeat, written by its node at this time of that node's clock.
    Heartbeat { written: Micros },
}

/// Most transactions change one table, which is stored inline without an allocation.
pub type TableUses = SmallVec<[TableUse; 1]>;
/// A single row is likewise stored inline.
pub type RowStamps = SmallVec<[RowStamp; 1]>;

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
pub struct Rows {
    pub tables: TableUses,
    /// In binlog order.
    #[rkyv(with = packed::PackedRows)]
    pub rows: RowStamps,
    /// The unique-key values that the rows acquired or released, sorted by row.
    pub unique: ThinVec<UniqueStamp>,
    /// The parent keys to which the rows refer by foreign keys, sorted by row.
    pub parents: ThinVec<ParentStamp>,
    /// Keys that got a version without a row event, because a mark named them but the row was already equal
    /// or absent at this instance. They are needed to rebuild the ledger. The list also has the keys of rows
    /// that Weft wrote on its own, which distinguishes those from an application's writes. Only the latter
    /// keys matter to other sites.
    pub silent: ThinVec<SilentKey>,
    /// `None` if the transaction is not split into parts.
    pub part: Option<Part>,
    /// Sorted by row. A [frame](crate::capture::buffer::frame) stores the notes outside its rkyv archive, and only if
    /// there are any.
    #[rkyv(with = rkyv::with::Skip)]
    pub notes: ThinVec<NoteStamp>,
}

/// A key that got a version without a row event.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SilentKey {
    pub key: KeyHash,
    pub version: Version,
}

/// Which part of a large transaction this is. All parts share the transaction's epoch, log index
/// and log position.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// Counted from 0.
    pub index: u32,
    pub last: bool,
}

/// A table that the transaction touches.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct TableUse {
    pub name: TableName,
    pub version: CatalogId,
    /// Where in `raw` the table map event starts, and its length in bytes.
    pub table_map: Span,
}

/// A range of bytes in `raw`.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Span {
    pub at: u32,
    pub len: u32,
}

impl Span {
    /// No bytes.
    pub const NONE: Span = Span { at: 0, len: 0 };

    pub const fn range(self) -> std::ops::Range<usize> {
        self.at as usize..self.at as usize + self.len as usize
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowKind {
    Insert,
    Update,
    Delete,
    /// The row lost a unique value to a newer row, and must be deleted at all sites, including its origin.
    Evict,
}

/// The key, version and image offsets of one row change. Capture sets them once.
#[derive(Debug, Clone, PartialEq)]
pub struct RowStamp {
    /// The number of the row in the whole source transaction, counted from 1. It stays the same when a filter
    /// removes other rows.
    pub row: u32,
    /// Index into [`Rows::tables`].
    pub table: u16,
    pub kind: RowKind,
    /// Key of the row after the change; for deletes and evictions, before it.
    pub key: KeyHash,
    /// Set if an update changed the primary key. It is boxed, because that is rare and rows are many.
    pub moved: Option<Box<Moved>>,
    pub version: Version,
    /// The version of `key` that this change overwrote, if one was known.
    pub base: Option<Version>,
    /// Row image before (update, delete, evict) in `raw`; empty for inserts.
    pub before: Span,
    /// Row image after (insert, update) in `raw`; empty for deletes and evictions.
    pub after: Span,
}

/// The old key of an update that changed the primary key.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Moved {
    /// The row's key before the change.
    pub key: KeyHash,
    /// The version of the old key that the change overwrote, if one was known.
    pub base: Option<Version>,
}

/// A unique-key value that a row holds before or after a change.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct UniqueStamp {
    /// Index into [`Rows::rows`].
    pub row: u32,
    /// A hash of the table, the key's name and its values. A value that contains NULL gets no stamp.
    pub hash: KeyHash,
    /// Whether the row has the value after the change. Otherwise it had the value only before.
    pub after: bool,
    /// Whether the row acquires or releases the value in this change.
    pub changed: bool,
}

/// The key of a parent row. A change of a child stays in order with the changes that create or remove its
/// parent.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParentStamp {
    /// Index into [`Rows::rows`].
    pub row: u32,
    /// The row key or unique value of the parent, hashed as the parent's own rows are.
    pub hash: KeyHash,
    pub side: ParentSide,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParentSide {
    /// The row starts or stops referring to the parent.
    Child,
    /// The row is the parent, and acquires or releases this key. Its own hashes differ, because a transform
    /// renamed its table.
    Parent,
}

/// A DDL statement, or another statement without row events.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct Ddl {
    pub kind: DdlKind,
    /// Default schema of the session.
    pub schema: String,
    pub statement: String,
    /// The tables that the statement names, as far as they were recognised.
    pub tables: Vec<TableName>,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
#[rkyv(derive(Debug))]
pub enum DdlKind {
    /// Removes or replaces rows or the table itself: TRUNCATE, DROP, RENAME, EXCHANGE PARTITION.
    Destructive,
    Other,
}

/// Whether the statement names a selected table, or a schema that could contain one. A destructive statement
/// whose tables are unknown also counts.
pub fn names_chosen_table(ddl: &Ddl, tables: &TableFilter) -> bool {
    let is_about_any = ddl.kind == DdlKind::Destructive && ddl.tables.is_empty();
    is_about_any || ddl.tables.iter().any(|name| may_be_chosen(tables, name))
}

impl Transaction {
    /// Rows of the transaction; none for statements and heartbeats.
    pub fn rows(&self) -> Option<&Rows> {
        match &self.header.body {
            Body::Rows(rows) => Some(rows),
            Body::Ddl(_) | Body::Heartbeat { .. } => None,
        }
    }

    /// The SCN up to which the history is complete after this frame, or `None` if more parts of the
    /// transaction follow.
    pub fn completes(&self) -> Option<Scn> {
        match self.rows().and_then(|rows| rows.part) {
            Some(part) if !part.last => None,
            _ => Some(self.header.scn.transaction()),
        }
    }

    /// The bytes of a span of `raw`.
    pub fn bytes(&self, span: Span) -> &[u8] {
        &self.raw[span.range()]
    }
}

impl Rows {
    pub fn note(&self, row: &RowStamp) -> Option<RowNote> {
        self.notes.binary_search_by_key(&row.row, |stamp| stamp.row).ok().map(|at| self.notes[at].note)
    }

    /// Whether an application made the change. That is false for corrections and requests.
    pub fn is_of_application(&self, row: &RowStamp) -> bool {
        matches!(self.note(row), None | Some(RowNote::Checked | RowNote::Rekeyed { .. }))
    }

    /// Returns a function that tests whether a row is also among the silent keys.
    pub fn also_silent(&self) -> impl Fn(&RowStamp) -> bool {
        let silent = LazyCell::new(|| self.silent.iter().collect::<HashSet<&SilentKey>>());
        move |row| silent.contains(&row.as_silent())
    }

    /// Returns a function that finds the change for which a row is a [compensating
    /// write](crate::apply::applier::compensation_versions), if the frame records one.
    pub fn compensated(&self) -> impl Fn(&RowStamp) -> Option<SilentKey> {
        let silent = self.silent_by_key();
        move |row| {
            row.base
                .filter(|base| base.origin != row.version.origin && row.version.time <= base.time.plus(1))?;
            silent(compensated(row.key, row.version.origin))
        }
    }

    /// Returns a function for rows whose first local change overwrites a compensating write. It finds the
    /// application change that this write represents.
    pub fn upon(&self) -> impl Fn(KeyHash) -> Option<SilentKey> {
        let silent = self.silent_by_key();
        move |row| if self.silent.is_empty() { None } else { silent(upon_compensation(row)) }
    }

    fn silent_by_key(&self) -> impl Fn(KeyHash) -> Option<SilentKey> {
        let silent =
            LazyCell::new(|| self.silent.iter().map(|one| (one.key, *one)).collect::<HashMap<_, _>>());
        move |key| silent.get(&key).copied()
    }

    /// Returns the wanted rows with their unique stamps, tables and silent keys. Indexes are renumbered, but
    /// spans are unchanged.
    #[must_use]
    pub fn keeping(&self, wanted: impl Fn(&RowStamp) -> bool) -> Rows {
        let mut kept = Rows { part: self.part, ..Rows::default() };
        let mut new_table: Vec<Option<u16>> = vec![None; self.tables.len()];
        let mut unique = self.unique.iter().peekable();
        let mut parents = self.parents.iter().peekable();
        let (is_silent, compensated, upon) = (self.also_silent(), self.compensated(), self.upon());
        for (old_row, row) in self.rows.iter().enumerate() {
            let wanted = wanted(row);
            let new_row = kept.rows.len() as u32;
            while let Some(stamp) = unique.next_if(|stamp| stamp.row as usize <= old_row) {
                if wanted && stamp.row as usize == old_row {
                    kept.unique.push(UniqueStamp { row: new_row, ..*stamp });
                }
            }
            while let Some(stamp) = parents.next_if(|stamp| stamp.row as usize <= old_row) {
                if wanted && stamp.row as usize == old_row {
                    kept.parents.push(ParentStamp { row: new_row, ..*stamp });
                }
            }
            if wanted {
                let table = *new_table[usize::from(row.table)].get_or_insert_with(|| {
                    kept.tables.push(self.tables[usize::from(row.table)].clone());
                    (kept.tables.len() - 1) as u16
                });
                kept.rows.push(RowStamp { table, ..row.clone() });
                kept.silent.extend(is_silent(row).then(|| row.as_silent()));
                kept.silent.extend(compensated(row));
                kept.notes.extend(self.note(row).map(|note| NoteStamp { row: row.row, note }));
                kept.silent.extend(row.keys().filter_map(&upon));
            }
        }
        kept
    }
}

impl RowStamp {
    /// SCN of this row, given any SCN of its transaction.
    pub const fn scn(&self, transaction: Scn) -> Scn {
        transaction.with_row(self.row)
    }

    /// The row's key and version, for [`Rows::silent`].
    pub const fn as_silent(&self) -> SilentKey {
        SilentKey { key: self.key, version: self.version }
    }

    /// The row's key, followed by its old key if the primary key changed.
    pub fn keys(&self) -> impl Iterator<Item = KeyHash> {
        std::iter::once(self.key).chain(self.old_key())
    }

    /// Whether the row is captured only for feeds, because no channel has its table or because a copy wrote
    /// it. Such a row has neither a key nor a version. It enters no ledger, and is sent to no other site.
    pub fn is_for_feeds_only(&self) -> bool {
        self.key == KeyHash::NONE && self.version.is_copied()
    }

    /// Whether the change overwrites an earlier change of the same transaction.
    pub fn overwrites_own_change(&self) -> bool {
        let bases = [self.base, self.moved.as_ref().and_then(|moved| moved.base)];
        bases.contains(&Some(self.version))
    }

    /// Whether the change creates or removes the row of a key. Its unique values then change their owner.
    pub fn creates_or_removes_row(&self) -> bool {
        self.kind != RowKind::Update || self.moved.is_some()
    }

    /// The key before the change, if an update changed the primary key.
    pub fn old_key(&self) -> Option<KeyHash> {
        self.moved.as_ref().map(|moved| moved.key)
    }
}
