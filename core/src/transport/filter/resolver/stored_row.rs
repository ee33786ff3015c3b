//! Checks whether a row that the conflict log stores as SQL literals can still be written after its table was
//! altered.
//!
//! A literal is meant for a column of one type. Another type may read it differently without an error: a
//! label's number as another label, a time in another zone, or a UUID as sixteen characters. A name may also
//! belong to another column by now.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::capture::ddl::lineage::Lineage;
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{Column, TableVersion, is_same_column};
use crate::common::scn::Scn;

/// A row's literals by column name, without generated columns. `None` means NULL.
pub type Literals = BTreeMap<String, Option<String>>;

/// The columns that the table had when a row was stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredColumns {
    /// The type of each column, by its name.
    types: BTreeMap<String, String>,
    /// A column that got its name after this SCN is a different column.
    named_at: Scn,
}

impl StoredColumns {
    pub fn of(table: &TableVersion, lineage: &Lineage) -> StoredColumns {
        let types = stored(table).map(|column| (column.name.clone(), type_of(column).to_owned())).collect();
        StoredColumns { types, named_at: lineage.last_named_at() }
    }

    /// Notes that the literal under this name is for a column of this type.
    pub fn set(&mut self, name: &str, column: &Column) {
        self.types.insert(name.to_owned(), type_of(column).to_owned());
    }

    /// Whether the present table would store each value unchanged, or refuse it with an error.
    ///
    /// The values of dropped columns are left out, unless a column was added too. That may be the same column
    /// under a new name, because the lineage lacks unlogged statements.
    pub fn fit(&self, row: &Literals, now: &TableVersion, lineage: &Lineage) -> bool {
        let is_new = |column: &Column| {
            lineage.named_at(&column.name) > self.named_at
                || !self.types.keys().any(|name| is_same_column(name, &column.name))
        };
        row.iter().all(|(name, literal)| match (now.column(name).map(|at| &now.columns[at]), literal) {
            (None, _) => !stored(now).any(is_new),
            (Some(column), _) if column.generated => true,
            (Some(column), _) if is_new(column) => false,
            (Some(column), None) => column.nullable,
            (Some(column), Some(_)) => {
                self.types.get(name).is_some_and(|then| reads_alike(then, type_of(column)))
            }
        })
    }
}

fn stored(table: &TableVersion) -> impl Iterator<Item = &Column> {
    table.columns.iter().filter(|column| !column.generated)
}

fn type_of(column: &Column) -> &str {
    column.column_type.as_deref().unwrap_or_default()
}

/// Whether a literal for the type `then` means the same in the type `now`. A strict server refuses values
/// that are out of range or too long, except for trailing spaces.
fn reads_alike(then: &str, now: &str) -> bool {
    if then == now {
        return true;
    }
    let (then, now) = (SqlType::read(then), SqlType::read(now));
    let is_integer = |name| matches!(name, "tinyint" | "smallint" | "mediumint" | "int" | "bigint");
    let is_bytes = |name: &str| name == "varbinary" || name.ends_with("blob");
    let keeps_digits = |place| now.number(place).unwrap_or(0) >= then.number(place).unwrap_or(0);
    match (then.name, now.name) {
        (from, to) if is_integer(from) => is_integer(to) || to == "decimal",
        ("decimal", "decimal") => keeps_digits(1),
        ("float" | "double", "double") => now.number(1).is_none(),
        ("bit", "bit") => true,
        ("time", "time") | ("datetime", "datetime") | ("timestamp", "timestamp") => keeps_digits(0),
        ("enum", "enum") | ("set", "set") => now.labels().starts_with(&then.labels()),
        (from, to) if is_bytes(to) => is_bytes(from) || from == "binary",
        (from, "char") if from != "char" => false,
        _ => then.characters().zip(now.characters()).is_some_and(|(then, now)| now >= then),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;
    use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
    use crate::common::tables::TableName;

    fn table(columns: &[(&str, &str)]) -> TableVersion {
        let typed = |(name, kind): &(&str, &str)| Column {
            column_type: Some(kind.trim_end_matches(" not null").to_owned()),
            nullable: !kind.ends_with(" not null"),
            ..column(name, 0, 0, 0)
        };
        TableVersion {
            name: TableName::new("shop", "t"),
            columns: columns.iter().map(typed).collect(),
            primary_key: Vec::new(),
            unique_keys: Vec::new(),
            foreign_keys: Vec::new(),
            exact: true,
        }
    }

    /// A row with this in its column `v`.
    fn fits(literal: Option<&str>, then: &[(&str, &str)], now: &[(&str, &str)]) -> bool {
        let row = Literals::from([("v".to_owned(), literal.map(str::to_owned))]);
        let lineage = Lineage::default();
        StoredColumns::of(&table(then), &lineage).fit(&row, &table(now), &lineage)
    }

    #[test]
    fn a_value_fits_a_type_that_was_widened_and_not_the_way_back() {
        for (narrow, wide) in [
            ("int(11)", "decimal(12,2)"),
            ("decimal(10,2)", "decimal(12,4)"),
            ("float", "double"),
            ("double(6,2)", "double"),
            ("datetime", "datetime(6)"),
            ("enum('a','b')", "enum('a','b','c')"),
            ("binary(4)", "blob"),
            ("char(9)", "varchar(9)"),
            ("varchar(9)", "varchar(20)"),
            ("varchar(9)", "text"),
        ] {
            let fits = |then, now| fits(Some("1"), &[("v", then)], &[("v", now)]);
            assert_eq!((fits(narrow, wide), fits(wide, narrow)), (true, false), "{narrow} and {wide}");
        }
    }

    #[test]
    fn a_value_does_not_fit_a_type_that_reads_its_literal_otherwise() {
        for (one, other) in [
            ("enum('a','b')", "enum('b','a')"),
            ("enum('a','b')", "varchar(9)"),
            ("uuid", "char(36)"),
            ("timestamp", "datetime"),
            ("bigint", "double"),
            ("varbinary(9)", "varchar(9)"),
            ("", "int"),
        ] {
            for (then, now) in [(one, other), (other, one)] {
                assert!(!fits(Some("1"), &[("v", then)], &[("v", now)]), "{then} to {now}");
                assert!(fits(None, &[("v", then)], &[("v", now)]), "NULL of {then} to {now}");
            }
        }
        assert!(!fits(None, &[("v", "timestamp")], &[("v", "timestamp not null")]));
    }

    #[test]
    fn a_column_may_go_or_come_but_not_both_as_when_it_is_renamed() {
        let fits = |now| fits(Some("1"), &[("id", "int"), ("v", "int")], now);
        assert!(fits(&[("Id", "int")]));
        assert!(fits(&[("id", "int"), ("V", "bigint"), ("w", "int")]));
        assert!(!fits(&[("id", "int"), ("w", "int")]));
    }

    #[test]
    fn a_value_does_not_fit_another_column_that_has_got_its_name_since() {
        let both = table(&[("v", "int"), ("w", "int")]);
        let lineage = |clauses: &[&str]| {
            let entry = |(at, clause)| CatalogEntry {
                id: CatalogId(at),
                began: Scn::of_transaction(1, 1, u64::from(at)),
                what: CatalogItem::Ddl {
                    schema: "shop".to_owned(),
                    statement: format!("ALTER TABLE t {clause}"),
                },
            };
            Lineage::of(&Vec::from_iter((1..).zip(clauses).map(entry)), &both.name, Scn::ZERO)
        };
        let row = Literals::from([("v".to_owned(), Some("1".to_owned()))]);
        let fits = |before: &[&str], since: &[&str]| {
            StoredColumns::of(&both, &lineage(before)).fit(&row, &both, &lineage(&[before, since].concat()))
        };
        let again = ["DROP v", "ADD v INT"];
        assert!(fits(&again, &["MODIFY v INT", "DROP w", "ADD w INT"]));
        assert!(!fits(&[], &again) && !fits(&again, &again));
        assert!(!fits(&[], &["RENAME COLUMN v TO w, RENAME COLUMN w TO v"]));
    }
}
