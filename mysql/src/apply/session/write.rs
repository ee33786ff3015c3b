//! Writes a step's rows to the target. They are applied as row events if the source's images fit the target's
//! table, and otherwise as SQL statements that match columns by name.

use std::sync::Arc;

use weft_core::apply::applier::compensation::StepWrites;
use weft_core::apply::applier::step::{RowWrite, WriteOp};
use weft_core::common::catalog::TableVersion;
use weft_core::common::stop::Stop;
use weft_core::common::tables::quote;
use weft_core::common::time::Micros;

use super::key_change::MovedValues;
use super::row_group::RowGroup;
use super::{
    TargetSession, clock, compensating_writes, keyless, row_events, unique_holder, unverified_marks,
};
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KEYS_MAX};
use crate::apply::{non_strict, values};
use crate::dialect::Dialect;

/// Bytes of one statement of the SQL path, about.
const STATEMENT_BYTES: usize = 1 << 20;

/// Writes the rows in their order.
pub(super) async fn write(session: &mut TargetSession, rows: &[RowWrite]) -> Result<(), StepFailure> {
    let mut runs: Vec<(&[RowWrite], Arc<Shape>)> = Vec::new();
    for rows in rows.chunk_by(same_run) {
        runs.push((rows, session.shape(&table_of(&rows[0]).name).await?));
    }
    require_order(session, &runs)?;
    runs.iter().try_for_each(|(_, shape)| session.cascades.require_same(&session.options, shape))?;
    let (mut step, mut moved) = (StepWrites::new(rows), MovedValues::default());
    // Consecutive groups with the same format description event are replayed together.
    let mut replayed: Vec<RowGroup<'_>> = Vec::new();
    for (rows, shape) in runs {
        let table = Arc::clone(table_of(&rows[0]));
        let has_generated = shape.table.columns.iter().any(|column| column.generated);
        let run = RowGroup { table, rows, has_generated };
        let by_image = match rows[0].op {
            WriteOp::DeleteHolder { .. } => false,
            // A replay would store a merged row that breaks a CHECK, with the generated columns of one side.
            WriteOp::Insert { .. } | WriteOp::Update { .. } => !rows[0].delivery.merged,
            WriteOp::Delete { .. } => true,
        };
        let replays = by_image && session.takes_images(&rows[0].delivery.format, &run.table, &shape);
        if by_image && !replays {
            unverified_marks::mark_if_triggers_fire(session, &run).await?;
        }
        if run.table.is_keyless() && !matches!(rows[0].op, WriteOp::Insert { .. }) {
            row_events::replay(session, &std::mem::take(&mut replayed)).await?;
            keyless::change(session, &run, &shape, replays)
                .await
                .map_err(|failure| failure.about([&run.table.name]))?;
        } else if replays {
            if replayed.first().is_some_and(|first| first.rows[0].delivery.format != rows[0].delivery.format)
            {
                row_events::replay(session, &std::mem::take(&mut replayed)).await?;
            }
            replayed.push(run);
        } else {
            row_events::replay(session, &std::mem::take(&mut replayed)).await?;
            for (rows, time) in clock::by_time(session, &run, &shape).await? {
                let some = RowGroup { table: Arc::clone(&run.table), rows, ..run };
                let written = by_sql(session, (&some, time), &mut step, &mut moved, &shape).await;
                written.map_err(|failure| failure.about([&run.table.name]))?;
            }
        }
    }
    row_events::replay(session, &replayed).await
}

/// Checks that the scheduler's ordering is safe for the target's tables. Copied rows need no order, and are
/// exempt.
fn require_order(session: &TargetSession, runs: &[(&[RowWrite], Arc<Shape>)]) -> Result<(), StepFailure> {
    let logged = runs.iter().filter(|(rows, _)| rows[0].delivery.is_logged());
    let tables = logged.map(|(rows, shape)| (&**table_of(&rows[0]), &shape.table));
    let admitted = session.ordered.update(|ordered| ordered.admit(tables));
    admitted.map_err(|Stop { kind, reason, .. }| StepFailure::Refused { kind, reason })
}

fn table_of(row: &RowWrite) -> &Arc<TableVersion> {
    &row.delivery.tables[usize::from(row.table)]
}

fn same_run(a: &RowWrite, b: &RowWrite) -> bool {
    let ([left, right], [format, other]) = ([a, b].map(table_of), [a, b].map(|row| &row.delivery.format));
    std::mem::discriminant(&a.op) == std::mem::discriminant(&b.op)
        && a.delivery.merged == b.delivery.merged
        && (Arc::ptr_eq(left, right) || left == right)
        && (Arc::ptr_eq(format, other) || format == other)
}

/// The statements run with this `time`; None: by the server's clock.
async fn by_sql(
    session: &mut TargetSession,
    (run, time): (&RowGroup<'_>, Option<Micros>),
    step: &mut StepWrites<'_>,
    moved: &mut MovedValues,
    shape: &Shape,
) -> Result<(), StepFailure> {
    let (options, table) = (Arc::clone(&session.options), &run.table);
    let written = run.rows[0].delivery.transaction.header.commit_time;
    let mut mapping = Mapping::new(&options, table, shape, written)?;
    let source = session.replayer.source(&run.rows[0].delivery.format);
    mapping.leaves_generated_out = source.is_some_and(Dialect::leaves_generated_out);
    let preserved = compensating_writes::find(session, run, step, shape, &mapping).await?;
    moved.read(session, run, shape, &mapping).await?;
    let mut statements: Vec<Vec<String>> = Vec::new();
    let bytes_max = STATEMENT_BYTES.min(session.packet_bytes / 2);
    let (mut bytes, columns) = (0, mapping.all_columns());
    for (number, row) in run.rows.iter().enumerate() {
        let image = |span| values::decode(&options, table, row.delivery.transaction.bytes(span));
        let preserved = preserved.get(&number).map_or(&[][..], Vec::as_slice);
        let literals = match row.op {
            WriteOp::Insert { after } => {
                let (mut values, dropped) = mapping.row(&image(after)?)?;
                session.pending_work.values_dropped += dropped;
                let filled = || mapping.filled.iter().map(|(_, literal)| literal.clone()).collect();
                values.extend(moved.take(row).unwrap_or_else(filled));
                values
            }
            WriteOp::Update { before, after } => {
                let before = image(before)?;
                let (key, (mut values, dropped)) =
                    (mapping.key_literals(&before)?, mapping.row(&image(after)?)?);
                // The target may store the old value under another column name, so removing it is a change
                // too.
                mapping.leave_out(&before)?;
                session.pending_work.values_dropped += dropped;
                vec![match preserved {
                    // Replacing one value is enough, and the others stay.
                    [one, ..] => {
                        session.pending_work.owe((row, std::slice::from_ref(one)), shape, &mapping, &key);
                        compensating_writes::update_with_placeholder(one, shape, &mapping, &key, values)
                    }
                    [] => {
                        // An `ON UPDATE CURRENT_TIMESTAMP` column would change only at this site, unless it
                        // is set to itself.
                        values.extend(mapping.filled.iter().map(|(name, _)| quote(name)));
                        sql::update(&table.name, &mapping.key, &key, &columns, &values)
                    }
                }]
            }
            WriteOp::Delete { before } => {
                let key = mapping.key_literals(&image(before)?)?;
                session.pending_work.owe((row, preserved), shape, &mapping, &key);
                key
            }
            WriteOp::DeleteHolder { image: span, unique } => {
                vec![unique_holder::delete(session, (&**table, shape), &mapping, unique, &image(span)?)?]
            }
        };
        // The estimate includes parentheses, commas and row numbers.
        let row_bytes = literals.iter().map(|literal| literal.len() + 1).sum::<usize>() + 16;
        let has_other_columns = statements.last().is_some_and(|last| last.len() != literals.len());
        let goes_alone = literals.iter().any(|literal| non_strict::is_needed(literal));
        if bytes + row_bytes > bytes_max || statements.len() >= KEYS_MAX || has_other_columns || goes_alone {
            run_checked(session, (run, time), &mapping, &std::mem::take(&mut statements), number).await?;
            bytes = 0;
        }
        // A row that must be sent alone counts as a full statement.
        bytes += if goes_alone { bytes_max } else { row_bytes };
        statements.push(literals);
    }
    run_checked(session, (run, time), &mapping, &statements, run.rows.len()).await
}

/// Writes the rows of the group that end before `end`. If merged rows violate a CHECK, writes them one at a
/// time to find out which. Those writes are rolled back with the rest.
async fn run_checked(
    session: &mut TargetSession,
    (run, time): (&RowGroup<'_>, Option<Micros>),
    mapping: &Mapping<'_>,
    rows: &[Vec<String>],
    end: usize,
) -> Result<(), StepFailure> {
    let (mut merged, reason) = match run_literals(session, (run, time), mapping, rows).await {
        Err(StepFailure::BreaksCheck { merged, reason }) if run.rows[0].delivery.merged => (merged, reason),
        other => return other,
    };
    for (write, row) in run.rows[end - rows.len()..end].iter().zip(rows) {
        match run_literals(session, (run, time), mapping, std::slice::from_ref(row)).await {
            Err(StepFailure::BreaksCheck { .. }) => {
                merged.extend(write.delivery.transaction.rows().map(|rows| rows.rows[0].key));
            }
            // A duplicate key occurs again on the retry, and is handled then.
            Ok(()) | Err(StepFailure::DuplicateKey) => {}
            Err(other) => return Err(other),
        }
    }
    Err(StepFailure::BreaksCheck { merged, reason })
}

/// Inserts and deletes are one statement for all rows; updates one for each, sent together.
async fn run_literals(
    session: &mut TargetSession,
    (run, time): (&RowGroup<'_>, Option<Micros>),
    mapping: &Mapping<'_>,
    rows: &[Vec<String>],
) -> Result<(), StepFailure> {
    if rows.is_empty() {
        return Ok(());
    }
    let table = &run.table.name;
    let (statements, each) = match run.rows[0].op {
        WriteOp::Insert { .. } => {
            (vec![sql::insert(table, &mapping.inserted(rows[0].len()), rows)], rows.len() as u64)
        }
        WriteOp::Delete { .. } => {
            (vec![sql::delete(session.dialect, table, &mapping.key, rows)], rows.len() as u64)
        }
        WriteOp::Update { .. } | WriteOp::DeleteHolder { .. } => (rows.concat(), 1),
    };
    let text = Vec::from_iter(statements.into_iter().map(|statement| clock::at(time, statement))).join(";");
    let doing = format!("writing {table}");
    let results =
        session.write_rows(&text, &doing).await.map_err(|failure| match run.rows[0].delivery.merged {
            true => failure.of_merged_row(&session.shapes.verified(table).table),
            false => failure,
        })?;
    // An update counts the rows it found, changed or not.
    if results.iter().any(|(found, _)| *found != each) {
        return Err(StepFailure::MissingRow);
    }
    Ok(())
}
