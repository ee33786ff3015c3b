//! Runs the statements for a system-versioned table [with the source's times](weft_core::apply::applier::system_versioning).

use mysql_async::Error;
use weft_core::apply::applier::step::RowWrite;
use weft_core::apply::applier::system_versioning::changed_at;
use weft_core::common::time::Micros;

use super::TargetSession;
use super::row_group::RowGroup;
use crate::apply::errors::StepFailure;
use crate::apply::shape::Shape;
use crate::checked_query::CheckedQuery;

/// Splits a group into runs of rows with the same time. A time of `None` means that the server's clock is
/// used.
pub(super) async fn by_time<'a>(
    session: &mut TargetSession,
    run: &RowGroup<'a>,
    shape: &Shape,
) -> Result<Vec<(&'a [RowWrite], Option<Micros>)>, StepFailure> {
    // In a two-way channel, changes do not arrive in the order of their times.
    let is_timed = !session.options.by_version && shape.table.is_versioned() && run.table.is_versioned();
    if !is_timed || !may_set_time(session).await? {
        return Ok(vec![(run.rows, None)]);
    }
    let groups = run.rows.chunk_by(|one, next| changed_at(one) == changed_at(next));
    Ok(groups.map(|rows| (rows, changed_at(&rows[0]))).collect())
}

/// The statement with this time. Only MariaDB has system-versioned tables.
pub(super) fn at(time: Option<Micros>, statement: String) -> String {
    match time {
        Some(Micros(time)) => {
            format!("SET STATEMENT timestamp = {}.{:06} FOR {statement}", time / 1_000_000, time % 1_000_000)
        }
        None => statement,
    }
}

/// Whether the session may set `timestamp`. That depends on `secure_timestamp` and on the account's
/// privileges.
async fn may_set_time(session: &mut TargetSession) -> Result<bool, StepFailure> {
    /// ER_SPECIFIC_ACCESS_DENIED_ERROR and ER_OPTION_PREVENTS_STATEMENT.
    const REFUSED: [u16; 2] = [1227, 1290];
    if let Some(may) = session.may_set_time {
        return Ok(may);
    }
    session.run_deferred().await?;
    let tried = session.conn.query_drop(at(Some(Micros::from_secs(1)), "DO 1".to_owned())).await;
    let may = match tried {
        Ok(()) => true,
        Err(Error::Server(error)) if REFUSED.contains(&error.code) => {
            tracing::warn!(channel = session.options.channel, instance = session.options.target, %error,
                "the history of system-versioned tables gets the times at which changes arrive; for the source's \
                 times, set secure_timestamp to SUPER or NO, and grant BINLOG REPLAY to Weft's account");
            false
        }
        Err(error) => return Err(session.options.failure(&error, "setting the time of a statement")),
    };
    session.may_set_time = Some(may);
    Ok(may)
}
