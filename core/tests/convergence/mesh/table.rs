//! The one table of the model, as events and images: `UNIQUE (p, q)`, `CHECK (a <= b)`, `n` an unsigned sum, and
//! `g AS (n % 5)`.

use std::sync::{Arc, LazyLock};

use weft_core::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::image::Values;
use weft_core::capture::binlog::pack::{self, MapHead};
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::capture::binlog::value::Value;
use weft_core::capture::binlog::write::{mysql_format, row_event};
use weft_core::capture::key::TableKeys;
use weft_core::capture::mark::Mark;
use weft_core::common::catalog::{Column, TableVersion, UniqueKey};
use weft_core::common::charset::BINARY;
use weft_core::common::flavour::Flavour;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::tables::TableName;

pub const FLAVOUR: Flavour = Flavour::MySql;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    pub id: i64,
    pub p: i64,
    pub q: i64,
    pub a: i64,
    pub b: i64,
    pub n: i64,
}

/// From what to what; None: there is no row.
pub type Event = (Option<Row>, Option<Row>);

pub struct Described {
    pub version: Arc<TableVersion>,
    pub map: Vec<u8>,
}

pub static TABLE: LazyLock<Described> = LazyLock::new(|| {
    let columns = ["id", "p", "q", "a", "b"].map(|name| (name, "int"));
    let columns = [&columns[..], &[("n", "int unsigned"), ("g", "int")]].concat();
    let mut table = describe(TableName::new("shop", "t"), &columns, 1);
    let version = Arc::make_mut(&mut table.version);
    version.unique_keys = vec![UniqueKey { name: "pq".into(), columns: vec![1, 2] }];
    version.columns[6].generated = true;
    table
});

/// The table with `UNIQUE (g)` too.
pub fn with_computed_key() -> Arc<TableVersion> {
    let mut table = (*TABLE.version).clone();
    table.unique_keys.push(UniqueKey { name: "g".into(), columns: vec![6] });
    Arc::new(table)
}

static MARKS: LazyLock<Described> = LazyLock::new(|| {
    let columns = [
        ("channel", "blob"),
        ("source", "blob"),
        ("shard", "int"),
        ("epoch", "bigint"),
        ("body", "longblob"),
    ];
    describe(TableName::new("weft", "mark"), &columns, 2)
});

pub static FORMAT: LazyLock<Format> = LazyLock::new(|| Format::parse(&mysql_format()).expect("our own"));

fn describe(name: TableName, columns: &[(&str, &str)], table_id: u8) -> Described {
    let column = |(name, column_type): &(&str, &str)| Column {
        name: (*name).to_owned(),
        type_code: 0,
        meta: 0,
        nullable: false,
        unsigned: false,
        collation: if column_type.ends_with("blob") { BINARY } else { 0 },
        column_type: Some((*column_type).to_owned()),
        default: None,
        generated: false,
        labels: Vec::new(),
    };
    let (columns, primary_key): (Vec<Column>, _) = (columns.iter().map(column).collect(), vec![0]);
    let labels = vec![Vec::new(); columns.len()];
    let table =
        TableVersion { name, columns, primary_key, unique_keys: vec![], foreign_keys: vec![], exact: true };
    let head = MapHead { flavour: FLAVOUR, server_id: 1, timestamp: 0, has_hidden_key: false };
    let mut map = pack::table_map(&table, &labels, head).expect("usual types");
    map[HEADER_BYTES] = table_id;
    let version =
        TableMap::parse_of(&map, FLAVOUR).expect("our own").to_table_version(None).expect("it has names");
    Described { version: Arc::new(version), map }
}

/// The values of an image. That of `g` is what it says, which need not be what a server would compute.
pub fn values(image: &[u8]) -> Vec<i64> {
    let number = |value| match value {
        Ok(Value::Int(number)) => number,
        Ok(Value::UInt(number)) => number as i64,
        other => panic!("{other:?} is no number"),
    };
    Values::new(&TABLE.version.columns, image).map(number).collect()
}

impl Row {
    pub fn values(self) -> [i64; 7] {
        let Row { id, p, q, a, b, n } = self;
        [id, p, q, a, b, n, n % 5]
    }

    pub fn image(self) -> Vec<u8> {
        let values = self.values().map(|value| Some(value.to_string().into_bytes()));
        pack::image(&TABLE.version.columns, &values, |_| false).expect("numbers")
    }

    pub fn read(image: &[u8]) -> Row {
        let [id, p, q, a, b, n, _] = values(image)[..] else { panic!("{image:?} is no row") };
        Row { id, p, q, a, b, n }
    }

    pub fn key(self) -> KeyHash {
        TableKeys::new(&TABLE.version).primary(&TABLE.version.columns, &[Value::Int(self.id)])
    }

    pub fn passes_check(self) -> bool {
        self.a <= self.b
    }
}

pub fn event((before, after): Event) -> Vec<u8> {
    let (kind, bitmaps): (_, &[u8]) = match (before, after) {
        (None, _) => (EventType::WriteRowsV2, &[127]),
        (Some(_), Some(_)) => (EventType::UpdateRowsV2, &[127, 127]),
        (Some(_), None) => (EventType::DeleteRowsV2, &[127]),
    };
    let images: Vec<u8> = [before, after].into_iter().flatten().flat_map(Row::image).collect();
    // Table id, flags, no extra data, seven columns.
    let body = [&[1, 0, 0, 0, 0, 0, 1, 0, 2, 0, 7], bitmaps, &images].concat();
    let event_size = (HEADER_BYTES + body.len()) as u32;
    let header = EventHeader { timestamp: 0, kind, server_id: 1, event_size, log_pos: 0, flags: 0 };
    [&TABLE.map[..], &header.to_bytes(), &body].concat()
}

/// The row that the events in a mark write; None: they delete it.
pub fn written_by(events: &[u8]) -> Option<Row> {
    let image = &events[events.len() - Row { id: 0, p: 0, q: 0, a: 0, b: 0, n: 0 }.image().len()..];
    let kind = EventHeader::parse(&events[TABLE.map.len()..]).expect("our own").kind;
    (kind == EventType::WriteRowsV2).then(|| Row::read(image))
}

pub fn mark_event(mark: &Mark) -> Vec<u8> {
    let values =
        [b"orders".to_vec(), b"source".to_vec(), b"0".to_vec(), b"1".to_vec(), mark.encode()].map(Some);
    let image = pack::image(&MARKS.version.columns, &values, |_| false).expect("bytes and numbers");
    row_event(RowsKind::Write, &MARKS.map, &image, FLAVOUR).expect("our own")
}
