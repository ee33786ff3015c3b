//! Recognizes the columns that MariaDB fills itself: the period of a table `WITH SYSTEM VERSIONING`, and the
//! hash columns of unique keys on long values (`USING HASH`). Row images contain these columns even if SQL
//! statements cannot see them.
//!
//! The catalog flags such a column with a suffix of `column_type`. No type that a user can declare has one of
//! these suffixes.

use super::{Column, TableVersion};

/// The type suffix of the column that holds the time at which a row version became current.
pub const ROW_START: &str = " GENERATED ALWAYS AS ROW START";
/// The type suffix of the column that holds the time at which a row version ended. A current row has the
/// maximum value.
pub const ROW_END: &str = " GENERATED ALWAYS AS ROW END";
/// The type suffix of the hidden hash column of a unique key on long values. No statement can refer to this
/// column.
pub const ROW_HASH: &str = " GENERATED ALWAYS AS ROW HASH";
/// The server names a hash column with this prefix and a number.
pub const ROW_HASH_NAME: &str = "DB_ROW_HASH_";

/// The columns of every sequence, which is a table of one row in the binlog.
const SEQUENCE: [&str; 8] = [
    "next_not_cached_value",
    "minimum_value",
    "maximum_value",
    "start_value",
    "increment",
    "cache_size",
    "cycle_option",
    "cycle_count",
];

impl Column {
    fn ends_as(&self, words: &str) -> bool {
        self.column_type.as_deref().is_some_and(|kind| kind.ends_with(words))
    }

    /// Whether this is the `ROW START` column of a system-versioned table.
    pub fn is_row_start(&self) -> bool {
        self.ends_as(ROW_START)
    }

    /// Whether this is the `ROW END` column of a system-versioned table.
    pub fn is_row_end(&self) -> bool {
        self.ends_as(ROW_END)
    }

    /// Whether the server fills the column itself, with values that mean nothing on another server.
    pub fn is_system(&self) -> bool {
        [ROW_START, ROW_END, ROW_HASH].iter().any(|end| self.ends_as(end))
    }
}

/// Whether users can see the column. Servers hide their internal columns.
pub fn is_shown(column: &Column) -> bool {
    !column.is_system() && !column.name.starts_with("!hidden!")
}

impl TableVersion {
    /// Whether the table is system-versioned.
    pub fn is_versioned(&self) -> bool {
        self.columns.iter().any(Column::is_row_end)
    }

    /// Whether this is a sequence and not a real table.
    pub fn is_sequence(&self) -> bool {
        self.primary_key.is_empty() && self.columns.iter().map(|column| column.name.as_str()).eq(SEQUENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;
    use crate::common::tables::TableName;

    #[test]
    fn a_sequence_is_known_by_its_columns() {
        let of = |names: &[&str]| TableVersion {
            name: TableName::new("shop", "numbers"),
            columns: names.iter().map(|name| column(name, 8, 0, 0)).collect(),
            primary_key: vec![],
            unique_keys: vec![],
            foreign_keys: vec![],
            exact: true,
        };
        assert!(of(&SEQUENCE).is_sequence());
        assert!(!of(&SEQUENCE[1..]).is_sequence());
        assert!(!TableVersion { primary_key: vec![0], ..of(&SEQUENCE) }.is_sequence());
    }
}
