//! The tables of the model and their foreign keys. Each table has four integer columns, `c0` to `c3`.

use std::sync::{Arc, LazyLock};

use rand::Rng;
use rand::rngs::StdRng;
use weft_core::capture::binlog::event::HEADER_BYTES;
use weft_core::capture::binlog::image::Values;
use weft_core::capture::binlog::pack::{self, MapHead};
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::capture::binlog::value::Value;
use weft_core::capture::key::TableKeys;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::tables::TableName;
use weft_core::transport::cascade::{CascadeKey, ReferentialAction};

/// The name and the primary key of each table.
const SHAPES: [(&str, &[u16]); 9] = [
    ("a", &[0]),
    ("b", &[0]),
    ("c", &[0, 1]),
    ("d", &[0]),
    ("e", &[0]),
    ("keyless", &[]),
    ("tree", &[0]),
    ("unrelated", &[0]),
    ("excluded", &[0]),
];
/// The table that the channel does not have.
pub const EXCLUDED: usize = 8;

/// A table and some of its columns.
type KeyEnd = (usize, &'static [usize]);

/// Children and their parents. Two paths lead from `a` to `d`, and two keys refer to columns that are not unique.
const LINKS: [(KeyEnd, KeyEnd); 8] = [
    ((1, &[1]), (0, &[0])),
    ((2, &[0]), (1, &[0])),
    ((3, &[1, 2]), (2, &[0, 1])),
    ((3, &[3]), (0, &[1])),
    ((4, &[1]), (3, &[3])),
    ((5, &[0]), (1, &[0])),
    ((6, &[1]), (6, &[0])),
    ((6, &[2]), (0, &[0])),
];

pub type ModelRow = [Option<i64>; 4];

#[derive(Debug, Clone, Copy)]
pub struct ModelChange {
    pub table: usize,
    pub before: Option<ModelRow>,
    pub after: Option<ModelRow>,
}

pub struct ModelTable {
    pub version: Arc<TableVersion>,
    pub map: Vec<u8>,
}

pub static TABLES: LazyLock<Vec<ModelTable>> = LazyLock::new(|| {
    SHAPES.iter().zip(1..).map(|((name, key), id)| ModelTable::new(name, key, id)).collect()
});

impl ModelTable {
    fn new(name: &str, key: &[u16], id: u8) -> ModelTable {
        let column = |at: u16| Column {
            name: format!("c{at}"),
            type_code: 0,
            meta: 0,
            nullable: !key.contains(&at),
            unsigned: false,
            collation: 0,
            column_type: Some("int".to_owned()),
            default: None,
            generated: false,
            labels: Vec::new(),
        };
        let table = TableVersion {
            name: TableName::new("shop", name),
            columns: (0..4).map(column).collect(),
            primary_key: key.to_vec(),
            unique_keys: Vec::new(),
            foreign_keys: Vec::new(),
            exact: true,
        };
        let head = MapHead { flavour: Flavour::MySql, server_id: 1, timestamp: 0, has_hidden_key: false };
        let labels = vec![Vec::new(); table.columns.len()];
        let mut map = pack::table_map(&table, &labels, head).expect("usual types");
        map[HEADER_BYTES] = id;
        let read = TableMap::parse_of(&map, Flavour::MySql).expect("our own").to_table_version(None);
        ModelTable { version: Arc::new(read.expect("it has names")), map }
    }

    pub fn image(&self, row: ModelRow) -> Vec<u8> {
        let values = row.map(|value| value.map(|number| number.to_string().into_bytes()));
        pack::image(&self.version.columns, &values, |_| false).expect("no key is NULL")
    }

    pub fn read(&self, image: &[u8]) -> ModelRow {
        let mut values = Values::new(&self.version.columns, image);
        std::array::from_fn(|_| match values.next() {
            Some(Ok(Value::Int(number))) => Some(number),
            Some(Ok(Value::Null)) => None,
            other => panic!("{other:?} is no number"),
        })
    }

    pub fn key_hash(&self, row: ModelRow) -> KeyHash {
        let values = row.map(|value| value.map_or(Value::Null, Value::Int));
        TableKeys::new(&self.version).primary(&self.version.columns, &values)
    }

    pub fn is_in_key(&self, column: usize) -> bool {
        self.version.primary_key.contains(&(column as u16))
    }

    /// By the primary key, or by all columns if there is none.
    fn is_same_row(&self, a: &ModelRow, b: &ModelRow) -> bool {
        (0..4).filter(|at| self.version.is_keyless() || self.is_in_key(*at)).all(|at| a[at] == b[at])
    }
}

pub fn place_of(name: &TableName) -> usize {
    TABLES.iter().position(|table| table.version.name == *name).expect("it is a table of the model")
}

/// Gives the keys random actions. Their names are in the order in which the server carries them out.
pub fn draw_keys(rng: &mut StdRng) -> Vec<CascadeKey> {
    let mut keys = Vec::new();
    for ((child, columns), (parent, referenced)) in LINKS {
        let may_be_null = !columns.iter().any(|at| TABLES[child].is_in_key(*at));
        let [on_delete, on_update] = [(); 2].map(|()| match rng.random_range(0..5) {
            0 => None,
            1 | 2 if may_be_null => Some(ReferentialAction::SetNull),
            _ => Some(ReferentialAction::Cascade),
        });
        let names = |places: &[usize]| Vec::from_iter(places.iter().map(|at| format!("c{at}")));
        keys.push(CascadeKey {
            name: format!("k{}", rng.random::<u32>()),
            child: TABLES[child].version.name.clone(),
            columns: names(columns),
            parent: TABLES[parent].version.name.clone(),
            parent_columns: names(referenced),
            on_delete,
            // InnoDB cascades no update into the table that it comes from.
            on_update: on_update.filter(|_| child != parent),
        });
    }
    keys.retain(|key| key.on_delete.or(key.on_update).is_some());
    keys.sort();
    keys
}

fn places(names: &[String]) -> impl Iterator<Item = usize> {
    names.iter().map(|name| name[1..].parse::<usize>().expect("a column is named by its place"))
}

/// A row's values in these columns.
pub fn values_of(row: &ModelRow, columns: &[String]) -> Vec<Option<i64>> {
    places(columns).map(|at| row[at]).collect()
}

/// The row with other values in these columns.
pub fn with_values(mut row: ModelRow, columns: &[String], values: &[Option<i64>]) -> ModelRow {
    places(columns).zip(values).for_each(|(at, value)| row[at] = *value);
    row
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteError {
    DuplicateKey,
    MissingRow,
}

/// Rows, without any checks of foreign keys.
#[derive(Debug, Clone, Default)]
pub struct ModelDatabase([Vec<ModelRow>; SHAPES.len()]);

impl ModelDatabase {
    pub fn sorted(&self, table: usize) -> Vec<ModelRow> {
        let mut rows = self.0[table].clone();
        rows.sort_unstable();
        rows
    }

    pub fn has(&self, table: usize, row: &ModelRow) -> bool {
        self.find(table, row).is_some()
    }

    /// The row that has the same key.
    pub fn find(&self, table: usize, row: &ModelRow) -> Option<ModelRow> {
        self.0[table].iter().find(|own| TABLES[table].is_same_row(own, row)).copied()
    }

    /// Whether the row refers to a parent that is missing.
    pub fn lacks_parent(&self, key: &CascadeKey, row: &ModelRow) -> bool {
        let wanted = values_of(row, &key.columns);
        !wanted.contains(&None)
            && !self.0[place_of(&key.parent)]
                .iter()
                .any(|parent| values_of(parent, &key.parent_columns) == wanted)
    }

    /// The rows that refer to this parent.
    pub fn children(&self, key: &CascadeKey, parent: &ModelRow) -> Vec<ModelRow> {
        let wanted = values_of(parent, &key.parent_columns);
        let refers = |row: &&ModelRow| !wanted.contains(&None) && values_of(row, &key.columns) == wanted;
        self.0[place_of(&key.child)].iter().filter(refers).copied().collect()
    }

    /// After an error, the caller must go back to an earlier state.
    pub fn write(&mut self, ModelChange { table, before, after }: ModelChange) -> Result<(), WriteError> {
        if let Some(before) = before {
            let at = self.0[table].iter().position(|own| TABLES[table].is_same_row(own, &before));
            self.0[table].remove(at.ok_or(WriteError::MissingRow)?);
        }
        if after.is_some_and(|after| !TABLES[table].version.is_keyless() && self.has(table, &after)) {
            return Err(WriteError::DuplicateKey);
        }
        self.0[table].extend(after);
        Ok(())
    }
}
