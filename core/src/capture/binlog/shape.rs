//! A table's definition as the server reports it, which supplies what the binlog omits. The server reports
//! the current definition, but an event may be older than the last ALTER. The definition is therefore matched
//! to the event's columns by name.

use crate::common::catalog::index::{IndexPart, IndexParts};
use crate::common::catalog::{ForeignKey, TableVersion, UniqueKey, is_same_column};

/// A table's definition as the server reports it. The fields are those of [`Column`](crate::common::catalog::Column)
/// and [`TableVersion`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableShape {
    pub columns: Vec<ColumnShape>,
    /// Indexes into `columns`, in key order.
    pub primary_key: Vec<u16>,
    pub unique_keys: Vec<UniqueKey>,
    pub foreign_keys: Vec<ForeignKey>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ColumnShape {
    pub name: String,
    /// Empty if the type is unknown.
    pub column_type: String,
    /// Collation id; 63 for binary strings, 0 if not a character column.
    pub collation: u16,
    pub nullable: bool,
    pub default: Option<String>,
    pub generated: bool,
}

impl TableShape {
    /// Returns the columns with these names, in this order, and the keys on them. If `names` is empty, it
    /// returns the whole definition, provided that it has `count` columns.
    pub(super) fn of_columns(&self, names: &[String], count: usize) -> Option<TableShape> {
        let keyed = self.foreign_keys.iter().flat_map(|key| &key.columns).chain(&self.primary_key);
        let mut keyed = keyed.copied().chain(self.unique_keys.iter().flat_map(UniqueKey::part_columns));
        let is_valid = keyed.all(|column| usize::from(column) < self.columns.len());
        if names.is_empty() {
            return (is_valid && self.columns.len() == count).then(|| self.clone());
        }
        if !is_valid {
            return None;
        }
        let of_name = |name: &String| self.columns.iter().find(|column| is_same_column(&column.name, name));
        let columns = names
            .iter()
            .map(|name| ColumnShape { name: name.clone(), ..of_name(name).cloned().unwrap_or_default() });
        let place = |column: &u16| {
            let name = &self.columns[usize::from(*column)].name;
            let place = names.iter().position(|one| is_same_column(one, name));
            place.and_then(|place| u16::try_from(place).ok())
        };
        // This gives `None` if a column of the key did not exist yet, or had another name.
        let key = |columns: &[u16]| columns.iter().map(place).collect::<Option<Vec<u16>>>();
        let unique = |one: &UniqueKey| {
            let parts =
                one.parts().into_iter().map(|part| Some(IndexPart { column: place(&part.column)?, ..part }));
            Some(UniqueKey::of_parts(one.server_name(), &parts.collect::<Option<IndexParts>>()?))
        };
        let foreign = |one: &ForeignKey| Some(ForeignKey { columns: key(&one.columns)?, ..one.clone() });
        Some(TableShape {
            columns: columns.collect(),
            primary_key: key(&self.primary_key).unwrap_or_default(),
            unique_keys: self.unique_keys.iter().filter_map(unique).collect(),
            foreign_keys: self.foreign_keys.iter().filter_map(foreign).collect(),
        })
    }
}

impl From<&TableVersion> for TableShape {
    /// The shape as the schema history has it.
    fn from(table: &TableVersion) -> TableShape {
        let columns = table.columns.iter().map(|column| ColumnShape {
            name: column.name.clone(),
            column_type: column.column_type.clone().unwrap_or_default(),
            collation: column.collation,
            nullable: column.nullable,
            default: column.default.clone(),
            generated: column.generated,
        });
        TableShape {
            columns: columns.collect(),
            primary_key: table.primary_key.clone(),
            unique_keys: table.unique_keys.clone(),
            foreign_keys: table.foreign_keys.clone(),
        }
    }
}
