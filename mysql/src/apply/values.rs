//! Decodes values from row images and query results, and converts them to SQL literals. An unreadable value
//! fails the step.

use weft_core::apply::applier::fit::ColumnFit;
use weft_core::apply::applier::literal::{LiteralError, write_literal};
use weft_core::capture::binlog::image::Values;
use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::stop::StopCode;

use super::TargetOptions;
use super::errors::StepFailure;

/// The values of an image, one per column.
pub(super) fn decode<'a>(
    options: &TargetOptions,
    table: &'a TableVersion,
    image: &'a [u8],
) -> Result<Vec<Value<'a>>, StepFailure> {
    Values::new(&table.columns, image).collect::<Result<Vec<_>, _>>().map_err(|error| {
        let reason = StopCode::RowUnreadable.because(format!(
            "a row of {} for {} cannot be read: {error}. Skip this change, and then copy the table again",
            table.name,
            options.place()
        ));
        StepFailure::does_not_fit(reason.about([&table.name]))
    })
}

/// The value as SQL.
pub(super) fn literal(
    options: &TargetOptions,
    table: &TableVersion,
    value: &Value<'_>,
    column: &Column,
) -> Result<String, StepFailure> {
    let mut text = String::new();
    write_literal(&mut text, value, column).map_err(|error| no_literal(options, table, &error))?;
    Ok(text)
}

/// The failure for a row that cannot be written as SQL.
pub(super) fn no_literal(options: &TargetOptions, table: &TableVersion, error: &LiteralError) -> StepFailure {
    let reason = StopCode::TableDiffers.because(format!(
        "a row of {} cannot be written as SQL at {}: {error}. Give the table the same definition at both \
         sites, so that its rows are applied as row events",
        table.name,
        options.place()
    ));
    StepFailure::does_not_fit(reason.about([&table.name]))
}

/// Returns the row's index in the statement's key list, which is selected as the first column.
///
/// # Errors
/// The index is missing, or is not below `count`.
pub(super) fn row_number(
    options: &TargetOptions,
    row: &mysql_async::Row,
    count: usize,
) -> Result<usize, StepFailure> {
    let number = row.get_opt(0).and_then(Result::ok).filter(|number| *number < count);
    number.ok_or_else(|| {
        let place = options.place();
        StepFailure::refused(StopCode::ServerError.because(format!(
            "{place} returned a row that is not among the {count} rows that Weft asked for"
        )))
    })
}

/// Returns a result row's values in text form, from the column `from` on. `None` is NULL.
pub(super) fn printed_values(row: mysql_async::Row, from: usize) -> Vec<Option<Vec<u8>>> {
    let bytes = |value| if let mysql_async::Value::Bytes(bytes) = value { Some(bytes) } else { None };
    row.unwrap().into_iter().skip(from).map(bytes).collect()
}

/// Returns the literal by which the target finds the value at index `at`. `fit` converts it to the target's
/// column.
pub(super) fn key_literal(
    options: &TargetOptions,
    table: &TableVersion,
    values: &[Value<'_>],
    at: usize,
    fit: Option<&ColumnFit>,
) -> Result<String, StepFailure> {
    let (value, column) = (&values[at], &table.columns[at]);
    let Some(fit) = fit else { return literal(options, table, value, column) };
    let mut text = String::new();
    fit.write_key(&mut text, value, column).map_err(|error| no_literal(options, table, &error))?;
    Ok(text)
}
