//! One way, a row whose key changes takes along what it has in columns that only the target has.
//!
//! It is deleted and inserted all the same: each key has a version of its own, and one event would give both the same to
//! whoever reads this target. Two ways nothing goes along: the write that brought the value loses to the delete, on record.

use std::collections::HashMap;
use std::sync::Arc;

use weft_core::catalog::Column;
use weft_core::catalog::sql_type::SqlType;
use weft_core::delivery::Delivery;
use weft_core::sink::step::{RowWrite, WriteOp};

use super::row_group::RowGroup;
use super::{TargetSession, own_values};
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::shape::Shape;
use crate::apply::values;

/// Of the rows that one step has deleted under their old keys and not yet inserted, by their changes.
#[derive(Default)]
pub(super) struct MovedValues(HashMap<(usize, u32), Vec<String>>);

impl MovedValues {
    /// Reads those of the moves in a run, before it deletes their rows.
    pub(super) async fn read(
        &mut self,
        session: &mut TargetSession,
        run: &RowGroup<'_>,
        shape: &Shape,
        mapping: &Mapping<'_>,
    ) -> Result<(), StepFailure> {
        if session.options.by_version || mapping.only_there.is_empty() {
            return Ok(());
        }
        let mut asked = Vec::new();
        for (number, row) in run.rows.iter().enumerate() {
            if let (WriteOp::Delete { before }, true) = (row.op, row.is_of_move()) {
                let old =
                    values::decode(&session.options, &run.table, row.delivery.transaction.bytes(before))?;
                asked.push((mapping.key_literals(&old)?, number));
            }
        }
        let columns: Vec<&Column> = mapping.only_there.iter().map(|at| &shape.table.columns[*at]).collect();
        for (number, mut literals) in
            own_values::read(session, &run.table.name, mapping, &columns, &asked).await?
        {
            // As at any other update: somebody may look for changed rows by such a column.
            let value = |column: &&Column| match shape.follow_clock.contains(&column.name) {
                true => now(column),
                false => literals.remove(&column.name).flatten().unwrap_or_else(|| "NULL".to_owned()),
            };
            self.0.insert(change_of(&run.rows[number]), columns.iter().map(value).collect());
        }
        Ok(())
    }

    /// What the row that this inserts brings along, parallel to [`Mapping::only_there`].
    pub(super) fn take(&mut self, row: &RowWrite) -> Option<Vec<String>> {
        self.0.remove(&change_of(row))
    }
}

fn change_of(row: &RowWrite) -> (usize, u32) {
    (Arc::<Delivery>::as_ptr(&row.delivery).addr(), row.row)
}

fn now(column: &Column) -> String {
    let decimals = SqlType::read(column.column_type.as_deref().unwrap_or_default()).number(0);
    format!("NOW({})", decimals.unwrap_or(0))
}
