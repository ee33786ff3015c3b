//! A captured transaction: what the replicator stamps once and every later stage only reads.
//!
//! The raw bytes hold binlog events in *canonical form*: the 19-byte header with `event_size` of the
//! event as it stands (no checksum behind it), then the body; compressed rows are unpacked. Row
//! images are found by the offsets in the stamps, so nobody downstream walks the events again.

pub mod note;
pub mod packed;

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize};
use smallvec::SmallVec;
use thin_vec::ThinVec;

use crate::catalog::CatalogId;
use crate::gtid::Gtid;
use crate::key_hash::{KeyHash, answered, upon_answer};
use crate::scn::Scn;
use crate::tables::{TableFilter, TableName, may_be_chosen};
use crate::time::Micros;
use crate::version::Version;
use note::{NoteStamp, RowNote};

/// A transaction, or one part of a large one, with its stamps and its raw rows.
#[derive(Debug, Clone, PartialEq)]
pub struct Transaction {
    pub header: TransactionHeader,
    /// Canonical table map and rows events. A query event stands first where there is one: that of a statement, or
    /// that which made the rows' table. Those that marks [carry](crate::stamp::carried) stand last.
    pub raw: Bytes,
}

/// What is archived at the head of a frame.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct TransactionHeader {
    /// `row` is 0, but in the second and later parts of a large transaction, where it is the number
    /// of the last row before the part: parts rise too.
    pub scn: Scn,
    /// The server that wrote the binlog; rides along with the SCN.
    pub server_id: u32,
    pub gtid: Option<Gtid>,
    /// From the binlog; the start of the statement on MariaDB, in whole seconds.
    pub commit_time: Micros,
    /// Catalog id of the format description event that `raw` was written under.
    pub format: CatalogId,
    pub body: Body,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub enum Body {
    /// Row changes.
    Rows(Rows),
    /// A statement that is not row changes.
    Ddl(Ddl),
    /// The instance's own heartbeat, written by its node at this time of that node's clock.
    Heartbeat { written: Micros },
}

/// Most transactions change one table, which then lies with the rest and needs no memory of its own.
pub type TableUses = SmallVec<[TableUse; 1]>;
/// Likewise of one row.
pub type RowStamps = SmallVec<[RowStamp; 1]>;

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
pub struct Rows {
    pub tables: TableUses,
    /// In binlog order.
    #[rkyv(with = packed::PackedRows)]
    pub rows: RowStamps,
    /// Unique-key values that rows took or gave up; sorted by row.
    pub unique: ThinVec<UniqueStamp>,
    /// What foreign keys tie the rows to; sorted by row.
    pub parents: ThinVec<ParentStamp>,
    /// Keys that got a version without a row event: named in the mark, but equal or absent at this
    /// instance. They belong to the ledger's history. So do those of rows that Weft wrote on its own account, which are told
    /// from an application's by that; only these matter to other sites.
    pub silent: ThinVec<SilentKey>,
    /// None: the transaction is whole.
    pub part: Option<Part>,
    /// Sorted by row. A [frame](crate::buffer::frame) has them outside its archive, and only if there are any.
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

/// A stretch of `raw`, in bytes.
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
    /// A row that lost a unique key to a newer one and is to be deleted everywhere, here too.
    Evict,
}

/// One row change. Stamped once by the replicator.
#[derive(Debug, Clone, PartialEq)]
pub struct RowStamp {
    /// Number of the row in the whole source transaction, counted from 1; stays the same when a
    /// filter takes other rows out.
    pub row: u32,
    /// Index into [`Rows::tables`].
    pub table: u16,
    pub kind: RowKind,
    /// Key of the row after the change; for deletes and evictions, before it.
    pub key: KeyHash,
    /// Where an update moved the row from. Apart, as that is rare and rows are many.
    pub moved: Option<Box<Moved>>,
    pub version: Version,
    /// The version of `key` that this change overwrote; None: none was known.
    pub base: Option<Version>,
    /// Row image before (update, delete, evict) in `raw`; empty for inserts.
    pub before: Span,
    /// Row image after (insert, update) in `raw`; empty for deletes and evictions.
    pub after: Span,
}

/// Where an update moved a row from.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Moved {
    /// The row's key before the change.
    pub key: KeyHash,
    /// The version of that key that the change overwrote; None: none was known.
    pub base: Option<Version>,
}

/// A unique-key value that a row took or gave up.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct UniqueStamp {
    /// Index into [`Rows::rows`].
    pub row: u32,
    /// Hash over the table, the key's name and its values. Values with a NULL have none.
    pub hash: KeyHash,
    /// The row has the value after the change (else only before).
    pub after: bool,
    /// The value is on one side of the change only: the row takes or gives it up.
    pub changed: bool,
}

/// A key of a parent: a child of it stays in order with the changes that make the parent come or go.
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
    /// The row begins or ceases to refer to the parent.
    Child,
    /// The row is the parent, takes or gives up this key, and has other hashes: a transform renamed its
    /// table.
    Parent,
}

/// A statement that is not row changes.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct Ddl {
    pub kind: DdlKind,
    /// Default schema of the session.
    pub schema: String,
    pub statement: String,
    /// The tables it names, as far as they were recognised.
    pub tables: Vec<TableName>,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
#[rkyv(derive(Debug))]
pub enum DdlKind {
    /// Removes or replaces rows or the table itself: TRUNCATE, DROP, RENAME, EXCHANGE PARTITION.
    Destructive,
    Other,
}

/// Whether a statement names a table that is chosen, or a schema that could have one; or it takes rows away and may be
/// about any table.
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

    /// The SCN up to which this frame completes the history: None inside a large transaction.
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

    /// Whether the row stands for something that an application did. Corrections and requests do not.
    pub fn is_of_application(&self, row: &RowStamp) -> bool {
        matches!(self.note(row), None | Some(RowNote::Checked | RowNote::Rekeyed { .. }))
    }

    /// Tells whether a row stands among the silent keys too.
    pub fn also_silent(&self) -> impl Fn(&RowStamp) -> bool {
        let silent = LazyCell::new(|| self.silent.iter().collect::<HashSet<&SilentKey>>());
        move |row| silent.contains(&row.as_silent())
    }

    /// Tells which change of a row the frame knows its origin to have [answered](crate::sink::answers).
    pub fn answered(&self) -> impl Fn(&RowStamp) -> Option<SilentKey> {
        let silent = self.silent_by_key();
        move |row| {
            row.base
                .filter(|base| base.origin != row.version.origin && row.version.time <= base.time.plus(1))?;
            silent(answered(row.key, row.version.origin))
        }
    }

    /// Tells which application's change the instance's own first change of a row is made upon, where its base is an answer.
    pub fn upon(&self) -> impl Fn(KeyHash) -> Option<SilentKey> {
        let silent = self.silent_by_key();
        move |row| if self.silent.is_empty() { None } else { silent(upon_answer(row)) }
    }

    fn silent_by_key(&self) -> impl Fn(KeyHash) -> Option<SilentKey> {
        let silent =
            LazyCell::new(|| self.silent.iter().map(|one| (one.key, *one)).collect::<HashMap<_, _>>());
        move |key| silent.get(&key).copied()
    }

    /// The wanted rows with their unique stamps, tables and own silent keys, renumbered; spans still as they were.
    #[must_use]
    pub fn keeping(&self, wanted: impl Fn(&RowStamp) -> bool) -> Rows {
        let mut kept = Rows { part: self.part, ..Rows::default() };
        let mut new_table: Vec<Option<u16>> = vec![None; self.tables.len()];
        let mut unique = self.unique.iter().peekable();
        let mut parents = self.parents.iter().peekable();
        let (is_silent, answered, upon) = (self.also_silent(), self.answered(), self.upon());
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
                kept.silent.extend(answered(row));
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

    /// Its key and version, for [`Rows::silent`].
    pub const fn as_silent(&self) -> SilentKey {
        SilentKey { key: self.key, version: self.version }
    }

    /// The keys that the change touches: its own and, where it moved, the old one.
    pub fn keys(&self) -> impl Iterator<Item = KeyHash> {
        std::iter::once(self.key).chain(self.old_key())
    }

    /// Whether the row is kept for feeds alone: no channel has its table, or a copy brought it. It has neither key nor
    /// version, so that no ledger knows of it, and goes to no other site.
    pub fn is_for_feeds_only(&self) -> bool {
        self.key == KeyHash::NONE && self.version.is_copied()
    }

    /// Whether the change overwrites one of its own transaction.
    pub fn goes_on(&self) -> bool {
        let bases = [self.base, self.moved.as_ref().and_then(|moved| moved.base)];
        bases.contains(&Some(self.version))
    }

    /// Whether a key begins or ceases to have a row, and unique values another one that has them.
    pub fn comes_or_goes(&self) -> bool {
        self.kind != RowKind::Update || self.moved.is_some()
    }

    /// Key before the change, where an update moved the row.
    pub fn old_key(&self) -> Option<KeyHash> {
        self.moved.as_ref().map(|moved| moved.key)
    }
}
