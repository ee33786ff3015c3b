//! Builds a table map event from a table's definition, as the server would write it with `binlog_row_metadata
//! = FULL`. The layouts are described in [`table_map`](crate::capture::binlog::table_map) and
//! [`metadata`](crate::capture::binlog::metadata).

use super::Unpackable;
use crate::capture::binlog::event::{EventHeader, EventType, set_event_size};
use crate::capture::binlog::image::*;
use crate::capture::binlog::metadata::{is_character, is_numeric};
use crate::capture::binlog::table_map::meta_bytes;
use crate::capture::binlog::table_map_names::{put_packed, put_packed_bytes};
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{Column, TableVersion};
use crate::common::charset::{BINARY, character_bytes_max};
use crate::common::flavour::Flavour;

/// Flags of the event: lengths of BIT columns are exact; MySQL made the primary key, and hides it.
const EXACT_BITS: u16 = 1;
const HIDDEN_KEY: u16 = 4;

/// The fields of the event that do not come from the table's columns.
#[derive(Debug, Clone, Copy)]
pub struct MapHead {
    pub flavour: Flavour,
    pub server_id: u32,
    /// Seconds since 1970.
    pub timestamp: u32,
    /// Whether the primary key was created by `sql_generate_invisible_primary_key`.
    pub has_hidden_key: bool,
}

/// The canonical event of a table whose columns have their types as the server prints them. `labels` are parallel to the
/// columns, in the character set of each.
///
/// # Errors
/// The layout of a type is not known.
pub fn table_map(
    table: &TableVersion,
    labels: &[Vec<Vec<u8>>],
    head: MapHead,
) -> Result<Vec<u8>, Unpackable> {
    let columns = table.columns.iter().map(|column| typed(column, head.flavour)).collect::<Result<_, _>>()?;
    Ok(table_map_of_typed(&TableVersion { columns, ..table.clone() }, labels, head))
}

/// The column with the type code and metadata that a server of this flavour logs for its printed type.
///
/// # Errors
/// The layout of the type is not known.
pub fn typed(column: &Column, flavour: Flavour) -> Result<Column, Unpackable> {
    let (type_code, meta) = layout(column, flavour).ok_or_else(|| Unpackable::of(column))?;
    Ok(Column { type_code, meta, ..column.clone() })
}

/// As [`table_map`], for columns that have their type codes and metadata.
pub fn table_map_of_typed(table: &TableVersion, labels: &[Vec<Vec<u8>>], head: MapHead) -> Vec<u8> {
    let (MapHead { flavour, server_id, timestamp, has_hidden_key }, columns) = (head, &table.columns);
    let header =
        EventHeader { timestamp, kind: EventType::TableMap, server_id, event_size: 0, log_pos: 0, flags: 0 };
    let mut event = header.to_bytes().to_vec();
    event.extend([1, 0, 0, 0, 0, 0]);
    event.extend((EXACT_BITS | if has_hidden_key { HIDDEN_KEY } else { 0 }).to_le_bytes());
    for name in [&table.name.schema, &table.name.table] {
        event.extend([&[name.len() as u8], name.as_bytes(), &[0]].concat());
    }
    put_packed_bytes(&mut event, &columns.iter().map(|column| column.type_code).collect::<Vec<u8>>());
    let meta = |column: &Column| {
        column.meta.to_le_bytes().into_iter().take(meta_bytes(column.type_code).unwrap_or(0))
    };
    put_packed_bytes(&mut event, &columns.iter().flat_map(meta).collect::<Vec<u8>>());
    event.extend(bitmap(&columns.iter().map(|column| column.nullable).collect::<Vec<bool>>()));
    for (field, content) in metadata(columns, labels, &table.primary_key, flavour) {
        if !content.is_empty() {
            event.push(field);
            put_packed_bytes(&mut event, &content);
        }
    }
    set_event_size(&mut event);
    event
}

/// Lowest bit first.
fn bitmap(bits: &[bool]) -> impl Iterator<Item = u8> {
    bits.chunks(8).map(|bits| bits.iter().rev().fold(0, |byte, bit| byte << 1 | u8::from(*bit)))
}

fn sql_type(column: &Column) -> SqlType<'_> {
    SqlType::read(column.column_type.as_deref().unwrap_or_default())
}

/// The optional fields, each with its number.
fn metadata(
    columns: &[Column],
    labels: &[Vec<Vec<u8>>],
    key: &[u16],
    flavour: Flavour,
) -> [(u8, Vec<u8>); 8] {
    let mut unsigned = Vec::new();
    let [mut collations, mut names, mut sets, mut enums, mut of_labels, mut vectors, mut primary] =
        Default::default();
    for (column, labels) in columns.iter().zip(labels) {
        let (code, reported) = (real_type(column.type_code, column.meta), sql_type(column));
        let collation = usize::from(column.text_collation().unwrap_or(BINARY));
        put_packed_bytes(&mut names, column.name.as_bytes());
        if is_numeric(code) {
            unsigned.push(reported.unsigned || column.unsigned || code == YEAR);
        } else if is_character(code, flavour) {
            put_packed(&mut collations, collation);
        } else if matches!(code, ENUM | SET) {
            put_packed(&mut of_labels, collation);
            let list = if code == SET { &mut sets } else { &mut enums };
            put_packed(list, labels.len());
            labels.iter().for_each(|label| put_packed_bytes(list, label));
        }
        if code == VECTOR {
            put_packed(&mut vectors, reported.number(0).unwrap_or(0));
        }
    }
    key.iter().for_each(|column| put_packed(&mut primary, usize::from(*column)));
    let signs = bitmap(&unsigned).map(u8::reverse_bits).collect();
    [
        (1, signs),
        (3, collations),
        (13, vectors),
        (4, names),
        (11, of_labels),
        (5, sets),
        (6, enums),
        (8, primary),
    ]
}

/// Type byte and metadata.
fn layout(column: &Column, flavour: Flavour) -> Option<(u8, u16)> {
    let (text, reported) = (column.column_type.as_deref()?, sql_type(column));
    let length = reported.number(0).unwrap_or(0);
    let bytes = || Some(length * character_bytes_max(column.collation)?);
    let pair = |low: usize, high: usize| low | high << 8;
    // The two high bits of the length hide in the type, inverted.
    let fixed = |bytes: usize| (STRING, pair(usize::from(STRING) ^ (bytes & 0x300) >> 4, bytes & 0xff));
    let is_compressed = text.ends_with("COMPRESSED*/");
    let blob = if is_compressed { BLOB_COMPRESSED } else { BLOB };
    let (code, meta) = match reported.name {
        "tinyint" => (TINY, 0),
        "smallint" => (SHORT, 0),
        "mediumint" => (INT24, 0),
        "int" => (LONG, 0),
        "bigint" => (LONGLONG, 0),
        "float" => (FLOAT, 4),
        "double" => (DOUBLE, 8),
        "decimal" => (NEWDECIMAL, pair(length, reported.number(1).unwrap_or(0))),
        "bit" => (BIT, pair(length % 8, length / 8)),
        "year" if length != 2 => (YEAR, 0),
        "date" => (DATE, 0),
        // A comment in the type means that it has the storage format of old servers.
        "time" | "datetime" | "timestamp" if text.contains("/*") => return None,
        "time" => (TIME2, length),
        "datetime" => (DATETIME2, length),
        "timestamp" => (TIMESTAMP2, length),
        "char" | "binary" => fixed(bytes()?),
        "uuid" | "inet6" => fixed(16),
        "inet4" => fixed(4),
        "varchar" | "varbinary" if is_compressed => (VARCHAR_COMPRESSED, bytes()? + 1),
        "varchar" | "varbinary" => (VARCHAR, bytes()?),
        "tinytext" | "tinyblob" => (blob, 1),
        "text" | "blob" => (blob, 2),
        "mediumtext" | "mediumblob" => (blob, 3),
        "longtext" | "longblob" => (blob, 4),
        "json" => (JSON, 4),
        "enum" => (STRING, pair(ENUM.into(), if reported.labels().len() < 256 { 1 } else { 2 })),
        "set" => (
            STRING,
            pair(
                SET.into(),
                Some(reported.labels().len().div_ceil(8)).filter(|bytes| *bytes <= 4).unwrap_or(8),
            ),
        ),
        "vector" if flavour == Flavour::MySql => (VECTOR, 4),
        "vector" => (VARCHAR, 4 * length),
        shape if ["geom", "point", "linestring", "polygon"].iter().any(|kind| shape.contains(kind)) => {
            (GEOMETRY, 4)
        }
        _ => return None,
    };
    Some((code, meta.try_into().ok()?))
}
