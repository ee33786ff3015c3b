//! Rows as SQL literals by column name, so that a row can be written again exactly as it was, long
//! after its image is gone. Kept in the conflict log.
//!
//! They are taken as they are: whoever may write the schema `weft` may do so as Weft.

use weft_core::binlog::value::Value;
use weft_core::catalog::{Column, TableVersion};
use weft_core::filter::referee::{KeptColumns, Literals};
use weft_core::sink::fit::{ColumnFit, Unfit};
use weft_core::sink::literal::{ERROR_VALUE, LiteralError, write_literal};
use weft_core::tables::quote;

use super::json::{BINARY, has_no_text, is_bit, object_of};
use super::shape::Shape;
use super::sql::text_literal;

/// Under this name a kept row has its [`KeptColumns`]. No column has it, so that the released build passes it over.
const COLUMNS: &str = "";

/// The literals of table `t`'s row, as a JSON object made by the server; NULL where that is [too long](object_of).
pub(super) fn expression(shape: &Shape) -> String {
    expression_of(shape.table.columns.iter().filter(|column| !column.generated))
}

/// The same of some columns.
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
        // To MySQL `+0` is a double, too short for a SET of 64.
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
        // An integer has no sign of zero.
        return format!("IF({digits}='-0','-0e0',{digits})");
    }
    if is(&["tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year"]) {
        return format!("CAST({name} AS CHAR)");
    }
    format!("IF(ISNULL({name}),NULL,QUOTE(CAST({name} AS CHAR)))")
}

/// A literal from the conflict log, as it may go into a statement. The released build put MySQL's JSON between quotes as
/// it was.
pub(super) fn from_log(literal: Option<String>) -> String {
    let Some(literal) = literal else { return "NULL".to_owned() };
    match literal.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(text) if text.contains(['\'', '\\']) => text_literal(text),
        _ => literal,
    }
}

/// A row as the conflict log keeps it, from the JSON object of its literals.
pub(super) fn kept(literals: &str, columns: &KeptColumns) -> String {
    let columns = serde_json::Value::String(serde_json::to_string(columns).expect("texts are JSON"));
    literals.replacen('{', &format!("{{\"{COLUMNS}\":{columns},"), 1)
}

/// The reverse; the released build kept the literals alone.
///
/// # Errors
/// The text is no kept row.
pub(super) fn read_kept(text: &str) -> serde_json::Result<(Literals, Option<KeptColumns>)> {
    let mut literals: Literals = serde_json::from_str(text)?;
    let columns =
        literals.remove(COLUMNS).flatten().map(|columns| serde_json::from_str(&columns)).transpose()?;
    Ok((literals, columns))
}

/// A decoded row of the source's table, as the conflict log keeps it: each value as it would have been written to the
/// target's column. One that cannot be is kept for a column like the source's, which the target may get yet.
/// `columns` are the target's.
///
/// # Errors
/// A value that has no literal.
pub(super) fn kept_of_values(
    source: &TableVersion,
    values: &[Value<'_>],
    target: &TableVersion,
    mut columns: KeptColumns,
) -> Result<String, LiteralError> {
    let mut literals = Literals::new();
    for (column, value) in source.columns.iter().zip(values).filter(|(column, _)| !column.generated) {
        let there = column_at(target, column);
        let name = &there.unwrap_or(column).name;
        let mut text = String::new();
        match there.map(|there| ColumnFit::new(column, there).write(&mut text, value, column)) {
            Some(Ok(())) => {}
            Some(Err(Unfit::NoLiteral(error))) => return Err(error),
            Some(Err(Unfit::Bent(_))) | None => {
                write_literal(&mut text, value, column)?;
                columns.set(name, column);
            }
        }
        literals.insert(name.clone(), (*value != Value::Null).then_some(text));
    }
    Ok(kept(&serde_json::to_string(&literals).expect("texts are JSON"), &columns))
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
    fn json_that_the_released_build_recorded_stays_a_value() {
        assert_eq!(from_log(Some(r#"'"a'"'"#.into())), "_utf8mb4 X'22612722'");
        assert_eq!(from_log(Some("'2026-01-01'".into())), "'2026-01-01'");
    }

    /// The released build reads a kept row as its literals alone, and writes those that its table has a column for.
    #[test]
    fn rows_are_kept_so_that_this_build_and_the_released_one_read_those_of_both() {
        let released = r#"{"id": "1", "v": null}"#;
        let columns =
            r#"{"types": {"id": "int"}, "named_at": "00001-0000000001-000000000000004-0000000000"}"#;
        let columns = serde_json::from_str(columns).expect("records have them so");
        let literals = Literals::from([("id".to_owned(), Some("1".to_owned())), ("v".to_owned(), None)]);
        assert_eq!(read_kept(released).expect("it is a row"), (literals.clone(), None));
        let text = kept(released, &columns);
        assert_eq!(read_kept(&text).expect("it is a row"), (literals, Some(columns)));
        assert_eq!(
            serde_json::from_str::<Literals>(&text).expect("it is a row").keys().collect::<Vec<_>>(),
            ["", "id", "v"]
        );
    }
}
