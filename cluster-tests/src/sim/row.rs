//! The rows and tables of the simulator, with their binlog row images and key hashes.

use std::ops::Range;

use weft_core::capture::binlog::value::Value;
use weft_core::capture::key::{KeyHasher, PRIMARY};
use weft_core::common::catalog::Column;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::tables::TableName;

/// Index of a table: 0 has a primary key only, 1 has a secondary unique key too, and the others are [`LINKED`].
pub type TableId = u16;

/// Number of tables without foreign keys.
pub const TABLES: TableId = 2;

/// The tables that may have a foreign key. Its column is [`Row::unique`], which has an ordinary index in these.
pub const LINKED: Range<TableId> = TABLES..TABLES + 4;

/// The table with the secondary unique key.
pub const WITH_UNIQUE: TableId = 1;

/// Of a bitmap of the columns, the unique one: no other may be NULL.
pub const UNIQUE_BIT: u8 = 1 << 2;

/// Values from this one up may be written more than once in a run.
pub const REPEATABLE_VALUES_FROM: u64 = 1 << 60;

/// A row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    pub id: u16,
    /// Value of the unique key, or the id of the parent; 0: NULL.
    pub unique: u16,
    /// A value below [`REPEATABLE_VALUES_FROM`] is unique in a run, so that a change can be recognized wherever it appears.
    pub value: u64,
}

impl Row {
    /// As a server logs it: which columns are NULL, then table, id, unique value (little-endian, two bytes each) and
    /// the value (eight).
    pub fn image(self, table: TableId) -> Vec<u8> {
        let unique = self.unique.to_le_bytes();
        let (nulls, unique) = if self.unique == 0 { (UNIQUE_BIT, &[][..]) } else { (0, &unique[..]) };
        [&[nulls][..], &table.to_le_bytes(), &self.id.to_le_bytes(), unique, &self.value.to_le_bytes()]
            .concat()
    }

    /// The table and the row of an image.
    pub fn read(image: &[u8]) -> (TableId, Row) {
        let number = |at: usize| u16::from_le_bytes([image[at], image[at + 1]]);
        let unique = if image[0] & UNIQUE_BIT == 0 { number(5) } else { 0 };
        let value = u64::from_le_bytes(*image.last_chunk().expect("an image ends with the value"));
        (number(1), Row { id: number(3), unique, value })
    }
}

/// A place of a row: table and primary key.
pub type ModelRowId = (TableId, u16);

/// The key of a row, as capture hashes it.
pub fn key(table: TableId, id: u16) -> KeyHash {
    // A number has the same collation key in any column.
    let column = Column {
        name: String::new(),
        type_code: 0,
        meta: 0,
        nullable: false,
        unsigned: false,
        collation: 0,
        column_type: None,
        default: None,
        generated: false,
        labels: Vec::new(),
    };
    let mut hasher = KeyHasher::new(&name(table), PRIMARY);
    hasher.push(&column, &Value::Int(id.into()));
    hasher.finish().expect("no id is NULL")
}

/// Name of a table.
pub fn name(table: TableId) -> TableName {
    TableName::new("shop", ["plain", "named", "linked2", "linked3", "linked4", "linked5"][usize::from(table)])
}

/// The inverse of [`name`].
pub fn table_of(wanted: &TableName) -> Option<TableId> {
    (0..LINKED.end).find(|table| name(*table) == *wanted)
}
