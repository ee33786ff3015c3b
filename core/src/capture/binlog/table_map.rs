//! Parses table map events, which give the name and the column types of the table for the rows events that
//! follow.
//!
//! The body starts with a post-header of 8 bytes: the table id (6) and flags (2). Old formats have a table id
//! of 4 bytes. Then come the schema and table names (length byte, text, zero byte), the number of columns
//! (packed), their type bytes, the type metadata (with a packed length), and a bitmap of nullable columns.
//! With `binlog_row_metadata`, the fields that [`metadata`](super::metadata) reads follow.
//!
//! Source: MariaDB Knowledge Base, "TABLE_MAP_EVENT"; MySQL source documentation, `Table_map_event`.

use xxhash_rust::xxh3::xxh3_64;

use super::event::{self, EventHeader, EventType};
use super::format::Format;
use super::layout::ColumnLayout;
use super::metadata::{Metadata, Signedness};
pub use super::shape::{ColumnShape, TableShape};
use crate::common::byte_cursor::Cursor;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::system::{ROW_HASH, ROW_HASH_NAME};
use crate::common::catalog::{Column, TableVersion};
use crate::common::flavour::Flavour;
use crate::common::tables::{INTERNAL_SCHEMAS, TableName};

/// Most columns that a table of either server can have.
const COLUMNS_MAX: u64 = 4096;

/// Why a table map event cannot be read. Capture must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TableMapError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// Ask the server for the table's columns; if that was done, the table was altered since.
    #[error(
        "the binlog does not contain the column names of {0}, and the table has been altered on the server \
         since these rows were written; restore the columns that it had then until the rows have been \
         read, or exclude the table from the channel with \"!{0}\"; to prevent this in future, run SET \
         GLOBAL binlog_row_metadata = FULL"
    )]
    NoNames(TableName),
    #[error("column {column} of {table} has binlog type {code}, which this release of Weft cannot read")]
    UnknownType { table: TableName, column: usize, code: u8 },
}

/// A table map event, read as far as every event needs; the rest is read by
/// [`TableMap::to_table_version`] once for each shape.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableMap<'a> {
    pub table_id: u64,
    pub flags: u16,
    schema: &'a [u8],
    table: &'a [u8],
    types: &'a [u8],
    type_meta: &'a [u8],
    nullable: &'a [u8],
    optional: &'a [u8],
    /// Everything after the post-header.
    shape: &'a [u8],
    flavour: Flavour,
}

impl<'a> TableMap<'a> {
    /// Reads a canonical table map event.
    ///
    /// # Errors
    /// It ends early or is another event.
    pub fn parse(event: &'a [u8], format: &Format) -> Result<TableMap<'a>, Malformed> {
        let short_id = format.post_header_len(EventType::TableMap) == Some(6);
        TableMap::parse_as(event, short_id, format.flavour)
    }

    /// Number of columns of a canonical table map event of any server since MySQL 5.1.
    ///
    /// # Errors
    /// It ends early or is another event.
    pub fn column_count_of(event: &[u8]) -> Result<usize, Malformed> {
        TableMap::parse_as(event, false, Flavour::MySql).map(|map| map.column_count())
    }

    /// Reads one that [`pack`](super::pack) made for a server of this flavour.
    ///
    /// # Errors
    /// It ends early or is another event.
    pub fn parse_of(event: &'a [u8], flavour: Flavour) -> Result<TableMap<'a>, Malformed> {
        TableMap::parse_as(event, false, flavour)
    }

    fn parse_as(event: &'a [u8], short_id: bool, flavour: Flavour) -> Result<TableMap<'a>, Malformed> {
        let header = EventHeader::parse(event)?;
        let mut cursor = Cursor::new(event::body(event), "table map event");
        if header.kind != EventType::TableMap {
            return Err(cursor.invalid(u64::from(header.kind.code())));
        }
        let table_id = if short_id { u64::from(cursor.u32()?) } else { cursor.u48()? };
        let flags = cursor.u16()?;
        let shape = cursor.rest();
        let schema = name(&mut cursor)?;
        let table = name(&mut cursor)?;
        let columns = cursor.packed()?;
        if columns > COLUMNS_MAX {
            return Err(cursor.invalid(columns));
        }
        let types = cursor.take(columns as usize)?;
        let type_meta = cursor.packed_bytes()?;
        let nullable = cursor.take(types.len().div_ceil(8))?;
        let optional = cursor.rest();
        Ok(TableMap { table_id, flags, schema, table, types, type_meta, nullable, optional, shape, flavour })
    }

    pub fn name(&self) -> TableName {
        TableName::new(String::from_utf8_lossy(self.schema), String::from_utf8_lossy(self.table))
    }

    /// Whether the table is in this schema.
    pub fn is_in(&self, schema: &str) -> bool {
        self.schema == schema.as_bytes()
    }

    /// Whether the table belongs to the server or to Weft itself and is never replicated.
    pub fn is_internal(&self) -> bool {
        INTERNAL_SCHEMAS.iter().any(|schema| self.is_in(schema))
    }

    /// Number of columns.
    pub fn column_count(&self) -> usize {
        self.types.len()
    }

    /// A hash of everything in the event except the table id and flags. Equal hashes mean the same
    /// definition. It is never stored.
    pub fn fingerprint(&self) -> u64 {
        xxh3_64(self.shape)
    }

    /// The table version that the event describes. The server's definition `shape` fills in what the event
    /// omits.
    ///
    /// `shape` may be from after a later ALTER. If the event has column names, only the columns with those
    /// names are used, and a type only if it matches the event's layout. Without names, `shape` must have the
    /// same number of columns.
    ///
    /// # Errors
    /// The event is malformed, has a column of an unknown type, or has no names and no matching `shape`.
    pub fn to_table_version(&self, shape: Option<&TableShape>) -> Result<TableVersion, TableMapError> {
        let types = self.column_types()?;
        let metadata = Metadata::parse(self.optional, &types, self.flavour)?;
        let names: Vec<String> =
            metadata.names.iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
        let shape = shape.and_then(|shape| shape.of_columns(&names, types.len()));
        if metadata.names.is_empty() && shape.is_none() && !types.is_empty() {
            return Err(TableMapError::NoNames(self.name()));
        }
        let columns = types.iter().enumerate().map(|(index, &(type_code, meta))| {
            let facts = shape.as_ref().map(|shape| &shape.columns[index]);
            let nullable = self.nullable[index / 8] & (1 << (index % 8)) != 0;
            column(index, type_code, meta, nullable, &metadata, facts)
        });
        let columns: Vec<Column> = columns.collect();
        let mut primary_key = match (&metadata.primary_key, &shape) {
            (Some(key), _) => key.clone(),
            (None, Some(shape)) if metadata.names.is_empty() => shape.primary_key.clone(),
            (None, _) => Vec::new(),
        };
        if let Some(&beyond) = primary_key.iter().find(|&&column| usize::from(column) >= columns.len()) {
            return Err(Malformed::Invalid { what: "primary key column", found: u64::from(beyond) }.into());
        }
        // The server adds the `ROW END` column to every key of a system-versioned table, because history rows
        // are stored with the current one.
        primary_key.retain(|column| !columns[usize::from(*column)].is_row_end());
        let (unique_keys, foreign_keys) =
            shape.map(|shape| (shape.unique_keys, shape.foreign_keys)).unwrap_or_default();
        let exact = !metadata.names.is_empty();
        Ok(TableVersion { name: self.name(), columns, primary_key, unique_keys, foreign_keys, exact })
    }

    /// The columns with only their types and metadata, which is enough to find the lengths of images.
    pub(crate) fn bare_columns(&self) -> Result<Vec<Column>, TableMapError> {
        let bare = |(index, &(type_code, meta)): (usize, &(u8, u16))| {
            column(index, type_code, meta, true, &Metadata::default(), None)
        };
        Ok(self.column_types()?.iter().enumerate().map(bare).collect())
    }

    /// Type byte and metadata of each column.
    fn column_types(&self) -> Result<Vec<(u8, u16)>, TableMapError> {
        let mut cursor = Cursor::new(self.type_meta, "column metadata");
        let mut columns = Vec::with_capacity(self.types.len());
        for (column, &code) in self.types.iter().enumerate() {
            let meta = match meta_bytes(code) {
                Some(0) => 0,
                Some(1) => u16::from(cursor.u8()?),
                Some(_) => cursor.u16()?,
                None => return Err(TableMapError::UnknownType { table: self.name(), column, code }),
            };
            columns.push((code, meta));
        }
        Ok(columns)
    }
}

/// Reads a length byte, a name, and the zero byte after it.
fn name<'a>(cursor: &mut Cursor<'a>) -> Result<&'a [u8], Malformed> {
    let len = cursor.u8()?;
    let name = cursor.take(usize::from(len))?;
    cursor.u8()?;
    Ok(name)
}

/// Whether the server made the column for a unique key that may be gone by now.
fn is_row_hash(name: &str, type_code: u8) -> bool {
    let number = name.strip_prefix(ROW_HASH_NAME).unwrap_or_default();
    type_code == super::image::LONGLONG && number.parse::<u16>().is_ok()
}

fn column(
    index: usize,
    type_code: u8,
    meta: u16,
    nullable: bool,
    metadata: &Metadata<'_>,
    facts: Option<&ColumnShape>,
) -> Column {
    let reported = facts.map(|facts| facts.column_type.as_str()).unwrap_or_default();
    let read = SqlType::read(reported);
    let name = metadata.names.get(index).map(|name| String::from_utf8_lossy(name).into_owned());
    let unsigned = match metadata.signs.get(index) {
        // MariaDB calls a YEAR unsigned; to the information schema it has no sign.
        Some(Signedness::Unsigned) => Some(type_code != super::image::YEAR),
        Some(Signedness::Signed | Signedness::None) => Some(false),
        None => None,
    };
    let collation = metadata.collations.as_ref().and_then(|collations| collations.get(index).copied());
    let name = name.or_else(|| facts.map(|facts| facts.name.clone())).unwrap_or_default();
    let row_hash = reported.is_empty() && is_row_hash(&name, type_code);
    let collation = collation.or(facts.map(|facts| facts.collation)).unwrap_or(0);
    let layout = ColumnLayout { type_code, meta, unsigned, collation };
    let labels = metadata.labels(index, read.labels());
    let holds = !reported.is_empty() && layout.is_of(&read) && labels == read.labels();
    Column {
        name,
        type_code,
        meta,
        nullable,
        unsigned: unsigned.unwrap_or(read.unsigned),
        collation,
        column_type: holds
            .then(|| reported.to_owned())
            .or(row_hash.then(|| format!("bigint(20) unsigned{ROW_HASH}"))),
        default: facts.and_then(|facts| facts.default.clone()),
        generated: row_hash || facts.is_some_and(|facts| facts.generated),
        labels,
    }
}

/// How many bytes of metadata a type has in the event; None for unknown types.
pub(super) const fn meta_bytes(code: u8) -> Option<usize> {
    use super::image::*;
    Some(match code {
        TINY | SHORT | LONG | LONGLONG | INT24 | TIMESTAMP | DATE | TIME | DATETIME | YEAR | NEWDATE
        | NULL => 0,
        FLOAT | DOUBLE | TIMESTAMP2 | DATETIME2 | TIME2 | BLOB_COMPRESSED | VECTOR | JSON => 1,
        TINY_BLOB | MEDIUM_BLOB | LONG_BLOB | BLOB | GEOMETRY => 1,
        VARCHAR | BIT | VARCHAR_COMPRESSED | NEWDECIMAL | ENUM | SET | VAR_STRING | STRING => 2,
        _ => return None,
    })
}

#[cfg(test)]
#[path = "table_map_tests.rs"]
pub(crate) mod tests;
