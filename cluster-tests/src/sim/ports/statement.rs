//! Runs the applier's steps, such as locking, reading and writing rows, as statements on a model database.

use std::sync::Arc;

use weft_core::apply::applier::merge::{Derivations, TargetRow, TargetRowLayout};
use weft_core::apply::applier::step::{
    Found, LockBy, LockRow, Outcome, ReadRow, RowSeen, RowWrite, Step, WriteOp,
};
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::write::row_event;
use weft_core::common::flavour::Flavour;
use weft_core::common::time::Micros;
use weft_core::common::transaction::Span;
use weft_core::transport::filter::verdict::Verdict;

use super::cascade;
use crate::sim::coverage::{Situation, saw_if};
use crate::sim::database::{Database, SessionId, StatementFailure};
use crate::sim::row::{self, LINKED, Row};

/// Carries out a step that is neither a mark nor a commit. `written` counts the rows of a `Write` that are
/// written: one that had to wait is run again with it.
///
/// # Errors
/// Why the server does not do it, or not yet.
///
/// # Panics
/// The step is none for a server.
pub fn run(
    database: &mut Database,
    session: SessionId,
    step: &Step,
    now: Micros,
    written: &mut usize,
) -> Result<Outcome, StatementFailure> {
    match step {
        Step::Begin(isolation) => database.begin(session, *isolation, now)?,
        Step::Lock(rows) => return Ok(Outcome::Locked(lock(database, session, rows)?)),
        // These tables check and compute nothing.
        Step::Rehearse(rows) => return Ok(Outcome::Locked(vec![Found::Yes; rows.len()])),
        Step::ReadPosition => return Ok(Outcome::Position(database.position())),
        Step::ReadRows(rows) => {
            return Ok(Outcome::RowsRead(rows.iter().map(|read| seen(database, read)).collect()));
        }
        Step::Savepoint => database.savepoint(session)?,
        Step::RollBackToSavepoint => database.roll_back_to_savepoint(session)?,
        Step::Write(writes) => {
            while let Some(write) = writes.get(*written) {
                put(database, session, write)?;
                *written += 1;
            }
        }
        Step::ReadCredits(keys) => {
            let credits: Vec<_> = keys.iter().map(|key| database.credit(*key)).collect();
            saw_if(credits.iter().any(Option::is_some), Situation::CreditSettled);
            return Ok(Outcome::Credits(credits));
        }
        Step::WriteCredits(credits, _) => {
            credits
                .iter()
                .try_for_each(|(key, credit)| database.write_credit(session, *key, credit.clone()))?;
        }
        Step::RecordConflicts(records) => {
            saw_if(
                records.iter().any(|record| record.verdict == Verdict::Restricted),
                Situation::RemovalRefused,
            );
            records.iter().try_for_each(|record| database.record_conflict(session, record))?;
        }
        Step::RollBack => database.roll_back(session),
        Step::DeleteSome(_) => unreachable!("the simulated tables have keys"),
        Step::Cascade(step) => return cascade::run(database, session, step, written),
        Step::AwaitLedger(_)
        | Step::WriteMark(_)
        | Step::Commit
        | Step::NeedPart
        | Step::Done(_)
        | Step::Retry(_)
        | Step::Stop(_) => unreachable!("no statement: {step:?}"),
    }
    Ok(Outcome::Ok)
}

fn lock(
    database: &mut Database,
    session: SessionId,
    rows: &[LockRow],
) -> Result<Vec<Found>, StatementFailure> {
    let lock_one = |want: &LockRow| {
        let (table, row) = Row::read(want.delivery.transaction.bytes(want.image));
        Ok(match want.by {
            LockBy::PrimaryKey => match database.lock_by_id(session, table, row.id)? {
                Some(_) => Found::Yes,
                None => Found::No,
            },
            LockBy::Reading => match database.lock_by_id(session, table, row.id)? {
                Some(row) => Found::Row(TargetRow { table: held_table(want), image: row.image(table) }),
                None => Found::No,
            },
            LockBy::UniqueKey(_) => match database.lock_by_unique(session, table, row.unique)? {
                Some(holder) => {
                    let map = want.delivery.table_map(want.table).expect("capture has read it");
                    let events = row_event(RowsKind::Delete, &map, &holder.image(table), Flavour::MariaDb);
                    Found::Holder {
                        key: row::key(table, holder.id),
                        delete_events: events.expect("a sound table map"),
                    }
                }
                None => Found::No,
            },
        })
    };
    rows.iter().map(lock_one).collect()
}

/// Only rows of linked tables are looked at. The oracles of the others need a record of every conflict.
fn seen(database: &Database, read: &ReadRow) -> RowSeen {
    let image = |span: Span| Row::read(read.row.delivery.transaction.bytes(span));
    let (table, own) = image(read.row.image);
    let is_as_before = |row: &Row, before: Row| {
        let is_alike = |column: fn(&Row) -> u64| {
            column(row) == column(&before) || read.only_changed && column(&before) == column(&own)
        };
        is_alike(|row| row.unique.into()) && is_alike(|row| row.value)
    };
    match database.tables[usize::from(table)].get(&own.id) {
        _ if !LINKED.contains(&table) => RowSeen::There,
        None => RowSeen::Gone,
        Some(row) if read.before.is_some_and(|before| is_as_before(row, image(before).1)) => {
            RowSeen::AsBefore
        }
        Some(_) => RowSeen::There,
    }
}

/// All sites have the same tables.
fn held_table(want: &LockRow) -> Arc<TargetRowLayout> {
    let version = (*want.delivery.tables[usize::from(want.table)]).clone();
    let map = want.delivery.table_map(want.table).expect("capture has read it").into_owned();
    let places = (0..version.columns.len()).map(Some).collect();
    Arc::new(TargetRowLayout {
        version,
        map,
        flavour: Flavour::MariaDb,
        places,
        converts: false,
        derivations: Derivations::default(),
    })
}

fn put(database: &mut Database, session: SessionId, write: &RowWrite) -> Result<(), StatementFailure> {
    let read = |span: Span| Row::read(write.delivery.transaction.bytes(span));
    match write.op {
        WriteOp::Insert { after } => {
            let (table, row) = read(after);
            database.insert(session, table, row)
        }
        WriteOp::Update { before, after } => {
            let (table, row) = read(after);
            database.update(session, table, read(before).1.id, row)
        }
        WriteOp::Delete { before } => {
            let (table, row) = read(before);
            database.delete(session, table, row.id)
        }
        WriteOp::DeleteHolder { image, .. } => {
            let (table, row) = read(image);
            match database.lock_by_unique(session, table, row.unique)? {
                Some(holder) if holder.id != row.id => database.delete(session, table, holder.id),
                _ => Err(StatementFailure::Missing),
            }
        }
    }
}
