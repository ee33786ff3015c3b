//! Carries out [compensating writes](weft_core::apply::applier::compensation): reads the values in columns that the source does not
//! have yet, and writes them again.

use std::collections::{BTreeMap, HashMap};

use weft_core::apply::applier::column_default::ColumnDefault;
use weft_core::apply::applier::compensation::{Compensations, PreservedValue, StepWrites};
use weft_core::apply::applier::step::{RowWrite, WriteOp};
use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::Column;
use weft_core::common::tables::quote;

use super::row_group::RowGroup;
use super::{TargetSession, target_only_values};
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::shape::Shape;
use crate::apply::{non_strict, sql, values};

/// What the open transaction still has to write or to count.
#[derive(Debug, Default)]
pub(super) struct PendingWork {
    pub compensations: Compensations,
    /// The number of values that were not written, because the target has dropped their columns.
    pub values_dropped: u64,
}

impl PendingWork {
    /// Notes the update that restores these values after the write. `key` is the primary key of its row.
    pub(super) fn owe(
        &mut self,
        (write, preserved): (&RowWrite, &[PreservedValue]),
        shape: &Shape,
        mapping: &Mapping<'_>,
        key: &[String],
    ) {
        if preserved.is_empty() {
            return;
        }
        // Every other column is set to itself, so that ON UPDATE CURRENT_TIMESTAMP does not change it.
        let value = |column: &Column| match preserved.iter().find(|value| value.column == column.name) {
            Some(value) => value.literal.clone(),
            None => quote(&column.name),
        };
        let stored = shape.table.columns.iter().filter(|column| !column.generated);
        let (columns, values): (Vec<String>, Vec<String>) =
            stored.map(|column| (column.name.clone(), value(column))).unzip();
        self.compensations.owe(write, sql::update(&shape.table.name, &mapping.key, key, &columns, &values));
    }
}

/// The update that gives the row with this key these values, and replaces the kept value with its placeholder.
pub(super) fn update_with_placeholder(
    preserved: &PreservedValue,
    shape: &Shape,
    mapping: &Mapping<'_>,
    key: &[String],
    mut values: Vec<String>,
) -> String {
    let columns: Vec<String> = mapping.columns.iter().chain([&preserved.column]).cloned().collect();
    values.push(preserved.placeholder.clone());
    sql::update(&shape.table.name, &mapping.key, key, &columns, &values)
}

/// Reads the values that need a compensating write, by the position of their row in the group.
pub(super) async fn find(
    session: &mut TargetSession,
    run: &RowGroup<'_>,
    step: &mut StepWrites<'_>,
    shape: &Shape,
    mapping: &Mapping<'_>,
) -> Result<HashMap<usize, Vec<PreservedValue>>, StepFailure> {
    let columns: Vec<&Column> = mapping.target_only.iter().map(|at| &shape.table.columns[*at]).collect();
    let mut preserved = HashMap::new();
    if columns.is_empty() || !session.pending_work.compensations.may_follow(run.rows[0].op, &run.table) {
        return Ok(preserved);
    }
    let mut asked: BTreeMap<Vec<String>, usize> = BTreeMap::new();
    for (number, row) in run.rows.iter().enumerate() {
        let decode =
            |span| values::decode(&session.options, &run.table, row.delivery.transaction.bytes(span));
        match row.op {
            WriteOp::Update { before, after } if step.is_last(row) => {
                let (old, new): (Vec<Value<'_>>, Vec<Value<'_>>) = (decode(before)?, decode(after)?);
                if step.needs_compensation(row, || !mapping.is_unchanged(&old, &new)) {
                    asked.insert(mapping.key_literals(&old)?, number);
                }
            }
            WriteOp::Delete { before } if step.needs_compensation(row, || true) => {
                asked.insert(mapping.key_literals(&decode(before)?)?, number);
            }
            _ => {}
        }
    }
    let as_added = |column: &&Column| session.options.history.default_as_added(&shape.table.name, column);
    let defaults: Vec<ColumnDefault> = columns.iter().map(as_added).collect();
    let asked: Vec<(Vec<String>, usize)> = asked.into_iter().collect();
    for (number, literals) in
        target_only_values::read(session, &run.table.name, mapping, &columns, &asked).await?
    {
        let values = columns.iter().zip(&defaults).filter_map(|(column, default)| {
            PreservedValue::of(column, default, literals.get(&column.name)?.as_deref())
        });
        preserved.insert(number, values.collect());
    }
    Ok(preserved)
}

/// Runs the compensating writes that are owed, after a mark of their own.
pub(super) async fn write_again(session: &mut TargetSession) -> Result<(), StepFailure> {
    let Some((mark, statements)) = session.pending_work.compensations.take(&session.options.target) else {
        return Ok(());
    };
    session.write_mark(&mark)?;
    let bytes_max = session.packet_bytes / 2;
    let (mut text, mut goes_alone) = (String::new(), false);
    for statement in statements {
        let follows_one_alone = std::mem::replace(&mut goes_alone, non_strict::is_needed(&statement));
        if !text.is_empty() && (text.len() + statement.len() > bytes_max || goes_alone || follows_one_alone) {
            write_compensations(session, &std::mem::take(&mut text)).await?;
        }
        if !text.is_empty() {
            text.push(';');
        }
        text.push_str(&statement);
    }
    write_compensations(session, &text).await
}

async fn write_compensations(session: &mut TargetSession, statements: &str) -> Result<(), StepFailure> {
    session.write_rows(statements, "writing kept values").await.map(drop).map_err(|failure| match failure {
        // The next try finds the row that has taken the value in the meantime.
        StepFailure::DuplicateKey | StepFailure::MissingRow | StepFailure::LockTimedOut => {
            StepFailure::Deadlock
        }
        other => other,
    })
}
