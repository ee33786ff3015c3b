//! Makes the locks on rows count on all nodes of a Galera cluster.
//!
//! Galera compares only the rows that two transactions have written. If another node commits a change to a row that this
//! transaction has merely locked, both commit, and the other one comes first in the binlog. The mark would then give the row a
//! version that was decided without that change, and the sites would differ. This concerns a delete of a missing row, and an
//! update that changes nothing.
//!
//! So each locked row is deleted, or inserted if it is missing, and that is rolled back to a savepoint. The row's key stays in
//! the write set, and the commit fails with a deadlock error if another node has written the row. Seen on MariaDB 10.11.

use std::sync::Arc;

use weft_core::apply::applier::step::{Found, LockBy, LockRow, Overwritten, RowWrite, WriteOp};
use weft_core::common::catalog::TableVersion;
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;

use super::row_group::RowGroup;
use super::{TargetSession, find, row_events};
use crate::apply::errors::StepFailure;
use crate::apply::sql;

const SAVEPOINT: &str = "weft_certify";

/// `found` is the answer to locking `rows`. After a failure, the transaction must be rolled back.
pub(super) async fn locked_rows(
    session: &mut TargetSession,
    rows: &[LockRow],
    found: &[Found],
) -> Result<(), StepFailure> {
    if !session.options.by_version || !session.conn.is_galera() {
        return Ok(());
    }
    for is_there in [true, false] {
        // A batch that locks no gaps inserts all of its missing rows.
        if !is_there && !session.deferred.keeps_snapshot() {
            continue;
        }
        let wanted = rows.iter().zip(found).filter(|(row, found)| {
            !matches!(row.by, LockBy::UniqueKey(_)) && (**found != Found::No) == is_there
        });
        let mut wanted = Vec::from_iter(wanted.map(|(row, _)| row.clone()));
        wanted.sort_by(|one, other| table_of(one).name.cmp(&table_of(other).name));
        let is_alike = |one: &LockRow, other: &LockRow| {
            table_of(one) == table_of(other) && one.delivery.format == other.delivery.format
        };
        for of_table in wanted.chunk_by(is_alike) {
            let touched = touch(session, of_table, is_there).await;
            touched.map_err(|failure| match failure {
                // Only the statement was undone, and what was written before it must not stay.
                StepFailure::LockTimedOut => StepFailure::Deadlock,
                other => other.about([&table_of(&of_table[0]).name]),
            })?;
        }
    }
    Ok(())
}

fn table_of(row: &LockRow) -> &Arc<TableVersion> {
    &row.delivery.tables[usize::from(row.table)]
}

/// Writes rows of one table and takes that back. Row events are preferred, because they fire no triggers.
async fn touch(session: &mut TargetSession, rows: &[LockRow], is_there: bool) -> Result<(), StepFailure> {
    let table = Arc::clone(table_of(&rows[0]));
    let shape = session.shape(&table.name).await?;
    session.deferred.savepoint(SAVEPOINT, session.dialect.flavour());
    if !shape.table.is_versioned() && session.takes_images(&rows[0].delivery.format, &table, &shape) {
        let writes = Vec::from_iter(rows.iter().map(|row| write_of(row, is_there)));
        let has_generated = shape.table.columns.iter().any(|column| column.generated);
        session.run_deferred().await?;
        match row_events::replay(session, &[RowGroup { table, rows: &writes, has_generated }]).await {
            Ok(()) => return take_back(session).await,
            // Another row has one of the unique values, for example.
            Err(StepFailure::DuplicateKey | StepFailure::MissingRow) => take_back(session).await?,
            Err(other) => return Err(other),
        }
    }
    for (name, key, literals) in find::listed_keys(session, rows).await? {
        let statement = if is_there {
            sql::delete(session.dialect, &name, &key, &literals)
        } else {
            // Only the key matters. The other columns get whatever defaults the server makes up.
            let columns = Vec::from_iter(key.into_iter().map(|column| column.name));
            let replace = sql::replace(&name, &columns, &literals);
            session.dialect.lenient(&format!("SET STATEMENT check_constraint_checks = 0 FOR {replace}"))
        };
        session.ask(&statement, &format!("locking rows of {name} on all Galera nodes")).await?;
    }
    take_back(session).await
}

fn write_of(row: &LockRow, is_there: bool) -> RowWrite {
    RowWrite {
        delivery: Arc::clone(&row.delivery),
        row: 0,
        table: row.table,
        op: if is_there {
            WriteOp::Delete { before: row.image }
        } else {
            WriteOp::Insert { after: row.image }
        },
        // Row events have neither.
        key: KeyHash::NONE,
        version: Version::new(Micros::ZERO, InstanceId(0)),
        replaces: Overwritten::Seen,
    }
}

async fn take_back(session: &mut TargetSession) -> Result<(), StepFailure> {
    session
        .ask(&format!("ROLLBACK TO SAVEPOINT {SAVEPOINT}"), "rolling back to the savepoint")
        .await
        .map(drop)
}
