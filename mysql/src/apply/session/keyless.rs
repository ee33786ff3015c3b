//! Updates and deletes in tables without a key. Each affects one row that equals its before-image in every byte.
//!
//! If the target has no such row, the tables already differ. A delete then does nothing and an update inserts its new row,
//! which is the closest that the target can come to the source, and the table is marked as unverified.

use std::sync::Arc;

use weft_core::apply::applier::step::{Outcome, RowWrite, WriteOp};
use weft_core::common::catalog::sql_type::SqlType;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableName, quote};
use weft_core::common::time::Micros;
use weft_core::common::transaction::Span;
use weft_core::common::unverified::DoubtCause;

use super::row_group::RowGroup;
use super::{TargetSession, clock, row_events, unverified_marks};
use crate::apply::errors::StepFailure;
use crate::apply::json::has_no_text;
use crate::apply::mapping::Mapping;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, text_literal};
use crate::apply::values;
use crate::dialect::Dialect;

/// Rows that one transaction deletes when a table is emptied.
const DELETED_ROWS_MAX: u32 = 10_000;
const SAVEPOINT: &str = "weft_rows";

/// Writes a run of updates, or of deletes. `replays`: the table takes the source's images.
pub(super) async fn change(
    session: &mut TargetSession,
    run: &RowGroup<'_>,
    shape: &Shape,
    replays: bool,
) -> Result<(), StepFailure> {
    if replays && run.rows.len() > 1 && replay(session, run, run.rows).await? {
        return Ok(());
    }
    let (options, first) = (Arc::clone(&session.options), &run.rows[0].delivery);
    let mut mapping = Mapping::new(&options, &run.table, shape, first.transaction.header.commit_time)?;
    mapping.leaves_generated_out =
        session.replayer.source(&first.format).is_some_and(Dialect::leaves_generated_out);
    let mut is_any_missing = false;
    let groups = clock::by_time(session, run, shape).await?;
    let timed =
        Vec::from_iter(groups.into_iter().flat_map(|(rows, time)| rows.iter().map(move |row| (row, time))));
    for (row, time) in timed {
        // A replay can miss a row that SQL finds: it compares generated columns too, and JSON as it is stored.
        let is_replayed = replays && replay(session, run, std::slice::from_ref(row)).await?;
        is_any_missing |= !is_replayed && !by_sql(session, (run, shape, &mapping), (row, time)).await?;
    }
    if is_any_missing {
        unverified_marks::mark(session, DoubtCause::RowNotFound, &run.table.name).await
    } else {
        Ok(())
    }
}

/// Applies the rows as row events. Returns false, with nothing changed, if one was not found or they must be
/// applied one at a time.
async fn replay(
    session: &mut TargetSession,
    run: &RowGroup<'_>,
    rows: &[RowWrite],
) -> Result<bool, StepFailure> {
    session.deferred.savepoint(SAVEPOINT, session.dialect.flavour());
    let some = [RowGroup { table: Arc::clone(&run.table), rows, ..*run }];
    match row_events::replay(session, &some).await {
        Err(StepFailure::DuplicateKey) if rows.len() == 1 => Err(StepFailure::DuplicateKey),
        // MySQL changes the rows of one event in the order in which it finds them, so that unique values can clash.
        Err(StepFailure::MissingRow | StepFailure::DuplicateKey) => {
            let undo = format!("ROLLBACK TO SAVEPOINT {SAVEPOINT}");
            session.ask(&undo, "rolling back to the savepoint").await.map(|_| false)
        }
        replayed => replayed.map(|()| true),
    }
}

/// Applies one change as SQL. Returns false if the row was not found.
async fn by_sql(
    session: &mut TargetSession,
    (run, shape, mapping): (&RowGroup<'_>, &Shape, &Mapping<'_>),
    (row, time): (&RowWrite, Option<Micros>),
) -> Result<bool, StepFailure> {
    let (options, table) = (Arc::clone(&session.options), &run.table.name);
    let image = |span: Span| values::decode(&options, &run.table, row.delivery.transaction.bytes(span));
    let (before, after) = match row.op {
        WriteOp::Update { before, after } => (image(before)?, Some(image(after)?)),
        WriteOp::Delete { before } => (image(before)?, None),
        _ => unreachable!("only updates and deletes look for a row"),
    };
    let compared = mapping.columns.iter().zip(mapping.compared_literals(&before)?);
    let equal: Vec<String> = compared.map(|(column, literal)| equals(shape, column, &literal)).collect();
    let one_row =
        format!("WHERE {} LIMIT 1", if equal.is_empty() { "TRUE".to_owned() } else { equal.join(" AND ") });
    let doing = format!("writing {table}");
    let Some(after) = after else {
        let delete = format!("DELETE FROM {} {one_row}", table.quoted());
        return affects_rows(session, &clock::at(time, delete), &doing).await;
    };
    let (literals, dropped) = mapping.row(&after)?;
    session.pending_work.values_dropped += dropped;
    let update =
        format!("UPDATE {} SET {} {one_row}", table.quoted(), sql::assignments(&mapping.columns, &literals));
    let is_found = affects_rows(session, &clock::at(time, update), &doing).await?;
    if !is_found {
        session.write_rows(&sql::insert(table, &mapping.columns, &[literals]), &doing).await?;
    }
    Ok(is_found)
}

/// An update counts the rows that it found, changed or not.
async fn affects_rows(
    session: &mut TargetSession,
    statement: &str,
    doing: &str,
) -> Result<bool, StepFailure> {
    Ok(session.write_rows(statement, doing).await?.iter().any(|(found, _)| *found > 0))
}

/// The condition that a column holds exactly this value, in a form that an index can serve.
fn equals(shape: &Shape, name: &str, literal: &str) -> String {
    let at = shape.table.column(name).expect("a written column is one of the target's");
    let (column, name) = (&shape.table.columns[at], quote(name));
    let sql_type = SqlType::read(column.column_type.as_deref().unwrap_or_default());
    match shape.collations[at].as_deref() {
        _ if literal == "NULL" => format!("{name} IS NULL"),
        _ if sql_type.name == "json" => format!("{name}=CAST({literal} AS JSON)"),
        _ if has_no_text(column) => format!("CAST({name} AS BINARY)={literal}"),
        // A collation takes 'a', 'A' and 'a ' for one value, and the row with the other one must stay.
        Some(collation) if !sql_type.is_labelled() => {
            let charset = collation.split('_').next().unwrap_or(collation);
            let text = format!("CONVERT({literal} USING {charset})");
            format!("{name}={text} COLLATE {collation} AND CAST({name} AS BINARY)=CAST({text} AS BINARY)")
        }
        _ => format!("{name}={literal}"),
    }
}

/// See [`weft_core::apply::applier::step::Step::DeleteSome`].
pub(super) async fn delete_some(
    session: &mut TargetSession,
    table: &TableName,
) -> Result<Outcome, StepFailure> {
    let (shape, target) = (session.shape(table).await?, session.options.target.clone());
    // The mark does not name rows that have a key, so their deletes would be replicated as local ones.
    if !shape.table.is_keyless() {
        let text = format!(
            "table {table} has a primary key at {target} but none at the source. Give it the same key at both sites"
        );
        return Err(StepFailure::does_not_fit(StopCode::KeyDiffers.because(text)));
    }
    let doing = format!("emptying {table}");
    let delete = format!("DELETE FROM {} LIMIT {DELETED_ROWS_MAX}", table.quoted());
    let deleted: u64 = session.ask(&delete, &doing).await?.iter().map(|(rows, _)| rows).sum();
    let triggers = format!(
        "SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} AND EVENT_OBJECT_TABLE = {} AND \
         EVENT_MANIPULATION = 'DELETE'",
        text_literal(&table.schema),
        text_literal(&table.table)
    );
    if deleted > 0 && !session.rows(&triggers, &doing).await?.is_empty() {
        let text = format!(
            "the copy must empty table {table} at {target}, which would fire its DELETE trigger. Run SET sql_log_bin = 0 \
             and TRUNCATE TABLE {} at {target} and its replicas",
            table.quoted()
        );
        return Err(StepFailure::does_not_fit(StopCode::RowRejected.because(text)));
    }
    Ok(Outcome::Deleted(deleted))
}
