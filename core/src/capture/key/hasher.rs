//! Computes the 128-bit hashes of a row's primary, unique and foreign key values. This is encoding version 1.
//!
//! A hash is XXH3-128 (seed 0) over these parts, in order:
//!
//! | part | bytes |
//! |---|---|
//! | version | 1 |
//! | schema, table, key name | each: length `u32` little-endian, UTF-8 bytes; the key's name is `PRIMARY` or the unique key's |
//! | each value in key order | class byte, length `u32` little-endian, weight |
//!
//! | class | values | weight |
//! |---|---|---|
//! | 1 | integers, YEAR | `i128` little-endian: the value, whatever the width and sign of the type |
//! | 2 | DECIMAL | text without needless zeros |
//! | 3 | FLOAT, DOUBLE | bits of the value as a little-endian double; -0 is 0 |
//! | 4 | DATE, DATETIME | year (2), month, day, hour, minute, second, microseconds (4), little-endian |
//! | 5 | TIME | microseconds, `i64` little-endian |
//! | 6 | TIMESTAMP | microseconds since the Unix epoch, `u64` little-endian |
//! | 7 | BIT | bytes without leading zeros |
//! | 8 | ENUM, SET | number, `u64` little-endian |
//! | 9 | binary strings | the bytes; BINARY(n) without trailing zeros |
//! | 10 | character strings | the collation key; CHAR(n) without trailing spaces |
//! | 11 | character strings of a collation that is not supported | the bytes without trailing spaces |
//!
//! A unique key with a prefix hashes the truncated values. The row's key always hashes whole values.
//!
//! Any change to this encoding needs a new version, and hashes of two versions never match. All marks, frames
//! and ledgers of one history must use the same version.

use xxhash_rust::xxh3::xxh3_128;

use super::exact::{inexact_column, inexact_key, is_compared_exactly, is_newly_exact};
use super::prefix::truncate;
use super::{collation, number};
use crate::capture::binlog::value::Value;
use crate::capture::key::PRIMARY;
use crate::common::catalog::index::{IndexPart, IndexParts};
use crate::common::catalog::{Column, ForeignKey, TableVersion, UniqueKey};
use crate::common::key_hash::KeyHash;
use crate::common::tables::TableName;

/// Version of the encoding that is hashed.
pub const KEY_ENCODING: u8 = 1;

/// The name of an imaginary key whose only value all rows of a table share. No real key has an empty name.
const ANY_ROW: &str = "";
/// Type code of CHAR and BINARY in table maps, `MYSQL_TYPE_STRING`.
const TYPE_STRING: u8 = 254;

/// Hashes the values of one key of one table.
#[derive(Debug, Clone)]
pub struct KeyHasher {
    bytes: Vec<u8>,
    /// The length of the bytes with which every hash input of this key begins.
    prefix: usize,
    has_null: bool,
}

impl KeyHasher {
    /// For the key called `key` ([`PRIMARY`] or the unique key's name) of `table`.
    pub fn new(table: &TableName, key: &str) -> KeyHasher {
        let mut bytes = vec![KEY_ENCODING];
        for name in [table.schema.as_str(), table.table.as_str(), key] {
            bytes.extend_from_slice(&(name.len() as u32).to_le_bytes());
            bytes.extend_from_slice(name.as_bytes());
        }
        let prefix = bytes.len();
        KeyHasher { bytes, prefix, has_null: false }
    }

    /// Adds the next value of the key.
    pub fn push(&mut self, column: &Column, value: &Value<'_>) {
        if matches!(value, Value::Null) {
            self.has_null = true;
            return;
        }
        let class_at = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 5]);
        let class = write_weight(&mut self.bytes, column, value);
        let len = (self.bytes.len() - class_at - 5) as u32;
        self.bytes[class_at] = class;
        self.bytes[class_at + 1..class_at + 5].copy_from_slice(&len.to_le_bytes());
    }

    /// The hash of the values pushed, after which the next key may be pushed. None if one of them
    /// was NULL: NULLs are never equal.
    pub fn finish(&mut self) -> Option<KeyHash> {
        let hash = (!self.has_null).then(|| KeyHash(xxh3_128(&self.bytes)));
        self.bytes.truncate(self.prefix);
        self.has_null = false;
        hash
    }
}

/// Writes the value's normalized bytes, and returns its class.
fn write_weight(out: &mut Vec<u8>, column: &Column, value: &Value<'_>) -> u8 {
    let mut integer = |value: i128| {
        out.extend_from_slice(&value.to_le_bytes());
        1
    };
    match *value {
        Value::Null => 0,
        Value::Int(value) => integer(i128::from(value)),
        Value::UInt(value) => integer(i128::from(value)),
        Value::Year(year) => integer(i128::from(year)),
        Value::Decimal { packed, precision, scale } => {
            if !number::write_decimal(out, packed, precision, scale) {
                out.extend_from_slice(packed);
            }
            2
        }
        Value::Float(value) => write_double(out, f64::from(value)),
        Value::Double(value) => write_double(out, value),
        Value::Date { year, month, day } => write_datetime(out, year, [month, day, 0, 0, 0], 0),
        Value::DateTime { year, month, day, hour, minute, second, micros, .. } => {
            write_datetime(out, year, [month, day, hour, minute, second], micros)
        }
        Value::Time { negative, hours, minutes, seconds, micros, .. } => {
            let whole = (i64::from(hours) * 60 + i64::from(minutes)) * 60 + i64::from(seconds);
            let total = whole * 1_000_000 + i64::from(micros);
            out.extend_from_slice(&(if negative { -total } else { total }).to_le_bytes());
            5
        }
        Value::Timestamp { seconds, micros, .. } => {
            out.extend_from_slice(&(u64::from(seconds) * 1_000_000 + u64::from(micros)).to_le_bytes());
            6
        }
        Value::Bit(bytes) => {
            out.extend(bytes.iter().skip_while(|byte| **byte == 0));
            7
        }
        Value::Enum(index) => write_labels(out, u64::from(index)),
        Value::Set(bits) => write_labels(out, bits),
        Value::Bytes(bytes) => write_string(out, column, bytes),
    }
}

fn write_double(out: &mut Vec<u8>, value: f64) -> u8 {
    // Adding zero turns -0 into 0 and changes no other value.
    out.extend_from_slice(&(value + 0.0).to_bits().to_le_bytes());
    3
}

fn write_datetime(out: &mut Vec<u8>, year: u16, fields: [u8; 5], micros: u32) -> u8 {
    out.extend_from_slice(&year.to_le_bytes());
    out.extend_from_slice(&fields);
    out.extend_from_slice(&micros.to_le_bytes());
    4
}

fn write_labels(out: &mut Vec<u8>, number: u64) -> u8 {
    out.extend_from_slice(&number.to_le_bytes());
    8
}

fn write_string(out: &mut Vec<u8>, column: &Column, bytes: &[u8]) -> u8 {
    let fixed = column.type_code == TYPE_STRING;
    if column.collation == collation::BINARY || column.collation == 0 {
        out.extend_from_slice(if fixed { trimmed(bytes, 0) } else { bytes });
        return 9;
    }
    // CHAR's trailing spaces are not part of the value, whatever its collation.
    let value = if fixed { trimmed(bytes, b' ') } else { bytes };
    if collation::write_collation_key(out, column.collation, value) {
        return 10;
    }
    out.extend_from_slice(trimmed(bytes, b' '));
    11
}

fn trimmed(bytes: &[u8], pad: u8) -> &[u8] {
    &bytes[..bytes.iter().rposition(|byte| *byte != pad).map_or(0, |last| last + 1)]
}

/// The shared unique value that an earlier release gave to all rows of the table, because it did not support
/// a key's collation. Returns `None` if that release supported the keys, or if this one does not either.
pub fn legacy_table_wide_value(table: &TableVersion) -> Option<KeyHash> {
    if is_newly_exact(table) { KeyHasher::new(&table.name, ANY_ROW).finish() } else { None }
}

/// The shared value, if any, that follows the unique values of every row of the table.
///
/// It keeps all changes of the table in order if a key cannot be compared exactly. A table with a prefix key
/// always has it, because nodes of release e7a59f37 order its rows by it.
pub fn table_wide_value(table: &TableVersion) -> Option<KeyHash> {
    let has_one = table.unique_keys.iter().any(UniqueKey::has_prefix) || inexact_key(table).is_some();
    if has_one { KeyHasher::new(&table.name, ANY_ROW).finish() } else { None }
}

/// All keys of one version of a table, ready to hash its rows.
#[derive(Debug, Clone)]
pub struct TableKeys {
    /// The primary key's columns and hasher; None: the table has none.
    primary: Option<(IndexParts, KeyHasher)>,
    unique: Vec<(IndexParts, KeyHasher)>,
    foreign: Vec<Parent>,
    /// See [`table_wide_value`].
    table: Option<KeyHash>,
    /// Columns up to the last one of a key.
    columns: usize,
}

/// The parent's side of a foreign key.
#[derive(Debug, Clone)]
struct Parent {
    /// The child's columns.
    columns: IndexParts,
    hasher: KeyHasher,
    /// False if a column has an unsupported collation, which the parent's column then has too. The child then
    /// refers to the shared value of all parent rows.
    is_exact: bool,
}

impl Parent {
    fn new(table: &TableVersion, key: &ForeignKey) -> Parent {
        let is_exact =
            key.columns.iter().filter_map(|at| table.columns.get(usize::from(*at))).all(is_compared_exactly);
        let name = if is_exact { key.parent_key.as_str() } else { ANY_ROW };
        Parent {
            columns: IndexPart::whole(&key.columns),
            hasher: KeyHasher::new(&key.parent, name),
            is_exact,
        }
    }

    /// Returns `None` if a value is NULL, in which case the row has no parent.
    fn hash(&mut self, columns: &[Column], row: &[Value<'_>]) -> Option<KeyHash> {
        let by_value = hash(&self.columns, &mut self.hasher, columns, row);
        if self.is_exact { by_value } else { by_value.and_then(|_| self.hasher.finish()) }
    }
}

impl TableKeys {
    pub fn new(table: &TableVersion) -> TableKeys {
        let hasher = |parts: IndexParts, name: &str| (parts, KeyHasher::new(&table.name, name));
        let unique = table.unique_keys.iter().map(|key| {
            let parts = key.parts();
            let is_hashed = !key.has_prefix() || inexact_column(table, &parts).is_none();
            hasher(if is_hashed { parts } else { IndexParts::new() }, key.server_name())
        });
        let keyed = table.primary_key.iter().chain(table.foreign_keys.iter().flat_map(|key| &key.columns));
        let last = keyed.copied().chain(table.unique_keys.iter().flat_map(UniqueKey::part_columns)).max();
        TableKeys {
            columns: last.map_or(0, |last| usize::from(last) + 1),
            primary: (!table.primary_key.is_empty())
                .then(|| hasher(IndexPart::whole(&table.primary_key), PRIMARY)),
            unique: unique.collect(),
            foreign: table.foreign_keys.iter().map(|key| Parent::new(table, key)).collect(),
            table: table_wide_value(table),
        }
    }

    /// How many leading columns contain all keys. The rest of a row need not be decoded.
    pub fn columns_needed(&self) -> usize {
        self.columns
    }

    /// The row's key; [`KeyHash::NONE`] if the table has no primary key or the row lacks a column of
    /// it.
    pub fn primary(&mut self, columns: &[Column], row: &[Value<'_>]) -> KeyHash {
        let key = self.primary.as_mut();
        key.and_then(|(key, hasher)| hash(key, hasher, columns, row)).unwrap_or(KeyHash::NONE)
    }

    /// The hashes of the row's secondary unique keys, in the order of the table version's `unique_keys`. An
    /// entry is `None` if a value is NULL, is not in row images, or is a prefix that cannot be compared
    /// exactly. The [shared value](table_wide_value) comes last.
    pub fn unique(&mut self, columns: &[Column], row: &[Value<'_>]) -> impl Iterator<Item = Option<KeyHash>> {
        let unique = self.unique.iter_mut();
        unique.map(move |(key, hasher)| hash(key, hasher, columns, row)).chain(self.table.map(Some))
    }

    /// What the row refers to, in the order of the table version's `foreign_keys`: a hash that the parent
    /// row has as its key or unique value. None where it refers to nothing.
    pub fn parents(
        &mut self,
        columns: &[Column],
        row: &[Value<'_>],
    ) -> impl Iterator<Item = Option<KeyHash>> {
        self.foreign.iter_mut().map(move |parent| parent.hash(columns, row))
    }
}

fn hash(key: &[IndexPart], hasher: &mut KeyHasher, columns: &[Column], row: &[Value<'_>]) -> Option<KeyHash> {
    if key.is_empty() {
        return None;
    }
    for part in key {
        let index = usize::from(part.column);
        match (columns.get(index), row.get(index)) {
            (Some(column), Some(value)) => hasher.push(column, &truncate(column, *value, part.prefix)),
            _ => hasher.has_null = true,
        }
    }
    hasher.finish()
}

#[cfg(test)]
#[path = "hasher_tests.rs"]
mod tests;
