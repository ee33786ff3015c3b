//! The logic of `weft verify` and of continuous verification, which check that a table has the same rows at
//! two instances while both may be written.
//!
//! [`compare`] scans the table in chunks by primary key, and narrows a chunk whose digests differ down to
//! keys. [`recheck`] watches those keys until each is equal, or stays different without changing. The caller
//! runs the queries at both sides and supplies the time.

pub mod compare;
pub mod forms;
pub mod multiset;
pub mod recheck;
pub mod recorded;
pub mod round;
pub mod schedule;
pub mod successors;
pub mod text_key;

/// The values of a row's primary key, as the server prints them. `BIT`, `ENUM` and `SET` are numbers, and
/// bytes and UTF-8 are in hexadecimal. See [`text_key`] for text that UTF-8 cannot represent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct RowKey(pub Vec<String>);

/// The progress of comparing a table at several instances, each against the first.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ComparisonCursor {
    /// The instances and the key's columns. If they change, the comparison starts again.
    pub of: String,
    /// How many instances are finished.
    pub done: usize,
    pub after: Option<RowKey>,
    /// The number of rows up to `after`.
    pub rows: u64,
}

/// The bytes of a hexadecimal value of a [`RowKey`], or None if the text is not hexadecimal.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

/// Digest of one row's columns, the same on both sides if the columns are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowHash(pub u128);

/// Digest of all rows of a range: their number, and the exclusive or of their hashes. (No two rows
/// of a range have the same key, so equal rows cannot cancel each other.)
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RangeDigest {
    pub rows: u64,
    pub hashes: u128,
}

/// The rows whose key is greater than `after` and not greater than `upto`. `None` means no bound.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyRange {
    pub after: Option<RowKey>,
    pub upto: Option<RowKey>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Side {
    Left,
    Right,
}

/// A key whose rows differ, and did not change on either side while it was watched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub key: RowKey,
    /// The side where the row is missing, or `None` if both have it with different values.
    pub missing: Option<Side>,
}
