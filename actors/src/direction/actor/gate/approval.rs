//! Finds out whether a statement that would wait for an operator belongs to an approved migration.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use weft_core::apply::hold::approval::Coverage;
use weft_core::apply::hold::intake::ArrivedStatement;

use crate::direction::args::DirectionArgs;

/// After this time the statement is held. The question is asked again whenever the hold is retried.
const DECIDED_WITHIN: Duration = Duration::from_secs(3);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Asks the instance where the statement first ran. `destroys` says whether passing it would require the role `admin`.
pub(super) async fn is_approved(args: &DirectionArgs, statement: &ArrivedStatement, destroys: bool) -> bool {
    let decided = async {
        loop {
            match args.holding().source.coverage(statement.id, &statement.tables, destroys).await {
                Ok(Coverage::Undecided) => sleep(AGAIN_AFTER).await,
                decided => return decided,
            }
        }
    };
    let decided = timeout(DECIDED_WITHIN, decided).await;
    let (direction, scn) = (args.direction(), statement.scn);
    match decided {
        Ok(Ok(Coverage::Approved(migration))) => {
            tracing::info!(direction, %scn, migration, "a statement is approved as part of a migration");
            return true;
        }
        Ok(Err(error)) => {
            tracing::debug!(direction, %scn, error, "cannot find out whether a statement is approved")
        }
        Ok(Ok(Coverage::Undecided | Coverage::NotApproved)) | Err(_) => {}
    }
    false
}
