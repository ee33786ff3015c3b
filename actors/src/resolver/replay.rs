//! Restores the row that lost a conflict, at an operator's request.
//!
//! Like a write of the conflict resolver, this is an ordinary local change. It is newer than every known
//! version of its key, so it wins at all sites.

use weft_core::transport::filter::resolver::{ReplayRefusal, RulingReason};

use super::attempt::{FENCE_TIMEOUT, commit_unless_changed, facts_of};
use super::ports::PendingConflicts;
use crate::binlog::ledger::SharedLedger;
use crate::ports::TargetError;

/// How often the row is locked again if capture is behind or the row is being changed.
const TRIES_MAX: usize = 4;

/// Why the losing row was not restored. Nothing has changed, unless the target failed to acknowledge the
/// commit.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    ReplayRefusal(#[from] ReplayRefusal),
    #[error(
        "the rows of this conflict were not stored in a form that can be restored, because they were \
         merged, are too long, or were recorded by an earlier release of Weft"
    )]
    NotStored,
    #[error("the row that lost cannot be restored: {}", .0.as_str())]
    NotWritten(RulingReason),
    #[error("the row is being changed, or the node is behind in reading the binlog; try again")]
    Busy,
    #[error(transparent)]
    Target(#[from] TargetError),
}

/// Writes the row that lost conflict `id` of the instance whose ledger this is.
///
/// # Errors
/// Why it was not written.
pub async fn replay(
    pending_conflicts: &dyn PendingConflicts,
    ledger: &SharedLedger,
    id: u64,
) -> Result<(), ReplayError> {
    let case = pending_conflicts.recorded(id).await?.ok_or(ReplayError::NotStored)?;
    for _ in 0..TRIES_MAX {
        let mut held = pending_conflicts.hold(&case).await?;
        if !held.fits() {
            held.release().await;
            return Err(ReplayError::NotWritten(RulingReason::DoesNotFit));
        }
        if !ledger.passed(held.server_id(), held.position(), FENCE_TIMEOUT).await {
            held.release().await;
            continue;
        }
        let (facts, newest) = facts_of(ledger, case.key, &mut *held).await?;
        let ruled = match facts.replay(id) {
            Ok(ruled) => ruled,
            Err(objection) => {
                held.release().await;
                return Err(objection.into());
            }
        };
        if let Err(why) = held.write(&ruled).await? {
            held.release().await;
            return Err(ReplayError::NotWritten(why));
        }
        if commit_unless_changed(ledger, &case.key, held, newest).await? {
            return Ok(());
        }
    }
    Err(ReplayError::Busy)
}
