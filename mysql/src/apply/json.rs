//! Rows as JSON objects, for the conflict log: the same texts whether the server prints the row or
//! an image is decoded here.

use weft_core::binlog::value::Value;
use weft_core::catalog::{Column, TableVersion};
use weft_core::filter::referee::Row;
use weft_core::sink::fit::ColumnFit;
use weft_core::sink::merge::is_exact_number;
use weft_core::sink::printed::text;
use weft_core::tables::quote;
use weft_core::verify::from_hex;

use super::shape::Shape;
use super::sql::{bytes_literal, text_literal};

/// Of a row that is longer as JSON, the conflict log gets the beginning of each value.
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

/// A value of such an object as SQL. None: it is no value of this column.
pub(super) fn literal_of(column: &Column, text: &str) -> Option<String> {
    if column.collation == BINARY {
        Some(bytes_literal(&from_hex(text.strip_prefix("0x")?)?))
    } else if is_bit(column) {
        text.parse::<u64>().ok().map(|number| number.to_string())
    } else if column.column_type.as_deref().is_some_and(is_exact_number)
        && text.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte))
    {
        // A text would be compared with it as a floating-point number.
        Some(text.to_owned())
    } else {
        Some(text_literal(text))
    }
}

/// [`expression`], or for a long row the beginning of each value.
pub(super) fn bounded(shape: &Shape) -> String {
    bounded_of(&shape.table)
}

/// The same for a table of which no shape is at hand.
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

/// A JSON object of these columns of table `t`; NULL where it is longer than `max_allowed_packet`. For one value that is, a
/// server gives NULL and no error: whoever wrote the row again would lose it.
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

/// Others have 64 KiB at most. So have vectors, which MySQL does not cut.
fn may_be_long(column: &Column) -> bool {
    const KINDS: [&str; 5] = ["mediumblob", "longblob", "mediumtext", "longtext", "json"];
    let kind = column.column_type.as_deref().unwrap_or_default();
    KINDS.iter().any(|name| kind.starts_with(name)) || has_no_text(column) && !kind.starts_with("vector")
}

pub(super) fn is_bit(column: &Column) -> bool {
    column.column_type.as_deref().is_some_and(|kind| kind.starts_with("bit"))
}

/// Shapes and vectors: the server casts them to no text.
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

/// A JSON object, as SQL, of those values of a decoded row that the target's columns have in another zone; None: there are none.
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

/// The primary key of a decoded row, likewise.
pub(super) fn key(table: &TableVersion, values: &[Value<'_>]) -> String {
    let of_key =
        table.primary_key.iter().map(|at| (&table.columns[usize::from(*at)], &values[usize::from(*at)]));
    serde_json::Value::from_iter(of_key.map(|(column, value)| (column.name.clone(), text(value, column))))
        .to_string()
}
