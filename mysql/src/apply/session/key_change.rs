//! Preserves the values of target-only columns when a row's primary key changes in a one-way channel.
//!
//! The row is still deleted and inserted, because each key has its own version, and a single event would give
//! both keys the same one when this target is captured. In a two-way channel nothing is preserved: the write
//! that set the value loses to the delete, and is recorded in the conflict log.

use std::collections::HashMap;
use std::sync::Arc;

use weft_core::apply::applier::step::{RowWrite, WriteOp};
use weft_core::common::catalog::Column;
use weft_core::common::catalog::sql_type::SqlType;
use weft_core::transport::delivery::Delivery;

use super::row_group::RowGroup;
use super::{TargetSession, target_only_values};
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::shape::Shape;
use crate::apply::values;

/// The values of rows that a step has deleted under their old keys and not yet inserted, by change.
#[derive(Default)]
pub(super) struct MovedValues(HashMap<(usize, u32), Vec<String>>);

impl MovedValues {
    /// Reads the values of the rows in a group whose keys change, before those rows are deleted.
    pub(super) async fn read(
        &mut self,
        session: &mut TargetSession,
        run: &RowGroup<'_>,
        shape: &Shape,
        mapping: &Mapping<'_>,
    ) -> Result<(), StepFailure> {
        if session.options.by_version || mapping.target_only.is_empty() {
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
        let columns: Vec<&Column> = mapping.target_only.iter().map(|at| &shape.table.columns[*at]).collect();
        for (number, mut literals) in
            target_only_values::read(session, &run.table.name, mapping, &columns, &asked).await?
        {
            // `ON UPDATE CURRENT_TIMESTAMP` columns change as in any other update, because applications may
            // find changed rows by them.
            let value = |column: &&Column| match shape.on_update_columns.contains(&column.name) {
                true => now(column),
                false => literals.remove(&column.name).flatten().unwrap_or_else(|| "NULL".to_owned()),
            };
            self.0.insert(change_of(&run.rows[number]), columns.iter().map(value).collect());
        }
        Ok(())
    }

    /// Returns the preserved values for this inserted row, in the order of [`Mapping::target_only`].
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
