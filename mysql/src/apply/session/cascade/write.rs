//! Deletes or updates the children that a cascade has locked.
//!
//! Row events fire no triggers and set no automatic values, just as the source's cascade did not. Where the session or the
//! table does not allow them, the rows are written by SQL.

use std::sync::Arc;

use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::system::is_shown;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::stop::StopCode;
use weft_core::common::tables::quote;
use weft_core::transport::cascade::{CascadeRow, ChildWrite};

use super::{layout, places_of};
use crate::apply::TargetOptions;
use crate::apply::errors::StepFailure;
use crate::apply::session::{TargetSession, row_events, unverified_marks};
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KEYS_MAX};
use crate::apply::values::{decode, literal};

/// One row for a statement: the places of the columns that change, and the literals of its key and of their new values.
type ListedChange = (Vec<usize>, Vec<String>);

pub(super) async fn children(session: &mut TargetSession, write: &ChildWrite) -> Result<(), StepFailure> {
    let shape = session.shape(&write.key.child).await?;
    if !takes_events(session, write, &shape) {
        return by_sql(session, write, &shape).await;
    }
    let whole = match layout(session, &shape, (0..shape.table.columns.len()).collect()).await {
        // No table map can describe one of its other columns.
        Err(StepFailure::Refused { reason, .. }) if reason.code == StopCode::RowUnreadable => {
            return by_sql(session, write, &shape).await;
        }
        whole => whole?,
    };
    let names: Vec<String> = write.rows.table.columns.iter().map(|column| column.name.clone()).collect();
    let places = places_of(&session.options, &write.key, &whole.version, &names)?;
    row_events::replay_children(session, &whole.packed.map, &places, write).await
}

fn takes_events(session: &TargetSession, write: &ChildWrite, shape: &Shape) -> bool {
    let table = &shape.table;
    let is_update = write.rows().any(|row| row.after.is_some());
    // MariaDB 10.11 does not compute such a column again for an event, and corrupts its index.
    let depends_on_key = |column: &Column| {
        let expression = column.default.as_deref().map(str::to_lowercase);
        let uses =
            |name: &String| expression.as_ref().is_none_or(|text| text.contains(&quote(name).to_lowercase()));
        column.generated && write.key.columns.iter().any(uses)
    };
    let needs_sql = table.is_keyless()
        || !table.columns.iter().all(is_shown)
        || is_update && table.columns.iter().any(depends_on_key)
        || shape.is_copied()
        || session.options.history.is_followed_by_triggers(&table.name);
    session.replayer.may_replay() && !needs_sql
}

/// Rows are found by their primary key. In a table without one, all rows with the same foreign key change together.
async fn by_sql(session: &mut TargetSession, write: &ChildWrite, shape: &Shape) -> Result<(), StepFailure> {
    let (options, table) = (Arc::clone(&session.options), &*write.rows.table);
    let event = if write.rows().any(|row| row.after.is_some()) { "UPDATE" } else { "DELETE" };
    unverified_marks::mark_if_fired_by(session, event, &table.name).await?;
    let by = match table.is_keyless() {
        true => places_of(&options, &write.key, table, &write.key.columns)?,
        false => table.primary_key.iter().map(|at| usize::from(*at)).collect(),
    };
    let name_of = |at: &usize| table.columns[*at].name.clone();
    let names: Vec<String> = by.iter().map(name_of).collect();
    let key = shape.key_columns(names.iter().map(String::as_str)).map_err(|_| StepFailure::Reshaped)?;
    let is_repeat =
        |at: &usize| at.checked_sub(1).is_some_and(|last| write.rows.get(last) == write.rows.get(*at));
    let rows = write
        .range
        .clone()
        .filter(|at| !is_repeat(at))
        .map(|at| listed(&options, table, &by, write.rows.get(at)));
    let mut changes = rows.collect::<Result<Vec<ListedChange>, StepFailure>>()?;
    changes.sort();
    changes.dedup();
    let mut statements = Vec::new();
    for some in changes.chunk_by(|(a, _), (b, _)| a == b).flat_map(|alike| alike.chunks(KEYS_MAX)) {
        let columns: Vec<String> = some[0].0.iter().map(name_of).collect();
        let literals: Vec<Vec<String>> = some.iter().map(|(_, literals)| literals.clone()).collect();
        statements.push(match columns.is_empty() {
            true => sql::delete(session.dialect, &table.name, &key, &literals),
            false => sql::update_listed(
                session.dialect,
                &table.name,
                &key,
                (&columns, &shape.on_update_columns),
                &literals,
            ),
        });
    }
    let doing = format!("writing {}", table.name);
    for statement in statements {
        session.ask(&statement, &doing).await?;
    }
    Ok(())
}

fn listed(
    options: &TargetOptions,
    table: &TableVersion,
    by: &[usize],
    row: CascadeRow<'_>,
) -> Result<ListedChange, StepFailure> {
    let before = decode(options, table, row.before)?;
    let after = row.after.map(|image| decode(options, table, image)).transpose()?.unwrap_or_default();
    let changed: Vec<usize> = (0..after.len()).filter(|at| before[*at] != after[*at]).collect();
    let of = |values: &[Value<'_>], at: usize| literal(options, table, &values[at], &table.columns[at]);
    let literals = by.iter().map(|at| of(&before, *at)).chain(changed.iter().map(|at| of(&after, *at)));
    let literals = literals.collect::<Result<Vec<String>, StepFailure>>()?;
    Ok((changed, literals))
}
