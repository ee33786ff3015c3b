//! Checks whether Weft can compare a table's keys exactly as the server does, and whether the source and the
//! target of a channel hash them alike.
//!
//! A primary key identifies a row by its whole values: by their collation keys if the collation is supported,
//! and otherwise by their bytes. The server may consider two such rows equal, because of a prefix or the
//! collation. Weft then treats them as two rows that compete for one unique value, and the newer one keeps
//! it.

use super::collation;
use super::prefix::can_truncate;
use crate::capture::key::PRIMARY;
use crate::common::catalog::index::IndexPart;
use crate::common::catalog::{Column, TableVersion, UniqueKey, is_same_column};
use crate::common::charset;

/// A key whose values cannot be compared as the server does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InexactKey<'a> {
    /// [`PRIMARY`] or the unique key's name.
    pub key: &'a str,
    /// The column that cannot be compared exactly, or `None` if the key's values are not in row images.
    pub column: Option<&'a Column>,
}

/// The first key of the table that cannot be compared exactly.
pub fn inexact_key(table: &TableVersion) -> Option<InexactKey<'_>> {
    let primary = inexact_column(table, &IndexPart::whole(&table.primary_key));
    if primary.is_some() {
        return Some(InexactKey { key: PRIMARY, column: primary });
    }
    table.unique_keys.iter().find_map(|key| {
        let parts = key.parts();
        let column = inexact_column(table, &parts);
        (column.is_some() || parts.is_empty()).then(|| InexactKey { key: key.server_name(), column })
    })
}

/// The first column in which these parts of a key cannot be compared as the server does.
pub(super) fn inexact_column<'a>(table: &'a TableVersion, parts: &[IndexPart]) -> Option<&'a Column> {
    parts.iter().find_map(|part| {
        let column = table.columns.get(usize::from(part.column))?;
        (!is_compared_exactly(column) || part.prefix.is_some() && !can_truncate(column)).then_some(column)
    })
}

/// The first unique key whose values are not in row images, so that not even the server can be asked who holds them.
pub fn unseen_key(table: &TableVersion) -> Option<&UniqueKey> {
    table.unique_keys.iter().find(|key| key.parts().is_empty())
}

/// Whether the primary key has a column that identifies rows by its bytes.
pub fn is_known_by_bytes(table: &TableVersion) -> bool {
    inexact_column(table, &IndexPart::whole(&table.primary_key)).is_some()
}

/// The primary key, if it has a prefix.
pub fn primary_with_prefix(table: &TableVersion) -> Option<&UniqueKey> {
    table.unique_keys.iter().find(|key| key.has_prefix() && key.server_name() == PRIMARY)
}

/// Whether the value has the same hash as a shorter one that the server may consider different. In an
/// unsupported collation, the hash ignores all trailing 0x20 bytes.
pub fn is_ambiguous(column: &Column, value: &[u8]) -> bool {
    let Some(id) = key_collation(column).filter(|id| !collation::supported(*id)) else { return false };
    match charset::of_collation(id) {
        // The bytes 0x20 0x20 encode the character U+2020.
        Some("ucs2" | "utf16" | "utf16le") => value.ends_with(b"  "),
        Some("utf32") => false,
        _ => value.ends_with(b" ") && !collation::pads(id),
    }
}

/// Whether the table's keys are on whole columns and are compared exactly, but an earlier release did not
/// support one of their collations.
pub(super) fn is_newly_exact(table: &TableVersion) -> bool {
    let keys = table.unique_keys.iter().map(|key| &key.columns).chain([&table.primary_key]);
    let mut columns = keys.flatten().filter_map(|at| table.columns.get(usize::from(*at)));
    columns.any(|column| key_collation(column).is_some_and(collation::is_newly_supported))
        && !table.unique_keys.iter().any(UniqueKey::has_prefix)
        && inexact_key(table).is_none()
}

/// Whether values of the column are compared as the server does.
pub fn is_compared_exactly(column: &Column) -> bool {
    key_collation(column).is_none_or(collation::supported)
}

/// The collation by which a key compares the column's values, if any. ENUM and SET labels have a collation
/// too, but their values are compared as numbers.
fn key_collation(column: &Column) -> Option<u16> {
    /// `MYSQL_TYPE_ENUM`, `MYSQL_TYPE_SET`: table maps have them as the type, or in the metadata of
    /// `MYSQL_TYPE_STRING`.
    const LABELS: [u8; 2] = [247, 248];
    let kind = if column.type_code == 254 { column.meta as u8 } else { column.type_code };
    // A table that was read from the information schema has no type codes.
    let is_labelled = |told: &str| told.starts_with("enum(") || told.starts_with("set(");
    let has_labels =
        LABELS.contains(&kind) || kind == 0 && column.column_type.as_deref().is_some_and(is_labelled);
    column.text_collation().filter(|_| !has_labels)
}

/// Why the rows of two tables do not get the same key hashes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeysDiffer {
    #[error("its primary key at the target differs from the one at the source")]
    Columns,
    #[error("column {column} of its primary key has type {there} at the target and {here} at the source")]
    Type { column: String, here: String, there: String },
    #[error(
        "column {column} of its primary key has collation {} at the target and {} at the source",
        collation::name_of(*there),
        collation::name_of(*here)
    )]
    Collation { column: String, here: u16, there: u16 },
}

/// Checks that a row has the same key hash at the source and at the target. Types that are unknown at either
/// end are assumed to match.
///
/// # Errors
/// The first difference.
pub fn check_keys_match(source: &TableVersion, target: &TableVersion) -> Result<(), KeysDiffer> {
    if source.primary_key.len() != target.primary_key.len() {
        return Err(KeysDiffer::Columns);
    }
    for (here, there) in source.primary_key.iter().zip(&target.primary_key) {
        match (source.columns.get(usize::from(*here)), target.columns.get(usize::from(*there))) {
            (Some(here), Some(there)) if is_same_column(&here.name, &there.name) => {
                check_columns_match(here, there)?
            }
            _ => return Err(KeysDiffer::Columns),
        }
    }
    Ok(())
}

fn check_columns_match(here: &Column, there: &Column) -> Result<(), KeysDiffer> {
    let column = here.name.clone();
    if let (Some(own), Some(other)) = (&here.column_type, &there.column_type)
        && hashed_as(own) != hashed_as(other)
    {
        return Err(KeysDiffer::Type { column, here: own.clone(), there: other.clone() });
    }
    match (key_collation(here), key_collation(there)) {
        (Some(here), Some(there)) if !collation::alike(here, there) => {
            Err(KeysDiffer::Collation { column, here, there })
        }
        _ => Ok(()),
    }
}

/// Whether a value has the same hash in two key columns. Each is given as its printed type and, if it has
/// one, its collation id.
pub fn values_hash_alike(here: (&str, Option<u16>), there: (&str, Option<u16>)) -> bool {
    let kind = hashed_as(here.0);
    let compared_alike = match (here.1, there.1) {
        (Some(here), Some(there)) if kind == TEXT => collation::alike(here, there),
        _ => true,
    };
    kind == hashed_as(there.0) && compared_alike
}

/// The result of [`hashed_as`] for character types.
const TEXT: &str = "text";

/// What values of a type are hashed as, by the type as the server prints it.
fn hashed_as(column_type: &str) -> &str {
    let end = column_type.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(column_type.len());
    match &column_type[..end] {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year" => "integer",
        "float" | "double" => "double",
        "date" | "datetime" => "datetime",
        "enum" | "set" => "number of a label",
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => TEXT,
        "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => "bytes",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;
    use crate::common::tables::TableName;

    const VARCHAR: u8 = 15;
    const STRING: u8 = 254;
    /// No collation of any release has this number.
    const STRANGE: u16 = 9999;

    fn table(columns: Vec<Column>, primary_key: Vec<u16>, unique: Vec<u16>) -> TableVersion {
        let unique_keys = vec![UniqueKey { name: "by_name".into(), columns: unique }];
        TableVersion {
            name: TableName::new("shop", "t"),
            columns,
            primary_key,
            unique_keys,
            foreign_keys: Vec::new(),
            exact: true,
        }
    }

    #[test]
    fn a_collation_that_cannot_be_weighed_is_named_with_its_key_and_column() {
        let columns = || {
            vec![column("id", 3, 0, 0), column("name", VARCHAR, 40, STRANGE), column("at", VARCHAR, 40, 45)]
        };
        let found = |primary, unique| {
            let table = table(columns(), primary, unique);
            let column = |one: InexactKey<'_>| one.column.map(|column| column.name.clone());
            inexact_key(&table).map(|one| (one.key.to_owned(), column(one)))
        };
        assert_eq!(found(vec![0, 2], vec![2]), None, "a column outside of all keys does not count");
        assert_eq!(found(vec![0, 1], vec![2]), Some(("PRIMARY".into(), Some("name".into()))));
        assert_eq!(found(vec![0], vec![2, 1]), Some(("by_name".into(), Some("name".into()))));
        assert_eq!(found(vec![0], vec![]), Some(("by_name".into(), None)), "over an expression");
    }

    #[test]
    fn labels_are_numbers_whatever_the_collation_of_their_names() {
        for code in [247, 248] {
            let direct = table(vec![column("kind", code, 0, STRANGE)], vec![0], vec![0]);
            let packed =
                table(vec![column("kind", STRING, 0x100 | u16::from(code), STRANGE)], vec![0], vec![0]);
            assert_eq!((inexact_key(&direct), inexact_key(&packed)), (None, None));
        }
    }

    fn typed(column_type: &str, collation: u16) -> TableVersion {
        let column = Column { column_type: Some(column_type.into()), ..column("id", VARCHAR, 0, collation) };
        table(vec![column], vec![0], vec![])
    }

    #[test]
    fn keys_meet_where_a_value_has_one_hash_at_both_ends() {
        let meet =
            |a: (&str, u16), b: (&str, u16)| check_keys_match(&typed(a.0, a.1), &typed(b.0, b.1)).is_ok();
        assert!(meet(("int(10) unsigned", 0), ("bigint", 0)));
        assert!(!meet(("int(10) unsigned", 0), ("decimal(10,0)", 0)));
        assert!(!meet(("timestamp", 0), ("datetime(6)", 0)));
        assert!(!meet(("binary(16)", 63), ("varbinary(16)", 63)));
        assert!(meet(("uuid", 63), ("uuid", 0)), "the binlog calls it a binary string");
        assert!(meet(("varchar(9)", 45), ("char(9)", 33)), "the same weights in both");
        assert!(!meet(("varchar(9)", 45), ("varchar(9)", 46)));
        assert!(!meet(("varchar(9)", 46), ("varchar(9)", 46 + 1024)));
        let differ = check_keys_match(&typed("varchar(9)", 45), &typed("varchar(9)", 46));
        assert!(differ.is_err_and(|cause| cause.to_string().contains("column id")));
    }

    #[test]
    fn values_meet_as_the_keys_of_whole_tables_do() {
        for (a, b) in [
            (("int(11)", 0), ("bigint", 0)),
            (("int(11)", 0), ("char(9)", 45)),
            (("varchar(9)", 45), ("char(9)", 33)),
            (("varchar(9)", 45), ("varchar(9)", 46)),
            (("binary(16)", 63), ("varbinary(16)", 63)),
        ] {
            let collation = |of: u16| (of > 0).then_some(of);
            let meet = values_hash_alike((a.0, collation(a.1)), (b.0, collation(b.1)));
            assert_eq!(meet, check_keys_match(&typed(a.0, a.1), &typed(b.0, b.1)).is_ok(), "{a:?} {b:?}");
        }
        assert!(values_hash_alike(("enum('a')", Some(45)), ("enum('a')", Some(46))), "labels are numbers");
    }

    #[test]
    fn keys_over_other_columns_do_not_meet() {
        let columns = || vec![column("a", 3, 0, 0), column("b", 3, 0, 0)];
        let of = |key: Vec<u16>| table(columns(), key, vec![]);
        assert_eq!(check_keys_match(&of(vec![0, 1]), &of(vec![0, 1])), Ok(()));
        for other in [vec![1, 0], vec![0], vec![]] {
            assert_eq!(check_keys_match(&of(vec![0, 1]), &of(other)), Err(KeysDiffer::Columns));
        }
    }
}
