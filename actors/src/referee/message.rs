//! The messages that the conflict resolver's actor receives from its timer and its tasks.

use weft_core::filter::referee::Answers;
use weft_core::key_hash::KeyHash;

use crate::ports::TargetError;
use crate::referee::hearing::Heard;
use crate::referee::ports::{Backlog, OpenCase};

/// A message to the resolver.
pub enum RefereeMessage {
    /// From the timer: poll for open conflicts.
    Tick,
    /// From the polling task: the open cases and the total backlog.
    Listed(Result<(Vec<OpenCase>, Backlog), TargetError>),
    /// From the task of one attempt: its result, with the webhook's replies so far.
    Heard(KeyHash, Answers, Result<Heard, TargetError>),
}
