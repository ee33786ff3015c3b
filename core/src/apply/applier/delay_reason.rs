//! Explains in a direction's status why a shard's current batch is taking long, and decides when that counts
//! as a stall.

use std::time::Duration;

use super::step::{RetryCause, Step};
use crate::common::stop::{Reason, StopCode};
use crate::transport::cascade::CascadeStep;

/// A shorter delay is not reported.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
/// A batch that has been retried for this long counts as stalled. Healthy applications often hold a lock for
/// a few seconds.
const STALLED_AFTER: Duration = Duration::from_secs(15);
/// A step that has run for this long counts as progress, however often the batch was retried before.
const PROGRESSING_AFTER: Duration = Duration::from_secs(15);

/// The state of the batch that a shard is applying.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CurrentBatch {
    /// How long ago the shard took these changes.
    pub taken: Duration,
    /// What the shard is doing, and for how long. It is `None` while the shard waits to retry.
    pub doing: Option<(ShardActivity, Duration)>,
    /// The cause of the last retry.
    pub retried: Option<RetryCause>,
}

/// What a shard is doing for its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardActivity {
    /// It is opening its session.
    Connecting,
    AwaitingLedger,
    Locking,
    Writing,
    Committing,
    RollingBack,
    Reading,
}

impl ShardActivity {
    /// Returns `None` if the step ends the batch or its current part.
    pub fn of(step: &Step) -> Option<ShardActivity> {
        match step {
            Step::AwaitLedger(_) => Some(ShardActivity::AwaitingLedger),
            Step::Begin(_) | Step::Lock(_) | Step::Cascade(CascadeStep::Lock(_)) => {
                Some(ShardActivity::Locking)
            }
            Step::WriteMark(_)
            | Step::Rehearse(_)
            | Step::Savepoint
            | Step::Write(_)
            | Step::DeleteSome(_)
            | Step::Cascade(CascadeStep::Write(_) | CascadeStep::RecordLost(_))
            | Step::WriteCredits(..)
            | Step::RecordConflicts(_) => Some(ShardActivity::Writing),
            Step::Commit => Some(ShardActivity::Committing),
            Step::RollBack | Step::RollBackToSavepoint => Some(ShardActivity::RollingBack),
            Step::ReadPosition
            | Step::ReadRows(_)
            | Step::ReadCredits(_)
            | Step::Cascade(CascadeStep::Admit(_) | CascadeStep::NoteOrphans { .. }) => {
                Some(ShardActivity::Reading)
            }
            Step::NeedPart | Step::Done(_) | Step::Retry(_) | Step::Stop(_) => None,
        }
    }
}

/// Why changes are delayed at the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyDelay {
    pub reason: Reason,
    /// The batch is retried again and again without progress, so the direction is effectively stopped.
    pub is_stalled: bool,
}

/// Explains the delay at the instance with the full name `target`. Returns `None` if there is nothing worth
/// reporting.
pub fn held_up(target: &str, in_hand: &CurrentBatch) -> Option<ApplyDelay> {
    if in_hand.taken < REPORTED_AFTER {
        return None;
    }
    let least = if in_hand.retried.is_some() { PROGRESSING_AFTER } else { REPORTED_AFTER };
    if let Some((doing, for_long)) = in_hand.doing.filter(|(_, for_long)| *for_long >= least) {
        let seconds = for_long.as_secs();
        let reason = match doing {
            ShardActivity::AwaitingLedger => {
                format!(
                    "the next changes have waited {seconds} s for Weft to read the binlog of {target} up \
                     to its latest commit. They continue automatically"
                )
            }
            other => {
                format!(
                    "{target} has been {} the next changes for {seconds} s. Weft waits for as long as the \
                     server is working. To see what it is doing, run SHOW PROCESSLIST at {target}",
                    verb(other)
                )
            }
        };
        return Some(ApplyDelay { reason: StopCode::TargetBusy.because(reason), is_stalled: false });
    }
    let seconds = in_hand.taken.as_secs();
    let met = match in_hand.retried? {
        RetryCause::Deadlock => {
            "other sessions hold locks on their rows or tables. Look for long transactions and ALTER \
             statements in SHOW PROCESSLIST"
        }
        RetryCause::FenceTimedOut => "its binlog is written faster than this node can read it",
        RetryCause::Raced => "other sessions insert or delete the same rows at the same time",
        RetryCause::Contested => "other rows have the unique values that they need",
        RetryCause::AheadOfRemoval => {
            "they follow from a third site's change of a parent row, which has not arrived yet. They wait for up to a minute"
        }
    };
    let reason = StopCode::TargetBusy.because(format!(
        "{target} has not accepted the next changes for {seconds} s, because {met}. Weft retries \
         automatically"
    ));
    Some(ApplyDelay { reason, is_stalled: in_hand.taken >= STALLED_AFTER })
}

fn verb(doing: ShardActivity) -> &'static str {
    match doing {
        ShardActivity::Connecting => "opening a session for",
        ShardActivity::AwaitingLedger | ShardActivity::Reading => "reading the rows of",
        ShardActivity::Locking => "locking the rows of",
        ShardActivity::Writing => "writing",
        ShardActivity::Committing => "committing",
        ShardActivity::RollingBack => "rolling back",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_batch_that_is_tried_again_and_again_stands_and_one_that_takes_long_does_not() {
        let new = CurrentBatch { taken: seconds(4), doing: None, retried: Some(RetryCause::Deadlock) };
        assert_eq!(held_up("bj.main", &new), None, "that happens");
        let locked = |taken, doing| {
            let retried = Some(RetryCause::Deadlock);
            held_up("bj.main", &CurrentBatch { taken: seconds(taken), doing, retried })
                .expect("it takes long")
        };
        assert!(!locked(8, None).is_stalled, "that happens too, and is reported");
        let is_stalled = locked(30, Some((ShardActivity::Locking, seconds(5))));
        assert!(
            is_stalled.is_stalled
                && is_stalled.reason.text.contains("bj.main")
                && is_stalled.reason.text.contains("30 s"),
            "{is_stalled:?}"
        );
        assert!(locked(30, None).is_stalled);
        let gets_on = locked(90, Some((ShardActivity::Writing, seconds(60))));
        assert!(
            !gets_on.is_stalled
                && gets_on.reason.code == StopCode::TargetBusy
                && gets_on.reason.text.contains("60 s"),
            "{gets_on:?}"
        );
        let slow = CurrentBatch {
            taken: seconds(9),
            doing: Some((ShardActivity::Committing, seconds(8))),
            retried: None,
        };
        assert!(held_up("bj.main", &slow).is_some_and(|held| !held.is_stalled));
        let many_steps = CurrentBatch {
            taken: seconds(9),
            doing: Some((ShardActivity::Writing, seconds(1))),
            retried: None,
        };
        assert_eq!(held_up("bj.main", &many_steps), None, "it gets on step by step");
    }
}
