//! Columns that MariaDB fills by itself: the period of a table `WITH SYSTEM VERSIONING`, and the hashes behind unique
//! keys over long values (`USING HASH`). Row images have them, be they shown to statements or not.
//!
//! The catalog knows them by `column_type`: no type that a user may give a column ends like these.

use super::{Column, TableVersion};

/// Ends the type of the column that says since when a row is as it is.
pub const ROW_START: &str = " GENERATED ALWAYS AS ROW START";
/// Ends the type of the column that says until when a row was as it is; at its greatest value it still is.
pub const ROW_END: &str = " GENERATED ALWAYS AS ROW END";
/// Ends the type of the column that a unique key over long values has instead of them. No statement can name it.
pub const ROW_HASH: &str = " GENERATED ALWAYS AS ROW HASH";
/// What the server calls such a column, before its number.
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

    /// Whether the column says since when a row is as it is.
    pub fn is_row_start(&self) -> bool {
        self.ends_as(ROW_START)
    }

    /// Whether the column says until when a row was as it is.
    pub fn is_row_end(&self) -> bool {
        self.ends_as(ROW_END)
    }

    /// Whether the server fills it by itself, with what means nothing elsewhere.
    pub fn is_system(&self) -> bool {
        [ROW_START, ROW_END, ROW_HASH].iter().any(|end| self.ends_as(end))
    }
}

/// Whether users see the column. They do not see those that servers keep for themselves.
pub fn is_shown(column: &Column) -> bool {
    !column.is_system() && !column.name.starts_with("!hidden!")
}

impl TableVersion {
    /// Whether the server keeps what its rows were.
    pub fn is_versioned(&self) -> bool {
        self.columns.iter().any(Column::is_row_end)
    }

    /// Whether it is no table but a sequence.
    pub fn is_sequence(&self) -> bool {
        self.primary_key.is_empty() && self.columns.iter().map(|column| column.name.as_str()).eq(SEQUENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binlog::testing::column;
    use crate::tables::TableName;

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
