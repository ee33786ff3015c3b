//! Tests merged rows by writing them after a savepoint and rolling back. Only the server can evaluate their
//! CHECK constraints and generated columns.

use std::slice::from_ref;
use std::sync::Arc;

use weft_core::apply::applier::step::{Found, LockBy, LockRow};

use super::{TargetSession, find};
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::{sql, values};

/// Returns one result for each row, in order. After any failure except a violated CHECK, the transaction must
/// be rolled back.
pub(super) async fn rehearse(
    session: &mut TargetSession,
    rows: &[LockRow],
) -> Result<Vec<Found>, StepFailure> {
    session.deferred.savepoint("rehearsal", session.dialect.flavour());
    let (mut found, mut merged, mut broken) = (Vec::with_capacity(rows.len()), Vec::new(), None);
    for row in rows {
        match write(session, row).await {
            Ok(()) if row.by == LockBy::Reading => found.extend(find::lock(session, from_ref(row)).await?),
            Ok(()) => found.push(Found::Yes),
            Err(StepFailure::BreaksCheck { reason, .. }) => {
                merged.extend(row.delivery.transaction.rows().map(|rows| rows.rows[0].key));
                broken = Some(reason);
            }
            Err(other) => return Err(other),
        }
        session.ask("ROLLBACK TO SAVEPOINT rehearsal", "rolling back to the savepoint").await?;
    }
    broken.map_or(Ok(found), |reason| Err(StepFailure::BreaksCheck { merged, reason }))
}

/// Tries an UPDATE first, which touches no other rows and fires only update triggers. Falls back to REPLACE.
async fn write(session: &mut TargetSession, row: &LockRow) -> Result<(), StepFailure> {
    let (options, table) = (Arc::clone(&session.options), &row.delivery.tables[usize::from(row.table)]);
    let shape = session.shape(&table.name).await?;
    let mapping = Mapping::new(&options, table, &shape, row.delivery.transaction.header.commit_time)?;
    let values = values::decode(&options, table, row.delivery.transaction.bytes(row.image))?;
    let (key, (mut literals, _)) = (mapping.key_literals(&values)?, mapping.row(&values)?);
    let doing = format!("writing {}", table.name);
    let update = sql::update(&table.name, &mapping.key, &key, &mapping.columns, &literals);
    match session.write_rows(&update, &doing).await {
        Ok(results) if results.iter().all(|(found, _)| *found == 1) => return Ok(()),
        // The server checks unique keys last, so the constraints have passed.
        Err(StepFailure::DuplicateKey) if row.by != LockBy::Reading => return Ok(()),
        Ok(_) | Err(StepFailure::DuplicateKey) => {}
        Err(other) => return Err(other.of_merged_row(&shape.table).about([&table.name])),
    }
    literals.extend(mapping.filled.iter().map(|(_, literal)| literal.clone()));
    let replace = sql::replace(&table.name, &mapping.all_columns(), &[literals]);
    session
        .write_rows(&replace, &doing)
        .await
        .map(drop)
        .map_err(|failure| failure.of_merged_row(&shape.table).about([&table.name]))
}
