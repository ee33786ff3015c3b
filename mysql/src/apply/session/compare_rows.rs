//! Lets the server compare stored rows with the before-image or after-image of incoming changes.
//!
//! Row versions normally show whether the writer had seen the stored row. This comparison is for rows whose
//! versions are unknown, and for detecting lost writes.

use weft_core::apply::applier::fit::ColumnFit;
use weft_core::apply::applier::step::ReadRow;
use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::Column;
use weft_core::common::tables::quote;
use weft_core::common::transaction::Span;

use super::TargetSession;
use crate::apply::errors::StepFailure;
use crate::apply::json::has_no_text;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KeyColumn, LiteralRows};
use crate::apply::values;

/// A table, its key columns, the key values, and the requests for each key.
type KeyList<'a> = (&'a Shape, &'a [KeyColumn], LiteralRows<'a>, &'a [&'a Vec<usize>]);

/// Returns the list indexes of the rows that equal their image. Each row is compared with the first of its
/// requests that has an image.
pub(super) async fn rows(
    session: &mut TargetSession,
    (shape, key, literals, requests): KeyList<'_>,
    rows: &[ReadRow],
    image: fn(&ReadRow) -> Option<Span>,
) -> Result<Vec<usize>, StepFailure> {
    let (table, mut alike) = (&shape.table.name, Vec::new());
    for compared in expressions(session, shape, rows, requests, image)? {
        let statement = sql::select(session.dialect, &format!("k.i,{compared}"), table, key, literals);
        for row in session.rows_of(table, &statement, "comparing rows of").await? {
            let number = values::row_number(&session.options, &row, requests.len())?;
            alike.extend((row.get_opt(1).and_then(Result::ok) == Some(1_u8)).then_some(number));
        }
    }
    Ok(alike)
}

/// Builds expressions over the key list `k` and the table `t` that are 1 if the row equals the image. Each
/// leaves room in a packet for the keys.
fn expressions(
    session: &TargetSession,
    shape: &Shape,
    rows: &[ReadRow],
    requests: &[&Vec<usize>],
    image: fn(&ReadRow) -> Option<Span>,
) -> Result<Vec<String>, StepFailure> {
    let bytes_max = session.packet_bytes / 2;
    let mut cases: Vec<String> = Vec::new();
    for (number, requests) in requests.iter().enumerate() {
        let compared = requests.iter().find_map(|request| Some((&rows[*request], image(&rows[*request])?)));
        let Some((ReadRow { row, only_changed, .. }, before)) = compared else { continue };
        let table = &row.delivery.tables[usize::from(row.table)];
        let values = values::decode(&session.options, table, row.delivery.transaction.bytes(before))?;
        let own = only_changed
            .then(|| values::decode(&session.options, table, row.delivery.transaction.bytes(row.image)));
        let own = own.transpose()?.unwrap_or_default();
        let compared = table
            .columns
            .iter()
            .zip(&values)
            .enumerate()
            .filter(|(at, (_, value))| own.get(*at) != Some(*value));
        let Some(condition) = is_alike(shape, compared.map(|(_, compared)| compared), bytes_max) else {
            continue;
        };
        let case = format!(" WHEN {number} THEN {condition}");
        match cases.last_mut().filter(|last| last.len() + case.len() <= bytes_max) {
            Some(last) => last.push_str(&case),
            None => cases.push(case),
        }
    }
    Ok(cases.into_iter().map(|cases| format!("CASE k.i{cases} ELSE 0 END")).collect())
}

/// Builds the condition that a row has these values. Returns `None` if the table could not store one, or the
/// condition is too long.
fn is_alike<'a>(
    shape: &Shape,
    values: impl Iterator<Item = (&'a Column, &'a Value<'a>)>,
    bytes_max: usize,
) -> Option<String> {
    let mut condition = String::from("1");
    for (column, value) in values {
        let here = shape.table.column(&column.name).map(|at| &shape.table.columns[at]);
        // Generated columns follow from the others, and may be missing from images.
        let Some(here) = here.filter(|here| !here.generated && !here.is_system()) else { continue };
        let mut literal = String::new();
        ColumnFit::new(column, here).write_compared(&mut literal, value, column).ok()?;
        condition.push_str(" AND ");
        condition.push_str(&equals(here, &literal));
        if condition.len() > bytes_max {
            return None;
        }
    }
    Some(condition)
}

/// Builds an exact comparison, which also distinguishes characters that the collation treats as equal.
fn equals(column: &Column, literal: &str) -> String {
    let name = format!("t.{}", quote(&column.name));
    let kind = column.column_type.as_deref().unwrap_or_default();
    if kind.eq_ignore_ascii_case("json") {
        format!("{name}<=>CAST({literal} AS JSON)")
    } else if has_no_text(column) {
        format!("HEX({name})<=>HEX({literal})")
    } else if column.text_collation().is_some() {
        format!("CONVERT({name} USING utf8mb4) COLLATE utf8mb4_bin<=>CONVERT({literal} USING utf8mb4)")
    } else {
        format!("{name}<=>{literal}")
    }
}
