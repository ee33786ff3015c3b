//! A table with a text primary key and a unique text, and how its server compares them.

use std::sync::Arc;

use weft_core::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use weft_core::capture::binlog::image::Values;
use weft_core::capture::binlog::pack::{self, MapHead};
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::capture::binlog::value::Value;
use weft_core::capture::key::{PRIMARY, TableKeys};
use weft_core::common::catalog::index::IndexPart;
use weft_core::common::catalog::{Column, TableVersion, UniqueKey};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::tables::TableName;

use crate::mesh::table::FLAVOUR;

/// Both ignore case. Weft has weights only for the first.
const GENERAL_CI: u16 = 45;
const CZECH_CI: u16 = 234;

#[derive(Debug, Clone, Copy)]
pub struct KeyKind {
    collation: u16,
    prefix: Option<u32>,
}

pub const KEY_KINDS: [KeyKind; 4] = [
    KeyKind { collation: GENERAL_CI, prefix: None },
    KeyKind { collation: GENERAL_CI, prefix: Some(2) },
    KeyKind { collation: CZECH_CI, prefix: None },
    KeyKind { collation: CZECH_CI, prefix: Some(2) },
];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TextRow {
    /// The primary key, and the unique value.
    pub texts: [String; 2],
    pub n: i64,
}

impl TextRow {
    /// Whether the server finds the two rows equal in this part of a key.
    pub fn equals(&self, other: &TextRow, part: IndexPart) -> bool {
        let compared = |row: &TextRow| {
            let length = part.prefix.map_or(usize::MAX, |length| length as usize);
            String::from_iter(row.texts[usize::from(part.column)].chars().take(length)).to_lowercase()
        };
        compared(self) == compared(other)
    }
}

pub struct TextTable {
    kinds: [KeyKind; 2],
    pub version: Arc<TableVersion>,
    map: Vec<u8>,
}

impl TextTable {
    /// With these kinds of primary key and unique key.
    pub fn new(kinds: [KeyKind; 2]) -> TextTable {
        let column = |name: &str, column_type: &str, collation| Column {
            name: name.to_owned(),
            type_code: 0,
            meta: 0,
            nullable: false,
            unsigned: false,
            collation,
            column_type: Some(column_type.to_owned()),
            default: None,
            generated: false,
            labels: Vec::new(),
        };
        let table = TableVersion {
            name: TableName::new("shop", "t"),
            columns: vec![
                column("name", "varchar(9)", kinds[0].collation),
                column("code", "varchar(9)", kinds[1].collation),
                column("n", "int", 0),
            ],
            primary_key: vec![0],
            unique_keys: Vec::new(),
            foreign_keys: Vec::new(),
            exact: true,
        };
        let head = MapHead { flavour: FLAVOUR, server_id: 1, timestamp: 0, has_hidden_key: false };
        let map = pack::table_map(&table, &[Vec::new(), Vec::new(), Vec::new()], head).expect("usual types");
        let mut version =
            TableMap::parse_of(&map, FLAVOUR).expect("our own").to_table_version(None).expect("it has names");
        let key = |name: &str, column: u16| {
            UniqueKey::of_parts(name, &[IndexPart { column, prefix: kinds[usize::from(column)].prefix }])
        };
        version.unique_keys.extend(kinds[0].prefix.map(|_| key(PRIMARY, 0)));
        version.unique_keys.push(key("code", 1));
        TextTable { kinds, version: Arc::new(version), map }
    }

    /// What tells a row from all others, also from those with which it cannot be in one table.
    pub fn identity(&self, row: &TextRow) -> String {
        if self.kinds[0].collation == CZECH_CI { row.texts[0].clone() } else { row.texts[0].to_lowercase() }
    }

    /// Whether the index on this column takes the rows for equal.
    pub fn is_equal_in(&self, column: u16, one: &TextRow, other: &TextRow) -> bool {
        one.equals(other, IndexPart { column, prefix: self.kinds[usize::from(column)].prefix })
    }

    /// Whether the table cannot hold both rows.
    pub fn clash(&self, one: &TextRow, other: &TextRow) -> bool {
        self.is_equal_in(0, one, other) || self.is_equal_in(1, one, other)
    }

    pub fn key(&self, row: &TextRow) -> KeyHash {
        TableKeys::new(&self.version).primary(&self.version.columns, &[Value::Bytes(row.texts[0].as_bytes())])
    }

    pub fn read(&self, image: &[u8]) -> TextRow {
        let values: Vec<Value<'_>> =
            Values::new(&self.version.columns, image).collect::<Result<_, _>>().expect("our own");
        let [Value::Bytes(name), Value::Bytes(code), Value::Int(n)] = values[..] else {
            panic!("{values:?}")
        };
        TextRow { texts: [name, code].map(|text| String::from_utf8_lossy(text).into_owned()), n }
    }

    fn image(&self, row: &TextRow) -> Vec<u8> {
        let values = [row.texts[0].clone(), row.texts[1].clone(), row.n.to_string()];
        let values = values.map(|text| Some(text.into_bytes()));
        pack::image(&self.version.columns, &values, |_| false).expect("texts and a number")
    }

    pub fn event(&self, before: Option<&TextRow>, after: Option<&TextRow>) -> Vec<u8> {
        let (kind, bitmaps): (_, &[u8]) = match (before, after) {
            (None, _) => (EventType::WriteRowsV2, &[7]),
            (Some(_), Some(_)) => (EventType::UpdateRowsV2, &[7, 7]),
            (Some(_), None) => (EventType::DeleteRowsV2, &[7]),
        };
        let images: Vec<u8> = before.into_iter().chain(after).flat_map(|row| self.image(row)).collect();
        // Table id, flags, no extra data, three columns.
        let body = [&[1, 0, 0, 0, 0, 0, 1, 0, 2, 0, 3], bitmaps, &images].concat();
        let event_size = (HEADER_BYTES + body.len()) as u32;
        let header = EventHeader { timestamp: 0, kind, server_id: 1, event_size, log_pos: 0, flags: 0 };
        [&self.map[..], &header.to_bytes(), &body].concat()
    }
}
