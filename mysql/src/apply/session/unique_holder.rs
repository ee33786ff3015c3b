//! Finds the row that holds a unique value which an incoming row needs, and builds the event or statement
//! that evicts it.
//!
//! Other sites may have to delete that row too, so it must be an ordinary row image. Its values are read as
//! text, and encoded in the binlog layout of the source's table.

use std::sync::Arc;

use weft_core::apply::applier::batch::flavour_of;
use weft_core::apply::applier::step::{Found, LockRow};
use weft_core::capture::binlog::image::Values;
use weft_core::capture::binlog::pack;
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::value::Value;
use weft_core::capture::binlog::write::row_event;
use weft_core::capture::key::TableKeys;
use weft_core::capture::key::prefix::truncate;
use weft_core::capture::key::rivals::{rival_parts, source_distinguishes};
use weft_core::common::catalog::TableVersion;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::quote;

use super::TargetSession;
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KeyColumn};
use crate::apply::values::{decode, printed_values, row_number};
use crate::key_match::KeyMatch;

/// Locks and reads the rows that hold the values, and returns each with its index in `literals`. `requests`
/// has one entry for each value, and the first one's table version gives the layout.
pub(super) async fn read(
    session: &mut TargetSession,
    requests: &[&LockRow],
    shape: &Arc<Shape>,
    key: &[KeyColumn],
    literals: &[Vec<String>],
) -> Result<Vec<(usize, Found)>, StepFailure> {
    let first = requests[0];
    let table = Arc::clone(&first.delivery.tables[usize::from(first.table)]);
    let mut what = vec![String::from("k.i")];
    for column in &table.columns {
        what.push(match shape.table.column(&column.name) {
            Some(at) if !shape.table.columns[at].is_system() => {
                pack::printed(column, &format!("t.{}", quote(&column.name)))
            }
            _ => String::from("NULL"),
        });
    }
    let statement = sql::select(session.dialect, &what.join(","), &table.name, key, literals);
    let rows = session.rows_of(&table.name, &statement, "locking rows by a unique key of").await?;
    let unreadable = |error| {
        let place = session.options.place();
        let reason = StopCode::RowUnreadable
            .because(format!("a table map event of {} cannot be read for {place}: {error}", table.name));
        StepFailure::does_not_fit(reason.about([&table.name]))
    };
    let table_map = first.delivery.table_map(first.table).map_err(unreadable)?;
    let flavour = flavour_of(&first.delivery.format);
    let mut keys = TableKeys::new(&table);
    let mut holders = Vec::with_capacity(rows.len());
    for row in rows {
        let number = row_number(&session.options, &row, literals.len())?;
        // Only the primary key is needed to delete the row.
        let may_omit = |column| !table.primary_key.contains(&column);
        let image = pack::image(&table.columns, &printed_values(row, 1), may_omit).map_err(|error| {
            let reason = StopCode::RowRejected.because(format!(
                "a row of {} at {} has a unique value that a newer row needs, and Weft cannot delete it: \
                 {error}. Delete or change that row yourself. Weft then continues automatically",
                table.name,
                session.options.place()
            ));
            StepFailure::does_not_fit(reason.about([&table.name]))
        })?;
        let values: Vec<_> = Values::new(&table.columns, &image)
            .collect::<Result<_, _>>()
            .expect("an image that was packed just now can be read");
        if session.options.by_version {
            let LockRow { delivery, table: of, image, .. } = requests[number];
            let source = &*delivery.tables[usize::from(*of)];
            let wanted = decode(&session.options, source, delivery.transaction.bytes(*image))?;
            let rows = [(source, &wanted[..]), (&*table, &values[..])];
            if key.iter().any(|column| {
                source_distinguishes(rows, &shape.table, &column.name, column.matching.prefix())
            }) {
                continue;
            }
        }
        let key = keys.primary(&table.columns, &values);
        let delete_events = row_event(RowsKind::Delete, &table_map, &image, flavour).map_err(unreadable)?;
        holders.push((number, Found::Holder { key, delete_events }));
    }
    Ok(holders)
}

/// The statement that deletes the holder of the value that a row of the `source` has in this unique key.
pub(super) fn delete(
    session: &mut TargetSession,
    (source, shape): (&TableVersion, &Shape),
    mapping: &Mapping<'_>,
    unique: u16,
    row: &[Value<'_>],
) -> Result<String, StepFailure> {
    let parts = rival_parts(source, unique, &shape.table).ok_or(StepFailure::Reshaped)?;
    let (mut places, mut columns, mut truncated) = (Vec::new(), Vec::new(), row.to_vec());
    for part in parts {
        let at = usize::from(part.column);
        places.push(at);
        columns.push((source.columns[at].name.as_str(), KeyMatch::of_part(part.prefix)));
        truncated[at] = truncate(&source.columns[at], row[at], part.prefix);
    }
    let mut key = shape.matched_columns(columns.into_iter()).map_err(|_| StepFailure::Reshaped)?;
    session.holder_search.choose(&source.name, &mut key);
    let mut own_key = mapping.key.clone();
    for (column, at) in own_key.iter_mut().zip(&mapping.key_at) {
        column.matching = KeyMatch::of_row_key(&source.columns[*at]);
    }
    let (values, own_values) = (mapping.literals(&places, &truncated)?, mapping.key_literals(row)?);
    Ok(sql::delete_holder(&source.name, (&key[..], &values[..]), (&own_key[..], &own_values[..])))
}
