//! Encodes rows as JSON objects for the conflict log. The text is the same whether the server prints a stored
//! row or Weft decodes a row image.

use weft_core::apply::applier::fit::ColumnFit;
use weft_core::apply::applier::merge::is_exact_number;
use weft_core::apply::applier::printed::text;
use weft_core::apply::verify::from_hex;
use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::tables::quote;
use weft_core::transport::filter::resolver::Row;

use super::shape::Shape;
use super::sql::{bytes_literal, text_literal};

/// If a row's JSON is longer than this, the conflict log gets only the beginning of each value.
const JSON_BYTES_MAX: usize = 64 << 10;
/// Collation id of binary strings.
pub(super) const BINARY: u16 = 63;

/// The row of table `t` as a JSON object: text as text, everything else as the server prints it,
/// bytes in hexadecimal. NULL where that is [too long](object_of).
pub(super) fn expression(shape: &Shape) -> String {
    of_columns(shown(&shape.table))
}

/// The same for only these columns.
pub(super) fn of_columns<'a>(columns: impl Iterator<Item = &'a Column>) -> String {
    object_of(columns, |column| printed(column, &name_of(column)))
}

/// Converts a value of such an object to SQL. Returns `None` if it is not valid for this column.
pub(super) fn literal_of(column: &Column, text: &str) -> Option<String> {
    if column.collation == BINARY {
        Some(bytes_literal(&from_hex(text.strip_prefix("0x")?)?))
    } else if is_bit(column) {
        text.parse::<u64>().ok().map(|number| number.to_string())
    } else if column.column_type.as_deref().is_some_and(is_exact_number)
        && text.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte))
    {
        // A quoted value would be compared as a floating-point number.
        Some(text.to_owned())
    } else {
        Some(text_literal(text))
    }
}

/// [`expression`], or for a long row the beginning of each value.
pub(super) fn bounded(shape: &Shape) -> String {
    bounded_of(&shape.table)
}

/// Like [`bounded`], for a table whose shape is not available.
pub(super) fn bounded_of(table: &TableVersion) -> String {
    let whole = of_columns(shown(table));
    let short = beginnings(table, JSON_BYTES_MAX / 4 / shown(table).count());
    format!("IF(LENGTH({whole}) <= {JSON_BYTES_MAX}, {whole}, {short})")
}

/// [`expression`] with at most so many characters of each value.
pub(super) fn beginnings(table: &TableVersion, characters: usize) -> String {
    let left = |value: String| format!("LEFT({value},{characters})");
    object_of(shown(table), |column| {
        let value = if may_be_long(column) { left(name_of(column)) } else { name_of(column) };
        left(printed(column, &value))
    })
}

/// An expression for a JSON object of these columns of table `t`. It is NULL if the object or any value
/// exceeds `max_allowed_packet`. The server would silently turn such a value into NULL, and restoring the row
/// would then lose it.
pub(super) fn object_of<'a>(
    columns: impl Iterator<Item = &'a Column>,
    value_of: impl Fn(&Column) -> String,
) -> String {
    let (mut fields, mut lost) = (Vec::new(), Vec::new());
    for column in columns {
        let value = value_of(column);
        fields.push(format!("{},{value}", text_literal(&column.name)));
        if may_be_long(column) {
            lost.push(format!("{} IS NOT NULL AND IFNULL(LENGTH({value}),-1)<0", name_of(column)));
        }
    }
    let object = format!("JSON_OBJECT({})", fields.join(","));
    if lost.is_empty() { object } else { format!("IF({},NULL,{object})", lost.join(" OR ")) }
}

fn shown(table: &TableVersion) -> impl Iterator<Item = &Column> {
    table.columns.iter().filter(|column| !column.is_system())
}

fn name_of(column: &Column) -> String {
    format!("t.{}", quote(&column.name))
}

fn printed(column: &Column, value: &str) -> String {
    match column.collation {
        0 if is_bit(column) => format!("CAST({value}+0 AS CHAR)"),
        0 if has_no_text(column) => format!("CONCAT('0x',HEX({value}))"),
        BINARY => format!("CONCAT('0x',HEX({value}))"),
        _ => format!("CAST({value} AS CHAR)"),
    }
}

/// Whether the column's values can exceed 64 KiB. Vectors cannot, and MySQL does not truncate them.
fn may_be_long(column: &Column) -> bool {
    const KINDS: [&str; 5] = ["mediumblob", "longblob", "mediumtext", "longtext", "json"];
    let kind = column.column_type.as_deref().unwrap_or_default();
    KINDS.iter().any(|name| kind.starts_with(name)) || has_no_text(column) && !kind.starts_with("vector")
}

pub(super) fn is_bit(column: &Column) -> bool {
    column.column_type.as_deref().is_some_and(|kind| kind.starts_with("bit"))
}

/// Whether the column has a spatial or vector type, which the server cannot cast to text.
pub(super) fn has_no_text(column: &Column) -> bool {
    const KINDS: [&str; 5] = ["geom", "point", "linestring", "polygon", "vector"];
    column.column_type.as_deref().is_some_and(|kind| KINDS.iter().any(|name| kind.contains(name)))
}

/// The primary key of a row that the server printed.
pub(super) fn key_in(table: &TableVersion, row: &str) -> Option<String> {
    let mut row: serde_json::Map<String, serde_json::Value> = serde_json::from_str(row).ok()?;
    let key = table.primary_key.iter().map(|at| row.remove_entry(&table.columns[usize::from(*at)].name));
    Some(serde_json::Value::Object(key.collect::<Option<_>>()?).to_string())
}

/// An expression for a JSON object of those row values that the target's columns store in another time zone.
/// Returns `None` if there are none.
pub(super) fn moments(source: &TableVersion, values: &[Value<'_>], target: &TableVersion) -> Option<String> {
    let field = |(column, value): (&Column, &Value<'_>)| {
        let fit = ColumnFit::new(column, &target.columns[target.column(&column.name)?]);
        let mut literal = String::new();
        fit.changes_zone(value, column).then(|| fit.write_key(&mut literal, value, column))?.ok()?;
        Some(format!("{},CAST({literal} AS CHAR)", text_literal(&column.name)))
    };
    let fields: Vec<String> = source.columns.iter().zip(values).filter_map(field).collect();
    (!fields.is_empty()).then(|| format!("JSON_OBJECT({})", fields.join(",")))
}

/// The decoded row as a JSON object of texts, with its [`moments`] as far as the server could read them.
pub(super) fn object(table: &TableVersion, values: &[Value<'_>], mut moments: Row) -> String {
    let fields: serde_json::Map<String, serde_json::Value> = table
        .columns
        .iter()
        .zip(values)
        .filter(|(column, _)| !column.is_system())
        .map(|(column, value)| {
            let text = moments.remove(&column.name).flatten().or_else(|| text(value, column));
            (column.name.clone(), text.into())
        })
        .collect();
    serde_json::Value::Object(fields).to_string()
}

/// The primary key of a decoded row, as a JSON object.
pub(super) fn key(table: &TableVersion, values: &[Value<'_>]) -> String {
    let of_key =
        table.primary_key.iter().map(|at| (&table.columns[usize::from(*at)], &values[usize::from(*at)]));
    serde_json::Value::from_iter(of_key.map(|(column, value)| (column.name.clone(), text(value, column))))
        .to_string()
}
