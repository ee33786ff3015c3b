//! Turns rows into SQL literals by column name, and stores them in the column `weft.conflict.loser`.
//!
//! A row can then be written again exactly as it was, long after its image is gone. Stored literals are trusted, because
//! whoever may write to the schema `weft` may act as Weft.

mod legacy;

use serde::Deserialize;
use weft_core::apply::applier::fit::{ColumnFit, Unfit};
use weft_core::apply::applier::literal::{ERROR_VALUE, LiteralError, write_literal};
use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::formats::Formats;
use weft_core::common::tables::quote;
use weft_core::transport::filter::resolver::{Literals, StoredColumns};

use super::json::{BINARY, has_no_text, is_bit, object_of};
use super::shape::Shape;
pub(super) use legacy::from_log;

/// The version of [`StoredRow`]. Its predecessor, which has no number, is in [`legacy`].
const FORMAT: u8 = 2;

/// The JSON object in `weft.conflict.loser`.
#[derive(Deserialize)]
struct StoredRow {
    format: u8,
    literals: Literals,
    columns: StoredColumns,
}

/// The literals of table `t`'s row, as a JSON object made by the server; NULL where that is [too long](object_of).
pub(super) fn expression(shape: &Shape) -> String {
    expression_of(shape.table.columns.iter().filter(|column| !column.generated))
}

/// Like [`expression`], for only these columns.
pub(super) fn expression_of<'a>(columns: impl Iterator<Item = &'a Column>) -> String {
    object_of(columns, literal_of)
}

/// An expression whose value is the literal; NULL for NULL.
fn literal_of(column: &Column) -> String {
    let name = format!("t.{}", quote(&column.name));
    let kind = column.column_type.as_deref().unwrap_or_default().to_ascii_lowercase();
    let is = |names: &[&str]| names.iter().any(|name| kind.starts_with(name));
    let hexadecimal = |introducer: &str, value: &str| format!("CONCAT('{introducer}X''',HEX({value}),'''')");
    if is(&["enum", "set"]) || is_bit(column) {
        // On MySQL, `+0` gives a double, which is too imprecise for a SET with 64 members.
        let number = format!("CAST(CAST({name} AS UNSIGNED) AS CHAR)");
        return if is(&["enum"]) { format!("IF({number}='0','{ERROR_VALUE}',{number})") } else { number };
    }
    if has_no_text(column) || column.collation == BINARY {
        return hexadecimal("", &name);
    }
    if column.collation != 0 || is(&["json"]) {
        return hexadecimal("_utf8mb4 ", &format!("CONVERT({name} USING utf8mb4)"));
    }
    if is(&["float", "double"]) {
        // A FLOAT prints fewer digits than it has; as a double it prints them all. A DOUBLE would lose some so: MySQL prints 22
        // characters of an expression.
        let digits = format!("CAST({name}{} AS CHAR)", if is(&["float"]) { "*1e0" } else { "" });
        // The integer literal `-0` would lose the sign.
        return format!("IF({digits}='-0','-0e0',{digits})");
    }
    if is(&["tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year"]) {
        return format!("CAST({name} AS CHAR)");
    }
    format!("IF(ISNULL({name}),NULL,QUOTE(CAST({name} AS CHAR)))")
}

/// The text that the conflict log stores for a row. `literals` is a JSON object.
pub(super) fn stored(literals: &str, columns: &StoredColumns, formats: Formats) -> String {
    let columns = serde_json::to_string(columns).expect("texts are JSON");
    match formats {
        Formats::Current => format!(r#"{{"format":{FORMAT},"literals":{literals},"columns":{columns}}}"#),
        Formats::Previous => legacy::write(literals, columns),
    }
}

/// Reads a stored row of any format. Rows from release 43a3a41 have no columns.
///
/// # Errors
/// The text is not a stored row, or has a newer format.
pub(super) fn read_stored(text: &str) -> serde_json::Result<(Literals, Option<StoredColumns>)> {
    match serde_json::from_str(text) {
        Ok(StoredRow { format: FORMAT, literals, columns }) => Ok((literals, Some(columns))),
        _ => legacy::read(text),
    }
}

/// Encodes a decoded source row for the conflict log, with each value as it would have been written to the
/// target's column. A value that does not fit is stored for a column like the source's, which the target may
/// still get. `columns` are the target's.
///
/// # Errors
/// A value has no literal.
pub(super) fn stored_of_values(
    source: &TableVersion,
    values: &[Value<'_>],
    target: &TableVersion,
    mut columns: StoredColumns,
    formats: Formats,
) -> Result<String, LiteralError> {
    let mut literals = Literals::new();
    for (column, value) in source.columns.iter().zip(values).filter(|(column, _)| !column.generated) {
        let there = column_at(target, column);
        let name = &there.unwrap_or(column).name;
        let mut text = String::new();
        match there.map(|there| ColumnFit::new(column, there).write(&mut text, value, column)) {
            Some(Ok(())) => {}
            Some(Err(Unfit::NoLiteral(error))) => return Err(error),
            Some(Err(Unfit::Altered(_))) | None => {
                write_literal(&mut text, value, column)?;
                columns.set(name, column);
            }
        }
        literals.insert(name.clone(), (*value != Value::Null).then_some(text));
    }
    Ok(stored(&serde_json::to_string(&literals).expect("texts are JSON"), &columns, formats))
}

/// The primary key: names, and the literals that the target finds the row by, in the key's order.
///
/// # Errors
/// A value that has no literal.
pub(super) fn key_of(
    source: &TableVersion,
    values: &[Value<'_>],
    target: &TableVersion,
) -> Result<Vec<(String, String)>, LiteralError> {
    let places = source.primary_key.iter().map(|at| usize::from(*at));
    places
        .map(|at| {
            let (column, mut text) = (&source.columns[at], String::new());
            let fit = ColumnFit::new(column, column_at(target, column).unwrap_or(column));
            fit.write_key(&mut text, &values[at], column)?;
            Ok((column.name.clone(), text))
        })
        .collect()
}

fn column_at<'a>(target: &'a TableVersion, column: &Column) -> Option<&'a Column> {
    target.column(&column.name).map(|at| &target.columns[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_that_release_43a3a41_recorded_stays_a_value() {
        assert_eq!(from_log(Some(r#"'"a'"'"#.into())), "_utf8mb4 X'22612722'");
        assert_eq!(from_log(Some("'2026-01-01'".into())), "'2026-01-01'");
    }

    #[test]
    fn stored_rows_of_all_formats_are_read() {
        // A table may have a column with the name of a field.
        let bare = r#"{"format": "2", "v": null}"#;
        let literals = Literals::from([("format".to_owned(), Some("2".to_owned())), ("v".to_owned(), None)]);
        let columns =
            r#"{"types": {"format": "int"}, "named_at": "00001-0000000001-000000000000004-0000000000"}"#;
        let columns: StoredColumns = serde_json::from_str(columns).expect("records have them so");
        assert_eq!(read_stored(bare).expect("it is a row"), (literals.clone(), None));
        let [previous, current] =
            [Formats::Previous, Formats::Current].map(|formats| stored(bare, &columns, formats));
        for text in [&previous, &current] {
            assert_eq!(read_stored(text).expect("it is a row"), (literals.clone(), Some(columns.clone())));
        }
        let as_released: Literals = serde_json::from_str(&previous).expect("release e7a59f37 reads it");
        assert_eq!(as_released.keys().collect::<Vec<_>>(), ["", "format", "v"]);
        assert!(read_stored(&current.replacen(r#""format":2"#, r#""format":3"#, 1)).is_err());
    }
}
