//! The types in which a target's node handles changes that it has pulled from a source. A [`Delivery`] is a
//! frame together with the table definitions that are needed to decode it. A [`Unit`] is the part of a
//! delivery that is scheduled onto one shard.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::capture::binlog::table_map_names::with_primary_key;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{CatalogId, TableVersion, UNLISTED};
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::scn::Scn;
use crate::common::stop::Reason;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Part, RowStamp, Rows, Span, Transaction, TransactionHeader};

/// The versions of a transaction's tables. There is nearly always just one, which needs no allocation.
pub type TableVersions = SmallVec<[Arc<TableVersion>; 1]>;

/// A pulled frame with all that is needed to read its rows.
#[derive(Debug, Clone)]
pub struct Delivery {
    pub transaction: Transaction,
    /// Parallel to [`Rows::tables`].
    pub tables: TableVersions,
    /// The canonical format description event under which `raw` was written.
    pub format: Arc<[u8]>,
    /// Set if a transform failed on the rows, which must therefore not be applied.
    pub refused: Option<Box<Reason>>,
    /// Whether the only row is the result of a [merge](crate::apply::applier::merge). No server has validated that row
    /// or computed its generated columns.
    pub merged: bool,
}

impl Delivery {
    /// Creates a delivery of rows that come from no binlog, but belong at this SCN and time of the source.
    pub fn unlogged(
        (scn, commit_time): (Scn, Micros),
        rows: Rows,
        raw: Bytes,
        tables: TableVersions,
        format: Arc<[u8]>,
    ) -> Delivery {
        let header = TransactionHeader {
            scn,
            server_id: 0,
            gtid: None,
            commit_time,
            format: UNLISTED,
            body: Body::Rows(rows),
        };
        Delivery { transaction: Transaction { header, raw }, tables, format, refused: None, merged: false }
    }

    /// Returns a copy with only the wanted rows and their tables.
    #[must_use]
    pub fn keeping(&self, wanted: impl Fn(&RowStamp) -> bool) -> Delivery {
        let Some(rows) = self.transaction.rows() else { return self.clone() };
        let TransactionHeader { scn, server_id, ref gtid, commit_time, format, .. } = self.transaction.header;
        let kept = rows.keeping(wanted);
        let place = |version| rows.tables.iter().position(|table| table.version == version);
        let tables = kept.tables.iter().filter_map(|table| Some(self.tables[place(table.version)?].clone()));
        let tables = tables.collect();
        let header = TransactionHeader {
            scn,
            server_id,
            gtid: gtid.clone(),
            commit_time,
            format,
            body: Body::Rows(kept),
        };
        let transaction = Transaction { header, raw: self.transaction.raw.clone() };
        Delivery { transaction, tables, format: self.format.clone(), refused: None, merged: false }
    }

    /// Whether its rows are from the source's binlog, and were not read for a copy.
    pub fn is_logged(&self) -> bool {
        self.transaction.header.format != UNLISTED
    }

    /// The table map event of one of the tables, for rows that are relayed. It declares the key by which Weft
    /// identifies rows. In the binlog, the key of a system-versioned table has one more column.
    ///
    /// # Errors
    /// The bytes are not a valid table map event.
    pub fn table_map(&self, table: u16) -> Result<Cow<'_, [u8]>, Malformed> {
        let at = usize::from(table);
        let used = self.transaction.rows().and_then(|rows| rows.tables.get(at));
        let event = self.transaction.bytes(used.map_or(Span::NONE, |used| used.table_map));
        match self.tables.get(at).filter(|version| version.is_versioned()) {
            Some(version) => with_primary_key(event, &version.primary_key).map(Cow::Owned),
            None => Ok(Cow::Borrowed(event)),
        }
    }
}

/// How far a source's transactions may be reordered or split at the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consistency {
    /// Commits in SCN order, always.
    Ordered,
    /// Never splits a source transaction; independent ones pass each other.
    #[default]
    Transaction,
    /// Splits by key; each key in order. A transaction that changed one row several times stays whole.
    Row,
}

/// Sequence numbers from this one upwards belong to chunks of a copy, which are outside the order of pulling.
const FIRST_CHUNK: u64 = 1 << 63;

/// Numbers the chunks of a [copy](crate::apply::copy) within one incarnation of a direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkId(pub u64);

impl ChunkId {
    /// Returns `None` if the unit with this sequence number is not a chunk.
    pub fn of_sequence(sequence: u64) -> Option<ChunkId> {
        sequence.checked_sub(FIRST_CHUNK).map(ChunkId)
    }
}

/// What a chunk of a [reload](crate::apply::copy::reload) does instead of writing rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChunkTask {
    /// Deletes some rows of this table at the target. It deletes none only if the table is empty.
    DeleteSome(TableName),
    /// Stores the direction's watermark in a mark.
    Mark,
}

/// The unit of scheduling and of the applied set: a whole transaction, one part of a large one, or
/// one row (`consistency = "row"`). A chunk is one too, but has no SCN and is in no applied set.
#[derive(Debug, Clone)]
pub struct Unit {
    pub delivery: Arc<Delivery>,
    /// Indexes into [`Rows::rows`], end exclusive.
    pub rows: std::ops::Range<u32>,
    /// The SCN of the whole transaction (`row` is 0), or of the single row.
    pub scn: Scn,
    /// The unit's number in the order of pulling. Between two units with consecutive numbers, nothing remains
    /// to be applied. The parts of a large transaction share one number.
    pub sequence: u64,
    /// This field and the next two are cached from the delivery. Units are counted and queued long after
    /// their delivery was last read, and reading it again would be slow.
    part: Option<Part>,
    table: Option<CatalogId>,
    keyless_origin: Option<InstanceId>,
    task: Option<Arc<ChunkTask>>,
}

impl Unit {
    /// Creates a unit of some rows of a delivery, given by their indexes.
    pub fn new(delivery: Arc<Delivery>, rows: std::ops::Range<u32>, scn: Scn, sequence: u64) -> Unit {
        let described = delivery.transaction.rows();
        let part = described.and_then(|described| described.part);
        let first = described.filter(|_| !rows.is_empty());
        let table = first.map(|described| {
            let stamp = &described.rows[rows.start as usize];
            described.tables[usize::from(stamp.table)].version
        });
        let with_keyless = described.filter(|_| delivery.tables.iter().any(|table| table.is_keyless()));
        let keyless_origin = with_keyless.and_then(|described| {
            let mut stamps = described.rows[rows.start as usize..rows.end as usize].iter();
            stamps.find(|stamp| stamp.key == KeyHash::NONE).map(|stamp| stamp.version.origin)
        });
        Unit { delivery, rows, scn, sequence, part, table, keyless_origin, task: None }
    }

    pub fn of_task(id: ChunkId, task: ChunkTask) -> Unit {
        let (place, format) = ((Scn::ZERO, Micros::ZERO), Arc::from(&[][..]));
        let nothing = Delivery::unlogged(place, Rows::default(), Bytes::new(), TableVersions::new(), format);
        Unit { task: Some(Arc::new(task)), ..Unit::of_chunk(id, Arc::new(nothing)) }
    }

    pub fn task(&self) -> Option<&ChunkTask> {
        self.task.as_deref()
    }

    /// The origin of the unit's rows in tables without a key, or `None` if it has no such rows.
    pub fn keyless_origin(&self) -> Option<InstanceId> {
        self.keyless_origin
    }

    pub fn of_chunk(id: ChunkId, delivery: Arc<Delivery>) -> Unit {
        let rows = 0..delivery.transaction.rows().map_or(0, |rows| rows.rows.len() as u32);
        Unit::new(delivery, rows, Scn::ZERO, FIRST_CHUNK + id.0)
    }

    pub fn chunk(&self) -> Option<ChunkId> {
        ChunkId::of_sequence(self.sequence)
    }

    /// Which part of a large transaction this is, or `None` for a whole transaction or a single row.
    pub fn part(&self) -> Option<Part> {
        self.part
    }

    /// The table of the unit's first row, as an id in the sending node's catalog. Most units have only one
    /// table.
    pub fn table(&self) -> Option<CatalogId> {
        self.table
    }

    /// The stamps of the unit's rows, with their indexes in [`Rows::rows`].
    pub fn stamps(&self) -> impl Iterator<Item = (u32, &RowStamp)> {
        let rows: Option<&Rows> = self.delivery.transaction.rows();
        self.rows.clone().filter_map(move |index| rows.map(|rows| (index, &rows.rows[index as usize])))
    }
}
